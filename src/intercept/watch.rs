//! Restores the interception rules when something else removes them. A firewall reload often flushes other programs' rules too.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader},
    path::Path,
    process::{Child, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc::{Receiver, Sender},
    },
    thread,
    time::{Duration, Instant},
};

use super::{
    InterceptError, Plan,
    apply::{counters, install, ip, release, reset_connections},
    cgroup,
    plan::Rule,
    standby::{self, Standby},
    tracking,
};

/// Marker file in the state directory. It exists while the rules should be installed, and contains the desired ruleset.
const WANTED_FILE: &str = "intercept.installed";
/// Suffix of the log line that reports restored rules.
pub const REPAIRED: &str = " were gone, and are installed again";
/// The phrase used in log messages for the nftables rules that can be installed only once the server's cgroup exists.
const STORE_RULES: &str = "the rules for the new cgroup of the server";
/// Prefix of the log line that reports that the standby table can't be created.
const STANDBY_MISSED: &str = "when a firewall flushes all tables, new connections pass Segue until the rules are installed again, \
                              because there is no second table, which needs Linux 5.12 and nft 0.9.9";
/// Polling interval for the server's cgroup. It is short because a server connects to its master right after starting.
const CGROUP_PERIOD: Duration = Duration::from_millis(20);
/// Interval between periodic checks of the rules. Polling is needed because lost routes generate no event.
const CHECK_PERIOD: Duration = Duration::from_secs(10);
/// How long to let a firewall finish its changes before repairing the rules.
const SETTLE_TIME: Duration = Duration::from_millis(50);

/// Runs `change` on the rules and records `wanted` as the plan that should be installed from now on. Holds a lock throughout, so
/// that a concurrent repair can't undo a removal.
///
/// # Errors
/// The change fails, or the state directory can't be written.
pub fn change(
    state_dir: &Path,
    wanted: Option<&Plan>,
    change: impl FnOnce() -> Result<(), InterceptError>,
) -> Result<(), InterceptError> {
    let _alone = lock(state_dir);
    if wanted.is_some() {
        change()?;
        return record_wanted(state_dir, wanted);
    }
    record_wanted(state_dir, None)?;
    change()
}

/// Like [`change`], but does nothing and returns false unless the rules are currently supposed to be installed.
pub(super) fn replace(
    state_dir: &Path,
    plan: &Plan,
    change: impl FnOnce() -> Result<(), InterceptError>,
) -> Result<bool, InterceptError> {
    let _alone = lock(state_dir);
    if wanted(state_dir).is_none() {
        return Ok(false);
    }
    change()?;
    record_wanted(state_dir, Some(plan))?;
    Ok(true)
}

/// Runs `withdrawal` to stop intercepting new connections, then waits until the guards have removed their standby tables too.
///
/// # Errors
/// Same as [`change`], or a guard doesn't notice the change.
pub fn withdraw(
    plan: &Plan,
    state_dir: &Path,
    withdrawal: impl FnOnce() -> Result<(), InterceptError>,
) -> Result<(), InterceptError> {
    change(state_dir, None, withdrawal)?;
    standby::await_removal(plan, || wanted(state_dir).is_some())
}

/// Takes the exclusive lock for changing the rules, blocking until it is free. The directory itself is locked, because a sidecar
/// running as its own user couldn't open a lock file owned by root. Some network filesystems can't lock a directory, in which
/// case changes proceed without the lock.
fn lock(state_dir: &Path) -> io::Result<File> {
    let directory = File::open(state_dir)?;
    directory.lock()?;
    Ok(directory)
}

/// Root writes the marker under the unit's strict umask, and the guard must read it as the sidecar's user.
fn record_wanted(state_dir: &Path, wanted: Option<&Plan>) -> Result<(), InterceptError> {
    let file = state_dir.join(WANTED_FILE);
    let result = match wanted {
        Some(plan) => segue_base::atomic_file::write_public(&file, &plan.ruleset()),
        None => segue_base::atomic_file::remove(&file),
    };
    result.map_err(|error| InterceptError::Io(file.display().to_string(), error))
}

/// Returns the ruleset that should be installed, or `None` if there shouldn't be one. Returns an empty string if the marker file
/// is unreadable.
#[must_use]
pub fn wanted(state_dir: &Path) -> Option<String> {
    match fs::read_to_string(state_dir.join(WANTED_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        read => Some(read.unwrap_or_default()),
    }
}

/// An event that the guard reacts to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The nftables table was removed or replaced.
    Changed,
    /// The sidecar's heartbeats have stopped (`true`) or resumed (`false`).
    Hung(bool),
    /// The sidecar has exited.
    SidecarEnded,
}

/// The `nft monitor` process that reports rule changes. It is killed on drop.
struct Monitor(Option<Child>);

