//! Checks that a rollout in front mode will be translated. That is the job of the master's sidecar, and any server may become master.

use std::collections::HashMap;

use segue_core::Release;
use segue_family_redis::info::is_readable;

use super::{Problem, ProblemKind, Server, in_pod::Role};

pub(super) fn check(servers: &[&Server], to: &Release) -> Vec<Problem> {
    let mut copies = HashMap::<&str, usize>::new();
    for state in servers.iter().flat_map(|server| &server.state) {
        *copies.entry(&state.replication_id).or_default() += 1;
    }
    // A server that hasn't synced, or can't be queried, may be a replica of any master.
    let are_all_placed =
        servers.iter().all(|server| server.state.as_ref().is_some_and(|state| state.in_sync));
    let problem = |server: &Server| {
        let state = server.state.as_ref()?;
        let is_alone = are_all_placed
            && state.role == Role::Master
            && !state.has_replicas
            && copies.get(&*state.replication_id) == Some(&1);
        let translates = state.has_sidecar_in_front.unwrap_or(server.has_segue);
        if is_alone || translates || state.release.parse().is_ok_and(|own| is_readable(&own, to)) {
            return None;
        }
        let text = format!(
            "no sidecar is in front of it, so a replica with {to} couldn't sync from it, and might be emptied"
        );
        let remedy = if server.has_segue {
            "see the log of its container segue for the reason"
        } else {
            "restart the pod with its current image first"
        };
        Some(Problem::new(ProblemKind::Untranslated, format!("pod/{}", server.pod), text, remedy))
    };
    servers.iter().copied().filter_map(problem).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pods::in_pod::State;

    #[test]
    fn every_replicated_server_of_an_unreadable_release_needs_a_sidecar_in_front() {
        let server = |pod: &str, set: &str, has_segue, has_sidecar_in_front| Server {
            pod: pod.to_owned(),
            state: Some(State {
                role: if pod == "single" { Role::Master } else { Role::Replica },
                has_replicas: false,
                is_of_cluster: None,
                translates: None,
                usage: None,
                room: None,
                release: "redis-8.0.6".to_owned(),
                in_sync: true,
                replication_id: set.to_owned(),
                has_sidecar_in_front,
            }),
            why_without_state: None,
            has_segue,
            why_without_segue: None,
        };
        let mut servers = [
            server("plain", "a", false, None),
            server("bypassed", "a", true, Some(false)),
            server("translated", "a", true, Some(true)),
            server("single", "b", false, None),
        ];
        let found = |to: &str| {
            Vec::from_iter(
                check(&servers.each_ref(), &to.parse().unwrap()).into_iter().map(|problem| problem.object),
            )
        };
        assert_eq!(found("redis-7.0"), ["pod/plain", "pod/bypassed"]);
        assert!(found("redis-8.0").is_empty() && found("redis-8.2").is_empty());

        servers[0].state.as_mut().unwrap().in_sync = false;
        assert_eq!(check(&servers.each_ref(), &"redis-7.0".parse().unwrap()).len(), 3);
    }
}
