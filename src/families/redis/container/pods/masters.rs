//! Finds masters whose data diverges, as when a pod restarts with its chart's role during a move between charts.

use super::{
    Server,
    in_pod::{Role, State},
};

/// Lists the masters outside Redis Cluster, if there are several. That is only a note, because a restarted pod keeps no trace of its
/// earlier role, and looks just like an unrelated cache in the same namespace.
pub fn note(servers: &[Server]) -> Option<String> {
    let is_separate = |state: &State| state.role == Role::Master && state.is_of_cluster == Some(false);
    let masters: Vec<_> = servers
        .iter()
        .filter(|server| server.state.as_ref().is_some_and(is_separate))
        .map(|server| &*server.pod)
        .collect();
    (masters.len() > 1).then(|| {
        format!(
            "{} masters hold separate data: {}. If you are moving between them, don't switch clients over yet: first run REPLICAOF \
             in the one that applications don't use, which replaces its data",
            masters.len(),
            masters.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use segue_family_redis::info::Info;

    use super::*;

    fn server(pod: &str, role: &str, cluster_enabled: u8) -> Server {
        let info = format!(
            "redis_version:7.0.15\r\nrole:{role}\r\nmaster_replid:{pod}\r\nmaster_repl_offset:1\r\nslave_repl_offset:1\r\n\
             cluster_enabled:{cluster_enabled}\r\n"
        );
        Server {
            pod: pod.to_owned(),
            state: Some(State::of(&Info::from(info)).unwrap()),
            why_without_state: None,
            has_segue: true,
            why_without_segue: None,
        }
    }

    #[test]
    fn a_second_master_is_listed() {
        let servers =
            [server("old-0", "master", 0), server("old-1", "slave", 0), server("new-0", "master", 0)];
        assert_eq!(note(&servers[..2]), None);
        assert!(note(&servers).unwrap().starts_with("2 masters hold separate data: old-0, new-0."));
    }

    #[test]
    fn the_shards_of_a_cluster_are_not_listed() {
        assert_eq!(note(&[server("a", "master", 1), server("b", "master", 1)]), None);
    }
}
