//! Changes through the admin API of a real sidecar, by clients with and without the right to make them.

use std::{fs, path::Path, process::Command};

use segue_lab::{port, sidecar::Sidecar, test_ca::TestCa};

/// Changes the translation. Returns the error message if that is refused.
fn change(arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(env!("CARGO_BIN_EXE_segue"))
        .args(["translate", "auto", "--loss", "degrade"])
        .args(arguments)
        .output()
        .unwrap();
    if output.status.success() { Ok(()) } else { Err(String::from_utf8(output.stderr).unwrap()) }
}

/// Returns the lines of `[admin]` for TLS.
fn keys(authority: &TestCa, name: &str) -> String {
    authority.issue(name).unwrap().sidecar_table().replace("[tls]\n", "")
}

fn write(folder: &Path, name: &str, text: &str) -> String {
    let file = folder.join(name);
    fs::write(&file, text).unwrap();
    file.to_str().unwrap().to_owned()
}

#[test]
fn a_change_needs_the_socket_a_token_or_a_certificate_where_one_is_set() {
    let (authority, other, folder) =
        (TestCa::new("operators").unwrap(), TestCa::new("others").unwrap(), tempfile::tempdir().unwrap());
    let [store, link, listen, metrics] = port::free_ports().unwrap();
    let address = format!("127.0.0.1:{listen}");
    let token = write(folder.path(), "token", "secret\n");
    let wrong = write(folder.path(), "wrong", "secre");
    let config = format!(
        "[admin]\nlisten = \"{address}\"\ntoken_file = {token:?}\n{}\n\
         [metrics]\nlisten = \"127.0.0.1:{metrics}\"\n\
         [node]\nid = \"n1\"\nprotocol = \"passthrough\"\nstore = \"127.0.0.1:{store}\"\n\
         [[link]]\nlisten = \"127.0.0.1:{link}\"\nto = \"store\"\n",
        keys(&authority, "n1")
    );
    let sidecar = Sidecar::start(Path::new(env!("CARGO_BIN_EXE_segue")), &config).unwrap();
    let own_config = sidecar.folder().join("segue.toml");
    let socket = sidecar.folder().join("segue-state/admin.sock");

    // Without TLS and a token, everyone can still read.
    assert_eq!(sidecar.status().unwrap()["node"]["id"], "n1");
    let refused = change(&["--admin", &address]).unwrap_err();
    assert!(refused.contains("a change needs the sidecar's Unix socket"), "{refused}");
    assert!(refused.contains(&format!("--admin {}", socket.display())), "{refused}");
    let refused = change(&["--admin", &address, "--token-file", &wrong]).unwrap_err();
    assert!(refused.contains("it has rejected this token"), "{refused}");
    let wrapped = write(folder.path(), "wrapped", "sec\nret\n");
    let refused = change(&["--admin", &address, "--token-file", &wrapped]).unwrap_err();
    assert!(refused.contains("the token can't be sent"), "{refused}");
    change(&["--admin", &address, "--token-file", &token]).unwrap();
    change(&["--admin", socket.to_str().unwrap()]).unwrap();
    change(&["--config", own_config.to_str().unwrap()]).unwrap();

    let remote = |authority: &TestCa, name: &str| {
        write(
            folder.path(),
            name,
            &format!("[admin]\nlisten = \"{address}\"\n{}", keys(authority, "operator")),
        )
    };
    change(&["--config", &remote(&authority, "right.toml")]).unwrap();
    change(&["--config", &remote(&other, "wrong.toml")]).unwrap_err();
}
