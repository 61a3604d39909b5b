//! Tests `segue rehearse`, in which a server of an older release temporarily replicates from a live server.

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    process::{Child, Command, Output, Stdio},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use segue_lab::{
    child::wait_for,
    command,
    data::{self, Newer},
    load::{self, Load},
    port,
    sentinel::{self, Sentinel},
    server::{Options, Server},
    sidecar::Config,
    stores::Store,
    test_ca::TestCa,
};
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    cluster::SYNC_TIME_MAX,
    nodes,
    upgrade::lab::{Lab, Plan},
};

const OLDER: &str = "redis-6.0";

/// A node that runs the new release, and the directory where its rehearsals keep their files.
struct Node {
    live: Server,
    folder: TempDir,
    config: PathBuf,
    /// Value of `--reference`. Without it, the command tries the live server's binary, which may need libraries from its own
    /// directory.
    reference: Option<String>,
}

impl Node {
    fn new(live: Server, tables: &str) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let config = folder.path().join("segue.toml");
        let text = format!(
            "[[link]]\nlisten = \"127.0.0.1:7401\"\nto = \"store\"\n{tables}\n\
             [node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"{}\"\n",
            live.address()
        );
        fs::write(&config, text)?;
        fs::create_dir(folder.path().join("segue-state"))?;
        fs::create_dir(folder.path().join("temporary"))?;
        Ok(Self { live, folder, config, reference: None })
    }

    fn command(&self, scratch: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_segue"));
        command.args(["rehearse", "--json", "--to", OLDER, "--scratch", scratch, "--dir"]);
        command.arg(self.temporary()).arg("--config").arg(&self.config);
        if let Some(reference) = &self.reference {
            command.arg("--reference").arg(reference);
        }
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn start(&self, scratch: &str) -> Result<Child> {
        Ok(self.command(scratch).spawn()?)
    }

    fn temporary(&self) -> PathBuf {
        self.folder.path().join("temporary")
    }

    fn rehearse(&self, scratch: &str) -> Result<Output> {
        let output = self.start(scratch)?.wait_with_output()?;
        self.assert_nothing_left()?;
        Ok(output)
    }

    /// Checks that no files, processes or replicas are left behind.
    fn assert_nothing_left(&self) -> Result<()> {
        let left: Vec<_> = fs::read_dir(self.temporary())?.collect();
        ensure!(left.is_empty(), "files are left: {left:?}");
        let place = self.temporary().display().to_string();
        for process in fs::read_dir("/proc")?.flatten() {
            // A server replaces its command line, and works in the directory of its data.
            let folder = fs::read_link(process.path().join("cwd")).unwrap_or_default();
            let line = fs::read(process.path().join("cmdline")).unwrap_or_default();
            let process = format!("{} in {}", String::from_utf8_lossy(&line), folder.display());
            ensure!(!process.contains(&place), "a process is left: {process}");
        }
        let replicas = || Ok((self.replicas()? == "0").then_some(()));
        wait_for(SYNC_TIME_MAX, replicas)?.context("the live server still has a replica")
    }

    fn replicas(&self) -> Result<String> {
        Ok(self.live.info("replication")?.get("connected_slaves").unwrap_or_default().to_owned())
    }
}

/// Returns the command that runs a server of this release.
fn scratch(release: &str) -> Result<String> {
    Ok(format!("{} --port {{port}} --dir {{dir}}", Store::want(release)?.server.display()))
}

fn report(output: &Output) -> Result<Value> {
    serde_json::from_slice(&output.stdout).with_context(|| format!("no report: {}", errors(output)))
}

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Returns a server's settings as a sorted map, because `CONFIG GET` lists them in varying order.
fn settings(live: &Server) -> Result<BTreeMap<String, String>> {
    Ok(command!("CONFIG", "GET", "*").query(&mut live.client()?)?)
}

