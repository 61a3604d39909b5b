//! Tests servers that differ from what the upgrade recorded, and a master that holds the only copy of its data.

use std::process::Command;

use segue_lab::child::ChildProcess;

use super::*;

const RELEASES: [&str; 2] = ["redis-7.0", "redis-8.0"];
const IN_PLACE: &str = "order = \"master-first\"\nrestart_master_within = \"60s\"";

#[test]
fn a_single_server_keeps_its_data_in_both_directions() -> Result<()> {
    for persistence in ["appendonly yes\nsave \"\"\n", "appendonly yes\nsave 900 1\n", "save \"\"\n"] {
        let mut site = site(&RELEASES, 1, persistence)?;
        site.start(RELEASES[0], &[])?;
        site.init(&[], "")?;
        let server = &site.nodes[0];
        // The second round starts from the files that the first has converted.
        for element in ["old", "new"] {
            site.upgrade("start --to redis-8.0")?;
            server.ask::<()>(&format!("RPUSH list {element}"))?;
            if element == "old" {
                server.rewrite_files()?;
            }
            site.upgrade("rollback")?;
        }
        assert_all_run(&site, RELEASES[0])?;
        assert_eq!(server.ask::<Vec<String>>("LRANGE list 0 -1")?, ["old", "new"], "{persistence}");
        let has_only_log = persistence == "appendonly yes\nsave \"\"\n";
        assert_eq!(saves_at_stops(server) > 0, !has_only_log, "{persistence}");

        server.stop()?;
        server.start(RELEASES[0], &[])?;
        assert_eq!(server.ask::<u8>("LLEN list")?, if persistence.contains("appendonly") { 2 } else { 0 });
    }
    Ok(())
}

#[test]
fn a_single_server_with_new_content_keeps_running_until_that_is_deleted() -> Result<()> {
    // The append-only file still has that content afterwards, so the rollback needs a snapshot after all.
    let mut site = site(&RELEASES, 1, "appendonly yes\nsave \"\"\n")?;
    site.start(RELEASES[0], &[])?;
    site.init(&[], IN_PLACE)?;
    site.upgrade("start --to redis-8.0")?;
    let server = &site.nodes[0];
    for command in ["SET kept 1", "HSET new field 1", "HEXPIRE new 9000 FIELDS 1 field"] {
        server.ask::<()>(command)?;
    }
    assert_fails_with(site.upgrade("rollback --force"), &["1 key has content", "HPERSIST"])?;
    ensure!(!site.segue(0, "upgrade explain")?.contains("--loss"), "the remedy is that of another command");
    server.ask::<()>("DEL new")?;
    site.upgrade("resume")?;
    assert_all_run(&site, RELEASES[0])?;
    ensure!(server.ask::<u8>("GET kept")? == 1);

    // The next round finds that snapshot in the append-only directory.
    site.upgrade("start --to redis-8.0")?;
    for command in ["HSET new field 1", "HEXPIRE new 9000 FIELDS 1 field", "DEL new", "INCR kept"] {
        server.ask::<()>(command)?;
    }
    site.upgrade("rollback")?;
    assert_all_run(&site, RELEASES[0])?;
    ensure!(server.ask::<u8>("GET kept")? == 2);
    Ok(())
}

#[test]
fn a_single_server_that_has_gained_a_replica_is_refused() -> Result<()> {
    let mut site = site(&RELEASES, 1, "")?;
    site.start(RELEASES[0], &[])?;
    // As with `segue deploy`, the sidecar then gets no link.
    site.init(&["--store-user", "nobody"], "")?;
    let later = super::site(&RELEASES, 1, &format!("replicaof 127.0.0.1 {}\n", site.nodes[0].port))?;
    later.start(RELEASES[0], &[])?;
    assert_fails_with(site.upgrade("start --to redis-8.0"), &["set it up again"])?;
    assert_all_run(&site, RELEASES[0])
}

