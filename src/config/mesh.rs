//! The `[mesh]` table, and the mesh-related keys of `[node]` and `[[peer]]`.

use std::{net::SocketAddr, path::Path, time::Duration};

use segue_base::tls::{AuthClients, Keys};
use segue_core::PeerName;

use super::{
    StoreAddress,
    document::{Located, Section},
    problem::Problems,
    tls::{self, RawTls},
    value::{LISTEN_EXPECTED, RawStore, listen_address},
};

/// Maximum number of sidecars in a mesh. All members exchange heartbeats once a second, so traffic grows quadratically. Larger
/// clusters can use etcd instead.
pub const MEMBERS_MAX: usize = 64;
const ELECTION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);
const PROPOSE_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// The members of the mesh, and how they connect to each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mesh {
    pub listen: SocketAddr,
    /// Keys for mutual TLS. May be `None` only if all members are on loopback.
    pub keys: Option<Keys>,
    /// Requires a member's certificate to contain the member's id.
    pub verify_name: bool,
    /// All sidecars, this one included.
    pub members: Vec<MeshMember>,
    /// How long members wait for a heartbeat from the Raft leader before starting an election.
    pub election_timeout: Duration,
    /// Timeout for committing a proposal.
    pub propose_timeout: Duration,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshMember {
    pub id: PeerName,
    /// The address at which this member's sidecar accepts mesh connections.
    pub address: StoreAddress,
    /// True if the member has no server and only votes.
    pub witness: bool,
}

/// The `[mesh]` table before validation.
pub(super) struct RawMesh {
    pub listen: Option<Located<SocketAddr>>,
    line: usize,
    tls: Option<RawTls>,
    verify_name: bool,
    election_timeout: Duration,
    propose_timeout: Duration,
}

pub(super) const ADDRESS_EXPECTED: &str =
    "the address at which the peer's sidecar takes part in the mesh, such as \"10.0.0.2:9902\"";

pub(super) fn read(mut section: Section<'_>, problems: &mut Problems) -> RawMesh {
    let line = section.line();
    let listen = section.required_text("listen", LISTEN_EXPECTED, listen_address, problems);
    let election_timeout = section
        .number("election_timeout_ms", "milliseconds", 100..=60_000, problems)
        .map_or(ELECTION_TIMEOUT_DEFAULT, Duration::from_millis);
    let propose_timeout = propose_timeout(&mut section, problems);
    let verify_name = section.flag("verify_name", problems).is_some_and(|verify_name| verify_name.value);
    let tls = tls::read_optional_files(&mut section, AuthClients::Yes, problems);
    section.finish(problems);
    RawMesh { listen, line, tls, verify_name, election_timeout, propose_timeout }
}

pub(super) fn propose_timeout(section: &mut Section<'_>, problems: &mut Problems) -> Duration {
    section
        .number("propose_timeout_ms", "milliseconds", 100..=600_000, problems)
        .map_or(PROPOSE_TIMEOUT_DEFAULT, Duration::from_millis)
}

pub(super) fn check(
    raw: RawMesh,
    node: Option<&RawStore>,
    peers: &[RawStore],
    directory: &Path,
    problems: &mut Problems,
) -> Option<Mesh> {
    let has_tls = raw.tls.is_some();
    let keys = raw.tls.map(|raw| tls::check(raw, directory, problems));
    let listen = raw.listen?;
    let node = node?;
    let mut members = vec![MeshMember {
        id: node.id.as_ref()?.value.clone(),
        address: listen.value.into(),
        witness: node.witness,
    }];
    for peer in peers {
        let (Some(id), Some(address)) = (&peer.id, &peer.mesh) else { continue };
        members.push(MeshMember {
            id: id.value.clone(),
            address: address.value.clone(),
            witness: peer.witness,
        });
    }
    if members.len() > MEMBERS_MAX {
        let message = format!("{} members are too many; expected at most {MEMBERS_MAX}", members.len());
        problems.add(raw.line, "[mesh]", message);
    }
    if !has_tls && let Some(remote) = members.iter().find(|member| !member.address.is_loopback()) {
        let message = format!(
            "member \"{}\" is at {}, which requires TLS because it is not a loopback address; set \
             certificate_file, key_file and ca_file",
            remote.id, remote.address
        );
        problems.add(raw.line, "[mesh]", message);
    }
    if raw.verify_name && !has_tls {
        problems.add(
            raw.line,
            "[mesh] verify_name",
            "requires certificates; set certificate_file, key_file and ca_file",
        );
    }
    let keys = match keys {
        Some(checked) => Some(checked?),
        None => None,
    };
    Some(Mesh {
        listen: listen.value,
        keys,
        verify_name: raw.verify_name,
        members,
        election_timeout: raw.election_timeout,
        propose_timeout: raw.propose_timeout,
    })
}

/// Reports an error for each mesh address or witness in a config that has no `[mesh]` table.
pub(super) fn missing(node: Option<&RawStore>, peers: &[RawStore], problems: &mut Problems) {
    for (store, title) in
        node.map(|node| (node, "[node]")).into_iter().chain(peers.iter().map(|peer| (peer, "[[peer]]")))
    {
        if let Some(mesh) = &store.mesh {
            mesh.problem(problems, "there is no table [mesh]; add it, with listen");
        } else if let (true, Some(id)) = (store.witness, &store.id) {
            let message = "a witness only takes part in the mesh; add the table [mesh], with listen";
            problems.add(id.line, format!("{title} witness"), message);
        }
    }
}
