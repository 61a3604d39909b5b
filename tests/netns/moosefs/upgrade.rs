//! Tests upgrading a cluster in the order that MooseFS prescribes: first the single master, which is restarted in place, then the
//! chunkservers, and finally the clients.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use segue_lab::{child::wait_for, programs::Programs, sidecar::Sidecar, test_ca::TestCa, workspace};

use super::{
    REGISTERED, Written,
    lab::{self, CHUNKSERVER_PORT, Daemon, MASTER_PORT, Mount, NEW, OLD},
    write,
};
use crate::lab::{STORE_USER, node_id};

const CHUNKSERVERS: u8 = 3;
const MESH_PORT: u16 = 9902;
const READY_TIME_MAX: Duration = Duration::from_secs(60);
/// Maximum master downtime allowed by the config.
const AWAY_TIME_MAX: Duration = Duration::from_secs(30);
const SEGUE: &str = env!("CARGO_BIN_EXE_segue");

struct Node<'a> {
    daemon: Daemon<'a>,
    port: u16,
    sidecar: Option<Sidecar>,
}

impl Drop for Node<'_> {
    fn drop(&mut self) {
        // The hooks start the server as a daemon, and the sidecar might start it again.
        self.sidecar = None;
        let _keeps_running = self.hook("stop", "any");
    }
}

impl Node<'_> {
    fn id(&self) -> String {
        node_id(self.daemon.host)
    }

    /// Runs a hook by hand.
    fn hook(&self, does: &str, release: &str) -> Result<()> {
        let mut command = Command::new("env");
        command.arg(format!("STORE_USER={STORE_USER}")).args(self.hook_words(does, release));
        self.daemon.host.output(&mut command).map(drop)
    }

    fn hook_words(&self, does: &str, release: &str) -> Vec<String> {
        let script = workspace().join("tests/netns/moosefs/store.sh").display().to_string();
        let folder = self.daemon.folder().display().to_string();
        vec![
            "sh".to_owned(),
            script,
            does.to_owned(),
            folder,
            self.daemon.program.to_owned(),
            release.to_owned(),
        ]
    }

    fn segue(&self, words: &[&str]) -> Result<String> {
        let config = self.sidecar.as_ref().context("no sidecar")?.folder().join("segue.toml");
        self.daemon.host.output(Command::new(SEGUE).args(words).arg("--config").arg(config))
    }
}

/// Writes wrapper scripts for both releases into a node's directory. Each runs its binary with that release's libraries.
fn add_programs(folder: &Path, name: &str, programs: &[(&str, &Programs)]) -> Result<()> {
    for (major, programs) in programs {
        let command = programs.command(name)?;
        let words = [command.get_program()].into_iter().chain(command.get_args());
        let words: Vec<_> = words.map(|word| word.to_string_lossy().into_owned()).collect();
        let file = folder.join("programs").join(major).join(name);
        fs::create_dir_all(file.parent().context("no directory")?)?;
        segue_lab::child::write_script(&file, &format!("#!/bin/sh\nexec {} \"$@\"\n", words.join(" ")))?;
    }
    Ok(())
}

