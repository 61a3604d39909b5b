//! Determines the absolute expiry times of keys.
//!
//! Redis 7.0 and later report the absolute time through `PEXPIRETIME`. Older releases only report the remaining time through
//! `PTTL`. Reading the server's clock before and after that command gives bounds on the absolute time, usually one millisecond
//! apart.

use std::fmt;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;
use redis::{Value, cmd};

use super::pair::{Side, parse};

/// Margin added to both ends of an estimated expiry range, because a server may use a cached clock for a command.
const TOLERANCE_MS: i64 = 1;
/// Maximum width of an estimated expiry range. A key with a wider range is measured again, up to [`TRIES_MAX`] times, and the
/// narrowest result is used.
const BOUNDS_WIDTH_MAX_MS: i64 = 1;
const TRIES_MAX: u32 = 10;
/// Number of `PTTL` commands sent between consecutive `TIME` commands.
const KEYS_PER_CLOCK: usize = 16;

/// Expiry time of a key, in milliseconds since the epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    Never,
    /// Exact time, as the server reports it.
    Exact(i64),
    Within {
        earliest: i64,
        latest: i64,
    },
}

impl Expiry {
    /// Returns whether the two expiries could be the same time, given their bounds.
    pub fn agrees(self, other: Self) -> bool {
        match (self, other) {
            (Self::Never, Self::Never) => true,
            (Self::Never, _) | (_, Self::Never) => false,
            (Self::Exact(a), Self::Exact(b)) => a == b,
            _ => {
                let (a_from, a_to) = self.bounds();
                let (b_from, b_to) = other.bounds();
                a_from <= b_to && b_from <= a_to
            }
        }
    }

    /// Returns how many milliseconds later this expiry is than `other`, measured between the nearest bounds. The result is
    /// negative if it is earlier, 0 if they could be equal, and `None` if either is `Never`.
    pub fn later_ms(self, other: Self) -> Option<i64> {
        if matches!(self, Self::Never) || matches!(other, Self::Never) {
            return None;
        }
        let (from, to) = self.bounds();
        let (other_from, other_to) = other.bounds();
        Some(if from > other_to {
            from.saturating_sub(other_to)
        } else {
            to.saturating_sub(other_from).min(0)
        })
    }

    /// Returns whether the expiry time has passed. It uses the local clock, on the assumption that the servers run on this
    /// machine.
    pub fn is_past(self) -> bool {
        self.is_past_in(0)
    }

    /// Returns whether the expiry time will have passed `ms` milliseconds from now.
    pub fn is_past_in(self, ms: i64) -> bool {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = i64::try_from(now.as_millis()).unwrap_or(i64::MAX);
        !matches!(self, Self::Never) && self.bounds().0 <= now.saturating_add(ms)
    }

    fn bounds(self) -> (i64, i64) {
        match self {
            Self::Never => (i64::MAX, i64::MAX),
            Self::Exact(at) => (at, at),
            Self::Within { earliest, latest } => {
                (earliest.saturating_sub(TOLERANCE_MS), latest.saturating_add(TOLERANCE_MS))
            }
        }
    }

    fn width(self) -> i64 {
        match self {
            Self::Within { earliest, latest } => latest.saturating_sub(earliest),
            Self::Never | Self::Exact(_) => 0,
        }
    }

    fn narrower(self, other: Self) -> Self {
        if other.width() < self.width() { other } else { self }
    }
}

impl fmt::Display for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Never => f.write_str("never"),
            Self::Exact(at) => write!(f, "{at} ms"),
            Self::Within { earliest, latest } => write!(f, "{earliest} to {latest} ms"),
        }
    }
}

