use fastrand::Rng;

use super::*;

/// A server whose counters a test advances, and the watch that reads them.
struct Server {
    totals: Workload,
    watch: CommandWatch,
    now_ms: u64,
}

#[derive(Clone, Copy)]
enum Reply {
    Ok,
    Fails(&'static str),
    Rejected(&'static str),
    NoScript,
    Moved,
    /// A script whose write a replica has refused.
    ReadOnly,
    /// A write outside any script that a replica has refused.
    Refused,
}

use Reply::{Fails, Moved, NoScript, Ok, ReadOnly, Refused, Rejected};

type Traffic<'a> = &'a [(&'static str, Reply, u64)];

fn count(totals: &mut Workload, traffic: Traffic<'_>) {
    for &(name, reply, times) in traffic {
        let command = totals.commands.entry(name.to_owned()).or_default();
        command.is_script = name.starts_with("EVAL");
        let (executed, failed, code) = match reply {
            Ok => (times, 0, None),
            Fails(code) => (times, times, Some(code)),
            NoScript => (times, times, Some("NOSCRIPT")),
            Rejected(code) => (0, 0, Some(code)),
            Moved | Refused => (0, 0, None),
            ReadOnly => (times, times, None),
        };
        command.executed += executed;
        command.failed += failed;
        command.rejected += times - executed;
        command.repairable += if matches!(reply, NoScript) { times } else { 0 };
        command.micros += 10 * executed;
        totals.script_errors += if command.is_script && code.is_some() { failed } else { 0 };
        if matches!(reply, ReadOnly | Refused) {
            totals.commands.entry("EVAL".to_owned()).or_default().passed_on += times;
        }
        if matches!(reply, ReadOnly) {
            totals.commands.entry("SET".to_owned()).or_default().rejected += times;
        }
        totals.excused += if matches!(reply, Moved | ReadOnly | Refused) { times } else { 0 };
        if let Some(code) = code {
            *totals.errors.entry(code.to_owned()).or_default() += times;
            totals.script_errors_max += if code == "EXECABORT" { 0 } else { times };
        }
    }
}

fn totals_of(traffic: Traffic<'_>) -> Workload {
    let mut totals = Workload { is_master: true, counts_failures: true, ..Workload::default() };
    count(&mut totals, traffic);
    totals
}

impl Server {
    fn after(before: Traffic<'_>) -> Self {
        Self::with(vec![totals_of(before)])
    }

    fn with(baselines: Vec<Workload>) -> Self {
        let mut server = Self { totals: totals_of(&[]), watch: CommandWatch::new(baselines), now_ms: 0 };
        server.run(1, &[]);
        server
    }

    /// Runs the same traffic in each of some intervals, and returns the commands that then keep failing.
    fn run(&mut self, intervals: u32, traffic: Traffic<'_>) -> Vec<String> {
        for _ in 0..intervals {
            count(&mut self.totals, traffic);
            self.now_ms += INTERVAL_MS_MIN;
            self.watch.observe(self.totals.clone(), self.now_ms);
        }
        self.watch.failing().into_iter().map(|command| command.name).collect()
    }
}

const NONE: [&str; 0] = [];

#[test]
fn a_command_that_worked_is_a_finding_while_it_keeps_failing() {
    let mut server = Server::after(&[("DEBUG", Ok, 100), ("XGROUP", Fails("BUSYGROUP"), 100)]);
    let traffic = [("DEBUG", Rejected("ERR"), 10), ("XGROUP", Fails("BUSYGROUP"), 70)];
    assert_eq!(server.run(INTERVALS_MIN - 1, &traffic), NONE);
    assert_eq!(server.run(1, &traffic), ["DEBUG"]);
    let found = server.watch.failing().remove(0);
    assert_eq!((found.before.unwrap().failures, found.after.failures), (0, 30));
    assert_eq!(found.error.as_deref(), Some("ERR"));

    assert_eq!(server.run(INTERVALS_MIN - 1, &[("DEBUG", Ok, 10)]), ["DEBUG"]);
    assert_eq!(server.run(1, &[]), NONE);
}

#[test]
fn a_rare_command_needs_enough_failures_in_consecutive_uses() {
    let mut server = Server::after(&[("SORT", Ok, 100)]);
    for _ in 1..FAILURES_MIN {
        server.run(1, &[("SORT", Fails("ERR"), 1)]);
        assert_eq!(server.run(INTERVALS_MIN, &[]), NONE);
    }
    assert_eq!(server.run(1, &[("SORT", Fails("ERR"), 1)]), ["SORT"]);
}

#[test]
fn a_small_share_counts_unless_clients_repair_it() {
    let with = |failure, times| {
        Server::after(&[("EVALSHA", Ok, 1000)])
            .run(INTERVALS_MIN, &[("EVALSHA", Ok, 1000 - times), ("EVALSHA", failure, times)])
    };
    assert_eq!(with(Fails("ERR"), 9), NONE);
    assert_eq!(with(Fails("ERR"), 10), ["EVALSHA"]);
    assert_eq!(with(NoScript, 499), NONE);
    assert_eq!(with(NoScript, 500), ["EVALSHA"]);
}

#[test]
fn harmless_errors_are_no_finding() {
    let before = [("GET", Ok, 1000), ("INCR", Ok, 980), ("INCR", Fails("WRONGTYPE"), 20)];
    let steady = [("INCR", Ok, 4900), ("INCR", Fails("WRONGTYPE"), 100)];
    for traffic in [&steady[..], &[("GET", Moved, 500)], &[("NEW", Fails("ERR"), 500)]] {
        assert_eq!(Server::after(&before).run(10, traffic), NONE);
    }
    let mut at_connect = Server::after(&before);
    at_connect.run(INTERVALS_MIN - 1, &[("GET", Fails("ERR"), 500)]);
    at_connect.run(1, &[("GET", Ok, 500)]);
    assert_eq!(at_connect.run(INTERVALS_MIN - 1, &[("GET", Fails("ERR"), 500)]), NONE);
}

#[test]
fn a_script_is_no_finding_while_it_fails_only_for_its_refused_writes() {
    let mut server = Server::after(&[("EVAL", Ok, 100)]);
    assert_eq!(server.run(10, &[("EVAL", ReadOnly, 50)]), NONE);
    assert_eq!(server.run(INTERVALS_MIN, &[("EVAL", ReadOnly, 50), ("EVAL", Fails("ERR"), 10)]), ["EVAL"]);
}

#[test]
fn the_refused_writes_of_other_clients_do_not_hide_a_failing_script() {
    let mut server = Server::after(&[("EVAL", Ok, 100)]);
    assert_eq!(
        server.run(10, &[("EVAL", ReadOnly, 50), ("SET", Refused, 500), ("GET", Fails("ERR"), 9)]),
        NONE
    );
    assert_eq!(server.run(INTERVALS_MIN, &[("SET", Refused, 500), ("EVAL", Fails("ERR"), 10)]), ["EVAL"]);
}

#[test]
fn refused_writes_from_before_the_upgrade_do_not_hide_a_failing_script() {
    let mut server =
        Server::after(&[("EVAL", Ok, 100), ("EVAL", ReadOnly, 900), ("EXEC", Fails("EXECABORT"), 900)]);
    assert_eq!(server.run(INTERVALS_MIN, &[("EVAL", ReadOnly, 90), ("EVAL", Fails("ERR"), 10)]), ["EVAL"]);
}

#[test]
fn errors_that_any_old_server_had_are_no_finding() {
    let replica =
        Workload { is_master: false, ..totals_of(&[("GET", Rejected("NOPERM"), 50), ("SET", Moved, 900)]) };
    let mut server = Server::with(vec![totals_of(&[("GET", Ok, 1000)]), replica]);
    assert_eq!(server.run(10, &[("GET", Rejected("NOPERM"), 50)]), NONE);
}

#[test]
fn only_scripts_are_judged_if_the_old_release_counted_no_failures() {
    let before =
        Workload { counts_failures: false, ..totals_of(&[("EVALSHA", Ok, 100), ("XGROUP", Ok, 100)]) };
    let mut server = Server::with(vec![before]);
    let traffic = [("EVALSHA", Fails("ERR"), 50), ("XGROUP", Fails("BUSYGROUP"), 80)];
    assert_eq!(server.run(INTERVALS_MIN, &traffic), ["EVALSHA"]);
    assert_eq!(server.watch.failing()[0].before, None);
}

#[test]
fn counters_that_begin_anew_cost_one_interval() {
    for restarts in [false, true] {
        let mut server = Server::after(&[("GET", Ok, 1000)]);
        server.run(2, &[("GET", Ok, 1000)]);
        server.totals = Workload { run: if restarts { "second" } else { "" }.to_owned(), ..totals_of(&[]) };
        assert_eq!(server.run(3, &[("GET", Ok, 10)]), NONE);
        let after = server.watch.comparison(&"n1".into()).unwrap().after;
        assert_eq!((after.seconds, after.calls), (4 * INTERVAL_MS_MIN / 1000, 2020));
    }
}

#[test]
fn a_finding_survives_the_restart_of_the_sidecar() {
    let mut server = Server::after(&[("GET", Ok, 1000)]);
    server.run(INTERVALS_MIN, &[("GET", Fails("ERR"), 50)]);
    server.watch = serde_json::from_str(&serde_json::to_string(&server.watch).unwrap()).unwrap();
    assert_eq!(server.run(2, &[("GET", Fails("ERR"), 50)]), ["GET"]);
}

#[test]
fn the_reports_are_bounded() {
    let names = ["A", "B", "C", "D", "E", "F", "G"];
    let mut server = Server::after(&names.map(|name| (name, Ok, 100)));
    assert_eq!(server.run(INTERVALS_MIN, &names.map(|name| (name, Fails("ERR"), 100))).len(), FAILING_MAX);
    let Comparison { before, after, .. } = server.watch.comparison(&"n1".into()).unwrap();
    assert_eq!((before.commands.len(), after.commands.len()), (COMPARED_MAX, COMPARED_MAX));
    assert_eq!((before.calls, after.calls), (700, 2100));
}

/// Returns one interval of an application whose commands fail at these shares, under a load that varies tenfold.
fn noisy_traffic(rng: &mut Rng, shares: [f64; 3]) -> Vec<(&'static str, Reply, u64)> {
    let calls = rng.u64(20..200);
    let mut traffic = vec![("GET", Moved, rng.u64(..50))];
    let kinds = [("GET", Rejected("NOPERM")), ("INCR", Fails("WRONGTYPE")), ("EVALSHA", NoScript)];
    for ((name, failure), share) in kinds.into_iter().zip(shares) {
        let failures = (0..calls).filter(|_| rng.f64() < share).count() as u64;
        traffic.extend([(name, Ok, calls - failures), (name, failure, failures)]);
    }
    traffic
}

#[test]
fn a_week_of_steady_noisy_counters_is_no_finding() {
    const WEEK_MS: u64 = 7 * 24 * 3600 * 1000;
    for (seed, shares) in (0..).zip([[0.0, 0.001, 0.05], [0.002, 0.01, 0.2], [0.05, 0.5, 0.01]]) {
        let rng = &mut Rng::with_seed(seed);
        let before: Vec<_> = (0..500).flat_map(|_| noisy_traffic(rng, shares)).collect();
        let mut server = Server::after(&before);
        while server.now_ms < WEEK_MS {
            assert_eq!(
                server.run(1, &noisy_traffic(rng, shares)),
                NONE,
                "seed {seed}, at {} ms",
                server.now_ms
            );
        }
    }
}
