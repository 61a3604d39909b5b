//! Tests old masters that crash right after a switchover, and restart as masters because of their config.

use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::{
    await_condition, await_interrupted_switchover, is_master,
    lab::{Lab, Plan},
};
use crate::switchover::writers::{Second, Writers};

impl Lab {
    /// Starts the server as a master, as a service manager that is unaware of roles would. Returns the start time.
    fn start_as_master(&self, store: usize) -> Result<Instant> {
        let from = Instant::now();
        self.stores[store].run("start", "", None)?;
        Ok(from)
    }

    fn await_demotion(&self, store: usize, from: Instant) -> Result<Second> {
        await_condition("the old master follows", || Ok(!is_master(self, store)?))?;
        Ok(Second { store, from, to: Instant::now() })
    }

    /// Returns the number of writes that the server accepted as a second master, according to its sidecar.
    fn reported_writes(&self, node: usize) -> Result<f64> {
        let counted = |name: &str| {
            let name = format!("segue_upgrade_second_master{name}_total");
            self.nodes[node].sidecar.metric(&name)?.with_context(|| format!("no {name}"))
        };
        let times = counted("s")?;
        ensure!(times == 1.0, "the sidecar counts {times} second masters, expected 1");
        ensure!(
            self.nodes[node].sidecar.log_text().contains("this node's server was a second master"),
            "the sidecar's log does not name the second master"
        );
        counted("_writes")
    }
}

#[test]
fn an_old_master_that_restarts_as_a_master_is_made_to_follow_the_new_one() -> Result<()> {
    let plan =
        Plan { options: "--appendonly yes --appendfsync always", ..Plan::new("redis-6.0", "redis-8.0") };
    let lab = Lab::start_gated(&plan)?;
    let writers = Writers::start(lab.ports());
    lab.start_upgrade(1, "redis-8.0")?;

    // The whole node dies, and its server is back before its sidecar.
    let [old, new] = await_interrupted_switchover(&lab)?;
    lab.nodes[old].sidecar.kill9()?;
    ensure!(lab.stores[old].kill(), "the server was not running");
    let from = lab.start_as_master(old)?;
    await_condition("the old master takes writes", || is_master(&lab, old))?;
    lab.nodes[old].sidecar.restart()?;
    let first = lab.await_demotion(old, from)?;
    ensure!(is_master(&lab, new)?, "the new master lost its role to the restarted one");
    lab.await_phase("upgraded")?;
    ensure!(lab.await_in_sync()? == new, "another node became master");
    let mut reported = lab.reported_writes(old)?;

    // Only the server dies.
    lab.command(1, &["rollback"])?;
    let [old, new] = await_interrupted_switchover(&lab)?;
    ensure!(lab.stores[old].kill(), "the server was not running");
    let from = lab.start_as_master(old)?;
    let second = lab.await_demotion(old, from)?;
    ensure!(is_master(&lab, new)?, "the new master lost its role to the restarted one");
    lab.await_phase("rolled-back")?;
    ensure!(lab.await_in_sync()? == new, "another node became master");
    reported += lab.reported_writes(old)?;

    let (written, lost) = writers.assert_lost_by(&[first, second], lab.ports()[new])?;
    ensure!(
        lost as f64 <= reported,
        "{lost} of {written} acknowledged writes are lost, but the sidecars reported only {reported}"
    );
    Ok(())
}
