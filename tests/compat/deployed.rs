//! Tests the files that `segue deploy` left on the operator's machine and on a host. The host helper's record is tested in its own
//! module.

use std::{fs, net::IpAddr, os::unix::fs::PermissionsExt, path::Path, process::Command};

use segue_config::Config;
use segue_core::Protocol;
use segue_intercept::{fixed_address, replicas};
use segue_lab::test_ca::TestCa;
use segue_ops::deploy::{Destination, Inventory};
use tempfile::TempDir;

use crate::{samples, sidecars::SEGUE};

#[test]
fn a_remembered_cluster_is_read_and_would_be_written_alike() {
    for format in ["format-9", "format-10", "format-11", "format-12"] {
        let cluster = Inventory(samples::folder(format)).get(Some("deployed")).unwrap();
        let third = Destination { host: "db3".to_owned(), user: Some("admin".to_owned()), jump: None };
        let host = cluster.select(Some("n3")).unwrap()[0];
        assert_eq!((&host.ssh, &*host.address, host.admin_port), (&third, "10.77.0.3", 9901));
        let recorded = samples::json(format, "deployed/cluster.json");
        assert_eq!(crate::outline::missing(&recorded, &serde_json::json!(cluster)), [""; 0]);
    }
}

/// Returns a directory with the recorded config, and the secrets that it refers to.
fn config_directory(format: &str) -> TempDir {
    let (authority, directory) = (TestCa::new("the CA").unwrap(), tempfile::tempdir().unwrap());
    let keys = authority.issue("n2").unwrap();
    let config = samples::folder(format).join("deployed/segue.toml");
    let files: [(&Path, _); 4] = [
        (&keys.certificate, "mesh.crt"),
        (&keys.key, "mesh.key"),
        (&keys.ca, "mesh-ca.crt"),
        (&config, "segue.toml"),
    ];
    for (file, name) in files {
        fs::copy(file, directory.path().join(name)).unwrap();
    }
    let token = directory.path().join("admin.token");
    fs::write(&token, "secret\n").unwrap();
    fs::set_permissions(token, fs::Permissions::from_mode(0o600)).unwrap();
    directory
}

/// Checks that the recorded config is accepted, and returns the warnings.
fn check_config(format: &str) -> String {
    let directory = config_directory(format);
    let output = Command::new(SEGUE)
        .args(["check", "--config", "segue.toml"])
        .current_dir(&directory)
        .output()
        .unwrap();
    let warnings = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{warnings}");
    warnings
}

#[test]
fn a_deployed_config_stays_valid_and_gets_a_warning_with_the_fix() {
    let warnings = check_config("format-9");
    assert!(warnings.contains("run segue deploy again"), "{warnings}");
}

#[test]
fn a_deployed_config_with_a_token_gets_no_warning() {
    for format in ["format-10", "format-11", "format-12"] {
        assert_eq!(check_config(format), "", "{format}");
    }
}

/// Returns the recorded config, with one of the sample directories as its state directory.
fn config_with_state(format: &str, state: &str) -> Config {
    let directory = config_directory(format);
    let redis: &dyn Protocol = &segue_redis::Redis;
    let mut config = Config::load(&directory.path().join("segue.toml"), &[redis.into()]).unwrap();
    config.state.dir = samples::folder(format).join(state);
    config
}

#[test]
fn the_ports_of_the_fixed_address_are_read() {
    let ports = fixed_address::ports(&config_with_state("format-11", "written"));
    let recorded: serde_json::Value = samples::json("format-11", "written/fixed-address/ports.json");
    assert_eq!(serde_json::json!(ports), recorded);
}

#[test]
fn the_addresses_that_the_rules_remember_are_read() {
    let config = config_with_state("format-10", "rules");
    assert_eq!(fixed_address::addresses(&config), ["10.77.0.2:6379".parse().unwrap()]);
    assert_eq!(replicas::remembered(&config), [IpAddr::from([10, 77, 0, 9])]);
}