#[test]
fn a_copy_that_exceeds_the_limit_of_the_control_group_is_refused() -> Result<()> {
    let node = Node::new(Server::start(&Store::want("redis-8.0")?, Options::new())?, "")?;
    command!("SETRANGE", "large", 8 << 20, "x").exec(&mut node.live.client()?)?;
    // Only this command sees the limit, in either version of the hierarchy. Mounting needs root.
    let limit = r#"cd /sys/fs && mount -t tmpfs limit cgroup && mkdir cgroup/memory &&
        echo 4194304 | tee cgroup/memory.max >cgroup/memory/memory.limit_in_bytes && exec "$@""#;
    let rehearse = node.command(&scratch(OLDER)?);
    let mut limited = Command::new("unshare");
    limited.args(["--mount", "sh", "-c", limit, "sh"]).arg(rehearse.get_program());
    let output = limited.args(rehearse.get_args()).output()?;
    ensure!(!output.status.success() && errors(&output).contains("4.00 MiB are available"), "{output:?}");
    node.assert_nothing_left()
}

#[test]
fn what_6_0_would_lack_of_a_live_8_0_is_reported() -> Result<()> {
    let live = Server::start(&Store::want("redis-8.0")?, Options::new())?;
    let mut client = live.client()?;
    data::fill_core(&mut client, 1)?;
    for newer in [Newer::FieldTtls, Newer::VectorSets] {
        data::fill_newer(&mut client, newer)?;
    }
    let node = Node::new(live, "")?;
    let before = settings(&node.live)?;
    let writes =
        Load::start(node.live.port(), load::Options { rate_per_s: Some(500), ..Default::default() })?;
    let output = node.rehearse(&scratch(OLDER)?)?;
    writes.stop()?;
    ensure!(output.status.code() == Some(1), "{}: {}", output.status, errors(&output));
    let report = report(&output)?;
    let losses = report["losses"].as_array().context("no losses")?;
    let lost: Vec<&str> = losses
        .iter()
        .filter(|loss| loss["grade"] == "data")
        .filter_map(|loss| loss["kind"].as_str())
        .collect();
    ensure!(lost == ["hash-field-ttl", "vector-set"], "{report:#}");
    ensure!(report["differences"].as_array().is_some_and(Vec::is_empty), "{report:#}");
    ensure!(report["explained"].as_u64() > Some(0) && report["keys"].as_u64() > Some(500), "{report:#}");
    let costs = [&report["snapshot_bytes"], &report["live"]["fork_us"], &report["live"]["memory_peak_bytes"]];
    ensure!(costs.iter().all(|cost| cost.as_u64() > Some(0)), "{report:#}");
    ensure!(errors(&output).contains("of memory on this host"), "{}", errors(&output));
    ensure!(settings(&node.live)? == before, "the settings of the live server have changed");
    Ok(())
}

#[test]
fn a_scratch_store_without_a_folder_of_its_own_leaves_no_data_behind() -> Result<()> {
    let node = Node::new(Server::start(&Store::want("redis-8.0")?, Options::new())?, "")?;
    command!("SET", "k", "v").exec(&mut node.live.client()?)?;
    let programs = Store::want(OLDER)?.folder.join("bin");
    let path = format!("{}:{}", programs.display(), std::env::var("PATH")?);
    let called_from = tempfile::tempdir()?;
    let output = node
        .command("redis-server --port {port}")
        .env("PATH", path)
        .current_dir(called_from.path())
        .output()?;
    ensure!(output.status.success(), "{}: {}", output.status, errors(&output));
    ensure!(report(&output)?["keys"] == 1, "{}", report(&output)?);
    node.assert_nothing_left()?;
    let written: Vec<_> = fs::read_dir(called_from.path())?.collect();
    ensure!(written.is_empty(), "the command was called where now is {written:?}");
    Ok(())
}

