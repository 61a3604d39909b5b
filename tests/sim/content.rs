//! Content that only the new release can hold, and the guarantees about the only copy of the data and about the consent to a loss.

use segue_upgrade::{steps::Generation, transaction::Transaction};

use crate::{
    checks::{Data, STOP_TIME_MAX, Seen},
    world::{World, note},
};

impl World {
    /// Makes the latest write one of newer content, if the setup has that, and once every server but a standby runs the new release.
    pub fn note_write(&mut self, at: usize) {
        let is_done = |other: usize| {
            let server = &self.servers[other];
            server.is_running && (server.runs == Generation::New || other != at && self.is_standby(other))
        };
        let is_upgraded = (0..self.servers.len()).all(is_done);
        if self.setup.writes_newer_content
            && self.newer_write.is_none()
            && is_upgraded
            && self.rng.u8(..4) == 0
        {
            note!(self, "a client writes newer content to {}", self.names[at]);
            self.newer_write = Some(self.servers[at].data);
        }
    }

    fn includes_newer_write(&self, data: Data) -> bool {
        self.newer_write.is_some_and(|write| self.ledger.common(write, data) == write)
    }

    pub fn has_newer_content(&self, at: usize) -> bool {
        self.servers[at].runs == Generation::New && self.includes_newer_write(self.servers[at].data)
    }

    /// Returns whether a source has content that a replica lacks, and can't hold.
    pub fn is_lossy(&self, source: usize, replica: usize) -> bool {
        self.servers[replica].is_running
            && self.servers[replica].runs == Generation::Old
            && self.has_newer_content(source)
            && !self.includes_newer_write(self.servers[replica].data)
    }

    /// Returns whether a source's sidecar lets its data through to a replica, and checks any loss that this causes.
    pub fn translates(&mut self, source: usize, replica: usize) -> bool {
        let is_lossy = self.is_lossy(source, replica);
        if is_lossy && self.sidecars[source].accepts_losses {
            self.lose_newer_content(replica);
        }
        !is_lossy || self.sidecars[source].accepts_losses
    }

    /// Converts a single server's files for the old release. Returns false if that would be a loss that wasn't accepted.
    pub fn convert_only_copy(&mut self, at: usize) -> bool {
        if self.has_newer_content(at) {
            if !self.transaction().is_some_and(Transaction::accepts_losses) {
                return false;
            }
            self.lose_newer_content(at);
        }
        self.servers[at].files = None;
        true
    }

    fn lose_newer_content(&mut self, at: usize) {
        self.seen.insert(Seen::ContentLost);
        if !self.operator.accepts_losses {
            self.fail(format!("{} loses newer content without the operator's consent", self.names[at]));
        }
    }

    /// Checks that a single server has saved every write before its stop, which would save nothing.
    pub fn check_only_copy(&mut self, at: usize) {
        let server = &self.servers[at];
        // Nobody can pause a server that is started just as its stop begins.
        let was_observable = server.is_running && self.now > server.role_since + STOP_TIME_MAX;
        if self.setup.is_single() && !self.setup.is_durable && was_observable && server.saved.0 != server.data
        {
            self.fail(format!("{} is stopped with writes that no file has", self.names[at]));
        }
    }
}
