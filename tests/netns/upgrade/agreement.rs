//! A monitor that continuously compares the masters reported by Sentinels or cluster nodes with the servers' actual roles.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use redis::cmd;
use segue_lab::{cluster::Cluster, sentinel};

use super::{masters::Watched, sentinels::Sentinels};
use crate::lab::STORE_PORT;

const LOOK_PERIOD: Duration = Duration::from_millis(400);
/// Interval at which a thread subscribed to a Sentinel checks whether it should stop.
const LISTEN_TIME: Duration = Duration::from_millis(100);
/// How long managers and servers may disagree. Without Segue's notification, Sentinels take half a minute to catch up.
pub const AGREE_TIME_MAX: Duration = Duration::from_secs(20);
/// The Sentinel event from which libraries such as Jedis learn about a new master.
const SWITCH: &str = "+switch-master";

/// Queries a manager for the current masters.
type Ask = fn(&mut Watched) -> Result<BTreeSet<SocketAddr>>;

/// Threads that poll all servers and their managers, and subscribe to Sentinel events. They stop on drop.
pub struct Agreement {
    stop: Arc<AtomicBool>,
    watcher: Option<JoinHandle<Seen>>,
    listeners: Vec<JoinHandle<Vec<Switch>>>,
}

/// A new master, and when it was seen or announced.
#[derive(Clone, Copy, Debug)]
struct Switch {
    master: SocketAddr,
    at: Instant,
}

#[derive(Debug, Default)]
struct Seen {
    /// Every change of master, starting with the initial master. Empty for a cluster with several masters.
    moves: Vec<Switch>,
    longest: Disagreement,
}

#[derive(Clone, Debug, Default)]
struct Disagreement {
    time: Duration,
    what: String,
}

impl Agreement {
    pub fn of_sentinels(sentinels: &Sentinels<'_>) -> Self {
        let watched = || sentinels.watched();
        let mut agreement = Self::start(sentinels.lab, watched().collect(), named_by_sentinel);
        let listen = |mut sentinel: Watched| {
            let stop = agreement.stop.clone();
            thread::spawn(move || {
                let mut heard = Vec::new();
                while !stop.load(Relaxed) {
                    // A Sentinel that was killed comes back.
                    if listen(&mut sentinel, &stop, &mut heard).is_err() {
                        thread::sleep(LISTEN_TIME);
                    }
                }
                heard
            })
        };
        agreement.listeners = watched().map(listen).collect();
        agreement
    }

    pub fn of_cluster(lab: &Cluster) -> Self {
        Self::start(lab, stores(lab), named_by_node)
    }

    fn start(lab: &Cluster, mut managers: Vec<Watched>, ask: Ask) -> Self {
        let (stop, mut stores) = (Arc::new(AtomicBool::new(false)), stores(lab));
        let stopped = stop.clone();
        let watcher = thread::spawn(move || watch(&mut stores, &mut managers, ask, &stopped));
        Self { stop, watcher: Some(watcher), listeners: Vec::new() }
    }

    /// Checks that managers and servers never disagreed for longer than `time_max`, and that at least `announcing_min` Sentinels
    /// announced each change of master.
    pub fn assert_kept(mut self, time_max: Duration, announcing_min: usize) -> Result<()> {
        self.stop.store(true, Relaxed);
        let panicked = |_| anyhow!("a thread that watches the managers panicked");
        let seen = self.watcher.take().context("no watcher")?.join().map_err(panicked)?;
        let heard =
            std::mem::take(&mut self.listeners).into_iter().map(|thread| thread.join().map_err(panicked));
        let heard = heard.collect::<Result<Vec<_>>>()?;
        let Disagreement { time, what } = seen.longest;
        println!(
            "managers and stores disagreed for at most {time:?}; the role moved {} times",
            moves(&seen.moves)
        );
        ensure!(time <= time_max, "managers and stores disagreed for {time:?}: {what}");
        for (at, to) in seen.moves.iter().enumerate().skip(1) {
            // The same server may have been announced for an earlier or a later move, too.
            let before = seen.moves[at - 1].at;
            let after = seen.moves.get(at + 1).map(|next| next.at);
            let is_for_it = |switch: &Switch| {
                switch.master == to.master
                    && switch.at > before
                    && after.is_none_or(|after| switch.at < after)
            };
            let announcing = heard.iter().filter(|heard| heard.iter().any(is_for_it)).count();
            ensure!(
                announcing >= announcing_min,
                "{announcing} Sentinels announced that {} is master: moves {:?}, announced {heard:?}",
                to.master,
                seen.moves
            );
        }
        Ok(())
    }
}