#[test]
fn a_server_without_a_unit_keeps_the_properties_of_its_process() -> Result<()> {
    let mut site = site(&RELEASES, 1, "")?;
    let script = "umask 027; ulimit -c 1234; ulimit -Ss 4096; echo 700 >/proc/self/oom_score_adj; exec nice -n 3 \"$@\"";
    let mut start = Command::new("sh");
    start.args(["-c", script, "sh"]).arg(Store::want(RELEASES[0])?.server).arg(site.nodes[0].file());
    ensure!(start.status()?.success());
    site.await_links()?;
    site.init(&[], "")?;
    let properties = || {
        let info = site.nodes[0].info()?;
        let pid = info.get("process_id").context("no pid")?;
        let read = |name: &str| fs::read_to_string(format!("/proc/{pid}/{name}"));
        let umask = read("status")?.lines().find(|line| line.starts_with("Umask")).map(str::to_owned);
        let nice = read("stat")?.split(' ').nth(18).map(str::to_owned);
        anyhow::Ok((umask, nice, read("limits")?, read("oom_score_adj")?))
    };
    let before = properties()?;
    assert_eq!(before.0.as_deref(), Some("Umask:\t0027"));
    for command in ["start --to redis-8.0", "rollback"] {
        site.upgrade(command)?;
        assert_eq!(properties()?, before, "{command}");
    }
    Ok(())
}

/// Starts the only server in the foreground, as the child of a shell with this name.
fn start_under(site: &mut Site, parent: &str) -> Result<ChildProcess> {
    let program = site.nodes[0].dir.join(parent);
    std::os::unix::fs::symlink("/bin/sh", &program)?;
    let mut start = Command::new(program);
    start.args(["-c", "\"$@\"; exit", "sh"]).arg(Store::want(RELEASES[0])?.server).arg(site.nodes[0].file());
    let parent = ChildProcess::spawn(&mut start)?;
    site.await_links()?;
    site.init(&[], "")?;
    Ok(parent)
}

#[test]
fn a_server_under_a_supervisor_without_hooks_is_refused() -> Result<()> {
    let mut site = site(&RELEASES, 1, "daemonize no\n")?;
    let _supervisor = start_under(&mut site, "s6-supervise")?;
    for command in ["check --live", "upgrade start --to redis-8.0 --wait"] {
        assert_fails_with(site.segue(0, command), &["s6-supervise"])?;
    }
    assert_all_run(&site, RELEASES[0])
}

#[test]
fn a_server_with_an_unknown_parent_gets_a_note() -> Result<()> {
    let mut site = site(&RELEASES, 1, "daemonize no\n")?;
    let _parent = start_under(&mut site, "babysitter")?;
    await_text(&site, "check --live", "babysitter")
}

#[test]
fn a_rollback_returns_a_master_that_somebody_else_has_upgraded() -> Result<()> {
    let mut site = trio(&RELEASES, "appendonly yes\n")?;
    site.init(&[], "")?;
    let master = &site.nodes[0];
    assert_fails_with(site.upgrade("start --to redis-8.0 --hold-before-master"), &["the master is next"])?;
    master.stop()?;
    master.start(RELEASES[1], &[])?;
    await_text(&site, "upgrade explain", "[changed-outside]")?;
    await_text(&site, "status", "somebody else has changed n")?;
    master.ask::<()>("SET late 1")?;
    site.await_links()?;
    site.upgrade("rollback")?;
    assert_all_run(&site, RELEASES[0])?;
    site.await_links()?;
    ensure!(master.ask::<u8>("GET late")? == 1);
    await_text(&site, "upgrade report", "somebody else has changed the server to redis-8.0")
}

#[test]
fn replicas_refuse_an_empty_master_until_the_operator_accepts_it() -> Result<()> {
    let mut site = trio(&RELEASES, "save \"\"\n")?;
    site.init(&[], "")?;
    let (master, replica) = (&site.nodes[0], &site.nodes[1]);
    master.ask::<()>("SET kept 1")?;
    assert_fails_with(site.upgrade("start --to redis-8.0 --hold-before-master"), &["the master is next"])?;
    master.stop()?;
    drop(fs::remove_file(master.dir.join("dump.rdb")));
    master.start(RELEASES[0], &[])?;
    let command = "translate redis-7.0 --loss refuse --all --for 1m";
    await_text(&site, "upgrade explain", command)?;
    ensure!(replica.ask::<u8>("GET kept")? == 1);

    site.segue(0, command)?;
    site.await_links()?;
    ensure!(replica.ask::<u8>("DBSIZE")? == 0);
    Ok(())
}

