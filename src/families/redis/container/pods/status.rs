//! Determines from a pod's status why its server isn't running.

use serde_json::Value;

use crate::inject::items;

/// Returns the reason that the container named `server` isn't running, or `None` if it is.
pub(super) fn why_not_running(pod: &Value, server: &str) -> Option<String> {
    let status = &pod["status"];
    let own = items(&status["containerStatuses"]).iter().find(|container| container["name"] == server);
    if own.is_some_and(|own| own["state"]["running"].is_object()) {
        return None;
    }
    let failure = items(&status["initContainerStatuses"]).iter().chain(own).find_map(failure);
    let condition = || {
        let unmet = items(&status["conditions"]).iter().filter(|condition| condition["status"] == "False");
        unmet.filter_map(|condition| condition["message"].as_str()).map(str::to_owned).next()
    };
    Some(failure.or_else(condition).unwrap_or_else(|| "the pod is starting".to_owned()))
}

/// Describes a container that has failed, or that can't be started.
fn failure(container: &Value) -> Option<String> {
    let name = container["name"].as_str()?;
    let state = &container["state"];
    if state["running"].is_object() || state["terminated"]["exitCode"] == 0 {
        return None;
    }
    let details = [&state["terminated"], &container["lastState"]["terminated"], &state["waiting"]];
    let details = details.into_iter().find(|details| details.is_object())?;
    let reason = details["reason"].as_str().filter(|reason| *reason != "PodInitializing")?;
    let message = details["message"].as_str().map(|message| format!("\n{}", message.trim_end()));
    Some(format!("container {name}: {reason}{}", message.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_container_that_fails_explains_the_pod() {
        let why = |status: &str| {
            why_not_running(&serde_saphyr::from_str(&format!("status: {status}")).unwrap(), "a")
        };
        assert_eq!(why("{containerStatuses: [{name: a, state: {running: {}}}]}"), None);
        assert_eq!(why("{conditions: [{status: 'False', message: no node fits}]}").unwrap(), "no node fits");
        let stuck = "{containerStatuses: [{name: a, state: {waiting: {reason: PodInitializing}}}], initContainerStatuses: [
            {name: b, state: {terminated: {exitCode: 0, reason: Completed}}},
            {name: c, state: {waiting: {reason: CrashLoopBackOff}}, lastState: {terminated: {reason: Error, message: a loss}}}]}";
        assert_eq!(why(stuck).unwrap(), "container c: Error\na loss");
    }
}
