//! Judges whether a replica can replace its master. The preflight, both kinds of switchover and `hand-over` all use [`Promotion`],
//! and differ only in their [`Occasion`].
//!
//! Settings can differ because `CONFIG SET` isn't replicated, and applications do use it. Session stores, for example, enable
//! keyspace events at startup.
//!
//! A rollback may return to the settings from before the upgrade, so it waits only for what is worse than those: lost writes, evicted
//! keys, or a user who is locked out.

use segue_api::{cause_code::CauseCode, code::Code};
use segue_config::StoreAddress;
use segue_store::{
    cause::StepError,
    driver::{ConnectOptions, DriverError},
    finding::{self, Finding, Occasion, Severity},
};

use crate::{
    connection::{Connection, StoreError, not_yet},
    files::role_file,
    info::Info,
    server::{
        acl,
        effective::{self, Effective, config_command, is_ignored},
        permissions,
    },
};

/// The settings that are copied to the successor. Limits that depend on the host's size, such as `maxmemory`, are left to the
/// operator.
pub const COPIED: [&str; 5] = [
    "notify-keyspace-events",
    "proto-max-bulk-len",
    "client-query-buffer-limit",
    "lua-time-limit",
    "timeout",
];
/// The policy is never copied, because changing it can delete data.
const EVICTION: &str = "maxmemory-policy";
const CLIENTS_MAX: &str = "maxclients";
/// The memory limit. A replica ignores it, but starts evicting keys or rejecting writes once it is promoted.
const MEMORY_MAX: &str = "maxmemory";
/// A difference in these is no choice of a rollout if the clients are carried, because they can't notice the new server.
const LIMITS: [&str; 2] = [CLIENTS_MAX, EVICTION];
/// Other settings whose difference is worth a note.
const NOTED: [&str; 2] = ["min-replicas-to-write", "appendfsync"];
const READ_ONLY: &str = "replica-read-only";
/// The prefix of a user's entry in `ignore_settings`.
const USER: &str = "user ";

/// An observation of one server.
#[derive(Clone, Debug)]
pub struct Observed {
    pub info: Info,
    pub effective: Effective,
}

impl Observed {
    pub async fn read(server: &mut Connection, options: &ConnectOptions) -> Result<Self, DriverError> {
        Self::query(server, &options.address).await.map_err(not_yet(options))
    }

    async fn query(server: &mut Connection, address: &StoreAddress) -> Result<Self, StoreError> {
        let config = config_command(server).await?;
        let info = server.info().await?;
        let mut effective = Effective::read(server, &config).await?;
        if !effective.has_config {
            let read_only = match info.get("slave_read_only") {
                Some(flag) => Some(if flag == "0" { "no" } else { "yes" }.into()),
                None => {
                    role_file::local_files(server, address).await?.and_then(|files| files.value(READ_ONLY))
                }
            };
            effective
                .settings
                .extend(read_only.map(|value| (READ_ONLY.to_owned(), value.to_ascii_lowercase())));
        }
        Ok(Self { info, effective })
    }

    fn text(&self, name: &str) -> Option<String> {
        self.effective.settings.contains_key(name).then(|| self.effective.text(name))
    }

    /// Returns `u64::MAX` if there is no limit.
    fn limit(&self, name: &str) -> u64 {
        self.text(name).and_then(|value| value.parse().ok()).filter(|limit| *limit > 0).unwrap_or(u64::MAX)
    }

    /// Judges a server that may have to give up the master role. A cluster redirects writes to a replica whatever its setting.
    pub fn judge_demotion(&self, name: &str) -> Option<Finding> {
        let is_writable = self.text(READ_ONLY)? == "no" && !self.info.is_of_cluster();
        let problem = format!("once demoted, {name} would accept writes and lose them");
        is_writable
            .then(|| about(READ_ONLY, Severity::Harm, problem).with_remedy(correction(READ_ONLY, "yes")))
    }
}

/// Checks that Segue may change the role of a server, which messages call `name`.
pub async fn judge_rights(
    options: &ConnectOptions,
    info: &Info,
    name: &str,
) -> Result<Option<Finding>, DriverError> {
    let missing = permissions::missing_to_change_roles(options, info).await.map_err(not_yet(options))?;
    if missing.is_empty() {
        return Ok(None);
    }
    let problem = format!("Segue can't change the role of {name} without {}", permissions::listed(&missing));
    // A waiver would only move the failure into the switchover.
    let finding = Finding { waiver: None, ..Finding::harm(Code::RoleUnfit, problem) };
    Ok(Some(finding.with_remedy(permissions::remedy(options, &missing))))
}

