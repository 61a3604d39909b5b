//! Measures how long clients can't write during an upgrade and its rollback, relative to a crash of the master outside an upgrade.
//!
//! Each setup runs in network namespaces, so this needs root. The exit status indicates whether every ratio is within its limit.

use std::{process::ExitCode, thread, time::Duration};

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum};
use segue_lab::{
    acked_writes::Writers,
    build,
    child::wait_for,
    client,
    client_libraries::{Access, Library, LibraryWriter},
    cluster::{self, CLIENT_PORT, Cluster, MasterMoved, Plan, Routing, SENTINEL_PORT, SYNC_TIME_MAX},
    command, sentinel, shard_writes, sidecar,
};

/// How long the clients write before and after an event, so that all of them have found the master.
const MARGIN: Duration = Duration::from_secs(5);
/// How long a crashed master stays down if nothing replaces it. This is the default `RestartSec` of systemd.
const RESTART_DELAY: Duration = Duration::from_millis(100);
/// Each of the four plain clients then writes every 4 ms, which is the resolution of its pause.
const WRITES_PER_S: u32 = 1000;
/// Some libraries back off for seconds once they are disconnected, so they only have to beat the failover.
const LIBRARY_RATIO_MAX: f64 = 1.0;

#[derive(Parser)]
struct Arguments {
    /// The setups to measure [default: all].
    setups: Vec<Setup>,
    /// Measure the segue binary beside this one as it is, instead of building it.
    #[arg(long)]
    no_build: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Setup {
    Sentinel,
    /// Sentinel, from Redis 6.0, which can't pause only writes.
    SentinelOld,
    /// Sentinel, and the master crashes during the upgrade.
    SentinelCrash,
    /// Sentinel, compared with Valkey's `SENTINEL FAILOVER … COORDINATED` instead of a crash.
    Coordinated,
    Cluster,
    /// Clients of a link to the master.
    Link,
    /// Clients that know only the master's address.
    FixedAddress,
}

impl Setup {
    fn plan(self) -> Plan {
        let plan = Plan { routing: Routing::Tproxy, ..Plan::on_hosts("redis-7.0", "redis-8.0") };
        match self {
            Self::Sentinel => plan,
            Self::SentinelOld => Plan { from: "redis-6.0", ..plan },
            Self::SentinelCrash => Plan { upgrade: "hold_before_master = true", ..plan },
            // Clients wait for a hook, which the peer doesn't run.
            Self::Coordinated => {
                Plan { from: "valkey-9.0", to: "valkey-9.1", master_moved: MasterMoved::None, ..plan }
            }
            Self::Cluster => Plan::with_shards(plan.from, plan.to),
            Self::Link => Plan { routing: Routing::Inbound, ..plan },
            // With a hook, Segue would leave it to that hook to redirect the clients.
            Self::FixedAddress => {
                Plan { upgrade: "return_master = true", master_moved: MasterMoved::None, ..plan }
            }
        }
    }

    const fn has_sentinels(self) -> bool {
        matches!(self, Self::Sentinel | Self::SentinelOld | Self::SentinelCrash | Self::Coordinated)
    }

    fn control(self) -> fn(&Cluster) -> Result<()> {
        match self {
            Self::Sentinel | Self::SentinelOld | Self::SentinelCrash | Self::Cluster => crash_and_fail_over,
            Self::Coordinated => coordinated_failover,
            Self::Link | Self::FixedAddress => crash_and_restart,
        }
    }

    /// Returns the limit for a client that reconnects immediately.
    const fn ratio_max(self) -> f64 {
        match self {
            Self::Sentinel | Self::Coordinated | Self::Cluster => 0.05,
            Self::SentinelOld => 0.1,
            Self::SentinelCrash => 1.3,
            Self::Link => 1.0,
            Self::FixedAddress => 2.0,
        }
    }
}

enum Client {
    Plain(Writers),
    Sharded(shard_writes::Writers),
    Library(LibraryWriter),
}

/// The longest time for which a client couldn't write.
struct Pause {
    library: Option<Library>,
    time: Duration,
}

impl Client {
    fn start_all(setup: Setup, lab: &Cluster) -> Result<Vec<Self>> {
        let on_port = |port| lab.sites().map(|site| site.host.address(port)).collect::<Vec<_>>();
        let servers = on_port(cluster::STORE_PORT);
        let write_to =
            |addresses| lab.clients.enter(|| Ok(Self::Plain(Writers::start(addresses, WRITES_PER_S))));
        let mut clients = vec![match setup {
            Setup::Cluster => lab
                .clients
                .enter(|| Ok(Self::Sharded(shard_writes::Writers::start_at_full_rate(servers.clone()))))?,
            Setup::Link => write_to(on_port(CLIENT_PORT))?,
            Setup::FixedAddress => write_to(vec![servers[0]])?,
            Setup::Sentinel | Setup::SentinelOld | Setup::SentinelCrash | Setup::Coordinated => {
                write_to(servers.clone())?
            }
        }];
        let access = match setup {
            Setup::Sentinel => Access::Sentinels(sentinel::GROUP, on_port(SENTINEL_PORT)),
            Setup::Cluster => Access::Cluster(servers),
            _ => return Ok(clients),
        };
        for library in Library::ALL {
            clients.push(Self::Library(LibraryWriter::start(library, &access, &lab.clients)?));
        }
        Ok(clients)
    }

