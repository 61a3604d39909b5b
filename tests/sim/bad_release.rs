//! A new release that fails, and the guarantee that a rollback keeps every write of the newest surviving copy.

use std::collections::BTreeMap;

use fastrand::Rng;
use segue_api::cause_code::CauseCode;
use segue_core::PeerName;
use segue_upgrade::{
    roles::TIMERS,
    rollback::{
        queries::RepairQueries,
        repairs::{Assurance, Revival},
    },
    steps::Generation,
    transaction::Phase,
};

use crate::{
    checks::{Data, Seen},
    setup::Shape,
    world::{Ms, Sidecar, World, note},
};

/// Maximum time between the failures of the first and the last server, so that their disks differ in age.
const SPREAD_MAX: Ms = 8000;
/// The first crash may precede the watch, and the restart after the last is still to come.
const REPEATED_CRASHES: u32 = 4;
/// How far the delays of the mesh alone can put two sidecars' readings of the upgrade's clock apart.
const CLOCK_SPREAD_MAX: Ms = 1000;

#[derive(Clone, Copy, Debug)]
pub struct BadRelease {
    pub symptom: Symptom,
    pub scope: Scope,
    pub onset: Onset,
    /// Time from the onset to the first failure.
    pub delay: Ms,
    /// Time from that failure to the operator's rollback.
    pub reaction: Ms,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// The server crashes a few seconds after each start, and a supervisor starts it again.
    Crashes,
    WontStart,
    Hangs,
    /// No snapshot succeeds, so no replica can do a full sync.
    CantSave,
}

#[derive(Clone, Copy, Debug)]
pub enum Scope {
    Node(usize),
    Shard(usize),
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Onset {
    Rolling,
    Upgraded,
    RollingBack,
}

#[derive(Default)]
pub struct Breakage {
    /// When the first server fails, once that is known.
    begins_at: Option<Ms>,
    /// When each server will next fail, if it runs the new release then.
    fails_at: Vec<Ms>,
    /// The nodes whose servers the release has ended, once for each time.
    failures: Vec<usize>,
    /// How often the release has crashed each server after its upgrade was complete, while its sidecar was watching.
    watched_crashes: BTreeMap<usize, u32>,
    /// The choices that have been checked, each with the number of its revival. A revival chooses again if a copy fails.
    checked: Vec<(u64, PeerName)>,
    /// Files that were newer than the copy which the operator has accepted, with their nodes.
    owed_files: Vec<(usize, Data)>,
}

impl BadRelease {
    pub fn random(rng: &mut Rng, shape: Shape) -> Self {
        let scopes =
            [Scope::Node(rng.usize(..shape.servers)), Scope::Shard(rng.usize(..shape.shards)), Scope::All];
        let symptoms =
            [Symptom::Crashes, Symptom::WontStart, Symptom::WontStart, Symptom::Hangs, Symptom::CantSave];
        Self {
            symptom: rng.choice(symptoms).unwrap(),
            scope: rng.choice(scopes).unwrap(),
            onset: rng
                .choice([Onset::Rolling, Onset::Upgraded, Onset::Upgraded, Onset::RollingBack])
                .unwrap(),
            delay: rng.u64(..12_000),
            reaction: rng.u64(..25_000),
        }
    }
}

impl World {
    /// Returns the symptom that the new release has on a server by now.
    fn symptom(&self, at: usize) -> Option<Symptom> {
        let bad = self
            .setup
            .bad_release
            .filter(|_| self.breakage.begins_at.is_some_and(|begun| begun <= self.now))?;
        let is_affected = match bad.scope {
            Scope::Node(node) => node == at,
            Scope::Shard(shard) => shard == self.servers[at].shard,
            Scope::All => true,
        };
        is_affected.then_some(bad.symptom)
    }

    pub fn can_start(&self, at: usize) -> bool {
        self.servers[at].installed == Generation::Old || self.symptom(at) != Some(Symptom::WontStart)
    }

    pub fn can_save(&self, at: usize) -> bool {
        let is_affected =
            self.servers[at].runs == Generation::New && self.symptom(at) == Some(Symptom::CantSave);
        !is_affected || self.seen.contains(&Seen::SaveFixed)
    }

