//! Compares the client-visible settings of the master and its successor, and copies them where needed.
//!
//! These can differ because `CONFIG SET` isn't replicated, and applications do use it. Session stores, for example, enable
//! keyspace events at startup.

use redis::RedisResult;
use segue_store::cause::StepError;

use super::{RedisSession, StorePair, links};
use crate::{effective::is_ignored, settings};

/// The settings that are copied to the successor. Limits that depend on the host's size, such as `maxmemory`, are left to the
/// operator.
const COPIED: [&str; 5] = [
    "notify-keyspace-events",
    "proto-max-bulk-len",
    "client-query-buffer-limit",
    "lua-time-limit",
    "timeout",
];
/// The eviction policy. It is compared but never copied, because changing it can delete data.
const EVICTION: &str = "maxmemory-policy";
const CLIENTS_MAX: &str = "maxclients";
/// The memory limit. A replica ignores it, but starts evicting keys or rejecting writes once it is promoted.
const MEMORY_MAX: &str = "maxmemory";

struct Difference {
    name: &'static str,
    of_master: String,
    of_successor: String,
}

/// Reads each setting in `names`, yielding `None` for those that the server doesn't have or won't return.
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

    /// Checks that the successor's `maxclients` and `maxmemory` can accommodate the master's clients and data. This runs before
    /// the sidecars open any connections to the successor on behalf of clients.
    ///
    /// # Errors
    /// Fails if one of these limits is both lower than the master's and insufficient.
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

    /// Copies the master's client-visible settings to the successor, during an upgrade or if sidecars are proxying clients.
    /// Otherwise, as in a plain `segue hand-over`, differences only cause a warning, because a rollout may be changing the
    /// settings on purpose.
    ///
    /// # Errors
    /// Fails if a value can't be copied.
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
