//! Checks that the releases would start on this node, and that its host isn't the only one of its shard.

use segue_agent::{
    checks::{Server, Subject},
    steps::placeholders::ReleaseValues,
};
use segue_config::{Config, Upgrade};
use segue_core::PeerName;
use segue_hosts::{
    helper::{Event, Request, Task},
    hooks,
};

use super::{CheckOutcome, Inspection, NO_ACTION, Report, report::CORRECT_IT};
use crate::Error;

/// Checks that the running release and the target would start.
pub async fn start(Inspection { servers, subject, .. }: &Inspection<'_>, report: &mut Report) {
    let Some(subject @ Subject { server: Ok(server), .. }) = subject else { return };
    let &Subject { config, upgrade, to, .. } = subject;
    let &Server { driver, status: own, .. } = server;
    let node = &*config.node.id;
    if let Some(to) = to
        && let Some(protocol) = servers.protocol.as_deref()
        && let Some(from) = protocol.recognize(&own.store, &own.version)
        && !from.belongs_to(to)
    {
        // As in an upgrade, the old release includes its patch level only if that is what changes.
        let from = if from.short() == to.short() { from } else { from.short() };
        for (release, writer) in [(to, &from), (&from, to)] {
            let values =
                ReleaseValues { release, from: &from, to, data: driver.data_plan(protocol, writer, release) };
            try_start_hook(config, upgrade, &values, report).await;
        }
    }
    let Some(host) = &upgrade.host else {
        if let Some(to) = to
            && upgrade.hooks.check_start.is_none()
        {
            let text = format!("{to} was not tried, because hooks install it");
            report.unchecked(node, CheckOutcome::Note, text, "add the hook check_start");
        }
        return;
    };
    let add_note = |event| {
        if let Event::Note(note) = event {
            report.note(node, note, NO_ACTION);
        }
    };
    let problem =
        Request::outside_upgrade(Task::Check, to.map(ToString::to_string)).send(host, add_note).await.err();
    let fine = match to {
        Some(to) => format!("{to} and the running build are available, and start with the server's settings"),
        None => {
            "the running build starts with the server's settings; add --to RELEASE to try another".to_owned()
        }
    };
    // Further lines are for the config file.
    match problem.as_ref().and_then(|problem| problem.split_once('\n')) {
        Some((problem, lines)) => report.failed(node, problem, &format!("add the lines below\n{lines}")),
        None => report.result(node, problem, &fine, CORRECT_IT),
    }
}

/// Runs the operator's `check_start` hook, if there is one.
async fn try_start_hook(config: &Config, upgrade: &Upgrade, values: &ReleaseValues<'_>, report: &mut Report) {
    let Some(hook) = upgrade.hooks.check_start.as_ref().filter(|hook| !hook.is_built_in()) else { return };
    // In the state directory, this would stop a hook that the sidecar is running.
    let notes = match tempfile::tempdir().map_err(Error::cannot("write", &std::env::temp_dir())) {
        Ok(notes) => notes,
        Err(error) => return report.unchecked(&config.node.id, CheckOutcome::Failed, error, CORRECT_IT),
    };
    let value =
        |placeholder| config.own_value(placeholder).or_else(|| values.get(placeholder)).unwrap_or_default();
    let (_output, ended) =
        hooks::run("check", hook, value, &[], notes.path(), &|| upgrade.hooks.time_max).await;

    let release = values.release;
    let problem = ended.err().map(|why| config.hide_secrets(&format!("{release} would not start: {why}")));
    let fine = format!("the hook check_start accepts {release}");
    report.result(&config.node.id, problem, &fine, CORRECT_IT);
}

pub fn hosts(Inspection { config, subject, .. }: &Inspection<'_>, report: &mut Report) {
    if let Some(Subject { server: Ok(server), .. }) = subject {
        note_shared_host(config, &server.group, server.master.as_ref(), report);
    }
}

/// Adds a note if this node is a master and all its replicas run on the same host, which then holds every copy of the data.
fn note_shared_host(config: &Config, shard: &[PeerName], master: Option<&PeerName>, report: &mut Report) {
    let Some(own) = config.node.store.as_ref().filter(|_| master == Some(&config.node.id)) else { return };
    let replicas: Vec<_> = shard.iter().filter_map(|node| config.peer(node)).collect();
    let shares_host =
        !replicas.is_empty() && replicas.iter().all(|replica| replica.store.host() == own.host());
    if shares_host && !own.is_loopback() {
        let text = format!(
            "the master and all its replicas run on {}, so a failure of that host takes them all",
            own.host()
        );
        report.note(&config.node.id, text, "give it a replica on another host");
    }
}

#[cfg(test)]
mod tests {
    use segue_config::KnownProtocol;

    use super::*;

    fn notes_for([master, first, second]: [&str; 3]) -> usize {
        let text = format!(
            "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"{master}:7001\"\n\
             [[peer]]\nid = \"n2\"\nstore = \"{first}:7002\"\n[[peer]]\nid = \"n3\"\nstore = \"{second}:7003\"\n\
             [[link]]\nlisten = \"127.0.0.1:7401\"\nto = \"store\"\n"
        );
        let protocols = [KnownProtocol { name: "redis", releases: &[], bus_port_offset: None }];
        let config = Config::parse("segue.toml".as_ref(), &text, &protocols).unwrap();
        let replicas: Vec<_> = config.peers.iter().map(|peer| peer.id.clone()).collect();
        let mut report = Report::of(super::super::list::HOSTS);
        note_shared_host(&config, &replicas, Some(&config.node.id), &mut report);
        report.results.len()
    }

    #[test]
    fn a_shard_whose_copies_are_all_on_one_host_gets_a_note() {
        assert_eq!(notes_for(["10.0.0.1"; 3]), 1);
        assert_eq!(notes_for(["10.0.0.1", "10.0.0.1", "10.0.0.2"]), 0);
        assert_eq!(notes_for(["localhost"; 3]), 0);
    }
}
