//! Installation, verification and removal of the interception rules.

use std::{fs, process::Command};

use anyhow::{Result, ensure};
use segue_lab::{netns::Host, sidecar::Sidecar};

use crate::lab;

/// Config for one more peer in each address family. Unlike `n2`, they aren't covered by `exclude`.
const MORE_PEERS: &str = r#"
[[peer]]
id = "n3"
store = "10.77.0.9:6379"
[[peer]]
id = "n4"
store = "[fd77::9]:6379"
"#;
const INTERCEPT: &str = "exclude = [\"10.77.0.0/30\", \"192.0.2.0/24\", \"fd77:1::/32\"]\nbus = true";

#[test]
fn rules_can_be_installed_verified_and_removed_twice() -> Result<()> {
    for mode in ["redirect", "tproxy"] {
        let network = lab::network(2)?;
        let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
        for (flag, gateway) in [("-4", n2.ipv4()), ("-6", n2.ipv6())] {
            n1.output(Command::new("ip").args([flag, "route", "add", "default", "via", &gateway]))?;
        }
        let before = lab::traces(n1)?;
        let config = lab::config(mode, "closed", &format!("{}:6379", n2.ipv4()), INTERCEPT) + MORE_PEERS;
        let sidecar = lab::sidecar(n1, &config)?;
        let installed = lab::traces(n1)?;
        ensure!(installed.contains("table inet segue_n1 {"), "segue's table is missing: {installed}");
        let answer = lab::segue(n1, &sidecar, "install --json")?;
        ensure!(answer == "{\n  \"installed\": true\n}", "{answer}");

        let standby_rules = if mode == "tproxy" { 4 } else { 0 };
        assert_all_proved(n1, &sidecar, standby_rules)?;
        sidecar.kill9()?;
        // Without the sidecar, the rules that close the links are in use, too.
        assert_all_proved(n1, &sidecar, 0)?;
        assert_shadowed_rules_named(n1, &sidecar)?;

        lab::segue(n1, &sidecar, "remove")?;
        ensure!(lab::traces(n1)? == before, "{mode}: traces are left:\n{}", lab::traces(n1)?);
        let answer = lab::segue(n1, &sidecar, "remove --json")?;
        ensure!(answer == "{\n  \"removed\": true\n}", "{answer}");
        let (proved, report) = lab::verify(n1, &sidecar)?;
        ensure!(
            !proved && !report.contains("\nproved"),
            "verify must find no rule after the removal:\n{report}"
        );
    }
    Ok(())
}

#[test]
fn the_rules_of_a_network_without_ipv6_are_verified() -> Result<()> {
    let network = lab::network(2)?;
    let [n1, n2] = &network.hosts[..] else { unreachable!("two hosts were asked for") };
    let sidecar = lab::sidecar(n1, &lab::config("redirect", "open", &format!("{}:6379", n2.ipv4()), ""))?;
    let assert_verified = |unneeded: usize| -> Result<()> {
        let (proved, report) = lab::verify(n1, &sidecar)?;
        let found = report.lines().filter(|line| line.starts_with("not needed")).count();
        ensure!(proved && found == unneeded, "expected {unneeded} rules that are not needed:\n{report}");
        Ok(())
    };
    // No peer has an address of IPv6.
    assert_verified(1)?;
    n1.enter(|| Ok(fs::write("/proc/sys/net/ipv6/conf/all/disable_ipv6", "1")?))?;
    assert_verified(2)
}

fn assert_all_proved(host: &Host, sidecar: &Sidecar, standby_rules: usize) -> Result<()> {
    let (proved, report) = lab::verify(host, sidecar)?;
    let count = |what: &str| report.lines().filter(|line| line.starts_with(what)).count();
    ensure!(
        proved && count("NOT") == 0 && count("stands by") == standby_rules,
        "not every rule is proved or stands by as expected: {report}"
    );
    for way in ["inbound", "inbound bus", "outbound", "outbound bus"] {
        for rule in ["ipv4", "ipv6"].map(|family| format!("{way} {family}")) {
            ensure!(report.contains(&format!("proved      {rule}\n")), "{rule}:\n{report}");
        }
    }
    ensure!(
        report.contains("proved      outbound ours\n"),
        "the rule for the sidecar's own connections is not proved: {report}"
    );
    // Each of the three ranges is excluded in both directions.
    ensure!(report.matches("exclude").count() == 6, "expected six rules for excluded ranges: {report}");
    Ok(())
}

/// Inserts a rule that shadows Segue's IPv6 rules, and checks that `verify` reports the shadowed rules.
fn assert_shadowed_rules_named(host: &Host, sidecar: &Sidecar) -> Result<()> {
    let shadow = ["insert", "rule", "inet", "segue_n1", "outbound", "ip6", "daddr", "fd77::9", "accept"];
    host.output(Command::new("nft").args(shadow))?;
    let (proved, report) = lab::verify(host, sidecar)?;
    let failed: Vec<_> = report.lines().filter(|line| line.starts_with("NOT PROVED")).collect();
    let expected = [("outbound ipv6", 6379), ("outbound bus ipv6", 16379)]
        .map(|(rule, port)| format!("NOT PROVED  {rule}: a connection to [fd77::9]:{port} did not reach it"));
    ensure!(!proved && failed == expected, "verify does not name exactly the shadowed rules: {report}");
    Ok(())
}
