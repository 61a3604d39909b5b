//! The open file limit (`RLIMIT_NOFILE`). Each link needs two file descriptors for its sockets.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the open file limit to `wanted`, or as far as the system permits, and returns the resulting limit.
pub fn raise_limit(wanted: usize) -> usize {
    let wanted = wanted as u64;
    let limits = getrlimit(Resource::Nofile);
    if limits.current.is_none_or(|current| current >= wanted) {
        return limit();
    }
    // Only CAP_SYS_RESOURCE permits to exceed the hard limit.
    let hard = limits.maximum.map_or(wanted, |maximum| maximum.max(wanted));
    let raised = Rlimit { current: Some(wanted), maximum: limits.maximum.map(|_| hard) };
    if setrlimit(Resource::Nofile, raised).is_err() {
        let maximum = limits.maximum.map_or(wanted, |maximum| maximum.min(wanted));
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(maximum), maximum: limits.maximum });
    }
    limit()
}

/// Returns the number of open files, or `None` if `/proc` is not available.
#[must_use]
pub fn open() -> Option<usize> {
    std::fs::read_dir("/proc/self/fd").ok().map(Iterator::count)
}

fn limit() -> usize {
    let current = getrlimit(Resource::Nofile).current;
    current.and_then(|current| usize::try_from(current).ok()).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_raised_and_never_lowered() {
        let before = limit();
        assert_eq!(raise_limit(1), before);
        assert!(raise_limit(before.saturating_add(1)) >= before);
    }
}
