//! Judges whether a release has room for a server's data.

use super::{Answer, Finding, MemoryEstimate, Method, Topic, Usage};

/// The error that a predicted need may have. A full cache may also grow by this much.
pub const MARGIN_PERCENT: u64 = 5;
/// How far a server's data may grow or shrink until an earlier need says too little about it.
const DRIFT_PERCENT_MAX: u64 = 10;
/// How much an idle server's memory varies.
const NOISE_BYTES: u64 = 1 << 20;
/// No release is known to need more than this multiple of another's memory. Sets of tiny members come closest.
const GROWTH_FACTOR_MAX: u64 = 20;

impl Usage {
    #[must_use]
    pub const fn used_bytes(&self) -> u64 {
        self.data_bytes.saturating_add(self.buffer_bytes).saturating_sub(self.unallocated_bytes)
    }

    /// Returns whether the data is so far below every limit that any release has room for it.
    #[must_use]
    pub fn is_far_below_limits(&self) -> bool {
        let at_worst = self.data_bytes.saturating_mul(GROWTH_FACTOR_MAX);
        self.exceeded_limit(at_worst).is_none() && self.spare_bytes.is_some_and(|spare| at_worst <= spare)
    }

    /// Describes the harm of promoting this replica, if it would evict keys or refuse writes where its master doesn't.
    #[must_use]
    pub fn overflow(&self, master: &Self) -> Option<String> {
        let limit = self.exceeded_limit(self.data_bytes)?;
        if master.is_full && self.used_bytes() <= with_margin(limit) {
            return None;
        }
        let harm = self.harm(self.data_bytes, limit);
        Some(format!(
            "uses {} with a maxmemory of {}, so as master it would {harm}",
            size(self.used_bytes()),
            size(limit)
        ))
    }

    /// Returns whether this differs enough from an `earlier` usage to change an assessment.
    #[must_use]
    pub fn differs_from(&self, earlier: &Self) -> bool {
        let [spare, earlier_spare] = [self, earlier].map(|usage| usage.spare_bytes.unwrap_or_default());
        (self.limit_bytes, self.evicts, self.is_full)
            != (earlier.limit_bytes, earlier.evicts, earlier.is_full)
            || !is_within(2, self.used_bytes(), earlier.used_bytes())
            || !is_within(25, self.unallocated_bytes, earlier.unallocated_bytes)
            || !is_within(25, spare, earlier_spare)
    }

    fn exceeded_limit(&self, data_bytes: u64) -> Option<u64> {
        self.limit_bytes.filter(|limit| data_bytes.saturating_add(self.buffer_bytes) > *limit)
    }

    fn harm(&self, data_bytes: u64, limit: u64) -> String {
        if !self.evicts {
            return "refuse writes".to_owned();
        }
        let excess = data_bytes.saturating_add(self.buffer_bytes).saturating_sub(limit);
        let share = |whole| scale(whole, excess.min(data_bytes), data_bytes).max(1);
        let otherwise = if self.needs_ttl { ", or refuse writes if too few have a TTL" } else { "" };
        match self.keys {
            0 => format!("evict about {} % of the keys{otherwise}", share(100)),
            keys => format!("evict about {} of {keys} keys{otherwise}", share(keys)),
        }
    }
}

impl MemoryEstimate {
    /// Adjusts this need to the present usage of the server on which it was found, unless the data has changed too much.
    #[must_use]
    pub fn updated(self, usage: &Usage) -> Option<Self> {
        is_within(DRIFT_PERCENT_MAX, usage.data_bytes, self.present_bytes).then(|| Self {
            bytes: scale(self.bytes, usage.data_bytes, self.present_bytes),
            present_bytes: usage.data_bytes,
            ..self
        })
    }
}

impl Finding {
    /// Judges a server's limits by what `release` needs, or by the reason why that isn't known.
    #[must_use]
    pub fn of_memory(release: &str, usage: &Usage, need: Result<&MemoryEstimate, &str>) -> Self {
        match need {
            Ok(need) => Self { at_ms: Some(need.at_ms), ..judge(release, usage, need) },
            Err(_) if usage.is_far_below_limits() => {
                let text = format!("the server uses {}, far below its limits", size(usage.used_bytes()));
                Self::new(Topic::Memory, Answer::Yes, text)
            }
            Err(why) => {
                let limit = usage.limit_bytes.map(|limit| format!(" of its maxmemory of {}", size(limit)));
                let used = size(usage.used_bytes()) + &limit.unwrap_or_default();
                Self::new(
                    Topic::Memory,
                    Answer::Unknown,
                    format!("the server uses {used}, and {release} may need more: {why}"),
                )
            }
        }
    }
}

