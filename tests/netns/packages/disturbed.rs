//! Tests upgrades and rollbacks on hosts that are disrupted at a random step. `SEGUE_SEED` replays one round.
//!
//! The servers use append-only files, and each host comes back before the Sentinels fail over. None of the events would lose a
//! write without Segue, so none may lose one with it.

use fastrand::Rng;
use segue_lab::tier;

use super::{
    laptop::{DEPLOY, Site},
    *,
};

const OLD: &str = "redis-7.0";
const STEPS: [&str; 7] = ["move-master", "stop", "set-aside", "install", "install", "start", "catch-up"];
/// Timeout for an upgrade or rollback to complete, including any repairs.
const GOAL_TIME_MAX: Duration = Duration::from_secs(420);
const POLL_PERIOD: Duration = Duration::from_millis(150);

#[derive(Clone, Copy, Debug)]
enum Event {
    PowerCut,
    Reboot,
    PackageByHand,
    ConfigurationManagement,
}

#[derive(Debug)]
struct Round {
    release: &'static str,
    event: Event,
    is_in_rollback: bool,
    /// The event is triggered when the given number of nodes have started this step, plus a delay.
    step: &'static str,
    nodes: usize,
    delay: Duration,
    /// The affected host, or `None` for the host that is running the step.
    victim: Option<usize>,
}

impl Round {
    fn random(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let events = [Event::PowerCut, Event::Reboot, Event::PackageByHand, Event::ConfigurationManagement];
        let step = STEPS[rng.usize(..STEPS.len())];
        Self {
            release: if rng.bool() { "redis-8.0" } else { "valkey-8.1" },
            event: events[seed as usize % events.len()],
            is_in_rollback: rng.u8(..3) == 0,
            step,
            nodes: if step == "move-master" { 1 } else { rng.usize(1..=usize::from(HOSTS)) },
            delay: Duration::from_millis(rng.u64(..if step == "install" { 2000 } else { 200 })),
            victim: (rng.u8(..4) == 0).then(|| rng.usize(..usize::from(HOSTS))),
        }
    }

    fn play(&self, site: &mut Site) -> Result<()> {
        // Each round's writers use the same keys.
        let master =
            site.machines.iter().find(|machine| machine.is_master()).context("there is no master")?;
        master.run("redis-cli flushall")?;
        let writers = site.write()?;
        // These hosts share the kernel's boot ID, so a power cut looks like a server's crash.
        let start = format!("segue upgrade start --to {} --waive server-crashed", self.release);
        command(site, &start)?;
        if !self.is_in_rollback {
            self.disturb(site)?;
        }
        drive(site, "upgraded", &start)?;
        assert_servers_run(site, self.release)?;
        command(site, "segue upgrade rollback")?;
        if self.is_in_rollback {
            self.disturb(site)?;
        }
        drive(site, "rolled-back", "false")?;
        // A package that is installed after the last step leaves a mixed cluster, and the status has to say so.
        if assert_servers_run(site, OLD).is_err() && matches!(self.event, Event::PackageByHand) {
            site.await_status("redis-8.0")?;
            site.expect("segue upgrade explain", 0, &["redis-8.0 on"])?;
            let rescue = format!("segue upgrade start --to {OLD}");
            command(site, &rescue)?;
            drive(site, "upgraded", &rescue)?;
            site.expect("segue upgrade finalize", 0, &["Success"])?;
        }
        assert_servers_run(site, OLD)?;
        site.assert_nothing_lost(writers)
    }

