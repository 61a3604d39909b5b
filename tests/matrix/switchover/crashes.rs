//! Tests switchovers in which the driver dies at each request in turn, with that request lost, delivered or delayed. The next call
//! must complete the switchover.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use segue::stores::driver::{Driver, DriverError};

use segue_lab::{child::wait_for, command, server::Server};

use super::{
    RETRY_PERIOD, Site, TRIES_MAX, Wanted, await_written, drivers,
    proxy::{self, Fate, Gate},
    writers::{Second, Writers},
};
use crate::cluster::SYNC_TIME_MAX;

/// Delay for a late request, long enough that it arrives after the next call has started.
const LATE: Duration = Duration::from_millis(60);
/// Upper bound on the requests in one switchover. A switchover makes fewer unless it has to wait a long time.
const REQUESTS_MAX: usize = 55;
/// Without `SEGUE_TIER=all`, the driver is interrupted only at every `STEP`th request.
const STEP: usize = 3;
/// Server options that persist every write before acknowledging it. Otherwise a killed server could lose writes on a slow disk.
const DURABLE_WRITES: &[&str] = &["--appendonly", "yes", "--appendfsync", "always"];

/// Returns the numbers of the requests at which to interrupt the driver. The fixed sample starts at `first`.
pub fn requests(first: usize) -> Result<impl Iterator<Item = usize>> {
    let firsts = segue_lab::tier::rows(&[first], &Vec::from_iter(1..=STEP))?;
    let is_selected = move |request: &usize| firsts.iter().any(|first| first % STEP == request % STEP);
    Ok((1..REQUESTS_MAX).filter(is_selected))
}

impl Site {
    /// Puts a gate between the drivers and the servers.
    pub fn gated(mut self) -> Result<(Self, Arc<Gate>)> {
        let gate = Arc::new(Gate::default());
        let [first, second] = self.ports();
        self.seen_at = self.runtime.block_on(async {
            anyhow::Ok([proxy::start(first, gate.clone()).await?, proxy::start(second, gate.clone()).await?])
        })?;
        self.drivers = drivers(self.seen_at, &self.folders)?;
        Ok((self, gate))
    }

    /// Starts a switchover, and interrupts the driver at the given request. Returns false if the driver made fewer requests than
    /// that.
    fn cut_switchover(&self, gate: &Gate, request: usize, fate: Fate, to: usize) -> bool {
        gate.set(request, fate);
        let switch = self.to(to);
        let was_cut = self.runtime.block_on(async {
            tokio::select! {
                _ = self.drivers[1 - to].switch_over(&switch, &Wanted(true)) => false,
                () = gate.cut.notified() => true,
            }
        });
        gate.set(0, fate);
        was_cut
    }

    /// Makes a restarted server replicate from `to` if `to` has become master, as a sidecar does when its server restarts during a
    /// switchover. Returns true if `to` was master.
    fn follow_new_master(&self, from: usize, to: usize) -> Result<bool> {
        for _ in 0..TRIES_MAX {
            let left = self.runtime.block_on(async {
                let switch = self.to(to);
                let has_role = self.drivers[from].status_of(&switch.to).await?.is_master;
                if has_role {
                    self.drivers[from].follow(&switch.dial).await?;
                }
                Ok::<_, DriverError>(has_role)
            });
            match left {
                Ok(left) => return Ok(left),
                Err(DriverError::NotYet(_)) => std::thread::sleep(RETRY_PERIOD),
                Err(error) => return Err(error.into()),
            }
        }
        anyhow::bail!("the other server does not answer in {TRIES_MAX} tries\n{}", self.logs())
    }
}

fn assert_finished_after_a_crash_at_every_request(
    stores: [&str; 2],
    fates: &[Fate],
    options: &[&str],
) -> Result<()> {
    let (site, gate) = Site::start_with(stores, false, options)?.gated()?;
    let mut writers = Writers::start(site.ports());
    let mut master = 0;
    for (at, fate) in fates.iter().enumerate() {
        for request in requests(1 + at)? {
            let to = 1 - master;
            await_written(&writers, master)?;
            let was_cut = site.cut_switchover(&gate, request, *fate, to);
            let context = || format!("{stores:?}: cut off at request {request}, {fate:?}");
            site.switch_to(to).with_context(context)?;
            await_written(&writers, to)?;
            writers.assert_never_two_masters(master, to).with_context(context)?;
            site.await_follows(master).with_context(context)?;
            master = to;
            if !was_cut {
                break;
            }
        }
    }
    writers.assert_nothing_lost(site.stores[master].port())
}