fn judge(release: &str, usage: &Usage, need: &MemoryEstimate) -> Finding {
    let total = need.bytes.saturating_add(usage.buffer_bytes);
    let at_most = with_margin(need.bytes);
    let method = match need.method {
        Method::Sampled => "by a sample",
        Method::Measured => "as measured",
    };
    let mut figures = format!("{release} needs {} ({method}, ±{MARGIN_PERCENT} %)", size(total));
    if usage.data_bytes > 0 {
        figures += &format!(" instead of {}", size(usage.used_bytes()));
    }
    let finding =
        |answer, consequence: String| Finding::new(Topic::Memory, answer, format!("{figures}{consequence}"));

    if let Some(spare) = usage.spare_bytes
        && need.bytes > usage.data_bytes
        && at_most - usage.data_bytes > spare
    {
        let consequence = format!(", and its host or container has only {} to spare", size(spare));
        return finding(Answer::No, consequence).with_remedy("give it more memory, or delete data");
    }
    let Some(limit) = usage.exceeded_limit(at_most) else {
        let limit = usage.limit_bytes.map(|limit| format!(", within its maxmemory of {}", size(limit)));
        return finding(Answer::Yes, limit.unwrap_or_default());
    };
    let harm = if total > limit {
        format!("would {}", usage.harm(need.bytes, limit))
    } else {
        format!("might {}", usage.harm(at_most, limit))
    };
    let consequence = format!(", so with a maxmemory of {} it {harm}", size(limit));
    if usage.is_full && total <= with_margin(limit) {
        return finding(Answer::Unknown, consequence + "; it is already at that limit");
    }
    let enough_mib = with_margin(at_most.saturating_add(usage.buffer_bytes)).div_ceil(1 << 20);
    finding(Answer::No, consequence).with_remedy(&format!(
        "raise maxmemory to at least {enough_mib}mb on every server and in its config, or delete data"
    ))
}

fn with_margin(bytes: u64) -> u64 {
    scale(bytes, 100 + MARGIN_PERCENT, 100)
}

fn is_within(percent: u64, bytes: u64, reference: u64) -> bool {
    bytes.abs_diff(reference) <= scale(reference, percent, 100).max(NOISE_BYTES)
}

fn scale(value: u64, numerator: u64, denominator: u64) -> u64 {
    (u128::from(value) * u128::from(numerator) / u128::from(denominator.max(1)))
        .try_into()
        .unwrap_or(u64::MAX)
}

fn size(bytes: u64) -> String {
    let (unit_bytes, unit) = if bytes < 10 << 30 { (1 << 20, "MiB") } else { (1 << 30, "GiB") };
    format!("{:.1} {unit}", bytes as f64 / f64::from(unit_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn cache(data_mib: u64, limit_mib: u64) -> Usage {
        let limit_bytes = Some(limit_mib * MIB);
        Usage {
            keys: 1000,
            data_bytes: data_mib * MIB,
            limit_bytes,
            evicts: true,
            spare_bytes: Some(u64::MAX),
            ..Usage::default()
        }
    }

    fn need(mib: u64) -> MemoryEstimate {
        MemoryEstimate { at_ms: 0, method: Method::Sampled, bytes: mib * MIB, present_bytes: 100 * MIB }
    }

    fn judged(usage: Usage, need_mib: u64) -> Finding {
        Finding::of_memory("old", &usage, Ok(&need(need_mib)))
    }

    #[test]
    fn a_need_must_fit_every_limit_with_its_margin() {
        assert_eq!([210, 209].map(|limit| judged(cache(100, limit), 200).answer), [Answer::Yes, Answer::No]);
        let on_host =
            |spare_mib| judged(Usage { spare_bytes: Some(spare_mib * MIB), ..cache(100, 900) }, 200).answer;
        assert_eq!([110, 109].map(on_host), [Answer::Yes, Answer::No]);
        assert!(judged(cache(100, 150), 200).text.ends_with("would evict about 250 of 1000 keys"));
    }

    #[test]
    fn a_full_cache_is_refused_only_if_it_would_shrink_by_more_than_the_margin() {
        let full = Usage { is_full: true, ..cache(100, 100) };
        assert_eq!(
            [90, 105, 106].map(|mib| judged(full, mib).answer),
            [Answer::Yes, Answer::Unknown, Answer::No]
        );
        assert_eq!([105, 106].map(|mib| cache(mib, 100).overflow(&full).is_some()), [false, true]);
        assert_eq!([100, 101].map(|mib| cache(mib, 100).overflow(&cache(99, 100)).is_some()), [false, true]);
    }

    #[test]
    fn without_a_need_only_data_far_below_the_limits_fits() {
        let answer = |limit| Finding::of_memory("old", &cache(1, limit), Err("")).answer;
        assert_eq!([GROWTH_FACTOR_MAX, GROWTH_FACTOR_MAX - 1].map(answer), [Answer::Yes, Answer::Unknown]);
    }

    #[test]
    fn a_need_follows_the_data_up_to_the_limit_of_its_drift() {
        let updated = |mib| need(200).updated(&cache(mib, 0)).map(|need| need.bytes / MIB);
        assert_eq!([89, 90, 110, 111].map(updated), [None, Some(180), Some(220), None]);
    }
}
