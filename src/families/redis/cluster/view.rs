//! Parses the output of `CLUSTER INFO` and `CLUSTER NODES`.

use std::collections::HashMap;

use segue_config::StoreAddress;

use crate::info::Info;

/// The number of hash slots in a Redis Cluster.
const SLOTS: &str = "16384";

/// One node's view of the cluster, parsed from `CLUSTER NODES`.
pub struct View {
    pub nodes: Vec<NodeLine>,
    /// Maps node IDs to indices in `nodes`, since every node is looked up once a second.
    positions: HashMap<String, usize>,
}

/// A line of `CLUSTER NODES`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLine {
    pub id: String,
    /// The node's client-facing address, or `None` if it isn't known yet.
    pub address: Option<StoreAddress>,
    pub is_myself: bool,
    pub is_master: bool,
    /// ID of the master that a replica replicates from.
    pub follows: Option<String>,
    /// The flag or link state that marks the node as unhealthy, such as `fail?`.
    pub problem: Option<String>,
    /// Whether it has not answered within the node timeout.
    pub is_failing: bool,
    /// Whether a majority of the masters has found that.
    pub has_failed: bool,
    /// Whether it is a replica that is configured never to replace its master by itself.
    pub is_barred: bool,
    /// The configuration epoch. Of two masters that claim a slot, the one with the higher epoch gets it.
    pub epoch: u64,
    /// The lowest slot that the node serves, if any.
    pub first_slot: Option<u32>,
    /// Whether the node is migrating or importing a slot. `CLUSTER NODES` reports this only for the queried node.
    pub moves_slots: bool,
}

impl View {
    pub fn parse(nodes: &str) -> Self {
        let nodes: Vec<_> = nodes.lines().filter_map(NodeLine::parse).collect();
        let positions = nodes.iter().enumerate().map(|(at, node)| (node.id.clone(), at)).collect();
        Self { nodes, positions }
    }

    pub fn myself(&self) -> Option<&NodeLine> {
        self.nodes.iter().find(|node| node.is_myself)
    }

    pub fn node(&self, id: &str) -> Option<&NodeLine> {
        self.nodes.get(*self.positions.get(id)?)
    }

    /// Returns the masters that serve slots, ordered by their lowest slot.
    pub fn masters(&self) -> Vec<&NodeLine> {
        let mut masters: Vec<_> =
            self.nodes.iter().filter(|node| node.is_master && node.first_slot.is_some()).collect();
        masters.sort_by_key(|node| node.first_slot);
        masters
    }

    /// Returns the masters without slots, in the order of their IDs.
    pub fn empty_masters(&self) -> impl Iterator<Item = &NodeLine> {
        let mut masters: Vec<_> =
            self.nodes.iter().filter(|node| node.is_master && node.first_slot.is_none()).collect();
        masters.sort_by_key(|node| &node.id);
        masters.into_iter()
    }
}

impl NodeLine {
    /// Parses one line of `CLUSTER NODES`: ID, address, flags, master, last ping and pong, epoch, link state and slots.
    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.split_ascii_whitespace();
        let id = fields.next()?;
        let address = fields.next()?;
        let flags = fields.next()?;
        let master = fields.next()?;
        let _ping = fields.next()?;
        let _pong = fields.next()?;
        let epoch = fields.next()?;
        let link = fields.next()?;
        let slots: Vec<_> = fields.collect();
        // Behind `@` are the port of the bus and, from 7.0 on, a host name and more.
        let (host, port) = address.split('@').next()?.rsplit_once(':')?;
        let has_flag = |flag: &str| flags.split(',').any(|set| set == flag);
        let is_myself = has_flag("myself");
        let flag = ["fail", "fail?", "handshake", "noaddr"].into_iter().find(|flag| has_flag(flag));
        let problem = flag.or_else(|| (!is_myself && link != "connected").then_some(link));
        // Slots on their way are in brackets.
        let firsts = slots.iter().filter_map(|slots| slots.split('-').next()?.parse().ok());
        Some(Self {
            id: id.to_owned(),
            address: StoreAddress::from_parts(host, port),
            is_myself,
            is_master: has_flag("master"),
            follows: (master != "-").then(|| master.to_owned()),
            problem: problem.map(str::to_owned),
            is_failing: has_flag("fail") || has_flag("fail?"),
            has_failed: has_flag("fail"),
            is_barred: has_flag("nofailover"),
            epoch: epoch.parse().unwrap_or_default(),
            first_slot: firsts.min(),
            moves_slots: slots.iter().any(|slots| slots.starts_with('[')),
        })
    }
}

/// Returns a problem description if `CLUSTER INFO` shows that the cluster is down or isn't serving all slots.
pub fn unserved(info: &Info) -> Option<String> {
    let state = info.get("cluster_state").unwrap_or("unknown");
    if state != "ok" {
        return Some(format!("cluster_state is {state}"));
    }
    let slots = info.get("cluster_slots_ok").unwrap_or("no");
    (slots != SLOTS).then(|| format!("{slots} of {SLOTS} slots are served"))
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// Sample `CLUSTER NODES` output that covers the 7.0 and 8.0 address formats, a replica, a failed node and migrating slots.
    pub const NODES: &str = "\
07c3 10.0.0.1:6379@16379 myself,master - 0 1426238316232 2 connected 5461-10922 [77->-e7d1] [93-<-292f]
67ed 10.0.0.2:6379@16379,,tls-port=0,shard-id=7a master - 0 1426238316232 1 connected 0-99 200
292f 10.0.0.3:6379@16379,host slave 67ed 0 1426238317239 1 disconnected
824f :0@0 master,fail?,noaddr - 1426238317741 1426238316232 3 disconnected
";

    #[test]
    fn nodes_of_every_release_are_parsed() {
        let view = View::parse(NODES);
        let [one, two, three, four] = &*view.nodes else { panic!("{:?}", view.nodes) };
        assert!(one.is_myself && one.is_master && one.moves_slots && one.problem.is_none());
        assert_eq!((one.first_slot, two.first_slot, four.first_slot), (Some(5461), Some(0), None));
        assert_eq!(
            (three.follows.as_deref(), three.problem.as_deref()),
            (Some("67ed"), Some("disconnected"))
        );
        assert_eq!(four.problem.as_deref(), Some("fail?"));
        assert_eq!(two.address, Some("10.0.0.2:6379".parse().unwrap()));
        assert_eq!(four.address, None);
        assert_eq!(view.masters().iter().map(|node| &*node.id).collect::<Vec<_>>(), ["67ed", "07c3"]);
        assert!(View::parse("ERR unknown command\n").nodes.is_empty());
    }

    #[test]
    fn a_cluster_that_lacks_slots_is_not_served() {
        let unserved = |text: &str| unserved(&Info::from(text.to_owned()));
        assert_eq!(unserved("cluster_state:ok\r\ncluster_slots_ok:16384\r\n"), None);
        assert_eq!(unserved("cluster_state:fail\r\n"), Some("cluster_state is fail".to_owned()));
        let lacks = unserved("cluster_state:ok\r\ncluster_slots_ok:16383\r\n");
        assert_eq!(lacks, Some("16383 of 16384 slots are served".to_owned()));
    }
}
