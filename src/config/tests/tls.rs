use std::fs;

use segue_base::tls::AuthClients;
use segue_lab::test_ca::TestCa;
use tempfile::TempDir;

use super::*;

const FILE: &str = include_str!("../../../config/examples/tls.toml");

/// Creates a temporary directory with the files that the example config refers to.
fn directory() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let files = TestCa::new("the lab").unwrap();
    let files = (files.issue("segue").unwrap(), files);
    for (from, to) in
        [(&files.0.certificate, "segue.crt"), (&files.0.key, "segue.key"), (&files.0.ca, "ca.crt")]
    {
        fs::copy(from, directory.path().join(to)).unwrap();
    }
    directory
}

fn parse_in(directory: &TempDir, text: &str) -> Result<Config, ConfigError> {
    let redis = KnownProtocol {
        name: "redis",
        releases: &["redis-6.0".parse().unwrap()],
        bus_port_offset: Some(10_000),
    };
    Config::parse(&directory.path().join("segue.toml"), text, &[redis])
}

#[test]
fn the_example_loads_and_its_comments_are_the_defaults() {
    let directory = directory();
    let config = parse_in(&directory, FILE).unwrap();
    let options = config.tls.as_ref().unwrap().options();
    assert_eq!((options.auth_clients, options.verify_name), (AuthClients::Yes, false));
    assert_eq!(options.files.key, directory.path().join("segue.key"));
    assert!(config.node.tls && config.peers[0].tls && config.links[0].tls);
    let uncommented = FILE.replace("\n#tls", "\ntls").replace("\n#[", "\n[").replace("\n#auth", "\nauth");
    let uncommented = uncommented.replace("\n#verify", "\nverify");
    assert_eq!(parse_in(&directory, &uncommented).unwrap(), config);
}

#[test]
fn a_certificate_outside_its_validity_is_used_with_a_warning() {
    let (directory, other_ca) = (directory(), TestCa::new("another").unwrap());
    assert_eq!(other_warnings(&parse_in(&directory, FILE).unwrap()), [""; 0]);
    for (issued, wrong) in [
        (other_ca.issue_expired("expired"), "expired on 2001-01-01"),
        (other_ca.issue_early("early"), "not valid before 4000-01-01"),
    ] {
        let issued = issued.unwrap();
        for (from, to) in [(&issued.certificate, "segue.crt"), (&issued.key, "segue.key")] {
            fs::copy(from, directory.path().join(to)).unwrap();
        }
        let messages = other_warnings(&parse_in(&directory, FILE).unwrap());
        let place = "22: [tls] certificate_file = \"segue.crt\"";
        assert_eq!(messages, [format!("{place}: {wrong}; other TLS endpoints will refuse it: renew it")]);
    }
}

#[test]
fn each_end_may_be_without_tls() {
    let directory = directory();
    let plain = FILE.replace("#tls = true", "tls = false");
    let config = parse_in(&directory, &plain).unwrap();
    assert!(!config.node.tls && !config.peers[0].tls && !config.links[0].tls);
    assert_refused(
        &changed("id = \"n2\"", "id = \"n2\"\ntls = true"),
        &[
            "segue.toml:9: [[peer]] tls = true: there is no table [tls]; add it, with certificate_file, key_file and ca_file",
        ],
    );
}

#[test]
fn unusable_files_are_named() {
    let refused = |directory: &TempDir, text: &str, message: &str| {
        let error = parse_in(directory, text).expect_err("the config was accepted").to_string();
        assert!(error.contains(message), "{error}");
        assert!(!error.contains("BEGIN"), "the file's content is shown: {error}");
    };
    let directory = directory();
    refused(&directory, &FILE.replace("\"ca.crt\"", "\"none.crt\""), "none.crt: No such file or directory");
    refused(&directory, &FILE.replace("\"segue.key\"", "\"ca.crt\""), "no private key is in it");
    refused(&directory, &FILE.replace("\"segue.crt\"", "\"segue.key\""), "no certificate is in it");
    refused(&directory, &FILE.replace("ca_file =", "#ca_file ="), "the key \"ca_file\" is missing");
    refused(
        &directory,
        &FILE.replace("#auth_clients = \"yes\"", "auth_clients = \"maybe\""),
        "expected \"yes\", \"no\"",
    );
    let other = TestCa::new("another").unwrap();
    fs::copy(other.issue("segue").unwrap().key, directory.path().join("segue.key")).unwrap();
    refused(&directory, FILE, ":23: [tls] key_file = \"segue.key\": cannot use ");
    refused(&directory, FILE, "it is not the key of the certificate in certificate_file");
    let passphrase = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
    fs::write(directory.path().join("segue.key"), passphrase).unwrap();
    refused(&directory, FILE, "the key has a passphrase; expected one without");
}