/// Returns an upgraded site, and its master, which has restarted from a snapshot without most keys.
fn with_depleted_master() -> Result<(Site, usize)> {
    let mut site = trio(&RELEASES, "save 900 1\n")?;
    site.init(&[], "")?;
    site.upgrade("start --to redis-8.0")?;
    let at = *site.masters().first().context("there is no master")?;
    let (master, replica) = (&site.nodes[at], &site.nodes[(at + 1) % 3]);
    await_saved_role(master, false)?;
    master.ask::<()>("SET saved 1")?;
    master.ask::<()>("SAVE")?;
    (0..20).try_for_each(|number| master.ask::<()>(&format!("SET unsaved-{number} 1")))?;
    site.nodes.iter().try_for_each(|node| await_key(node, "unsaved-19"))?;

    master.crash()?;
    master.start(RELEASES[1], &[])?;
    await_text(&site, "upgrade status", "[empty-master]")?;
    ensure!(replica.ask::<u8>("GET unsaved-19")? == 1);
    Ok((site, at))
}

fn assert_rollback_restores_the_keys(site: &Site) -> Result<()> {
    let roll_back = |options: &str| site.segue(0, &format!("upgrade rollback --wait --timeout 9m {options}"));
    assert_fails_with(roll_back("--force"), &["it has restarted without the data of ", " keys against "])?;
    roll_back("--accept-losses")?;
    site.nodes.iter().try_for_each(|node| await_key(node, "unsaved-19"))
}

#[test]
fn replicas_refuse_a_master_that_has_lost_most_keys_to_an_old_snapshot_and_the_rollback_restores_them()
-> Result<()> {
    let (site, at) = with_depleted_master()?;
    site.nodes[at].stop()?;
    assert_rollback_restores_the_keys(&site)
}

#[test]
fn replicas_keep_refusing_such_a_master_after_it_has_grown_and_restarted_again() -> Result<()> {
    let (site, at) = with_depleted_master()?;
    let master = &site.nodes[at];
    // Only a rollback shows that the sidecars have agreed on the refusals.
    assert_fails_with(site.segue(0, "upgrade rollback --wait --timeout 9m --force"), &[" keys against "])?;
    (0..999).try_for_each(|number| master.ask::<()>(&format!("SET filler-{number} 1")))?;
    master.stop()?;
    master.start(RELEASES[1], &[])?;
    // The probe may have a key too.
    await_text(&site, "upgrade status", "(keys: 100")?;
    assert_rollback_restores_the_keys(&site)
}

#[test]
fn a_rollback_replaces_such_a_master_while_it_serves_and_keeps_its_new_writes() -> Result<()> {
    let (site, at) = with_depleted_master()?;
    let master = &site.nodes[at];
    master.ask::<()>("CONFIG SET rdbcompression no")?;
    // The master that is restored then looks depleted in its turn.
    (0..99).try_for_each(|number| master.ask::<()>(&format!("SET filler-{number} 1")))?;
    let mut client = master.connect()?;
    let writer = std::thread::spawn(move || {
        let is_acknowledged = |number: &u32| {
            std::thread::sleep(std::time::Duration::from_millis(5));
            redis::cmd("SET").arg(format!("since-restart-{number}")).arg(1).exec(&mut client).is_ok()
        };
        (0..u32::MAX).take_while(is_acknowledged).last()
    });
    assert_rollback_restores_the_keys(&site)?;
    let last = writer.join().unwrap().context("nothing was written")?;
    let kept = fs::read(master.dir.join("kept-by-rollback-1/dump.rdb"))?;
    ensure!(String::from_utf8_lossy(&kept).contains(&format!("since-restart-{last}")));
    Ok(())
}

#[test]
fn neither_finalize_nor_a_crash_of_all_servers_gives_up_the_replicas_data_unasked() -> Result<()> {
    let (site, _) = with_depleted_master()?;
    site.segue(0, "upgrade waive server-crashed")?;
    let is_agreed =
        || Ok(site.segue(0, "upgrade status")?.contains("has restarted without the data").then_some(()));
    wait_for(SYNC_TIME_MAX, is_agreed)?.context("the journal doesn't show the refusal")?;
    assert_fails_with(site.segue(0, "upgrade finalize"), &["finalize would let a sync delete"])?;
    for node in &site.nodes {
        node.ask::<()>("SAVE")?;
    }
    site.nodes.iter().try_for_each(Node::crash)?;
    assert_rollback_restores_the_keys(&site)
}