/// A master and the replica that is to replace it.
pub struct Promotion {
    pub master: Observed,
    pub successor: Observed,
    /// What messages call the successor.
    pub name: String,
    /// The entries of `ignore_settings`.
    pub ignored: Vec<String>,
    /// `None` if the upgrade's format level has no waivers.
    pub waived: Option<Vec<CauseCode>>,
}

impl Promotion {
    /// Lists what would change for clients.
    fn judge(&self) -> Vec<Finding> {
        let demotion = self.judge_demotion().filter(|finding| !is_exempt(finding, &self.ignored));
        demotion.into_iter().chain(self.judge_successor()).collect()
    }

    /// Like [`Self::judge`], for a preflight, in which the master's own node judges its demotion.
    pub fn judge_successor(&self) -> Vec<Finding> {
        let mut findings = self.judge_users();
        findings.extend(self.judge_modules());
        findings.extend(self.judge_persistence());
        findings.extend(self.judge_limits());
        findings.extend(
            NOTED.into_iter().chain(COPIED).filter_map(|setting| self.compare(setting, Severity::Note)),
        );
        if !(self.master.effective.has_config && self.successor.effective.has_config) {
            let text =
                format!("without CONFIG, most settings of {} can't be compared with the master's", self.name);
            findings.push(Finding::note(text));
        }
        findings.retain(|finding| !is_exempt(finding, &self.ignored));
        findings
    }

    /// Decides whether a switchover may take place, and returns its warnings except those of [`Self::copy_settings`].
    pub fn permit(&self, occasion: Occasion, carries_clients: bool) -> Result<Vec<String>, StepError> {
        let mut findings = self.judge();
        findings.retain(|finding| !is_about(finding, &COPIED));
        for finding in &mut findings {
            if occasion == Occasion::Rollback {
                adapt_to_rollback(finding);
            } else if carries_clients
                && finding.severity == Severity::Difference
                && is_about(finding, &LIMITS)
            {
                finding.severity = Severity::Harm;
            }
        }
        self.decide(findings, occasion)
    }

    /// Returns whether the result of [`Self::permit`] may depend on carried clients.
    pub fn has_other_limits(&self) -> bool {
        self.judge_limits().iter().any(|finding| finding.severity == Severity::Difference)
    }

    /// Gives the successor the master's settings on which clients may rely, and returns notes for the operator. A hand-over does
    /// that only for carried clients, because it may be part of a rollout that changes those settings.
    pub async fn copy_settings(
        &self,
        successor: &mut Connection,
        occasion: Occasion,
        carries_clients: bool,
    ) -> Result<Vec<String>, StepError> {
        let mut findings = Vec::new();
        for setting in COPIED.into_iter().filter(|setting| !is_ignored(setting, &self.ignored)) {
            let Some(difference) = self.compare(setting, Severity::Note) else { continue };
            let is_copied = matches!(occasion, Occasion::Step | Occasion::Rollback) || carries_clients;
            findings.push(if is_copied {
                self.copy(setting, difference, successor, occasion).await
            } else {
                difference
            });
        }
        self.decide(findings, occasion)
    }

    async fn copy(
        &self,
        setting: &str,
        difference: Finding,
        successor: &mut Connection,
        occasion: Occasion,
    ) -> Finding {
        let [wanted, actual] = [&self.master, &self.successor].map(|server| server.effective.text(setting));
        let copied = async {
            let config = config_command(successor).await?;
            effective::set(successor, &config, setting, wanted.as_bytes()).await
        };
        if let Err(error) = copied.await {
            let text = format!("{}, which refuses the change ({error})", difference.text);
            // The old release may not know a value that was set on the new one, such as a newer class of keyspace events.
            let severity = if occasion == Occasion::Rollback { Severity::Note } else { Severity::Harm };
            return Finding { text, severity, ..difference };
        }
        tracing::info!(setting, value = wanted, "a setting was copied to the successor");
        Finding::note(format!(
            "{setting} was changed from \"{actual}\" to the master's \"{wanted}\" on {}",
            self.name
        ))
    }

