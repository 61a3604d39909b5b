//! Tests `segue rescue` on the directories of real servers, without a unit.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::Instant,
};

use anyhow::{Context, Result, ensure};
use redis::{Connection, RedisResult};
use rustix::process::{Pid, Signal, kill_process_group};
use segue_lab::{command, stores::Store, tier};
use serde_json::Value;

use super::prepare::{APPENDS, RESTRICTED, Volume, write_transaction};

const SAVES: [&str; 2] = ["--save", "3600 1"];
const KEYS: usize = 300;
const BLOCK_BYTES: usize = 512;

struct Rescue {
    code: Option<i32>,
    said: String,
}

fn segue(volume: &Volume, release: &str, flags: &[&str]) -> Result<Command> {
    let mut segue = Command::new(env!("CARGO_BIN_EXE_segue"));
    segue.arg("rescue").arg(volume.0.path()).arg("--program").arg(Store::want(release)?.server);
    segue.args(flags).stdin(Stdio::null());
    Ok(segue)
}

fn rescue(volume: &Volume, release: &str, flags: &[&str]) -> Result<Rescue> {
    let output = segue(volume, release, flags)?.output()?;
    let said = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(!said.contains("panicked"), "{said}");
    Ok(Rescue { code: output.status.code(), said })
}

impl Rescue {
    fn expect(self, code: i32, parts: &[&str]) -> Result<String> {
        let has_parts = parts.iter().all(|part| self.said.contains(part));
        ensure!(
            self.code == Some(code) && has_parts,
            "expected {code} and {parts:?}, got {:?}: {}",
            self.code,
            self.said
        );
        Ok(self.said)
    }
}

/// Returns the name of a key. Names differ in many bytes, so that damage doesn't turn one into another.
fn key(number: usize) -> String {
    format!("k{:016x}", fastrand::Rng::with_seed(number as u64).u64(..))
}

/// Writes keys of four types, in transactions of two.
fn fill(server: &mut Connection, numbers: std::ops::Range<usize>) -> RedisResult<()> {
    for first in numbers.step_by(2) {
        let mut transaction = redis::pipe();
        for number in [first, first + 1] {
            let compressible = format!("value {number} ").repeat(number % 7 + 1);
            match number % 4 {
                0 => transaction.set(key(number), compressible),
                1 => transaction.hset(key(number), "field", compressible),
                2 => transaction.rpush(key(number), &[compressible, number.to_string()]),
                _ => transaction.zadd(key(number), compressible, number),
            };
        }
        transaction.atomic().exec(server)?;
    }
    Ok(())
}

fn read(server: &mut Connection, numbers: &[usize]) -> RedisResult<Vec<redis::Value>> {
    let mut reads = redis::pipe();
    reads.cmd("PING");
    for number in numbers {
        match number % 4 {
            0 => reads.get(key(*number)),
            1 => reads.hgetall(key(*number)),
            2 => reads.lrange(key(*number), 0, -1),
            _ => reads.zrange(key(*number), 0, -1),
        };
    }
    reads.query(server)
}

/// Returns a volume with [`KEYS`] keys. In an AOF, half of them are in the snapshot at its start.
fn filled(release: &str, options: &[&str]) -> Result<Volume> {
    let volume = Volume::new()?;
    volume.run(release, false, options, |server| {
        fill(server, 0..KEYS / 2)?;
        if options == APPENDS {
            command!("BGREWRITEAOF").exec(server)?;
            while !command!("INFO").query::<String>(server)?.contains("aof_rewrite_in_progress:0") {
                thread::yield_now();
            }
        }
        fill(server, KEYS / 2..KEYS)
    })?;
    Ok(volume)
}

fn keys(volume: &Volume, release: &str, options: &[&str]) -> Result<usize> {
    volume.run(release, false, options, |server| command!("DBSIZE").query(server))
}