    fn stop(self) -> Result<Pause> {
        Ok(match self {
            Self::Plain(writers) => Pause { library: None, time: writers.stop()?.longest_pause },
            Self::Sharded(writers) => Pause { library: None, time: writers.stop() },
            Self::Library(writer) => {
                Pause { library: Some(writer.library), time: writer.stop()?.longest_pause() }
            }
        })
    }
}

fn main() -> Result<ExitCode> {
    let Arguments { setups, no_build } = Arguments::parse();
    let setups = if setups.is_empty() { Setup::value_variants() } else { &setups };
    // The lab runs the binary that has this benchmark's profile.
    if !no_build {
        let build = if cfg!(debug_assertions) { build::demo_sidecar } else { build::sidecar };
        build()?;
    }
    println!("longest pause of writes, with {}\n", sidecar::binary());
    println!("setup          client      upgrade     control  ratio  limit");
    let mut exit = ExitCode::SUCCESS;
    for &setup in setups {
        let event = if setup == Setup::SentinelCrash { crash_in_upgrade } else { upgrade_and_roll_back };
        let pauses = measure(setup, event)?;
        let controls = measure(setup, setup.control())?;
        for (pause, control) in pauses.iter().zip(controls) {
            let ratio = pause.time.div_duration_f64(control.time);
            let limit = if pause.library.is_some() { LIBRARY_RATIO_MAX } else { setup.ratio_max() };
            let name = format!("{setup:?}");
            let client = pause.library.map_or("plain".to_owned(), |library| format!("{library:?}"));
            let [pause_ms, control_ms] = [pause.time, control.time].map(|time| time.as_millis());
            println!("{name:<14} {client:<8} {pause_ms:>7} ms {control_ms:>8} ms {ratio:>6.2} {limit:>6.2}");
            if ratio > limit {
                exit = ExitCode::FAILURE;
            }
        }
    }
    Ok(exit)
}

/// Starts a new cluster, and returns each client's pause during `event`.
fn measure(setup: Setup, event: fn(&Cluster) -> Result<()>) -> Result<Vec<Pause>> {
    let lab = Cluster::start(setup.plan())?;
    let _sentinels = if setup.has_sentinels() {
        lab.start_sentinels(lab.plan.from, lab.stores.len())?
    } else {
        Vec::new()
    };
    let clients = Client::start_all(setup, &lab)?;
    thread::sleep(MARGIN);
    event(&lab)?;
    thread::sleep(MARGIN);
    clients.into_iter().map(Client::stop).collect()
}

fn upgrade_and_roll_back(lab: &Cluster) -> Result<()> {
    lab.command(&["start", "--to", lab.plan.to])?;
    lab.await_phase("upgraded")?;
    lab.command(&["rollback"])?;
    lab.await_phase("rolled-back")?;
    for node in &lab.nodes {
        for line in node.sidecar.log_text().lines().filter(|line| line.contains("phases of the switchover")) {
            eprintln!("{line}");
        }
    }
    Ok(())
}

fn crash_in_upgrade(lab: &Cluster) -> Result<()> {
    lab.command(&["start", "--to", lab.plan.to])?;
    lab.await_status("the barrier", |status| status["transaction"]["paused"]["cause"] == "barrier")?;
    crash_and_fail_over(lab)
}

fn crash_and_fail_over(lab: &Cluster) -> Result<()> {
    lab.stores[0].kill();
    let is_replaced = || Ok((lab.masters().count() == lab.plan.masters()).then_some(()));
    wait_for(SYNC_TIME_MAX, is_replaced)?.context("no server replaces the master")
}

fn coordinated_failover(lab: &Cluster) -> Result<()> {
    let old_master = lab.master()?.address();
    let site = lab.sites().next().context("the cluster has no host")?;
    let failover = command!("SENTINEL", "FAILOVER", sentinel::GROUP, "COORDINATED");
    site.host.enter(|| Ok(failover.exec(&mut client::connect(SENTINEL_PORT)?)?))?;
    let has_moved = || Ok(lab.master().is_ok_and(|master| master.address() != old_master).then_some(()));
    wait_for(SYNC_TIME_MAX, has_moved)?.context("the Sentinels don't move the role")
}

fn crash_and_restart(lab: &Cluster) -> Result<()> {
    let master = &lab.stores[0];
    master.kill();
    thread::sleep(RESTART_DELAY);
    master.run("start", lab.plan.from, None)?;
    master.await_connection().map(drop)
}
