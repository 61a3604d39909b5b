//! Tracks which node the Sentinels consider the master, for links to the master.
//!
//! A Sentinel sends a hello as soon as it starts directing its clients to a new master. Listening to those is therefore as prompt
//! as querying the Sentinels, and needs neither a route to them nor their password.

use std::time::Duration;

use futures_util::future::join_all;
use segue_config::StoreAddress;
use segue_core::PeerName;
use segue_store::{directory::NodeDirectory, master_choice::Ruling};
use tokio::{sync::OnceCell, time::sleep};

use super::{CHANNEL, Hello, OwnAddresses, SentinelWatch};
use crate::connection::{StoreError, subscribe_counted_as};

/// A channel without messages. Its number of subscribers lets a switchover tell these connections from those of applications.
pub const LISTENERS: &str = "__segue__:hello-listeners";
/// Maximum number of servers to listen on. Each gets every hello, so one that is reachable is enough.
const SERVERS_MAX: usize = 5;
/// Number of Sentinels whose agreement rules out the error of a single one.
const FIRM_SENTINELS_MIN: usize = 2;
/// Delay before subscribing again. A Sentinel disconnects the clients of each server that it reconfigures.
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const REFUSED_PAUSE: Duration = Duration::from_secs(30);

struct Listener<'a> {
    directory: &'a NodeDirectory,
    record: &'a (dyn Fn(Option<Ruling>) + Sync),
    sentinels: SentinelWatch,
    own: OnceCell<OwnAddresses>,
}

/// See [`Probe::watch_managers`](segue_store::driver::Probe::watch_managers).
pub async fn watch(directory: &NodeDirectory, record: &(dyn Fn(Option<Ruling>) + Sync)) {
    let listener = Listener { directory, record, sentinels: SentinelWatch::default(), own: OnceCell::new() };
    let servers: Vec<_> =
        directory.all_names().iter().filter_map(|node| directory.store_of(node)).take(SERVERS_MAX).collect();
    join_all(servers.into_iter().map(|server| listener.keep_listening(server))).await;
    std::future::pending().await
}

impl Listener<'_> {
    async fn keep_listening(&self, server: StoreAddress) {
        loop {
            let pause = match self.listen(&server).await {
                Ok(()) => RECONNECT_PAUSE,
                Err(error) if error.is_refused_login() => REFUSED_PAUSE,
                Err(_) => RETRY_PAUSE,
            };
            sleep(pause).await;
        }
    }

    async fn listen(&self, server: &StoreAddress) -> Result<(), StoreError> {
        let options = self.directory.connect_options(server).await;
        let mut messages = subscribe_counted_as(&options, CHANNEL, LISTENERS).await?;
        while let Some(text) = messages.next().await {
            let Some(hello) = text.and_then(|text| text.parse::<Hello>().ok()) else { continue };
            self.sentinels.remember(hello, false, false);
            let Some((address, is_firm)) = announced_master(&self.sentinels) else { continue };
            let master = self.node_at(&address).await;
            // A newer hello may have arrived during the lookup.
            if announced_master(&self.sentinels) == Some((address, is_firm)) {
                (self.record)(master.map(|master| Ruling { master, is_firm }));
            }
        }
        Ok(())
    }

    async fn node_at(&self, address: &StoreAddress) -> Option<PeerName> {
        if let Some(peer) = self.directory.by_name(address.host(), address.port()).await {
            return Some(peer);
        }
        let options = self.directory.own_options().await.ok()?;
        let own = self.own.get_or_try_init(|| OwnAddresses::ask(&options)).await.ok()?;
        own.include(address).await.then(|| self.directory.own_name().clone())
    }
}

/// Returns the master of the newest epoch, and whether several Sentinels agree on it. Epochs aren't comparable between master
/// names, so the name with the most Sentinels counts.
fn announced_master(sentinels: &SentinelWatch) -> Option<(StoreAddress, bool)> {
    let group = sentinels.groups().into_iter().max_by_key(|group| group.heard.len())?;
    let supporters = |master: &StoreAddress| group.hellos().filter(|hello| hello.master == *master).count();
    let newest = group.hellos().max_by_key(|hello| (hello.config_epoch, supporters(&hello.master)))?;
    Some((newest.master.clone(), supporters(&newest.master) >= FIRM_SENTINELS_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_sentinel_outvotes_the_others_only_with_a_newer_epoch_and_never_firmly() {
        let sentinels = SentinelWatch::default();
        let after = |id: &str, group: &str, master: &str, epoch: u64| {
            let hello = format!("{id},26379,{id},{epoch},{group},{master},6379,{epoch}");
            sentinels.remember(hello.parse().unwrap(), false, false);
            announced_master(&sentinels).map(|(master, is_firm)| (master.host().to_owned(), is_firm)).unwrap()
        };
        assert_eq!(after("a", "cache", "db1", 0), ("db1".into(), false));
        assert_eq!(after("b", "cache", "db1", 0), ("db1".into(), true));
        assert_eq!(after("c", "cache", "db2", 0), ("db1".into(), true));
        assert_eq!(after("d", "typo", "db2", 9), ("db1".into(), true));
        assert_eq!(after("a", "cache", "db3", 1), ("db3".into(), false));
    }
}
