//! Tests a release's files other than its data: the server config and user permissions.

use std::{collections::BTreeSet, fs, path::PathBuf, process::Command};

use anyhow::{Context, Result, ensure};
use segue_lab::{
    child::{ChildProcess, wait_for},
    client, port,
    server::{Options, Server},
    stores::{self, Store, StoreName, Wanted},
    workspace,
};
use segue_redis::releases::settings;

use super::lab::{Lab, NODES, Plan, SYNC_TIME_MAX};

/// Config lines for the optional hooks. Each hook runs the file of the same name in the sidecar's directory.
const CHECK_START: &str = r#"check_start = ["sh", "-c", ". ./check_start", "{release}"]"#;
const BOTH_HOOKS: &str = r#"check_start = ["sh", "-c", ". ./check_start", "{release}"]
save_snapshot = ["sh", "-c", ". ./save_snapshot", "{from}", "{store_port}"]"#;
/// Options that newer releases still accept, but no longer list.
const UNLISTED: [&str; 3] = ["events-per-io-thread", "io-threads-do-reads", "sanitize-dump-payload"];

fn config_file(lab: &Lab, number: usize) -> PathBuf {
    lab.stores[number].folder().join("redis.conf")
}

/// Makes a node's server start from a config file that contains `lines`. `start` is the shell code for its start hook.
fn use_config_file(lab: &Lab, number: usize, lines: &str, start: &str) -> Result<()> {
    let (port, folder) = (lab.stores[number].port, lab.stores[number].folder().display());
    let text = format!(
        "port {port}\nbind 127.0.0.1\ndir {folder}\npidfile {folder}/pid\nlogfile {folder}/log\ndaemonize yes\n\
         repl-diskless-sync-delay 0\n{lines}"
    );
    fs::write(config_file(lab, number), text)?;
    let is_running =
        r#"[ ! -s "$3/pid" ] || ! grep -q . "/proc/$(cat "$3/pid")/cmdline" 2>/dev/null || exit 0"#;
    lab.override_hook(number, "start", &format!("{is_running}\n{start}"))
}

fn rewrite_config(lab: &Lab, number: usize) -> Result<String> {
    redis::cmd("CONFIG").arg("REWRITE").exec(&mut client::connect(lab.ports()[number])?)?;
    let text = fs::read_to_string(config_file(lab, number))?;
    ensure!(
        text.contains("latency-tracking-info-percentiles"),
        "8.0 writes nothing that 6.0 does not know: {text}"
    );
    Ok(text)
}

