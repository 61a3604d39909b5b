//! `segue pods`: a read-only survey that lists the servers in a namespace and finds anything that would block a rollout.
//!
//! | module | contents |
//! |---|---|
//! | this file | checks the servers and their data |
//! | [`in_pod`] | the part that runs inside each sidecar |
//! | `client` | queries a server that has no sidecar |
//! | `assessment` | judges their memory, commands and translation |
//! | `masters` | finds masters whose data diverges |
//! | `means` | checks Segue's image, filtered templates, and the revision that a rollback restores |
//! | `front` | checks that replicas would be translated in front mode |
//! | `status` | explains why a server isn't running |
//! | `volume` | predicts whether the files can be converted |
//! | `admission` | checks that each workload's next pod would be admitted |

pub(crate) mod admission;
mod assessment;
mod client;
mod front;
pub mod in_pod;
mod masters;
mod means;
mod status;
mod volume;

use std::collections::{BTreeMap, BTreeSet};

use segue_api::assessment::{Answer, Assessment, Finding, Topic};
use segue_core::Release;
use segue_ops::{Error, Event, Progress};
use serde::Serialize;
use serde_json::Value;

pub use crate::kubectl::Kubectl;
use crate::{
    Waiver,
    inject::{self, Summary},
    originals::HOW_TO_MAKE_ROOM,
};
use admission::Admission;
use in_pod::{Report, Role, State};
use volume::Data;

const NO_POLICY: &str = "its manifest was not filtered, and the namespace lacks the label segue=enabled or the policy is not installed";
const NO_FILTER: &str = "Helm has applied its current revision without --post-renderer segue";
const HOW_TO_FILTER: &str = "add --post-renderer segue to helm upgrade. A helm rollback to a revision that had it is safe nevertheless";
const HOW_TO_RESCUE: &str =
    "see kubectl describe pod and kubectl logs. If it fails on its files, docs/rescue.md shows the rescue";
const UNKNOWN_POLICY: &str = "no pod has it, and your rights don't show whether the namespace enables it";
const HOW_TO_QUERY: &str = "see kubectl logs; SEGUE_PASSWORD in the server's container supplies a login, and the \
                            annotation segue/port a port";
const ENFORCED_LEVEL: &str = "pod-security.kubernetes.io/enforce";

/// The target release that the servers' data is checked against.
pub struct Target {
    pub release: Release,
    /// The modules that the target release will load.
    pub modules: Vec<String>,
}

/// The evidence that the operator does without.
#[derive(Clone, Copy)]
pub struct Allowances {
    pub assumes_pullable: bool,
    /// Whether a check that couldn't be made is only a note.
    pub allows_unchecked: bool,
}

#[derive(Debug, Serialize)]
pub struct Survey {
    pub servers: Vec<Server>,
    pub problems: Vec<Problem>,
    /// Informational notes, such as checks that had to be skipped. They don't fail the survey.
    pub notes: Vec<String>,
    /// Whether the servers can go to the target release. Each finding against that is also among the problems.
    pub assessment: Option<Assessment>,
}

#[derive(Debug, Serialize)]
pub struct Server {
    pub pod: String,
    /// The server's state, or `None` if it can't be queried.
    pub state: Option<State>,
    pub why_without_state: Option<String>,
    pub has_segue: bool,
    pub why_without_segue: Option<&'static str>,
}