    pub const fn has_bad_release_begun(&self) -> bool {
        self.breakage.begins_at.is_some()
    }

    /// Returns whether the operator has noticed the bad release, or `None` if there is none to wait for.
    pub fn has_noticed_bad_release(&self) -> Option<bool> {
        let bad = self.setup.bad_release?;
        let has_noticed = self.breakage.begins_at.is_some_and(|begun| begun + bad.reaction <= self.now);
        // A rollback in which the release has failed may have been withdrawn.
        (bad.onset != Onset::RollingBack || has_noticed).then_some(has_noticed)
    }

    pub fn tick_bad_release(&mut self) {
        let (Some(bad), Some(transaction)) = (self.setup.bad_release, self.transaction()) else { return };
        let has_onset = match transaction.phase {
            Phase::Rolling { .. } => bad.onset == Onset::Rolling,
            Phase::Upgraded { .. } => bad.onset != Onset::RollingBack,
            Phase::RollingBack { .. } => true,
            _ => false,
        };
        if has_onset && self.breakage.begins_at.is_none() {
            let begins_at = self.now + bad.delay;
            let spread = self.rng.choice([1, SPREAD_MAX]).unwrap();
            self.breakage.begins_at = Some(begins_at);
            self.breakage.fails_at =
                self.servers.iter().map(|_| begins_at + self.rng.u64(..spread)).collect();
            self.faults.healed_at = self.faults.healed_at.max(begins_at + bad.reaction + spread);
        }
        for at in 0..self.breakage.fails_at.len() {
            let server = &self.servers[at];
            if !server.answers(self.now)
                || server.runs == Generation::Old
                || self.now < self.breakage.fails_at[at]
            {
                continue;
            }
            let Some(symptom @ (Symptom::Crashes | Symptom::WontStart | Symptom::Hangs)) = self.symptom(at)
            else {
                continue;
            };
            note!(self, "the new release on {} fails: {symptom:?}", self.names[at]);
            self.faults.armed_at = self.now;
            let down_for = self.rng.u64(100..4000);
            self.breakage.fails_at[at] = self.now + down_for + self.rng.u64(1500..6000);
            if symptom == Symptom::Hangs {
                self.servers[at].frozen_until = Ms::MAX;
            } else {
                self.count_failure(at);
                self.end_process(at);
                self.restart_after(at, down_for);
            }
        }
    }

    pub fn has_failed_by_release(&self, at: usize) -> bool {
        self.breakage.failures.contains(&at)
    }

    fn count_failure(&mut self, at: usize) {
        self.breakage.failures.push(at);
        let is_upgraded = self
            .transaction()
            .is_some_and(|it| matches!(it.phase, Phase::Soaking { .. } | Phase::Upgraded { .. }));
        if is_upgraded && self.is_in_mesh(at) && self.sidecars[at].last_run == Some(self.servers[at].run) {
            *self.breakage.watched_crashes.entry(at).or_default() += 1;
        }
    }

    /// Returns whether a server has crashed so often that its sidecar must have reported two restarts.
    pub fn has_crashed_repeatedly(&self) -> bool {
        self.breakage.watched_crashes.values().any(|count| *count >= REPEATED_CRASHES)
    }

    /// Checks that a release which keeps crashing is finalized only with a waiver.
    pub fn check_finalize(&mut self) {
        let is_waived =
            self.transaction().is_some_and(|transaction| transaction.waives(CauseCode::SERVER_CRASHED));
        if self.has_crashed_repeatedly() && !is_waived {
            self.fail("the upgrade is finalized although its servers keep crashing".to_owned());
        }
    }

    /// Ends a process without a save. Only the writes that no other copy has are excused.
    fn end_process(&mut self, at: usize) {
        let server = &mut self.servers[at];
        if !self.setup.is_durable {
            (server.data, server.history) = server.saved;
        }
        self.stop(at);
        self.servers[at].is_crashed = true;
        self.forgive_writes_without_copy(at);
    }

    /// Excuses the writes that no server of a shard has any longer.
    pub fn forgive_writes_without_copy(&mut self, at: usize) {
        let shard = self.servers[at].shard;
        let copies = self.servers.iter().filter(|server| server.shard == shard).map(|server| server.data);
        let newest = copies.min_by_key(|data| self.ledger.missing(shard, *data)).unwrap();
        self.forgive(at, newest);
    }