    fn decide(&self, findings: Vec<Finding>, occasion: Occasion) -> Result<Vec<String>, StepError> {
        let findings = findings.into_iter().map(|finding| finding.waivable_if(self.waived.is_some()));
        finding::decide(findings, occasion, |code| self.waived.iter().flatten().any(|waived| waived == code))
    }

    /// If the master's setting can't be read, its replica's is the best evidence.
    fn judge_demotion(&self) -> Option<Finding> {
        if self.master.text(READ_ONLY).is_some() {
            return self.master.judge_demotion("the master");
        }
        self.successor.judge_demotion(&format!("the master, if it is configured like {},", self.name))
    }

    fn judge_users(&self) -> Vec<Finding> {
        let (Some(wanted), Some(own)) = (&self.master.effective.users, &self.successor.effective.users)
        else {
            return Vec::new();
        };
        let judge = |(user, line): (&String, &String)| {
            let problem =
                format!("{} lacks the user {user} with {}", self.name, acl::shortfall(line, own.get(user))?);
            let remedy =
                format!("run ACL SETUSER {user} there with the rules that ACL LIST shows on the master");
            Some(about(&format!("{USER}{user}"), Severity::Difference, problem).with_remedy(remedy))
        };
        wanted.iter().filter_map(judge).collect()
    }

    /// Another release may have the same function under another name, or be meant to do without it.
    fn judge_modules(&self) -> Vec<Finding> {
        let [wanted, own] = [&self.master, &self.successor].map(|server| &server.effective.modules);
        let [master, successor] = [&self.master, &self.successor].map(|server| server.info.release());
        let is_same_release = master.zip(successor).is_none_or(|(one, other)| one.short() == other.short());
        let severity = if is_same_release { Severity::Difference } else { Severity::Note };
        let judge = |module: &String| {
            about(&format!("module {module}"), severity, format!("{} lacks the module {module}", self.name))
                .with_remedy("add its loadmodule and restart the server")
        };
        wanted.keys().filter(|module| !own.contains_key(*module)).map(judge).collect()
    }

    fn judge_persistence(&self) -> Option<Finding> {
        let appends = |server: &Observed| server.effective.text("appendonly") == "yes";
        let saves = |server: &Observed| !server.effective.text("save").is_empty();
        if appends(&self.successor) {
            None
        } else if appends(&self.master) {
            self.compare("appendonly", Severity::Difference)
        } else if saves(&self.successor) {
            None
        } else {
            self.compare("save", Severity::Difference)
        }
    }

    fn judge_limits(&self) -> Vec<Finding> {
        let Self { master, successor, name, .. } = self;
        let clients = master.info.number("connected_clients") + successor.info.number("connected_clients");
        let used = successor.info.number("used_memory");
        let memory = used.saturating_sub(successor.info.number("mem_not_counted_for_evict"));
        let mut findings = Vec::new();
        // A successor without room for the data evicts it at once, or refuses writes.
        let limits = [(CLIENTS_MAX, clients, Severity::Difference), (MEMORY_MAX, memory, Severity::Harm)];
        for (setting, needed, severity) in limits {
            let limit = successor.limit(setting);
            if limit < needed.min(master.limit(setting)) {
                let problem = format!("{setting} is {limit} on {name}, which would need {needed} as master");
                let wanted = master.text(setting).unwrap_or_else(|| needed.to_string());
                findings.push(about(setting, severity, problem).with_remedy(correction(setting, &wanted)));
            } else {
                findings.extend(self.compare(setting, Severity::Note));
            }
        }
        let evicts = successor.limit(MEMORY_MAX) < u64::MAX;
        findings.extend(self.compare(EVICTION, if evicts { Severity::Difference } else { Severity::Note }));
        findings
    }

    /// Returns a finding if both servers are known to have different values.
    fn compare(&self, setting: &str, severity: Severity) -> Option<Finding> {
        let (wanted, own) = self.master.text(setting).zip(self.successor.text(setting))?;
        let problem = format!("{setting} is \"{wanted}\" on the master, but \"{own}\" on {}", self.name);
        (wanted != own).then(|| about(setting, severity, problem).with_remedy(correction(setting, &wanted)))
    }
}

