//! Tests a sidecar whose protocol is defined by a description file. It links the two mutually incompatible releases of `blockd`.

use std::{collections::BTreeMap, fs, net::SocketAddr, path::Path, process::Command, time::Duration};

use segue_lab::{
    blockd::{Block, Master, Release, Replica, USUAL_PRIORITY},
    child::wait_for,
    port,
    sidecar::Sidecar,
    workspace,
};

const WAIT_MAX: Duration = Duration::from_secs(60);

/// Starts a replica's sidecar, with `tables` appended to its config and the description file next to the config. Returns the
/// sidecar and the address that masters connect to.
fn start_beside(replica: &Replica, tables: &str) -> (Sidecar, SocketAddr) {
    let [link, admin, metrics] = port::free_ports().unwrap();
    let config = format!(
        r#"[node]
id = "n1"
protocol = "store.ksy"
store = "{}"
release = "{}"
[[link]]
listen = "127.0.0.1:{link}"
to = "store"
[admin]
listen = "127.0.0.1:{admin}"
[metrics]
listen = "127.0.0.1:{metrics}"
{tables}
"#,
        replica.address(),
        replica.release().name(),
    );
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("segue.toml"), config).unwrap();
    let description = workspace().join("translators/described/blockd.ksy");
    fs::copy(description, folder.path().join("store.ksy")).unwrap();
    let sidecar = Sidecar::start_from(Path::new(env!("CARGO_BIN_EXE_segue")), folder.path()).unwrap();
    (sidecar, SocketAddr::from(([127, 0, 0, 1], link)))
}

/// Attaches the replica to `master` through the sidecar at `address`.
fn add(master: &mut Master, address: SocketAddr, sidecar: &Sidecar) {
    if let Err(error) = master.add(address) {
        panic!("{error:#}\n{}", sidecar.log_text());
    }
}

#[test]
fn a_master_sends_its_blocks_to_replicas_of_both_releases() {
    for [own, other] in [[Release::V1, Release::V2], [Release::V2, Release::V1]] {
        let [same, differs] = [own, other].map(|release| Replica::start(release).unwrap());
        let mut master = Master::new(own).unwrap();
        let refused = master.add(differs.address()).unwrap_err().to_string();
        assert!(refused.contains(&format!("is no {}", own.name())), "{refused}");

        let (sidecar, address) = start_beside(&differs, "");
        master.add(same.address()).unwrap();
        add(&mut master, address, &sidecar);
        master.write(4096, USUAL_PRIORITY, &[b"one", b"two"]).unwrap();
        master.flush().unwrap();
        let block = |data: &[u8]| Block { priority: USUAL_PRIORITY, data: data.to_vec() };
        let stored = BTreeMap::from([(4096, block(b"one")), (4099, block(b"two"))]);
        assert_eq!([same.blocks(), differs.blocks()], [stored.clone(), stored]);
        assert_eq!(master.read(4097, 7).unwrap(), [[b"two".to_vec()], [b"two".to_vec()]]);

        // Only a replica of 2.0 tells when it has written.
        let lost =
            sidecar.metric("segue_losses_total{grade=\"bookkeeping\",kind=\"time-of-write\"}").unwrap();
        assert_eq!(lost, (other == Release::V2).then_some(1.0));
        let translated = sidecar.metric("segue_messages_translated_total{rule=\"write\"}").unwrap();
        assert_eq!(translated, Some(1.0));
    }
}

#[test]
fn losses_are_counted_and_unknown_messages_are_refused() {
    let replica = Replica::start(Release::V1).unwrap();
    let (sidecar, address) = start_beside(&replica, "[translation]\nloss = \"degrade\"");
    let mut master = Master::new(Release::V2).unwrap();
    add(&mut master, address, &sidecar);
    master.write(0, USUAL_PRIORITY + 1, &[b"urgent"]).unwrap();
    assert_eq!(replica.blocks()[&0].data, b"urgent");
    let lost = sidecar.metric("segue_losses_total{grade=\"data\",kind=\"priority\"}").unwrap();
    assert_eq!(lost, Some(1.0));
    let config = sidecar.folder().join("segue.toml");
    let mut losses = Command::new(env!("CARGO_BIN_EXE_segue"));
    let printed = losses.args(["losses", "--config"]).arg(config).output().unwrap();
    let text = String::from_utf8_lossy(&printed.stdout).into_owned();
    let is_listed = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        words.starts_with(&["priority", "data"]) && words.ends_with(&["1"])
    };
    assert!(printed.status.success() && text.lines().any(is_listed), "{printed:?}");

    assert!(master.ask(99, b"whatever").is_err());
    let refusal = wait_for(WAIT_MAX, || {
        let status = sidecar.status()?;
        Ok(status["refusals"].as_array().and_then(|refusals| refusals.first().cloned()))
    });
    let refusal = refusal.unwrap().expect("no link was refused");
    assert_eq!(refusal["reason"], "undescribed", "{refusal:#}");
    assert!(refusal["detail"].as_str().unwrap().contains("the value 99 of `kind`"), "{refusal:#}");
    assert_eq!(sidecar.metric("segue_refusals_total{reason=\"undescribed\"}").unwrap(), Some(1.0));
}

/// An unlisted master release is treated as the nearest older release.
#[test]
fn a_store_keeps_its_link_if_the_description_does_not_list_its_release() {
    let replica = Replica::start(Release::V1).unwrap();
    for release in ["blockd-2.1", "blockd-2.0.7"] {
        let master = format!(
            "[[peer]]\nid = \"n2\"\nstore = \"127.0.0.1:{}\"\nrelease = \"{release}\"",
            port::free().unwrap()
        );
        let (sidecar, address) = start_beside(&replica, &master);
        let mut master = Master::new(Release::V2).unwrap();
        add(&mut master, address, &sidecar);
        master.flush().unwrap();
    }
}
