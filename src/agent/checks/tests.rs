use segue_api::code::Code;
use segue_config::{Config, KnownProtocol};
use segue_store::cause::DriverError;

use super::*;
use crate::environment::host::LocalHost;

/// Returns the findings of a stage for a node whose server is down, and whose `start` hook is missing.
async fn findings(stage: CheckStage) -> Vec<(&'static str, Finding)> {
    let text = r#"
        node = { id = "n1", protocol = "redis", store = "127.0.0.1:7001" }
        link = [{ listen = "127.0.0.1:7401", to = "store" }]
        mesh = { listen = "127.0.0.1:7501" }
        [upgrade]
        disk_free_bytes_min = 1
        hooks = { stop = ["/bin/sh"], set_aside = ["/bin/sh"], install = ["/bin/sh", "{release}"], start = ["/missing", "{master}"] }
    "#;
    let protocols = [KnownProtocol { name: "redis", releases: &[], bus_port_offset: None }];
    let config = Config::parse("segue.toml".as_ref(), text, &protocols).unwrap();
    let upgrade = config.upgrade.as_ref().unwrap();
    let server = Err(DriverError::NotYet("refused".to_owned()));
    let subject = Subject::new(stage, (&config, upgrade), &LocalHost { search_path: None }, None, server);
    let mut found = Vec::new();
    for (check, method) in Check::of(stage) {
        found.extend(check.run(method, &subject).await.into_iter().map(|finding| (check.name, finding)));
    }
    found
}

#[tokio::test]
async fn every_stage_finds_the_same_fault_and_passes_nothing_that_it_could_not_check() {
    for stage in [CheckStage::Live, CheckStage::Plan, CheckStage::Preflight] {
        let found = findings(stage).await;
        let with = |severity| found.iter().filter(move |(_, finding)| finding.severity == severity);
        let failed: Vec<_> =
            with(Severity::Harm).map(|(name, finding)| (*name, finding.code.clone())).collect();
        assert_eq!(failed, [("hook", Some(Code::HookMissing.into()))]);
        assert!(with(Severity::Unknown).any(|(name, _)| *name == "min-replicas"), "{found:?}");
    }
}

#[test]
fn every_waivable_check_is_named_after_a_cause() {
    for (check, _) in list::ALL {
        assert_eq!(check.waiver().is_some(), check.accepts.is_some(), "{}", check.name);
    }
}

#[test]
fn check_live_makes_every_check_of_the_other_stages() {
    assert_eq!(Check::of(CheckStage::Live).count(), list::ALL.len());
}

#[test]
fn a_check_that_an_upgrade_depends_on_cannot_be_waived() {
    assert_eq!(waiver("disk-full"), Ok(Code::DiskFull.into()));
    assert!(waiver("hook-missing").unwrap_err().contains("min-replicas"));
}