/// Creates a finding about an entry that `ignore_settings` can list.
fn about(setting: &str, severity: Severity, problem: String) -> Finding {
    let code = if setting == MEMORY_MAX { CauseCode::MEMORY } else { Code::RoleUnfit.into() };
    Finding { severity, setting: Some(setting.to_owned()), ..Finding::harm(code, problem) }
}

fn adapt_to_rollback(finding: &mut Finding) {
    if is_about(finding, &[MEMORY_MAX]) {
        finding.code = Some(CauseCode::ROLLBACK_MEMORY);
        finding.waiver.clone_from(&finding.code);
    }
    // An application that has changed to a new user or password since the upgrade began would be locked out.
    if finding.setting.as_ref().is_some_and(|entry| entry.starts_with(USER)) {
        finding.severity = Severity::Harm;
    }
}

/// Returns whether `ignore_settings` lists what a finding is about.
pub fn is_exempt(finding: &Finding, ignored: &[String]) -> bool {
    finding.setting.as_ref().is_some_and(|name| is_ignored(name, ignored))
}

fn is_about(finding: &Finding, settings: &[&str]) -> bool {
    finding.setting.as_deref().is_some_and(|setting| settings.contains(&setting))
}

fn correction(setting: &str, wanted: &str) -> String {
    let quote = if wanted.is_empty() || wanted.contains(' ') { "\"" } else { "" };
    format!("run CONFIG SET {setting} {quote}{wanted}{quote} there, and correct its config file")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn observed(fields: &str, settings: &[(&str, &str)]) -> Observed {
        let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).into())).collect();
        Observed {
            info: fields.to_owned().into(),
            effective: Effective { settings, has_config: true, ..Effective::default() },
        }
    }

    fn promotion(master: Observed, successor: Observed) -> Promotion {
        Promotion { master, successor, name: "db2".to_owned(), ignored: Vec::new(), waived: Some(Vec::new()) }
    }

    fn is_permitted(master: Observed, successor: Observed) -> bool {
        promotion(master, successor).permit(Occasion::Step, false).is_ok()
    }

    #[test]
    fn a_successor_needs_room_for_the_clients_of_both_unless_it_has_the_masters_limit() {
        let with = |clients: u32, limit: &str| {
            observed(&format!("connected_clients:{clients}"), &[(CLIENTS_MAX, limit)])
        };
        assert!(is_permitted(with(25, "100"), with(5, "30")));
        assert!(!is_permitted(with(25, "100"), with(6, "30")));
        assert!(is_permitted(with(25, "30"), with(6, "30")));
    }

    #[test]
    fn no_hand_over_promotes_a_server_that_has_less_room_than_the_data_needs() {
        let with = |limit| observed("used_memory:35", &[(MEMORY_MAX, limit)]);
        assert!(promotion(with("500"), with("20")).permit(Occasion::HandOver, false).is_err());
        assert!(promotion(with("500"), with("35")).permit(Occasion::HandOver, false).is_ok());
    }

    #[test]
    fn only_a_server_outside_a_cluster_is_writable_as_a_replica() {
        let writable = |fields| observed(fields, &[(READ_ONLY, "no")]);
        assert!(!is_permitted(writable(""), observed("", &[])));
        assert!(is_permitted(writable("cluster_enabled:1"), observed("", &[])));
        assert!(is_permitted(observed("", &[(READ_ONLY, "yes")]), writable("")));
        assert!(!is_permitted(observed("", &[]), writable("")), "the master's setting is unknown");
    }

    #[test]
    fn a_missing_module_stops_a_switchover_only_within_a_release() {
        let mut master = observed("redis_version:8.0.6", &[]);
        master.effective.modules.insert("search".to_owned(), Vec::new());
        assert!(!is_permitted(master.clone(), observed("redis_version:8.0.1", &[])));
        assert!(is_permitted(master, observed("redis_version:7.0.15", &[])));
    }

    #[test]
    fn a_rollback_only_warns_of_settings_that_it_returns_to() {
        for (setting, new, old) in [
            ("save", "3600 1", ""),
            ("appendonly", "yes", "no"),
            (EVICTION, "allkeys-lru", "noeviction"),
            (CLIENTS_MAX, "100", "10"),
        ] {
            let with = |value| observed("connected_clients:8", &[(setting, value), (MEMORY_MAX, "500")]);
            let promotion = promotion(with(new), with(old));
            assert!(promotion.permit(Occasion::Step, true).is_err(), "{setting}");
            let warnings = promotion.permit(Occasion::Rollback, true).unwrap();
            assert!(matches!(&*warnings, [warning] if warning.starts_with(setting)), "{warnings:?}");
        }
    }

    #[test]
    fn a_rollback_waits_for_harm_and_offers_only_what_its_format_level_has() {
        let with_limit = |limit| observed("used_memory:35", &[(MEMORY_MAX, limit)]);
        let with_users = |users: &[&str]| {
            let mut server = observed("", &[]);
            let lines =
                users.iter().map(|name| ((*name).to_owned(), format!("user {name} on nopass ~* +@all")));
            server.effective.users = Some(lines.collect());
            server
        };
        for (master, successor, waiver, entry) in [
            (with_limit("500"), with_limit("20"), "rollback-memory", MEMORY_MAX),
            (with_users(&["app"]), with_users(&[]), "role-unfit", "user app"),
            (observed("", &[(READ_ONLY, "no")]), observed("", &[]), "role-unfit", READ_ONLY),
        ] {
            let mut promotion = promotion(master, successor);
            let refusal =
                |promotion: &Promotion| promotion.permit(Occasion::Rollback, false).unwrap_err().to_string();
            assert!(refusal(&promotion).contains(&format!("segue upgrade waive {waiver}")), "{entry}");
            promotion.waived = None;
            let refusal = refusal(&promotion);
            assert!(
                !refusal.contains("waive") && refusal.contains(&format!("add \"{entry}\" to")),
                "{refusal}"
            );
            promotion.ignored = vec![entry.to_owned()];
            assert!(promotion.permit(Occasion::Rollback, false).is_ok(), "{entry}");
        }
    }

    prop_compose! {
        fn any_server()(used in 0..3u8, clients in 0..3u8, has_user: bool, values in prop::array::uniform7(0..3usize)) -> Observed {
            let choices = [
                (READ_ONLY, ["yes", "yes", "no"]),
                (CLIENTS_MAX, ["1", "3", "9"]),
                (MEMORY_MAX, ["0", "1", "9"]),
                (EVICTION, ["noeviction", "allkeys-lru", "volatile-ttl"]),
                ("timeout", ["0", "30", "60"]),
                ("appendonly", ["no", "no", "yes"]),
                ("save", ["", "60 1", "3600 1"]),
            ];
            let settings: Vec<_> = choices.iter().zip(values).map(|((name, all), at)| (*name, all[at])).collect();
            let mut server = observed(&format!("used_memory:{used}\nconnected_clients:{clients}"), &settings);
            let user = has_user.then(|| ("app".to_owned(), "user app on nopass ~* +@all".to_owned()));
            server.effective.users = Some(user.into_iter().collect());
            server
        }
    }

    proptest! {
        #[test]
        fn whatever_makes_a_switchover_wait_fails_the_preflight(master in any_server(), successor in any_server(), carries: bool) {
            let promotion = promotion(master, successor);
            let passes = promotion.decide(promotion.judge(), Occasion::Preflight).is_ok();
            prop_assert_eq!(promotion.permit(Occasion::Step, carries).is_ok(), passes);
            prop_assert!(promotion.permit(Occasion::HandOver, carries).is_ok() || !passes);
            prop_assert!(promotion.permit(Occasion::Rollback, carries).is_ok() || !passes);
            prop_assert!(promotion.permit(Occasion::PreStop, carries).is_ok());
        }

        #[test]
        fn either_kind_of_waiver_leads_on(master in any_server(), successor in any_server()) {
            let mut promotion = promotion(master, successor);
            let findings = promotion.judge();
            promotion.ignored = findings.iter().filter_map(|finding| finding.setting.clone()).collect();
            prop_assert_eq!(promotion.judge(), []);
            promotion.ignored.clear();
            promotion.waived = Some(findings.iter().flat_map(|finding| &finding.waiver).cloned().collect());
            prop_assert!(promotion.permit(Occasion::Step, true).is_ok());
        }
    }
}
