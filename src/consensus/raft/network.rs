//! Delivers the Raft library's RPCs to the other members.

use std::{iter, sync::Arc, time::Duration};

use openraft::{
    error::{InstallSnapshotError, RPCError, RaftError, RemoteError, Unreachable},
    network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
        VoteRequest, VoteResponse,
    },
};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    client::Client,
    messages::{APPEND, SNAPSHOT, VOTE},
    types::{Id, Node, Types},
};

/// Creates a [`MemberNetwork`] for each member.
#[derive(Clone)]
pub struct Network {
    pub client: Arc<Client>,
    /// Delay before retrying a member that was unreachable.
    pub backoff: Duration,
}

pub struct MemberNetwork {
    network: Network,
    member: Id,
}

type RpcResult<T, E = openraft::error::Infallible> = Result<T, RPCError<Id, Node, RaftError<Id, E>>>;

impl RaftNetworkFactory<Types> for Network {
    type Network = MemberNetwork;

    async fn new_client(&mut self, member: Id, _node: &Node) -> MemberNetwork {
        MemberNetwork { network: self.clone(), member }
    }
}

impl MemberNetwork {
    #[expect(clippy::result_large_err, reason = "the Raft library's trait prescribes this error")]
    async fn call<A: Serialize, B: DeserializeOwned, E: std::error::Error + DeserializeOwned>(
        &self,
        path: &str,
        request: &A,
        option: &RPCOption,
    ) -> RpcResult<B, E> {
        let answer = self.network.client.call(self.member, path, request, option.hard_ttl()).await;
        let answer: Result<B, RaftError<Id, E>> = answer.map_err(|error| Unreachable::new(&error))?;
        answer.map_err(|error| RemoteError::new(self.member, error).into())
    }
}

impl RaftNetwork<Types> for MemberNetwork {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<Id>> {
        self.call(APPEND, &rpc, &option).await
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<Types>,
        option: RPCOption,
    ) -> RpcResult<InstallSnapshotResponse<Id>, InstallSnapshotError> {
        self.call(SNAPSHOT, &rpc, &option).await
    }

    async fn vote(&mut self, rpc: VoteRequest<Id>, option: RPCOption) -> RpcResult<VoteResponse<Id>> {
        self.call(VOTE, &rpc, &option).await
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(iter::repeat(self.network.backoff))
    }
}
