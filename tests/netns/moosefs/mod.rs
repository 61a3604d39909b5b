//! Tests MooseFS clusters whose master and chunkservers run different releases.
//!
//! A 4.x master that supports erasure coding refuses 3.0 chunkservers. Through Segue, they store its data and decline erasure
//! coding requests. The tests need root, `/dev/fuse`, `ip` and `nft`.

mod lab;
mod upgrade;

use std::{fs, io::Write, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use segue_lab::{child::wait_for, netns::Host, programs::Programs, sidecar::Sidecar};

use self::lab::{CHUNKSERVER_PORT, Daemon, MASTER_PORT, Mount, NEW, OLD};

const CHUNKSERVERS: u8 = 3;
const MIB: usize = 1 << 20;
/// Test files and their sizes in bytes, covering no chunk, one block, several blocks, and more than one 64 MiB chunk.
const FILES: &[(&str, usize)] =
    &[("empty", 0), ("small", 700), ("blocks", 5 * MIB + 13), ("chunks", 65 * MIB)];
/// Text that a master logs for each chunkserver that it accepts.
const REGISTERED: &str = "register end";
const REFUSED: &str = "chunkserver is too old";
/// Timeout for chunk maintenance. The master visits each chunk once a minute, and may need several rounds.
const MAINTENANCE_TIME_MAX: Duration = Duration::from_secs(300);

/// Returns the config for a chunkserver's sidecar. Only the link to the master is intercepted, so chunk traffic bypasses it.
fn beside_chunkserver(host: &Host, master: &Host, [own, masters]: [&str; 2]) -> String {
    format!(
        "[node]\nid = \"{id}\"\nprotocol = \"moosefs\"\nstore = \"{address}:{CHUNKSERVER_PORT}\"\nrelease = \"{own}\"\n\
         [[peer]]\nid = \"{master_id}\"\nstore = \"{master}:{MASTER_PORT}\"\nrelease = \"{masters}\"\n\
         [intercept]\nmode = \"redirect\"\non_failure = \"closed\"\nstore_user = \"{user}\"\ninbound_ports = []\n\
         [admin]\nlisten = \"127.0.0.1:9901\"\n[metrics]\nlisten = \"127.0.0.1:9464\"\n",
        id = crate::lab::node_id(host),
        address = host.ipv4(),
        master_id = crate::lab::node_id(master),
        master = master.ipv4(),
        user = crate::lab::STORE_USER,
    )
}

/// Returns the config for the master's sidecar. The master must see the chunkservers' real addresses, because it hands them to
/// clients.
fn beside_master(master: &Host, chunkservers: &[Host], [own, masters]: [&str; 2]) -> String {
    let mut text = format!(
        "[node]\nid = \"{id}\"\nprotocol = \"moosefs\"\nstore = \"{address}:{MASTER_PORT}\"\nrelease = \"{masters}\"\n\
         [intercept]\nmode = \"tproxy\"\non_failure = \"closed\"\noutbound_ports = []\n\
         [admin]\nlisten = \"127.0.0.1:9901\"\n[metrics]\nlisten = \"127.0.0.1:9464\"\n",
        id = crate::lab::node_id(master),
        address = master.ipv4(),
    );
    for host in chunkservers {
        text += &format!(
            "[[peer]]\nid = \"{}\"\nstore = \"{}:{CHUNKSERVER_PORT}\"\nrelease = \"{own}\"\n",
            crate::lab::node_id(host),
            host.ipv4()
        );
    }
    text
}

/// The names and random contents of the files that were written.
struct Written(Vec<(&'static str, Vec<u8>)>);

impl Written {
    fn write(mount: &Mount<'_>) -> Result<Self> {
        let mut random = fastrand::Rng::with_seed(1);
        let mut written = Vec::new();
        for (name, bytes) in FILES {
            let mut content = vec![0; *bytes];
            random.fill(&mut content);
            write(mount, name, &content)?;
            written.push((*name, content));
        }
        Ok(Self(written))
    }

    fn names(&self) -> Vec<&'static str> {
        self.0.iter().map(|(name, _)| *name).collect()
    }

    fn assert_read(&self, mount: &Mount<'_>) -> Result<()> {
        for (name, content) in &self.0 {
            // The client itself tries again for minutes.
            let read = fs::read(mount.path(name)).with_context(|| {
                let copies = mount.run("mfsfileinfo", &[], &[*name]);
                format!("cannot read {name}, of which MooseFS says: {copies:?}")
            })?;
            ensure!(read == *content, "{name} has another content than was written");
        }
        Ok(())
    }
}

/// Writes a file, and waits until all its copies are stored.
fn write(mount: &Mount<'_>, name: &str, content: &[u8]) -> Result<()> {
    let mut file = fs::File::create(mount.path(name))?;
    file.write_all(content)?;
    Ok(file.sync_all()?)
}

/// Checks that a cluster stores and returns data, replaces lost copies, and restarts with its existing chunks.
fn assert_serves(
    mut master: Daemon<'_>,
    mut chunkservers: Vec<Daemon<'_>>,
    sidecars: &[Sidecar],
    client: &Host,
    programs: [&Programs; 2],
) -> Result<()> {
    serve(&mut master, &mut chunkservers, client, programs).map_err(|error| {
        let daemons = chunkservers.iter().chain([&master]);
        let logs = daemons.map(|daemon| (daemon.program, daemon.log_text()));
        let logs = logs.chain(sidecars.iter().map(|sidecar| ("sidecar", sidecar.log_text())));
        let logs = logs.map(|(of, log)| format!("\n== {of}\n{}", crate::lab::tail(&log)));
        anyhow!("{error:#}{}", logs.collect::<String>())
    })
}

fn serve(
    master: &mut Daemon<'_>,
    chunkservers: &mut [Daemon<'_>],
    client: &Host,
    programs: [&Programs; 2],
) -> Result<()> {
    let [own, masters] = programs;
    // A master of each release serves clients of its own.
    let master_host = master.host;
    let mount = || Mount::new(client, masters, master_host);
    master.start(masters)?;
    for chunkserver in &mut *chunkservers {
        chunkserver.start(own)?;
    }
    master.await_logged(REGISTERED, chunkservers.len())?;
    let first = mount()?;
    let written = Written::write(&first)?;
    drop(first);
    written.assert_read(&mount()?)?;

    // MooseFS keeps two copies of each chunk. So both other chunkservers get all data, and the third serves everything alone when the
    // second one is lost as well.
    let [lost, also_lost, last] = &mut *chunkservers else {
        unreachable!("three chunkservers were asked for")
    };
    lost.kill()?;
    mount()?.await_chunks(&written.names(), [&*also_lost, &*last])?;
    also_lost.kill()?;
    written.assert_read(&mount()?)?;
    let registered = master.logged(REGISTERED);
    lost.start(own)?;
    also_lost.start(own)?;
    master.await_logged(REGISTERED, registered + 2)?;

    for chunkserver in &mut *chunkservers {
        chunkserver.stop()?;
    }
    master.stop()?;
    let registered = master.logged(REGISTERED);
    master.start(masters)?;
    for chunkserver in &mut *chunkservers {
        chunkserver.start(own)?;
    }
    master.await_logged(REGISTERED, registered + chunkservers.len())?;
    let last = mount()?;
    written.assert_read(&last)?;
    write(&last, "later", b"written after the restart")
}

/// Splits `hosts` into the master's host, the chunkservers' hosts and the client's host.
fn roles(hosts: &[Host]) -> Result<(&Host, &[Host], &Host)> {
    let [master, chunkservers @ .., client] = hosts else { unreachable!("more hosts were asked for") };
    Ok((master, chunkservers, client))
}

fn chunkservers<'a>(hosts: &'a [Host], master: &Host) -> Result<Vec<Daemon<'a>>> {
    hosts.iter().map(|host| Daemon::chunkserver(host, master)).collect()
}

#[test]
#[ignore = "too long for every change: the master looks for lost copies once in a minute"]
fn a_new_master_refuses_old_chunkservers_without_segue() -> Result<()> {
    let network = crate::lab::network(2)?;
    let [master, chunkserver] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    let mut chunkserver = Daemon::chunkserver(chunkserver, master)?;
    let mut master = Daemon::master(master)?;
    master.start(&lab::programs(NEW)?)?;
    chunkserver.start(&lab::programs(OLD)?)?;
    master.await_logged(REFUSED, 2)?;
    ensure!(master.logged(REGISTERED) == 0, "the master accepts an old chunkserver: {}", master.log_text());
    Ok(())
}

#[test]
#[ignore = "too long for every change: the master looks for lost copies once in a minute"]
fn old_chunkservers_serve_a_new_master_through_their_sidecars() -> Result<()> {
    let network = crate::lab::network(CHUNKSERVERS + 2)?;
    let (master, hosts, client) = roles(&network.hosts)?;
    let releases = ["moosefs-3.0", "moosefs-4.0"];
    let sidecars: Vec<Sidecar> = hosts
        .iter()
        .map(|host| crate::lab::sidecar(host, &beside_chunkserver(host, master, releases)))
        .collect::<Result<_>>()?;
    let chunkservers = chunkservers(hosts, master)?;
    let programs = [&lab::programs(OLD)?, &lab::programs(NEW)?];
    assert_serves(Daemon::master(master)?, chunkservers, &sidecars, client, programs)?;
    for (host, sidecar) in hosts.iter().zip(&sidecars) {
        let losses = host.enter(|| sidecar.losses())?;
        ensure!(losses["recent"] == serde_json::json!([]), "plain copies cause losses: {losses:#}");
    }
    Ok(())
}

#[test]
#[ignore = "too long for every change: the master looks for lost copies once in a minute"]
fn old_chunkservers_serve_a_new_master_through_its_sidecar() -> Result<()> {
    let network = crate::lab::network(CHUNKSERVERS + 2)?;
    let (master, hosts, client) = roles(&network.hosts)?;
    let config = beside_master(master, hosts, ["moosefs-3.0", "moosefs-4.0"]);
    let sidecar = crate::lab::sidecar(master, &config)?;
    let chunkservers = chunkservers(hosts, master)?;
    let programs = [&lab::programs(OLD)?, &lab::programs(NEW)?];
    assert_serves(Daemon::master(master)?, chunkservers, &[sidecar], client, programs)
}

/// These releases are compatible without Segue, and must remain so with it.
#[test]
#[ignore = "too long for every change: the master looks for lost copies once in a minute"]
fn new_chunkservers_serve_an_old_master_through_their_sidecars() -> Result<()> {
    let network = crate::lab::network(CHUNKSERVERS + 2)?;
    let (master, hosts, client) = roles(&network.hosts)?;
    let releases = ["moosefs-4.0", "moosefs-3.0"];
    let sidecars: Vec<Sidecar> = hosts
        .iter()
        .map(|host| crate::lab::sidecar(host, &beside_chunkserver(host, master, releases)))
        .collect::<Result<_>>()?;
    let chunkservers = chunkservers(hosts, master)?;
    let programs = [&lab::programs(NEW)?, &lab::programs(OLD)?];
    assert_serves(Daemon::master(master)?, chunkservers, &sidecars, client, programs)
}

/// Erasure coding needs five chunkservers here, but only four support it, so the master has to ask an old one, which declines. If
/// Segue didn't replace the command, the old chunkserver would disconnect from the master for a while each time.
#[test]
#[ignore = "too long for every change: the master looks for something to do once in a minute"]
fn old_chunkservers_decline_parts_for_erasure_coding() -> Result<()> {
    const OLD_ONES: usize = 3;
    const MORE_FILES: usize = 40;
    let network = crate::lab::network(9)?;
    let (master_host, hosts, client) = roles(&network.hosts)?;
    let (old, new) = (lab::programs(OLD)?, lab::programs(NEW)?);
    let releases = ["moosefs-3.0", "moosefs-4.0"];
    let sidecars: Vec<Sidecar> = hosts[..OLD_ONES]
        .iter()
        .map(|host| crate::lab::sidecar(host, &beside_chunkserver(host, master_host, releases)))
        .collect::<Result<_>>()?;
    let mut chunkservers = chunkservers(hosts, master_host)?;
    let mut master = Daemon::master(master_host)?;
    master.start(&new)?;
    for chunkserver in &mut chunkservers[..OLD_ONES] {
        chunkserver.start(&old)?;
    }
    master.await_logged(REGISTERED, OLD_ONES)?;
    let mount = Mount::new(client, &new, master_host)?;
    let written = Written::write(&mount)?;
    // The master spreads the conversion over hours. Among many chunks, some are due at once.
    let more: Vec<String> = (0..MORE_FILES).map(|number| format!("more{number}")).collect();
    for name in &more {
        write(&mount, name, name.as_bytes())?;
    }

    for chunkserver in &mut chunkservers[OLD_ONES..] {
        chunkserver.start(&new)?;
    }
    master.await_logged(REGISTERED, hosts.len())?;
    mount.run("mfscreatesclass", &["-K", "2*", "-A", "@4+1", "-o", "F", "-s", "0", "coded"], &[])?;
    let more: Vec<&str> = more.iter().map(String::as_str).collect();
    mount.run("mfssetsclass", &["coded"], &[written.names(), more].concat())?;
    let declined = wait_for(MAINTENANCE_TIME_MAX, || {
        for (host, sidecar) in hosts.iter().zip(&sidecars) {
            let losses = host.enter(|| sidecar.losses())?;
            let mut recent = losses["recent"].as_array().context("no recent losses")?.iter();
            if recent.any(|loss| loss["kind"] == "erasure-coding") {
                return Ok(Some(()));
            }
        }
        Ok(None)
    })?;
    declined.context("the master has asked no old chunkserver for a part")?;
    drop(mount);
    written.assert_read(&Mount::new(client, &new, master_host)?)?;
    for chunkserver in &chunkservers[..OLD_ONES] {
        ensure!(chunkserver.logged("unknown message") == 0, "an old chunkserver got an unknown command");
        // The first two digits of a part's number are not zero. Version 0 is the placeholder of an attempt that has yet to fail.
        let is_part = |name: &String| !name.starts_with("chunk_00") && !name.ends_with("_00000000.mfs");
        let parts: Vec<_> = chunkserver.chunks()?.into_iter().filter(is_part).collect();
        ensure!(parts.is_empty(), "an old chunkserver stores the parts {parts:?}");
    }
    Ok(())
}
