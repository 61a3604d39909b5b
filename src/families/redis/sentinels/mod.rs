//! Tracks the Sentinels that monitor this node's server, and which server they consider the master.
//!
//! Sentinels exchange [`Hello`] messages through the servers that they monitor. The sidecar subscribes to those too, so it needs
//! neither the Sentinels' addresses nor their passwords.

mod adoption;
mod check;
mod hello;
mod inform;
mod liveness;
mod priority;
mod processes;
pub mod rulings;
mod verdict;
mod view;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use segue_base::net::is_own_ip;
use segue_config::{Credentials, StoreAddress};
use segue_store::driver::{ConnectOptions, Manager};

use super::connection::{Connection, StoreError, subscribe_uncounted};
pub use adoption::Adoption;
pub use check::count;
pub use hello::{CHANNEL, Hello};
pub use inform::{await_hellos, check_way, confirm, tell};
use liveness::Liveness;
pub use priority::OldPriority;
pub use processes::{hosts, processes};
pub use view::{address_of, check_at_rest};

/// Maximum age at which a hello is still considered current. Sentinels send one every 2 s.
const HELLO_AGE_MAX: Duration = Duration::from_secs(7);
/// Maximum age of a Sentinel's last hello before the health check between node upgrades considers it missing. Upgrading a node
/// takes only 2 to 3 s, so a higher limit would let the next upgrade start before the previous node's Sentinel is back.
const MISSED_AFTER: Duration = Duration::from_secs(4);
/// How long a silent Sentinel is expected to return. After that, it is assumed to have been removed.
const SILENCE_MAX: Duration = Duration::from_secs(10 * 60);
/// Maximum number of Sentinels tracked. The limit is needed because any client that can publish on the hello channel can fake
/// them.
const SENTINELS_MAX: usize = 256;

/// The Sentinels discovered from hello messages on this node's server.
#[derive(Default)]
pub struct SentinelWatch {
    /// The latest hello from each Sentinel, keyed by master name and run ID.
    heard: Mutex<BTreeMap<(String, String), ReceivedHello>>,
    login: Mutex<Option<Credentials>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedHello {
    hello: Hello,
    at: Instant,
    /// When the Sentinel last sent a hello itself, ignoring replays and those that a sidecar published on its behalf.
    spoke_at: Option<Instant>,
    names_own_store: bool,
    /// Whether the Sentinel runs on the same host as this node's server.
    is_on_own_host: bool,
}

impl ReceivedHello {
    /// Returns whether the Sentinel has been active recently enough that further hellos are expected from it.
    fn is_expected(&self) -> bool {
        self.spoke_at.unwrap_or(self.at).elapsed() < SILENCE_MAX
    }
}

/// The Sentinels that monitor the same master under the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentinelGroup {
    pub name: String,
    /// The last hello of each Sentinel.
    heard: Vec<ReceivedHello>,
    /// The credentials for Sentinels that require authentication.
    login: Option<Credentials>,
}

impl SentinelGroup {
    /// Returns the hello with the highest config epoch, which reflects the most recent failover.
    fn newest(&self) -> Option<&ReceivedHello> {
        self.heard.iter().max_by_key(|heard| heard.hello.config_epoch)
    }

    fn hellos(&self) -> impl Iterator<Item = &Hello> {
        self.heard.iter().map(|heard| &heard.hello)
    }

    /// Yields the master that each Sentinel has itself announced since `since`, or `None` for a Sentinel that hasn't sent a hello
    /// since then.
    fn named_since(&self, since: Instant) -> impl Iterator<Item = Option<&StoreAddress>> {
        let is_new = move |heard: &ReceivedHello| heard.at >= since && !heard.hello.is_told;
        self.heard.iter().map(move |heard| is_new(heard).then_some(&heard.hello.master))
    }
}

impl SentinelWatch {
    pub fn set_login(&self, login: Option<&Credentials>) {
        *self.login.lock() = login.cloned();
    }

