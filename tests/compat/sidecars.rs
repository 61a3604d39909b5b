//! Starts current sidecars on the recorded state directories.

use std::{path::Path, process::Command, time::Duration};

use segue_lab::{
    child::wait_for,
    port,
    sidecar::{Config, Sidecar},
};
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    names::*,
    samples::{self, FORMATS},
};

pub const SEGUE: &str = env!("CARGO_BIN_EXE_segue");
const NODES: [&str; 3] = ["n1", "n2", "n3"];
pub const ELECTION_TIME_MAX: Duration = Duration::from_secs(30);

/// Ports of a node. Nothing listens on `store`.
pub struct Ports {
    store: u16,
    link: u16,
    mesh: u16,
    pub admin: u16,
    pub metrics: u16,
}

pub fn ports() -> [Ports; 3] {
    std::array::from_fn(|_| {
        let [store, link, mesh, admin, metrics] = port::free_ports().unwrap();
        Ports { store, link, mesh, admin, metrics }
    })
}

/// Starts a node's sidecar on this state directory. Its hooks do nothing.
pub fn start(program: &Path, node: &str, ports: &[Ports; 3], state: &TempDir) -> Sidecar {
    let at = |port: u16| format!("127.0.0.1:{port}");
    let own = &ports[NODES.iter().position(|id| *id == node).unwrap()];
    let mut config = Config::node(node, at(own.store)).link(own.link, "store");
    for (id, peer) in NODES.into_iter().zip(ports).filter(|(id, _)| *id != node) {
        config = config.peer(id, at(peer.store)).set("mesh", at(peer.mesh));
    }
    for (table, port) in [("[mesh]", own.mesh), ("[admin]", own.admin), ("[metrics]", own.metrics)] {
        config = config.lines(table).set("listen", at(port));
    }
    config = config
        .lines("[translation]")
        .set("loss", "degrade")
        .lines("[state]")
        .set("dir", state.path().display());
    config = config.lines("[upgrade]\nstart_as_secondary = true\n[upgrade.hooks]");
    let hooks = ["stop", "install", "start", "set_aside"].map(|hook| format!("{hook} = [\"true\"]"));
    let config = config.lines(hooks.join("\n")).0;
    let sidecar = Sidecar::start(program, &config).unwrap_or_else(|error| {
        panic!("{} does not start on the recorded state of {node}: {error:#}", program.display())
    });
    // The sidecar is ready for links before it has read the log of the mesh, and before its own first report. The report
    // has a problem in any case, because no peer has a `dial`.
    let knows = || {
        let Ok(now) = sidecar.upgrade() else { return Ok(None) };
        let mut nodes = now["nodes"].as_array().into_iter().flatten();
        let has_reported = nodes.any(|node| node["problems"][0].is_object());
        Ok((now["transaction"].is_object() && has_reported).then_some(()))
    };
    let known = wait_for(ELECTION_TIME_MAX, knows).unwrap();
    known.unwrap_or_else(|| panic!("{node} does not report the recorded upgrade: {}", sidecar.log_text()));
    sidecar
}

fn upgrade(sidecar: &Sidecar) -> Value {
    sidecar.upgrade().unwrap()
}

/// A lone sidecar has no quorum and can't change anything, but it still shows the recorded upgrade.
#[test]
fn a_sidecar_continues_from_the_recorded_state_folder() {
    FORMATS.into_iter().for_each(assert_sidecar_continues);
}

fn assert_sidecar_continues(format: &str) {
    let (ports, state) = (ports(), samples::state_dir(format, "n2"));
    let sidecar = start(Path::new(SEGUE), "n2", &ports, &state);
    let admin = format!("127.0.0.1:{}", ports[1].admin);
    let output =
        Command::new(SEGUE).args(["upgrade", "status", "--json", "--admin", &admin]).output().unwrap();
    let status: Value = serde_json::from_slice(&output.stdout).unwrap();
    let then: State = samples::json(format, "state.json");
    let transaction = &status["transaction"];
    assert_eq!((&transaction["id"], &transaction["phase"]), (&2.into(), &"rolling".into()), "{status:#}");
    assert_eq!((&transaction["from"], &transaction["to"]), (&"redis-6.0".into(), &"redis-8.0".into()));
    assert_eq!(transaction["losses"], then.running().unwrap().topology.losses.values().sum::<u64>());
    assert_eq!(transaction["pending"][0]["step"], "stop");
    assert_eq!(status["history"][0]["phase"], "rolled-back");
    assert_eq!(status["journal"].as_array().unwrap().len(), then.journal.len());
    let generations: Vec<_> =
        status["nodes"].as_array().unwrap().iter().map(|node| node["part"]["generation"].clone()).collect();
    assert_eq!(generations, ["old", "new", "new"]);
    let held = &sidecar.translation().unwrap()["spoken"];
    assert_eq!((&held["release"], &held["who"]), (&"redis-6.0".into(), &"upgrade transaction 2".into()));
}

/// In the recording, n1's sidecar was stopped with SIGKILL and n2's with SIGTERM. n3 is not started.
#[test]
fn two_sidecars_continue_from_the_recorded_mesh() {
    FORMATS.into_iter().for_each(assert_mesh_continues);
}

fn assert_mesh_continues(format: &str) {
    let (ports, states) = (ports(), ["n1", "n2"].map(|node| samples::state_dir(format, node)));
    let sidecars = [("n1", &states[0]), ("n2", &states[1])]
        .map(|(node, state)| start(Path::new(SEGUE), node, &ports, state));
    let leads = || Ok(upgrade(&sidecars[0])["mesh"]["leader"].is_string().then_some(()));
    wait_for(ELECTION_TIME_MAX, leads)
        .unwrap()
        .unwrap_or_else(|| panic!("no sidecar leads: {:#}", upgrade(&sidecars[0])));
    let admin = format!("127.0.0.1:{}", ports[0].admin);
    let words =
        ["translate", "auto", "--loss", "degrade", "--all", "--reason", "agreed today", "--admin", &admin];
    let agreed = || Ok(Command::new(SEGUE).args(words).output()?.status.success().then_some(()));
    wait_for(ELECTION_TIME_MAX, agreed).unwrap().expect("the sidecars do not agree on a change");
    for sidecar in &sidecars {
        let knows =
            || Ok(Some(upgrade(sidecar)).filter(|now| now["translations"][0]["reason"] == "agreed today"));
        let now = wait_for(ELECTION_TIME_MAX, knows)
            .unwrap()
            .expect("a sidecar has not received the agreed change");
        assert_eq!((&now["transaction"]["id"], &now["history"][0]["id"]), (&2.into(), &1.into()), "{now:#}");
        assert_eq!(
            now["translations"].as_array().unwrap().last().unwrap()["reason"],
            "an upgrade is planned"
        );
    }
}
