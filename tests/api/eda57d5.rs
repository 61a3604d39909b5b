//! A program for the API of commit `eda57d5`.

use std::path::Path;

use async_trait::async_trait;
use segue::{
    agent::{gates, preflight},
    config::{Config, KnownProtocol, StoreAddress},
    consensus::StateMachine,
    registry,
    stores::driver::{Demoted, Driver, DriverError, Moved, StoreStatus, Switchover, SwitchoverControl},
    upgrade::{
        state::{Entry, EntryResponse, State},
        steps::{Outcome, Step, Timestamp},
        strategy::UpgradeStrategy,
        topology::{NodeView, Role, Topology},
    },
};

/// A driver with only the methods that the release required.
struct Loading;

#[async_trait]
impl Driver for Loading {
    async fn status(&self) -> Result<StoreStatus, DriverError> {
        Ok(StoreStatus {
            store: "other".into(),
            version: "1.0".into(),
            is_master: false,
            link_up: false,
            follows: None,
            offset: 0,
            replication_id: String::new(),
            loading: true,
            is_saving: false,
            run_id: None,
            is_reserve: false,
            followers: None,
        })
    }

    async fn status_of(&self, _: &StoreAddress) -> Result<StoreStatus, DriverError> {
        self.status().await
    }

    async fn follow(&self, _: &StoreAddress) -> Result<Option<Demoted>, DriverError> {
        Ok(None)
    }

    async fn switch_over(
        &self,
        _: &Switchover,
        _: &(dyn SwitchoverControl + '_),
    ) -> Result<Moved, DriverError> {
        Ok(Moved::default())
    }

    async fn compare(&self, _: &StoreAddress, _: usize) -> Result<Vec<String>, DriverError> {
        Ok(vec!["k".to_owned()])
    }
}

#[tokio::test]
async fn the_gates_check_a_foreign_driver() {
    let family = registry::family("redis").unwrap();
    let text = "[node]\nid = 'n1'\nprotocol = 'redis'\nstore = '127.0.0.1:6401'\n[[link]]\nlisten = '127.0.0.1:7401'\nto = 'store'";
    let config =
        Config::parse(Path::new("segue.toml"), text, &[KnownProtocol::from(&*family.protocol)]).unwrap();
    assert_eq!(preflight::check_announced(&config, &Loading, true).await, Ok(()));
    assert_eq!(preflight::check_program("/bin/sh", None), Ok(()));
    let why: Option<String> = gates::check_store(&Loading.status().await.unwrap(), false);
    assert_eq!(why.as_deref(), Some("the store is loading its data"));
    let keys = Loading.compare(config.node.store.as_ref().unwrap(), 1).await.unwrap();
    assert!(gates::check_keys(&keys, Step::GateAfter).unwrap().ends_with("after the upgrade of the node: k"));
}

#[test]
fn an_upgrade_is_planned_to_its_end() {
    let node = |number, role| {
        let view = NodeView {
            number,
            role,
            reachable: true,
            in_sync: true,
            offset: 1,
            shard: None,
            hosts_manager: false,
        };
        (format!("n{number}").into(), view)
    };
    let topology =
        Topology { members: [node(1, Role::Master), node(2, Role::Secondary)].into(), ..Topology::default() };
    let (mut state, at, strategy) = (State::default(), Timestamp(0), UpgradeStrategy::default());
    let (from, to) = ("redis-6.0".parse().unwrap(), "redis-8.0".parse().unwrap());
    let mut entry = Some(Entry::Start { at, who: "operator".into(), from, to, strategy, topology });
    while let Some(next) = entry {
        assert_eq!(state.apply(next), EntryResponse::Done);
        let id = state.running().unwrap().unfinished().next().map(|action| action.id);
        entry = id.map(|id| Entry::Ended { at, id, outcome: Outcome::Done, output: Vec::new() });
    }
    assert_eq!(state.running().unwrap().phase.label(), "upgraded");
}
