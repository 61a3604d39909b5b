//! What a server has on disk, and the guarantee that restarts never let a deposed master overwrite what its successor has saved.

use segue_upgrade::steps::Generation;

use crate::{
    checks::{Data, Seen},
    server::Role,
    world::{Ms, World, note},
};

/// Who can write a server's config file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigWriter {
    Sidecar,
    Server,
    /// Only the `start` hook and Sentinel set the role, as with a command line that specifies it.
    Nobody,
    /// The control for the check below: the sidecar could write it, but does nothing.
    Negligent,
}

impl World {
    pub fn save_role(&mut self, at: usize, role: Role) {
        note!(self, "the config file of {} gets {role:?}", self.names[at]);
        self.servers[at].configured = role;
        self.servers[at].config_revision += 1;
    }

    /// Reboots `victim` and a random subset of the other hosts, which return in a random order within `time`.
    pub fn cut_power(&mut self, victim: usize, time: Ms) {
        let hits_all = self.rng.bool();
        for node in 0..self.names.len() {
            if node == victim || hits_all || self.rng.bool() {
                let down_for = self.rng.u64(..=time);
                note!(self, "{} loses power for {down_for} ms", self.names[node]);
                self.sidecars[node].boots += 1;
                self.kill_sidecar(node, self.now + down_for);
                self.crash(node, down_for);
            }
        }
    }

    pub fn can_save_role(&self, at: usize) -> bool {
        match self.setup.config_writer {
            ConfigWriter::Sidecar | ConfigWriter::Negligent => true,
            ConfigWriter::Server => self.servers[at].runs == Generation::Old,
            ConfigWriter::Nobody => false,
        }
    }

    /// Records that Segue has moved the master role.
    pub fn depose(&mut self, old: usize, successor: usize) {
        let can_save = self.can_save_role(old);
        let is_switchover = self.ledger.mover == old && self.servers[old].has_parked;
        if is_switchover {
            self.note_switchover(old);
        }
        self.servers[old].deposed_by = (can_save && is_switchover).then_some(successor);
        self.servers[old].has_parked = false;
        // An earlier master may get the role back, but not at the cost of saved writes.
        self.check_full_sync(old, successor);
        self.servers[successor].deposed_by = None;
    }

    /// Checks a full sync that is about to replace a replica's data.
    pub fn check_full_sync(&mut self, replica: usize, source: usize) {
        if !self.servers[source].is_master() || self.servers[source].deposed_by != Some(replica) {
            return;
        }
        let saved = self.data_on_disk(replica);
        let lost = saved.offset - self.ledger.common(saved, self.servers[source].data).offset;
        if lost > 0 {
            self.fail(format!(
                "{} was deposed, and overwrites {lost} writes that {} has saved",
                self.names[source], self.names[replica]
            ));
        }
    }

    /// Notes whether an old master starts while its successor is down.
    pub fn note_restart(&mut self, at: usize) {
        let is_successor_down =
            self.servers[at].deposed_by.is_some_and(|successor| self.servers[successor].is_crashed);
        self.seen.extend(is_successor_down.then_some(Seen::DeposedBootedFirst));
    }

    pub fn data_on_disk(&self, at: usize) -> Data {
        if self.setup.is_durable { self.servers[at].data } else { self.servers[at].saved.0 }
    }
}
