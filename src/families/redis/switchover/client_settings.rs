//! Settings that clients would notice if the successor had other values than the master.
//!
//! `CONFIG SET` reaches one server, and applications use it: session stores turn keyspace events on when they start.

use redis::RedisResult;
use segue_store::cause::StepError;

use super::{RedisSession, StorePair, links};
use crate::{effective::is_ignored, settings};

/// Settings that are copied. Limits that depend on a host's size, such as `maxmemory`, are the operator's choice.
const COPIED: [&str; 5] = [
    "notify-keyspace-events",
    "proto-max-bulk-len",
    "client-query-buffer-limit",
    "lua-time-limit",
    "timeout",
];
/// Never copied, because another policy can delete data.
const EVICTION: &str = "maxmemory-policy";
const CLIENTS_MAX: &str = "maxclients";
/// A replica ignores this limit. Once promoted, it evicts keys or refuses writes.
const MEMORY_MAX: &str = "maxmemory";

struct Difference {
    name: &'static str,
    of_master: String,
    of_successor: String,
}

/// Returns a value for each name, or `None` where the server doesn't know the setting or refuses to show it.
async fn read(server: &mut RedisSession<'_>, names: &[&str]) -> Vec<Option<String>> {
    let mut queries = redis::pipe();
    for name in names {
        queries.cmd("CONFIG").arg("GET").arg(name);
    }
    let answers: Vec<RedisResult<Vec<String>>> =
        server.connection.ask_all(queries.ignore_errors()).await.unwrap_or_default();
    answers.into_iter().map(|answer| answer.ok()?.into_iter().nth(1)).collect()
}

impl StorePair<'_> {
    async fn differences(&mut self, names: &[&'static str]) -> Vec<Difference> {
        let (of_master, of_successor) =
            tokio::join!(read(&mut self.own, names), read(&mut self.secondary, names));
        if [&of_master, &of_successor].iter().any(|values| values.iter().all(Option::is_none)) {
            tracing::info!(
                "the settings of the master and its successor aren't compared, because CONFIG GET fails"
            );
        }
        let mut differences = Vec::new();
        let ignored = self.control.ignored_settings();
        for ((name, of_master), of_successor) in names.iter().zip(of_master).zip(of_successor) {
            if let (Some(of_master), Some(of_successor)) = (of_master, of_successor)
                && of_master != of_successor
                && !is_ignored(name, &ignored)
            {
                differences.push(Difference { name, of_master, of_successor });
            }
        }
        differences
    }

    /// Checks that the successor has room for the master's clients and data, before anything connects to it for them.
    ///
    /// # Errors
    /// One of its limits is lower than the master's, and too low.
    pub(super) async fn check_room(&mut self) -> Result<(), StepError> {
        for Difference { name, of_master, of_successor } in self.differences(&[CLIENTS_MAX, MEMORY_MAX]).await
        {
            let (own, secondary) = self.read_both().await?;
            let needed = match name {
                CLIENTS_MAX => own.number("connected_clients") + secondary.number("connected_clients"),
                _ => secondary
                    .number("used_memory")
                    .saturating_sub(secondary.number("mem_not_counted_for_evict")),
            };
            let limit = |value: &str| value.parse().ok().filter(|limit| *limit > 0).unwrap_or(u64::MAX);
            if limit(&of_successor) >= needed.min(limit(&of_master)) {
                continue;
            }
            let shortage = format!(
                "{name} is {of_successor} on {}, which would need {needed} as master",
                self.switchover.to
            );
            if self.control.agreement().is_some() || links::are_listening(&mut self.own.connection).await {
                return Err(StepError::not_yet(format!("{shortage}: raise it with CONFIG SET")));
            }
            self.notes.push(shortage);
        }
        Ok(())
    }

    /// Gives the successor the master's values, in an upgrade and wherever links carry clients. A hand-over by itself only warns,
    /// because it may be part of a rollout that changes them on purpose.
    ///
    /// # Errors
    /// A value can't be copied.
    pub(super) async fn align_settings(&mut self) -> Result<(), StepError> {
        let must_match = self.control.agreement().is_some() || self.links.connections() > Some(0);
        // The policy comes first, so that nothing is copied for a switchover that it stops.
        let names: Vec<_> = [EVICTION].into_iter().chain(COPIED).collect();
        for Difference { name, of_master, of_successor } in self.differences(&names).await {
            let successor = &self.switchover.to;
            let difference =
                format!("{name} is \"{of_master}\" on the master, but \"{of_successor}\" on {successor}");
            let has_no_limit =
                name == EVICTION && read(&mut self.secondary, &["maxmemory"]).await == [Some("0".to_owned())];
            if !must_match || has_no_limit {
                self.notes.push(difference);
                continue;
            }
            let remedy = "give both the same value with CONFIG SET";
            if name == EVICTION {
                return Err(StepError::not_yet(format!("{difference}: {remedy}")));
            }
            if let Err(error) = self.secondary.connection.ask::<()>(&settings::set(name, &of_master)).await {
                return Err(StepError::not_yet(format!(
                    "{difference}, which refuses the change ({error}): {remedy}"
                )));
            }
            tracing::info!(name, value = of_master, was = of_successor, %successor, "a setting was copied to the successor");
            self.notes.push(format!(
                "{name} was changed from \"{of_successor}\" to the master's \"{of_master}\" on {successor}"
            ));
        }
        Ok(())
    }
}
