//! The tests that `cargo verify` runs: all of them, or those of one area. An area is named after the part of the
//! project that was changed.

use std::fmt::Write;

/// A call of `cargo test`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TestRun {
    /// Options that select packages and targets. Without any, cargo runs all tests that need no stores.
    pub targets: &'static str,
    /// Parts of the names of the tests. Without any, all tests of the targets run.
    pub names: &'static [&'static str],
}

/// Tests that need neither stores nor root.
pub const QUICK: TestRun = TestRun { targets: "", names: &[] };
/// Comparison with the official tools of Kaitai, which needs Node.js, npm and pip.
pub const KAITAI: TestRun = TestRun { targets: "--test kaitai", names: &[] };
/// Tests with real stores.
pub const STORES: TestRun =
    TestRun { targets: "--test matrix --test load --test compare --test stores", names: &[] };
/// Tests with real stores on hosts in network namespaces.
pub const NETNS: TestRun = TestRun { targets: "--test netns", names: &[] };
/// The upgrades of `cargo verify --soak`.
pub const SOAK: TestRun = TestRun::netns(&["upgrade::faults::soak::"]);

impl TestRun {
    const fn quick(targets: &'static str, names: &'static [&'static str]) -> Self {
        Self { targets, names }
    }

    const fn matrix(names: &'static [&'static str]) -> Self {
        Self { targets: "--test matrix", names }
    }

    const fn netns(names: &'static [&'static str]) -> Self {
        Self { targets: NETNS.targets, names }
    }

    /// Returns whether the tests with real stores and this part in their names run.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.targets.contains("--test matrix") && (self.names.is_empty() || self.names.contains(&name))
    }

    /// Tells whether the tests need network namespaces, and so root.
    #[must_use]
    pub fn needs_netns(&self) -> bool {
        self.targets == NETNS.targets
    }
}

/// The tests for one kind of change.
#[derive(Debug)]
pub struct Area {
    pub name: &'static str,
    /// The changed code for which this area is meant.
    pub covers: &'static str,
    pub runs: &'static [TestRun],
}

/// All areas. Every module of `tests/matrix` and `tests/netns` belongs to at least one.
pub const AREAS: &[Area] = &[
    Area {
        name: "translate",
        covers: "translators/: snapshots, commands, losses",
        runs: &[
            TestRun::quick("-p segue-core -p segue-passthrough -p segue-redis -p segue-described", &[]),
            KAITAI,
            TestRun::quick(
                "--test direct",
                &["convert::", "described::", "generated_tables::", "protocol_cli::"],
            ),
            TestRun::matrix(&[
                "aof::",
                "backups::",
                "capabilities::",
                "chains::",
                "convert::",
                "documents::",
                "dual_channel::",
                "feeds::",
                "forms::",
                "large::",
                "losses::",
                "negotiation::",
                "pairs::",
                "referee::",
                "renamed::",
                "restricted::",
                "wait_command::",
                "zookeeper::",
            ]),
            TestRun::netns(&["moosefs::"]),
        ],
    },
    Area {
        name: "relay",
        covers: "src/relay: links, limits, reloads, restarts",
        runs: &[
            TestRun::quick(
                "--lib --test direct",
                &["relay::", "copy::", "limits::", "reload::", "restart::"],
            ),
            TestRun::matrix(&[
                "check::",
                "crashes::",
                "disconnects::",
                "link_table::",
                "links::",
                "master_link::",
                "readme::",
                "refusals::",
                "reload::",
                "restart::",
                "resync::",
                "secrets::",
                "tap::",
                "temporary::",
                "toggles::",
                "unknown_releases::",
            ]),
        ],
    },
    Area {
        name: "upgrade",
        covers: "src/upgrade, src/agent, src/store: steps, switchovers, rollback",
        runs: &[
            TestRun::quick("--lib --test sim", &["upgrade::", "agent::", "stores::", "every_seed"]),
            TestRun::matrix(&[
                "handover::",
                "init::",
                "rehearse::",
                "switchover::",
                "upgrade::",
                "upgrade_pin::",
            ]),
            TestRun::netns(&["kubernetes::", "packages::", "upgrade::", "sentinel::"]),
        ],
    },
    Area {
        name: "mesh",
        covers: "src/consensus: agreement by raft or etcd",
        runs: &[
            TestRun::quick("--lib --test direct", &["consensus::", "mesh::"]),
            TestRun::matrix(&["etcd::"]),
        ],
    },
    Area {
        name: "metrics",
        covers: "metrics, config/prometheus*, config/grafana*: alerts, the dashboard",
        runs: &[
            TestRun::quick("--lib --test direct", &["metrics", "config_files::"]),
            TestRun::matrix(&["monitoring::"]),
        ],
    },
    Area {
        name: "intercept",
        covers: "src/intercept, src/base/net: nftables, original addresses",
        runs: &[
            TestRun::quick("--lib", &["intercept::", "net::"]),
            TestRun::netns(&[
                "dual_channel::",
                "etcd::",
                "failure::",
                "firewall::",
                "links::",
                "own::",
                "rules::",
                "strangers::",
                "takeover::",
                "tls::",
            ]),
        ],
    },
    Area {
        name: "tls",
        covers: "src/base/tls: certificates, handshakes",
        runs: &[TestRun::quick("--lib", &["tls::"]), TestRun::matrix(&["tls::"]), TestRun::netns(&["tls::"])],
    },
    Area {
        name: "cluster",
        covers: "Redis Cluster: bus, slots, elections",
        runs: &[
            TestRun::quick("-p segue-redis --lib --test bus", &[]),
            TestRun::matrix(&["bus::", "elections::", "migrate::", "slots::"]),
            TestRun::netns(&["cluster::"]),
        ],
    },
    Area {
        name: "page",
        covers: "src/admin/page: the status page, in a browser",
        runs: &[TestRun::quick("--lib", &["admin::page::"]), TestRun::matrix(&["page::"])],
    },
    Area {
        name: "lab",
        covers: "bench/, src/families/redis/full-compare/: fetching stores, load, comparison, the demo",
        runs: &[
            TestRun::quick("-p segue-bench -p segue-compare", &[]),
            TestRun { targets: "--test load --test compare --test stores", names: &[] },
            TestRun::matrix(&["demo::"]),
        ],
    },
];