/// Returns the data files in the order in which a server loads them.
fn parts(volume: &Volume) -> Vec<(PathBuf, Vec<u8>)> {
    volume
        .files()
        .into_iter()
        .filter(|(path, _)| path.extension().is_none_or(|own| own != "manifest"))
        .collect()
}

fn append(volume: &Volume, bytes: &[u8]) -> Result<()> {
    let (path, content) = parts(volume).pop().context("no file")?;
    Ok(fs::write(path, [&content, bytes].concat())?)
}

fn without_originals(mut files: BTreeMap<PathBuf, Vec<u8>>) -> BTreeMap<PathBuf, Vec<u8>> {
    files.retain(|path, _| !path.to_string_lossy().contains("segue-originals"));
    files
}

#[test]
fn newer_files_are_converted_once_and_the_undo_restores_them() -> Result<()> {
    for (release, options) in [("valkey-8.1", &SAVES[..]), ("redis-7.0", &APPENDS), ("redis-6.2", &APPENDS)] {
        let volume = filled("redis-8.0", options)?;
        let before = volume.files();
        let said = rescue(&volume, "redis-8.0", &[])?
            .expect(0, &[": 300 keys", "nothing was changed", "has assumed"])?;
        ensure!(!said.contains("starts with"), "{said}");
        rescue(&volume, release, &["--dry-run"])?.expect(0, &["convert", ": 300 keys"])?;
        ensure!(volume.files() == before);

        let said = rescue(&volume, release, &[])?.expect(0, &["The files are repaired"])?;
        ensure!(said.lines().count() < 24 && !said.contains("warning"), "{said}");
        rescue(&volume, release, &[])?.expect(0, &["nothing was changed"])?;
        ensure!(volume.add(release, false, options)? == 1 && keys(&volume, release, options)? == KEYS + 1);

        let undo = said.lines().last().context("no undo")?;
        ensure!(
            Command::new("sh").args(["-c", undo]).stdin(Stdio::null()).output()?.status.success(),
            "{undo}"
        );
        ensure!(without_originals(volume.files()) == before, "{release}");
        // As a server would that is still running in another container.
        before.keys().try_for_each(fs::remove_file)?;
        assert_originals_exist(&volume, &before)?;
        rescue(&volume, release, &["--undo"])?.expect(1, &["no rescue to undo"])?;
    }
    Ok(())
}

#[test]
fn a_damaged_file_is_cut_only_with_consent() -> Result<()> {
    let volume = filled("redis-8.0", &APPENDS)?;
    append(&volume, &[0; 600])?;
    let before = volume.files();
    let (is_done, refusal) = volume.prepare("redis-7.0", &[])?;
    ensure!(!is_done && refusal.contains("segue rescue"), "{refusal}");
    rescue(&volume, "redis-7.0", &[])?
        .expect(1, &["ends in 600 B of zeros", "and 0 commands", "add --yes"])?;
    ensure!(volume.files() == before);

    let report: Value =
        serde_json::from_str(&rescue(&volume, "redis-7.0", &["--yes", "--json"])?.expect(0, &[])?)?;
    let cut = &report["repairs"][0];
    ensure!(cut["kind"] == "cut-log" && cut["lost_bytes"] == 600 && report["can_save"] == true, "{report}");
    ensure!(keys(&volume, "redis-7.0", &APPENDS)? == KEYS);
    Ok(())
}

#[test]
fn prepare_accepts_the_damage_that_the_server_would() -> Result<()> {
    let volume = filled("redis-8.10", &APPENDS)?;
    append(&volume, &[0; 600])?;
    let tolerant = [&APPENDS[..], &["--aof-load-corrupt-tail-max-size", "4096"]].concat();
    ensure!(
        volume.run("redis-8.6", true, &tolerant, |server| command!("DBSIZE").query::<usize>(server))? == KEYS
    );

    let volume = filled("redis-8.0", &SAVES)?;
    let (path, content) = parts(&volume).pop().context("no snapshot")?;
    fs::remove_file(&path).and_then(|()| fs::write(path.with_extension("rdb.bak"), &content[..4096]))?;
    ensure!(volume.add("redis-8.0", true, &[])? == 1, "a damaged file that was moved aside is no data");
    Ok(())
}

