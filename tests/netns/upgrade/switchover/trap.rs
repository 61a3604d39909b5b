//! A firewall rule that blocks one command from the old master's sidecar. TCP retransmits the command once the rule is removed.

use std::{process::Command, thread::sleep, time::Duration};

use anyhow::{Context, Result};
use segue_lab::{
    child::wait_for,
    cluster::{Node, STORE_PORT, TRANSACTION_TIME_MAX},
};

/// Polling interval, well below the sidecar's command timeout.
const POLL_PERIOD: Duration = Duration::from_millis(100);
/// Longest payload that one nft expression can compare.
const MATCH_BYTES_MAX: usize = 16;
const CLIENT_PAUSE: &str = "*4 $6 CLIENT $5 PAUSE $";

/// The commands of a switchover in order, followed by those used in a Redis Cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    Pause,
    Demote,
    Hold,
    Promote,
    Release,
    Follow,
    Failover,
    Force,
}

impl Step {
    /// Returns the nft expression that matches the start of the command's TCP segment.
    fn expression(self) -> String {
        let (is_local, start) = match self {
            Self::Pause => (true, CLIENT_PAUSE),
            Self::Demote => (true, "*1 $4 INFO *3 $9 REPLICAOF"),
            Self::Hold => (false, CLIENT_PAUSE),
            Self::Promote => (false, "*3 $9 REPLICAOF $2 NO"),
            Self::Release => (false, "*2 $6 CLIENT $7 UNPAUSE"),
            Self::Follow => (true, "*3 $9 REPLICAOF $9 10."),
            Self::Failover => (false, "*2 $7 CLUSTER $8 FAILOVER"),
            Self::Force => (false, "*3 $7 CLUSTER $8 FAILOVER $5 FORCE"),
        };
        let compare = |offset: usize, operator: &str, bytes: &[u8]| {
            let hex: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            format!(" @ih,{},{} {operator} 0x{}", 8 * offset, 8 * bytes.len(), hex.concat())
        };
        let bytes = start.replace(' ', "\r\n").into_bytes();
        let mut expression = format!("oif {} lo", if is_local { "==" } else { "!=" });
        for (at, chunk) in bytes.chunks(MATCH_BYTES_MAX).enumerate() {
            expression += &compare(at * MATCH_BYTES_MAX, "==", chunk);
        }
        if start == CLIENT_PAUSE {
            // A pause of 0 ms only probes the sidecar's permissions.
            expression += &compare(bytes.len(), "!=", b"1\r\n0");
        }
        expression
    }
}

pub struct Trap<'a> {
    master: &'a Node,
    replicas: Vec<&'a Node>,
}

impl<'a> Trap<'a> {
    pub fn set(step: Step, master: &'a Node, replicas: Vec<&'a Node>) -> Result<Self> {
        let counted = replicas.iter().map(|replica| format!("ip daddr {} counter", replica.host.ipv4()));
        let rules = counted.chain([format!("{} counter drop", step.expression())]);
        // Sentinels run as another user.
        let rules: Vec<_> =
            rules.map(|rule| format!("meta skuid 0 tcp dport {STORE_PORT} {rule};")).collect();
        let chain = format!("type filter hook output priority raw; {}", rules.concat());
        master
            .host
            .output(Command::new("nft").arg(format!("table ip trap {{ chain out {{ {chain} }}; }}")))?;
        Ok(Self { master, replicas })
    }

    /// Waits until the command is blocked, and returns the successor. The status doesn't identify the successor, so it is taken to
    /// be the replica that the sidecar queried last.
    pub fn await_command(&self) -> Result<&'a Node> {
        let (mut before, mut successor) = (vec![0; self.replicas.len()], None);
        let held = wait_for(TRANSACTION_TIME_MAX, || {
            sleep(POLL_PERIOD);
            let listed = self.master.host.output(Command::new("nft").arg("list table ip trap"))?;
            let counters = listed.split("packets ").skip(1).filter_map(|rest| rest.split(' ').next());
            let mut packets = counters.map(str::parse).collect::<Result<Vec<u64>, _>>()?;
            let held = packets.pop().context("the trap has no counter")?;
            let sent = packets.iter().zip(&before).map(|(now, before)| now - before).zip(&self.replicas);
            let busiest = sent.filter(|(sent, _)| *sent > 0).max_by_key(|(sent, _)| *sent);
            (successor, before) = (busiest.map(|(_, replica)| *replica).or(successor), packets);
            Ok(successor.filter(|_| held > 0))
        })?;
        held.context("the sidecar did not send the command")
    }

    pub fn remove(self) -> Result<()> {
        self.master.host.output(Command::new("nft").arg("delete table ip trap")).map(drop)
    }
}
