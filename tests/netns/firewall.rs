//! Tests firewall reloads that remove all tables while servers and clients are connecting.

use std::{
    fs,
    io::{BufRead, BufReader, ErrorKind, Write},
    net::{SocketAddr, TcpStream},
    path::{Path, PathBuf},
    process::Command,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use rustix::{process::Uid, thread::set_thread_uid};
use segue_lab::{
    child::{wait_for, write_script},
    netns::Host,
    sidecar::Sidecar,
};

use crate::{lab, takeover::replace_by_signal};

/// Delays between reloads. The longer ones leave time for the rules to be reinstalled.
const PAUSES_MS: [u64; 5] = [0, 10, 60, 150, 300];
const ROUNDS: usize = 6;
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);
const CONNECTIONS_MIN: u64 = 100;

fn flush(host: &Host) -> Result<()> {
    host.output(Command::new("nft").args(["flush", "ruleset"])).map(drop)
}

/// Connects to a server, and returns whether the connection is direct rather than relayed by a sidecar. Returns `None` if the
/// connection closes before the reply, as happens when a sidecar is replaced.
fn is_direct(store: SocketAddr) -> Result<Option<bool>> {
    let mut stream = TcpStream::connect(store).context("a connection was refused")?;
    stream.set_read_timeout(Some(ANSWER_TIME_MAX))?;
    let own = format!(" addr={} ", stream.local_addr()?);
    if stream.write_all(b"CLIENT INFO\r\n").is_err() {
        return Ok(None);
    }
    // The first line has the length of the second one.
    let info = match BufReader::new(stream).lines().nth(1) {
        Some(Ok(info)) => info,
        Some(Err(error)) if error.kind() == ErrorKind::WouldBlock => bail!("a connection has stalled"),
        _ => return Ok(None),
    };
    ensure!(info.contains(" addr="), "CLIENT INFO was answered with {info}");
    Ok(Some(info.contains(&own)))
}

/// Repeatedly connects to a server as `user`, and returns the number of connections. Fails if any of them bypasses the sidecar.
fn connect_until(end: &AtomicBool, user: u32, from: &Host, to: &Host) -> Result<u64> {
    let store = SocketAddr::new(to.ipv4().parse()?, lab::STORE_PORT);
    from.enter(|| {
        set_thread_uid(Uid::from_raw(user))?;
        let mut connections = 0;
        while !end.load(Relaxed) {
            let is_direct = is_direct(store)?;
            ensure!(is_direct != Some(true), "connection {connections} to {store} has passed the sidecar");
            connections += u64::from(is_direct.is_some());
        }
        Ok(connections)
    })
}

/// An older replica, which can't read its master's snapshots, keeps reconnecting while the sidecar is being replaced.
#[test]
fn no_connection_passes_the_sidecar_while_a_firewall_reloads() -> Result<()> {
    for mode in ["redirect", "tproxy"] {
        let network = lab::network(3)?;
        let [n1, n2, n3] = &network.hosts[..] else { unreachable!("three hosts were asked for") };
        let (master, replica) = (lab::store(n1, "redis-8.0")?, lab::store(n2, "redis-6.0")?);
        let _other = lab::store(n3, "redis-8.0")?;
        lab::fill(n1, &master)?;
        let peer = format!("\n[[peer]]\nid = \"n3\"\nstore = \"{}:{}\"\n", n3.ipv4(), lab::STORE_PORT);
        let config = lab::config(mode, "open", &format!("{}:{}", n2.ipv4(), lab::STORE_PORT), "") + &peer;
        let mut sidecar = lab::sidecar(n1, &config)?;
        lab::follow(n2, &replica, &n1.ipv4())?;
        lab::await_link_up(n2, &replica, || lab::tail(&sidecar.log_text()))?;
        lab::await_standby(n1, None)?;

        let end = AtomicBool::new(false);
        let successor = thread::scope(|scope| {
            let clients = scope.spawn(|| connect_until(&end, 0, n2, n1));
            let store = scope.spawn(|| connect_until(&end, lab::STORE_USER, n1, n3));
            let reload = || {
                for pause in PAUSES_MS.repeat(ROUNDS) {
                    flush(n1)?;
                    let mut client = n1.enter(|| master.client())?;
                    redis::cmd("CLIENT").arg(&["KILL", "TYPE", "replica"]).exec(&mut client)?;
                    thread::sleep(Duration::from_millis(pause));
                }
                Ok::<_, anyhow::Error>(())
            };
            let reloads = reload().and_then(|()| {
                let successor = replace_by_signal(&mut sidecar)?;
                reload().map(|()| successor)
            });
            end.store(true, Relaxed);
            for (who, connections) in [("the server", store), ("a client", clients)] {
                let connections = connections.join().map_err(|_| anyhow!("{who} panicked"))?;
                let connections = connections.with_context(|| format!("{mode}: {who}"))?;
                ensure!(connections > CONNECTIONS_MIN, "{mode}: only {connections} connections of {who}");
            }
            reloads
        })?;
        lab::await_link_up(n2, &replica, || lab::tail(&sidecar.log_text()))?;
        lab::assert_equal((n1, &master), (n2, &replica))?;
        let log = replica.log_text();
        ensure!(
            !log.contains("Can't handle RDB format"),
            "{mode}: a snapshot has passed the sidecar:\n{log}"
        );
        let repairs = n1.enter(|| sidecar.metric("segue_intercept_repairs_total"))?;
        ensure!(repairs >= Some(1.0), "{mode}: no repair is counted: {repairs:?}");
        drop(successor);
    }
    Ok(())
}

