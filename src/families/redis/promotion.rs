//! Judges whether a replica's settings let it replace its master. The preflight, both kinds of switchover and `hand-over` all use
//! [`judge`], and differ only in their [`Occasion`].
//!
//! Settings can differ because `CONFIG SET` isn't replicated, and applications do use it. Session stores, for example, enable
//! keyspace events at startup.

use segue_store::upkeep::{Obstacle, Settings};

use crate::{
    connection::{Connection, StoreError},
    effective::{self, is_ignored, read_settings},
    info::Info,
};

/// The settings that are copied to the successor. Limits that depend on the host's size, such as `maxmemory`, are left to the
/// operator.
const COPIED: [&str; 5] = [
    "notify-keyspace-events",
    "proto-max-bulk-len",
    "client-query-buffer-limit",
    "lua-time-limit",
    "timeout",
];
const EVICTION: &str = "maxmemory-policy";
const CLIENTS_MAX: &str = "maxclients";
/// The memory limit. A replica ignores it, but starts evicting keys or rejecting writes once it is promoted.
const MEMORY_MAX: &str = "maxmemory";
const READ_ONLY: &str = "replica-read-only";

/// An observation of one server. Without `CONFIG`, it has only the settings that `INFO` shows.
#[derive(Debug)]
pub struct Observed {
    pub info: Info,
    pub settings: Settings,
}

impl Observed {
    pub async fn read(server: &mut Connection) -> Result<Self, StoreError> {
        Ok(Self { info: server.info().await?, settings: read_settings(server, b"CONFIG").await?.0 })
    }

    fn text(&self, name: &str) -> Option<String> {
        self.settings.get(name).map(|value| String::from_utf8_lossy(value).into_owned())
    }

    /// Returns `u64::MAX` if there is no limit.
    fn limit(&self, name: &str) -> u64 {
        self.text(name).and_then(|value| value.parse().ok()).filter(|limit| *limit > 0).unwrap_or(u64::MAX)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The old master would accept writes after its demotion.
    Writable,
    /// A limit of the successor is lower than the master's, and too low.
    Room,
    /// The successor would evict other keys. The policy is never copied, because changing it can delete data.
    Eviction,
    /// A setting on which clients may rely differs, and can be copied.
    Copyable,
    /// A setting differs without any effect yet.
    Harmless,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub kind: Kind,
    /// The setting, which `ignore_settings` can list.
    pub setting: &'static str,
    server: String,
    /// The value that it has on that server.
    actual: String,
    /// The value that it should have.
    wanted: String,
    pub problem: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    Preflight,
    /// A switchover in an upgrade, or a hand-over whose clients are carried and so can't notice the new server.
    Seamless,
    /// Any other hand-over. It may be part of a rollout that changes the settings on purpose.
    HandOver,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    /// The preflight fails, and a switchover waits.
    Refuse,
    Copy,
    Warn,
}

impl Finding {
    pub const fn response(&self, occasion: Occasion) -> Response {
        match (self.kind, occasion) {
            (Kind::Writable, _) | (Kind::Room | Kind::Eviction, Occasion::Preflight | Occasion::Seamless) => {
                Response::Refuse
            }
            (Kind::Copyable, Occasion::Seamless) => Response::Copy,
            _ => Response::Warn,
        }
    }

    /// Describes the finding with its remedy, for an upgrade.
    pub fn obstacle(&self) -> Obstacle {
        let remedy =
            format!("{}, or add \"{}\" to ignore_settings in [upgrade]", self.correction(), self.setting);
        Obstacle { problem: self.problem.clone(), remedy }
    }

    fn correction(&self) -> String {
        let wanted = if self.wanted.is_empty() { "\"\"" } else { &self.wanted };
        format!("run CONFIG SET {} {wanted} there", self.setting)
    }

