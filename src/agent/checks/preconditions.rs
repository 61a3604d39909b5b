//! Decides whether the cluster will still serve after a stop or a promotion. The decision itself needs no I/O.

use std::time::Duration;

use segue_api::{cause_code::CauseCode, code::Code};
use segue_config::StoreAddress;
use segue_core::PeerName;
use segue_store::{
    cause::{Cause, DriverError, StepError},
    control::{Store, WriteQuorum},
    driver::StoreStatus,
    finding::{Finding, Severity},
};
use segue_upgrade::transaction::Transaction;

/// Maximum wait for replicas that the master doesn't need. Repointing one takes up to a second, and one older than 6.2 needs another
/// second to connect and a third to acknowledge.
const FOLLOWERS_WAIT_MAX: Duration = Duration::from_secs(5);
/// Maximum time for which a rollback waits for something that it may be meant to repair. This leaves time for two attempts
/// of the `master_moved` hook.
const REPAIR_WAIT_MAX: Duration = Duration::from_secs(20);
/// How long a server or its link may be interrupted and still be expected back. By default, a master counts a replica that long.
const INTERRUPTION_MAX: Duration = Duration::from_secs(10);

/// What Segue is about to do, with what it has just observed.
pub enum Act {
    Stop(Stop),
    Promotion(Promotion),
}

#[derive(Default)]
pub struct Stop {
    pub is_rolling_back: bool,
    /// Whether the server is a master that wasn't meant to be restarted as one.
    pub is_unexpected_master: bool,
    pub is_saving: bool,
    /// For how long the server has been unable to count towards its master's quorum.
    pub interrupted_for: Duration,
    /// A manager, such as a group of Sentinels, that still directs clients to the server.
    pub outdated_manager: Option<String>,
    /// Why the manager on this host must not restart with the server.
    pub needed_manager: Option<String>,
    /// Why clients may not have learned of the master yet.
    pub misled_clients: Option<Cause>,
    pub broken_route: Option<Cause>,
    /// `None` if the server is a master that is restarted in place.
    pub master: Option<Master>,
}

/// The master of the server that is to be stopped.
pub struct Master {
    pub node: PeerName,
    /// Whether it isn't serving, although the upgrade relies on that.
    pub is_missing: bool,
    /// The numbers of replicas that receive its stream and that should, if any are meant to stay.
    pub followers: Option<(usize, usize)>,
    pub quorum: Result<Quorum, DriverError>,
}

pub struct Promotion {
    pub successor: PeerName,
    pub is_saving: bool,
    /// `None` if the successor has not reported on its interception rules.
    pub lacks_rules: Option<bool>,
    /// Why the old master could not replicate from the successor.
    pub unreachable: Option<Cause>,
    /// Why the successor would evict keys or refuse writes, unlike the old master.
    pub overflow: Option<Cause>,
    pub quorum: Result<Quorum, DriverError>,
}

/// The replicas that a master needs, and those that it would have after the act.
#[derive(Clone, Copy, Debug, Default)]
pub struct Quorum {
    needed: usize,
    staying: usize,
}

impl Quorum {
    pub const fn without(WriteQuorum { needed, good }: WriteQuorum, leaving: usize) -> Self {
        Self { needed, staying: good.saturating_sub(leaving) }
    }

    /// A successor gets as many replicas as the old master has, so only a stricter setting can make matters worse.
    pub fn of_successor(needed: usize, old_master: WriteQuorum, replicas: usize) -> Self {
        if needed <= old_master.needed { Self::default() } else { Self { needed, staying: replicas } }
    }
}

/// Queries the quorum that a successor would have in place of `own`, the driver's server.
///
/// # Errors
/// The setting of either server can't be read.
pub async fn quorum_of_successor(
    driver: &dyn Store,
    successor: &StoreAddress,
    own: &StoreStatus,
) -> Result<Quorum, DriverError> {
    let needed = driver.write_quorum(Some(successor)).await?.needed;
    if needed == 0 {
        return Ok(Quorum::default());
    }
    Ok(Quorum::of_successor(needed, driver.write_quorum(None).await?, own.followers.unwrap_or_default()))
}

