//! States what the applications have experienced, according to the probes.

use segue_api::{
    cause_code::CauseCode,
    facts::{Facts, FullStatus},
    routes::{Outlook, PROBE_PERIOD_MS, Route},
};
use segue_ops::escape_control;
use segue_upgrade::plan::routes::describe_failures;

use super::causes::Cause;

/// Describes the longest time without writes, and how it was measured.
pub fn interruption(status: &FullStatus) -> Option<String> {
    let ms = status.transaction.as_ref()?.longest_pause_ms?;
    let Some(facts) = &status.facts else { return Some(format!("{ms} ms")) };
    let measured = match facts.slowest_route().filter(|route| route.probed.longest_gap_ms == ms) {
        Some(route) => {
            let bound = if route.probed.failure.is_some() { " and counting" } else { "" };
            let is_incomplete =
                facts.routes().any(|route| route.probed.is_incomplete && !route.way.is_unit());
            let missed = if is_incomplete { ", except while a sidecar was away" } else { "" };
            escape_control(&format!(
                "{ms} ms{bound}, through {route}, probed every {PROBE_PERIOD_MS} ms{missed}"
            ))
        }
        None => format!("{ms} ms, at the servers; no probe has measured it"),
    };
    // The probes rest while no node is changing, and a master that doesn't answer may be serving behind a partition.
    let caveat = if facts.failovers > 0 {
        "; the outage before an unplanned failover may have been longer"
    } else {
        ""
    };
    Some(measured + caveat)
}

pub fn lost_writes(status: &FullStatus) -> Option<String> {
    let lost = status.facts.as_ref()?.lost_probe_writes();
    (lost > 0).then(|| {
        format!(
            "the probe has lost {lost} of its acknowledged writes, and applications may have lost some too"
        )
    })
}

/// Lists the routes that applications use, but that no probe could.
pub fn unmeasured(status: &FullStatus) -> Option<String> {
    let is_unmeasured = |route: &&Route| {
        let never_worked = !route.probed.has_worked && route.probed.failure.is_some() && !route.way.is_unit();
        route.is_in_use && (never_worked || route.outlook == Outlook::NoDiscovery)
    };
    let routes: Vec<_> =
        status.facts.as_ref()?.routes().filter(is_unmeasured).map(ToString::to_string).collect();
    (!routes.is_empty())
        .then(|| format!("[{}] not measured: {}", CauseCode::PROBE, crate::wording::names(&routes)))
}

/// Describes the routes that are broken although no step is running.
pub fn broken(status: &FullStatus) -> Option<String> {
    status.transaction.as_ref().filter(|transaction| transaction.pending.is_empty())?;
    describe_failures(status.facts.iter().flat_map(Facts::broken_routes)).map(|why| escape_control(&why))
}

/// Returns the broken route for which a running upgrade is waiting, unless it has paused for that.
pub fn obstacle(status: &FullStatus) -> Option<Cause> {
    status.transaction.as_ref().filter(|transaction| !transaction.over && transaction.paused.is_none())?;
    let code = CauseCode::ROUTE_BROKEN;
    Some(Cause::new(code.label(), broken(status)?, code.remedy().replace('`', "")))
}