    /// Subscribes to hello messages on this node's server, and records them until the connection closes.
    ///
    /// # Errors
    /// Fails if the server is unreachable or the user may not subscribe to [`CHANNEL`].
    pub async fn listen(&self, options: &ConnectOptions) -> Result<(), StoreError> {
        let own = OwnAddresses::ask(options).await?;
        let mut messages = subscribe_uncounted(options, CHANNEL).await?;
        let mut liveness = Liveness::default();
        while let Some(text) = messages.next().await {
            let Some(hello) = text.and_then(|text| text.parse::<Hello>().ok()) else { continue };
            let names_own_store = own.include(&hello.master).await;
            let is_on_own_host = own.share_host(&hello.sentinel).await;
            let is_spoken = !hello.is_told
                && liveness
                    .confirms(&hello.run_id, Instant::now(), liveness::is_connected(options, &hello.run_id))
                    .await;
            self.record(hello, is_spoken, names_own_store, is_on_own_host);
        }
        Ok(())
    }

    /// Records a hello where only its content matters, which a replay doesn't falsify.
    fn remember(&self, hello: Hello, names_own_store: bool, is_on_own_host: bool) {
        let is_spoken = !hello.is_told;
        self.record(hello, is_spoken, names_own_store, is_on_own_host);
    }

    /// Records a hello. With `is_spoken`, its Sentinel has just sent it, as opposed to a sidecar or a replay.
    fn record(&self, hello: Hello, is_spoken: bool, names_own_store: bool, is_on_own_host: bool) {
        let mut heard = self.heard.lock();
        heard.retain(|_, heard| heard.at.elapsed() <= SILENCE_MAX);
        let key = (hello.group.clone(), hello.run_id.clone());
        // A message that was delayed tells of an earlier master, and one of a sidecar nothing that its Sentinel has confirmed.
        let is_outdated = |last: &ReceivedHello| {
            let last_epoch = last.hello.config_epoch;
            let epoch = hello.config_epoch;
            let is_known = last_epoch > epoch || (hello.is_told && last_epoch == epoch);
            is_known && last.at.elapsed() <= HELLO_AGE_MAX
        };
        if let Some(last) = heard.get_mut(&key).filter(|last| is_outdated(last)) {
            if is_spoken {
                last.spoke_at = Some(Instant::now());
            }
            return;
        }
        // A Sentinel whose state file is new has another run ID.
        heard.retain(|(group, run_id), heard| {
            *group != key.0 || *run_id == key.1 || heard.hello.sentinel != hello.sentinel
        });
        if heard.len() < SENTINELS_MAX || heard.contains_key(&key) {
            let at = Instant::now();
            let before = heard.get(&key).and_then(|last| last.spoke_at);
            let spoke_at = if is_spoken { Some(at) } else { before };
            heard.insert(key, ReceivedHello { hello, at, spoke_at, names_own_store, is_on_own_host });
        }
    }

    /// Returns a message about a Sentinel that has gone silent, if any: one that was active within [`SILENCE_MAX`], but has sent
    /// no hello recently or none after `since`. This works even if all Sentinels are silent.
    pub fn silent(&self, since: Option<Instant>) -> Option<String> {
        let since = since.max(lately());
        let heard = self.heard.lock();
        heard.values().find(|heard| heard.is_expected() && heard.spoke_at < since).map(not_heard)
    }

    /// Returns whether a Sentinel that is expected to be running is missing from [`Self::groups`].
    fn is_any_missed(&self) -> bool {
        self.heard.lock().values().any(|heard| heard.is_expected() && heard.at.elapsed() > HELLO_AGE_MAX)
    }

    /// Returns whether a Sentinel runs on the same host as this node's server.
    pub fn are_on_own_host(&self) -> bool {
        let heard = self.heard.lock();
        heard.values().any(|heard| heard.is_on_own_host && heard.is_expected())
    }

    /// Returns a message if upgrading this node would leave two Sentinels down at once, because one runs on this node's host and
    /// one on another host is already silent.
    pub fn needed(&self) -> Option<String> {
        if !self.are_on_own_host() {
            return None;
        }
        let heard = self.heard.lock();
        let mut others = heard.values().filter(|heard| heard.is_expected() && !heard.is_on_own_host);
        others.find(|heard| heard.spoke_at < lately()).map(not_heard)
    }

