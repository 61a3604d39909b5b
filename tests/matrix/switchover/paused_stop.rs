//! Tests the driver's proof for the stop of the only copy, without the timeouts that a sidecar adds.

use segue_store::{
    cause::StepError,
    upkeep::{Adapter, Restart, Upkeep},
};

use super::*;

/// Longer than a pause of writes lasts without a renewal.
const FREEZE_TIME: Duration = Duration::from_secs(31);

#[test]
fn a_freeze_withdraws_the_proof_only_if_it_outlasts_the_pause_of_writes() -> Result<()> {
    for (time_max, is_proven) in [(Duration::ZERO, false), (FREEZE_TIME, true)] {
        let Site { runtime, drivers, folders: _folders, stores: [mut master, _], .. } =
            Site::start(["redis-7.0"; 2], false)?;
        let restart =
            Restart { to: None, adapter: Adapter::OtherHook, accepts_losses: false, is_waived: false };
        let hook = async {
            // This blocks the renewals, which run in the same task.
            std::thread::sleep(FREEZE_TIME);
            master.kill9().map_err(|why| StepError::failed(why.to_string()))
        };
        let stopped = runtime.block_on(drivers[0].stop_only_copy(&restart, time_max, Box::pin(hook)));
        if is_proven {
            stopped?;
        } else {
            let why = stopped.err().context("the stop counts as proven")?.to_string();
            ensure!(why.contains("stopped before it had saved again"), "{why}");
        }
    }
    Ok(())
}
