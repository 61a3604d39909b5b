//! Repeats earlier steps of a node's restart if their effect has been undone.
//!
//! The agreed state may record that a server was stopped, yet a reboot or a configuration management tool may since have started
//! it again, possibly with a different release. Each attempt at a later step therefore inspects the server first, and starts over
//! from the stop step if necessary.

use std::path::PathBuf;

use segue_api::cause_code::CauseCode;
use segue_base::atomic_file;
use segue_store::cause::StepError;
use segue_upgrade::steps::{Generation, Step};

use super::{StepContext, StepRun};

/// Marker file in the state directory that exists while a node's restart steps are being repeated. If one of them fails, the
/// marker keeps the next attempt from skipping the rest just because the server is already stopped.
const REPEATING: &str = "restart.repeating";

/// Returns the steps of a restart, from stopping the server to confirming its release. They are the same for upgrades and
/// rollbacks.
fn restart_steps() -> impl Iterator<Item = Step> {
    Step::sequence(Generation::Old).iter().copied().skip_while(|step| *step != Step::Stop)
}

/// Returns the restart step that follows `step`, if any.
pub fn after(step: Step) -> Option<Step> {
    restart_steps().skip_while(|other| *other != step).nth(1)
}

impl StepContext<'_> {
    /// Reruns the steps that precede the action's step if their effect has been undone, for example by a reboot.
    pub(super) async fn repeat_undone_steps(&self, run: &mut StepRun<'_>) -> Result<(), StepError> {
        if !std::mem::replace(&mut run.is_examined, true)
            && let Some(why) = self.undone(run).await
        {
            run.output.push(format!("{why}, so its restart begins again"));
            run.begin(Step::Stop);
            // Without the file, only a failure in between goes unnoticed.
            let _unwritable = atomic_file::write(&self.node.config().state.dir, &self.repeating_file(), &[]);
        }
        while run.step != run.action.step {
            self.do_step(run).await?;
            run.begin(after(run.step).unwrap_or(run.action.step));
            if !self.mesh.is_pending(run.action) {
                return Err(StepError::waits(CauseCode::STEP_TIMEOUT, "the step is no longer wanted"));
            }
        }
        if restart_steps().any(|step| step == run.step) {
            let _stays = atomic_file::remove(&self.repeating_file());
        }
        Ok(())
    }

    fn repeating_file(&self) -> PathBuf {
        self.node.config().state.dir.join(REPEATING)
    }

    /// Returns why the earlier steps of a server restart must be repeated, or `None` if their results are still in place.
    async fn undone(&self, run: &StepRun<'_>) -> Option<String> {
        let step = run.action.step;
        restart_steps().skip(1).find(|later| *later == step)?;
        let Ok(own) = self.driver.status().await else {
            if self.repeating_file().exists() {
                return Some("the last attempt has not completed the earlier steps".to_owned());
            }
            // An operator's hooks may be slow or have side effects, so they are repeated only for a server that is seen running.
            let hooks = &self.upgrade.hooks;
            let is_built_in =
                [&hooks.stop, &hooks.set_aside, &hooks.install].iter().all(|hook| hook.is_built_in());
            let is_master = self.transaction.topology.is_master(&self.node.name);
            let may_have_changed = !run.follows_last_step && is_built_in && !is_master;
            return may_have_changed.then(|| "the node may have changed since its last step".to_owned());
        };
        if matches!(step, Step::SetAside | Step::Install) {
            return Some("the server is running again".to_owned());
        }
        let goal = self.node.target_generation(&self.transaction);
        self.check_release(&own, goal).err()?;
        Some(format!("the server runs {}-{}", own.store, own.version))
    }
}
