//! State that clients create on the master and may use from any connection: scan cursors and scripts.

use parking_lot::Mutex;
use segue_core::{
    PeerName,
    carry::{Cursor, Memory, Origin},
};

use super::{cursors::Cursors, scripts::Scripts};

#[derive(Default)]
pub struct SharedMemory {
    pub scripts: Mutex<Scripts>,
    cursors: Mutex<Cursors>,
}

impl SharedMemory {
    /// Records that `node` is the current master, so that scan cursors issued by an earlier master can be recognized.
    pub fn set_master(&self, node: &PeerName) {
        self.cursors.lock().set_master(node);
    }
}

impl Memory for SharedMemory {
    fn origin(&self, cursor: &Cursor) -> Origin {
        self.cursors.lock().origin(cursor)
    }

    fn record_scan(&self, used: Option<&Cursor>, issued: Option<&Cursor>) {
        self.cursors.lock().record(used, issued);
    }

    fn record_call(&self, digest: &[u8]) {
        self.scripts.lock().record_call(digest);
    }
}
