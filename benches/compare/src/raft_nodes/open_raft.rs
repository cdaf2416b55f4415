//! A cluster of openraft 0.10, with a fast log and network.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::TryStreamExt;
use openraft::{Config, Raft, SnapshotPolicy};
use quorate_benches::{COMPACT_EVERY, Replicated, decoded};
use tokio::runtime::Runtime;
use tokio::sync::watch;

use super::callers::{Calls, greatest, runtime};
use super::network::Network;
use super::store::{Command, State, Store, Tally, Types};
use super::{HEARTBEAT_INTERVAL, Logs, MEMBERS};

/// A leader of openraft refuses commands if it had no answer from a majority for this time. The
/// members stand still while other systems are measured, so it is longer than that.
const ELECTION_TIMEOUT_MS: u64 = 60_000;

/// All members run on one thread.
pub(super) struct OpenRaftCluster {
    runtime: Runtime,
    leader: Raft<Types, State>,
    tallies: Vec<watch::Receiver<Tally>>,
    calls: Calls,
}

impl OpenRaftCluster {
    pub(super) fn new(logs: Logs, calls: Calls) -> Self {
        let runtime = runtime();
        let store = match logs {
            Logs::Files => Store::in_files,
            Logs::Memory => Store::default,
        };
        let config = Config {
            heartbeat_interval: HEARTBEAT_INTERVAL.as_millis() as u64,
            election_timeout_min: ELECTION_TIMEOUT_MS,
            election_timeout_max: 2 * ELECTION_TIMEOUT_MS,
            max_payload_entries: COMPACT_EVERY,
            // openraft compacts only entries that a snapshot contains. Snapshots are cheap here:
            // two numbers.
            snapshot_policy: SnapshotPolicy::LogsSinceLast(COMPACT_EVERY),
            max_in_snapshot_log_to_keep: COMPACT_EVERY,
            purge_batch_size: COMPACT_EVERY,
            ..Config::default()
        };
        let config = Arc::new(config.validate().expect("a valid configuration"));
        let (leader, tallies) = runtime.block_on(async {
            let network = Network::default();
            let (mut rafts, mut tallies) = (Vec::new(), Vec::new());
            for id in 0..MEMBERS {
                let state = State::default();
                tallies.push(state.subscribe());
                let (config, network) = (Arc::clone(&config), network.clone());
                let raft = Raft::new(id, config, network, store(), state).await;
                rafts.push(raft.expect("an empty log opens"));
            }
            let leader = rafts[0].clone();
            network.0.get_or_init(|| rafts);
            let all: BTreeSet<_> = (0..MEMBERS).collect();
            leader.initialize(all).await.expect("the logs are empty");
            // A leader refuses commands until a majority has answered.
            let leads = leader.wait(None);
            let leads = leads.leader_with_quorum_acked(None, "elected").await;
            leads.expect("the first member is elected");
            (leader, tallies)
        });
        Self {
            runtime,
            leader,
            tallies,
            calls,
        }
    }
}

impl Replicated for OpenRaftCluster {
    fn commit(&mut self, count: usize, template: &[u8]) {
        let Self {
            runtime,
            leader,
            tallies,
            calls,
        } = self;
        let leader = &*leader;
        runtime.block_on(async {
            let commands = decoded(count, template).map(Command);
            let last = match calls {
                Calls::Single => {
                    let call = |command| async move {
                        let applied = leader.client_write(command).await;
                        applied.expect("the leader is stable").log_id
                    };
                    greatest(commands.map(call)).await
                }
                Calls::Batch => {
                    let results = leader.client_write_many(commands).await;
                    let mut results = results.expect("the leader runs");
                    let mut last = None;
                    while let Some(applied) = results.try_next().await.expect("the leader runs") {
                        last = Some(applied.expect("the leader is stable").log_id);
                    }
                    last
                }
            };
            for tally in tallies {
                let reached = tally.wait_for(|tally| tally.last >= last).await;
                reached.expect("the members run");
            }
        });
    }

    fn applied(&self) -> u64 {
        let entries = self.tallies.iter().map(|tally| tally.borrow().entries);
        entries.min().unwrap_or(0)
    }

    fn checksum(&self) -> u64 {
        let tallies = self.tallies.iter();
        tallies.map(|tally| tally.borrow().checksum).sum()
    }
}