impl Monitor {
    /// Starts `nft monitor`. Each removal of the table is sent as an event, and so is the first rule that needs tracking.
    fn start(table: &str, events: Sender<Event>, needs_tracking: Arc<AtomicBool>) -> Self {
        let mut monitor = Command::new("nft");
        monitor.arg("monitor").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut monitor = monitor.spawn().ok();
        let output = monitor.as_mut().and_then(|monitor| monitor.stdout.take());
        let table = table.to_owned();
        thread::spawn(move || {
            let lines = output.map(BufReader::new).into_iter().flat_map(BufRead::lines).map_while(Result::ok);
            let is_removal = |line: &String| {
                let mut words = line.split(' ');
                words.next() == Some("delete") && words.any(|word| word == table)
            };
            let begins_tracking =
                |line: &str| tracking::is_needed_by(line) && !needs_tracking.swap(true, Relaxed);
            for _ in lines.filter(|line| is_removal(line) || begins_tracking(line)) {
                let _ignored = events.send(Event::Changed);
            }
        });
        Self(monitor)
    }

    fn is_running(&mut self) -> bool {
        self.0.as_mut().is_some_and(|monitor| matches!(monitor.try_wait(), Ok(None)))
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        if let Some(monitor) = &mut self.0 {
            let _ended = monitor.kill().and_then(|()| monitor.wait());
        }
    }
}

/// Monitors a node's installed rules and repairs them.
pub struct Watch<'a> {
    /// The most recent plan known to have been installed.
    pub plan: Plan,
    state_dir: &'a Path,
    /// Returns the plan for the current config, or `None` if the config is invalid.
    read_plan: &'a dyn Fn() -> Option<Plan>,
    /// Log callback, called for each repair and whenever repairs start failing.
    tell: &'a dyn Fn(&str),
    last_failure: String,
    standby: Standby,
    /// True once the failure to create the standby table, the copy of the rules that survives a firewall flush, has been logged.
    is_standby_missed: bool,
    /// The ruleset that the standby table mirrors.
    guarded: Option<String>,
    /// True while connections bypass a hung sidecar.
    is_bypassed: bool,
    /// Set once another firewall has needed connection tracking. It stays set, because a reload removes that firewall briefly.
    needs_tracking: Arc<AtomicBool>,
}

impl<'a> Watch<'a> {
    pub fn new(
        plan: Plan,
        state_dir: &'a Path,
        read_plan: &'a dyn Fn() -> Option<Plan>,
        tell: &'a dyn Fn(&str),
    ) -> Self {
        let last_failure = String::new();
        let standby = Standby::default();
        Self {
            plan,
            state_dir,
            read_plan,
            tell,
            last_failure,
            standby,
            is_standby_missed: false,
            guarded: None,
            is_bypassed: false,
            needs_tracking: Arc::default(),
        }
    }

    /// Keeps the rules repaired until the sidecar exits. `sender` must be the sending half of `events`.
    pub fn run(&mut self, sender: &Sender<Event>, events: &Receiver<Event>) {
        let mut monitor = Monitor::start(&self.plan.table, sender.clone(), self.needs_tracking.clone());
        let mut cgroup_number = None;
        // A sidecar that starts accepts no connections yet, so nothing is installed for it. A successor accepts those of its
        // predecessor, whose guard may have missed a loss.
        self.check(standby::is_present(&self.plan));
        loop {
            let cgroup = cgroup::directory(&self.plan);
            match await_event(events, cgroup.as_deref(), &mut cgroup_number) {
                Some(Event::SidecarEnded) => return,
                Some(Event::Hung(is_hung)) => self.bypass(is_hung),
                Some(Event::Changed) => {
                    self.release_unwanted();
                    let settled = Instant::now() + SETTLE_TIME;
                    while let Ok(event) =
                        events.recv_timeout(settled.saturating_duration_since(Instant::now()))
                    {
                        match event {
                            Event::SidecarEnded => return,
                            Event::Hung(is_hung) => self.bypass(is_hung),
                            Event::Changed => {}
                        }
                    }
                }
                None if !monitor.is_running() => {
                    monitor = Monitor::start(&self.plan.table, sender.clone(), self.needs_tracking.clone());
                }
                None => {}
            }
            self.check(true);
        }
    }

    /// If the sidecar is hung, resets its connections and lets new ones bypass it. Once it responds again, the next check
    /// reinstalls the rules.
    fn bypass(&mut self, is_hung: bool) {
        let _alone = lock(self.state_dir);
        self.is_bypassed = is_hung;
        if !is_hung || wanted(self.state_dir).is_none() {
            return;
        }
        self.release();
        let bypassed = release(&self.plan).and_then(|()| reset_connections(&self.plan));
        (self.tell)(&match bypassed {
            Ok(()) => "the sidecar has hung: its connections were reset, and new ones bypassed it".to_owned(),
            Err(error) => format!("the sidecar has hung, and could not be bypassed: {error}"),
        });
    }

    /// Removes the standby table if the desired ruleset has changed or been withdrawn.
    pub fn release_unwanted(&mut self) {
        let _alone = lock(self.state_dir);
        if self.guarded.is_some() && wanted(self.state_dir) != self.guarded {
            self.release();
        }
    }

    /// Removes the standby table.
    pub fn release(&mut self) {
        self.standby.remove();
        self.guarded = None;
    }

