//! Runs the commands of a case, and follows the remedy of each refusal.

use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use segue_lab::inited::Failure;

use super::{
    case::{Case, Means},
    clients::{self, Clients},
    deployment::{Deployment, SEGUE},
    judge::{Judge, Untouched},
    remedy::Remedy,
    settings::{Setting, config_line},
};

/// More refusals than this in one case mean that the remedies go round in circles.
const REFUSALS_MAX: usize = 10;
/// Timeout for an upgrade or a rollback, which only a hang reaches.
const TIMEOUT: &str = "4m";
/// Once the operator has accepted harm, a command only has to get past its refusal, and may never finish.
const TIMEOUT_AFTER_HARM: &str = "25s";
/// The exit codes of `segue upgrade … --wait` for a command that was refused, and for an upgrade that has failed.
const REFUSED: i32 = 1;
const FAILED: i32 = 4;
/// The checks that only the preflight makes, because they read the data.
const OF_PREFLIGHT: [&str; 2] = ["content", "memory"];

/// Why a run has stopped early.
#[derive(Debug)]
pub enum Interruption {
    /// The operator has accepted harm, and the command has got past its refusal.
    HarmAccepted,
    /// The servers have to be set up again with these commands.
    NeedsCommands(Vec<&'static str>),
    /// They have to be set up again without this option.
    RejectsOption(String),
}

/// The result of a command that is neither a fault nor a success.
type Flow = Result<(), Interruption>;

enum Answer {
    /// The command was accepted.
    Done,
    Refused(String),
}

/// Sets a case up, and runs it. Each remedy that was followed is added to `remedies`.
pub fn run(case: &Case, rng: &mut Rng, remedies: &mut Vec<Remedy>) -> Result<Flow> {
    let mut deployment = Deployment::start(case).context("in the setup")?;
    let result = run_on(&mut deployment, rng, remedies);
    result.inspect_err(|_| case.print(&deployment.describe()))
}

fn run_on(deployment: &mut Deployment<'_>, rng: &mut Rng, remedies: &mut Vec<Remedy>) -> Result<Flow> {
    let case = deployment.case;
    clients::fill(case, &deployment.site)?;
    if case.means != Means::HandOver {
        deployment.add_sidecars()?;
    }
    let deployment = &*deployment;
    let (judge, clients) = (Judge::new(deployment)?, Clients::start(case, &deployment.site)?);
    let first_remedy = remedies.len();
    let mut operator = Operator { deployment, judge, rng, remedies, first_remedy };
    let (flow, history) = match &case.bad_release {
        None => (operator.go_there_and_back(&clients), clients.stop()?),
        Some(bad_release) => match operator.go("upgrade", Operator::upgrade, case.new, &clients) {
            Ok(Ok(())) => {
                let history = bad_release.strike(deployment, clients).context("in the failure")?;
                (operator.recover().context("in the rollback"), history)
            }
            interrupted => (interrupted, clients.stop()?),
        },
    };
    let flow = flow?;
    if flow.is_ok() {
        operator.judge.assert_durable(&history)?;
    }
    Ok(flow)
}

struct Operator<'a> {
    deployment: &'a Deployment<'a>,
    judge: Judge<'a>,
    rng: &'a mut Rng,
    remedies: &'a mut Vec<Remedy>,
    /// The index of the first remedy that was applied to this deployment, rather than to an earlier one of the case.
    first_remedy: usize,
}

type Attempt<'a> = fn(&mut Operator<'a>) -> Result<Answer>;

