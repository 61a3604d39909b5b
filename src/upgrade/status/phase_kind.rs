//! Parses the phase labels that the admin API and the journal carry as text.

/// A [`Phase`](crate::transaction::Phase) without its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PhaseKind {
    Preflight,
    Rolling,
    Resting,
    Soaking,
    Upgraded,
    Finalizing,
    Done,
    RollingBack,
    RolledBack,
    Failed,
    /// A phase that only a newer sidecar knows.
    Unknown,
}

impl PhaseKind {
    /// Parses the result of [`Phase::label`](crate::transaction::Phase::label).
    #[must_use]
    pub fn of(label: &str) -> Self {
        match label {
            "preflight" => Self::Preflight,
            "rolling" => Self::Rolling,
            "resting" => Self::Resting,
            "soaking" => Self::Soaking,
            "upgraded" => Self::Upgraded,
            "finalizing" => Self::Finalizing,
            "done" => Self::Done,
            "rolling-back" => Self::RollingBack,
            "rolled-back" => Self::RolledBack,
            "failed" => Self::Failed,
            _ => Self::Unknown,
        }
    }

    #[must_use]
    pub const fn is_over(self) -> bool {
        matches!(self, Self::Done | Self::RolledBack | Self::Failed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transaction::Phase;

    #[test]
    fn every_label_parses_to_the_kind_of_that_name() {
        for label in Phase::LABELS {
            let name = format!("{:?}", PhaseKind::of(label));
            assert_eq!(name.to_lowercase(), label.replace('-', ""));
        }
        assert_eq!(PhaseKind::of("migrating"), PhaseKind::Unknown);
    }
}
