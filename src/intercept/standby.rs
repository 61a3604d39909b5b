//! A standby table that duplicates the rules and survives `nft flush ruleset`. It keeps intercepting connections until the guard
//! has reinstalled the main table.
//!
//! A table with the `owner` flag can be changed or removed only by its owning process, and the kernel removes it when that
//! process exits. Here the owner is an interactive `nft` that exits with the guard. Each standby table has a unique name, because
//! two guards run at once during a takeover.

use std::{
    io::{Read, Write},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use segue_base::poll::Poller;

use super::{
    InterceptError, Plan,
    apply::{is_installed, nft},
    cgroup,
};

/// How long to wait for `nft` to add the standby table, the copy of the rules that survives a firewall flush.
const ADD_TIME_MAX: Duration = Duration::from_secs(2);
/// How long to wait for a running guard process to notice that the rules were removed on purpose. This is long enough even if the
/// guard missed the nftables event.
const END_TIME_MAX: Duration = Duration::from_secs(15);
const POLL_PERIOD: Duration = Duration::from_millis(5);
/// Interval at which the standby nftables table is renamed. The kernel refuses to load a saved ruleset that contains a table
/// owned by another process, so the live table must not keep the name under which it may have been saved.
const RENAMING_PERIOD: Duration = Duration::from_secs(600);

/// The guard's standby table, if one is installed. Dropping this value removes the table.
#[derive(Default)]
pub struct Standby(Option<Owner>);

/// The `nft` process that owns a standby table.
struct Owner {
    nft: Child,
    /// The table's ruleset, and the ID that the server's cgroup had when it was installed.
    rules: (String, Option<u64>),
    exempts: bool,
    since: Instant,
}

impl Standby {
    /// Adds the standby table, or replaces it if its rules differ from `plan`. With `exempts`, it also keeps clients untracked.
    ///
    /// # Errors
    /// The kernel or `nft` doesn't support owned tables, or this process is not allowed to add one. In that case, no standby
    /// table remains.
    pub fn follow(&mut self, plan: &Plan, exempts: bool) -> Result<(), InterceptError> {
        let plan = cgroup::applicable(plan);
        let rules =
            (plan.ruleset(), cgroup::directory(&plan).and_then(|directory| cgroup::number(&directory)));
        let is_current = |owner: &mut Owner| {
            owner.rules == rules
                && owner.exempts == exempts
                && owner.since.elapsed() < RENAMING_PERIOD
                && owner.is_running()
        };
        if self.0.as_mut().is_some_and(is_current) {
            return Ok(());
        }
        // The old table stays until the new one is there.
        match Owner::start(&plan, rules, exempts) {
            Ok(owner) => self.0 = Some(owner),
            Err(error) => {
                self.0 = None;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Removes the standby nftables table, if one is installed.
    pub fn remove(&mut self) {
        self.0 = None;
    }
}

impl Owner {
    fn start(plan: &Plan, rules: (String, Option<u64>), exempts: bool) -> Result<Self, InterceptError> {
        let ruleset = if exempts { Plan::exempting_ruleset } else { Plan::standby_ruleset };
        // The interactive program reports errors only as text, so the rules are tried first.
        nft(&["-c", "-f", "-"], &ruleset(plan, &name(plan, 0)))?;
        let mut command = Command::new("nft");
        // The program would save a history of its commands in the home directory.
        command.arg("-i").env("HOME", "/dev/null").env("LC_ALL", "C");
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
        let nft = command.spawn().map_err(|error| InterceptError::NotRun { program: "nft", error })?;
        let mut owner = Self { nft, rules, exempts, since: Instant::now() };
        let table = name(plan, owner.nft.id());
        if let Some(stdin) = &mut owner.nft.stdin {
            // The program reads a line at a time. If it has ended, its standard error has the reason.
            let line = ruleset(plan, &table).replace('\n', ";") + "\n";
            let _unread = stdin.write_all(line.as_bytes()).and_then(|()| stdin.flush());
        }
        let poller = Poller::new(ADD_TIME_MAX, POLL_PERIOD);
        while !is_installed(&table)? {
            if !owner.is_running() || !poller.again_blocking() {
                return Err(owner.failure());
            }
        }
        Ok(owner)
    }

    fn is_running(&mut self) -> bool {
        matches!(self.nft.try_wait(), Ok(None))
    }

    /// Kills the `nft` process and returns the error that explains why it didn't add the table.
    fn failure(mut self) -> InterceptError {
        let _ended = self.nft.kill();
        let mut message = String::new();
        if let Some(mut stderr) = self.nft.stderr.take() {
            let _incomplete = stderr.read_to_string(&mut message);
        }
        if message.is_empty() {
            "the table was not added".clone_into(&mut message);
        }
        InterceptError::Failed { command: "nft -i".to_owned(), message }
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        // The kernel removes the table before the process counts as ended.
        let _ended = self.nft.kill().and_then(|()| self.nft.wait());
    }
}

/// Returns the name of the standby table owned by process `pid`. It can't collide with a main table, because node IDs can't
/// contain a slash.
fn name(plan: &Plan, pid: u32) -> String {
    format!("{}{pid}", prefix(plan))
}

fn prefix(plan: &Plan) -> String {
    format!("{}/guard-", plan.table)
}

/// Waits until all of this node's standby tables are gone, or until `is_wanted` returns true.
///
/// # Errors
/// A guard keeps its table for longer than [`END_TIME_MAX`], or the tables can't be listed.
pub fn await_removal(plan: &Plan, is_wanted: impl Fn() -> bool) -> Result<(), InterceptError> {
    let poller = Poller::new(END_TIME_MAX, POLL_PERIOD);
    while let Some(pid) = owner_pid(plan, &nft(&["list", "tables"], "")?) {
        if is_wanted() {
            return Ok(());
        }
        if !poller.again_blocking() {
            return Err(InterceptError::StillGuarded { table: name(plan, pid), pid });
        }
    }
    Ok(())
}

/// Returns whether one of this node's guards has a standby table. Returns false if the tables can't be listed.
pub fn is_present(plan: &Plan) -> bool {
    nft(&["list", "tables"], "").is_ok_and(|tables| owner_pid(plan, &tables).is_some())
}

/// Finds a standby table in the output of `nft list tables` and returns its owner's PID.
fn owner_pid(plan: &Plan, tables: &str) -> Option<u32> {
    let prefix = format!("table inet {}", prefix(plan));
    tables.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_a_guard_is_found_among_those_of_others() {
        let plan = Plan::without_rules();
        let others = "table ip nat\ntable inet segue_n1\ntable inet segue_n10/guard-7\n";
        assert_eq!(owner_pid(&plan, others), None);
        let own = format!("{others}table inet {}\n", name(&plan, 4711));
        assert_eq!(owner_pid(&plan, &own), Some(4711));
    }
}
