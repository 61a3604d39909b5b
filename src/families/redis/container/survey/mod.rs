//! `segue pods`: describes the servers of a namespace, and finds what would stop a rollout. It changes nothing.
//!
//! | module | holds |
//! |---|---|
//! | here | the servers, and their data |
//! | `kubectl` | the way to the cluster |
//! | [`in_pod`] | the part that runs in a sidecar |
//! | `admission` | the next pod of each workload |

pub(crate) mod admission;
pub mod in_pod;
mod kubectl;

use std::collections::BTreeSet;

use segue_core::Release;
use segue_family_redis::info::Info;
use segue_ops::{Error, Event, Progress};
use serde::Serialize;
use serde_json::Value;

use crate::inject::{self, Summary};
use admission::Admission;
use in_pod::{Report, Role, State};
pub use kubectl::Kubectl;

/// Prints `INFO` in a container without Segue, with the password of the common charts. Its argument is the port.
const INFO_SCRIPT: &str = r#"file=${REDIS_PASSWORD_FILE:-$VALKEY_PASSWORD_FILE}
password=${REDIS_PASSWORD:-${VALKEY_PASSWORD:-${file:+$(cat "$file")}}}
[ -z "$password" ] || export REDISCLI_AUTH="$password"
exec "$(command -v valkey-cli || echo redis-cli)" -p "$1" info"#;

const NO_POLICY: &str = "the namespace lacks the label segue=enabled, or the policy is not installed";

/// The release that the data is checked for.
pub struct Target {
    pub release: Release,
    /// The modules that it will load.
    pub modules: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct Survey {
    pub servers: Vec<Server>,
    pub problems: Vec<Problem>,
    /// What could not be checked, and doesn't fail the survey.
    pub notes: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct Server {
    pub pod: String,
    /// Absent if the server can't be queried.
    pub state: Option<State>,
    pub has_segue: bool,
    pub why_without_segue: Option<&'static str>,
}

#[derive(Debug, Serialize)]
pub struct Problem {
    pub kind: ProblemKind,
    /// Such as `pod/redis-0`.
    pub object: String,
    pub text: String,
    pub remedy: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProblemKind {
    OutOfSync,
    Loss,
    /// Some data could not be checked for the release.
    Unchecked,
    /// The next pod would not get Segue.
    NoSegue,
    Rejected,
    Quota,
    SharedClaim,
}

impl Problem {
    fn new(kind: ProblemKind, object: String, text: String, remedy: &str) -> Self {
        Self { kind, object, text, remedy: remedy.to_owned() }
    }
}

/// # Errors
/// `kubectl` can't list the pods and workloads, or none has a server.
pub fn run(kubectl: &Kubectl, target: Option<&Target>, progress: &Progress) -> Result<Survey, Error> {
    let all_pods = kubectl.list("pods")?;
    let is_active =
        |pod: &&Value| !["Succeeded", "Failed"].iter().any(|phase| pod["status"]["phase"] == *phase);
    let pods: Vec<_> =
        all_pods.iter().filter(is_active).filter_map(|pod| Some((name_of(pod), Summary::of(pod)?))).collect();
    let all_workloads = kubectl.list("statefulsets,deployments")?;
    let with_server = |workload| Some((workload, Summary::of(&admission::next_pod(workload))?));
    let workloads: Vec<_> = all_workloads.iter().filter_map(with_server).collect();
    let Some(any) =
        all_pods.iter().chain(&all_workloads).next().filter(|_| !pods.is_empty() || !workloads.is_empty())
    else {
        return Err(Error::failed(
            "the namespace has no Redis or Valkey server; select another with --namespace",
        ));
    };

    let mut surveyor =
        Surveyor { kubectl, survey: Survey { servers: Vec::new(), problems: Vec::new(), notes: Vec::new() } };
    let is_labelled = is_labelled(kubectl, any["metadata"]["namespace"].as_str().unwrap_or_default());
    let injects = surveyor.check_workloads(&workloads, is_labelled, target.is_some());
    for (name, pod) in &pods {
        surveyor.add_server(name, pod, injects);
    }
    if injects {
        surveyor.check_quotas(pods.iter().map(|(_, pod)| pod));
    }
    if let Some(target) = target {
        surveyor.check_data(target, progress);
    }
    Ok(surveyor.survey)
}

fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

fn is_labelled(kubectl: &Kubectl, namespace: &str) -> bool {
    let namespace = kubectl.json(&["get", "namespace", namespace], "");
    namespace.is_ok_and(|namespace| namespace["metadata"]["labels"][inject::NAME] == "enabled")
}

struct Surveyor<'a> {
    kubectl: &'a Kubectl,
    survey: Survey,
}

impl Surveyor<'_> {
    /// Returns whether new pods get Segue. The namespace's label counts only where a dry run doesn't show that.
    fn check_workloads(
        &mut self,
        workloads: &[(&Value, Summary)],
        is_labelled: bool,
        needs_segue: bool,
    ) -> bool {
        let mut observed = None;
        for (workload, pod) in workloads {
            self.survey.problems.extend(admission::check_strategy(workload, pod));
            let object = admission::label(workload);
            let has_segue = match admission::dry_run(self.kubectl, workload) {
                Admission::Admitted { has_segue } => {
                    if pod.exemption.is_none() {
                        observed = Some(observed.unwrap_or(false) || has_segue);
                    }
                    has_segue
                }
                Admission::Rejected(problem) => {
                    self.survey.problems.push(problem);
                    continue;
                }
                Admission::Unknown => {
                    self.survey
                        .notes
                        .push(format!("{object}: a quota or your rights prevent a dry run of its next pod"));
                    pod.has_segue || is_labelled && pod.exemption.is_none()
                }
            };
            if needs_segue && !has_segue {
                let text =
                    format!("its next pod would not get Segue: {}", pod.exemption.unwrap_or(NO_POLICY));
                self.report(
                    ProblemKind::NoSegue,
                    object,
                    text,
                    "see docs/kubernetes.md, and enable Segue first",
                );
            }
        }
        observed.unwrap_or(is_labelled)
    }

    fn add_server(&mut self, name: &str, pod: &Summary, injects: bool) {
        let from_sidecar = pod.has_segue.then(|| self.ask_sidecar(name, &[]).ok()?.state).flatten();
        let state = from_sidecar.or_else(|| {
            let info = self.kubectl.exec(name, &pod.container, &["sh", "-c", INFO_SCRIPT, "sh", &pod.port]);
            State::of(&Info::from(info.ok()?))
        });
        if state.as_ref().is_some_and(|state| !state.in_sync) {
            let text = "the replica is not in sync with its master".to_owned();
            self.report(
                ProblemKind::OutOfSync,
                format!("pod/{name}"),
                text,
                "wait for it, or see kubectl describe pod",
            );
        }
        let general = if injects { "it was created before Segue was enabled" } else { NO_POLICY };
        let why_without_segue = (!pod.has_segue).then(|| pod.exemption.unwrap_or(general));
        self.survey.servers.push(Server {
            pod: name.to_owned(),
            state,
            has_segue: pod.has_segue,
            why_without_segue,
        });
    }

    fn check_quotas<'a>(&mut self, pods: impl Iterator<Item = &'a Summary>) {
        let pending = pods.filter(|pod| !pod.has_segue && pod.exemption.is_none());
        let sidecars: Vec<_> = pending.map(|pod| &pod.sidecar_resources).collect();
        match self.kubectl.list("resourcequotas") {
            Ok(quotas) => self
                .survey
                .problems
                .extend(quotas.iter().flat_map(|quota| admission::check_quota(quota, &sidecars))),
            Err(error) => self.survey.notes.push(format!("the quotas can't be read: {error}")),
        }
    }