#[derive(Debug, Serialize)]
pub struct Problem {
    pub kind: ProblemKind,
    /// The affected Kubernetes object, such as `pod/redis-0`.
    pub object: String,
    pub text: String,
    pub remedy: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProblemKind {
    NotRunning,
    OutOfSync,
    Loss,
    /// Some data couldn't be checked against the target release.
    Unchecked,
    /// Segue would not be injected into the workload's next pod.
    NoSegue,
    /// Nothing would translate for the server's replicas.
    Untranslated,
    /// The target release would run short of memory.
    Memory,
    /// The server's volume has too little room, or a file on it can't be replaced.
    Space,
    /// Segue's image isn't known to be pullable.
    Unpulled,
    Rejected,
    Quota,
    SharedClaim,
    /// The target release lacks a restriction in a config on the volume.
    WiderAccess,
}

impl Problem {
    fn new(kind: ProblemKind, object: String, text: String, remedy: &str) -> Self {
        let waiver =
            if kind == ProblemKind::Unchecked { "; or skip this with --allow-unchecked" } else { "" };
        Self { kind, object, text, remedy: format!("{remedy}{waiver}") }
    }
}

/// Surveys the namespace and, if `target` is given, checks whether that release can hold the data.
///
/// # Errors
/// Fails if `kubectl` can't list the pods and workloads, or none of them runs a server.
pub fn run(
    kubectl: &Kubectl,
    target: Option<&Target>,
    Allowances { assumes_pullable, allows_unchecked }: Allowances,
    progress: &Progress,
) -> Result<Survey, Error> {
    let all_pods = kubectl.list("pods")?;
    let all_workloads = kubectl.list("statefulsets,deployments")?;
    let pods: Vec<_> = all_pods
        .iter()
        .filter(|pod| is_active(pod))
        .filter_map(|pod| Some((pod, Summary::of(pod)?)))
        .collect();
    let with_server = |workload| Some((workload, Summary::of(&admission::next_pod(workload))?));
    let workloads: Vec<_> = all_workloads.iter().filter_map(with_server).collect();
    let Some((any, _)) = pods.iter().chain(&workloads).next() else {
        let name = kubectl.namespace.as_deref().unwrap_or("of the context");
        return Err(Error::failed(format_args!(
            "no Redis or Valkey server was found in the namespace {name}; select another with --namespace, or identify the \
             server in a custom image with the annotation segue/container"
        )));
    };

    let name = any["metadata"]["namespace"].as_str().unwrap_or_default();
    let labels =
        kubectl.json(&["get", "namespace", name], "").ok().map(|own| own["metadata"]["labels"].clone());
    let seems_enabled = match &labels {
        Some(labels) => labels[inject::NAME] == "enabled",
        None => pods.iter().any(|(_, pod)| pod.has_segue),
    };
    let survey = Survey { servers: Vec::new(), problems: Vec::new(), notes: Vec::new(), assessment: None };
    let uses_front = pods.iter().any(|(_, pod)| pod.is_front);
    let mut surveyor = Surveyor {
        kubectl,
        labels,
        target,
        uses_front,
        survey,
        images: BTreeSet::new(),
        commands: BTreeSet::new(),
        findings: Vec::new(),
    };
    let injects = surveyor.check_workloads(&workloads, &all_pods, seems_enabled);
    for (pod, summary) in &pods {
        surveyor.add_server(pod, summary, injects);
    }
    surveyor.survey.notes.extend(masters::note(&surveyor.survey.servers));
    surveyor.check_quotas(pods.iter().map(|(_, pod)| pod));
    if !assumes_pullable {
        surveyor
            .survey
            .problems
            .extend(surveyor.images.iter().filter_map(|image| means::check_image(kubectl, image, &all_pods)));
    }
    if let Some(target) = target {
        surveyor.check_revisions(&workloads, &target.release);
        surveyor.check_data(&pods, target, progress);
        if surveyor.uses_front {
            let Survey { servers, problems, .. } = &mut surveyor.survey;
            let not_intercepting =
                servers.iter().zip(&pods).filter(|(_, (_, pod))| pod.is_front || !pod.has_segue);
            let servers: Vec<_> = not_intercepting.map(|(server, _)| server).collect();
            problems.extend(front::check(&servers, &target.release));
        }
        surveyor.conclude(&target.release);
    }
    let Survey { problems, notes, .. } = &mut surveyor.survey;
    let waived =
        problems.extract_if(.., |problem| allows_unchecked && problem.kind == ProblemKind::Unchecked);
    notes.extend(waived.map(|Problem { object, text, .. }| format!("{object}: {text}")));
    Ok(surveyor.survey)
}

fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

fn is_active(pod: &Value) -> bool {
    let has_ended = ["Succeeded", "Failed"].iter().any(|phase| pod["status"]["phase"] == *phase);
    !has_ended && pod["metadata"]["deletionTimestamp"].is_null()
}

struct Surveyor<'a> {
    kubectl: &'a Kubectl,
    /// The namespace's labels, or `None` if the user isn't allowed to read them.
    labels: Option<Value>,
    target: Option<&'a Target>,
    /// Whether pods have or will get their sidecar in front mode.
    uses_front: bool,
    survey: Survey,
    /// The images from which the next pods get Segue.
    images: BTreeSet<String>,
    /// The commands that clients have called, and that the target lacks.
    commands: BTreeSet<String>,
    findings: Vec<Finding>,
}

