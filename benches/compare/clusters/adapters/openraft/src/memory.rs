//! openraft in one process. A message is a function call, and the state counts the commands.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex, OnceLock};

use anyhow::Result;
use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use openraft::alias::{SnapshotOf, StoredMembershipOf};
use openraft::errors::{ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::{AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{
    Config, EmptyNode, EntryPayload, RaftNetworkFactory, RaftNetworkV2, RaftSnapshotBuilder,
    SnapshotPolicy, StoredMembership,
};
use quorate_compare_system::harness::encode_count;
use quorate_compare_system::{Place, Store};

use super::log::Log;
use super::network::{Append, Sent, failed};
use super::{LogId, Meta, Put, Types, Vote, write_many};

type Raft = openraft::Raft<Types, Counter>;
type Snapshot = SnapshotOf<Types, u64>;

pub struct Node {
    raft: Raft,
    counter: Counter,
}

pub async fn start(_: &Place) -> Result<Vec<Node>> {
    let config = Config {
        election_timeout_min: 1_000,
        election_timeout_max: 2_000,
        // One message can carry all open writes.
        max_payload_entries: 4_096,
        purge_batch_size: 1_024,
        // About the defaults of Quorate's `Node`.
        snapshot_policy: SnapshotPolicy::LogsSinceLast(65_536),
        max_in_snapshot_log_to_keep: 16_384,
        ..Config::default()
    };
    let config = Arc::new(config.validate()?);
    let network = Network::default();
    let mut nodes = Vec::new();
    for (id, slot) in (1..).zip(network.0.iter()) {
        let counter = Counter::default();
        let config = Arc::clone(&config);
        let raft = Raft::new(id, config, network.clone(), Log::default(), counter.clone()).await?;
        slot.get_or_init(|| raft.clone());
        nodes.push(Node { raft, counter });
    }
    nodes[0].raft.initialize(BTreeSet::from([1, 2, 3])).await?;
    Ok(nodes)
}

impl Store for Node {
    async fn leads(&self) -> Result<bool> {
        Ok(self.raft.is_leader())
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        self.raft.client_write(Put(key, value)).await?;
        Ok(())
    }

    async fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> Result<()> {
        write_many(&self.raft, pairs).await
    }

    async fn get(&self, _: u64, _: bool) -> Result<Bytes> {
        Ok(encode_count(self.counter.0.lock().unwrap().applied))
    }
}

#[derive(Clone, Default)]
struct Network(Arc<[OnceLock<Raft>; 3]>);

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, to: u64, _: &EmptyNode) -> Link {
        let peer = self.0[to as usize - 1].get();
        Link(peer.expect("all nodes start before the bootstrap").clone())
    }
}

struct Link(Raft);

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = u64;

    async fn append_entries(&mut self, append: Append, _: RPCOption) -> Sent<AppendResult<Types>> {
        self.0.append_entries(append).await.map_err(failed)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let installed = self.0.install_full_snapshot(vote, snapshot).await;
        Ok(installed.map_err(failed)?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Sent<VoteResponse<Types>> {
        self.0.vote(request).await.map_err(failed)
    }
}

#[derive(Default)]
struct State {
    meta: Meta,
    applied: u64,
    saved: Option<Snapshot>,
}

impl State {
    fn save(&mut self) -> Snapshot {
        let snapshot = Snapshot {
            meta: self.meta.clone(),
            snapshot: self.applied,
        };
        self.saved.insert(snapshot).clone()
    }
}

#[derive(Clone, Default)]
struct Counter(Arc<Mutex<State>>);

impl RaftStateMachine<Types> for Counter {
    type SnapshotData = u64;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let meta = &self.0.lock().unwrap().meta;
        Ok((meta.last_log_id, meta.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let mut last = None;
        let mut commands = 0;
        let mut membership = None;
        while let Some((entry, caller)) = entries.try_next().await? {
            last = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(_) => commands += 1,
                EntryPayload::Membership(new) => {
                    membership = Some(StoredMembership::new(last, new))
                }
            }
            if let Some(caller) = caller {
                caller.send(());
            }
        }
        // One lock for all entries.
        let mut state = self.0.lock().unwrap();
        state.applied += commands;
        state.meta.last_log_id = last.or(state.meta.last_log_id);
        if let Some(membership) = membership {
            state.meta.last_membership = membership;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &Meta, applied: u64) -> io::Result<()> {
        let mut state = self.0.lock().unwrap();
        state.meta = meta.clone();
        state.applied = applied;
        state.save();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.0.lock().unwrap().saved.clone())
    }
}

impl RaftSnapshotBuilder<Types> for Counter {
    type SnapshotData = u64;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        Ok(self.0.lock().unwrap().save())
    }
}
