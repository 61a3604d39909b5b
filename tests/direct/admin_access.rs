//! Tests changes made through a real sidecar's admin API, by authorized and unauthorized clients.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::{TcpListener, TcpStream},
    path::Path,
    process::Command,
    sync::mpsc,
    thread,
};

use segue_lab::{port, sidecar::Sidecar, test_ca::TestCa};

/// Runs `segue translate` to change the translation settings. Returns the error message if the change is refused.
fn change(arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(env!("CARGO_BIN_EXE_segue"))
        .args(["translate", "auto", "--loss", "degrade"])
        .args(arguments)
        .output()
        .unwrap();
    if output.status.success() { Ok(()) } else { Err(String::from_utf8(output.stderr).unwrap()) }
}

/// Returns the TLS settings for the `[admin]` table.
fn keys(authority: &TestCa, name: &str) -> String {
    authority.issue(name).unwrap().sidecar_table().replace("[tls]\n", "")
}

fn write(folder: &Path, name: &str, text: &str) -> String {
    let file = folder.join(name);
    fs::write(&file, text).unwrap();
    file.to_str().unwrap().to_owned()
}

/// Starts a sidecar with extra lines in its `[admin]` table.
fn start(listen: u16, admin: &str) -> Sidecar {
    let [store, link, metrics] = port::free_ports().unwrap();
    let config = format!(
        "[admin]\nlisten = \"127.0.0.1:{listen}\"\n{admin}\n\
         [metrics]\nlisten = \"127.0.0.1:{metrics}\"\n\
         [node]\nid = \"n1\"\nprotocol = \"passthrough\"\nstore = \"127.0.0.1:{store}\"\n\
         [[link]]\nlisten = \"127.0.0.1:{link}\"\nto = \"store\"\n"
    );
    Sidecar::start(Path::new(env!("CARGO_BIN_EXE_segue")), &config).unwrap()
}

/// Requests a change from a fake admin API that answers every request with `response`. Returns the `Authorization` headers that the
/// fake received.
fn collected_by_impostor(token_file: &str, response: &'static str) -> Vec<String> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (collect, collected) = mpsc::channel();
    thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let head =
                BufReader::new(&stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty());
            for line in head.filter(|line| line.starts_with("authorization: ")) {
                collect.send(line).unwrap();
            }
            stream.write_all(response.as_bytes()).unwrap();
        }
    });
    change(&["--admin", &address, "--token-file", token_file]).unwrap_err();
    collected.try_iter().collect()
}

#[test]
fn another_program_on_the_port_learns_nothing_that_the_sidecar_accepts() {
    let folder = tempfile::tempdir().unwrap();
    let token = segue_ops::token::generate().unwrap();
    let token_file = write(folder.path(), "token", token.reveal());
    assert!(collected_by_impostor(&token_file, "HTTP/1.1 404 Not Found\r\n\r\n").is_empty());
    let collected = collected_by_impostor(&token_file, "HTTP/1.1 200 OK\r\n\r\n{\"challenge\":\"mine\"}");
    assert!(!collected.is_empty() && !collected.concat().contains(token.reveal()), "{collected:?}");

    let [listen] = port::free_ports().unwrap();
    let _sidecar = start(listen, &format!("token_file = {token_file:?}"));
    let status_of_change = |header: &str| {
        let mut stream = TcpStream::connect(("127.0.0.1", listen)).unwrap();
        write!(stream, "PUT /v1/config/reload HTTP/1.1\r\n{header}\r\n\r\n").unwrap();
        BufReader::new(stream).lines().next().unwrap().unwrap()
    };
    assert_eq!(status_of_change(&collected[0]), "HTTP/1.1 401 Unauthorized");
    assert_eq!(status_of_change(&format!("authorization: Bearer {}", token.reveal())), "HTTP/1.1 200 OK");
    change(&["--admin", &format!("127.0.0.1:{listen}"), "--token-file", &token_file]).unwrap();
}

#[test]
fn a_change_needs_the_socket_a_token_or_a_certificate_where_one_is_set() {
    let (authority, other, folder) =
        (TestCa::new("operators").unwrap(), TestCa::new("others").unwrap(), tempfile::tempdir().unwrap());
    let [listen] = port::free_ports().unwrap();
    let address = format!("127.0.0.1:{listen}");
    let token = write(folder.path(), "token", "secret\n");
    let wrong = write(folder.path(), "wrong", "secre");
    let sidecar = start(listen, &format!("token_file = {token:?}\n{}", keys(&authority, "n1")));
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
