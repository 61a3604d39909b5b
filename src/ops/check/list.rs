//! The checks that `check --live` makes with its own means, in order. Those of [`segue_agent::checks::list`] follow.

use futures_util::future::BoxFuture;
use segue_agent::{
    checks,
    checks::{Check, list as preflight},
};

use super::{Inspection, Report, host, mesh, node, start, stores};

pub enum Method {
    /// Judges what has been observed.
    Judge(fn(&Inspection<'_>, &mut Report)),
    /// Makes queries of its own.
    Query(for<'a> fn(&'a Inspection<'a>, &'a mut Report) -> BoxFuture<'a, ()>),
}

macro_rules! query {
    ($check:path) => {
        Method::Query(|inspection, report| Box::pin($check(inspection, report)))
    };
}

checks! { Method;
    ACCESS = Check::live("access", "The admin API is protected. Only warns.") => Method::Judge(host::access);
    TABLES = Check::live("config", "The config has `[mesh]` and `[upgrade]`.") => Method::Judge(host::tables);
    STORE = Check::live("store", "Every server answers, and every replica is connected.") => query!(stores::answers);
    RELEASE = Check::live("release", "Segue knows every server's release. Only warns.") => Method::Judge(stores::releases);
    RIGHTS = Check::live("rights", "The sidecar's user has its [rights](rights.md) on every server.") => query!(stores::rights);
    SENTINELS = Check::live("sentinels", "Reports how many Sentinels monitor each server.") => Method::Judge(stores::managers);
    CLOCK = Check::live("clock", "The hosts' clocks agree. Only warns.") => Method::Judge(stores::clocks);
    DIAL = preflight::DIAL => query!(stores::dials);
    BUS = Check::live("bus", "Every cluster bus can be reached.") => query!(stores::buses);
    SHARDS = preflight::SHARDS => Method::Judge(start::shards);
    MASTER = preflight::MASTER => Method::Judge(start::master);
    PLAN = Check::live("plan", "The servers run at most one release besides the target, and the master can be upgraded. `plan` and `start` refuse the same.")
        => Method::Judge(start::plan);
    CLIENTS = Check::live("clients", "Something directs clients to a new master. Only warns.") => Method::Judge(start::clients);
    HOSTS = Check::live("hosts", "The master has a replica on another host. Only warns.") => Method::Judge(node::hosts);
    START = preflight::START => query!(node::start);
    CERTIFICATE = Check::live("certificate", "The node's certificates are valid, for a server and for a client.") => query!(mesh::certificates);
    MESH = Check::live("mesh", "Every other sidecar answers, and accepts this one.") => query!(mesh::members);
    ETCD = Check::live("etcd", "Every etcd endpoint answers.") => query!(mesh::etcd);
    SIDECAR = Check::live("sidecar", "The node's sidecar is running. Only warns.") => query!(mesh::sidecar);
    PROBLEM = Check::live("problem", "That sidecar reports no problem.") => query!(mesh::problems);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_check_has_one_name_and_one_method_without_a_sidecar() {
        let shared =
            preflight::ALL.iter().filter(|(_, method)| !matches!(method, checks::Method::Sidecar(_)));
        let made: Vec<_> =
            ALL.iter().map(|(check, _)| check.name).chain(shared.map(|(check, _)| check.name)).collect();
        assert_eq!(BTreeSet::from_iter(&made).len(), made.len());
        assert!(preflight::ALL.iter().all(|(check, _)| made.contains(&check.name)));
    }
}
