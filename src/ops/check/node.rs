//! Makes the checks that this node's preflight will make, with its part in the upgrade inferred from the servers.

use std::ffi::OsStr;

use segue_agent::{
    checks::{CORRECT_IT, Check, NO_ACTION, Server, Stage, Subject, list},
    placeholders::ReleaseValues,
};
use segue_config::{Config, Upgrade};
use segue_core::{PeerName, Release};
use segue_hosts::{
    helper::{Event, Request, Task},
    hooks,
};
use segue_store::driver::DriverError;

use super::{
    findings::{Findings, Outcome},
    layout::Layout,
};
use crate::{Error, Servers};

pub async fn check(
    config: &Config,
    servers: &Servers,
    search_path: Option<&OsStr>,
    to: Option<&Release>,
    layout: &Layout,
    findings: &mut Findings,
) -> Result<(), Error> {
    let (Some(_), Some(upgrade)) = (&config.node.store, &config.upgrade) else { return Ok(()) };
    let driver = (servers.driver)(config)?;
    let answer = match driver.as_deref() {
        Some(driver) => driver.status().await.map(|own| (driver, own)),
        None => Err(DriverError::Failed("its protocol has no driver".to_owned())),
    };
    let server = match &answer {
        Ok((driver, own)) => Ok(layout.own_part(config, upgrade, *driver, own).await),
        Err(error) => Err(error.clone()),
    };
    let subject = Subject { stage: Stage::Live, config, upgrade, search_path, to, server };
    for check in Check::of(subject.stage) {
        for verdict in check.run(&subject).await {
            findings.record(check, &config.node.id, verdict);
        }
    }
    let Ok(server) = &subject.server else { return Ok(()) };
    note_shared_host(config, &server.group, server.master.as_ref(), findings);
    check_start(&subject, server, servers, findings).await
}

/// Checks that the running release and the target would start.
async fn check_start(
    subject: &Subject<'_>,
    server: &Server<'_>,
    servers: &Servers,
    findings: &mut Findings,
) -> Result<(), Error> {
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
            try_start_hook(config, upgrade, &values, findings).await?;
        }
    }
    let Some(host) = &upgrade.host else {
        if let Some(to) = to
            && upgrade.hooks.check_start.is_none()
        {
            let text = format!("{to} was not tried, because hooks install it");
            findings.unchecked(&list::START, node, Outcome::Note, text, "add the hook check_start");
        }
        return Ok(());
    };
    let report = |event| {
        if let Event::Note(note) = event {
            findings.note(&list::START, node, note, NO_ACTION);
        }
    };
    let problem =
        Request::outside_upgrade(Task::Check, to.map(ToString::to_string)).send(host, report).await.err();
    let fine = match to {
        Some(to) => format!("{to} and the running build are available, and start with the server's settings"),
        None => {
            "the running build starts with the server's settings; add --to RELEASE to try another".to_owned()
        }
    };
    // Further lines are for the config file.
    match problem.as_ref().and_then(|problem| problem.split_once('\n')) {
        Some((problem, lines)) => {
            findings.failed(&list::START, node, problem, format!("add the lines below\n{lines}"))
        }
        None => findings.result(&list::START, node, problem, &fine, CORRECT_IT),
    }
    Ok(())
}

/// Runs the operator's `check_start` hook, if there is one.
async fn try_start_hook(
    config: &Config,
    upgrade: &Upgrade,
    values: &ReleaseValues<'_>,
    findings: &mut Findings,
) -> Result<(), Error> {
    let Some(hook) = upgrade.hooks.check_start.as_ref().filter(|hook| !hook.is_built_in()) else {
        return Ok(());
    };
    // In the state directory, this would stop a hook that the sidecar is running.
    let notes = tempfile::tempdir().map_err(Error::cannot("write", &std::env::temp_dir()))?;
    let value =
        |placeholder| config.own_value(placeholder).or_else(|| values.get(placeholder)).unwrap_or_default();
    let (_output, ended) = hooks::run("check", hook, value, notes.path(), &|| upgrade.hooks.time_max).await;

    let release = values.release;
    let problem = ended.err().map(|why| config.hide_secrets(&format!("{release} would not start: {why}")));
    let fine = format!("the hook check_start accepts {release}");
    findings.result(&list::START, &config.node.id, problem, &fine, CORRECT_IT);
    Ok(())
}

/// Adds a note if this node is a master and all its replicas run on the same host, which then holds every copy of the data.
fn note_shared_host(config: &Config, shard: &[PeerName], master: Option<&PeerName>, findings: &mut Findings) {
    let Some(own) = config.node.store.as_ref().filter(|_| master == Some(&config.node.id)) else { return };
    let replicas: Vec<_> = shard.iter().filter_map(|node| config.peer(node)).collect();
    let shares_host =
        !replicas.is_empty() && replicas.iter().all(|replica| replica.store.host() == own.host());
    if shares_host && !own.is_loopback() {
        let text = format!(
            "the master and all its replicas run on {}, so a failure of that host takes them all",
            own.host()
        );
        findings.note(&list::HOSTS, &config.node.id, text, "give it a replica on another host");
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
        let mut findings = Findings::default();
        note_shared_host(&config, &replicas, Some(&config.node.id), &mut findings);
        findings.0.len()
    }

    #[test]
    fn a_shard_whose_copies_are_all_on_one_host_gets_a_note() {
        assert_eq!(notes_for(["10.0.0.1"; 3]), 1);
        assert_eq!(notes_for(["10.0.0.1", "10.0.0.1", "10.0.0.2"]), 0);
        assert_eq!(notes_for(["localhost"; 3]), 0);
    }
}