#[test]
fn options_and_modules_are_disabled_unless_they_restrict_access() -> Result<()> {
    let volume = filled("redis-8.0", &SAVES)?;
    let config = volume.0.path().join("redis.conf");
    let command = ["--", "redis-server", "redis.conf"];
    let with_config = |release, text: &str| {
        fs::write(&config, text)?;
        let before = volume.files();
        let rescue = rescue(&volume, release, &command)?;
        ensure!(rescue.code == Some(0) || volume.files() == before, "a refusal has changed a file");
        Ok(rescue)
    };
    with_config("redis-7.0", "requirepas secret\n")?
        .expect(1, &["requirepas", "line 1", "may restrict access"])?;
    with_config("redis-6.2", "enable-debug-command no\n")?.expect(1, &["may restrict access"])?;
    with_config("valkey-8.1", "user reader on nopass db=1 +get\n")?.expect(1, &["db=1 of user reader"])?;
    with_config("redis-7.0", "maxmemory plenty\n")?.expect(1, &["argument must be a memory value"])?;
    with_config("redis-7.0", "# ours\rrequirepass secret\r")?
        .expect(1, &["redis.conf", "carriage returns"])?;

    let disabled = "set-max-listpack-entries 9\nloadmodule /missing/search.so\nsearch-timeout 5\n";
    with_config("redis-7.0", &format!("requirepass secret\n{disabled}"))?
        .expect(0, &["comment out", "convert dump.rdb"])?;
    let commented: String = disabled.lines().map(|line| format!("# {line}\n")).collect();
    ensure!(fs::read_to_string(&config)? == format!("requirepass secret\n{commented}"));

    let own_log = "loglevel nothing\nlog-timestamp-format iso8601\nloadmodule /missing/json.so\n";
    with_config("valkey-8.1", own_log)?.expect(0, &["comment out the module /missing/json.so"]).map(drop)
}

#[test]
fn nothing_changes_while_a_server_runs_or_if_content_would_be_lost() -> Result<()> {
    let volume = filled("redis-8.0", &SAVES)?;
    let while_running = volume.run("redis-8.0", false, &SAVES, |server| {
        command!("HSETEX", "session", "EX", 9999, "FIELDS", 1, "user", 7).exec(server)?;
        Ok(rescue(&volume, "redis-7.0", &["--yes"]))
    })?;
    while_running?.expect(0, &["is running", "nothing was changed"])?;
    let before = volume.files();
    rescue(&volume, "redis-7.0", &["--yes"])?
        .expect(1, &["\"session\"", "--loss degrade", "nothing was changed"])?;
    let refusal: Value = serde_json::from_slice(&segue(&volume, "redis-7.0", &["--json"])?.output()?.stdout)?;
    ensure!(
        refusal["outcome"] == "failed" && refusal["problem"].to_string().contains("session"),
        "{refusal}"
    );
    ensure!(volume.files() == before && before.len() == 1);
    rescue(&volume, "redis-7.0", &["--loss", "degrade"])?
        .expect(0, &["warning: omitted", "301 keys"])
        .map(drop)
}