impl Side {
    /// Returns the expiry of each key. A missing key yields `Never`.
    pub fn expiries(&mut self, keys: &[Vec<u8>]) -> Result<Vec<Expiry>> {
        if self.knows_expiretime {
            let commands: Vec<_> = keys.iter().map(|key| cmd("PEXPIRETIME").arg(key).take()).collect();
            return self
                .ask(&commands)?
                .into_iter()
                .map(|answer| Ok(from_pexpiretime(parse(answer)?)))
                .collect();
        }
        let mut expiries = self.bounded(keys)?;
        let wide = |expiry: &&mut Expiry| expiry.width() > BOUNDS_WIDTH_MAX_MS;
        if expiries.iter_mut().filter(wide).count() > 0 {
            for (key, expiry) in keys.iter().zip(expiries.iter_mut()) {
                *expiry = self.narrow(key, *expiry)?;
            }
        }
        Ok(expiries)
    }

    pub fn expiry(&mut self, key: &[u8]) -> Result<Expiry> {
        let expiries = self.expiries(&[key.to_vec()])?;
        Ok(expiries.first().copied().unwrap_or(Expiry::Never))
    }

    fn narrow(&mut self, key: &[u8], mut expiry: Expiry) -> Result<Expiry> {
        for _ in 0..TRIES_MAX {
            if expiry.width() <= BOUNDS_WIDTH_MAX_MS {
                break;
            }
            let again = self.bounded(&[key.to_vec()])?;
            expiry = again.first().map_or(expiry, |again| expiry.narrower(*again));
        }
        Ok(expiry)
    }

    fn bounded(&mut self, keys: &[Vec<u8>]) -> Result<Vec<Expiry>> {
        let mut commands = vec![cmd("TIME")];
        for keys in keys.chunks(KEYS_PER_CLOCK) {
            commands.extend(keys.iter().map(|key| cmd("PTTL").arg(key).take()));
            commands.push(cmd("TIME"));
        }
        let mut answers = self.ask(&commands)?.into_iter();
        let mut before = clock_ms(answers.next().unwrap_or_default())?;
        let mut expiries = Vec::with_capacity(keys.len());
        for keys in keys.chunks(KEYS_PER_CLOCK) {
            let left: Vec<i64> = answers.by_ref().take(keys.len()).map(parse).collect::<Result<_>>()?;
            let after = clock_ms(answers.next().unwrap_or_default())?;
            expiries.extend(left.into_iter().map(|left| match left {
                // The server answers -1 for a key without expiry and -2 for an absent key.
                i64::MIN..0 => Expiry::Never,
                left => Expiry::Within {
                    earliest: before.saturating_add(left),
                    latest: after.saturating_add(left),
                },
            }));
            before = after;
        }
        Ok(expiries)
    }
}

/// Converts a `PEXPIRETIME` reply, which is -1 for a key without a TTL and -2 for a missing key.
fn from_pexpiretime(at: i64) -> Expiry {
    if at < 0 { Expiry::Never } else { Expiry::Exact(at) }
}

/// Converts a `TIME` reply (seconds and microseconds) to milliseconds.
fn clock_ms(answer: Value) -> Result<i64> {
    let (seconds, microseconds): (i64, i64) = parse(answer)?;
    Ok(seconds.saturating_mul(1000).saturating_add(microseconds / 1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_times_must_be_equal_and_bounds_must_overlap() {
        let within = |earliest, latest| Expiry::Within { earliest, latest };
        assert!(Expiry::Exact(5000).agrees(Expiry::Exact(5000)));
        assert!(!Expiry::Exact(5000).agrees(Expiry::Exact(5001)));
        assert!(!Expiry::Exact(5000).agrees(Expiry::Never) && !Expiry::Never.agrees(within(1, 2)));
        assert!(Expiry::Exact(5000).agrees(within(5001, 5002)));
        assert!(!Expiry::Exact(5000).agrees(within(5002, 5003)));
        assert!(within(5000, 5001).agrees(within(5003, 5004)));
        assert!(!within(5000, 5001).agrees(within(5004, 5005)));
    }

    #[test]
    fn a_key_without_expiry_is_never_past() {
        assert!(Expiry::Exact(1).is_past() && !Expiry::Exact(i64::MAX).is_past());
        assert!(Expiry::Exact(i64::MAX).is_past_in(i64::MAX));
        assert!(!Expiry::Never.is_past() && !Expiry::Never.is_past_in(i64::MAX));
    }
}
