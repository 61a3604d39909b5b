//! Assesses the memory, the commands and the translation of the surveyed servers.

use std::collections::BTreeSet;

use segue_api::assessment::{Answer, Finding, MemoryEstimate, Method, Topic, Usage};
use segue_core::Release;
use segue_family_redis::{assess::now_ms, info::is_readable};

use super::{
    Server,
    in_pod::{Role, State},
};

pub(super) fn findings(servers: &[Server], commands: &BTreeSet<String>, to: &Release) -> Vec<Finding> {
    let states: Vec<_> =
        servers.iter().filter_map(|server| Some((&server.pod, server.state.as_ref()?))).collect();
    let mut findings = Vec::from_iter(Finding::of_commands(&to.to_string(), commands));
    for (pod, state) in &states {
        let copies: Vec<_> = states
            .iter()
            .map(|(_, other)| *other)
            .filter(|other| other.replication_id == state.replication_id)
            .collect();
        if state.role == Role::Master && !runs(state, to) {
            findings.push(memory(state, &copies, to).on(pod));
        }
        let is_replicated = state.has_replicas || state.role == Role::Replica;
        if state.translates == Some(false)
            && is_replicated
            && copies.iter().any(|copy| needs_translation(copy, to))
        {
            let text =
                format!("its sidecar doesn't translate, so a replica with {to} couldn't sync through it");
            let remedy = "run segue translate auto in its container segue, whose log shows any other cause";
            findings.push(Finding::new(Topic::Prerequisites, Answer::No, text).with_remedy(remedy).on(pod));
        }
    }
    findings
}

pub(super) fn needs_translation(state: &State, to: &Release) -> bool {
    !state.release.parse().is_ok_and(|own| is_readable(&own, to))
}

fn runs(state: &State, release: &Release) -> bool {
    state.release.parse::<Release>().is_ok_and(|own| own.short() == release.short())
}

/// No pod has the next image's binary, so only a replica that already runs it shows the need.
fn memory(master: &State, copies: &[&State], to: &Release) -> Finding {
    let Some(usage) = &master.usage else {
        return Finding::new(
            Topic::Memory,
            Answer::Unknown,
            "its earlier Segue doesn't report the server's memory".to_owned(),
        );
    };
    let changed = copies.iter().filter(|copy| copy.in_sync && runs(copy, to)).find_map(|copy| copy.usage);
    let measured = |Usage { data_bytes, .. }| MemoryEstimate {
        at_ms: now_ms(),
        method: Method::Measured,
        bytes: data_bytes,
        present_bytes: usage.data_bytes,
    };
    let unknown = if master.has_replicas {
        "that shows on the first replica that runs it"
    } else {
        "segue-prepare warns if the converted data won't fit"
    };
    Finding::of_memory(&to.to_string(), usage, changed.map(measured).as_ref().ok_or(unknown))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(role: &str, version: &str, used: u64) -> Server {
        let info = format!(
            "redis_version:{version}\nrole:{role}\nmaster_link_status:up\nmaster_replid:a\nmaster_repl_offset:1\nslave_repl_offset:1\n\
             maxmemory:100\nused_memory:{used}\n"
        );
        Server {
            pod: role.to_owned(),
            state: State::of(&info.into()),
            why_without_state: None,
            has_segue: true,
            why_without_segue: None,
        }
    }

    fn answers(replica: Server) -> Vec<(Topic, Answer)> {
        let found = findings(
            &[server("master", "8.0.6", 70), replica],
            &BTreeSet::new(),
            &"redis-7.0".parse().unwrap(),
        );
        found.iter().map(|finding| (finding.topic, finding.answer)).collect()
    }

    #[test]
    fn the_memory_is_known_once_a_replica_runs_the_release() {
        for (version, used, answer) in
            [("8.0.6", 70, Answer::Unknown), ("7.0.15", 90, Answer::Yes), ("7.0.15", 140, Answer::No)]
        {
            assert_eq!(answers(server("slave", version, used)), [(Topic::Memory, answer)]);
        }
    }

    #[test]
    fn a_sidecar_that_is_present_but_does_not_translate_is_a_problem() {
        let mut replica = server("slave", "8.0.6", 70);
        replica.state.as_mut().unwrap().translates = Some(false);
        assert!(answers(replica).contains(&(Topic::Prerequisites, Answer::No)));
    }
}