/// Describes why `master` would refuse writes, or why that can't be ruled out.
pub fn shortfall(master: &PeerName, quorum: &Result<Quorum, DriverError>) -> Option<Cause> {
    let why = match quorum {
        Ok(Quorum { needed, staying }) if staying >= needed => return None,
        Ok(Quorum { needed, staying }) => format!(
            "as master, {master} would refuse writes: min-replicas-to-write is {needed}, and {staying} would remain"
        ),
        Err(error) => format!("the min-replicas-to-write of {master} can't be read: {error}"),
    };
    Some(Cause::Coded(CauseCode::MIN_REPLICAS, why))
}

/// Like [`shortfall`], for a prediction or a hand-over.
pub fn judge_quorum(
    master: &PeerName,
    quorum: &Result<Quorum, DriverError>,
    remedy: &str,
) -> Option<Finding> {
    let finding = Finding::harm(CauseCode::MIN_REPLICAS, shortfall(master, quorum)?);
    Some(match quorum {
        Ok(_) => finding.with_remedy(remedy),
        // Waiting wouldn't help.
        Err(DriverError::Failed(_)) => finding,
        Err(_) => finding.with_severity(Severity::Unknown),
    })
}

/// Returns whether an interruption has lasted so long that a restart can't make it worse, and may be its repair.
pub fn is_lasting(interrupted_for: Duration, step_time_max: Duration) -> bool {
    interrupted_for >= INTERRUPTION_MAX.min(step_time_max / 3)
}

/// Permits an act for which the step has `waited` so far, and returns the objections that have expired or were waived.
pub fn permit(act: Act, transaction: &Transaction, waited: Duration) -> Result<Vec<Cause>, StepError> {
    let mut overridden = Vec::new();
    for Objection { cause, patience } in act.objections(transaction.strategy.step_time_max) {
        let is_waived = cause.any_code().is_some_and(|code| transaction.waives(code));
        if waited < patience && !is_waived {
            return Err(StepError::NotYet(cause));
        }
        overridden.push(cause);
    }
    Ok(overridden)
}

struct Objection {
    cause: Cause,
    /// How long the step waits before it acts regardless.
    patience: Duration,
}

impl Act {
    fn objections(self, step_time_max: Duration) -> Vec<Objection> {
        let mut found = Vec::new();
        let object = |cause, patience| found.push(Objection { cause, patience });
        match self {
            Self::Stop(stop) => stop.judge(step_time_max, object),
            Self::Promotion(promotion) => promotion.judge(step_time_max, object),
        }
        found
    }
}

impl Stop {
    fn judge(self, step_time_max: Duration, mut object: impl FnMut(Cause, Duration)) {
        if let Some(master) = self.master {
            // This server may then have the only copy of the latest writes, and be about to be promoted.
            if master.is_missing {
                object(Cause::NodeSilent(master.node.clone()), Duration::MAX);
            }
            // Right after a switchover or a full sync, the other replicas may lack the latest writes.
            if let Some((streaming, expected)) = master.followers
                && streaming < expected
            {
                let why =
                    format!("only {streaming} of {expected} replicas receive the stream of {}", master.node);
                object(Cause::Family(Code::GateUnlinked, why), FOLLOWERS_WAIT_MAX.min(step_time_max / 4));
            }
            if let Some(cause) = shortfall(&master.node, &master.quorum)
                && !is_lasting(self.interrupted_for, step_time_max)
            {
                object(cause, Duration::MAX);
            }
        }
        if self.is_unexpected_master {
            object(Cause::UnagreedMaster, Duration::MAX);
        }
        if self.is_saving {
            let why = "the server has to write its data out before it can stop".to_owned();
            object(Cause::Coded(CauseCode::SAVING, why), step_time_max / 2);
        }
        if let Some(manager) = self.outdated_manager {
            object(Cause::ManagerBehind { manager }, Duration::MAX);
        }
        if let Some(why) = self.needed_manager {
            object(Cause::Family(Code::GateManager, why), Duration::MAX);
        }
        if let Some(cause) = self.broken_route {
            object(cause, Duration::MAX);
        }
        if let Some(cause) = self.misled_clients {
            let repair_wait = REPAIR_WAIT_MAX.min(step_time_max / 2);
            object(cause, if self.is_rolling_back { repair_wait } else { Duration::MAX });
        }
    }
}

