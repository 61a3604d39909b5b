//! Reads a server's workload from its `INFO`, and from its log how a process has ended.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use segue_api::{
    health::ProcessEnd,
    workload::{CommandCounters, Workload},
};
use segue_config::StoreAddress;
use segue_store::{
    driver::DriverError,
    health::{HealthControl, LoggedEnd, RoleTrace, ServerProcess},
    upkeep::Settings,
};

use crate::{
    RedisDriver, assess,
    connection::{not_yet, pool},
    files::{LoggedShutdown, path_of},
    info::Info,
    node::end_of_log,
    server::origin::role_orders,
};

/// The commands of sidecars, replicas, Sentinels and monitoring, whose use changes with an upgrade.
const ADMINISTRATIVE: [&str; 21] = [
    "ACL",
    "BGREWRITEAOF",
    "BGSAVE",
    "CLIENT",
    "CLUSTER",
    "COMMAND",
    "CONFIG",
    "FAILOVER",
    "HELLO",
    "INFO",
    "LATENCY",
    "MODULE",
    "PING",
    "PSYNC",
    "REPLCONF",
    "REPLICAOF",
    "ROLE",
    "SAVE",
    "SLAVEOF",
    "SLOWLOG",
    "SYNC",
];
const SCRIPTS: [&str; 4] = ["EVAL", "EVAL_RO", "EVALSHA", "EVALSHA_RO"];
/// The redirections, and the errors during a restart or a change of the master.
const EXCUSED_ERRORS: [&str; 10] = [
    "ASK",
    "CLUSTERDOWN",
    "LOADING",
    "MASTERDOWN",
    "MOVED",
    "NOREPLICAS",
    "READONLY",
    "REDIRECT",
    "TRYAGAIN",
    "UNBLOCKED",
];
/// Maximum length of a command's name or an error's code. Modules and scripts choose their own.
const NAME_CHARS_MAX: usize = 32;

/// What the driver's other queries have shown.
#[derive(Default)]
pub struct LatestReadings {
    pub workload: Option<Workload>,
    pub process: Option<ServerProcess>,
}

#[async_trait]
impl HealthControl for RedisDriver {
    async fn workload(&self, server: Option<&StoreAddress>) -> Result<Workload, DriverError> {
        let options = self.options_of(server).await?;
        Ok(workload(&pool::info(&options, "all").await.map_err(not_yet(&options))?))
    }

    fn take_workload(&self) -> Option<Workload> {
        self.latest.lock().workload.take()
    }

    fn last_process(&self) -> Option<ServerProcess> {
        self.latest.lock().process.clone()
    }

    async fn role_trace(&self) -> Result<RoleTrace, DriverError> {
        let options = self.options_of(None).await?;
        let info = pool::info(&options, "all").await.map_err(not_yet(&options))?;
        if info.is_set("loading") {
            return Err(not_yet(&options)("the server is loading its data"));
        }
        let queries = info.get("cmdstat_info").map_or(0, |fields| field(fields, "calls"));
        Ok(RoleTrace {
            run: info.get("run_id").unwrap_or_default().to_owned(),
            pid: info.number("process_id"),
            is_master: info.is_master(),
            orders: role_orders(&info),
            count_age: queries.checked_ilog2().unwrap_or_default(),
        })
    }

    fn own_role_orders(&self) -> u64 {
        self.foreign_orders.own_count()
    }

    fn end_of(&self, pid: u64, settings: &Settings) -> LoggedEnd {
        read_log(settings).map_or(LoggedEnd::UNKNOWN, |log| end_in(&log, pid))
    }
}

pub(super) fn read_log(settings: &Settings) -> Option<String> {
    let (dir, file) = settings.get("dir").zip(settings.get("logfile"))?;
    end_of_log(&path_of(dir).join(path_of(file)))
}

pub fn process(info: &Info) -> Option<ServerProcess> {
    Some(ServerProcess { run: info.get("run_id")?.to_owned(), pid: info.number("process_id") })
}