    /// Returns the Sentinel groups that have sent hellos recently.
    pub fn groups(&self) -> Vec<SentinelGroup> {
        self.groups_within(HELLO_AGE_MAX)
    }

    fn groups_within(&self, age_max: Duration) -> Vec<SentinelGroup> {
        let login = self.login.lock().clone();
        let heard = self.heard.lock();
        let mut groups: Vec<SentinelGroup> = Vec::new();
        // The map is ordered by group.
        for ((name, _), heard) in heard.iter().filter(|(_, heard)| heard.at.elapsed() <= age_max) {
            if groups.last().is_none_or(|group| group.name != *name) {
                groups.push(SentinelGroup { name: name.clone(), heard: Vec::new(), login: login.clone() });
            }
            let Some(group) = groups.last_mut() else { continue };
            group.heard.push(heard.clone());
        }
        groups
    }

    pub fn managers(&self) -> Vec<Manager> {
        let manager = |group: &SentinelGroup| {
            let ReceivedHello { hello: newest, names_own_store, .. } = group.newest()?;
            let count = group.heard.len();
            let sentinels = if count == 1 { "Sentinel" } else { "Sentinels" };
            Some(Manager {
                group: group.name.clone(),
                description: format!("{count} {sentinels} of \"{}\"", group.name),
                master: newest.master.clone(),
                epoch: newest.config_epoch,
                names_own_store: *names_own_store,
            })
        };
        self.groups().iter().filter_map(manager).collect()
    }
}

/// Returns the cutoff time: a Sentinel with no hello since then is considered missing.
fn lately() -> Option<Instant> {
    Instant::now().checked_sub(MISSED_AFTER)
}

fn not_heard(silent: &ReceivedHello) -> String {
    let Hello { sentinel, group, .. } = &silent.hello;
    format!("the Sentinel at {sentinel} of \"{group}\" has stopped sending hello messages")
}

/// The hosts and ports that Sentinels may use to refer to this node's server.
struct OwnAddresses {
    hosts: Vec<String>,
    ports: Vec<u16>,
}

impl OwnAddresses {
    async fn ask(options: &ConnectOptions) -> Result<Self, StoreError> {
        let mut store = Connection::open(options).await?;
        // Without the right to ask, the server is known by the address that it listens at.
        let announced = store.announced("replica-announce-ip").await;
        let port = store.announced("replica-announce-port").await.and_then(|port| port.parse().ok());
        let own = &options.address;
        Ok(Self {
            hosts: announced.into_iter().chain([own.host().to_owned()]).collect(),
            ports: port.into_iter().chain([own.port()]).collect(),
        })
    }

    async fn include(&self, address: &StoreAddress) -> bool {
        self.ports.contains(&address.port()) && self.share_host(address).await
    }