    /// Checks the installed rules, reinstalls any missing ones if `is_repair` is set, and updates the standby table.
    fn check(&mut self, is_repair: bool) {
        let _alone = lock(self.state_dir);
        let Some(wanted) = wanted(self.state_dir).filter(|_| !self.is_bypassed) else {
            return self.release();
        };
        if wanted != self.plan.ruleset()
            && let Some(plan) = (self.read_plan)().filter(|plan| plan.ruleset() == wanted)
        {
            self.plan = plan;
        }
        let failure = match missing(&self.plan) {
            Ok(None) => String::new(),
            _ if !is_repair => return,
            Ok(Some(what)) => match install(&self.plan) {
                Ok(()) => {
                    let outcome = if what == STORE_RULES { " are installed" } else { REPAIRED };
                    (self.tell)(&format!("{what}{outcome}"));
                    String::new()
                }
                Err(error) => format!("{what} are gone, and can't be installed: {error}"),
            },
            Err(error) => format!("it is not known whether the interception rules are installed: {error}"),
        };
        if !failure.is_empty() && failure != self.last_failure {
            (self.tell)(&failure);
        }
        self.last_failure = failure;
        self.guarded = Some(wanted);
        let exempts = !self.needs_tracking.load(Relaxed) && !tracking::is_needed();
        self.needs_tracking.fetch_or(!exempts, Relaxed);
        let standby = self.standby.follow(&self.plan, exempts);
        if let (Err(error), false) = (&standby, self.is_standby_missed) {
            // More lines would repeat the rules.
            let reason = error.to_string();
            (self.tell)(&format!("{STANDBY_MISSED}: {}", reason.lines().next().unwrap_or_default()));
        }
        self.is_standby_missed = standby.is_err();
    }
}

/// Waits for the next event. Returns `None` after [`CHECK_PERIOD`], or as soon as the server's cgroup has been recreated with a
/// new ID.
fn await_event(
    events: &Receiver<Event>,
    cgroup: Option<&Path>,
    last_number: &mut Option<u64>,
) -> Option<Event> {
    let Some(cgroup) = cgroup else { return events.recv_timeout(CHECK_PERIOD).ok() };
    let until = Instant::now() + CHECK_PERIOD;
    while Instant::now() < until {
        let number = cgroup::number(cgroup);
        if std::mem::replace(last_number, number) != number && number.is_some() {
            return None;
        }
        if let Ok(event) = events.recv_timeout(CGROUP_PERIOD) {
            return Some(event);
        }
    }
    None
}

/// Describes the part of the plan that is not installed, or returns `None` if nothing is missing.
fn missing(plan: &Plan) -> Result<Option<&'static str>, InterceptError> {
    let installed = counters(plan)?;
    let has = |rules: &[Rule]| rules.iter().all(|rule| installed.contains_key(&rule.name));
    let expected = cgroup::applicable(plan);
    if !has(&plan.inbound) || !has(&plan.without_store_rules().outbound) {
        return Ok(Some("interception rules"));
    }
    if !has(&expected.outbound) {
        return Ok(Some(if plan.store_cgroup().is_some() { STORE_RULES } else { "interception rules" }));
    }
    for family in plan.route_tables() {
        let [rule, route] = family;
        if ip(&rule)?.trim().is_empty() || ip(&route).unwrap_or_default().trim().is_empty() {
            return Ok(Some("routes of the interception"));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn rules_are_wanted_from_their_installation_to_their_removal() {
        let directory = tempfile::tempdir().unwrap();
        let (state, plan) = (directory.path().join("state"), Plan::without_rules());
        let fails = || Err(InterceptError::Missing { program: "nft", package: "nftables" });
        change(&state, None, || Ok(())).unwrap();
        change(&state, Some(&plan), fails).unwrap_err();
        assert_eq!(wanted(&state), None);
        change(&state, Some(&plan), || Ok(())).unwrap();
        assert_eq!(wanted(&state), Some(plan.ruleset()));
        change(&state, None, fails).unwrap_err();
        assert_eq!(wanted(&state), None);
    }

    #[test]
    fn a_private_marker_becomes_readable_for_the_guard() {
        let directory = tempfile::tempdir().unwrap();
        let marker = directory.path().join(WANTED_FILE);
        File::create(&marker).unwrap().set_permissions(fs::Permissions::from_mode(0o600)).unwrap();
        change(directory.path(), Some(&Plan::without_rules()), || Ok(())).unwrap();
        assert_eq!(fs::metadata(&marker).unwrap().permissions().mode() & 0o777, 0o644);
    }

    #[test]
    fn a_removal_waits_for_a_repair() {
        let directory = tempfile::tempdir().unwrap();
        let state = directory.path();
        change(state, Some(&Plan::without_rules()), || Ok(())).unwrap();
        let repair = lock(state).unwrap();
        thread::scope(|scope| {
            let removal = scope.spawn(|| change(state, None, || Ok(())).unwrap());
            thread::sleep(SETTLE_TIME);
            assert!(!removal.is_finished() && wanted(state).is_some());
            drop(repair);
        });
        assert_eq!(wanted(state), None);
    }
}
