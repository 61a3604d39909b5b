//! Protects the replica on a link that passes unchanged although the releases of its servers are only presumed.
//!
//! A replica flushes its data before it looks at a snapshot, so the snapshot's header is checked before any of it is forwarded.

use bytes::BytesMut;
use segue_core::{Effects, FaultKind, Mode, Refusal, Release};

use super::{MASTER, REPLICA, RedisSession};
use crate::{rdb::versions, releases};

impl RedisSession {
    /// Returns the replica's release if the header has to be checked. An operator can skip that by turning translation off.
    pub(super) fn reader_to_protect(&self) -> Option<Release> {
        if !self.doubts_releases || self.hints.mode == Mode::Off {
            return None;
        }
        let (replica, _) = self.ends.as_ref()?;
        self.announced.release().or_else(|| replica.release.clone())
    }

    /// Handles the next line of the master's reply to a sync request. Returns false if that needs more input.
    pub(super) fn check_header(
        &mut self,
        reader: &Release,
        input: &mut BytesMut,
        out: &mut Effects,
    ) -> Result<bool, FaultKind> {
        let Some(end) = input.iter().position(|byte| *byte == b'\n') else { return Ok(false) };
        let (line, rest) = input.split_at(end + 1);
        if line.trim_ascii().is_empty() || line.starts_with(b"+FULLRESYNC") {
            out.send(REPLICA, input.split_to(end + 1).freeze());
            return Ok(true);
        }
        if line.starts_with(b"$") {
            let Some(header) = rest.first_chunk() else { return Ok(false) };
            if let Some(target) = releases::rdb_target(reader)
                && !versions::parse(header).is_ok_and(|version| target.accepts(version))
            {
                return Err(FaultKind::Refused(Refusal::UnknownRelease { side: MASTER }));
            }
        }
        self.pass_on(out);
        Ok(true)
    }
}