#[test]
fn replicas_sync_from_a_master_whose_keys_have_expired_during_its_restart() -> Result<()> {
    for persistence in ["appendonly yes\n", "save 900 1\n"] {
        let mut site = trio(&RELEASES, persistence)?;
        site.init(&[], "")?;
        site.upgrade("start --to redis-8.0")?;
        let master = &site.nodes[site.masters()[0]];
        await_saved_role(master, false)?;
        (0..99).try_for_each(|number| master.ask::<()>(&format!("SET brief-{number} 1 EX 3")))?;
        master.ask::<()>("SET lasting 1")?;
        // The replicas then can't resume from the snapshot at the stop.
        master.ask::<()>("SAVE")?;
        master.ask::<()>("SET unsaved 1")?;
        site.nodes.iter().try_for_each(|node| await_key(node, "unsaved"))?;
        master.crash()?;
        std::thread::sleep(std::time::Duration::from_secs(3));
        master.start(RELEASES[1], &[])?;
        master.ask::<()>("SET since-restart 1")?;
        site.nodes.iter().try_for_each(|node| await_key(node, "since-restart"))?;
    }
    Ok(())
}

/// Starts an upgrade that pauses after the switchover, because the old master can't be upgraded. Returns the new master's index.
fn pause_after_the_switchover(site: &mut Site) -> Result<usize> {
    let port = site.nodes[0].port;
    let install = format!(
        r#"install=["sh","-c","case {{release}} in redis-8*) test {{store_port}} != {port} ;; esac"]"#
    );
    site.init(&["--hook", &install], "attempts_max = 1")?;
    assert_fails_with(site.upgrade("start --to redis-8.0"), &["handed the master role", "install failed"])?;
    site.await_links()?;
    site.masters().pop().context("there is no master")
}

#[test]
fn saved_writes_survive_a_restart_of_all_servers_after_the_switchover() -> Result<()> {
    let mut site = trio(&RELEASES, "save 900 1\n")?;
    let promoted = pause_after_the_switchover(&mut site)?;
    await_saved_role(&site.nodes[promoted], false)?;
    site.nodes[0].stop()?;
    site.nodes[promoted].ask::<()>("SET newest 1")?;
    site.nodes[1..].iter().try_for_each(Node::stop)?;

    for (node, release) in site.nodes.iter().zip([RELEASES[0], RELEASES[1], RELEASES[1]]) {
        node.start(release, &[])?;
    }
    assert_eq!(site.masters(), [promoted]);
    await_key(&site.nodes[0], "newest")
}

#[test]
fn a_deposed_master_that_restarts_as_a_master_does_not_overwrite_its_successor() -> Result<()> {
    let mut site = trio(&RELEASES, "save 900 1\n")?;
    site.nodes[0].ask::<()>("SET older 1")?;
    let original = fs::read(site.nodes[0].file())?;
    let successor = pause_after_the_switchover(&mut site)?;
    await_saved_role(&site.nodes[successor], false)?;
    site.nodes[0].stop()?;
    site.nodes[successor].ask::<()>("SET newest 1")?;
    site.nodes[successor].stop()?;

    // Configuration management restores the original roles.
    restore_replicaof(&site.nodes[successor])?;
    fs::write(site.nodes[0].file(), original)?;
    site.nodes[successor].start(RELEASES[1], &[])?;
    // At first, its sidecar can't demote it.
    site.nodes[0].start(RELEASES[0], &["--rename-command", "REPLICAOF", "HIDDEN"])?;
    await_text(&site, "upgrade explain", "deposed-master")?;
    site.nodes[0].stop()?;
    site.nodes[0].start(RELEASES[0], &[])?;
    site.nodes.iter().try_for_each(|node| await_key(node, "newest"))
}

#[test]
fn a_master_that_restarts_as_a_replica_does_not_sync_from_the_end_of_a_chain() -> Result<()> {
    let mut site = trio(&RELEASES, "save 900 1\n")?;
    let successor = pause_after_the_switchover(&mut site)?;
    let master = &site.nodes[successor];
    await_saved_role(master, false)?;
    stop_master_ahead_of_a_chain(master, &site.nodes[3 - successor], &site.nodes[0])?;

    restore_replicaof(master)?;
    master.start(RELEASES[1], &[])?;
    await_text(&site, "upgrade explain", "restarted-master")?;
    site.nodes.iter().try_for_each(|node| await_key(node, "newest"))
}

