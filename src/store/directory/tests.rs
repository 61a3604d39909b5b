use std::path::Path;

use async_trait::async_trait;
use segue_redis::Redis;

use super::*;
use crate::driver::ServerVersion;

const TEXT: &str = "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"127.0.0.1:6401\"\n\
    [[peer]]\nid = \"n2\"\nstore = \"127.0.0.1:6402\"\n\
    [[peer]]\nid = \"n3\"\nstore = \"127.0.0.1:6403\"\n\
    [[link]]\nlisten = \"127.0.0.1:7401\"\nto = \"store\"\n";

fn config(text: &str) -> Config {
    let redis: &dyn Protocol = &Redis;
    Config::parse(Path::new("segue.toml"), text, &[redis.into()]).unwrap()
}

fn no_tls() -> Arc<tls::ReloadingKeys> {
    let opts = prometheus::Opts::new("renewals", "renewals");
    Arc::new(tls::ReloadingKeys::new(None, prometheus::IntCounterVec::new(opts, &["outcome"]).unwrap()))
}

#[test]
fn a_new_config_applies_at_once_and_unchanged_nodes_keep_their_release() {
    let directory = NodeDirectory::new(&config(TEXT), Arc::new(Redis), None, no_tls());
    let (n2, n3): (PeerName, PeerName) = ("n2".into(), "n3".into());
    let (release, capabilities) = ("redis-6.0".parse().unwrap(), Capabilities::default());
    let known = ResolvedRelease::new(&Redis, release, ReleaseSource::Wire, capabilities);
    for name in [&n2, &n3] {
        directory.record_release(name, known.clone());
    }
    directory.replace(&config(&TEXT.replace(":6402", ":6502").replace(":6401", ":6501")));
    assert_eq!(directory.store_of(&n2).unwrap().port(), 6502);
    assert_eq!(directory.own_store().unwrap().port(), 6501);
    assert_eq!(directory.by_address([127, 0, 0, 1].into(), Some(6402)), None);
    assert_eq!(directory.by_address([127, 0, 0, 1].into(), Some(6502)), Some(n2.clone()));
    // The new address may belong to another server, so its release is unknown.
    assert_eq!((directory.last_known(&n2), directory.last_known(&n3)), (None, Some(known)));
}

/// A fake probe that reports the given version for every server.
struct Reports(ServerVersion);

#[async_trait]
impl Probe for Reports {
    async fn identify(&self, _: &ConnectOptions) -> Result<(ServerVersion, Capabilities), DriverError> {
        Ok((self.0.clone(), Capabilities::default()))
    }
}

#[tokio::test]
async fn the_release_of_a_peer_in_the_config_counts_unless_the_peer_reports_a_known_one_of_its_own() {
    let text = TEXT.replace(":6402\"\n", ":6402\"\nrelease = \"redis-6.0\"\n");
    for (version, is_borrowed, expected, reported) in [
        // The server was upgraded after the config was written.
        ("7.0.15", false, "redis-7.0", None),
        ("7.0.15", true, "redis-6.0", Some("redis-7.0")),
        ("6.0.16", true, "redis-6.0", None),
        ("99.1.0", false, "redis-6.0", Some("redis-99.1")),
    ] {
        let version = ServerVersion { store: "redis".into(), version: version.into(), is_borrowed };
        let probe: Arc<dyn Probe> = Arc::new(Reports(version.clone()));
        let directory = NodeDirectory::new(&config(&text), Arc::new(Redis), Some(probe), no_tls());
        let known = directory.release(&"n2".into()).await.unwrap();
        let found = (known.release.to_string(), known.reported.map(|release| release.to_string()));
        assert_eq!(found, (expected.to_owned(), reported.map(str::to_owned)), "{version:?}");
    }
}

#[test]
fn a_node_that_announces_its_sidecar_is_known_by_that_port() {
    let text = TEXT.replace(":6403\"\n", ":6403\"\ndial = \"127.0.0.1:7403\"\n");
    let directory = NodeDirectory::new(&config(&text), Arc::new(Redis), None, no_tls());
    assert_eq!(directory.by_address([127, 0, 0, 1].into(), Some(7403)), Some("n3".into()));
    assert_eq!(directory.by_address([127, 0, 0, 1].into(), Some(7402)), None);
}

#[tokio::test]
async fn a_peer_is_recognized_by_its_name_and_by_its_address() {
    let directory = NodeDirectory::new(
        &config(&TEXT.replace("127.0.0.1:6403", "localhost:6403")),
        Arc::new(Redis),
        None,
        no_tls(),
    );
    directory.resolve_names().await;
    assert_eq!(directory.by_address([127, 0, 0, 1].into(), Some(6403)), Some("n3".into()));
    assert_eq!(directory.by_name("localhost", 6402).await, Some("n2".into()));
    for (seen, configured) in [
        ("127.0.0.1:6403", "localhost:6403"),
        ("localhost:6402", "127.0.0.1:6402"),
        ("127.0.0.2:6402", "127.0.0.2:6402"),
    ] {
        assert_eq!(directory.as_configured(seen.parse().unwrap()).await.to_string(), configured);
    }
}

#[test]
fn only_the_most_recent_unlisted_peers_keep_the_login() {
    let directory = NodeDirectory::new(&config(TEXT), Arc::new(Redis), None, no_tls());
    let peer = |number: usize| format!("db{number}:6379").parse::<StoreAddress>().unwrap();
    (0..SHARED_LOGINS_MAX).for_each(|number| directory.share_login(&peer(number)));
    assert!(directory.shared_logins.lock().contains(&peer(0)));
    directory.share_login(&peer(SHARED_LOGINS_MAX));
    let known = directory.shared_logins.lock();
    assert_eq!((known.len(), known.back()), (SHARED_LOGINS_MAX, Some(&peer(1))));
}