/// Returns the flags that give the rescue the server's command.
fn with_command<'a>(flags: &[&'a str], options: &[&'a str]) -> Vec<&'a str> {
    [flags, &["--", "redis-server"], options].concat()
}

#[test]
fn a_snapshot_that_a_server_ignores_is_kept_at_once_and_replaces_its_writes_only_on_request() -> Result<()> {
    let (volume, options) = (filled("redis-7.0", &SAVES)?, ["--appendonly", "yes", "--requirepass", ""]);
    let while_running = volume.run("redis-7.0", false, &options, |server| {
        command!("SET", "session", 1).exec(server)?;
        Ok(rescue(&volume, "redis-7.0", &with_command(&["--yes"], &options)))
    })?;
    while_running?.expect(0, &["dump.rdb: 300 keys", "kept it as segue-ignored-1.rdb"])?;
    rescue(&volume, "redis-7.0", &with_command(&["--yes"], &options))?
        .expect(0, &["has loaded 1 key,", "--from segue-ignored-1.rdb"])?;

    let secret = ["--appendonly", "yes", "--requirepass", "secret"];
    let chosen = |flags: &[&str]| {
        rescue(
            &volume,
            "redis-7.0",
            &with_command(&[flags, &["--from", "segue-ignored-1.rdb"]].concat(), &secret),
        )
    };
    chosen(&[])?.expect(1, &["give up the server's own keys", "add --yes"])?;
    let said = chosen(&["--yes"])?.expect(0, &["loaded 300 keys", "--undo"])?;
    ensure!(!said.contains("secret") && keys(&volume, "redis-7.0", &options)? == KEYS, "{said}");
    Ok(())
}

#[test]
fn a_server_without_keys_is_offered_the_file_that_it_ignores() -> Result<()> {
    let volume = filled("redis-7.0", &APPENDS)?;
    rescue(&volume, "redis-7.0", &with_command(&[], &[]))?
        .expect(1, &["start from appendonlydir", "add --yes"])?;
    ensure!(keys(&volume, "redis-6.2", &APPENDS)? == 0);
    rescue(&volume, "redis-6.2", &with_command(&[], &APPENDS))?.expect(0, &["loaded 300 keys"])?;
    ensure!(keys(&volume, "redis-6.2", &APPENDS)? == KEYS);
    Ok(())
}

#[test]
fn keys_that_were_deleted_do_not_come_back_unasked() -> Result<()> {
    let volume = filled("redis-7.0", &APPENDS)?;
    volume
        .run("redis-7.0", false, &APPENDS, |server| redis::pipe().cmd("SAVE").cmd("FLUSHDB").exec(server))?;
    rescue(&volume, "redis-7.0", &with_command(&["--yes"], &APPENDS))?
        .expect(0, &["loaded 0 keys", "--from"])?;
    ensure!(keys(&volume, "redis-7.0", &APPENDS)? == 0);
    Ok(())
}

#[test]
fn a_manifest_is_rebuilt_so_that_the_next_rewrite_keeps_the_data() -> Result<()> {
    let volume = filled("redis-7.0", &APPENDS)?;
    let logs = volume.0.path().join("appendonlydir");
    let [increment, away] = [logs.join("appendonly.aof.2.incr.aof"), logs.join("away")];
    fs::rename(&increment, &away)?;
    rescue(&volume, "redis-7.0", &["--yes"])?.expect(1, &["2.incr.aof", "Restore that file"])?;
    fs::rename(&away, &increment).and_then(|()| fs::remove_file(logs.join("appendonly.aof.manifest")))?;
    rescue(&volume, "redis-7.0", &[])?.expect(0, &["write a manifest for its 2 parts"])?;
    let manifest = fs::read_to_string(logs.join("appendonly.aof.manifest"))?;
    ensure!(
        manifest.matches("seq 2").count() == 2 && keys(&volume, "redis-7.0", &APPENDS)? == KEYS,
        "{manifest}"
    );
    Ok(())
}

#[test]
fn no_data_an_unknown_format_and_a_damaged_cluster_state_each_get_their_diagnosis() -> Result<()> {
    let volume = Volume::new()?;
    rescue(&volume, "redis-7.0", &[])?.expect(1, &["has no snapshot and no append-only file"])?;
    let snapshot = volume.0.path().join("dump.rdb");
    fs::write(&snapshot, b"VCS\x01\x01\0\x01 compressed")?;
    let said =
        rescue(&volume, "redis-7.0", &["--yes", "--loss", "degrade"])?.expect(1, &["is in a format"])?;
    ensure!(!said.contains("damaged"), "{said}");

    let volume = filled("redis-7.0", &SAVES)?;
    let node = format!("{} 192.0.2.1:6379@16379 myself,master - 0 0 0 connected 0-16383\n", "a".repeat(40));
    for flags in [vec![], with_command(&[], &["--cluster-enabled", "yes"])] {
        fs::write(volume.0.path().join("nodes.conf"), &node)?;
        rescue(&volume, "redis-7.0", &flags)?.expect(0, &["300 keys"])?;
        fs::write(volume.0.path().join("nodes.conf"), format!("{node}va"))?;
        rescue(&volume, "redis-7.0", &flags)?.expect(1, &["rejects", "nodes.conf"])?;
    }
    Ok(())
}

#[test]
fn servers_that_share_a_directory_each_undo_their_own_rescue() -> Result<()> {
    let volume = Volume::new()?;
    let command = |name| ["--", "redis-server", "--dbfilename", name];
    for name in ["a.rdb", "b.rdb"] {
        volume.add("redis-8.0", false, &["--dbfilename", name])?;
        rescue(&volume, "redis-7.0", &command(name))?.expect(0, &["The files are repaired"])?;
    }
    volume.add("redis-7.0", false, &[&APPENDS[..], &["--dbfilename", "c.rdb"]].concat())?;
    rescue(&volume, "redis-7.0", &[&["--undo"][..], &command("a.rdb")].concat())?
        .expect(0, &["segue-originals-1"])?;
    let is_original =
        |name| fs::read(volume.0.path().join(name)).is_ok_and(|file| file.starts_with(b"REDIS0012"));
    ensure!(is_original("a.rdb") && !is_original("b.rdb") && volume.0.path().join("appendonlydir").exists());
    Ok(())
}

/// Damages one file at a random place, and returns the numbers of the keys that lie wholly before it, and whether it is in a
/// snapshot.
fn damage(volume: &Volume, random: &mut fastrand::Rng) -> Result<(Vec<usize>, bool)> {
    let parts = parts(volume);
    let all = parts.iter().flat_map(|(_, content)| content).copied().collect::<Vec<_>>();
    let find = |name: &[u8]| all.windows(name.len()).position(|window| window == name);
    let starts =
        (0..KEYS).map(|number| Some((find(key(number).as_bytes())?, number))).collect::<Option<Vec<_>>>();
    let mut starts = starts.context("a key is missing")?;
    starts.sort_unstable();

    let index = random.usize(..parts.len());
    let (path, mut content) = parts[index].clone();
    let at = random.usize(..content.len());
    let snapshot_bytes = find(b"*2\r\n$6\r\nSELECT").unwrap_or(all.len());
    match random.u8(..3) {
        0 => content.truncate(at),
        1 => content.iter_mut().skip(at).take(BLOCK_BYTES).for_each(|byte| *byte = 0),
        _ => content[at] ^= random.u8(1..),
    }
    // A snapshot whose checksum is zero has none.
    let has_checksum = content.get(snapshot_bytes - 8..snapshot_bytes) != Some(&[0; 8]);
    fs::write(path, content)?;
    let at = at + parts[..index].iter().map(|(_, content)| content.len()).sum::<usize>();
    // A key has ended where the next one begins, and its transaction where the one after that does.
    let intact = starts.windows(3).filter(|next| next[2].0 <= at).map(|next| next[0].1);
    Ok((intact.collect(), at < snapshot_bytes && has_checksum))
}

#[test]
fn whatever_lies_before_random_damage_is_kept() -> Result<()> {
    let cases = [
        ("redis-7.0", "redis-7.0", &SAVES[..]),
        ("redis-8.0", "valkey-8.1", &SAVES),
        ("valkey-8.1", "valkey-8.1", &APPENDS),
        ("redis-8.0", "redis-7.0", &APPENDS),
        ("redis-6.2", "redis-6.2", &APPENDS),
    ];
    for seed in tier::seeds(0..15, 0..150)? {
        let (writer, reader, options) = cases[seed as usize % cases.len()];
        damage_and_rescue(seed, writer, reader, options)
            .with_context(|| format!("seed {seed}, {writer} to {reader}"))?;
    }
    Ok(())
}

fn damage_and_rescue(seed: u64, writer: &str, reader: &str, options: &[&str]) -> Result<()> {
    let volume = filled(writer, options)?;
    let (intact, is_in_snapshot) = damage(&volume, &mut fastrand::Rng::with_seed(seed))?;
    let expected = Volume::new()?
        .run(reader, false, &[], |server| fill(server, 0..KEYS).and_then(|()| read(server, &intact)))?;
    let before = volume.files();

    let run = |flags: &[&str]| {
        rescue(&volume, reader, &[&["--yes"], flags, &["--", "redis-server"], options].concat())
    };
    let mut rescue = run(&[])?;
    // Segue can't tell every damage from content that the server lacks the means to load.
    if rescue.code == Some(1) && rescue.said.contains("--loss degrade") {
        ensure!(volume.files() == before, "a refusal has changed a file: {}", rescue.said);
        rescue = run(&["--loss", "degrade"])?;
    }
    let said = rescue.expect(0, &[])?;
    ensure!(!is_in_snapshot || said.contains("unverified") || said.contains("no key can be read"), "{said}");
    ensure!(!said.replace("unverified", "").contains("verified") && !said.contains("complete."), "{said}");
    assert_originals_exist(&volume, &before)?;
    let loaded = volume.run(reader, false, options, |server| read(server, &intact)).context(said.clone())?;
    ensure!(loaded == expected, "a key before the damage is missing or wrong: {said}");
    Ok(())
}

fn assert_originals_exist(volume: &Volume, originals: &BTreeMap<PathBuf, Vec<u8>>) -> Result<()> {
    let files = volume.files();
    let is_lasting = |path: &Path| !path.to_string_lossy().contains(".segue-staging");
    for (original, content) in originals {
        let name = original.strip_prefix(volume.0.path())?;
        let exists =
            files.iter().any(|(path, own)| is_lasting(path) && path.ends_with(name) && own == content);
        ensure!(exists, "the original of {} is gone", name.display());
    }
    Ok(())
}

#[test]
fn a_killed_rescue_leaves_the_originals_and_can_be_repeated() -> Result<()> {
    let damaged =
        || filled("redis-8.0", &APPENDS).and_then(|volume| append(&volume, &[0; 9]).map(|()| volume));
    let (volume, began_at) = (damaged()?, Instant::now());
    rescue(&volume, "redis-6.2", &["--yes"])?.expect(0, &[])?;
    let duration = began_at.elapsed();
    for seed in tier::seeds(0..6, 0..60)? {
        let volume = damaged()?;
        let before = volume.files();
        let mut child =
            segue(&volume, "redis-6.2", &["--yes"])?.process_group(0).stdout(Stdio::null()).spawn()?;
        thread::sleep(duration.mul_f64(fastrand::Rng::with_seed(seed).f64()));
        kill_process_group(Pid::from_child(&child), Signal::KILL)?;
        child.wait()?;
        assert_originals_exist(&volume, &before)?;
        rescue(&volume, "redis-6.2", &["--yes"])?.expect(0, &["300 keys"])?;
        assert_originals_exist(&volume, &before)?;
        ensure!(keys(&volume, "redis-6.2", &APPENDS)? == KEYS);
    }
    Ok(())
}

#[test]
fn a_rescue_keeps_the_transactions_that_the_default_user_may_not_run() -> Result<()> {
    let volume = Volume::new()?;
    volume.run("redis-8.6", false, &RESTRICTED, write_transaction)?;
    rescue(&volume, "redis-8.0", &[&["--yes", "--", "redis-server"], &RESTRICTED[..]].concat())?
        .expect(0, &[])?;
    assert_eq!(
        volume.run("redis-8.0", false, &RESTRICTED, |server| command!("DBSIZE").query::<u64>(server))?,
        3
    );
    Ok(())
}