impl Drop for Agreement {
    fn drop(&mut self) {
        self.stop.store(true, Relaxed);
        let _what_was_seen = self.watcher.take().map(JoinHandle::join);
        for listener in self.listeners.drain(..) {
            let _what_was_heard = listener.join();
        }
    }
}

fn moves(masters: &[Switch]) -> usize {
    masters.len().saturating_sub(1)
}

fn stores(lab: &Cluster) -> Vec<Watched> {
    lab.sites().map(|site| Watched::new(&site.host, STORE_PORT)).collect()
}

fn watch(stores: &mut [Watched], managers: &mut [Watched], ask: Ask, stop: &AtomicBool) -> Seen {
    let mut seen = Seen::default();
    let mut begun: Option<Instant> = None;
    while !stop.load(Relaxed) {
        let at = Instant::now();
        let masters = stores.iter_mut().filter_map(|store| store.is_master().then(|| store.address()));
        let masters: BTreeSet<SocketAddr> = masters.collect();
        if let (Some(master), 1) = (masters.first(), masters.len())
            && seen.moves.last().is_none_or(|last| last.master != *master)
        {
            seen.moves.push(Switch { master: *master, at });
        }
        // Those that are down lead no client astray.
        let named: Vec<_> = managers.iter_mut().filter_map(|manager| ask(manager).ok()).collect();
        if !named.is_empty() && named.iter().all(|named| *named == masters) {
            begun = None;
        } else {
            let time = begun.get_or_insert(at).elapsed();
            if time > seen.longest.time {
                let what = format!("masters are {masters:?}, and the managers name {named:?}");
                seen.longest = Disagreement { time, what };
            }
        }
        thread::sleep(LOOK_PERIOD);
    }
    seen
}

fn named_by_sentinel(sentinel: &mut Watched) -> Result<BTreeSet<SocketAddr>> {
    let ask = cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(sentinel::GROUP).take();
    let (host, port): (String, u16) = sentinel.ask(&ask)?;
    Ok([SocketAddr::new(host.parse()?, port)].into())
}

/// Returns the slot-owning masters that a cluster node considers up.
fn named_by_node(node: &mut Watched) -> Result<BTreeSet<SocketAddr>> {
    let text: String = node.ask(cmd("CLUSTER").arg("NODES"))?;
    let mut masters = BTreeSet::new();
    for line in text.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let [_, address, flags, _, _, _, _, _, _first_slot, ..] = &*words else { continue };
        let is = |flag| flags.split(',').any(|found| found == flag);
        if is("master") && !is("fail") {
            let address = address.split('@').next().unwrap_or_default();
            masters.insert(address.parse().with_context(|| format!("a node has the address {address:?}"))?);
        }
    }
    Ok(masters)
}

/// Records the new masters that a Sentinel announces, until the Sentinel is killed or `stop` is set.
fn listen(sentinel: &mut Watched, stop: &AtomicBool, heard: &mut Vec<Switch>) -> Result<()> {
    let mut connection = sentinel.connect()?;
    let mut messages = connection.as_pubsub();
    messages.subscribe(SWITCH)?;
    messages.set_read_timeout(Some(LISTEN_TIME))?;
    while !stop.load(Relaxed) {
        let message = match messages.get_message() {
            Ok(message) => message.get_payload::<String>()?,
            Err(error) if error.is_timeout() => continue,
            Err(error) => return Err(error.into()),
        };
        // The group, then host and port of the old master and of the new one.
        let words: Vec<&str> = message.split(' ').collect();
        let [_, _, _, host, port] = &*words else { continue };
        heard.push(Switch { master: format!("{host}:{port}").parse()?, at: Instant::now() });
    }
    Ok(())
}
