//! Tests sidecars with a damaged state directory. The directory was recorded from a sidecar that stopped during an upgrade.

use std::{io::Read, net::TcpStream, path::Path, process::Command, time::Duration};

use anyhow::Result;
use segue_lab::{
    child::wait_for,
    damage::{DAMAGES, damage_all, damage_file},
    port,
    sidecar::Sidecar,
    workspace,
};
use tempfile::TempDir;

const JOIN_TIME_MAX: Duration = Duration::from_secs(60);

fn recorded_state() -> TempDir {
    let state = tempfile::tempdir().unwrap();
    let recorded = workspace().join("tests/compat/format-6/n2/.");
    let copied = Command::new("cp").arg("-r").args([&*recorded, state.path()]).status().unwrap();
    assert!(copied.success());
    state
}

fn start(state: &Path) -> Result<Sidecar> {
    let [mesh] = port::free_ports()?;
    start_at(state, mesh)
}

fn start_at(state: &Path, mesh: u16) -> Result<Sidecar> {
    let [store, link, other_store, other_mesh, admin, metrics] = port::free_ports()?;
    let config = format!(
        "[node]\nid = \"n2\"\nprotocol = \"redis\"\nstore = \"127.0.0.1:{store}\"\n\
         [[peer]]\nid = \"n1\"\nstore = \"127.0.0.1:{other_store}\"\nmesh = \"127.0.0.1:{other_mesh}\"\n\
         [[link]]\nlisten = \"127.0.0.1:{link}\"\nto = \"store\"\n[mesh]\nlisten = \"127.0.0.1:{mesh}\"\n\
         [admin]\nlisten = \"127.0.0.1:{admin}\"\n[metrics]\nlisten = \"127.0.0.1:{metrics}\"\n\
         [state]\ndir = {state:?}\n"
    );
    Sidecar::start(Path::new(env!("CARGO_BIN_EXE_segue")), &config)
}

#[test]
fn a_sidecar_that_cannot_join_the_mesh_keeps_no_member_waiting() {
    let state = recorded_state();
    std::fs::write(state.path().join("mesh/mesh.redb"), "no database".repeat(1000)).unwrap();
    let [mesh] = port::free_ports().unwrap();
    let sidecar = start_at(state.path(), mesh).unwrap();
    let mut member = TcpStream::connect(("127.0.0.1", mesh)).unwrap();
    member.set_read_timeout(Some(JOIN_TIME_MAX)).unwrap();
    assert_eq!(member.read(&mut [0]).ok(), Some(0), "{}", sidecar.log_text());
    assert!(sidecar.log_text().contains("can't join the mesh"), "{}", sidecar.log_text());
}

/// If the sidecar lost track of the pinned release, old servers could receive data that they can't read.
#[test]
fn a_damaged_file_is_named_with_its_remedy_and_only_that_of_the_pinned_release_stops_the_links() {
    for damage in DAMAGES {
        let state = recorded_state();
        let pin = state.path().join("spoken.json");
        damage_file(&pin, damage).unwrap();
        let refused = format!("{:#}", start(state.path()).unwrap_err());
        assert!(
            refused.contains("spoken.json") && refused.contains("remove that file if no upgrade runs"),
            "{refused}"
        );

        damage_all(state.path(), damage).unwrap();
        std::fs::remove_file(pin).unwrap();
        let sidecar = start(state.path()).unwrap();
        let log = || sidecar.log_text();
        let is_told = || log().contains("mesh.redb") && log().contains("move the file away");
        // What the mesh's database can repair is used.
        let joined = wait_for(JOIN_TIME_MAX, || Ok((sidecar.upgrade().is_ok() || is_told()).then_some(())));
        assert!(joined.unwrap().is_some(), "{}", log());
    }
}
