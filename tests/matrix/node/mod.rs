//! Tests `[upgrade.host]` on realistic setups. A node's state must survive, anything that can't survive must be refused up front,
//! and nothing may be left behind.

mod assessment;
mod broken_build;
mod changed_settings;
mod hooked_start;
mod loaded;
mod only_copy;
mod outside;
mod probe;
mod reader;
mod snapshot_or_log;

use std::{
    fs,
    net::{SocketAddr, TcpStream},
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::{ChildProcess, wait_for},
    cluster::{BUS_OFFSET, form_shards},
    inited::{Node, Site},
    stores::Store,
    workspace,
};

use crate::cluster::SYNC_TIME_MAX;

const NO_DELAY: &str = "repl-diskless-sync-delay 0\n";

fn site(releases: &[&str], count: usize, lines: &str) -> Result<Site> {
    let site = Site::new(Path::new(env!("CARGO_BIN_EXE_segue")), releases, count)?;
    site.nodes.iter().try_for_each(|node| node.configure(&format!("{NO_DELAY}{lines}")))?;
    Ok(site)
}

fn trio(releases: &[&str], lines: &str) -> Result<Site> {
    let site = site(releases, 3, lines)?;
    site.replicate()?;
    site.start(releases[0], &[])?;
    Ok(site)
}

fn form_two_shards(nodes: &[Node]) -> Result<()> {
    let member = |node: &Node| {
        Ok((node.connect()?, SocketAddr::from(([127, 0, 0, 1], node.port)), node.port + BUS_OFFSET))
    };
    form_shards(nodes.iter().map(member).collect::<Result<_>>()?, 2)
}

fn await_text(site: &Site, command: &str, part: &str) -> Result<()> {
    let found = wait_for(SYNC_TIME_MAX, || Ok(site.segue(0, command)?.contains(part).then_some(())))?;
    found.with_context(|| format!("{part} is not in {:?}", site.segue(0, command)))
}

fn assert_all_run(site: &Site, release: &str) -> Result<()> {
    let (found, expected) = (site.releases()?, Store::want(release)?.name());
    ensure!(found.iter().all(|own| *own == expected), "not all run {expected}: {found:?}");
    Ok(())
}

fn assert_fails_with(result: Result<String>, parts: &[&str]) -> Result<()> {
    let said =
        format!("{:#}", result.err().with_context(|| format!("nothing is refused; expected {parts:?}"))?);
    let unwrapped = said.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(parts.iter().all(|part| unwrapped.contains(part)), "{parts:?} are not all in: {said}");
    Ok(())
}

/// Counts the snapshots that a master has saved in the foreground. The child of a background save logs with another role.
fn saves_at_stops(server: &Node) -> usize {
    server.log().lines().filter(|line| line.contains(":M ") && line.contains("DB saved on disk")).count()
}