    /// Checks one snapshot of each dataset, preferably its master's, and the append-only file of every pod.
    fn check_data(&mut self, target: &Target, progress: &Progress) {
        let mut servers: Vec<_> = self
            .survey
            .servers
            .iter()
            .map(|server| (server.pod.clone(), server.has_segue, server.state.clone()))
            .collect();
        servers.sort_by_key(|(_, has_segue, state)| {
            (!has_segue, state.as_ref().is_none_or(|state| state.role != Role::Master))
        });
        let (to, modules) =
            (format!("--to={}", target.release), format!("--modules={}", target.modules.join(",")));
        let mut checked = BTreeSet::new();
        for (name, has_segue, state) in servers {
            let object = format!("pod/{name}");
            let Some(state) = state else {
                let text = "its server can't be queried, so its data was not checked".to_owned();
                self.report(
                    ProblemKind::Unchecked,
                    object,
                    text,
                    "see kubectl describe pod, or set SEGUE_PASSWORD",
                );
                continue;
            };
            let includes_memory = state.in_sync && checked.insert(state.replication_id);
            if !has_segue && includes_memory {
                let text = "no pod with Segue has its data, so that was not checked".to_owned();
                self.report(
                    ProblemKind::Unchecked,
                    object,
                    text,
                    "enable Segue, and restart one replica with its current image",
                );
            } else if !has_segue {
                self.survey
                    .notes
                    .push(format!("{object}: without Segue, its append-only file was not checked"));
            } else {
                progress(Event::Step(format!("{name}: reading its data")));
                let memory = includes_memory.then_some("--memory");
                let report =
                    self.ask_sidecar(&name, &[&*to, &*modules].into_iter().chain(memory).collect::<Vec<_>>());
                self.add_losses(object, report, &target.release);
            }
        }
    }

    fn add_losses(&mut self, object: String, report: Result<Report, Error>, release: &Release) {
        let list = |losses: &[String]| losses.iter().map(|loss| format!("\n{loss}")).collect::<String>();
        match report {
            Err(error) => {
                let text = format!("its data was not checked: {error}");
                self.report(
                    ProblemKind::Unchecked,
                    object,
                    text,
                    "correct that; a pod with an earlier Segue needs a restart",
                );
            }
            Ok(Report { losses_in_memory, .. }) if !losses_in_memory.is_empty() => {
                let text = format!("{release} can't hold some of its data:{}", list(&losses_in_memory));
                let remedy = "change those keys, or accept the loss with the annotation segue/loss=degrade; if the next image \
                              loads a listed module, add it with --modules";
                self.report(ProblemKind::Loss, object, text, remedy);
            }
            Ok(Report { losses_in_log, .. }) if !losses_in_log.is_empty() => {
                let text =
                    format!("{release} can't hold some of its append-only file:{}", list(&losses_in_log));
                self.report(
                    ProblemKind::Loss,
                    object,
                    text,
                    "once those keys are changed, run BGREWRITEAOF in this pod",
                );
            }
            Ok(_) => {}
        }
    }

    fn ask_sidecar(&self, pod: &str, options: &[&str]) -> Result<Report, Error> {
        let command = [&[inject::BINARY, "describe-pod", "--config", inject::CONFIG], options].concat();
        serde_json::from_str(&self.kubectl.exec(pod, inject::NAME, &command)?).map_err(Error::failed)
    }

    fn report(&mut self, kind: ProblemKind, object: String, text: String, remedy: &str) {
        self.survey.problems.push(Problem::new(kind, object, text, remedy));
    }
}
