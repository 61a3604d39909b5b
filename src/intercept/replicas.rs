//! Hosts that are intercepted in addition to those in `[intercept] include`, because a replica was seen there.

use std::{collections::BTreeSet, net::IpAddr};

use segue_base::atomic_file;
use segue_config::{Cidr, Config};

use super::{InterceptError, Plan, fixed_address, install, watch};

const FILE: &str = "intercept-replicas.json";
/// Maximum number of replica hosts to remember. The oldest are dropped first.
pub const HOSTS_MAX: usize = 256;

#[doc(hidden)]
#[must_use]
pub fn remembered(config: &Config) -> Vec<IpAddr> {
    atomic_file::read_json(&config.state.dir.join(FILE)).ok().flatten().unwrap_or_default()
}

/// Returns the plan for a config, extended with the remembered replica hosts, or `None` if the sidecar manages no rules.
#[must_use]
pub fn plan(config: &Config) -> Option<Plan> {
    plan_with(config, &remembered(config))
}

fn plan_with(config: &Config, hosts: &[IpAddr]) -> Option<Plan> {
    let mut served: BTreeSet<_> =
        fixed_address::addresses(config).iter().map(|address| address.port()).collect();
    let mut config = config.clone();
    // An empty list includes everybody.
    if let Some(intercept) = config.intercept.as_mut().filter(|_| !served.is_empty()) {
        intercept.include.clear();
        served.retain(|port| !intercept.inbound_ports.contains(port));
        intercept.inbound_ports.extend(served);
    }
    if let Some(intercept) = config.intercept.as_mut().filter(|intercept| !intercept.include.is_empty()) {
        let added = hosts.iter().filter(|host| !intercept.include.iter().any(|range| range.contains(**host)));
        let added: Vec<Cidr> = added.filter_map(|host| host.to_string().parse().ok()).collect();
        intercept.include.extend(added);
    }
    Plan::of(&config)
}

/// Extends interception to new connections from `hosts`, skipping excluded ones, and returns the hosts that were added. Does
/// nothing if the rules are not installed.
///
/// # Errors
/// The rules can't be replaced, or the state directory can't be written.
pub fn include(config: &Config, hosts: &BTreeSet<IpAddr>) -> Result<Vec<IpAddr>, InterceptError> {
    let before = remembered(config);
    let dir = &config.state.dir;
    let (all, added) = extended(config, before, hosts);
    let Some(plan) = plan_with(config, &all).filter(|_| !added.is_empty()) else { return Ok(Vec::new()) };
    let replace = || {
        install(&plan)?;
        atomic_file::write_json(dir, &dir.join(FILE), &all)
            .map_err(|error| InterceptError::Io(dir.join(FILE).display().to_string(), error))
    };
    Ok(if watch::replace(dir, &plan, replace)? { added } else { Vec::new() })
}

/// Merges `hosts` into the remembered list. Returns the updated list and the newly added hosts.
fn extended(config: &Config, mut all: Vec<IpAddr>, hosts: &BTreeSet<IpAddr>) -> (Vec<IpAddr>, Vec<IpAddr>) {
    let Some(intercept) = config.intercept.as_ref().filter(|intercept| !intercept.include.is_empty()) else {
        return (all, Vec::new());
    };
    let is_listed =
        |host: IpAddr| intercept.include.iter().chain(&intercept.exclude).any(|range| range.contains(host));
    let added: Vec<_> =
        hosts.iter().copied().filter(|host| !is_listed(*host) && !all.contains(host)).collect();
    all.extend(&added);
    all.drain(..all.len().saturating_sub(HOSTS_MAX));
    (all, added)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use segue_core::Protocol;
    use segue_redis::Redis;

    use super::*;

    #[test]
    fn only_hosts_that_the_config_leaves_open_are_added_up_to_a_limit() {
        let text = "[node]\nid = \"n1\"\nprotocol = \"redis\"\nstore = \"10.0.0.1:6379\"\n[intercept]\nmode = \"tproxy\"\n\
                    on_failure = \"open\"\ninclude = [\"10.0.0.0/30\"]\nexclude = [\"10.0.0.9\"]\n";
        let redis: &dyn Protocol = &Redis;
        let config = Config::parse(Path::new("segue.toml"), text, &[redis.into()]).unwrap();
        let host = |number: usize| IpAddr::from([10, 0, (number >> 8) as u8, number as u8]);
        let (all, added) = extended(&config, vec![host(7)], &[2, 7, 8, 9].map(host).into());
        assert_eq!((&*all, &*added), (&[host(7), host(8)][..], &[host(8)][..]));
        let ruleset = plan_with(&config, &all).unwrap().ruleset();
        assert!(ruleset.contains("ip saddr != { 10.0.0.0/30, 10.0.0.7/32, 10.0.0.8/32 }"), "{ruleset}");
        let (all, _) = extended(&config, all, &(1000..999 + HOSTS_MAX).map(host).collect());
        assert_eq!((all.len(), all[0]), (HOSTS_MAX, host(8)));
    }
}
