//! Tests `segue pods` on a real server, with a `kubectl` that lists one pod and runs its commands on this machine.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    command, port,
    server::{Options, Server},
    stores::Store,
    test_ca::TestCa,
};
use serde_json::{Value, json};
use tempfile::TempDir;

const KUBECTL: &str = r#"#!/bin/sh
cd "${0%/*}" || exit 1
case "$1 $2" in
"get pods") exec cat pods.json ;;
get*) echo '{"items": []}' ;;
exec*)
    while [ "$1" != -- ]; do shift; done
    shift
    if [ "$1" = /segue/segue ]; then shift 4; set -- "$SEGUE" describe-pod --config segue.toml "$@"; fi
    exec env $(cat variables) "$@" ;;
*) exit 1 ;;
esac"#;

struct Namespace(TempDir);

impl Namespace {
    fn new(spec: &Value, variables: &str) -> Result<Self> {
        let namespace = Self(tempfile::tempdir()?);
        let status = json!({ "containerStatuses": [{ "name": "redis", "state": { "running": {} } }] });
        let pod = json!({ "kind": "Pod", "metadata": { "name": "redis-0" }, "spec": spec, "status": status });
        for (name, text) in [
            ("pods.json", &*json!({ "items": [pod] }).to_string()),
            ("variables", variables),
            ("kubectl", KUBECTL),
        ] {
            namespace.write(name, text)?;
        }
        fs::set_permissions(namespace.0.path().join("kubectl"), fs::Permissions::from_mode(0o755))?;
        Ok(namespace)
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.0.path().join(name), text)?)
    }

    fn survey(&self, flags: &[&str]) -> Result<Value> {
        let server = Store::want("redis-7.0")?.server;
        let path = [
            self.0.path(),
            server.parent().context("no directory")?,
            Path::new("/usr/bin"),
            Path::new("/bin"),
        ];
        let mut pods = Command::new(env!("CARGO_BIN_EXE_segue"));
        pods.env("PATH", std::env::join_paths(path)?).env("SEGUE", env!("CARGO_BIN_EXE_segue"));
        let output = pods.args(["pods", "--json"]).args(flags).output()?;
        serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))
    }
}

fn container(port: u16, arguments: &[&str]) -> Value {
    json!({ "name": "redis", "image": "redis:8.0", "args": arguments, "ports": [{ "containerPort": port }] })
}

#[test]
fn without_a_sidecar_a_server_is_queried_with_the_login_and_files_that_one_would_find() -> Result<()> {
    let (ca, tls_port) = (TestCa::new("ca")?, port::free()?);
    let mut options = Options::new().arguments(&["--tls-port", &tls_port.to_string()]);
    options.arguments.extend(ca.issue("server")?.store_arguments());
    let server = Server::start(&Store::want("redis-7.0")?, options.clone())?;
    command!("CONFIG", "SET", "requirepass", "secret").exec(&mut server.client()?)?;
    let tls: Vec<_> = options.arguments.iter().map(String::as_str).collect();
    for (port, arguments, variables) in [
        (server.port(), &[][..], "SEGUE_PASSWORD=secret"),
        (server.port(), &[], "REDIS_PASSWORD=outdated AUTH_FILE=password"),
        (server.port(), &["--requirepass", "$(OWN)"], "OWN=secret"),
        (server.port(), &["redis.conf"], ""),
        (tls_port, &tls, "REDIS_PASSWORD=secret"),
    ] {
        let namespace = Namespace::new(&json!({ "containers": [container(port, arguments)] }), variables)?;
        namespace.write("password", "secret\n")?;
        namespace.write("redis.conf", "# requirepass other\nrequirepass secret\n")?;
        let survey = namespace.survey(&[])?;
        ensure!(survey["servers"][0]["state"]["role"] == "master", "{arguments:?} {variables}: {survey}");
    }
    Ok(())
}