/// Needs `INFO all`.
pub fn workload(info: &Info) -> Workload {
    let (mut errors, mut excused) = (BTreeMap::<_, u64>::new(), 0_u64);
    for (code, fields) in info.entries("errorstat_") {
        let sum = if EXCUSED_ERRORS.contains(&code) {
            &mut excused
        } else {
            errors.entry(shortened(code)).or_default()
        };
        *sum = sum.saturating_add(field(fields, "count"));
    }
    let missing_scripts = errors.get("NOSCRIPT").copied().unwrap_or_default();
    let of_scripts = errors.iter().filter(|(code, _)| *code != "EXECABORT");
    let script_errors_max = of_scripts.map(|(_, count)| *count).fold(0, u64::saturating_add);
    let refused_script_writes = refused_script_writes(info);

    let mut commands = BTreeMap::<_, CommandCounters>::new();
    for (name, fields) in info.entries("cmdstat_") {
        // Subcommands are counted apart only from 7.0 on.
        let name = shortened(name.split('|').next().unwrap_or(name)).to_uppercase();
        if ADMINISTRATIVE.contains(&&*name) {
            continue;
        }
        let repairable = if name.starts_with("EVALSHA") { missing_scripts } else { 0 };
        let is_script = SCRIPTS.contains(&&*name);
        let passed_on = match &*name {
            "EXEC" => excused,
            _ if is_script => refused_script_writes,
            _ => 0,
        };
        let sum = commands.entry(name).or_default();
        *sum = CommandCounters {
            executed: sum.executed.saturating_add(field(fields, "calls")),
            failed: sum.failed.saturating_add(field(fields, "failed_calls")),
            rejected: sum.rejected.saturating_add(field(fields, "rejected_calls")),
            micros: sum.micros.saturating_add(field(fields, "usec")),
            repairable,
            passed_on,
            is_script,
        };
    }
    Workload {
        run: info.get("run_id").unwrap_or_default().to_owned(),
        is_master: info.is_master(),
        uptime_s: info.number("uptime_in_seconds"),
        counts_failures: info.get("total_error_replies").is_some(),
        commands,
        errors,
        excused,
        script_errors: script_errors(info),
        script_errors_max,
        keys: info.keys(),
        data_bytes: assess::usage(info).data_bytes.saturating_sub(info.number("used_memory_startup")),
        evictions: info.number("evicted_keys"),
    }
}

/// Returns how many scripts may have failed only because the server accepts no writes. It counts one error for each, but both a
/// rejected write and a failed script.
fn refused_script_writes(info: &Info) -> u64 {
    let count = |code| info.get(&format!("errorstat_{code}")).map_or(0, |fields| field(fields, "count"));
    let unspecified = if hides_refused_writes(info) { count("ERR") } else { 0 };
    count("READONLY").saturating_add(count("NOREPLICAS")).saturating_add(unspecified)
}

/// Before 7.0, a replica reports a script's refused write like any other error in a script.
fn hides_refused_writes(info: &Info) -> bool {
    !info.is_since(7, 0) && !info.is_master()
}

/// Returns [`Workload::script_errors`]. Unknown commands end up there too, because they have no counters.
fn script_errors(info: &Info) -> u64 {
    if hides_refused_writes(info) {
        return 0;
    }
    let accounted = info.entries("cmdstat_").map(|(name, fields)| {
        let is_script = SCRIPTS.iter().any(|script| script.eq_ignore_ascii_case(name));
        let failed = if is_script { 0 } else { field(fields, "failed_calls") };
        failed.saturating_add(field(fields, "rejected_calls"))
    });
    accounted.fold(info.number("total_error_replies"), u64::saturating_sub)
}

/// Returns a number from a list such as `calls=1,usec=2`, or 0.
fn field(fields: &str, name: &str) -> u64 {
    let value = fields.split(',').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
    value.and_then(|value| value.parse().ok()).unwrap_or_default()
}

fn shortened(name: &str) -> String {
    name.chars().take(NAME_CHARS_MAX).collect()
}

/// Looks up a process that has ended in the `log`, which may begin after its last line.
pub fn end_in(log: &str, pid: u64) -> LoggedEnd {
    let is_own = |line: &&str| pid_in(line) == Some(pid);
    let later_lines = log.lines().rev().take_while(|line| !is_own(line));
    let successors: BTreeSet<_> =
        later_lines.filter(|line| line.contains("Ready to accept connections")).filter_map(pid_in).collect();
    let own_lines: Vec<_> = log.lines().filter(is_own).collect();
    LoggedEnd { end: end_after(&own_lines), successors: successors.len() }
}

/// Describes the last shutdown, if the `log` ends with the server's exit and shows whether it had an append-only file to sync.
pub fn final_shutdown(log: &str) -> Option<LoggedShutdown> {
    let (_, lines) = log.rsplit_once("User requested shutdown")?;
    let has_exited = lines.lines().last()?.contains("ready to exit");
    let had_log = lines.contains("fsync() on the AOF");
    let save = lines.split_once("Saving the final RDB snapshot");
    let has_saved = save.is_some_and(|(_, outcome)| outcome.contains("DB saved on disk"));
    // The lines about the sync and the save have the same log level.
    let is_shown = had_log || save.is_some();
    (has_exited && is_shown).then_some(LoggedShutdown { had_log, has_saved })
}