/// Finds an area by its name.
#[must_use]
pub fn area(name: &str) -> Option<&'static Area> {
    AREAS.iter().find(|area| area.name == name)
}

/// Returns a list of the areas, one in each line, for `--help`.
#[must_use]
pub fn table() -> String {
    let mut table = "Areas:\n".to_owned();
    for Area { name, covers, .. } in AREAS {
        let _ = writeln!(table, "  {name:10} {covers}");
    }
    table
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fs, path::Path};

    use super::*;
    use crate::workspace;

    /// Returns the modules of a test target that have tests.
    fn modules(target: &str) -> BTreeSet<String> {
        let has_tests = |path: &Path| -> bool {
            let mut files = vec![path.to_owned()];
            while let Some(file) = files.pop() {
                if file.is_dir() {
                    files.extend(fs::read_dir(&file).unwrap().map(|entry| entry.unwrap().path()));
                } else if fs::read_to_string(&file).unwrap().contains("#[test]") {
                    return true;
                }
            }
            false
        };
        let entries = fs::read_dir(workspace().join("tests").join(target)).unwrap();
        let paths = entries.map(|entry| entry.unwrap().path()).filter(|path| has_tests(path));
        paths.map(|path| path.file_stem().unwrap().to_str().unwrap().to_owned()).collect()
    }

    #[test]
    fn every_module_of_the_long_tests_belongs_to_an_area() {
        for target in ["matrix", "netns"] {
            let runs = AREAS.iter().flat_map(|area| area.runs);
            let names = runs.filter(|run| run.targets.contains(target)).flat_map(|run| run.names);
            let listed: BTreeSet<String> = names.map(|name| name.trim_end_matches("::").to_owned()).collect();
            let modules = modules(target);
            let missing: Vec<_> =
                modules.iter().filter(|module| !listed.iter().any(|name| module.ends_with(name))).collect();
            let unknown: Vec<_> = listed.difference(&modules).collect();
            assert!(
                missing.is_empty() && unknown.is_empty(),
                "fix AREAS in tests/lab/test_areas.rs: modules of tests/{target} without an area {missing:?}, names without \
                 a module {unknown:?}"
            );
        }
    }

    #[test]
    fn area_names_are_unique() {
        let names: BTreeSet<_> = AREAS.iter().map(|area| area.name).collect();
        assert_eq!(names.len(), AREAS.len());
        assert!(AREAS.iter().all(|known| area(known.name).is_some_and(|found| found.covers == known.covers)));
    }
}