impl<'a> Operator<'a> {
    fn go_there_and_back(&mut self, clients: &Clients) -> Result<Flow> {
        let Case { means, old, new, .. } = *self.deployment.case;
        let steps: [(&str, Attempt<'a>, &str); 2] = match means {
            Means::HandOver => {
                [("hand-over", Self::hand_over, old), ("second hand-over", Self::hand_over, old)]
            }
            _ => [("upgrade", Self::upgrade, new), ("rollback", Self::roll_back, old)],
        };
        for (name, attempt, release) in steps {
            if let Err(interruption) = self.go(name, attempt, release, clients)? {
                return Ok(Err(interruption));
            }
        }
        Ok(Ok(()))
    }

    /// Runs a command after which the clients must be served by `release`.
    fn go(&mut self, name: &str, attempt: Attempt<'a>, release: &str, clients: &Clients) -> Result<Flow> {
        clients.await_writes()?;
        let flow = self.insist(attempt).with_context(|| format!("in the {name}"))?;
        if flow.is_ok() {
            let served = self.judge.assert_serves(release).and_then(|()| clients.await_writes());
            served.with_context(|| format!("after the {name}"))?;
        }
        Ok(flow)
    }

    /// Rolls a failed release back. Consent may be needed, but only if a server lacks append-only files, and costs no write.
    fn recover(&mut self) -> Result<Flow> {
        let Deployment { case, site, .. } = self.deployment;
        let roll_back = |flags: &str| {
            let waivers = self.waiver_flags();
            site.segue(0, &format!("upgrade rollback{flags}{waivers} --wait --timeout {TIMEOUT}"))
        };
        // The files of a failed server may allow no estimate of the memory.
        let has_limit = case.settings.iter().any(|setting| setting.name == "maxmemory");
        let first_result = match roll_back("") {
            Err(doubt) if has_limit && doubt.to_string().contains("--waive rollback-memory") => {
                case.print(&format!("the operator accepts an unknown need of memory: {doubt}"));
                roll_back(" --waive rollback-memory")
            }
            result => result,
        };
        let progress = match first_result {
            Err(doubt) if !case.has_logs() && doubt.to_string().contains("--accept-losses") => {
                case.print(&format!("the operator consents: {doubt}"));
                roll_back(" --accept-losses")?
            }
            result => result?,
        };
        case.print(&progress);
        let loss = site.status()?["data"]["loss"].take();
        ensure!(loss == "none" || loss == "unknown", "the loss is given as {loss}");
        self.judge.excuse_failover();
        self.judge.assert_serves(case.old).map(Ok)
    }

    /// Repeats a command, each time with one more of the remedies that it has printed, until it is accepted.
    fn insist(&mut self, attempt: Attempt<'a>) -> Result<Flow> {
        while self.remedies.len() <= REFUSALS_MAX {
            let before = Untouched::observe(self.deployment)?;
            let Answer::Refused(refusal) = attempt(self)? else {
                return Ok(if self.has_accepted_harm() { Err(Interruption::HarmAccepted) } else { Ok(()) });
            };
            let after = Untouched::observe(self.deployment)?;
            ensure!(after == before, "a refusal has changed {before:#?} to {after:#?}: {refusal}");
            self.judge.assert_settings().with_context(|| format!("after {refusal}"))?;

            let remedy = self.choose_remedy(&refusal)?;
            self.deployment.case.print(&format!("refused, so the operator tries {remedy:?}: {refusal}"));
            self.remedies.push(remedy.clone());
            if let Err(interruption) = self.apply(remedy).context(refusal)? {
                return Ok(Err(interruption));
            }
        }
        bail!("Segue still refuses after {:?}", self.remedies)
    }

    fn choose_remedy(&mut self, refusal: &str) -> Result<Remedy> {
        let case = self.deployment.case;
        let mut offered = Remedy::find_all(refusal, &case.hidden_commands());
        if let Some(repeated) = offered.iter().find(|remedy| self.applied().contains(remedy)) {
            bail!("{repeated:?} has had no effect: {refusal}");
        }
        if case.config_command().is_none() {
            offered.retain(|remedy| !matches!(remedy, Remedy::Set { .. }));
        }
        // Accepting harm ends a case early, so the operator mostly prefers another remedy.
        if self.rng.u8(..4) > 0 && !offered.iter().all(Remedy::accepts_harm) {
            offered.retain(|remedy| !remedy.accepts_harm());
        }
        self.rng
            .choice(offered)
            .with_context(|| format!("the refusal has no remedy that can be applied: {refusal}"))
    }

    fn apply(&mut self, remedy: Remedy) -> Result<Flow> {
        let site = &self.deployment.site;
        match remedy {
            Remedy::Set { name, value } => {
                for node in &site.nodes {
                    self.deployment.set(node, &name, &value)?;
                    // Save points would add to those of the earlier lines.
                    let reset = if name == "save" && !value.is_empty() { "save \"\"\n" } else { "" };
                    node.configure(&format!("{reset}{}", config_line(&name, &value)))?;
                }
                self.judge.record_change(&name)?;
            }
            Remedy::Ignore(name) => {
                site.reconfigure(|config| with_ignored_setting(config, &name))?;
                self.judge.ignore(&name);
            }
            Remedy::Enable(commands) => return Ok(Err(Interruption::NeedsCommands(commands))),
            Remedy::Remove(option) => return Ok(Err(Interruption::RejectsOption(option))),
            // These become part of the next command.
            Remedy::Waive(_) | Remedy::Variable { .. } => {}
        }
        Ok(Ok(()))
    }

    fn applied(&self) -> &[Remedy] {
        &self.remedies[self.first_remedy..]
    }

    fn has_accepted_harm(&self) -> bool {
        // This waiver usually accepts a pause, but that never ends if a master needs more replicas than there are.
        let waives_quorum = self.applied().iter().any(|remedy| remedy.waives_any(&["min-replicas"]));
        let has_unfit_replicas = self.deployment.case.settings.iter().any(Setting::is_fatal_for_a_master);
        self.applied().iter().any(Remedy::accepts_harm) || waives_quorum && has_unfit_replicas
    }

    fn waivers(&self) -> Vec<&str> {
        let mut waivers = Vec::new();
        for remedy in self.applied() {
            if let Remedy::Waive(name) = remedy {
                waivers.push(name.as_str());
            }
        }
        waivers
    }

    fn waiver_flags(&self) -> String {
        self.waivers().iter().map(|name| format!(" --waive {name}")).collect()
    }

    /// Checks every node, and starts the upgrade. The check must predict whether that is refused.
    fn upgrade(&mut self) -> Result<Answer> {
        let Deployment { case, site, .. } = self.deployment;
        let check = format!("check --live --to {}", case.new);
        let objection = (0..site.nodes.len()).find_map(|node| site.segue(node, &check).err());
        let answer = self.transaction(&format!("start --to {}", case.new))?;
        match (&answer, objection) {
            // The check takes no waivers.
            (Answer::Done, Some(objection)) if self.waivers().is_empty() => {
                bail!("the upgrade was accepted although the check had failed: {objection}")
            }
            (Answer::Refused(refusal), None) => {
                let offered = Remedy::find_all(refusal, &[]);
                let is_about_data = offered.iter().any(|remedy| remedy.waives_any(&OF_PREFLIGHT));
                ensure!(is_about_data, "the upgrade was refused although the check had passed: {refusal}");
            }
            _ => {}
        }
        Ok(answer)
    }

    /// Assesses the rollback, and starts it. It must be accepted after a yes, and refused after a no.
    fn roll_back(&mut self) -> Result<Answer> {
        let site = &self.deployment.site;
        let assessment = site.segue(0, "upgrade assess").unwrap_or_else(|objection| objection.to_string());
        let prediction = site.status()?["rollback"]["answer"].take();
        let answer =
            self.transaction("rollback").with_context(|| format!("after this assessment: {assessment}"))?;
        match (&answer, prediction.as_str().context("the status has no assessment")?) {
            (Answer::Refused(refusal), "yes") => {
                bail!("the rollback was refused after {assessment}: {refusal}")
            }
            (Answer::Done, "no") if self.waivers().is_empty() => {
                bail!("the rollback was accepted after {assessment}")
            }
            _ => Ok(answer),
        }
    }

    /// Runs a `segue upgrade` command to its end. Anything but a success or a refusal is a fault.
    fn transaction(&self, words: &str) -> Result<Answer> {
        let Deployment { case, site, .. } = self.deployment;
        let waivers = self.waiver_flags();
        let timeout = if self.has_accepted_harm() { TIMEOUT_AFTER_HARM } else { TIMEOUT };
        site.await_sync()?;
        let result = site.segue(0, &format!("upgrade {words}{waivers} --wait --timeout {timeout}"));
        let Err(error) = result.inspect(|progress| case.print(progress)) else { return Ok(Answer::Done) };
        let Failure { code, text } = error.downcast()?;
        let phase = site.status()?["transaction"]["phase"].take();
        if code == Some(REFUSED) || code == Some(FAILED) && phase == "failed" {
            // The text begins with the command, whose waivers are no advice.
            return Ok(Answer::Refused(text.replacen(&format!("{words}{waivers}"), words, 1)));
        }
        if self.has_accepted_harm() && phase != "preflight" {
            return Ok(Answer::Done);
        }
        let explanation = site.segue(0, "upgrade explain").unwrap_or_else(|error| error.to_string());
        bail!("it has not finished unaided (exit code {code:?}): {text}\n{explanation}")
    }

    /// Moves the master role of the first shard to its next node.
    fn hand_over(&mut self) -> Result<Answer> {
        let Deployment { case, site, .. } = self.deployment;
        let shards = case.layout.shards();
        let from =
            site.masters().into_iter().find(|node| node % shards == 0).context("there is no master")?;
        let to = (from + shards) % site.nodes.len();
        let (master, successor) = (&site.nodes[from], &site.nodes[to]);

        let mut command = master.sidecar_command(SEGUE.as_ref());
        command.args(["hand-over", "--store", &master.address().to_string()]);
        command.args(["--to", &successor.address().to_string()]).stdin(Stdio::null());
        command.args(self.waivers().into_iter().flat_map(|names| ["--waive", names]));
        for remedy in self.applied() {
            if let Remedy::Variable { name, value } = remedy {
                command.env(name, value);
            }
        }
        let output = master.host.enter(|| Ok(command.output()?))?;
        let text = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
        let has_moved = site.masters().contains(&to);
        let is_accepted = output.status.success() || has_moved && self.has_accepted_harm();
        if !is_accepted {
            return Ok(Answer::Refused(text));
        }
        ensure!(has_moved, "the role has not moved: {text}");
        case.print(&text);
        self.judge.excuse_warnings(&text);
        Ok(Answer::Done)
    }
}

fn with_ignored_setting(config: &str, name: &str) -> String {
    const LIST: &str = "ignore_settings = [";
    if config.contains(LIST) {
        config.replace(LIST, &format!("{LIST}{name:?}, "))
    } else {
        config.replace("[upgrade]\n", &format!("[upgrade]\n{LIST}{name:?}]\n"))
    }
}
