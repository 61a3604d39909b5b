//! Tests that the originals of conversions neither pile up nor take the room for a save.

use std::{fs, process::Command};

use anyhow::{Result, ensure};
use segue_lab::{command, stores::Store};

use super::prepare::{APPENDS, Volume};

/// Fills 40 % of the volume in [`on_small_volume`].
const FILL: &str = "for n = 1, 160 do redis.call('set', n, string.rep('x', 10470)) end";

fn originals(volume: &Volume) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(volume.0.path())? {
        names.extend(
            entry?
                .file_name()
                .to_str()
                .and_then(|name| name.strip_prefix("segue-originals-"))
                .map(str::to_owned),
        );
    }
    names.sort();
    Ok(names)
}

fn add_field_with_ttl(volume: &Volume, options: &[&str]) -> Result<()> {
    volume.run("redis-8.0", false, options, |server| {
        command!("HSETEX", "cart", "EX", 9999, "FIELDS", 1, "f", "v").exec(server)
    })
}

/// Runs a script in a copy of the volume that has 4 MiB, and returns its output. There, `prepare` converts for Redis 7.0, and
/// `save` needs as much room as the server would. Mounting needs root.
fn on_small_volume(volume: &Volume, script: &str) -> Result<String> {
    let mount_point = tempfile::tempdir()?;
    let preamble = r#"mount -t tmpfs -o size=4m volume "$1" && cp -a "$2/." "$1" && cd "$1" || exit 1
        prepare() { "$SEGUE" prepare . --program "$SERVER" "$@" 2>&1 && echo prepared; }
        save() { cp dump.rdb temp.rdb && echo saved; rm -f temp.rdb; }"#;
    let mut shell = Command::new("unshare");
    shell.args(["--mount", "sh", "-c", &format!("{preamble}\n{script}\ntrue"), "sh"]);
    shell.args([mount_point.path(), volume.0.path()]);
    let output = shell
        .env("SEGUE", env!("CARGO_BIN_EXE_segue"))
        .env("SERVER", Store::want("redis-7.0")?.server)
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn filled() -> Result<Volume> {
    let volume = Volume::new()?;
    volume.run("redis-8.0", false, &["--rdbcompression", "no"], |server| {
        command!("EVAL", FILL, 0).exec(server)
    })?;
    Ok(volume)
}

#[test]
fn only_the_newest_originals_and_those_with_omitted_content_stay() -> Result<()> {
    let volume = Volume::new()?;
    add_field_with_ttl(&volume, &[])?;
    let lossy = fs::read(volume.0.path().join("dump.rdb"))?;
    ensure!(volume.prepare("redis-7.0", &["--loss", "degrade"])?.0);
    for _rollback in 0..3 {
        volume.add("redis-8.0", true, &[])?;
        volume.add("redis-7.0", true, &[])?;
    }
    assert_eq!(originals(&volume)?, ["1", "4"]);
    ensure!(fs::read(volume.0.path().join("segue-originals-1/dump.rdb"))? == lossy);
    Ok(())
}

#[test]
fn a_snapshot_that_becomes_the_log_is_kept_if_content_is_omitted() -> Result<()> {
    let volume = Volume::new()?;
    add_field_with_ttl(&volume, &[])?;
    let lossy = fs::read(volume.0.path().join("dump.rdb"))?;
    let server = Store::want("redis-7.0")?.server;
    let mut start = volume.segue();
    // The server exits at the unknown option.
    start
        .args(["--loss", "degrade", "--"])
        .arg(server)
        .args(APPENDS)
        .args(["--no-such-option", "1"])
        .output()?;
    ensure!(fs::read(volume.0.path().join("segue-originals-1/dump.rdb"))? == lossy);
    ensure!(
        volume
            .run("redis-7.0", false, &APPENDS, |server| command!("EXISTS", "cart").query::<bool>(server))?
    );
    Ok(())
}

#[test]
fn on_a_small_volume_originals_make_way_for_the_next_save() -> Result<()> {
    let volume = filled()?;
    for start in ["prepare", "SEGUE_POD=redis-0 prepare --only"] {
        let output = on_small_volume(&volume, &format!("{start}; save"))?;
        ensure!(
            output.contains("deleted the originals") && output.ends_with("prepared\nsaved\n"),
            "{output}"
        );
    }
    let output = on_small_volume(
        &volume,
        "export SEGUE_ROOM_CHECK=off; prepare; unset SEGUE_ROOM_CHECK; prepare; save",
    )?;
    ensure!(output.matches("next save may fail").count() == 2 && output.ends_with("prepared\n"), "{output}");
    Ok(())
}

#[test]
fn on_a_small_volume_a_lossy_conversion_is_refused() -> Result<()> {
    let volume = filled()?;
    add_field_with_ttl(&volume, &["--rdbcompression", "no"])?;
    let output = on_small_volume(&volume, r#"prepare --loss degrade; cmp dump.rdb "$2/dump.rdb" && ls -A"#)?;
    ensure!(output.contains("SEGUE_ROOM_CHECK=off") && output.ends_with("\ndump.rdb\n"), "{output}");
    ensure!(!output.contains("prepared"), "{output}");
    Ok(())
}

#[test]
fn on_a_small_volume_a_pods_originals_stay_if_the_next_save_fits() -> Result<()> {
    let volume = Volume::new()?;
    let fill = FILL.replace("160", "60");
    volume.run("redis-8.0", false, &["--rdbcompression", "no"], |server| {
        command!("EVAL", fill, 0).exec(server)
    })?;
    for (start, stays) in [("SEGUE_POD=redis-0 prepare --only", true), ("prepare", false)] {
        let output = on_small_volume(&volume, &format!("{start}; ls segue-originals-1/dump.rdb"))?;
        ensure!(output.ends_with("segue-originals-1/dump.rdb\n") == stays, "{start}: {output}");
    }
    Ok(())
}