    /// Acts on the finding before a switchover, and returns a note for the operator.
    ///
    /// # Errors
    /// Why the switchover has to wait.
    pub async fn settle(&self, occasion: Occasion, successor: &mut Connection) -> Result<String, String> {
        let Self { setting, server, actual, wanted, problem, .. } = self;
        match self.response(occasion) {
            Response::Warn => Ok(problem.clone()),
            Response::Refuse if occasion == Occasion::HandOver => {
                Err(format!("{problem}: {}, or accept that with SEGUE_LOSS=degrade", self.correction()))
            }
            Response::Refuse => Err(format!("{problem}: {}", self.correction())),
            Response::Copy => match effective::set(successor, b"CONFIG", setting, wanted.as_bytes()).await {
                Ok(()) => {
                    tracing::info!(setting, value = wanted, "a setting was copied to the successor");
                    Ok(format!(
                        "{setting} was changed from \"{actual}\" to the master's \"{wanted}\" on {server}"
                    ))
                }
                Err(error) => {
                    Err(format!("{problem}, which refuses the change ({error}): {}", self.correction()))
                }
            },
        }
    }
}

/// Lists what would change for clients if `successor`, which is called `name`, replaced `master`. Whatever can stop a switchover
/// comes first, so that nothing is copied for one that doesn't take place.
pub fn judge(master: &Observed, successor: &Observed, name: &str, ignored: &[String]) -> Vec<Finding> {
    let mut findings = Vec::from_iter(writable(master, "the master"));
    let clients = master.info.number("connected_clients") + successor.info.number("connected_clients");
    let memory = successor
        .info
        .number("used_memory")
        .saturating_sub(successor.info.number("mem_not_counted_for_evict"));
    for (setting, needed) in [(CLIENTS_MAX, clients), (MEMORY_MAX, memory)] {
        let limit = successor.limit(setting);
        if limit < needed.min(master.limit(setting)) {
            let problem = format!("{setting} is {limit} on {name}, which would need {needed} as master");
            let wanted = master.text(setting).unwrap_or_else(|| needed.to_string());
            let (server, actual) = (name.to_owned(), limit.to_string());
            findings.push(Finding { kind: Kind::Room, setting, server, actual, wanted, problem });
        }
    }
    let evicts = successor.limit(MEMORY_MAX) < u64::MAX;
    let policy = (EVICTION, if evicts { Kind::Eviction } else { Kind::Harmless });
    for (setting, kind) in [policy].into_iter().chain(COPIED.map(|setting| (setting, Kind::Copyable))) {
        if let (Some(wanted), Some(own)) = (master.text(setting), successor.text(setting))
            && wanted != own
        {
            let problem = format!("{setting} is \"{wanted}\" on the master, but \"{own}\" on {name}");
            findings.push(Finding { kind, setting, server: name.to_owned(), actual: own, wanted, problem });
        }
    }
    findings.retain(|finding| !is_ignored(finding.setting, ignored));
    findings
}

/// Judges a server that may have to give up the master role. A cluster redirects writes to a replica whatever its setting.
pub fn writable(server: &Observed, name: &str) -> Option<Finding> {
    let is_writable = server.text(READ_ONLY).as_deref() == Some("no") && !server.info.is_of_cluster();
    is_writable.then(|| Finding {
        kind: Kind::Writable,
        setting: READ_ONLY,
        server: name.to_owned(),
        actual: "no".to_owned(),
        wanted: "yes".to_owned(),
        problem: format!("once demoted, {name} would accept writes and lose them"),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn observed(fields: &str, settings: &[(&str, &str)]) -> Observed {
        let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).into())).collect();
        Observed { info: fields.to_owned().into(), settings }
    }

    fn kinds(master: &Observed, successor: &Observed) -> Vec<Kind> {
        judge(master, successor, "db2", &[]).iter().map(|finding| finding.kind).collect()
    }

    #[test]
    fn a_successor_needs_room_for_the_clients_of_both_unless_it_has_the_masters_limit() {
        let with = |clients: u32, limit: &str| {
            observed(&format!("connected_clients:{clients}"), &[(CLIENTS_MAX, limit)])
        };
        assert_eq!(kinds(&with(25, "100"), &with(5, "30")), []);
        assert_eq!(kinds(&with(25, "100"), &with(6, "30")), [Kind::Room]);
        assert_eq!(kinds(&with(25, "30"), &with(6, "30")), []);
    }

    #[test]
    fn only_a_server_outside_a_cluster_is_writable_as_a_replica() {
        let successor = observed("", &[]);
        assert_eq!(kinds(&observed("", &[(READ_ONLY, "no")]), &successor), [Kind::Writable]);
        assert_eq!(kinds(&observed("cluster_enabled:1", &[(READ_ONLY, "no")]), &successor), []);
    }

    prop_compose! {
        fn any_server()(used in 0..3u8, clients in 0..3u8, values in prop::array::uniform5(0..3usize)) -> Observed {
            let choices = [
                (READ_ONLY, ["yes", "yes", "no"]),
                (CLIENTS_MAX, ["1", "3", "9"]),
                (MEMORY_MAX, ["0", "1", "9"]),
                (EVICTION, ["noeviction", "allkeys-lru", "volatile-ttl"]),
                ("timeout", ["0", "30", "60"]),
            ];
            let settings: Vec<_> = choices.iter().zip(values).map(|((name, all), at)| (*name, all[at])).collect();
            observed(&format!("used_memory:{used}\nconnected_clients:{clients}"), &settings)
        }
    }

    proptest! {
        #[test]
        fn whatever_makes_a_switchover_wait_fails_the_preflight(master in any_server(), successor in any_server()) {
            for finding in judge(&master, &successor, "db2", &[]) {
                let waits = [Occasion::Seamless, Occasion::HandOver].map(|occasion| finding.response(occasion));
                prop_assert_eq!(waits.contains(&Response::Refuse), finding.response(Occasion::Preflight) == Response::Refuse);
                let exempt = judge(&master, &successor, "db2", &[finding.setting.to_owned()]);
                prop_assert!(!exempt.contains(&finding), "its remedy has no effect");
            }
        }
    }
}
