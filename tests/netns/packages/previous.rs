//! Tests a cluster that was deployed and upgraded by the previous release of Segue.

use std::env;

use segue_lab::earlier;

use super::{
    laptop::{DEPLOY, Site},
    *,
};

/// Returns a site whose upgrade is waiting for the operator to finalize or roll back.
fn upgraded_by(release: &Path) -> Result<Site> {
    let site = Site::start()?;
    copy(release, &site.laptop.path("/usr/sbin/segue"))?;
    site.expect(DEPLOY, 0, &["ready:"])?;
    site.expect("segue upgrade start --to valkey-8.1 --wait", 0, &[])?;
    // That directory is first in `PATH`.
    site.laptop.run("rm /usr/sbin/segue")?;
    Ok(site)
}

#[test]
#[ignore = "too long for every change: builds the previous release, and boots four Debian hosts"]
fn a_rerun_protects_an_earlier_deployment_whose_upgrade_can_still_be_rolled_back() -> Result<()> {
    let site = upgraded_by(&earlier::segue(earlier::FORMAT_9.commit)?)?;
    let writers = site.write()?;
    let warning = ["every user of this host", "run segue deploy again"];
    site.expect("segue status", 0, &warning)?;
    site.expect("segue check --live", 0, &warning)?;
    site.expect("segue translate auto", 0, &[])?;

    site.expect("segue deploy", 0, &["update Segue, protect admin API", "ready:"])?;
    access::assert_hosts_are_protected(&site)?;
    let output = site.expect("segue status && segue check --live", 0, &[])?;
    ensure!(!output.contains(warning[0]));

    // A machine without the tokens fetches one as root, and keeps it.
    site.expect("rm ~/.local/state/segue/db1/*.token && segue translate auto", 0, &[])?;
    site.machines[0].run("mv /etc/sudoers.d/admin /etc/sudoers.d/admin.off")?;
    site.expect("segue translate auto", 0, &[])?;
    site.expect("rm ~/.local/state/segue/db1/*.token && segue status", 0, &[])?;
    site.expect("segue translate auto", 1, &["lacks the token of the sidecar on db1", "can't become root"])?;
    site.machines[0].run("mv /etc/sudoers.d/admin.off /etc/sudoers.d/admin")?;

    // A rerun replaces a token that others could read, and repairs one that the sidecar can't.
    let token = |machine: &Machine| {
        machine.run("stat -c '%a %G' /etc/segue/admin.token && cat /etc/segue/admin.token")
    };
    let before = site.machines.iter().map(token).collect::<Result<Vec<_>>>()?;
    site.machines[0].run("chmod 644 /etc/segue/admin.token")?;
    site.machines[1].run("chmod 600 /etc/segue/admin.token")?;
    site.expect("segue check --live", 0, &["note n1: every user of this host can read the token"])?;
    site.expect("segue deploy", 0, &["ready:"])?;
    let after = site.machines.iter().map(token).collect::<Result<Vec<_>>>()?;
    ensure!(after[0].starts_with("640 segue") && after[0] != before[0] && after[1..] == before[1..]);

    site.expect("segue upgrade rollback", 0, &[])?;
    for machine in &site.machines {
        let releases = machine.releases()?;
        ensure!(releases.iter().all(|release| release.starts_with("redis-7.0")), "{releases:?}");
    }
    site.assert_nothing_lost(writers)?;

    // The group outlives the removal if it has a member.
    site.machines[0].run("usermod -aG segue admin")?;
    site.expect(&format!("segue remove && {DEPLOY}"), 0, &["ready:"]).map(drop)
}

#[test]
#[ignore = "writes tests/compat/$SEGUE_SAMPLES: see the README there"]
fn take_deployment() -> Result<()> {
    let samples = workspace().join("tests/compat").join(env::var("SEGUE_SAMPLES")?).join("deployed");
    fs::create_dir(&samples).context("recorded samples are never changed")?;
    let site =
        upgraded_by(env::var("SEGUE_SAMPLED").unwrap_or(env!("CARGO_BIN_EXE_segue").to_owned()).as_ref())?;
    copy(&site.laptop.path("/root/.local/state/segue/db1/cluster.json"), &samples)?;
    for file in [CONFIG, "/var/lib/segue-host/host-6379.json"] {
        copy(&site.machines[1].path(file), &samples)?;
    }
    Ok(())
}
