//! Positions in a replication stream.

use crate::driver::StoreStatus;

/// How much of a replication stream a server has applied.
///
/// A witness elects masters without any family-specific logic. Every family must therefore define its positions so that, within
/// one replication history, a higher offset means newer data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position<'a> {
    offset: u64,
    history: &'a str,
}

/// How a replica's position relates to its master's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The replica lags by this many bytes. Zero means that it has caught up.
    Behind { bytes: u64 },
    /// The positions belong to different histories, as on a translated link.
    Incomparable,
}

impl Progress {
    #[must_use]
    pub const fn bytes_behind(self) -> Option<u64> {
        match self {
            Self::Behind { bytes } => Some(bytes),
            Self::Incomparable => None,
        }
    }
}

impl<'a> Position<'a> {
    #[must_use]
    pub const fn new(history: &'a str, offset: u64) -> Self {
        Self { offset, history }
    }

    #[must_use]
    pub fn shares_history(&self, other: &Self) -> bool {
        self.history == other.history
    }

    /// Returns a number for choosing among servers with the same replication history: the higher it is, the newer the server's
    /// data.
    #[must_use]
    pub const fn rank(&self) -> u64 {
        self.offset
    }

    /// Implements [`Store::progress`](crate::control::Store::progress) for servers whose offsets count bytes.
    #[must_use]
    pub fn bytes_behind(&self, master: &Self) -> Progress {
        match master.offset.saturating_sub(self.offset) {
            bytes if self.shares_history(master) => Progress::Behind { bytes },
            _ => Progress::Incomparable,
        }
    }
}

impl StoreStatus {
    #[must_use]
    pub fn position(&self) -> Position<'_> {
        Position::new(&self.replication_id, self.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_positions_of_one_history_are_compared() {
        let behind = |history, offset| Position::new(history, offset).bytes_behind(&Position::new("a", 10));
        assert_eq!([behind("a", 7), behind("a", 12)], [3, 0].map(|bytes| Progress::Behind { bytes }));
        assert_eq!(behind("b", 7), Progress::Incomparable);
    }
}