/// Returns the name of the append-only file that the last process in the `log` has begun with its latest rewrite. Releases before
/// 7.0 have no such files.
pub fn last_aof_part(log: &str) -> Option<&str> {
    let last_run = log.rsplit_once("Ready to accept connections").map_or(log, |(_, lines)| lines);
    let (_, rest) = last_run.rsplit_once("Creating AOF incr file ")?;
    let (name, _) = rest.lines().next()?.split_once(" on background rewrite")?;
    // A log that has just been turned on gets its name later.
    Some(name).filter(|name| !name.starts_with("temp-"))
}

fn pid_in(line: &str) -> Option<u64> {
    line.split_once(':')?.0.parse().ok()
}

/// Judges a process by its last lines. Every log level has those of a shutdown and of a crash.
fn end_after(lines: &[&str]) -> ProcessEnd {
    match lines.last() {
        None => ProcessEnd::Unknown,
        Some(last) if last.contains("ready to exit") => ProcessEnd::ShutDown,
        Some(_) => {
            let signal_in = |line: &&str| {
                line.split_once("crashed by signal: ")?.1.split(',').next()?.trim().parse().ok()
            };
            ProcessEnd::Crashed { signal: lines.iter().rev().find_map(signal_in) }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_workload_has_the_commands_and_errors_of_applications() {
        let info = "total_error_replies:16\r\ncmdstat_info:calls=9,usec=9\r\n\
            cmdstat_xgroup|create:calls=4,usec=40,usec_per_call=10.00,rejected_calls=1,failed_calls=3\r\n\
            cmdstat_xgroup|destroy:calls=1,usec=2,usec_per_call=2.00,rejected_calls=6,failed_calls=0\r\n\
            cmdstat_evalsha:calls=8,usec=80,usec_per_call=10.00,rejected_calls=0,failed_calls=6\r\n\
            errorstat_MOVED:count=5\r\nerrorstat_READONLY:count=2\r\nerrorstat_NOSCRIPT:count=6\r\nerrorstat_BUSYGROUP:count=3\r\n";
        let found = workload(&info.to_owned().into());
        let xgroup =
            CommandCounters { executed: 5, failed: 3, rejected: 7, micros: 42, ..CommandCounters::default() };
        let evalsha = CommandCounters {
            executed: 8,
            failed: 6,
            rejected: 0,
            micros: 80,
            repairable: 6,
            passed_on: 2,
            is_script: true,
        };
        assert_eq!(found.commands, [("EVALSHA".to_owned(), evalsha), ("XGROUP".to_owned(), xgroup)].into());
        assert_eq!(found.errors, [("BUSYGROUP".to_owned(), 3), ("NOSCRIPT".to_owned(), 6)].into());
        assert_eq!((found.excused, found.script_errors_max, found.counts_failures), (7, 9, true));
    }

    #[test]
    fn the_errors_of_scripts_are_those_that_no_other_call_accounts_for() {
        let script_errors = |version: &str| {
            let info = format!(
                "redis_version:{version}\r\nrole:slave\r\ntotal_error_replies:17\r\ncmdstat_eval:failed_calls=5\r\n\
                cmdstat_set:rejected_calls=11\r\ncmdstat_config|set:failed_calls=2\r\n"
            );
            workload(&info.into()).script_errors
        };
        assert_eq!(["8.0.6", "6.2.14"].map(script_errors), [4, 0]);
    }

    #[test]
    fn scripts_and_transactions_pass_on_the_errors_of_refused_writes() {
        let passed_on = |version: &str, role: &str| {
            let info = format!(
                "redis_version:{version}\r\nrole:{role}\r\ncmdstat_eval:calls=9\r\ncmdstat_exec:calls=9\r\ncmdstat_set:calls=9\r\n\
                errorstat_READONLY:count=1\r\nerrorstat_NOREPLICAS:count=2\r\nerrorstat_MOVED:count=4\r\nerrorstat_ERR:count=8\r\n"
            );
            let commands = workload(&info.into()).commands;
            ["EVAL", "EXEC", "SET"].map(|name| commands[name].passed_on)
        };
        assert_eq!(passed_on("8.0.6", "slave"), [3, 7, 0]);
        assert_eq!(passed_on("6.2.14", "master"), [3, 7, 0]);
        assert_eq!(passed_on("6.2.14", "slave"), [11, 7, 0]);
    }

    #[test]
    fn a_process_has_crashed_unless_its_last_line_is_that_of_a_shutdown() {
        let log = "7:M 04 Jan 2027 10:00:00.000 * Ready to accept connections\n\
            7:M 04 Jan 2027 10:00:01.000 # Redis is now ready to exit, bye bye...\n\
            71:M 04 Jan 2027 10:00:02.000 * Ready to accept connections\n\
            72:S 04 Jan 2027 10:00:03.000 # Redis 8.0.6 crashed by signal: 11, si_code: 0\n\
            72:S 04 Jan 2027 10:00:03.000 # Accessing address: 0x1\n";
        assert_eq!(end_in(log, 7).end, ProcessEnd::ShutDown);
        assert_eq!(end_in(log, 71).end, ProcessEnd::Crashed { signal: None });
        assert_eq!(end_in(log, 72).end, ProcessEnd::Crashed { signal: Some(11) });
        assert_eq!(end_in(log, 73).end, ProcessEnd::Unknown, "the log was rotated");
    }

    #[test]
    fn only_a_complete_shutdown_with_a_save_shows_that_the_aof_was_off() {
        let [request, sync, save, exit] = [
            "7:M 04 Jan 2027 10:00:00.000 # User requested shutdown...\n",
            "7:M 04 Jan 2027 10:00:00.000 * Calling fsync() on the AOF file.\n",
            "7:M 04 Jan 2027 10:00:00.000 * Saving the final RDB snapshot before exiting.\n",
            "7:M 04 Jan 2027 10:00:01.000 # Redis is now ready to exit, bye bye...\n",
        ];
        let had_aof_at_exit = |log: &str| final_shutdown(log).map(|shutdown| shutdown.had_log);
        assert_eq!(had_aof_at_exit(&[request, sync, save, request, save, exit].concat()), Some(false));
        assert_eq!(had_aof_at_exit(&[request, sync, exit].concat()), Some(true));
        let next_start = "8:M 04 Jan 2027 10:00:02.000 * Ready to accept connections\n";
        for lines in [&[request, exit][..], &[request, save, exit, next_start]] {
            assert_eq!(had_aof_at_exit(&lines.concat()), None, "{lines:?}");
        }
    }

    #[test]
    fn only_a_successful_save_of_the_last_shutdown_counts_as_final() {
        let [request, save, saved, exit] = [
            "7:M 04 Jan 2027 10:00:00.000 * User requested shutdown...\n",
            "7:M 04 Jan 2027 10:00:00.000 * Saving the final RDB snapshot before exiting.\n",
            "7:M 04 Jan 2027 10:00:01.000 * DB saved on disk\n",
            "7:M 04 Jan 2027 10:00:01.000 # Redis is now ready to exit, bye bye...\n",
        ];
        let has_saved_at_exit = |log: &str| final_shutdown(log).is_some_and(|shutdown| shutdown.has_saved);
        assert!(has_saved_at_exit(&[request, save, saved, exit].concat()));
        let forced = [request, save, exit];
        let in_background = [request, saved, exit];
        let earlier = [request, save, saved, exit, request, exit];
        for lines in [&forced[..], &in_background, &earlier, &[request, save, saved]] {
            assert!(!has_saved_at_exit(&lines.concat()), "{lines:?}");
        }
    }

    #[test]
    fn only_the_last_rewrite_of_the_last_process_names_its_part() {
        let ready = "7:M 04 Jan 2027 10:00:00.000 * Ready to accept connections tcp\n";
        let [second, third, temporary] = ["a.2.incr.aof", "a.3.incr.aof", "temp-a.incr"].map(|name| {
            format!("7:M 04 Jan 2027 10:00:01.000 * Creating AOF incr file {name} on background rewrite\n")
        });
        assert_eq!(last_aof_part(&[ready, &second, &third].concat()), Some("a.3.incr.aof"));
        assert_eq!(last_aof_part(&[ready, &second, &temporary].concat()), None);
        assert_eq!(last_aof_part(&[&second, ready].concat()), None);
    }

    #[test]
    fn the_successors_of_a_process_are_the_later_ones_that_have_accepted_connections() {
        let log = "6:M 04 Jan 2027 10:00:00.000 * Ready to accept connections tcp\n\
            7:M 04 Jan 2027 10:00:01.000 # Redis is now ready to exit, bye bye...\n\
            8:M 04 Jan 2027 10:00:02.000 # Fatal error loading the DB\n\
            9:M 04 Jan 2027 10:00:03.000 * Ready to accept connections tcp\n\
            9:M 04 Jan 2027 10:00:03.000 * Ready to accept connections unix\n";
        assert_eq!([5, 7, 9].map(|pid| end_in(log, pid).successors), [2, 1, 0]);
    }

    proptest! {
        #[test]
        fn any_name_is_bounded(text in "((cmdstat_|errorstat_)\\PC{0,40}:(calls|count|usec)=[0-9]{0,21}\n){0,6}") {
            let found = workload(&text.into());
            prop_assert!(found.errors.keys().all(|code| code.chars().count() <= NAME_CHARS_MAX));
        }
    }
}
