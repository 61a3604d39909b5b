//! Tests that refused replicas recover on their own once the operator follows the advice from `segue status`.

use std::{
    collections::BTreeSet,
    fs,
    io::Write,
    net::TcpStream,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use redis::Connection;
use segue_lab::{
    child::wait_for,
    command,
    data::{self, Newer},
    server::{Options, Server},
    sidecar::Sidecar,
    stores::Store,
};

use crate::{
    backups::back_up,
    cluster::{Cluster, Plan, SYNC_TIME_MAX, link_is_up},
    reload::reload,
};

/// Timeout for a refused replica to resync. If the sidecar didn't recheck the cause, the backoff could last up to 60 s.
const RETURN_TIME_MAX: Duration = Duration::from_secs(30);
/// How long the cause of a refusal stays in place, so that the replica makes several attempts.
const OBSTACLE_TIME: Duration = Duration::from_secs(8);
const TROUBLESHOOTING: &str = include_str!("../../docs/troubleshooting.md");

/// Refusal reasons that tests trigger, each with the module whose test follows the advice.
const PROVOKED: [(&str, &str); 27] = [
    ("loss", "refusals"),
    ("unknown-release", "refusals"),
    ("missing-psync", "refusals"),
    ("missing-capability", "refusals"),
    ("links-max", "refusals"),
    ("undecided-links-max", "refusals"),
    ("held-bytes-total-max", "refusals"),
    ("unsupported-pair", "unknown_releases"),
    ("newer-snapshot", "unknown_releases"),
    ("no-master", "master_link"),
    ("shifted-offsets", "handover"),
    ("slot-migration", "slots"),
    ("self-loop", "links in tests/netns"),
    ("empty-master", "node::outside"),
    ("unknown-tls", "tls in tests/netns"),
    ("deposed-master", "node::outside"),
    ("restarted-master", "node::outside"),
    ("unkept-copy", "upgrade::short_log"),
    ("stranger", "strangers in tests/netns"),
    ("plain-on-tls", "tls"),
    ("tls-on-plain", "tls"),
    ("tls-certificate-expired", "tls"),
    ("tls-unknown-ca", "tls"),
    ("tls-wrong-name", "tls"),
    ("tls-certificate", "tls"),
    ("tls-alert", "tls"),
    ("tls-failed", "tls"),
];
/// Refusal reasons that no test with real servers triggers, each with an explanation.
const NOT_PROVOKED: [(&str, &str); 10] = [
    ("undescribed", "only described protocols have it, and these servers have none"),
    ("missing-connection", "a replica opens both connections to the same address"),
    ("open-files", "needs more links than the system has files for"),
    ("handshake-timeout", "a server never stops in the middle of a command"),
    ("no-original-destination", "needs a kernel that redirects a connection and does not track it"),
    ("peer-gone", "needs a reload between the accept and the dial of one connection"),
    ("accept", "needs a connection that breaks before it is examined"),
    ("tls-no-certificate", "a server with TLS does not start without a certificate"),
    ("tls-timeout", "a server never stops in the middle of a handshake"),
    ("tls-no-keys", "needs a reload between the accept and the handshake of one connection"),
];

/// Kinds of losses for which the tests of this module refuse a replica.
const PROVOKED_LOSSES: [&str; 17] = [
    "array",
    "database",
    "disabled-command",
    "function-library",
    "geo-any",
    "geo-box",
    "geo-polygon",
    "geo-wide",
    "hash-field-ttl",
    "module-aux",
    "module-command",
    "module-type",
    "restore-payload",
    "script",
    "stream-nacked",
    "unknown-command",
    "vector-set",
];
/// Kinds of loss that no test in this module triggers a refusal for, each with an explanation.
const NOT_PROVOKED_LOSSES: [(&str, &str); 16] = [
    ("bitmap", "needs Redis 8.12, which can't be fetched"),
    ("eviction-protection", "needs Redis 8.12, which can't be fetched"),
    ("set-member-ttl", "needs Redis 8.12, which can't be fetched"),
    ("path-hash", "needs Valkey 9.2, which can't be fetched"),
    ("missing-key", "only follows another loss that was accepted"),
    ("json-number", "needs valkey-json, which can't be fetched"),
    ("key-metadata", "no module that can be fetched writes it"),
    ("slot-import", "needs three nodes: an older replica of a master whose slots move"),
    ("slot-migration", "needs three nodes: an older replica of a master whose slots move"),
    ("slot-trim", "needs three nodes: an older replica of a master whose slots move"),
    (
        "unknown-form",
        "needs a cluster, in which a master sorts by a pattern: the tables know all other forms",
    ),
    ("other", "stands for several kinds in the metrics, and is never the cause"),
    ("shard-message", "is never refused"),
    ("stream-counters", "is never refused"),
    ("stream-consumer-active-time", "is never refused"),
    ("stream-idempotence", "is never refused"),
];

/// Returns the labels in the first column of the tables in one section of the troubleshooting page.
fn labels(section: &str) -> BTreeSet<&'static str> {
    let sections = TROUBLESHOOTING.split("\n## ").filter(|text| text.starts_with(section));
    let rows = sections.flat_map(str::lines).filter(|line| line.starts_with("| `"));
    let cells = rows.filter_map(|line| line.strip_prefix("| ")?.split(" | ").next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

/// Checks that `listed` contains each of `labels` exactly once.
fn assert_lists_all(listed: &[&str], labels: &BTreeSet<&str>) {
    let unique: BTreeSet<_> = listed.iter().copied().collect();
    assert_eq!((unique.len(), &unique), (listed.len(), labels));
}

#[test]
fn every_reason_is_provoked_or_has_a_cause_why_not() {
    let reasons: Vec<_> = PROVOKED.iter().chain(&NOT_PROVOKED).map(|(reason, _)| *reason).collect();
    assert_lists_all(&reasons, &labels("Refused links"));
    let not_provoked = NOT_PROVOKED_LOSSES.iter().map(|(kind, _)| *kind);
    let losses: Vec<_> = PROVOKED_LOSSES.into_iter().chain(not_provoked).collect();
    assert_lists_all(&losses, &labels("Losses"));
}

/// Runs commands given as space-separated words.
fn run(connection: &mut Connection, commands: &[&str]) -> Result<()> {
    for words in commands {
        let words: Vec<_> = words.split(' ').collect();
        redis::cmd(words[0]).arg(&words[1..]).exec(connection).with_context(|| words.join(" "))?;
    }
    Ok(())
}

/// Waits for a refusal with this text in its detail, and checks that `segue status` gives this advice.
pub fn await_refusal(sidecar: &Sidecar, reason: &str, detail: &str, advice: &str) -> Result<()> {
    let refused = wait_for(SYNC_TIME_MAX, || {
        let status = sidecar.status()?;
        let mut refusals = status["refusals"].as_array().into_iter().flatten();
        let is_expected = |refusal: &&serde_json::Value| {
            refusal["reason"] == reason
                && refusal["detail"].as_str().is_some_and(|text| text.contains(detail))
        };
        Ok(refusals.find(is_expected).map(drop))
    })?;
    refused.with_context(|| format!("no refusal {reason}: {detail}\n{}", sidecar.log_text()))?;
    let text = segue(sidecar, &["status"])?;
    ensure!(text.contains(advice), "the status does not advise to {advice:?}:\n{text}");
    Ok(())
}

/// Runs a `segue` subcommand against the sidecar, and returns its output.
fn segue(sidecar: &Sidecar, words: &[&str]) -> Result<String> {
    let output = sidecar.command(words).output()?;
    ensure!(output.status.success(), "segue {words:?} failed: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Checks that the replica reconnects in time, replicates from its master, and has the same data.
pub fn assert_returns(cluster: &Cluster, what: &str) -> Result<()> {
    let since = Instant::now();
    let follows = || -> Result<Option<()>> {
        command!("INCR", "newest").exec(&mut cluster.master.client()?)?;
        Ok(link_is_up(&cluster.replica)?.then_some(()))
    };
    wait_for(RETURN_TIME_MAX, follows)?.with_context(|| {
        let (sidecar, replica) = (cluster.sidecar.log_text(), cluster.replica.log_text());
        format!("{what}: the replica does not return\n{sidecar}\n{replica}")
    })?;
    println!("{what}: returned after {:.1} s", since.elapsed().as_secs_f64());
    cluster.assert_equal().with_context(|| what.to_owned()).map(drop)
}

/// Content that a replica can't hold.
struct Obstacle {
    stores: (&'static str, &'static str),
    content: Newer,
    kind: &'static str,
    /// The part of the advice that the test follows.
    advice: &'static str,
    /// Commands that carry out the advice.
    remedy: &'static [&'static str],
}

const DELETE: &str = "delete that content on the master";
const OBSTACLES: [Obstacle; 5] = [
    Obstacle {
        stores: ("redis-8.0", "redis-6.0"),
        content: Newer::VectorSets,
        kind: "vector-set",
        advice: DELETE,
        remedy: &["DEL newer:vectors"],
    },
    Obstacle {
        stores: ("redis-8.0", "redis-6.2"),
        content: Newer::FieldTtls,
        kind: "hash-field-ttl",
        advice: DELETE,
        remedy: &["DEL newer:hash:small newer:hash:large"],
    },
    Obstacle {
        stores: ("redis-7.0", "redis-6.0"),
        content: Newer::Functions,
        kind: "function-library",
        advice: "delete the functions on the master (FUNCTION DELETE)",
        remedy: &["FUNCTION DELETE segue_lab"],
    },
    Obstacle {
        stores: ("redis-8.10", "redis-8.6"),
        content: Newer::Arrays,
        kind: "array",
        advice: DELETE,
        remedy: &["DEL newer:array newer:array:cursor"],
    },
    Obstacle {
        stores: ("redis-8.10", "redis-7.0"),
        content: Newer::Nacked,
        kind: "stream-nacked",
        advice: DELETE,
        remedy: &["DEL newer:nacked"],
    },
];

/// Checks that a refused replica resyncs once the offending content is deleted, and that the master takes no snapshots until then.
fn assert_returns_after_deletion(obstacle: &Obstacle, in_snapshot: bool) -> Result<()> {
    let Obstacle { stores: (master, replica), content, kind, advice, remedy } = obstacle;
    let cluster = Plan::new(master, replica).start()?;
    let mut master = cluster.master.client()?;
    data::fill_core(&mut master, 1)?;
    if in_snapshot {
        data::fill_newer(&mut master, *content)?;
        cluster.replicate()?;
    } else {
        cluster.replicate()?;
        cluster.await_link_up()?;
        cluster.await_equal_offsets()?;
        data::fill_newer(&mut master, *content)?;
    }
    await_refusal(&cluster.sidecar, "loss", kind, advice)?;
    let (full, _) = cluster.syncs()?;
    std::thread::sleep(OBSTACLE_TIME);
    ensure!(
        cluster.syncs()?.0 == full,
        "{kind}: the master made snapshots that could only be refused: {:?}, before {full}",
        cluster.syncs()?
    );
    run(&mut master, remedy)?;
    let place = if in_snapshot { "snapshot" } else { "command stream" };
    assert_returns(&cluster, &format!("{kind} in the {place}"))?;
    ensure!(cluster.data_losses()?.is_empty(), "content was omitted: {:#?}", cluster.data_losses()?);
    Ok(())
}

#[test]
fn a_replica_refused_in_the_stream_returns_once_the_content_is_deleted() -> Result<()> {
    OBSTACLES.iter().try_for_each(|obstacle| assert_returns_after_deletion(obstacle, false))
}

#[test]
fn a_replica_refused_in_the_snapshot_returns_once_the_content_is_deleted() -> Result<()> {
    OBSTACLES.iter().try_for_each(|obstacle| assert_returns_after_deletion(obstacle, true))
}

/// The sidecar doesn't query the master for a value this large, so every attempt costs the master a snapshot and the backoff grows.
#[test]
fn a_replica_returns_within_seconds_after_a_large_value_is_deleted() -> Result<()> {
    /// Number of attempts to wait for. The backoff after the last one is 32 s.
    const ATTEMPTS: u64 = 5;
    const QUICK_RETURN_MAX: Duration = Duration::from_secs(20);
    let cluster = Plan::new("redis-8.0", "redis-7.0").start()?;
    let mut master = cluster.master.client()?;
    let value = "x".repeat(100 << 10);
    for field in 0..30 {
        command!("HSET", "large", field, &value).exec(&mut master)?;
    }
    command!("HPEXPIRE", "large", 3_600_000, "FIELDS", 1, 0).exec(&mut master)?;
    cluster.replicate()?;
    let refused = wait_for(SYNC_TIME_MAX, || {
        let is_alone = cluster.master.info("replication")?.number("connected_slaves")? == 0;
        Ok((is_alone && cluster.syncs()?.0 >= ATTEMPTS).then_some(()))
    })?;
    refused.with_context(|| format!("too few attempts\n{}", cluster.sidecar.log_text()))?;
    run(&mut master, &["DEL large"])?;
    let since = Instant::now();
    assert_returns(&cluster, "large value")?;
    let time = since.elapsed();
    ensure!(time < QUICK_RETURN_MAX, "the replica returned only after {time:?}");
    Ok(())
}

/// A pair of servers, and commands that have no equivalent in the older release even though the replica could hold their results.
struct WithoutForm {
    stores: (&'static str, &'static str),
    master_arguments: &'static [&'static str],
    advice: &'static str,
    /// The commands, each preceded by the kind of loss that it causes.
    commands: &'static [(&'static str, &'static str)],
}

const BY_ITSELF: &str = "the replica returns by itself";
const WITHOUT_FORM: [WithoutForm; 3] = [
    WithoutForm {
        stores: ("redis-8.0", "redis-6.0"),
        master_arguments: &[],
        advice: BY_ITSELF,
        commands: &[
            ("geo-box", "GEOSEARCHSTORE near places FROMMEMBER a BYBOX 50 50 km"),
            ("geo-any", "GEORADIUS places 13 52 500 km COUNT 1 ANY STORE near"),
            ("geo-wide", "GEORADIUS places 13 52 4600 km STORE near"),
        ],
    },
    WithoutForm {
        stores: ("valkey-9.1", "valkey-8.1"),
        master_arguments: &[],
        advice: BY_ITSELF,
        commands: &[("geo-polygon", "GEOSEARCHSTORE near places BYPOLYGON 3 10 50 20 50 15 60")],
    },
    WithoutForm {
        stores: ("redis-6.2", "redis-6.0"),
        master_arguments: &["--lua-replicate-commands", "no"],
        advice: "set `lua-replicate-commands yes` on the master",
        commands: &[("script", "EVAL return(redis.call('LPOP',KEYS[1],3)) 1 list")],
    },
];

#[test]
fn a_replica_returns_by_itself_after_a_command_without_an_older_form() -> Result<()> {
    for WithoutForm { stores: (master, replica), master_arguments, advice, commands } in WITHOUT_FORM {
        let cluster = Plan { master_arguments, ..Plan::new(master, replica) }.link()?;
        let mut client = cluster.master.client()?;
        run(&mut client, &["GEOADD places 13.4 52.5 a 13.5 52.6 b", "RPUSH list a b c d"])?;
        for &(kind, command) in commands {
            run(&mut client, &[command])?;
            await_refusal(&cluster.sidecar, "loss", kind, advice)?;
            assert_returns(&cluster, kind)?;
            if kind == "script" {
                run(&mut client, &["CONFIG SET lua-replicate-commands yes", command])?;
                cluster.assert_equal()?;
                let refused = cluster.sidecar.metric("segue_refusals_total{reason=\"loss\"}")?;
                ensure!(cluster.syncs()?.0 == 2, "the script was refused again, {refused:?} refusals in all");
            }
        }
    }
    Ok(())
}

/// Restarts the replica on the same port with different arguments, as after a config change.
fn restart_replica(cluster: &mut Cluster, arguments: &[&str]) -> Result<()> {
    cluster.replica.stop()?;
    let options = Options { port: Some(cluster.replica.port()), ..Options::new().arguments(arguments) };
    cluster.replica = Server::start(cluster.replica.store(), options)?;
    cluster.replica.replicate_from(cluster.link_port)
}

#[test]
fn a_replica_with_too_few_databases_returns_once_the_advice_is_followed() -> Result<()> {
    let plan = Plan { replica_arguments: &["--databases", "2"], ..Plan::new("redis-8.0", "redis-8.0") };
    let advice = "delete the keys in that database on the master (FLUSHDB), or configure the replica";
    for deletes in [true, false] {
        let mut cluster = plan.link()?;
        let mut master = cluster.master.client()?;
        run(&mut master, &["SET price 100", "SELECT 3", "SET price 7"])?;
        await_refusal(&cluster.sidecar, "loss", "database 3", advice)?;
        if deletes {
            run(&mut master, &["FLUSHDB"])?;
        } else {
            restart_replica(&mut cluster, &[])?;
        }
        assert_returns(&cluster, if deletes { "emptied database" } else { "raised databases" })?;
    }
    Ok(())
}

/// Returns the options that load the modules of Redis 7.4.
pub fn modules() -> Result<Vec<String>> {
    let files = Store::want("redis-7.4")?.modules()?;
    Ok(files.iter().flat_map(|file| ["--loadmodule".to_owned(), file.display().to_string()]).collect())
}

/// Merely loading the modules causes no refusal, even though Search then adds data to every snapshot.
#[test]
fn a_replica_without_its_masters_modules_returns_once_the_advice_is_followed() -> Result<()> {
    let modules = modules()?;
    let modules: Vec<&str> = modules.iter().map(String::as_str).collect();
    let advice =
        "load the module on the replica, in the master's version or a newer one, or delete its content";
    let document = "JSON.SET document $ 1";
    let index = "FT.CREATE index ON HASH SCHEMA f TEXT";
    for (kind, replica, in_snapshot, content, removal) in [
        ("module-type", "redis-7.4", true, document, "DEL document"),
        ("module-command", "redis-7.4", false, document, "DEL document"),
        ("module-aux", "redis-7.4", true, index, "FT.DROPINDEX index"),
        // Between equal releases, all else passes unchanged. A direct replica would end its process.
        ("module-type", "redis-8.0", true, document, "DEL document"),
        ("module-aux", "redis-8.0", true, index, "FT.DROPINDEX index"),
    ] {
        let plan = Plan { master_arguments: &modules, ..Plan::new("redis-8.0", replica) };
        let mut cluster = if in_snapshot { plan.start()? } else { plan.link()? };
        let mut master = cluster.master.client()?;
        run(&mut master, &["SET plain 1", content])?;
        if in_snapshot {
            cluster.replicate()?;
        }
        await_refusal(&cluster.sidecar, "loss", kind, advice)?;
        run(&mut master, &[removal])?;
        assert_returns(&cluster, &format!("{kind}: deleted content"))?;
        if kind == "module-type" {
            run(&mut master, &[content])?;
            await_refusal(&cluster.sidecar, "loss", "module-command", advice)?;
            restart_replica(&mut cluster, &modules)?;
            let returned = wait_for(RETURN_TIME_MAX, || Ok(link_is_up(&cluster.replica)?.then_some(())))?;
            returned.with_context(|| format!("no return with the module\n{}", cluster.sidecar.log_text()))?;
            let value: String =
                redis::cmd("JSON.GET").arg("document").query(&mut cluster.replica.client()?)?;
            ensure!(value == "1", "the replica has the document {value}");
        }
    }
    Ok(())
}

#[test]
fn a_replica_returns_once_it_no_longer_disables_a_command() -> Result<()> {
    let plan = Plan {
        master_arguments: &["--rename-command", "SADD", "include", "--rename-command", "HSET", "put"],
        replica_arguments: &["--rename-command", "SADD", ""],
        ..Plan::new("redis-8.0", "redis-6.0")
    };
    let mut cluster = plan.link()?;
    let mut master = cluster.master.client()?;
    run(&mut master, &["include s a"])?;
    await_refusal(&cluster.sidecar, "loss", "disabled-command", "remove the rename-command of that command")?;
    restart_replica(&mut cluster, &[])?;
    assert_returns(&cluster, "enabled command")?;
    let refused = cluster.sidecar.metric("segue_refusals_total{reason=\"loss\"}")?;
    run(&mut master, &["include s b"])?;
    cluster.assert_equal()?;
    ensure!(
        cluster.sidecar.metric("segue_refusals_total{reason=\"loss\"}")? == refused,
        "the command is still refused\n{}",
        cluster.sidecar.log_text()
    );

    // Without this right, the sidecar can't ask what the other name stands for.
    run(&mut master, &["ACL SETUSER default -command", "put h f v"])?;
    await_refusal(&cluster.sidecar, "loss", "unknown-command", BY_ITSELF)?;
    run(&mut master, &["ACL SETUSER default +command"])?;
    assert_returns(&cluster, "unknown command")
}

#[test]
fn a_replica_returns_once_the_loss_is_accepted() -> Result<()> {
    let cluster = Plan::new("redis-8.0", "redis-6.0").link()?;
    let mut master = cluster.master.client()?;
    data::fill_newer(&mut master, Newer::VectorSets)?;
    await_refusal(&cluster.sidecar, "loss", "vector-set", "segue translate --loss degrade")?;
    segue(&cluster.sidecar, &["translate", "auto", "--loss", "degrade"])?;
    let up = wait_for(RETURN_TIME_MAX, || Ok(link_is_up(&cluster.replica)?.then_some(())))?;
    up.with_context(|| format!("the replica does not return\n{}", cluster.sidecar.log_text()))?;
    run(&mut master, &["DEL newer:vectors"])?;
    cluster.assert_equal()?;
    ensure!(cluster.syncs()?.0 == 1, "the replica needed another full sync: {:?}", cluster.syncs()?);
    Ok(())
}

#[test]
fn a_replica_of_unknown_release_returns_once_the_sidecar_can_log_in() -> Result<()> {
    let secret = &["--requirepass", "pw"];
    let cluster = Plan { replica_arguments: secret, ..Plan::new("redis-8.0", "redis-6.0") }.start()?;
    data::fill_core(&mut cluster.master.client()?, 1)?;
    let login = format!("redis://:pw@127.0.0.1:{}", cluster.replica.port());
    let mut replica = redis::Client::open(login)?.get_connection()?;
    command!("REPLICAOF", "127.0.0.1", cluster.link_port).exec(&mut replica)?;
    await_refusal(&cluster.sidecar, "unknown-release", "dialer", "let the sidecar log in to that server")?;
    let file = cluster.sidecar.folder().join("password");
    fs::write(&file, "pw\n")?;
    let peer = format!("store = \"{}\"", cluster.replica.address());
    reload(&cluster, &peer, &format!("{peer}\npassword_file = {file:?}"), 1.0)?;
    let acknowledged = wait_for(RETURN_TIME_MAX, || {
        let mut master = cluster.master.client()?;
        command!("INCR", "n").exec(&mut master)?;
        Ok((command!("WAIT", 1, 1000).query::<u32>(&mut master)? == 1).then_some(()))
    })?;
    acknowledged.with_context(|| format!("the replica does not return\n{}", cluster.sidecar.log_text()))?;
    command!("CONFIG", "SET", "requirepass", "").exec(&mut replica)?;
    cluster.assert_equal().map(drop)
}

#[test]
fn a_replica_whose_user_lacks_a_right_returns_once_it_has_it() -> Result<()> {
    let login = &["--masteruser", "replicator", "--masterauth", "pw"];
    let cluster = Plan { replica_arguments: login, ..Plan::new("redis-8.0", "redis-6.0") }.start()?;
    let mut master = cluster.master.client()?;
    run(&mut master, &["ACL SETUSER replicator on >pw +ping +replconf +sync"])?;
    cluster.replicate()?;
    await_refusal(&cluster.sidecar, "missing-psync", "+psync", "ACL SETUSER USER +psync")?;
    run(&mut master, &["ACL SETUSER replicator +psync"])?;
    assert_returns(&cluster, "missing right")
}

/// The advice is the same for all these limits: close the other connections, or raise the limit.
#[test]
fn a_replica_refused_at_a_limit_returns_once_the_limit_is_raised() -> Result<()> {
    // The beginning of a command, which the sidecar holds until it is complete.
    let begun = format!("*2\r\n$8\r\nREPLCONF\r\n$60000\r\n{}", "1".repeat(60_000));
    for (key, max, connections, sent) in [
        ("links_max", 1, 1, ""),
        ("undecided_links_max", 1, 1, ""),
        ("held_bytes_total_max", 1 << 20, 30, &*begun),
    ] {
        let limit = format!("{key} = {max}");
        let limits = format!("{limit}\nheld_bytes_max = 1048576\nhandshake_timeout_ms = 600000");
        let cluster = Plan { limits: &limits, ..Plan::new("redis-8.0", "redis-6.0") }.start()?;
        run(&mut cluster.master.client()?, &["SET price 100"])?;
        let others = (0..connections).map(|_| {
            let mut other = TcpStream::connect(("127.0.0.1", cluster.link_port))?;
            other.write_all(sent.as_bytes())?;
            Ok(other)
        });
        let others = others.collect::<Result<Vec<_>>>()?;
        let is_reached = || -> Result<bool> {
            let status = cluster.sidecar.status()?;
            let mut shown = status["limits"].as_array().into_iter().flatten();
            Ok(shown.any(|shown| shown["limit"] == key && shown["used"].as_u64() >= Some(max)))
        };
        wait_for(SYNC_TIME_MAX, || Ok(is_reached()?.then_some(())))?
            .with_context(|| format!("{key} is not reached"))?;
        cluster.replicate()?;
        let advice = format!("raise {key} under [limits]");
        await_refusal(&cluster.sidecar, &key.replace('_', "-"), key, &advice)?;
        reload(&cluster, &limit, &format!("{key} = {}", max * 1000), 1.0)?;
        assert_returns(&cluster, key)?;
        drop(others);
    }
    Ok(())
}

#[test]
fn what_a_link_cannot_hold_is_refused_until_the_advice_is_followed() -> Result<()> {
    let cluster = Plan {
        mode: "redis-6.0",
        limits: "held_bytes_max = 65536",
        master_arguments: &["--hash-max-listpack-entries", "10000"],
        ..Plan::new("redis-8.0", "redis-6.0")
    }
    .link()?;
    let mut master = cluster.master.client()?;
    // Only the compressed value is smaller than the limit, and it has to be decompressed to get its older form.
    for field in 0..2000 {
        command!("HSET", "packed", field, "x".repeat(60)).exec(&mut master)?;
    }
    let payload: Vec<u8> = command!("DUMP", "packed").query(&mut master)?;
    run(&mut master, &["DEL packed"])?;
    command!("RESTORE", "restored", 0, payload).exec(&mut master)?;
    await_refusal(&cluster.sidecar, "loss", "restore-payload", DELETE)?;
    run(&mut master, &["DEL restored"])?;
    assert_returns(&cluster, "restored value")?;

    // A client of 5.0 needs the length of a snapshot before its first byte.
    run(&mut master, &["CONFIG SET rdbcompression no"])?;
    for key in 0..20 {
        command!("SET", key, "x".repeat(10_000)).exec(&mut master)?;
    }
    let folder = tempfile::tempdir()?;
    let back_up = |client| back_up(client, cluster.link_port, folder.path());
    ensure!(back_up("redis-5.0").is_err(), "a snapshot beyond held_bytes_max was held");
    let advice = "check that a server of the stated release connects there, not another client";
    await_refusal(&cluster.sidecar, "missing-capability", "eof", advice)?;
    back_up("redis-8.0").map(drop)
}