#[test]
fn keys_that_no_loss_explains_are_named() -> Result<()> {
    let live = Server::start(&Store::want("redis-8.0")?, Options::new())?;
    let mut client = live.client()?;
    for number in 0..4000 {
        command!("SET", format!("key:{number}"), "x".repeat(1000)).exec(&mut client)?;
    }
    let node = Node::new(live, "")?;
    // This scratch server drops keys, because it has too little memory.
    let evicts = "--maxmemory 4mb --maxmemory-policy allkeys-random --replica-ignore-maxmemory no";
    let output = node.rehearse(&format!("{} {evicts}", scratch(OLDER)?))?;
    let report = report(&output)?;
    let named = report["differences"].as_array().context("no differences")?;
    let is_named = |difference: &Value| difference["key"].as_str().is_some_and(|key| key.starts_with("key:"));
    ensure!(!named.is_empty() && named.iter().all(is_named), "{report:#}");
    ensure!(
        output.status.code() == Some(1) && report["ok"] == false && report["explained"] == 0,
        "{report:#}"
    );
    Ok(())
}

#[test]
fn all_keys_are_compared_exactly_while_clients_write() -> Result<()> {
    const TIMED: u64 = 300;
    const VECTORS: u64 = 3;
    let live = Server::start(&Store::want("redis-8.0")?, Options::new())?;
    let mut client = live.client()?;
    data::fill_core(&mut client, 1)?;
    // More losses than a sidecar keeps by name.
    for number in 0..TIMED {
        let key = format!("timed:{number}");
        command!("HSET", &key, "f", number, "g", "stays").exec(&mut client)?;
        command!("HEXPIRE", &key, 10_000, "FIELDS", 1, "f").exec(&mut client)?;
    }
    for number in 0..VECTORS {
        command!("VADD", format!("vectors:{number}"), "VALUES", 2, 1, number, "e").exec(&mut client)?;
    }
    let keys: u64 = command!("DBSIZE").query(&mut client)?;
    let mut node = Node::new(live, "")?;
    node.reference = Some(scratch("redis-8.0")?);
    let writes =
        Load::start(node.live.port(), load::Options { rate_per_s: Some(500), ..Default::default() })?;
    let output = node.rehearse(&scratch(OLDER)?)?;
    writes.stop()?;
    let report = report(&output)?;
    ensure!(report["reference"].as_str().is_some_and(|store| store.starts_with("redis 8.0.")), "{report:#}");
    ensure!(report["differences_total"] == 0 && report["unread_keys"] == 0, "{report:#}");
    ensure!(report["keys"].as_u64() >= Some(keys) && report["written_keys"].as_u64() > Some(0), "{report:#}");
    ensure!(report["explained"] == TIMED + VECTORS, "{report:#}");
    for (kind, keys) in [("hash-field-ttl", TIMED), ("vector-set", VECTORS)] {
        let losses = report["losses"].as_array().context("no losses")?;
        let loss = losses.iter().find(|loss| loss["kind"] == kind).context("a loss is missing")?;
        ensure!(loss["keys"] == keys, "{report:#}");
    }
    Ok(())
}

#[test]
fn a_single_key_that_differs_is_found() -> Result<()> {
    let live = Server::start(&Store::want("redis-8.0")?, Options::new())?;
    let mut client = live.client()?;
    for number in 0..20_000 {
        command!("SET", format!("key:{number}"), number).exec(&mut client)?;
    }
    let mut node = Node::new(live, "")?;
    node.reference = Some(scratch("redis-8.0")?);
    let mut rehearsal = node.start(&format!("{} --replica-read-only no", scratch(OLDER)?))?;
    // Writes to the scratch server again and again, from the moment when it has loaded the snapshot.
    while rehearsal.try_wait()?.is_none() {
        let _not_yet = spoil(&node, "key:777");
        thread::sleep(Duration::from_millis(5));
    }
    let output = rehearsal.wait_with_output()?;
    let report = report(&output)?;
    ensure!(report["differences"] == serde_json::json!([{ "key": "key:777", "db": 0 }]), "{report:#}");
    ensure!(output.status.code() == Some(1) && report["keys"] == 20_000, "{report:#}");
    Ok(())
}

