//! Tests the files that `segue deploy` left on the operator's machine and on a host. The host helper's record is tested in its own
//! module.

use std::{fs, path::Path, process::Command};

use segue_lab::test_ca::TestCa;
use segue_ops::deploy::{Destination, Inventory};

use crate::{samples, sidecars::SEGUE};

#[test]
fn a_remembered_cluster_is_read_and_would_be_written_alike() {
    let cluster = Inventory(samples::folder("format-9")).get(Some("deployed")).unwrap();
    let third = Destination { host: "db3".to_owned(), user: Some("admin".to_owned()), jump: None };
    let host = cluster.select(Some("n3")).unwrap()[0];
    assert_eq!((&host.ssh, &*host.address, host.admin_port), (&third, "10.77.0.3", 9901));
    let recorded = samples::json("format-9", "deployed/cluster.json");
    assert_eq!(crate::outline::missing(&recorded, &serde_json::json!(cluster)), [""; 0]);
}

#[test]
fn a_deployed_config_stays_valid_and_gets_a_warning_with_the_fix() {
    let (authority, directory) = (TestCa::new("the CA").unwrap(), tempfile::tempdir().unwrap());
    let keys = authority.issue("n2").unwrap();
    let config = samples::folder("format-9").join("deployed/segue.toml");
    let files: [(&Path, _); 4] = [
        (&keys.certificate, "mesh.crt"),
        (&keys.key, "mesh.key"),
        (&keys.ca, "mesh-ca.crt"),
        (&config, "segue.toml"),
    ];
    for (file, name) in files {
        fs::copy(file, directory.path().join(name)).unwrap();
    }
    let output = Command::new(SEGUE)
        .args(["check", "--config", "segue.toml"])
        .current_dir(&directory)
        .output()
        .unwrap();
    let warnings = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && warnings.contains("run segue deploy again"), "{warnings}");
}
