//! Time since the host booted (`CLOCK_BOOTTIME`). This clock keeps running across process restarts and host suspends, and can't
//! be set.

use std::{fs, time::Duration};

use rustix::time::{ClockId, clock_gettime};

const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";

#[must_use]
pub fn now() -> Duration {
    let time = clock_gettime(ClockId::Boottime);
    Duration::new(
        u64::try_from(time.tv_sec).unwrap_or_default(),
        u32::try_from(time.tv_nsec).unwrap_or_default(),
    )
}

/// Returns the kernel's boot ID, or `None` if it is unavailable. Timestamps from different boots can't be compared.
#[must_use]
pub fn id() -> Option<String> {
    let id = fs::read_to_string(BOOT_ID_FILE).ok()?;
    Some(id.trim().to_owned()).filter(|id| !id.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_goes_on_within_one_start_of_the_host() {
        let (before, id_before) = (now(), id());
        assert!(before > Duration::ZERO && now() >= before);
        assert!(id_before.is_some() && id() == id_before);
    }
}