/// Masters before 7.0 replicate relative TTLs, so a key expires slightly later on each replica down the chain.
#[test]
fn keys_that_expire_soon_make_no_difference() -> Result<()> {
    // The program of this server runs without the libraries that were fetched with it, so it is the reference by itself.
    let node = Node::new(Server::start(&Store::want("redis-6.2")?, Options::new())?, "")?;
    let mut client = node.live.client()?;
    let mut rehearsal = node.start(&scratch(OLDER)?)?;
    let mut number = 0_u64;
    while rehearsal.try_wait()?.is_none() {
        for _ in 0..10 {
            number += 1;
            command!("SET", format!("soon:{number}"), number, "PX", 1 + number * 7 % 3000)
                .exec(&mut client)?;
        }
        thread::sleep(Duration::from_millis(5));
    }
    let output = rehearsal.wait_with_output()?;
    ensure!(output.status.success(), "{}: {}", output.status, errors(&output));
    let report = report(&output)?;
    ensure!(report["written_keys"].as_u64() > Some(0), "{report:#}");
    ensure!(report["reference"].as_str().is_some_and(|store| store.starts_with("redis 6.2.")), "{report:#}");
    Ok(())
}

/// Modifies a key on the scratch server of a running rehearsal.
fn spoil(node: &Node, key: &str) -> Result<()> {
    let folder = fs::read_dir(node.temporary())?.next().context("no directory")??.path();
    let (password, config) =
        (fs::read_to_string(folder.join("data.password"))?, fs::read_to_string(folder.join("segue.toml"))?);
    let (_, peer) = config.split_once("[[peer]]").context("no scratch server")?;
    let address = peer.split('"').find(|text| text.starts_with("127.0.0.1:")).context("no address")?;
    let mut scratch = redis::Client::open(format!("redis://:{password}@{address}/"))?.get_connection()?;
    Ok(command!("SET", key, "spoiled", "XX").exec(&mut scratch)?)
}

#[test]
fn a_reference_store_that_lacks_a_command_is_refused() -> Result<()> {
    let arguments = ["--rename-command", "GETDEL", "zap"];
    let live = Server::start(&Store::want("redis-8.0")?, Options::new().arguments(&arguments))?;
    let mut node = Node::new(live, "")?;
    node.reference = Some(scratch("redis-8.0")?);
    let output = node.rehearse(&scratch(OLDER)?)?;
    ensure!(errors(&output).contains("has no command \"getdel\" like that"), "{}", errors(&output));
    node.reference = Some(format!("{} --rename-command GETDEL zap", scratch("redis-8.0")?));
    let output = node.rehearse(&scratch(OLDER)?)?;
    ensure!(output.status.success(), "{}: {}", output.status, errors(&output));
    Ok(())
}

#[test]
fn the_sidecar_of_the_node_tells_the_last_result() -> Result<()> {
    let live = Server::start(&Store::want("redis-8.0")?, Options::new())?;
    command!("SET", "k", "v").exec(&mut live.client()?)?;
    let [link, mesh] = port::free_ports()?;
    let config = Config::node("n1", live.address()).link(link, "store");
    let sidecar = config.lines("[mesh]").set("listen", format!("127.0.0.1:{mesh}")).start()?;
    wait_for(SYNC_TIME_MAX, || Ok(sidecar.upgrade().ok()))?.context("the sidecar does not join its mesh")?;
    let told = || -> Result<String> {
        let mut start = Command::new(env!("CARGO_BIN_EXE_segue"));
        start.args(["upgrade", "start", "--to", "redis-8.2", "--config"]);
        // A single node can't be upgraded, so this is refused.
        Ok(String::from_utf8(start.arg(sidecar.folder().join("segue.toml")).output()?.stdout)?)
    };
    let none = told()?;
    ensure!(none.is_empty(), "{none}");

    let node = Node {
        live,
        folder: tempfile::tempdir()?,
        config: sidecar.folder().join("segue.toml"),
        reference: None,
    };
    fs::create_dir(node.temporary())?;
    let output = node.rehearse(&scratch(OLDER)?)?;
    ensure!(output.status.success(), "{}: {}", output.status, errors(&output));
    let rehearsal = &sidecar.upgrade()?["rehearsal"];
    ensure!(
        rehearsal["release"] == OLDER && rehearsal["differences"] == 0 && rehearsal["losses"] == 0,
        "{rehearsal}"
    );
    let last = told()?;
    ensure!(last.starts_with("last rehearsal on n1, ") && last.contains("nothing is lost"), "{last}");
    Ok(())
}

