//! Tests `segue pods` on a real server, with a `kubectl` that lists one pod and runs its commands on this machine.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::{ChildProcess, wait_for},
    client, command, port,
    server::{Options, START_TIME_MAX, Server},
    stores::Store,
    test_ca::TestCa,
};
use serde_json::{Value, json};
use tempfile::TempDir;

const SEGUE: &str = env!("CARGO_BIN_EXE_segue");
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

    /// Lists a pod with a sidecar, whose server keeps its files in `dir`.
    fn with_sidecar(port: u16, dir: &Path) -> Result<Self> {
        let mut own = container(port, &[]);
        own["volumeMounts"] = json!([{ "name": "data", "mountPath": "/data" }]);
        let namespace =
            Self::new(&json!({ "initContainers": [{ "name": "segue" }], "containers": [own] }), "")?;
        let config = format!(
            "node = {{ id = 'a', protocol = 'redis', store = '127.0.0.1:{port}' }}\nstate = {{ dir = '.' }}\n\
             admin = {{ listen = '127.0.0.1:{}' }}\nlink = [{{ listen = '127.0.0.1:{}', to = 'store' }}]",
            port::free()?,
            port::free()?
        );
        namespace.write("segue.toml", &config)?;
        namespace.write("prepared-dir", &dir.to_string_lossy())?;
        Ok(namespace)
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.0.path().join(name), text)?)
    }

    fn survey(&self, mut pods: Command, flags: &[&str]) -> Result<Value> {
        let server = Store::want("redis-7.0")?.server;
        let path = [
            self.0.path(),
            server.parent().context("no directory")?,
            Path::new("/usr/bin"),
            Path::new("/bin"),
        ];
        pods.env("PATH", std::env::join_paths(path)?).env("SEGUE", SEGUE);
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
        let survey = namespace.survey(Command::new(SEGUE), &[])?;
        ensure!(survey["servers"][0]["state"]["role"] == "master", "{arguments:?} {variables}: {survey}");
    }
    Ok(())
}

#[test]
fn a_server_that_does_not_answer_is_a_problem_unless_that_is_waived() -> Result<()> {
    let namespace = Namespace::new(&json!({ "containers": [container(port::free()?, &[])] }), "")?;
    let survey = namespace.survey(Command::new(SEGUE), &[])?;
    ensure!(survey["ok"] == false && has_problem(&survey, "unchecked"), "{survey}");
    ensure!(namespace.survey(Command::new(SEGUE), &["--allow-unchecked"])?["ok"] == true);
    Ok(())
}

fn has_problem(survey: &Value, kind: &str) -> bool {
    survey["problems"].as_array().into_iter().flatten().any(|problem| problem["kind"] == kind)
}

#[test]
fn a_lack_of_room_is_predicted_exactly_if_prepare_refuses_for_it() -> Result<()> {
    // Four values take 1 % of the volume. None is saved before the survey.
    for (values, is_lossy, is_refused) in
        [(60, true, false), (160, false, false), (160, true, true), (190, false, true)]
    {
        let (dir, port) = (tempfile::tempdir()?, port::free()?);
        let start = r#"mount -t tmpfs -o size=4m volume "$1" && exec "$0" --dir "$1" --port "$2" --bind 127.0.0.1 \
            --rdbcompression no --repl-diskless-sync-delay 0 >/dev/null"#;
        let mut shell = Command::new("unshare");
        shell.args(["--mount", "sh", "-c", start]).arg(Store::want("redis-8.0")?.server);
        let server = ChildProcess::spawn(shell.arg(dir.path()).arg(port.to_string()))?;
        let segue = || {
            let mut segue = Command::new("nsenter");
            segue.args(["--mount", "--target", &server.pid().to_string(), SEGUE]);
            segue
        };
        let mut client = wait_for(START_TIME_MAX, || Ok(client::connect(port).ok()))?.context("no server")?;
        let fill = format!("for n = 1, {values} do redis.call('set', n, string.rep('x', 10470)) end");
        command!("EVAL", fill, 0).exec(&mut client)?;
        if is_lossy {
            command!("HSETEX", "cart", "EX", 9999, "FIELDS", 1, "f", "v").exec(&mut client)?;
        }

        let survey = Namespace::with_sidecar(port, dir.path())?.survey(segue(), &["--to", "redis-7.0"])?;
        ensure!(
            has_problem(&survey, "space") == is_refused && has_problem(&survey, "loss") == is_lossy,
            "{values}: {survey}"
        );
        ensure!(!has_problem(&survey, "unchecked"), "{survey}");
        let is_idle = || {
            Ok(command!("INFO")
                .query::<String>(&mut client)?
                .contains("rdb_bgsave_in_progress:0")
                .then_some(()))
        };
        wait_for(START_TIME_MAX, is_idle)?.context("the survey's snapshot doesn't finish")?;
        command!("SAVE").exec(&mut client)?;
        let mut prepare = segue();
        prepare.arg("prepare").arg(dir.path()).args(["--loss", "degrade", "--program"]);
        let output = prepare.arg(Store::want("redis-7.0")?.server).output()?;
        ensure!(output.status.success() != is_refused, "{values}: {output:?}");
        ensure!(
            !is_refused || prepare.env("SEGUE_ROOM_CHECK", "off").status()?.success(),
            "the override fails"
        );
    }
    Ok(())
}

#[test]
fn a_directory_that_cannot_be_confirmed_is_a_problem_unless_that_is_waived() -> Result<()> {
    let options =
        Options::new().arguments(&["--rename-command", "CONFIG", "", "--repl-diskless-sync-delay", "0"]);
    let (server, elsewhere) = (Server::start(&Store::want("redis-8.0")?, options)?, tempfile::tempdir()?);
    let namespace = Namespace::with_sidecar(server.port(), elsewhere.path())?;
    let survey = namespace.survey(Command::new(SEGUE), &["--to", "redis-7.0"])?;
    ensure!(has_problem(&survey, "unchecked") && survey.to_string().contains("segue/data-dir"), "{survey}");
    let survey = namespace.survey(Command::new(SEGUE), &["--to", "redis-7.0", "--allow-unchecked"])?;
    ensure!(survey["ok"] == true && survey["assessment"]["answer"] == "unknown", "{survey}");
    Ok(())
}
