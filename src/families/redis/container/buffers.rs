//! Derives the limits of a sidecar's buffers from its container's memory limit.
//!
//! A buffer limit costs one link and is reported. The memory limit kills the sidecar with all its links, so it must come second.

use segue_config::Limits;

use crate::Environment;

/// The container's memory limit in bytes. For a container without one, Kubernetes supplies the node's memory.
pub(crate) const MEMORY_LIMIT_VARIABLE: &str = "SEGUE_MEMORY_LIMIT";
/// Memory for everything but buffers: the process, its connections, its pipes and its readiness probe. A small container reserves
/// half of its memory instead.
const RESERVED_BYTES_MAX: usize = 32 << 20;
/// Memory that the container needs for each kernel pipe, which takes up to 1 MiB of it.
const MEMORY_BYTES_PER_PIPE: usize = 16 << 20;
/// No sidecar runs in less memory, so a lower value isn't its limit.
pub(crate) const MEMORY_BYTES_MIN: usize = 1 << 20;

/// Values for the keys of the same names in `[limits]`. None exceeds its default.
#[derive(Debug, PartialEq, Eq)]
pub struct BufferLimits {
    pub held_bytes_max: usize,
    pub held_bytes_total_max: usize,
    pub pipes_max: usize,
}

impl BufferLimits {
    /// Returns `None` if the memory limit is unknown, as in a pod that an earlier release has injected.
    #[must_use]
    pub fn of_container(environment: Environment<'_>) -> Option<Self> {
        let memory_bytes = environment(MEMORY_LIMIT_VARIABLE)?.parse().ok()?;
        (memory_bytes >= MEMORY_BYTES_MIN).then(|| Self::within(memory_bytes))
    }

    fn within(memory_bytes: usize) -> Self {
        let defaults = Limits::default();
        let available = memory_bytes - RESERVED_BYTES_MAX.min(memory_bytes / 2);
        // Buffers peak at the sum of both limits, plus an eighth.
        let sum = available / 9 * 8;
        let held_bytes_max = defaults.session.held_bytes_max.min(sum / 2);
        Self {
            held_bytes_max,
            held_bytes_total_max: defaults.held_bytes_total_max.min(sum - held_bytes_max),
            pipes_max: (memory_bytes / MEMORY_BYTES_PER_PIPE).clamp(1, defaults.pipes_max),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn each_limit_grows_until_it_reaches_its_default() {
        let within = BufferLimits::within;
        assert_eq!(within(128 * MIB).held_bytes_total_max / MIB, 42);
        assert!(within(176 * MIB - 1).held_bytes_max < 64 * MIB);
        assert_eq!(within(176 * MIB).held_bytes_max, 64 * MIB);
        assert!(within(1256 * MIB - 1).held_bytes_total_max < 1024 * MIB);
        assert_eq!(within(1256 * MIB).held_bytes_total_max, 1024 * MIB);
        let defaults =
            BufferLimits { held_bytes_max: 64 * MIB, held_bytes_total_max: 1024 * MIB, pipes_max: 128 };
        assert_eq!(within(usize::MAX), defaults);
    }

    #[test]
    fn without_a_plausible_memory_limit_the_defaults_apply() {
        let limits = |value: Option<&str>| BufferLimits::of_container(&|_| value.map(str::to_owned));
        for value in [None, Some("0"), Some("plenty"), Some("1048575")] {
            assert_eq!(limits(value), None, "{value:?}");
        }
        assert!(limits(Some("1048576")).unwrap().held_bytes_max >= 64 << 10, "the config's minimum");
    }

    proptest! {
        #[test]
        fn full_buffers_leave_the_reserve_free(memory in MEMORY_BYTES_MIN..2048 * MIB) {
            let BufferLimits { held_bytes_max, held_bytes_total_max, .. } = BufferLimits::within(memory);
            let peak = (held_bytes_max + held_bytes_total_max) * 9 / 8;
            prop_assert!(memory - peak >= RESERVED_BYTES_MAX.min(memory / 2));
            prop_assert!(held_bytes_max <= held_bytes_total_max);
        }
    }
}