/// Waits until the append-only file is complete. The server rewrites it after a full sync, and it holds none of the data until
/// then.
fn await_on_disk(store: &Server) -> Result<()> {
    let written = wait_for(SYNC_TIME_MAX, || Ok((!store.rewrites_aof()?).then_some(())))?;
    written.context("the server does not finish its append-only file")
}

/// Kills the old master along with the driver, and restarts it as a master, as a service manager would. Checks that it then
/// replicates from the new master.
fn assert_restarted_master_follows(
    stores: [&str; 2],
    announced: bool,
    requests: impl Iterator<Item = usize>,
) -> Result<()> {
    let (mut site, gate) = Site::start_with(stores, announced, DURABLE_WRITES)?.gated()?;
    let mut writers = Writers::start(site.ports());
    let (mut master, mut seconds) = (0, Vec::new());
    for request in requests {
        let to = 1 - master;
        await_written(&writers, master)?;
        await_on_disk(&site.stores[master])?;
        let context = || format!("{stores:?}: cut off at request {request}, and the old master came back");
        let was_cut = site.cut_switchover(&gate, request, Fate::Delivered, to);
        if was_cut {
            site.stores[master].kill9()?;
            let from = Instant::now();
            site.stores[master].restart()?;
            if site.follow_new_master(master, to).with_context(context)? {
                seconds.push(Second { store: master, from, to: Instant::now() });
            }
        }
        site.switch_to(to).with_context(context)?;
        writers.look();
        await_written(&writers, to)?;
        site.await_follows(master).with_context(context)?;
        master = to;
        if !was_cut {
            break;
        }
    }
    writers.assert_lost_by(&seconds, site.stores[master].port()).map(drop)
}

#[test]
fn an_8_0_that_restarts_during_a_switchover_follows_the_new_master() -> Result<()> {
    assert_restarted_master_follows(["redis-8.0.6", "redis-8.0.6"], false, requests(2)?)
}

#[test]
fn a_6_0_that_restarts_during_a_switchover_follows_the_new_master() -> Result<()> {
    assert_restarted_master_follows(["redis-6.0.16", "redis-6.0.16"], false, requests(3)?)
}

#[test]
fn the_next_call_finishes_an_interrupted_switchover_of_8_0() -> Result<()> {
    assert_finished_after_a_crash_at_every_request(
        ["redis-8.0.6", "redis-8.0.6"],
        &[Fate::Lost, Fate::Delivered, Fate::Late(LATE)],
        &[],
    )
}

/// The lost-request case is skipped, because each switchover on 6.0 takes half a second.
#[test]
fn the_next_call_finishes_an_interrupted_switchover_of_6_0() -> Result<()> {
    assert_finished_after_a_crash_at_every_request(
        ["redis-6.0.16", "redis-6.0.16"],
        &[Fate::Delivered, Fate::Late(LATE)],
        &[],
    )
}

/// The server refuses nearly all commands once it has lost its master.
#[test]
fn a_5_0_that_serves_no_stale_data_has_a_master_after_every_crash() -> Result<()> {
    assert_finished_after_a_crash_at_every_request(
        ["redis-5.0.6", "redis-5.0.6"],
        &[Fate::Delivered],
        &["--replica-serve-stale-data", "no"],
    )
}

/// The driver died after repointing the old master, which is still writable behind its pause, and the guard has not acted.
#[test]
fn a_resumed_switchover_leaves_the_old_master_read_only() -> Result<()> {
    let site = Site::start(["redis-8.0.6", "redis-8.0.6"], false)?;
    let mut old_master = site.stores[0].client()?;
    command!("CLIENT", "PAUSE", 600_000, "WRITE").exec(&mut old_master)?;
    command!("REPLICAOF", "NO", "ONE").exec(&mut site.stores[1].client()?)?;
    command!("REPLICAOF", "127.0.0.1", site.stores[1].port()).exec(&mut old_master)?;
    command!("CONFIG", "SET", "replica-read-only", "no").exec(&mut old_master)?;

    site.switch_to(1)?;
    site.await_follows(0)?;
    let written = command!("SET", "late", 1).exec(&mut site.stores[0].client()?);
    assert_eq!(written.err().context("the old master accepts writes")?.code(), Some("READONLY"));
    Ok(())
}
