//! A counter with which the probe notices that acknowledged writes have disappeared.
//!
//! It is a string, which no search index covers. It is written only in proportion to the applications' own changes, so it never
//! makes a quiet server save.

use std::time::{Duration, Instant};

use segue_store::cause::DriverError;

use super::writer::failed;
use crate::{
    connection::{Connection, StoreError},
    info::Info,
};

/// How long the key outlives its last change, and so the longest gap across which a loss can be seen.
const LIFETIME: Duration = Duration::from_secs(60);
/// How often the server's changes are counted.
const LOOK_PERIOD: Duration = Duration::from_millis(200);
/// Number of the applications' changes for which the counter may change once.
const CHANGES_PER_INCREMENT: u64 = 20;

#[derive(Default)]
pub struct Counter {
    last: Option<Acknowledged>,
    lost: u64,
    /// The run ID of the server that the probe is connected to.
    run: String,
    looked_at: Option<Instant>,
    allowance: Allowance,
}

struct Acknowledged {
    count: u64,
    /// The run ID of the server that had the count at that time.
    run: String,
    at: Instant,
}

/// Decides how often the counter may change.
#[derive(Default)]
struct Allowance {
    /// The server's unsaved changes at the last look, plus the counter's own since.
    known_changes: u64,
    /// The applications' changes for which the counter hasn't changed yet.
    credit: u64,
    /// Whether the counter has changed at all. Its first change needs only one of the applications'.
    has_begun: bool,
}

impl Allowance {
    fn observe(&mut self, changes: u64) {
        // A save resets the number.
        let new = changes.saturating_sub(self.known_changes);
        self.credit = self.credit.min(CHANGES_PER_INCREMENT).saturating_add(new);
        self.known_changes = changes;
    }

    fn take(&mut self) -> bool {
        let price = if self.has_begun { CHANGES_PER_INCREMENT } else { 1 };
        let Some(credit) = self.credit.checked_sub(price) else { return false };
        *self = Self { known_changes: self.known_changes + 1, credit, has_begun: true };
        true
    }
}

impl Counter {
    /// Compares the count of a server that the probe has just connected to with the acknowledged one.
    pub async fn compare(
        &mut self,
        server: &mut Connection,
        info: &Info,
        key: &str,
    ) -> Result<(), DriverError> {
        if info.is_set("loading") {
            return Err(failed("the server is loading its data"));
        }
        info.get("run_id").unwrap_or_default().clone_into(&mut self.run);
        let Some(last) = self.last.as_mut().filter(|last| last.run != self.run) else { return Ok(()) };
        // The new server's number may include changes that the counter has had already.
        self.allowance.known_changes = info.number("rdb_changes_since_last_save");
        let count: Option<u64> = server.ask(redis::cmd("GET").arg(key)).await.map_err(failed)?;
        if count.is_none() && (last.at.elapsed() >= LIFETIME || info.is_set("evicted_keys")) {
            self.last = None;
            return Ok(());
        }
        let count = count.unwrap_or_default();
        self.lost += last.count.saturating_sub(count);
        last.count = count;
        if info.keys() == 0 {
            return Err(failed("the server has come up without any keys"));
        }
        // From now on, only an application can have removed the key.
        last.run.clone_from(&self.run);
        Ok(())
    }

    pub async fn may_change(&mut self, server: &mut Connection) -> Result<bool, StoreError> {
        if self.looked_at.is_none_or(|at| at.elapsed() >= LOOK_PERIOD) {
            let info = server.info().await?;
            self.looked_at = Some(Instant::now());
            self.allowance.observe(info.number("rdb_changes_since_last_save"));
            // Replicas refuse to sync with a master that has come up empty, and this key would disguise that.
            if info.keys() == 0 {
                self.allowance.credit = 0;
                self.last.take_if(|last| last.run == self.run);
            }
        }
        Ok(self.allowance.take())
    }

    pub async fn increment(&mut self, server: &mut Connection, key: &str) -> Result<(), StoreError> {
        let count = self.last.as_ref().map_or(0, |last| last.count) + 1;
        let at = Instant::now();
        server.ask::<()>(redis::cmd("SET").arg(key).arg(count).arg("EX").arg(LIFETIME.as_secs())).await?;
        self.last = Some(Acknowledged { count, run: self.run.clone(), at });
        Ok(())
    }

    /// Forgets the count, because it is under another key.
    pub fn forget(&mut self) {
        self.last = None;
    }

    pub fn take_lost(&mut self) -> u64 {
        std::mem::take(&mut self.lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of increments in 100 looks, between which the applications make this many changes.
    fn increments(changes_per_look: u64) -> u64 {
        let (mut allowance, mut changes, mut own) = (Allowance::default(), 0, 0);
        for _ in 0..100 {
            changes += changes_per_look;
            allowance.observe(changes + own);
            own += (0..10).map(|_| u64::from(allowance.take())).sum::<u64>();
        }
        own
    }

    #[test]
    fn the_counter_changes_only_in_proportion_to_the_applications() {
        assert_eq!([0, 1, CHANGES_PER_INCREMENT, 10_000].map(increments), [0, 5, 100, 1000]);
    }
}