#[test]
fn every_sidecar_tells_of_the_rehearsal_on_another_node() -> Result<()> {
    let lab = Lab::start(&Plan::new("redis-7.0", "redis-8.0"))?;
    let found = r#"{"at_ms":1766351000000,"release":"redis-6.0","keys":10,"differences":0,"losses":0}"#;
    fs::write(lab.nodes[1].sidecar.folder().join("segue-state/rehearsal.json"), found)?;
    let told = wait_for(SYNC_TIME_MAX, || {
        let plan = lab.upgrade(0, &["plan", "--to", "redis-8.0"])?;
        Ok(plan.is_ok_and(|plan| plan.contains("last rehearsal on n2, ")).then_some(()))
    })?;
    told.context("n1 does not know of the rehearsal on n2")
}

#[test]
fn an_unsuitable_scratch_store_is_named_and_ended() -> Result<()> {
    let node = Node::new(Server::start(&Store::want("redis-8.0")?, Options::new())?, "")?;
    let fitting = scratch(OLDER)?;
    for (command, expected) in [
        (scratch("redis-7.0")?, "the scratch server runs redis 7.0."),
        (format!("{fitting} --no-such-option 1"), "no-such-option"),
        (format!("{fitting} --requirepass of-the-test"), "omit its requirepass"),
        // The program that is waited for ends, and the server goes on.
        (format!("{fitting} --daemonize yes"), "the scratch server has ended, exit status: 0"),
        ("/nowhere/redis-server {port} {dir}".to_owned(), "cannot run /nowhere/redis-server"),
        ("redis-server --port 6379 --dir {dir}".to_owned(), "the command has no {port}"),
    ] {
        let output = node.rehearse(&command)?;
        let errors = errors(&output);
        ensure!(!output.status.success() && errors.contains(expected), "{command}: {errors}");
        ensure!(output.stdout.is_empty(), "a report of {command}");
    }
    Ok(())
}

#[test]
fn an_interrupted_rehearsal_leaves_nothing() -> Result<()> {
    // The live server lets replicas wait for their snapshot.
    let arguments = ["--repl-diskless-sync", "yes", "--repl-diskless-sync-delay", "3600"];
    let live = Server::start(&Store::want("redis-8.0")?, Options::new().arguments(&arguments))?;
    let node = Node::new(live, "")?;
    let interrupt = |signal| -> Result<Output> {
        let rehearsal = node.start(&scratch(OLDER)?)?;
        wait_for(SYNC_TIME_MAX, || Ok((node.replicas()? == "1").then_some(())))?.context("nobody follows")?;
        kill_process(Pid::from_raw(rehearsal.id().try_into()?).context("no process")?, signal)?;
        Ok(rehearsal.wait_with_output()?)
    };
    let output = interrupt(Signal::INT)?;
    ensure!(
        output.status.code() == Some(1) && errors(&output).contains("interrupted"),
        "{}",
        errors(&output)
    );
    node.assert_nothing_left()?;
    interrupt(Signal::KILL)?;
    let ended = wait_for(SYNC_TIME_MAX, || Ok(node.assert_nothing_left().ok()))?;
    ended.with_context(|| format!("a killed rehearsal leaves something: {:?}", node.assert_nothing_left()))
}

