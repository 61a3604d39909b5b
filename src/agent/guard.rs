//! Decides, without any I/O, whether the cluster will still serve once a server is stopped.

use std::time::Duration;

use segue_api::{cause_code::CauseCode, code::Code};
use segue_core::PeerName;
use segue_store::{
    cause::{Cause, DriverError},
    control::WriteQuorum,
};

/// Maximum wait for replicas that the master doesn't need. Repointing one takes up to a second, and one older than 6.2 needs another
/// second to connect and a third to acknowledge.
const FOLLOWERS_WAIT_MAX: Duration = Duration::from_secs(5);
/// Maximum time for which a rollback waits for something that it may be meant to repair. This leaves time for two attempts
/// of the `master_moved` hook.
const REPAIR_WAIT_MAX: Duration = Duration::from_secs(20);

/// What was observed just before a stop.
#[derive(Default)]
pub(crate) struct Observation {
    pub is_rolling_back: bool,
    /// Whether the server is a master that wasn't meant to be restarted as one.
    pub is_unexpected_master: bool,
    pub is_saving: bool,
    /// A manager, such as a group of Sentinels, that still directs clients to the server.
    pub outdated_manager: Option<String>,
    /// Why the manager on this host must not restart with the server.
    pub needed_manager: Option<String>,
    /// Why clients may not have learned of the master yet.
    pub misled_clients: Option<Cause>,
    /// `None` if the server is a master that is restarted in place.
    pub master: Option<Master>,
}

/// The master of the server that is to be stopped.
pub(crate) struct Master {
    pub node: PeerName,
    /// Whether it isn't serving, although the upgrade relies on that.
    pub is_missing: bool,
    /// The numbers of replicas that receive its stream and that should, if any are meant to stay.
    pub followers: Option<(usize, usize)>,
    pub quorum: Result<Quorum, DriverError>,
}

/// A master's need for replicas while some of them restart.
#[derive(Clone, Copy, Debug, Default)]
pub struct Quorum {
    needed: usize,
    staying: usize,
}

impl Quorum {
    #[must_use]
    pub const fn without(WriteQuorum { needed, good }: WriteQuorum, leaving: usize) -> Self {
        Self { needed, staying: good.saturating_sub(leaving) }
    }
}

/// Describes why `master` would refuse writes, or why that can't be ruled out.
#[must_use]
pub fn shortfall(master: &PeerName, quorum: &Result<Quorum, DriverError>) -> Option<String> {
    match quorum {
        Ok(Quorum { needed, staying }) if staying >= needed => None,
        Ok(Quorum { needed, staying }) => Some(format!(
            "as master, {master} would refuse writes while a replica restarts: min-replicas-to-write is {needed}, and {staying} would remain"
        )),
        Err(error) => Some(format!("the min-replicas-to-write of {master} can't be read: {error}")),
    }
}

/// A reason not to stop the server.
#[derive(Debug)]
pub(crate) struct Objection {
    pub cause: Cause,
    /// How long the step waits before it stops the server regardless.
    pub patience: Duration,
}

pub(crate) fn objections(seen: Observation, step_time_max: Duration) -> Vec<Objection> {
    let mut found = Vec::new();
    let mut object = |cause, patience| found.push(Objection { cause, patience });
    let repair_wait = REPAIR_WAIT_MAX.min(step_time_max / 2);

    if let Some(master) = seen.master {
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
        if let Some(why) = shortfall(&master.node, &master.quorum) {
            object(Cause::Coded(CauseCode::MIN_REPLICAS, why), Duration::MAX);
        }
    }
    if seen.is_unexpected_master {
        object(Cause::UnagreedMaster, Duration::MAX);
    }
    if seen.is_saving {
        object(
            Cause::Coded(
                CauseCode::SAVING,
                "the server has to write its data out before it can stop".to_owned(),
            ),
            step_time_max / 2,
        );
    }
    if let Some(manager) = seen.outdated_manager {
        object(Cause::ManagerBehind { manager }, Duration::MAX);
    }
    if let Some(why) = seen.needed_manager {
        object(Cause::Family(Code::GateManager, why), Duration::MAX);
    }
    if let Some(cause) = seen.misled_clients {
        object(cause, if seen.is_rolling_back { repair_wait } else { Duration::MAX });
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how long a stop waits, given the master's quorum.
    fn wait(quorum: Result<Quorum, DriverError>) -> Option<Duration> {
        let master = Master { node: "n1".into(), is_missing: false, followers: None, quorum };
        let seen = Observation { master: Some(master), ..Observation::default() };
        objections(seen, Duration::from_secs(300)).iter().map(|objection| objection.patience).max()
    }

    #[test]
    fn a_replica_is_stopped_only_if_its_master_is_known_to_keep_its_quorum() {
        let quorum = |needed, good, leaving| Ok(Quorum::without(WriteQuorum { needed, good }, leaving));
        assert_eq!(wait(quorum(0, 0, 1)), None);
        assert_eq!(wait(quorum(1, 2, 1)), None);
        for harmful in
            [quorum(1, 0, 0), quorum(1, 1, 1), quorum(1, 2, 2), Err(DriverError::NotYet("NOPERM".to_owned()))]
        {
            assert_eq!(wait(harmful), Some(Duration::MAX));
        }
    }
}
