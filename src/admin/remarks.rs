//! Adds notes, such as the expected downtime, to the upgrade plan and report. They are kept outside the plan and report types,
//! because adding fields to those would break the public Rust API.

use segue_api::remarks::{Remarked, Remarks};
use segue_core::Release;
use segue_store::control::ManagerProcess;
use segue_upgrade::transaction::Transaction;

/// Annotates a plan with the expected downtime and with the managers (such as Sentinels) that the upgrade won't cover.
pub fn on_plan<T>(plan: T, transaction: &Transaction, managers: &[ManagerProcess]) -> Remarked<T> {
    let restarted = transaction.strategy.master_restart.and(transaction.topology.master());
    let downtime_ms = restarted.and_then(|master| transaction.options()?.absences_ms.get(master).copied());
    let is_left = |manager: &&ManagerProcess| !manager.is_beside_server && !runs(manager, &transaction.to);
    let note = |manager: &ManagerProcess| {
        format!(
            "{} has a host without a server, and remains on {} unless that host is a --witness of segue deploy; finalize then \
             upgrades it",
            manager.name,
            manager.version.as_deref().unwrap_or("its release")
        )
    };
    let notes = managers.iter().filter(is_left).map(note).collect();
    Remarked {
        main: plan,
        remarks: Remarks { restarts_master: restarted.is_some(), downtime_ms, notes, ..Remarks::default() },
    }
}

/// Annotates a report with the managers (such as Sentinels) that are not running the target release.
pub fn on_report<T>(report: T, to: Option<&Release>, managers: &[ManagerProcess]) -> Remarked<T> {
    let is_left = |manager: &&ManagerProcess| to.is_some_and(|to| !runs(manager, to));
    let note = |manager: &ManagerProcess| match &manager.version {
        Some(version) => format!("{} remains on {version}", manager.name),
        None => format!("{} has not reported its release", manager.name),
    };
    let notes = managers.iter().filter(is_left).map(note).collect();
    Remarked { main: report, remarks: Remarks { notes, ..Remarks::default() } }
}

fn runs(manager: &ManagerProcess, release: &Release) -> bool {
    let own = manager.version.as_ref().and_then(|version| version.parse::<Release>().ok());
    own.is_some_and(|own| own.belongs_to(release))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_lists_each_manager_that_was_not_seen_on_the_new_release() {
        let manager = |name: &str, version: Option<&str>| ManagerProcess {
            name: name.to_owned(),
            version: version.map(str::to_owned),
            is_beside_server: true,
        };
        let managers =
            [manager("a", Some("redis-8.0.2")), manager("b", Some("redis-7.0.15")), manager("c", None)];
        let notes = on_report((), "redis-8.0".parse().ok().as_ref(), &managers).remarks.notes;
        assert_eq!(notes, ["b remains on redis-7.0.15", "c has not reported its release"]);
    }
}