#[test]
fn a_master_that_sentinels_watch_is_left_alone() -> Result<()> {
    let store = Store::want("redis-8.0")?;
    let node = Node::new(Server::start(&store, Options::new())?, "")?;
    let master = ([127, 0, 0, 1], node.live.port()).into();
    let options =
        sentinel::Options { port: port::free()?, bind: None, master, down_after_ms: 60_000, user: None };
    let sentinel = Sentinel::start(&store, &options)?;
    wait_for(SYNC_TIME_MAX, || {
        let (_, listening): (String, u64) =
            command!("PUBSUB", "NUMSUB", "__sentinel__:hello").query(&mut node.live.client()?)?;
        Ok((listening > 0).then_some(()))
    })?
    .context("the Sentinel does not listen")?;
    let output = node.rehearse(&scratch(OLDER)?)?;
    ensure!(errors(&output).contains("run this on the node of a replica"), "{}", errors(&output));
    ensure!(sentinel.knows(0, 0), "the Sentinel knows the scratch server: {}", sentinel.log_text());
    Ok(())
}

#[test]
fn a_replica_of_a_cluster_is_followed() -> Result<()> {
    let nodes = nodes::start(["redis-8.0", "redis-8.0"], None)?;
    nodes::join_as_shard(&nodes)?;
    let [master, replica] = nodes;
    master.write("k", 100)?;
    let node = Node::new(replica.server, "")?;
    let output = node.rehearse(&scratch(OLDER)?)?;
    ensure!(output.status.success(), "{}: {}", output.status, errors(&output));
    ensure!(report(&output)?["keys"] == 100, "{}", report(&output)?);
    Ok(())
}

#[test]
fn a_replica_with_tls_and_a_login_is_followed() -> Result<()> {
    let ca = TestCa::new("ca")?;
    let (certificate, store) = (ca.issue("store")?, Store::want("redis-8.0")?);
    let tls = port::free()?.to_string();
    let mut arguments = vec!["--tls-port", &tls];
    let files = certificate.store_arguments();
    arguments.extend(files.iter().map(String::as_str));
    let master = Server::start(&store, Options::new())?;
    command!("SET", "k", "v").exec(&mut master.client()?)?;
    let live = Server::start(&store, Options::new().arguments(&arguments))?;
    live.replicate_from(master.port())?;
    live.await_link_up()?;
    let mut client = live.client()?;
    let reads = ["+@read", "+@connection", "+info", "+command", "+config", "+module|list", "+multi", "+exec"];
    command!("ACL", "SETUSER", "segue", "on", ">of-the-test", "~*", &reads[..]).exec(&mut client)?;

    let mut node = Node::new(live, &format!("{}\n", certificate.sidecar_table()))?;
    fs::write(node.folder.path().join("password"), "of-the-test\n")?;
    let text = fs::read_to_string(&node.config)?.replace(&node.live.address(), &format!("127.0.0.1:{tls}"));
    fs::write(&node.config, text + "username = \"segue\"\npassword_file = \"password\"\n")?;
    let refused = node.rehearse(&scratch(OLDER)?)?;
    let grant = "ACL SETUSER segue +replconf +psync";
    ensure!(errors(&refused).contains(grant), "{}", errors(&refused));
    command!("ACL", "SETUSER", "segue", "+replconf", "+psync").exec(&mut client)?;
    let output = node.rehearse(&scratch(OLDER)?)?;
    ensure!(output.status.success(), "{}: {}", output.status, errors(&output));
    ensure!(report(&output)?["keys"] == 1, "{}", report(&output)?);
    node.reference = Some(scratch("redis-8.0")?);
    let output = node.rehearse(&scratch(OLDER)?)?;
    ensure!(output.status.success(), "{}: {}", output.status, errors(&output));
    ensure!(report(&output)?["reference"].is_string(), "{}", report(&output)?);
    Ok(())
}