    /// Kills a server for Segue, which may destroy a write only with the operator's consent.
    pub fn kill(&mut self, at: usize) {
        if !self.servers[at].is_running {
            return;
        }
        note!(self, "{} is killed", self.names[at]);
        let kept = self.ledger.kept(self.servers[at].shard);
        // It may have woken up since the probe that found it hung, in which case the mesh no longer lists its repair.
        let thawed_ago = self.now.saturating_sub(self.servers[at].frozen_until);
        self.servers[at].had_failed |= thawed_ago <= TIMERS.probe.as_millis() as Ms;
        self.end_process(at);
        self.seen.insert(Seen::Killed);
        if self.ledger.kept(self.servers[at].shard) != kept && !self.operator.accepts_losses {
            self.fail(format!("{} is killed with writes that only it has", self.names[at]));
        }
        // A sidecar that dies now leaves the server to its supervisor.
        self.restart_after(at, 20_000);
    }

    /// Returns whether Segue is restoring a master for a server's shard, and so answers for the data that it starts with.
    pub fn is_revived(&self, at: usize) -> bool {
        self.transaction().is_some_and(|transaction| transaction.part_in_revival(&self.names[at]).is_some())
    }

    /// Excuses the writes that a chosen copy lacks if the operator has accepted that, and notes the files that have them.
    pub fn check_choices(&mut self) {
        let Some(repairs) = self.transaction().and_then(|transaction| transaction.repairs()) else { return };
        let choices: Vec<_> = repairs
            .revivals
            .iter()
            .filter_map(|revival| Some((revival.number, revival.chosen.clone()?)))
            .collect();
        if repairs.revivals.iter().any(|revival| self.are_clocks_apart(revival)) {
            self.seen.insert(Seen::ClocksApart);
        }
        for (number, chosen) in choices {
            let choice = (number, chosen.node.clone());
            if self.breakage.checked.contains(&choice) {
                continue;
            }
            self.breakage.checked.push(choice);
            self.seen.insert(if chosen.copy.restarts {
                Seen::RevivedByRestart
            } else {
                Seen::RevivedInPlace
            });
            if chosen.assurance != Assurance::Accepted {
                continue;
            }
            if !self.operator.accepts_losses {
                self.fail(format!("the copy on {} is chosen without proof or consent", chosen.node));
            }
            self.seen.insert(Seen::RevivedWithConsent);
            let at = self.names.iter().position(|name| *name == chosen.node).unwrap();
            let is_hung = self.servers[at].frozen_until == Ms::MAX;
            let data = if is_hung { self.data_on_disk(at) } else { self.servers[at].data };
            let shard = self.servers[at].shard;
            for (other, server) in self.servers.iter().enumerate() {
                let is_newer = self.ledger.missing(shard, server.data) < self.ledger.missing(shard, data);
                if server.shard == shard && !server.is_running && !self.can_start(other) && is_newer {
                    self.breakage.owed_files.push((other, server.data));
                }
            }
            self.servers[at].deposed_by = None;
            self.forgive(at, data);
        }
    }

    fn are_clocks_apart(&self, revival: &Revival) -> bool {
        let lag_of = |(name, sidecar): (&PeerName, &Sidecar)| {
            Some(revival.copies.get(name)?.clock_offset_ms? - sidecar.clock_ahead_ms)
        };
        let lags = || self.names.iter().zip(&self.sidecars).filter_map(lag_of);
        lags().max().zip(lags().min()).is_some_and(|(most, least)| most.abs_diff(least) > CLOCK_SPREAD_MAX)
    }

    /// Checks at the end that files with newer writes than the accepted copy still exist.
    pub fn check_kept_files(&mut self) {
        for (at, data) in std::mem::take(&mut self.breakage.owed_files) {
            let server = &self.servers[at];
            let includes_writes = |copy: &Data| self.ledger.common(*copy, data) == data;
            if !server.kept_files.iter().chain([&server.data]).any(includes_writes) {
                self.fail(format!("the newer files of {} are gone", self.names[at]));
            }
        }
    }
}