/// The control for the previous test.
#[test]
fn without_segue_such_a_master_loses_its_newest_writes() -> Result<()> {
    let site = trio(&RELEASES[1..], "save 900 1\n")?;
    site.await_links()?;
    let (end, master, middle) = (&site.nodes[0], &site.nodes[1], &site.nodes[2]);
    master.ask::<()>("REPLICAOF NO ONE")?;
    middle.ask::<()>(&format!("REPLICAOF 127.0.0.1 {}", master.port))?;
    stop_master_ahead_of_a_chain(master, middle, end)?;

    master.start(RELEASES[1], &[])?;
    let has_lost_write = || Ok((master.ask::<u8>("EXISTS newest").ok() == Some(0)).then_some(()));
    wait_for(SYNC_TIME_MAX, has_lost_write)?.context("the master has kept its write")
}

/// Makes `end` replicate from `middle`, and stops their master with the key `newest`, which neither has.
fn stop_master_ahead_of_a_chain(master: &Node, middle: &Node, end: &Node) -> Result<()> {
    master.ask::<()>("SET older 1")?;
    end.stop()?;
    // Its sidecar can't point it at the master.
    let port = middle.port.to_string();
    end.start(RELEASES[1], &["--replicaof", "127.0.0.1", &port, "--rename-command", "REPLICAOF", "HIDDEN"])?;
    await_key(end, "older")?;
    master.ask::<()>("ACL SETUSER default -psync -sync")?;
    master.ask::<()>("CLIENT KILL TYPE replica")?;
    master.ask::<()>("SET newest 1")?;
    master.stop()
}

/// Makes a former replica's config file point at its last master again.
fn restore_replicaof(node: &Node) -> Result<()> {
    let log = node.log();
    let link = log.lines().rev().find_map(|line| line.split_once("Connecting to MASTER 127.0.0.1:"));
    node.configure(&format!("replicaof 127.0.0.1 {}\n", link.context("no link")?.1))
}

fn await_key(node: &Node, key: &str) -> Result<()> {
    let has_key = || Ok(node.ask::<u8>(&format!("GET {key}")).ok());
    wait_for(SYNC_TIME_MAX, has_key)?.map(drop).with_context(|| format!("{key} is lost:\n{}", node.log()))
}

/// Waits until the node's config file has, or lacks, a `replicaof` line.
fn await_saved_role(node: &Node, is_replica: bool) -> Result<()> {
    let is_saved =
        || Ok((fs::read_to_string(node.file())?.contains("replicaof") == is_replica).then_some(()));
    wait_for(SYNC_TIME_MAX, is_saved)?.context("the config file doesn't have the server's role")
}

#[test]
fn a_promoted_server_keeps_an_unreplicated_write_when_it_restarts() -> Result<()> {
    let mut site = trio(&RELEASES, "appendonly yes\n")?;
    let promoted = pause_after_the_switchover(&mut site)?;
    let promoted = &site.nodes[promoted];
    await_saved_role(promoted, false)?;
    // This keeps the replicas away until the restart.
    promoted.ask::<()>("ACL SETUSER default -psync -sync")?;
    promoted.ask::<()>("CLIENT KILL TYPE replica")?;
    promoted.ask::<()>("SET unreplicated 1")?;
    promoted.stop()?;
    let has_write = |node: &Node| node.ask::<bool>("EXISTS unreplicated").unwrap_or(false);
    ensure!(!site.nodes.iter().any(has_write), "the write was replicated");

    promoted.start(RELEASES[1], &[])?;
    wait_for(SYNC_TIME_MAX, || Ok(site.nodes.iter().all(has_write).then_some(())))?
        .context("the write is lost")
}

#[test]
fn a_promoted_server_that_was_replaced_while_it_was_down_becomes_a_replica() -> Result<()> {
    let mut site = trio(&RELEASES, "appendonly yes\n")?;
    let promoted = pause_after_the_switchover(&mut site)?;
    let replacement = if promoted == 1 { 2 } else { 1 };
    let promoted = &site.nodes[promoted];
    await_saved_role(promoted, false)?;
    promoted.stop()?;
    site.nodes[replacement].ask::<()>("REPLICAOF NO ONE")?;
    site.nodes[replacement].ask::<()>("SET later 1")?;
    await_saved_role(&site.nodes[replacement], false)?;

    promoted.start(RELEASES[1], &[])?;
    await_saved_role(promoted, true)?;
    assert_eq!(site.masters(), [replacement]);
    assert_eq!(promoted.ask::<u8>("GET later")?, 1);
    Ok(())
}