impl Promotion {
    fn judge(self, step_time_max: Duration, mut object: impl FnMut(Cause, Duration)) {
        let successor = &self.successor;
        // Until a restarted server has rewritten its log, it would come back from a crash with outdated data.
        if self.is_saving {
            let why = format!("{successor} is still writing its data files");
            object(Cause::Coded(CauseCode::SAVING, why), step_time_max / 2);
        }
        if self.lacks_rules != Some(false) {
            let why = match self.lacks_rules {
                Some(_) => format!("the interception rules of {successor} are not installed"),
                None => format!(
                    "the sidecar of {successor} has not reported whether its interception rules are installed"
                ),
            };
            object(Cause::Coded(CauseCode::RULES_MISSING, why), Duration::MAX);
        }
        for cause in self.unreachable.into_iter().chain(self.overflow) {
            object(cause, Duration::MAX);
        }
        if let Some(cause) = shortfall(successor, &self.quorum) {
            object(cause, Duration::MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOREVER: Option<Duration> = Some(Duration::MAX);

    fn wait(act: Act) -> Option<Duration> {
        act.objections(Duration::from_secs(300)).iter().map(|objection| objection.patience).max()
    }

    fn stop(quorum: Result<Quorum, DriverError>, interrupted_for: Duration) -> Act {
        let master = Master { node: "n1".into(), is_missing: false, followers: None, quorum };
        Act::Stop(Stop { master: Some(master), interrupted_for, ..Stop::default() })
    }

    fn quorum(needed: usize, good: usize, leaving: usize) -> Quorum {
        Quorum::without(WriteQuorum { needed, good }, leaving)
    }

    #[test]
    fn a_replica_is_stopped_only_if_its_master_is_known_to_keep_its_quorum() {
        for harmless in [quorum(0, 0, 1), quorum(1, 2, 1)] {
            assert_eq!(wait(stop(Ok(harmless), Duration::ZERO)), None);
        }
        for harmful in [quorum(1, 0, 0), quorum(1, 1, 1), quorum(1, 2, 2)] {
            assert_eq!(wait(stop(Ok(harmful), Duration::ZERO)), FOREVER);
        }
        assert_eq!(wait(stop(Err(DriverError::NotYet("NOPERM".to_owned())), Duration::ZERO)), FOREVER);
    }

    #[test]
    fn a_needed_replica_is_restarted_once_it_is_not_expected_back() {
        let almost = INTERRUPTION_MAX.saturating_sub(Duration::from_millis(1));
        assert_eq!(wait(stop(Ok(quorum(1, 0, 0)), almost)), FOREVER);
        assert_eq!(wait(stop(Ok(quorum(1, 0, 0)), INTERRUPTION_MAX)), None);
    }

    #[test]
    fn a_successor_needs_its_rules_and_enough_replicas() {
        let promotion = |lacks_rules, needed, replicas| {
            let quorum =
                Ok(Quorum::of_successor(needed, WriteQuorum { needed: 1, good: replicas }, replicas));
            Act::Promotion(Promotion {
                successor: "n2".into(),
                is_saving: false,
                lacks_rules,
                unreachable: None,
                overflow: None,
                quorum,
            })
        };
        assert_eq!(wait(promotion(Some(false), 2, 2)), None);
        assert_eq!(wait(promotion(Some(false), 1, 0)), None, "the old master refuses writes too");
        assert_eq!(wait(promotion(Some(false), 2, 1)), FOREVER);
        assert_eq!(wait(promotion(Some(true), 0, 2)), FOREVER);
        assert_eq!(wait(promotion(None, 0, 2)), FOREVER);
    }
}