    fn disturb(&self, site: &mut Site) -> Result<()> {
        let begins = format!("{} begins", self.step);
        let watcher = &site.machines[0];
        let since = status(watcher)?["at_ms"].as_u64();
        let found = wait_for(GOAL_TIME_MAX, || {
            std::thread::sleep(POLL_PERIOD);
            let status = status(watcher)?;
            let is_wanted = |line: &&Value| line["text"] == *begins && line["at_ms"].as_u64() >= since;
            let lines = status["journal"].as_array().into_iter().flatten();
            let nodes: Vec<_> = lines.filter(is_wanted).filter_map(|line| line["node"].as_str()).collect();
            let is_late =
                ["upgraded", "rolled-back"].iter().any(|phase| status["transaction"]["phase"] == *phase);
            let newest = nodes.first().copied().unwrap_or("db1");
            Ok((nodes.len() >= self.nodes || is_late).then(|| newest.to_owned()))
        })?;
        let actor: usize = found.context("the step never begins")?.trim_start_matches("db").parse()?;
        std::thread::sleep(self.delay);
        let victim = self.victim.unwrap_or(actor - 1);
        println!("{:?} on n{}", self.event, victim + 1);
        let disk = site.disk(victim);
        let machine = &mut site.machines[victim];
        match self.event {
            Event::PowerCut => machine.cut_power().and_then(|()| site.boot(victim, disk))?,
            Event::Reboot => machine.reboot(&debian_root::prepare()?, disk)?,
            // Both may fail, as on a unit that the server has left.
            Event::PackageByHand => drop(machine.install_by_hand()),
            Event::ConfigurationManagement => drop(machine.run(
                "systemctl enable redis-server redis-sentinel; systemctl restart redis-server; systemctl start redis-sentinel",
            )),
        }
        Ok(())
    }
}

fn status(machine: &Machine) -> Result<Value> {
    Ok(serde_json::from_str(&machine.segue("upgrade status --json")?)?)
}

fn assert_servers_run(site: &Site, release: &str) -> Result<()> {
    wait_for(SETTLE_TIME_MAX / 4, || Ok(site.assert_all_run(release).ok()))?;
    site.assert_all_run(release)
}

/// Runs a command on a node, retrying until the sidecars accept it.
fn command(site: &Site, command: &str) -> Result<()> {
    let accepted = wait_for(SETTLE_TIME_MAX, || Ok(site.machines[0].run(command).ok()))?;
    accepted.map_or_else(|| site.machines[0].run(command), Ok).map(drop)
}

/// Waits until the phase `goal` has held long enough for every server to report a mismatch. Intervenes only with the commands that
/// `explain` suggests.
fn drive(site: &Site, goal: &str, start: &str) -> Result<()> {
    const STABLE_FOR: Duration = Duration::from_secs(4);
    let (node, mut reached_at) = (&site.machines[0], None);
    let reached = wait_for(GOAL_TIME_MAX, || {
        std::thread::sleep(POLL_PERIOD * 4);
        let Ok(status) = status(node) else { return Ok(None) };
        let transaction = &status["transaction"];
        if transaction["phase"] == goal && transaction["paused"].is_null() {
            return Ok((reached_at.get_or_insert_with(Instant::now).elapsed() >= STABLE_FOR).then_some(()));
        }
        reached_at = None;
        if !transaction["paused"].is_null() || transaction["over"] == true {
            let explained = site.expect("segue upgrade explain", 0, &[])?;
            let remedy = if transaction["over"] == true { start } else { "segue upgrade resume" };
            ensure!(explained.contains(remedy.split(" --").next().unwrap_or(remedy)), "no remedy is printed");
            command(site, remedy)?;
        }
        Ok(None)
    })?;
    reached.with_context(|| format!("not {goal}: {:?}", site.expect("segue upgrade status", 0, &[]).is_ok()))
}

#[test]
#[ignore = "too long for every change: upgrades three Debian hosts, and rolls them back"]
fn a_disturbed_round_loses_nothing() -> Result<()> {
    // Seed 12 cuts the power of a successor, which loses a write unless its role has been saved.
    let seeds = tier::seeds(12..13, 0..20)?;
    let mut site = Site::start()?;
    for machine in &site.machines {
        machine.run("redis-cli config set appendonly yes appendfsync no repl-diskless-sync-delay 0 && redis-cli config rewrite")?;
    }
    site.expect(DEPLOY, 0, &["ready:"])?;
    for seed in seeds {
        let round = Round::random(seed);
        println!("seed {seed}: {round:?}");
        let played = round.play(&mut site);
        if played.is_err() {
            let _unanswered = site.expect("segue upgrade report", 0, &[]);
        }
        played.with_context(|| format!("seed {seed}: {round:?}"))?;
    }
    Ok(())
}
