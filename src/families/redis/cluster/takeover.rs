//! Promotes a replica whose master has been stopped.

use segue_store::driver::{ConnectOptions, DriverError};

use super::{read_view, view::View};
use crate::connection::{connect, not_yet};

pub async fn take_over(own: &ConnectOptions) -> Result<(), DriverError> {
    let option = if can_vote(&read_view(own).await?) { "FORCE" } else { "TAKEOVER" };
    let mut server = connect(own).await?;
    server.ask(redis::cmd("CLUSTER").arg("FAILOVER").arg(option)).await.map_err(not_yet(own))
}

/// Returns whether enough masters are up for an election. If so, only their votes keep two replicas from winning at once.
fn can_vote(view: &View) -> bool {
    let masters = view.masters();
    masters.iter().filter(|master| !master.is_failing).count() * 2 > masters.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_votes_are_bypassed_only_without_a_majority_of_the_masters() {
        let can_vote_with = |second: &str| {
            can_vote(&View::parse(&format!(
                "a :1@2 master,fail - 0 0 1 disconnected 0-9\nb :3@4 {second} - 0 0 2 disconnected 10-19\n\
                 c :5@6 master - 0 0 3 connected 20-16383\nd :7@8 myself,slave a 0 0 1 connected\n"
            )))
        };
        assert!(can_vote_with("master"), "a server that has just started has yet to connect");
        assert!(!can_vote_with("master,fail?"));
    }
}
