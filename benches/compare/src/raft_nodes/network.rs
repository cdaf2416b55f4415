//! A network for openraft that calls the receiving member directly.

use std::sync::{Arc, OnceLock};

use futures_util::{Stream, StreamExt};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult, VoteRequest,
    VoteResponse,
};
use openraft::{EmptyNode, OptionalSend, Raft, RaftNetworkFactory, RaftNetworkV2};

use super::store::{SnapshotData, State, Types};

/// The handles of all members, set once all are started.
#[derive(Clone, Default)]
pub(super) struct Network(pub(super) Arc<OnceLock<Vec<Raft<Types, State>>>>);

pub(super) struct Link {
    to: u64,
    network: Network,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, to: u64, _: &EmptyNode) -> Link {
        let network = self.clone();
        Link { to, network }
    }
}

type Failed = RPCError<Types>;

fn failed(error: impl std::error::Error + 'static) -> Failed {
    Unreachable::new(&error).into()
}

impl Link {
    fn member(&self) -> Result<&Raft<Types, State>, Failed> {
        let members = self.network.0.get();
        members
            .and_then(|members| members.get(self.to as usize))
            .ok_or_else(|| Unreachable::from_string("the member is not started").into())
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, Failed> {
        self.member()?.append_entries(request).await.map_err(failed)
    }

    /// Sends requests without waiting for the answers to earlier ones, which is openraft's fastest
    /// way.
    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<StreamAppendResult<Types>, Failed>>, Failed>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async {
            let answers = self.member()?.stream_append(requests);
            let answers: BoxStream<'s, _> = Box::pin(answers.map(|answer| answer.map_err(failed)));
            Ok(answers)
        })
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, SnapshotData>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let answer = self.member()?.install_full_snapshot(vote, snapshot).await;
        answer.map_err(|error| failed(error).into())
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, Failed> {
        self.member()?.vote(request).await.map_err(failed)
    }
}