impl Surveyor<'_> {
    /// Checks, with a dry run, the next pod that each workload would create. Returns whether Segue is injected into new pods, or
    /// `seems_enabled` if no dry run is conclusive.
    fn check_workloads(
        &mut self,
        workloads: &[(&Value, Summary)],
        pods: &[Value],
        seems_enabled: bool,
    ) -> bool {
        let mut observed = None;
        for (workload, pod) in workloads {
            let object = admission::label(workload);
            let is_of_helm = workload["metadata"]["annotations"]["meta.helm.sh/release-name"].is_string();
            self.survey.problems.extend(admission::check_strategy(workload, pod));
            self.survey.problems.extend(means::check_template(workload, pod, pods));
            self.survey.notes.extend(pod.mistakes.iter().map(|mistake| format!("{object}: {mistake}")));
            if self.target.is_some() && pod.has_claim && workload["spec"]["replicas"] == 0 {
                let text = "it has no pod, so the data on its claims was not checked".to_owned();
                self.report(
                    ProblemKind::Unchecked,
                    object.clone(),
                    text,
                    "scale it up with its current image",
                );
            }
            let has_segue = match admission::dry_run(self.kubectl, &admission::next_pod(workload)) {
                Admission::Admitted(next) => {
                    let summary = Summary::of(&next);
                    self.uses_front |= summary.as_ref().is_some_and(|next| next.is_front);
                    self.images.extend(summary.as_ref().and_then(|next| next.segue_image.clone()));
                    let has_segue = summary.is_some_and(|next| next.has_segue);
                    if pod.exemption.is_none() {
                        observed = Some(observed.unwrap_or(false) || has_segue);
                        if !has_segue {
                            self.try_with_segue(&object, next);
                        }
                    }
                    has_segue
                }
                Admission::Rejected { error, remedy } => {
                    let text = format!("its next pod would be rejected: {error}");
                    self.report(ProblemKind::Rejected, object, text, remedy);
                    continue;
                }
                Admission::Unknown => {
                    let text = "a quota or your rights prevent a dry run of its next pod".to_owned();
                    self.report_unknown(
                        !pod.has_segue,
                        object.clone(),
                        text,
                        "run this with the right to create pods, and with room in the quota",
                    );
                    pod.has_segue || seems_enabled && pod.exemption.is_none()
                }
            };
            if self.target.is_some() && !has_segue {
                let text = format!(
                    "its next pod would not get Segue: {}",
                    pod.exemption.unwrap_or(self.no_policy(is_of_helm))
                );
                let lacks_filter = is_of_helm && pod.exemption.is_none();
                let remedy = if lacks_filter {
                    HOW_TO_FILTER
                } else {
                    "see docs/kubernetes.md, and enable Segue first"
                };
                self.report(ProblemKind::NoSegue, object, text, remedy);
            }
        }
        observed.unwrap_or(seems_enabled)
    }

    /// Dry-runs `pod` with Segue injected, and reports a problem if the injection would get it rejected.
    fn try_with_segue(&mut self, object: &str, pod: Value) {
        let level = self.labels.as_ref().and_then(|labels| labels[ENFORCED_LEVEL].as_str());
        let needs_front = matches!(level, Some("baseline" | "restricted"));
        if needs_front {
            self.survey.notes.push(format!(
                "{object}: filter it with segue inject --mode front, or Pod Security will reject its pods"
            ));
        }
        let injected = inject::with_segue(pod, needs_front);
        if let Admission::Rejected { error, remedy } = admission::dry_run(self.kubectl, &injected) {
            let text = format!("with Segue, its next pod would be rejected: {error}");
            self.report(ProblemKind::Rejected, object.to_owned(), text, remedy);
        }
    }

    fn no_policy(&self, is_of_helm: bool) -> &'static str {
        match (&self.labels, is_of_helm) {
            (None, _) => UNKNOWN_POLICY,
            (Some(_), true) => NO_FILTER,
            (Some(_), false) => NO_POLICY,
        }
    }

    fn add_server(&mut self, pod: &Value, summary: &Summary, injects: bool) {
        let name = name_of(pod);
        let object = admission::label(pod);
        let (mut state, why_without_state) = match status::why_not_running(pod, &summary.container) {
            Some(why) => {
                let text = format!("its server is not running: {why}");
                self.report(ProblemKind::NotRunning, object.clone(), text, HOW_TO_RESCUE);
                (None, None)
            }
            None => match self.query(name, summary) {
                Ok(state) => (Some(state), None),
                Err(error) => {
                    let text = "its server can't be queried, so it may not be running".to_owned();
                    self.report(ProblemKind::Unchecked, object.clone(), text, HOW_TO_QUERY);
                    (None, Some(error.to_string()))
                }
            },
        };
        if let Some(usage) = state.as_mut().and_then(|state| state.usage.as_mut())
            && let Some(limit) = summary.memory_limit.as_deref().and_then(admission::quantity)
        {
            usage.spare_bytes = Some((limit as u64).saturating_sub(usage.used_bytes()));
        }
        if let Some(shortage) = state.as_ref().and_then(|state| state.room?.shortage()) {
            self.report(ProblemKind::Space, object.clone(), shortage, HOW_TO_MAKE_ROOM);
        }
        if state.as_ref().is_some_and(|state| !state.in_sync) {
            let text = "the replica is not in sync with its master".to_owned();
            self.report(
                ProblemKind::OutOfSync,
                object.clone(),
                text,
                "wait for it, or see kubectl describe pod",
            );
        }
        for other in &summary.other_servers {
            let text = format!(
                "Segue serves only the container {}, and not the server in {other}",
                summary.container
            );
            self.report_unknown(true, object.clone(), text, "give each server a pod");
        }
        let is_of_helm = pod["metadata"]["labels"]["app.kubernetes.io/managed-by"] == "Helm";
        let general =
            if injects { "it was created before Segue was enabled" } else { self.no_policy(is_of_helm) };
        self.survey.servers.push(Server {
            pod: name.to_owned(),
            state,
            why_without_state,
            has_segue: summary.has_segue,
            why_without_segue: (!summary.has_segue).then(|| summary.exemption.unwrap_or(general)),
        });
    }

    /// Queries a server's state through its sidecar, falling back to the CLI client in the server's image. If both fail, the
    /// sidecar's error is returned.
    fn query(&self, name: &str, pod: &Summary) -> Result<State, Error> {
        let with_client = || client::query(self.kubectl, name, pod);
        if !pod.has_segue {
            return with_client();
        }
        let report = self.ask_sidecar(name, &[]);
        let state =
            report.and_then(|report| report.state.ok_or_else(|| Error::failed("the server reports no role")));
        state.or_else(|error| with_client().map_err(|_| error))
    }

    fn check_quotas<'a>(&mut self, pods: impl Iterator<Item = &'a Summary>) {
        let pending = pods.filter(|pod| !pod.has_segue && pod.exemption.is_none());
        let sidecars: Vec<_> = pending.map(|pod| &pod.sidecar_resources).collect();
        match self.kubectl.list("resourcequotas") {
            Ok(quotas) => self
                .survey
                .problems
                .extend(quotas.iter().flat_map(|quota| admission::check_quota(quota, &sidecars))),
            Err(error) => {
                let text = format!("they can't be read: {error}");
                self.report_unknown(
                    !sidecars.is_empty(),
                    "resourcequotas".to_owned(),
                    text,
                    "run this with the right to list them",
                );
            }
        }
    }

    /// Checks the data against the target release: one snapshot per replication group, preferably from the master, and every
    /// pod's append-only file.
    fn check_data(&mut self, pods: &[(&Value, Summary)], target: &Target, progress: &Progress) {
        let servers = self.survey.servers.iter().zip(pods);
        let mut servers: Vec<_> =
            servers.map(|(server, (_, pod))| (server.pod.clone(), pod, server.state.clone())).collect();
        servers.sort_by_key(|(_, pod, state)| {
            (!pod.has_segue, state.as_ref().is_none_or(|state| state.role != Role::Master))
        });
        let to = format!("--to={}", target.release);
        let modules = format!("--modules={}", target.modules.join(","));
        let mut checked = BTreeSet::new();
        let mut shared = BTreeMap::<String, Data>::new();
        for (name, pod, state) in servers {
            let object = format!("pod/{name}");
            // A server without a state is among the problems already.
            let Some(state) = state else { continue };
            let includes_memory = state.in_sync && checked.insert(state.replication_id.clone());
            let needs_conversion = assessment::needs_translation(&state, &target.release);
            if !pod.has_segue && includes_memory {
                let text = "no pod with Segue has its data, so that was not checked".to_owned();
                self.report(
                    ProblemKind::Unchecked,
                    object,
                    text,
                    "enable Segue, and restart one replica with its current image",
                );
            } else if !pod.has_segue {
                let text = "without Segue, its files were not checked".to_owned();
                self.report_unknown(
                    pod.keeps_files && needs_conversion,
                    object,
                    text,
                    "restart it with its current image",
                );
            } else {
                progress(Event::Step(format!("{name}: reading its data")));
                let memory = includes_memory.then_some("--memory");
                let report =
                    self.ask_sidecar(&name, &[&*to, &*modules].into_iter().chain(memory).collect::<Vec<_>>());
                if let Ok(Report { content, newer_commands, caveat, .. }) = &report {
                    self.survey.notes.extend(caveat.iter().map(|caveat| format!("{object}: {caveat}")));
                    self.commands.extend(newer_commands.iter().cloned());
                    let release = target.release.to_string();
                    self.findings.extend(
                        content.iter().map(|content| Finding::of_content(&release, Ok(content)).on(&name)),
                    );
                }
                if let Ok(report) = &report {
                    if let Some(text) = report.wider_access.clone() {
                        let remedy = format!("to accept that, set SEGUE_WAIVE={}", Waiver::WiderAccess);
                        self.report(ProblemKind::WiderAccess, object.clone(), text, &remedy);
                    }
                    let data = shared.get(&state.replication_id).copied().unwrap_or_default().with(report);
                    if includes_memory {
                        shared.insert(state.replication_id.clone(), data);
                    }
                    if pod.keeps_files && (needs_conversion || data.has_losses) {
                        self.check_files(object.clone(), report, &state, data);
                    }
                }
                self.add_losses(object, report, &target.release);
            }
        }
    }

    fn check_files(&mut self, object: String, report: &Report, state: &State, data: Data) {
        let Some(files) = &report.files else {
            let text =
                "its earlier Segue doesn't report whether its volume has room for a conversion".to_owned();
            return self.report(
                ProblemKind::Unchecked,
                object,
                text,
                "update Segue, and keep the server's image",
            );
        };
        if let Some(refusal) = volume::refusal(files, state, data) {
            self.report(ProblemKind::Space, object, refusal.text, &refusal.remedy.unwrap_or_default());
        }
    }

    /// Checks the revisions of filtered workloads, if the data needs converting.
    fn check_revisions(&mut self, workloads: &[(&Value, Summary)], to: &Release) {
        let mut states = self.survey.servers.iter().flat_map(|server| &server.state);
        if states.any(|state| assessment::needs_translation(state, to)) {
            let filtered = workloads.iter().filter(|(_, pod)| pod.has_segue);
            self.survey.problems.extend(
                filtered.filter_map(|(workload, pod)| means::check_revision(self.kubectl, workload, pod)),
            );
        }
    }

    /// Completes the assessment, whose answer also reflects the problems that were found otherwise.
    fn conclude(&mut self, to: &Release) {
        let mut findings = std::mem::take(&mut self.findings);
        for finding in assessment::findings(&self.survey.servers, &self.commands, to) {
            let object = finding.node.as_ref().map(|pod| format!("pod/{pod}"));
            match (finding.answer, object) {
                (Answer::No, object) => {
                    let kind = if finding.topic == Topic::Memory {
                        ProblemKind::Memory
                    } else {
                        ProblemKind::Untranslated
                    };
                    self.report(
                        kind,
                        object.unwrap_or_default(),
                        finding.text.clone(),
                        finding.remedy.as_deref().unwrap_or_default(),
                    );
                }
                (Answer::Unknown, Some(object)) => {
                    self.survey.notes.push(format!("{object}: {}", finding.message()))
                }
                (_, None) => self.survey.notes.push(finding.message()),
                (Answer::Yes, Some(_)) => {}
            }
            findings.push(finding);
        }
        let mut assessment = Assessment::new(to.to_string(), findings);
        for problem in &self.survey.problems {
            let is_doubt = matches!(problem.kind, ProblemKind::Unchecked | ProblemKind::Unpulled);
            assessment.answer = assessment.answer.max(if is_doubt { Answer::Unknown } else { Answer::No });
        }
        self.survey.assessment = Some(assessment);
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
                    "correct the cause, or restart the pod if it has an earlier Segue",
                );
            }
            Ok(Report { losses_in_memory, content, .. }) if !losses_in_memory.is_empty() => {
                let (summary, fix) = match content
                    .map(|content| Finding::of_content(&release.to_string(), Ok(&content)))
                {
                    Some(Finding { text, remedy: Some(fix), .. }) => (text, fix),
                    _ => (format!("{release} can't hold some of its data"), "change those keys".to_owned()),
                };
                let remedy = format!(
                    "{fix}, or accept the loss with the annotation segue/loss=degrade; if the next image loads a listed module, add \
                     it with --modules"
                );
                self.report(
                    ProblemKind::Loss,
                    object,
                    format!("{summary}:{}", list(&losses_in_memory)),
                    &remedy,
                );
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
            Ok(Report { losses_in_snapshot, .. }) if !losses_in_snapshot.is_empty() => {
                let text =
                    format!("{release} can't hold some of its last snapshot:{}", list(&losses_in_snapshot));
                self.report(
                    ProblemKind::Loss,
                    object,
                    text,
                    "once those keys are changed, run SAVE in this pod",
                );
            }
            Ok(_) => {}
        }
    }

    fn ask_sidecar(&self, pod: &str, options: &[&str]) -> Result<Report, Error> {
        let command = [&[inject::BINARY, "describe-pod", "--config", inject::CONFIG], options].concat();
        serde_json::from_str(&self.kubectl.exec(pod, inject::NAME, &command, "")?).map_err(Error::failed)
    }

    /// Reports a check that couldn't be made. That is a problem if it `matters` for the target release, and otherwise a note.
    fn report_unknown(&mut self, matters: bool, object: String, text: String, remedy: &str) {
        if matters && self.target.is_some() {
            self.report(ProblemKind::Unchecked, object, text, remedy);
        } else {
            self.survey.notes.push(format!("{object}: {text}"));
        }
    }

    fn report(&mut self, kind: ProblemKind, object: String, text: String, remedy: &str) {
        self.survey.problems.push(Problem::new(kind, object, text, remedy));
    }
}