#[test]
fn a_replica_returns_to_its_gate_if_the_master_is_lost_before_its_stop() -> Result<()> {
    let mut site = trio(&RELEASES, "")?;
    // This keeps the first replica at its stop, with a running server.
    site.init(&["--hook", r#"stop=["sh","-c","sleep 2; false"]"#], "attempts_max = 10")?;
    let await_step = |step: &str| {
        let is_pending = || Ok((site.status()?["transaction"]["pending"][0]["step"] == step).then_some(()));
        wait_for(SYNC_TIME_MAX, is_pending)?
            .with_context(|| format!("{step} is not pending: {:?}", site.status()))
    };
    site.segue(0, "upgrade start --to redis-8.0")?;
    await_step("stop")?;
    site.nodes[0].stop()?;
    await_step("gate-before")?;
    site.nodes[0].start(RELEASES[0], &[])?;
    await_step("stop")
}

#[test]
fn the_roles_after_a_hand_over_survive_a_restart() -> Result<()> {
    let site = trio(&RELEASES, "appendonly yes\nappendfsync always\n")?;
    let [from, to] = [0, 1].map(|at| format!("127.0.0.1:{}", site.nodes[at].port));
    let mut hand_over = std::process::Command::new(env!("CARGO_BIN_EXE_segue"));
    let output = hand_over.args(["hand-over", "--store", &from, "--to", &to]).output()?;
    ensure!(output.status.success(), "{output:?}");
    site.nodes[0].stop()?;
    site.nodes[1].ask::<()>("SET newest 1")?;
    site.nodes[1..].iter().try_for_each(Node::stop)?;

    site.start(RELEASES[0], &[])?;
    for replica in [&site.nodes[0], &site.nodes[2]] {
        let info = replica.info()?;
        assert_eq!(info.number("master_port")?, u64::from(site.nodes[1].port));
        assert_eq!(info.get("slave_read_only"), Some("1"));
        await_key(replica, "newest")?;
    }
    Ok(())
}

#[test]
fn a_hand_over_recognizes_a_successor_that_announces_its_sidecar_s_port() -> Result<()> {
    let mut site = trio(&RELEASES, "")?;
    site.init(&[], "")?;
    let successor = &site.nodes[1];
    let config: toml::Table = fs::read_to_string(&successor.config)?.parse()?;
    let link = config["link"][0]["listen"].as_str().context("no link")?.parse::<std::net::SocketAddr>()?;
    successor.ask::<()>(&format!("CONFIG SET replica-announce-port {}", link.port()))?;
    successor.ask::<()>("CLIENT KILL TYPE master")?;
    site.await_links()?;

    site.segue(0, &format!("hand-over --to {}", successor.address()))?;
    assert_eq!(site.masters(), [1]);
    Ok(())
}

#[test]
fn a_hand_over_leaves_configs_with_an_included_user_loadable() -> Result<()> {
    let site = site(&RELEASES, 3, "include users.conf\n")?;
    for node in &site.nodes {
        fs::write(node.dir.join("users.conf"), "user shop on >secret ~* +@all\n")?;
    }
    site.replicate()?;
    site.start(RELEASES[0], &[])?;
    // Segue can't read this server's files, just as if it were on another host.
    let included = site.nodes[2].dir.join("users.conf");
    let hidden = included.with_extension("hidden");
    fs::rename(&included, &hidden)?;
    let [from, to, other] = [0, 1, 2].map(|at| format!("127.0.0.1:{}", site.nodes[at].port));
    let hand_over = |to: &str| {
        let output = Command::new(env!("CARGO_BIN_EXE_segue"))
            .args(["hand-over", "--store", &from, "--to", to])
            .output()?;
        let said = String::from_utf8(output.stderr)?.split_whitespace().collect::<Vec<_>>().join(" ");
        anyhow::Ok((output.status.success(), said))
    };
    let (is_done, said) = hand_over(&other)?;
    ensure!(
        !is_done && said.contains("SEGUE_SAVE_ROLES=rewrite") && said.contains("is still the master"),
        "{said}"
    );
    let (is_done, said) = hand_over(&to)?;
    ensure!(is_done && said.matches("can't save its new role").count() == 1, "{said}");
    ensure!(said.contains(&format!("{other} can't save")) && said.contains("the user shop"), "{said}");
    fs::rename(&hidden, &included)?;

    site.nodes.iter().try_for_each(Node::stop)?;
    site.start(RELEASES[0], &[])?;
    assert_eq!(site.masters(), [1]);
    Ok(())
}
