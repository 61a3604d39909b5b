//! Checks that the hand-written `docs/security.md` lists the ports and secret files that the code uses.

use std::fs;

use segue_config::{
    ADMIN_DEFAULT, METRICS_DEFAULT,
    intercept::{INBOUND_LISTEN_PORT_DEFAULT, OUTBOUND_LISTEN_PORT_DEFAULT},
};
use segue_hosts::helper::ROOT_STATE_DIR;
use segue_ops::init::{Instance, SECRET_FILES, USUAL};

use super::path;

#[test]
fn every_port_and_secret_is_listed() {
    let ports = [
        USUAL.mesh,
        USUAL.link,
        USUAL.bus_link,
        ADMIN_DEFAULT.port(),
        METRICS_DEFAULT.port(),
        INBOUND_LISTEN_PORT_DEFAULT,
        OUTBOUND_LISTEN_PORT_DEFAULT,
    ];
    let sidecar = Instance::default();
    let secrets = SECRET_FILES.iter().filter(|file| !file.ends_with(".crt"));
    let mut expected = vec![sidecar.state_dir(), ROOT_STATE_DIR.to_owned()];
    expected.extend(ports.map(|port| port.to_string()));
    expected.extend(secrets.map(|file| format!("{}/{file}", sidecar.directory())));

    let page = fs::read_to_string(path("docs/security.md")).unwrap();
    for item in expected {
        assert!(page.contains(&item), "docs/security.md lacks {item}");
    }
}