fn config(nodes: &[Node<'_>], at: usize, authority: &TestCa) -> Result<String> {
    let (node, master) = (&nodes[at], nodes[0].daemon.host.ipv4());
    let ip = node.daemon.host.ipv4();
    let keys = authority.issue(&node.id())?.sidecar_table().replace("[tls]\n", "");
    let mut text = format!(
        "[admin]\nlisten = \"127.0.0.1:9901\"\n[metrics]\nlisten = \"127.0.0.1:9464\"\n\
         [mesh]\nlisten = \"{ip}:{MESH_PORT}\"\n{keys}\n\
         [node]\nid = \"{}\"\nprotocol = \"moosefs\"\nstore = \"{ip}:{}\"\n",
        node.id(),
        node.port
    );
    // Only the links from chunkservers to the master are translated, beside the chunkservers.
    text += &match at {
        0 => "[[link]]\nlisten = \"127.0.0.1:7401\"\nto = \"store\"\n".to_owned(),
        _ => format!(
            "[intercept]\nmode = \"redirect\"\non_failure = \"closed\"\nstore_user = \"{STORE_USER}\"\ninbound_ports = []\n"
        ),
    };
    for other in nodes.iter().filter(|other| other.id() != node.id()) {
        let ip = other.daemon.host.ipv4();
        text += &format!(
            "[[peer]]\nid = \"{}\"\nstore = \"{ip}:{}\"\nmesh = \"{ip}:{MESH_PORT}\"\n",
            other.id(),
            other.port
        );
    }
    let hook = |does| {
        let words = [
            format!("env STORE_USER={STORE_USER}").split(' ').map(str::to_owned).collect(),
            node.hook_words(does, "{release}"),
        ];
        format!("{:?}", words.concat())
    };
    let driver = workspace().join("config/examples/moosefs.py");
    text += &format!(
        "[upgrade]\norder = \"master-first\"\nrestart_master_within = \"{}s\"\none_way_master = true\n\
         start_as_secondary = true\nsample_keys = 0\ndisk_free_bytes_min = 1000000\ndriver = \"exec\"\n\
         [upgrade.hooks]\nstop = {}\ninstall = {}\nset_aside = {}\nstart = {}\n\
         [upgrade.exec]\nsee = [\"/usr/bin/python3\", {driver:?}, \"see\", \"{{store_host}}\", \"{{store_port}}\", \"{master}\"]\n\
         follow = [\"/usr/bin/python3\", {driver:?}, \"follow\"]\nswitch = [\"python3\", {driver:?}, \"switch\"]\n\
         compare = [\"/usr/bin/python3\", {driver:?}, \"compare\"]\n",
        AWAY_TIME_MAX.as_secs(),
        hook("stop"),
        hook("install"),
        hook("set-aside"),
        hook("start"),
    );
    Ok(text)
}

/// Interval at which writers start new files.
const FILE_PERIOD: Duration = Duration::from_millis(200);

/// Clients that each write one small file. New clients start continuously, because MooseFS locks a file's chunk for two minutes if
/// the master goes down during the write.
struct Writers {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Vec<JoinHandle<Result<Instant>>>>,
}

impl Writers {
    fn start(folder: PathBuf) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let thread = thread::spawn(move || {
            let mut clients = Vec::new();
            while !stopped.load(Relaxed) {
                let (number, file) = (clients.len(), folder.join(format!("while-{}", clients.len())));
                clients.push(thread::spawn(move || {
                    fs::write(&file, number.to_string()).with_context(|| file.display().to_string())?;
                    Ok(Instant::now())
                }));
                thread::sleep(FILE_PERIOD);
            }
            clients
        });
        Self { stop, thread }
    }

    /// Stops the writers. Returns the number of files, and the longest gap between completions while new files were still being
    /// started. Locked files complete much later.
    fn stop(self) -> Result<(usize, Duration)> {
        let stopped = Instant::now();
        self.stop.store(true, Relaxed);
        let clients = self.thread.join().map_err(|_| anyhow!("the clients panicked"))?;
        let ended =
            clients.into_iter().map(|client| client.join().map_err(|_| anyhow!("a client panicked"))?);
        let mut ended = ended.collect::<Result<Vec<_>>>()?;
        ended.sort();
        let pauses = ended.windows(2).map(|pair| pair[1].min(stopped).saturating_duration_since(pair[0]));
        Ok((ended.len(), pauses.max().unwrap_or_default()))
    }
}