/// The guard reads the config at startup, but the installed rules may come from a newer config.
#[test]
fn the_rules_that_were_installed_last_come_back() -> Result<()> {
    let network = lab::network(2)?;
    let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    let _store = lab::store(n1, "redis-8.0")?;
    let config = |exclude: &str| lab::config("redirect", "open", &format!("{}:6379", n2.ipv4()), exclude);
    let sidecar = lab::sidecar(n1, &config(""))?;
    let store = SocketAddr::new(n1.ipv4().parse()?, lab::STORE_PORT);
    let exclude = format!("exclude = [\"{}/32\"]", n2.ipv4());
    for (exclude, is_excluded) in [(&*exclude, true), ("", false)] {
        lab::await_standby(n1, None)?;
        fs::write(sidecar.folder().join("segue.toml"), config(exclude))?;
        lab::segue(n1, &sidecar, "install")?;
        let await_effect = || {
            let as_installed = || Ok((n2.enter(|| is_direct(store))? == Some(is_excluded)).then_some(()));
            wait_for(lab::SYNC_TIME_MAX, as_installed)?
                .with_context(|| format!("is_excluded = {is_excluded} has no effect"))
        };
        await_effect()?;
        let installed = lab::without_standby(&lab::traces(n1)?);
        let repairs = || n1.enter(|| sidecar.metric("segue_intercept_repairs_total"));
        let before = repairs()?;
        flush(n1)?;
        wait_for(lab::SYNC_TIME_MAX, || Ok((repairs()? > before).then_some(())))?
            .with_context(|| format!("no repair\n{}", lab::tail(&sidecar.log_text())))?;
        await_effect()?;
        let repaired = lab::without_standby(&lab::traces(n1)?);
        ensure!(
            repaired.contains("exclude") == installed.contains("exclude"),
            "is_excluded = {is_excluded}, but other rules came back:\n{repaired}"
        );
    }
    Ok(())
}

/// Writes a wrapper script that runs `segue` with an `nft` that lacks interactive mode, as in some distributions.
fn segue_without_interactive_nft(folder: &Path) -> Result<PathBuf> {
    let nft = "#!/bin/sh\nif [ \"$1\" = -i ]; then echo no interactive mode >&2; exit 1; fi\n\
               PATH=${PATH#*:} exec nft \"$@\"\n";
    let segue =
        format!("#!/bin/sh\nPATH={}:$PATH exec {} \"$@\"\n", folder.display(), env!("CARGO_BIN_EXE_segue"));
    for (name, script) in [("nft", nft), ("segue", &*segue)] {
        write_script(&folder.join(name), script)?;
    }
    Ok(folder.join("segue"))
}

#[test]
fn a_guard_that_can_own_no_table_says_so_once_and_repairs_the_rules() -> Result<()> {
    let network = lab::network(2)?;
    let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    let before = lab::traces(n1)?;
    let folder = tempfile::tempdir()?;
    let program = segue_without_interactive_nft(folder.path())?;
    let config = lab::config("redirect", "open", &format!("{}:6379", n2.ipv4()), "");
    let sidecar = n1.enter(|| Sidecar::start(&program, &config))?;
    lab::segue(n1, &sidecar, "install")?;
    let installed = lab::traces(n1)?;
    for expected in [1.0, 2.0] {
        flush(n1)?;
        let repairs = || n1.enter(|| sidecar.metric("segue_intercept_repairs_total"));
        wait_for(lab::SYNC_TIME_MAX, || Ok((repairs()? >= Some(expected)).then_some(())))?
            .with_context(|| format!("no repair\n{}", lab::tail(&sidecar.log_text())))?;
        ensure!(lab::traces(n1)? == installed, "other rules came back:\n{}", lab::traces(n1)?);
    }
    let reason =
        "there is no second table, which needs Linux 5.12 and nft 0.9.9: nft -i: no interactive mode";
    let log = sidecar.log_text();
    ensure!(log.matches(reason).count() == 1, "the missing table is not reported once:\n{log}");
    lab::segue(n1, &sidecar, "remove")?;
    ensure!(lab::traces(n1)? == before, "traces are left:\n{}", lab::traces(n1)?);
    Ok(())
}