#[test]
fn the_example_hooks_keep_the_way_back_open() -> Result<()> {
    let lab = Lab::start(&Plan { tables: BOTH_HOOKS, ..Plan::new("redis-6.0", "redis-8.0") })?;
    let scripts = workspace().join("config/hooks");
    let scripts = scripts.display();
    let old = Store::want("redis-6.0")?;
    let (cli, check_rdb) = (old.cli.context("redis-6.0 has no client")?, old.check_rdb);
    for number in 0..NODES.len() {
        let acl = lab.stores[number].folder().join("users.acl");
        fs::write(&acl, "user default on nopass ~* +@all\n")?;
        let start = format!(
            r#"exec {scripts}/start-store.sh "$4" redis-6.0 "$6" "$7" "$3/redis.conf" "$3/bin/$4" "$3/redis.conf""#
        );
        use_config_file(&lab, number, "aclfile users.acl\nsave 3600 1\n", &start)?;
        let folder = lab.stores[number].folder().display();
        let check = format!(r#"exec {scripts}/check-start.sh "$0" {folder}/redis.conf "{folder}/bin/$0""#);
        lab.override_hook(number, "check_start", &check)?;
        let save = format!(
            r#"REDIS_CLI={} exec {scripts}/save-snapshot.sh "$0" 127.0.0.1 "$1" {folder} {}"#,
            cli.display(),
            check_rdb.display()
        );
        lab.override_hook(number, "save_snapshot", &save)?;
    }
    lab.start_upgrade(0, "redis-8.0")?;
    let status = lab.await_phase("upgraded")?;
    let place = lab.stores[1].folder().join("before-upgrade.rdb").display().to_string();
    let saved = status["transaction"]["snapshot"].as_str().unwrap_or_default();
    ensure!(saved.starts_with("n2: ") && saved.ends_with(&place), "the status names no snapshot: {saved:?}");
    let kept = lab.stores.iter().map(|site| site.folder().join("before-upgrade.rdb").is_file());
    let kept: Vec<bool> = kept.collect();
    ensure!(kept == [false, true, false], "not only the first replica has kept a snapshot: {kept:?}");
    for number in 0..NODES.len() {
        rewrite_config(&lab, number)?;
        redis::cmd("ACL").arg("SAVE").exec(&mut client::connect(lab.ports()[number])?)?;
    }
    lab.command(0, &["rollback"])?;
    lab.await_phase("rolled-back")?;
    for (number, node) in NODES.iter().enumerate() {
        ensure!(lab.stores[number].version()?.starts_with("6.0."), "{node} is not on 6.0");
        let left = fs::read_to_string(config_file(&lab, number).with_extension("conf.left"))?;
        ensure!(left.contains("latency-tracking-info-percentiles"), "{node} has lost the newer file: {left}");
    }
    lab.await_in_sync()?;
    Ok(())
}

/// Redis 8.0 rewrites a config file, and there is no separate copy for the older release.
#[test]
fn the_example_check_refuses_a_file_with_which_the_older_release_does_not_start() -> Result<()> {
    let ([port], folder) = (port::free_ports()?, tempfile::tempdir()?);
    let (config, data) = (folder.path().join("redis.conf"), folder.path().display());
    fs::write(&config, format!("port {port}\nbind 127.0.0.1\ndir {data}\nlogfile {data}/log\n"))?;
    let _running = ChildProcess::spawn(Command::new(Store::want("redis-8.0")?.server).arg(&config))?;
    let rewrite = |mut store: redis::Connection| redis::cmd("CONFIG").arg("REWRITE").exec(&mut store).ok();
    let rewritten = wait_for(SYNC_TIME_MAX, || Ok(client::connect(port).ok().and_then(rewrite)))?;
    rewritten.context("8.0 does not rewrite its file")?;
    let text = fs::read_to_string(&config)?;
    let unknown = text.lines().position(|line| line.starts_with("latency-tracking-info-percentiles"));
    let unknown = unknown.context("8.0 writes nothing that 6.0 does not know")? + 1;

    let check = |release: &str| -> Result<(Option<i32>, String)> {
        let mut check = Command::new(workspace().join("config/hooks/check-start.sh"));
        let output = check
            .env("SEGUE", env!("CARGO_BIN_EXE_segue"))
            .arg(release)
            .arg(&config)
            .arg(Store::want(release)?.server)
            .output()?;
        Ok((output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned()))
    };
    let (code, why) = check("redis-6.0")?;
    let expected = [
        format!("redis-6.0 does not start with {}: ", config.display()),
        format!("at line {unknown} >>> 'latency-tracking-info-percentiles"),
    ];
    ensure!(code == Some(1) && expected.iter().all(|part| why.contains(part)), "exit code {code:?}: {why}");
    let (code, why) = check("redis-8.0")?;
    ensure!(code == Some(0), "8.0 does not start with its own file: {why}");
    Ok(())
}

/// A cluster node refuses to start if `replicaof` is set.
#[test]
fn the_example_start_hook_starts_a_node_of_a_cluster() -> Result<()> {
    let store = Store::want("redis-8.0")?;
    let ([port, bus], folder) = (port::free_ports()?, tempfile::tempdir()?);
    let config = folder.path().join("redis.conf");
    let text = format!(
        "port {port}\nbind 127.0.0.1\ndir {}\ncluster-enabled yes\ncluster-port {bus}\n",
        folder.path().display()
    );
    fs::write(&config, text)?;
    let mut hook = Command::new(workspace().join("config/hooks/start-store.sh"));
    hook.env("SEGUE", env!("CARGO_BIN_EXE_segue"));
    hook.args(["redis-8.0", "redis-7.0", "127.0.0.1", "1"]).arg(&config).arg(&store.server).arg(&config);
    let mut running = ChildProcess::spawn(&mut hook)?;
    let info = wait_for(SYNC_TIME_MAX, || {
        ensure!(running.exited()?.is_none(), "the server has ended");
        Ok(client::connect(port).and_then(|mut store| client::Info::ask(&mut store, "cluster")).ok())
    })?;
    let info = info.context("the store does not answer")?;
    ensure!(info.get("cluster_enabled") == Some("1"), "the server is no node of a cluster");
    Ok(())
}

/// Starts an upgrade in which 6.0 and 8.0 share a config file, and makes 8.0 rewrite that file on every node.
fn upgrade_and_rewrite(plan: &Plan) -> Result<Lab> {
    let lab = Lab::start(plan)?;
    for number in 0..NODES.len() {
        use_config_file(&lab, number, "", r#"exec "$3/bin/$4" "$3/redis.conf" --replicaof "$6" "$7""#)?;
        lab.override_hook(number, "check_start", "exit 0")?;
    }
    lab.start_upgrade(0, "redis-8.0")?;
    lab.await_phase("upgraded")?;
    for number in 0..NODES.len() {
        rewrite_config(&lab, number)?;
    }
    Ok(lab)
}

fn assert_all_on_8(lab: &Lab) -> Result<()> {
    for (number, node) in NODES.iter().enumerate() {
        ensure!(lab.stores[number].version()?.starts_with("8.0."), "{node} was touched");
    }
    Ok(())
}

#[test]
fn a_rollback_stops_no_store_that_could_not_start_again() -> Result<()> {
    let lab =
        upgrade_and_rewrite(&Plan { upgrade: "attempts_max = 1", ..Plan::new("redis-6.0", "redis-8.0") })?;
    lab.command(0, &["rollback"])?;
    let status =
        lab.await_status("a pause", |status| status["transaction"]["paused"] != serde_json::Value::Null)?;
    let why = status["transaction"]["paused"]["why"].as_str().context("the pause has no reason")?;
    let expected =
        ["redis-6.0 would not start on ", "latency-tracking-info-percentiles", "redis.conf, line "];
    ensure!(expected.iter().all(|part| why.contains(part)), "the reason does not name the line: {why}");
    assert_all_on_8(&lab)?;

    for number in 0..NODES.len() {
        let file = config_file(&lab, number);
        let text = fs::read_to_string(&file)?;
        let is_known = |line: &&str| !line.starts_with("latency-tracking") && !line.starts_with("user ");
        fs::write(file, text.lines().filter(is_known).collect::<Vec<_>>().join("\n"))?;
    }
    lab.command(0, &["resume"])?;
    lab.await_phase("rolled-back")?;
    lab.await_in_sync()?;
    Ok(())
}

#[test]
fn the_hook_check_start_refuses_an_upgrade_and_a_rollback() -> Result<()> {
    let plan =
        Plan { upgrade: "attempts_max = 1", tables: CHECK_START, ..Plan::new("redis-6.0", "redis-8.0") };
    let lab = Lab::start(&plan)?;
    for number in 0..NODES.len() {
        lab.override_hook(number, "check_start", "exit 0")?;
    }
    let refuse = "case $0 in redis-6*) echo 'bad line 7'; exit 1 ;; esac; exit 0";
    lab.override_hook(2, "check_start", refuse)?;
    for (number, problem) in
        [(1, None), (2, Some("redis-6.0 would not start: sh ended with exit status: 1: bad line 7"))]
    {
        let (exit, found) =
            super::leave::segue(&lab, number, &["check", "--live", "--to", "redis-8.0", "--json"])?;
        ensure!(problem.map_or(exit == 0, |problem| exit == 1 && found.contains(problem)), "{found}");
    }
    lab.start_upgrade(0, "redis-8.0")?;
    let expected = "redis-6.0 would not start on n3: sh ended with exit status: 1: bad line 7";
    let reason = lab.await_phase("failed")?["transaction"]["reason"].to_string();
    ensure!(reason.contains(expected), "the failure does not name what the hook says: {reason}");

    lab.override_hook(2, "check_start", "exit 0")?;
    lab.command(0, &["start", "--to", "redis-8.0"])?;
    lab.await_phase("upgraded")?;
    lab.override_hook(2, "check_start", refuse)?;
    lab.command(0, &["rollback"])?;
    let status =
        lab.await_status("a pause", |status| status["transaction"]["paused"] != serde_json::Value::Null)?;
    let why = status["transaction"]["paused"]["why"].as_str().context("the pause has no reason")?;
    ensure!(why.contains(expected), "the reason does not name what the hook says: {why}");
    ensure!(lab.stores[2].version()?.starts_with("8.0."), "n3 was stopped");
    Ok(())
}

/// Since 7.0, a user without channel rules can't access any channel.
#[test]
fn an_upgrade_waits_while_users_have_fewer_rights() -> Result<()> {
    let plan = Plan { upgrade: "gate_time_max = \"20s\"", ..Plan::new("redis-6.0", "redis-8.0") };
    let lab = Lab::start(&plan)?;
    let rules = "on nopass ~* +@all";
    for number in 0..NODES.len() {
        let start = r#"exec "$3/bin/$4" "$3/redis.conf" --replicaof "$6" "$7""#;
        // `reader` uses no channels, so it has lost nothing.
        use_config_file(
            &lab,
            number,
            &format!("user writer {rules}\nuser reader on nopass ~* +get\n"),
            start,
        )?;
        let mut store = client::connect(lab.ports()[number])?;
        redis::cmd("ACL")
            .arg("SETUSER")
            .arg("writer")
            .arg(rules.split(' ').collect::<Vec<_>>())
            .exec(&mut store)?;
        redis::cmd("ACL").arg(&["SETUSER", "reader", "on", "nopass", "~*", "+get"]).exec(&mut store)?;
    }
    lab.start_upgrade(0, "redis-8.0")?;
    let status = lab.await_pause("gate-after", "n2")?;
    let why = status["transaction"]["paused"]["why"].as_str().context("the pause has no reason")?;
    ensure!(
        why.contains("writer can't use all channels any more: run ACL SETUSER writer allchannels")
            && !why.contains("reader"),
        "the reason does not name the user: {why}"
    );
    redis::cmd("ACL")
        .arg(&["SETUSER", "writer", "allchannels"])
        .exec(&mut client::connect(lab.ports()[1])?)?;
    lab.command(0, &["resume"])?;
    lab.await_upgraded("n2")
}

#[test]
fn the_table_of_options_agrees_with_the_stores() -> Result<()> {
    let mut wrong = Vec::new();
    let is_release = |name: &StoreName| matches!(name.version, Wanted::Release { .. });
    for name in stores::all_names().into_iter().filter(is_release).map(|name| name.to_string()) {
        let server = Server::start(&Store::want(&name)?, Options::new())?;
        let all: Vec<String> = redis::cmd("CONFIG").arg("GET").arg("*").query(&mut server.client()?)?;
        let listed: BTreeSet<&str> = all.iter().step_by(2).map(String::as_str).collect();
        let release = name.parse()?;
        for (option, _) in settings::options() {
            let is_known = settings::unknown_setting(option, &release).is_none();
            // Some servers are built without TLS.
            let is_unlisted = option.starts_with("tls-") || UNLISTED.contains(&option);
            if is_known != listed.contains(option) && !(is_known && is_unlisted) {
                wrong.push(format!(
                    "{name}: {option}, which the table {}",
                    if is_known { "has" } else { "lacks" }
                ));
            }
        }
    }
    ensure!(
        wrong.is_empty(),
        "options differ from translators/redis/src/releases/settings.rs:\n{}",
        wrong.join("\n")
    );
    Ok(())
}

#[test]
fn with_hooks_the_checks_name_the_snapshot_that_a_server_without_persistence_will_keep() -> Result<()> {
    let upgrade = r#"restart_master_within = "60s""#;
    let lab = Lab::start(&Plan { upgrade, ..Plan::new("redis-7.0", "redis-8.0") })?;
    let warning = format!("{} carries its data", lab.stores[0].folder().join("dump.rdb").display());
    for (points, is_named) in [("", true), ("3600 1", false)] {
        redis::cmd("CONFIG").arg(&["SET", "save", points]).exec(&mut client::connect(lab.ports()[0])?)?;
        let (_, found) = super::leave::segue(&lab, 0, &["check", "--live"])?;
        ensure!(found.contains(&warning) == is_named, "save {points:?}: {found}");
    }
    Ok(())
}