    /// Returns whether `address` is on the same host as this node's server.
    async fn share_host(&self, address: &StoreAddress) -> bool {
        if self.hosts.iter().any(|host| host == address.host()) {
            return true;
        }
        let found = tokio::net::lookup_host(address.to_string()).await;
        found.is_ok_and(|mut found| found.any(|address| is_own_ip(address.ip())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(run_id: &str, group: &str, master: &str, epoch: u64) -> Hello {
        format!("sentinel-{run_id},26379,{run_id},{epoch},{group},{master},6379,{epoch}").parse().unwrap()
    }

    #[test]
    fn a_sentinel_that_went_silent_is_missed_also_if_it_was_the_last() {
        let watch = SentinelWatch::default();
        let of = |run_id| hello(run_id, "cache", "10.0.0.1", 1);
        watch.remember(of("a"), true, false);
        watch.remember(of("b"), true, false);
        assert_eq!(watch.silent(None), None);
        let stopped_at = Instant::now();
        watch.remember(of("a"), true, false);
        let silent = watch.silent(Some(stopped_at)).unwrap();
        assert!(
            silent.starts_with("the Sentinel at sentinel-b:26379 of \"cache\" has stopped sending"),
            "{silent}"
        );
        let told = of("b").with_master(&"10.0.0.2:6379".parse().unwrap(), 3);
        watch.remember(told.parse().unwrap(), false, false);
        assert_eq!(watch.silent(Some(stopped_at)), Some(silent), "a sidecar spoke in its name");
        let replaced = Hello { run_id: "c".to_owned(), config_epoch: 3, ..of("b") };
        watch.remember(replaced, true, false);
        assert_eq!(watch.silent(Some(stopped_at)), None, "it came back with another run ID");

        for heard in watch.heard.lock().values_mut() {
            let before = Instant::now().checked_sub(HELLO_AGE_MAX * 2).unwrap();
            (heard.at, heard.spoke_at) = (before, Some(before));
        }
        assert!(watch.managers().is_empty() && watch.silent(None).is_some() && watch.is_any_missed());
    }

    #[test]
    fn a_sentinel_on_this_host_may_stop_while_all_others_speak() {
        let watch = SentinelWatch::default();
        let of = |run_id| hello(run_id, "cache", "10.0.0.1", 1);
        let fall_silent = |run_id: &str| {
            let mut heard = watch.heard.lock();
            let silent = heard.values_mut().find(|heard| heard.hello.run_id == run_id).unwrap();
            silent.spoke_at = Instant::now().checked_sub(MISSED_AFTER * 2);
        };
        watch.remember(of("a"), true, false);
        fall_silent("a");
        assert_eq!((watch.are_on_own_host(), watch.needed()), (false, None));
        watch.remember(of("b"), true, true);
        let needed = watch.needed().unwrap();
        assert!(
            watch.are_on_own_host() && needed.starts_with("the Sentinel at sentinel-a:26379"),
            "{needed}"
        );
        watch.remember(of("a"), true, false);
        fall_silent("b");
        assert_eq!(
            (watch.are_on_own_host(), watch.needed()),
            (true, None),
            "its own restart may bring it back"
        );
    }

    #[test]
    fn the_newest_failover_tells_the_master() {
        let watch = SentinelWatch::default();
        assert!(watch.managers().is_empty());
        watch.remember(hello("a", "cache", "10.0.0.2", 5), true, false);
        watch.remember(hello("b", "cache", "10.0.0.1", 4), false, false);
        watch.remember(hello("a", "queue", "10.0.0.1", 1), false, false);
        let managers = watch.managers();
        let told = managers.iter().map(|m| (&*m.description, m.master.host(), m.names_own_store));
        assert_eq!(
            told.collect::<Vec<_>>(),
            [("2 Sentinels of \"cache\"", "10.0.0.2", true), ("1 Sentinel of \"queue\"", "10.0.0.1", false)]
        );
    }

    #[test]
    fn invented_sentinels_are_limited() {
        let watch = SentinelWatch::default();
        for number in 0..=SENTINELS_MAX {
            watch.remember(hello(&number.to_string(), "cache", "10.0.0.1", 1), false, false);
        }
        assert_eq!(watch.groups()[0].heard.len(), SENTINELS_MAX);
    }

    #[test]
    fn only_a_sentinel_itself_confirms_a_new_master() {
        let watch = SentinelWatch::default();
        let (old, new) = (hello("a", "cache", "10.0.0.1", 1), hello("a", "cache", "10.0.0.2", 3));
        let named = |since| {
            let groups = watch.groups();
            groups[0].named_since(since).map(|named| named.map(ToString::to_string)).collect::<Vec<_>>()
        };
        watch.remember(old.clone(), true, false);
        let moved_at = Instant::now();
        assert_eq!(named(moved_at), [None], "it spoke before the move");
        let told: Hello = old.with_master(&new.master, 3).parse().unwrap();
        watch.remember(told.clone(), false, false);
        assert_eq!(named(moved_at), [None], "a sidecar spoke in its name");
        watch.remember(new, false, false);
        watch.remember(told, false, false);
        assert_eq!(named(moved_at), [Some("10.0.0.2:6379".to_owned())]);
    }

    #[test]
    fn only_addresses_of_this_host_are_its_own() {
        assert!(is_own_ip([127, 0, 0, 1].into()));
        assert!(!is_own_ip([192, 0, 2, 1].into()));
    }
}