/// Checks the values of settings on every node.
fn assert_settings(site: &Site, expected: &[(&str, &str)]) -> Result<()> {
    for settings in site.nodes.iter().map(Node::settings) {
        let settings = settings?;
        expected.iter().try_for_each(|(name, value)| {
            ensure!(
                settings.get(*name).is_some_and(|own| own == value),
                "{name} is {:?} and not {value}",
                settings.get(*name)
            );
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
fn settings_users_and_data_survive_wherever_they_come_from() -> Result<()> {
    let mut site = site(
        &["redis-6.2", "redis-8.0"],
        3,
        "include common/1.conf\nDBFILENAME 'cache a.rdb'\naclfile users.acl\n",
    )?;
    site.replicate()?;
    for (number, node) in site.nodes.iter_mut().enumerate() {
        fs::create_dir(node.dir.join("common"))?;
        fs::write(
            node.dir.join("common/1.conf"),
            "AppendOnly yes\r\nappendfilename cache.aof\r\nsave \"\"\r\ngopher-enabled no\r\n",
        )?;
        fs::write(
            node.dir.join("users.acl"),
            "user default on >secret ~* +@all\nuser app on >a ~app:* +@all\n",
        )?;
        node.configure(if number > 0 { "masterauth secret\n" } else { "" })?;
        node.password = Some("secret");
    }
    site.start("redis-6.2", &["--maxmemory", "200mb"])?;
    for node in &site.nodes {
        node.ask::<()>("CONFIG SET maxmemory-policy allkeys-lru")?;
        node.ask::<()>("ACL SETUSER unsaved on >b ~* +get")?;
    }
    site.nodes[0].ask::<()>("HSET app:1 a 1")?;
    site.init(&[], "")?;
    let expected = [
        ("maxmemory", "209715200"),
        ("maxmemory-policy", "allkeys-lru"),
        ("appendonly", "yes"),
        ("save", ""),
        ("repl-diskless-sync", "no"),
    ];
    let check = |site: &Site, release: &str| {
        assert_all_run(site, release)?;
        assert_settings(site, &expected)?;
        for node in &site.nodes {
            let users: Vec<String> = node.ask("ACL LIST")?;
            ensure!(users.len() == 3 && users[0].contains("~app:* &* +@all"), "{users:?}");
            ensure!(node.ask::<u8>("HGET app:1 a")? == 1);
        }
        Ok(())
    };
    // The table wraps its lines wherever a path's length has them end.
    let checked =
        site.segue(0, "check --live --to redis-8.0")?.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in
        ["masterauth", "maxmemory, maxmemory-policy", "repl-diskless-sync", "gopher-enabled", "unsaved"]
    {
        ensure!(checked.contains(part), "the check does not mention {part}: {checked}");
    }
    let full_syncs = || site.nodes.iter().map(Node::full_syncs).sum::<usize>();
    let before = full_syncs();
    site.upgrade("start --to redis-8.0")?;
    check(&site, "redis-8.0")?;
    ensure!(full_syncs() == before, "a node needed a full sync on the way up");
    for node in &site.nodes {
        node.ask::<()>("CONFIG REWRITE")?;
        node.ask::<()>("ACL SAVE")?;
    }
    site.upgrade("rollback")?;
    check(&site, "redis-6.2")?;

    site.upgrade("start --to redis-8.0")?;
    site.upgrade("finalize")?;
    let masters = site.masters();
    let mut order: Vec<_> = (0..site.nodes.len()).collect();
    order.sort_by_key(|node| masters.contains(node));
    order.iter().try_for_each(|node| site.segue(*node, "leave --full-sync").map(drop))?;
    site.sidecars.clear();
    site.nodes.iter().try_for_each(Node::stop)?;
    site.start("redis-8.0", &[])?;
    check(&site, "redis-8.0")?;
    ensure!(site.masters() == masters, "the roles have changed in the restart");
    for node in &site.nodes {
        let text = fs::read_to_string(node.file())?;
        ensure!(
            !text.to_lowercase().contains("segue") && !node.dir.join("aside").exists(),
            "something is left: {text}"
        );
    }
    Ok(())
}

#[test]
fn what_would_fail_later_is_refused_before_a_server_is_stopped() -> Result<()> {
    let mut site = trio(&["redis-6.2", "redis-8.0"], "")?;
    site.init(&[], "")?;
    let (master, replica) = (&site.nodes[0], &site.nodes[1]);
    let runs = || site.nodes.iter().map(|node| node.log().matches("is starting").count()).sum::<usize>();
    let before = runs();
    master.ask::<()>("ACL SETUSER app on >a ~* +@all")?;
    master.ask::<()>("CONFIG SET appendonly yes")?;
    replica.ask::<()>("CONFIG SET maxmemory 1000")?;
    let parts = ["ACL SETUSER app", "CONFIG SET appendonly yes", "CONFIG SET maxmemory 0"];
    assert_fails_with(site.segue(1, "check --live"), &parts)?;
    assert_fails_with(site.upgrade("start --to redis-8.0"), &parts[..2])?;
    master.ask::<()>("ACL DELUSER app")?;
    master.ask::<()>("CONFIG SET appendonly no")?;
    replica.ask::<()>("CONFIG SET maxmemory 0")?;

    master.ask::<()>("CONFIG SET maxmemory 1000")?;
    master.ask::<()>("CONFIG SET replica-read-only no")?;
    let parts = ["maxmemory is 1000 (OOM)", "CONFIG SET replica-read-only yes"];
    assert_fails_with(site.upgrade("start --to redis-8.0"), &parts)?;
    master.ask::<()>("CONFIG SET maxmemory 0")?;
    master.ask::<()>("CONFIG SET replica-read-only yes")?;

    assert_fails_with(
        site.upgrade("start --to valkey-8.1"),
        &["there is no binary of valkey-8.1", "valkey-8.1/server"],
    )?;
    replica.configure("hz fast\n")?;
    assert_fails_with(
        site.upgrade("start --to redis-8.0"),
        &["does not start with", "server.conf", "at line 9 >>> 'hz fast'"],
    )?;
    ensure!(runs() == before, "a server was restarted");
    Ok(())
}

#[test]
fn disabled_commands_that_an_upgrade_needs_are_refused_first() -> Result<()> {
    for (command, need) in
        [("REPLICAOF", "change the role of the server"), ("BGSAVE", "save_snapshot = [\"true\"]")]
    {
        let mut site = trio(&["redis-6.2", "redis-8.0"], "")?;
        site.init(&[], "")?;
        let replica = &site.nodes[2];
        let source = replica.info()?.get("master_port").context("no master")?.to_owned();
        replica.stop()?;
        replica.configure(&format!("replicaof 127.0.0.1 {source}\nrename-command {command} \"\"\n"))?;
        replica.start("redis-6.2", &[])?;
        site.await_links()?;
        let remedy = format!("remove rename-command for {command}");
        assert_fails_with(site.upgrade("start --to redis-8.0"), &["preflight of", need, &remedy])?;
        assert_all_run(&site, "redis-6.2")?;
    }
    Ok(())
}

#[test]
fn a_rollback_restores_the_exact_build_the_files_the_chain_and_the_master() -> Result<()> {
    let mut site = site(&["redis-8.0.2", "redis-8.0"], 4, "# A comment.\nrename-command CONFIG \"\"\n")?;
    for (node, source) in [(1, 0), (2, 0), (3, 2)] {
        site.nodes[node].configure(&format!("replicaof 127.0.0.1 {}\n", site.nodes[source].port))?;
    }
    site.start("redis-8.0.2", &[])?;
    site.init(&[], "return_master = true")?;
    let sources = || {
        site.nodes
            .iter()
            .map(|node| Ok(node.info()?.get("master_port").map(str::to_owned)))
            .collect::<Result<Vec<_>>>()
    };
    let files = || {
        let without_role = |text: String| {
            text.lines().filter(|line| !line.starts_with("replicaof")).collect::<Vec<_>>().join("\n")
        };
        site.nodes
            .iter()
            .map(|node| Ok(without_role(fs::read_to_string(node.file())?)))
            .collect::<Result<Vec<_>>>()
    };
    let before = (sources()?, files()?);
    // The sidecars report whom their servers follow within a second.
    let knows_chain = |status: serde_json::Value| {
        status["nodes"].as_array().into_iter().flatten().filter(|node| node["follows"].is_string()).count()
            == 3
    };
    wait_for(SYNC_TIME_MAX, || Ok(knows_chain(site.status()?).then_some(())))?
        .context("the chain is not reported")?;
    for (command, release) in [("start --to redis-8.0.6", "redis-8.0"), ("rollback", "redis-8.0.2")] {
        site.upgrade(command)?;
        assert_all_run(&site, release)?;
        ensure!(
            (sources()?, files()?) == before,
            "after {command}: {:?} {:?}, and before {before:?}",
            sources()?,
            files()?
        );
    }
    Ok(())
}

#[test]
fn a_renamed_config_command_still_settles_the_login_and_the_backlog() -> Result<()> {
    let lines = "rename-command config hidden\nrename-command BGSAVE bg\nrequirepass secret\nrepl-backlog-size 16kb\n";
    let mut site = site(&["redis-7.0", "redis-8.0"], 3, lines)?;
    site.replicate()?;
    for (number, node) in site.nodes.iter_mut().enumerate() {
        node.configure(if number > 0 { "masterauth secret\n" } else { "" })?;
        node.password = Some("secret");
    }
    site.start("redis-7.0", &[])?;
    site.init(&[], "")?;
    site.await_sync()?;
    site.segue(0, "upgrade start --to redis-8.0")?;
    let (master, write) = (&site.nodes[0], format!("SET key {}", "x".repeat(1000)));
    let backlog =
        |node: &Node| node.ask::<(String, u64)>("hidden GET repl-backlog-size").map(|(_, bytes)| bytes);
    let is_enlarged = || Ok((master.ask::<()>(&write).is_ok() && backlog(master)? > 16 << 10).then_some(()));
    wait_for(SYNC_TIME_MAX, is_enlarged)?.context("the backlog keeps its size")?;
    wait_for(SYNC_TIME_MAX, || Ok((site.status()?["transaction"]["phase"] == "upgraded").then_some(())))?
        .context("the upgrade does not finish")?;
    site.upgrade("finalize")?;
    assert_all_run(&site, "redis-8.0")?;
    let is_restored = |node: &Node| backlog(node).is_ok_and(|bytes| bytes == 16 << 10);
    wait_for(SYNC_TIME_MAX, || Ok(site.nodes.iter().all(is_restored).then_some(())))?
        .context("a backlog stays enlarged")
}

#[test]
fn a_failed_start_is_explained_by_the_log_of_the_server() -> Result<()> {
    let mut site = trio(&["redis-7.0", "valkey-8.1"], "")?;
    let damage = r#"install=["sh","-c","case {release} in valkey*) for d in $0/s*; do grep -qx 'port {store_port}' $d/server.conf && echo junk >$d/dump.rdb; done ;; *) rm -f $0/s*/dump.rdb ;; esac; true","ROOT"]"#;
    let root = site.nodes[0].dir.parent().context("no directory")?.display().to_string();
    site.init(&["--hook", &damage.replace("ROOT", &root)], "attempts_max = 1\non_failure = \"rollback\"")?;
    assert_fails_with(
        site.upgrade("start --to valkey-8.1"),
        &["exited while it started", "its log ends with", "loading"],
    )?;
    assert_all_run(&site, "redis-7.0")
}

#[test]
fn a_server_with_the_same_port_on_another_address_is_left_alone() -> Result<()> {
    let mut site = site(&["redis-7.0", "redis-8.0"], 1, "")?;
    let port = site.nodes[0].port.to_string();
    // It starts first, so a search of the processes finds it first.
    let mut command = Command::new(Store::want("redis-6.2")?.server);
    command.args(["--bind", "127.0.0.2", "--port", &port, "--save", ""]).stdout(Stdio::null());
    let mut other = ChildProcess::spawn(&mut command)?;
    site.start("redis-7.0", &[])?;
    site.nodes[0].ask::<()>("SET kept 1")?;
    site.init(&[], "")?;
    for (command, release) in [("start --to redis-8.0", "redis-8.0"), ("rollback", "redis-7.0")] {
        site.upgrade(command)?;
        assert_all_run(&site, release)?;
        ensure!(site.nodes[0].ask::<u8>("GET kept")? == 1);
    }

    let stop = ["hook", "store-process", "/", "stop", &port];
    let refusal = Command::new(env!("CARGO_BIN_EXE_segue")).args(stop).output()?;
    ensure!(String::from_utf8_lossy(&refusal.stderr).contains("none was stopped"), "{refusal:?}");
    ensure!(other.exited()?.is_none(), "the other server was stopped");
    Ok(())
}

#[test]
fn the_sample_hooks_leave_a_server_with_the_same_port_on_another_address_alone() -> Result<()> {
    let mut site = site(&["redis-7.0", "redis-8.0"], 1, "")?;
    let port = site.nodes[0].port;
    let mut command = Command::new(Store::want("redis-6.2")?.server);
    command.args(["--bind", "127.0.0.2", "--port", &port.to_string(), "--save", ""]).stdout(Stdio::null());
    let mut other = ChildProcess::spawn(&mut command)?;
    site.start("redis-7.0", &[])?;
    let script = workspace().join("config/hooks/store-process.sh");
    // An interrupted hook runs again, when only the other server has the port.
    let stop = format!(r#"stop=["sh","-c","$0 stop $1 && $0 stop $1",{script:?},"{{store_port}}"]"#);
    site.init(&["--hook", &stop], "")?;
    site.upgrade("start --to redis-8.0")?;
    assert_all_run(&site, "redis-8.0")?;
    ensure!(other.exited()?.is_none(), "the other server was stopped");
    Ok(())
}

#[test]
fn the_sample_hook_starts_a_server_whose_port_is_in_use_on_another_address() -> Result<()> {
    let site = site(&["redis-7.0"], 1, "")?;
    let node = &site.nodes[0];
    let port = node.port.to_string();
    let mut command = Command::new(Store::want("redis-6.2")?.server);
    command.args(["--bind", "127.0.0.2", "--port", &port, "--save", ""]).stdout(Stdio::null());
    let _other = ChildProcess::spawn(&mut command)?;
    let is_listening = || Ok(TcpStream::connect(("127.0.0.2", node.port)).ok());
    wait_for(SYNC_TIME_MAX, is_listening)?.context("the other server doesn't start")?;

    let mut start = Command::new(workspace().join("config/hooks/store-process.sh"));
    start.args(["start", "redis-7.0", &site.program()]).arg(node.file()).arg(&node.dir).arg(&port);
    start.env("SEGUE", env!("CARGO_BIN_EXE_segue")).env("SEGUE_HOOK_STORE", node.address().to_string());
    ensure!(start.status()?.success(), "the hook fails");
    wait_for(SYNC_TIME_MAX, || Ok(node.info().ok()))?.context("the server doesn't start")?;
    assert_all_run(&site, "redis-7.0")
}

#[test]
fn settings_that_a_hook_loses_are_restored_or_hold_the_gate() -> Result<()> {
    let mut site = site(&["redis-7.0", "redis-8.0"], 3, "")?;
    site.replicate()?;
    site.start("redis-7.0", &["--maxmemory", "200mb", "--databases", "20"])?;
    let start = format!(
        r#"start=["sh","-c","exec $0 $(grep -lx 'port {{store_port}}' $1/s*/server.conf) --replicaof {{master_host}} {{master_port}}",{:?},{:?}]"#,
        Store::want("redis-8.0")?.server,
        site.nodes[0].dir.parent().context("no directory")?
    );
    site.init(&["--hook", &start, "--hook", "set_aside=true"], "gate_time_max = \"8s\"")?;
    assert_fails_with(
        site.upgrade("start --to redis-8.0"),
        &["restored maxmemory", "the restart has changed databases"],
    )?;
    assert_settings(&site, &[("maxmemory", "209715200")])
}

#[test]
fn a_cluster_with_zones_and_an_empty_master_goes_to_valkey_9_1_and_back() -> Result<()> {
    let mut site = site(
        &["valkey-8.1", "valkey-9.1"],
        5,
        "Cluster-Enabled yes\ncluster-config-file own.nodes\navailability-zone a\n",
    )?;
    site.start("valkey-8.1", &[])?;
    form_two_shards(&site.nodes[..4])?;
    site.nodes[4].ask::<()>(&format!("CLUSTER MEET 127.0.0.1 {}", site.nodes[0].port))?;
    let is_known = |node: &Node| {
        node.ask::<String>("CLUSTER NODES")
            .is_ok_and(|nodes| nodes.matches("master").count() == 3 && nodes.lines().count() == 5)
    };
    wait_for(SYNC_TIME_MAX, || Ok(site.nodes.iter().all(is_known).then_some(())))?
        .context("the empty master does not join")?;
    site.await_links()?;
    site.init(&[], "")?;
    wait_for(SYNC_TIME_MAX, || Ok(site.segue(4, "check --live").ok()))?
        .context("the cluster does not settle")?;
    site.masters().iter().try_for_each(|at| site.nodes[*at].ask::<()>("CONFIG SET timeout 900"))?;
    for (command, release) in [("start --to valkey-9.1", "valkey-9.1"), ("rollback", "valkey-8.1")] {
        site.upgrade(command)?;
        assert_all_run(&site, release)?;
    }
    for master in site.masters() {
        ensure!(site.nodes[master].settings()?["timeout"] == "900", "a master has lost a setting");
    }
    ensure!(site.masters().len() == 3 && site.masters().contains(&4));
    Ok(())
}

/// Each save takes about 25 s, and the step timeout is left at its default.
#[test]
fn a_slow_save_shows_its_progress_and_moves_its_deadline() -> Result<()> {
    let mut site = trio(&["redis-7.0", "redis-8.0"], "rdbcompression no\n")?;
    let fill = "for i = 1, 250 do redis.call('set', i, string.rep('x', 50000)) end";
    redis::cmd("EVAL").arg(fill).arg(0).exec(&mut site.nodes[0].connect()?)?;
    site.init(&["--hook", "save_snapshot=true"], "")?;
    site.nodes.iter().try_for_each(|node| {
        node.ask::<()>("SAVE").and_then(|()| node.ask::<()>("CONFIG SET rdb-key-save-delay 100000"))
    })?;
    site.segue(0, "upgrade start --to redis-8.0")?;
    let saving = wait_for(SYNC_TIME_MAX, || {
        let pending = site.status()?["transaction"]["pending"][0].clone();
        Ok(pending["waits_for"]
            .as_str()
            .is_some_and(|why| why.starts_with("saving: ") && why.contains(" %), about "))
            .then_some(pending))
    })?;
    let saving = saving.context("the status shows no progress")?;
    let time_ms =
        saving["deadline_ms"].as_u64().zip(saving["asked_at_ms"].as_u64()).map(|(end, start)| end - start);
    ensure!(time_ms > Some(300_000), "the deadline has not moved: {saving}");
    Ok(())
}