#[test]
#[ignore = "too long for every change: upgrades four nodes of MooseFS, which needs /dev/fuse"]
fn the_only_master_is_upgraded_in_its_place_and_then_the_chunkservers() -> Result<()> {
    let network = crate::lab::network(CHUNKSERVERS + 2)?;
    let (master, hosts, client) = super::roles(&network.hosts)?;
    let (old, new, authority) = (lab::programs(OLD)?, lab::programs(NEW)?, TestCa::new("the mesh")?);
    let mut nodes = vec![Node { daemon: Daemon::master(master)?, port: MASTER_PORT, sidecar: None }];
    for host in hosts {
        let daemon = Daemon::chunkserver(host, master)?;
        nodes.push(Node { daemon, port: CHUNKSERVER_PORT, sidecar: None });
    }
    for node in &nodes {
        add_programs(node.daemon.folder(), node.daemon.program, &[("3", &old), ("4", &new)])?;
        node.hook("start", "moosefs-3.0")?;
    }
    for at in 0..nodes.len() {
        let (host, text) = (nodes[at].daemon.host, config(&nodes, at, &authority)?);
        let sidecar = if at == 0 {
            host.enter(|| crate::lab::start_sidecar(&text))?
        } else {
            crate::lab::sidecar(host, &text)?
        };
        nodes[at].sidecar = Some(sidecar);
    }
    nodes[0].daemon.await_logged(REGISTERED, hosts.len())?;
    let first = &nodes[0];
    let mount = Mount::new(client, &old, master)?;
    let written = Written::write(&mount)?;
    let writers = Writers::start(mount.path("."));
    let version = segue_lab::programs::version(new.command("mfsmaster")?.arg("-v"))?;
    let to = format!("moosefs-{}", version.rsplit_once('.').map_or(&*version, |(short, _patch)| short));
    let plan = || first.segue(&["upgrade", "plan", "--to", &to]);
    // The sidecars have to find each other first.
    let plan = wait_for(READY_TIME_MAX, || Ok(plan().ok()))?.with_context(|| format!("{:?}", plan()))?;
    // The table breaks its lines.
    let plan = plan.split_whitespace().collect::<Vec<_>>().join(" ");
    let one_way = format!("no rollback then: moosefs-3.0 can't read data of {to}");
    for text in ["clients are not served, for at most 30s", &one_way] {
        ensure!(plan.contains(text), "the plan does not tell {text:?}:\n{plan}");
    }

    // The first try fails, and the old master serves again.
    let broken = first.daemon.folder().join("broken-4");
    fs::write(&broken, "")?;
    let wait = ["--wait", "--timeout", "5m"];
    let start = [&["upgrade", "start", "--to", &to], &wait[..]].concat();
    let paused = first.segue(&start).err().context("an upgrade without a program succeeds")?.to_string();
    ensure!(paused.contains("does not start"), "{paused}");
    let releases = |nodes: &[Node<'_>]| -> Result<BTreeMap<String, String>> {
        let status = first.sidecar.as_ref().context("no sidecar")?;
        let status = master.enter(|| status.upgrade())?;
        let found =
            status["nodes"].as_array().context("no nodes")?.iter().map(|node| {
                (node["id"].to_string(), node["release"].as_str().unwrap_or_default().to_owned())
            });
        let found: BTreeMap<_, _> = found.collect();
        ensure!(found.len() == nodes.len(), "{status:#}");
        Ok(found)
    };
    let back = wait_for(READY_TIME_MAX, || {
        Ok(releases(&nodes)?.values().all(|release| release.starts_with("moosefs-3.0")).then_some(()))
    })?;
    back.with_context(|| format!("the master is not on 3.0 again: {:?}", releases(&nodes)))?;
    fs::remove_file(&broken)?;
    first.segue(&[&["upgrade", "resume"], &wait[..]].concat())?;
    let found = releases(&nodes)?;
    ensure!(found.values().all(|release| release.starts_with(&to)), "{found:?}");

    let refused = first.segue(&["upgrade", "rollback"]).err().context("the master returns")?.to_string();
    ensure!(refused.contains("there is no way back"), "{refused}");
    first.segue(&[&["upgrade", "finalize"], &wait[..]].concat())?;
    let (files, pause) = writers.stop()?;
    println!("{files} files were written; for {pause:?}, none was completed");
    ensure!(pause <= AWAY_TIME_MAX, "no file was completed for {pause:?}");
    write(&mount, "later", b"written after the upgrade")?;
    drop(mount);
    // Clients of 3.0 can also be started now. They are changed last.
    written.assert_read(&Mount::new(client, &old, master)?)?;
    let again = Mount::new(client, &new, master)?;
    written.assert_read(&again)?;
    for number in 0..files {
        let read = fs::read_to_string(again.path(&format!("while-{number}")))?;
        ensure!(read == number.to_string(), "file {number} has {read:?}");
    }
    drop(again);
    for node in &nodes {
        node.hook("stop", &to)?;
    }
    assert_no_way_back(&nodes[0].daemon, &old)
}

/// Checks that a 3.0 master refuses a copy of the metadata saved by `master`.
fn assert_no_way_back(master: &Daemon<'_>, old: &Programs) -> Result<()> {
    let mut returned = Daemon::master(master.host)?;
    fs::copy(master.folder().join("metadata.mfs"), returned.folder().join("metadata.mfs"))?;
    returned.start(old)?;
    let ended = returned.await_end()?;
    let log = returned.log_text();
    ensure!(!ended.success() && log.contains("stored by newer version"), "{ended}: {log}");
    Ok(())
}
