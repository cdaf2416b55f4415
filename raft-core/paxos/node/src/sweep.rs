//! Removes expired cells. Every node does this. A cell that another node has removed first is skipped.

use std::time::Duration;

use bytes::Bytes;
use quorate_cells::WriteId;
use quorate_clocks::SystemClock;
use quorate_paxos::{Cell, Expected, Outcome, Read};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::disk::Job;
use crate::driver::{Operation, Request};
use crate::{cells, node};

/// The time between two steps, each of which searches a thousand keys.
const PAUSE: Duration = Duration::from_secs(1);

/// How long each operation of a deletion waits for a quorum. If it fails, a later step finds the cell again.
const PATIENCE: Duration = Duration::from_secs(5);

/// Runs until the node stops. Its senders are weak, so that it does not keep the node running.
pub(crate) async fn run(
    requests: mpsc::WeakSender<Request>,
    clock: SystemClock,
    jobs: mpsc::WeakSender<Job>,
) -> Option<()> {
    let first = Bytes::from_static(cells::PREFIX);
    let mut from = first.clone();
    loop {
        sleep(PAUSE).await;
        let (reply, found) = oneshot::channel();
        let search = Job::FindExpired { from, reply };
        jobs.upgrade()?.send(search).await.ok()?;
        let found = found.await.ok()?;
        let requests = requests.upgrade()?;
        let mut deletions = JoinSet::new();
        for (key, write) in found.expired {
            deletions.spawn(delete(requests.clone(), clock, key, write));
        }
        drop(requests);
        deletions.join_all().await;
        from = found.next.unwrap_or_else(|| first.clone());
    }
}

/// Deletes a cell if `write` is still its newest write.
///
/// This node's own record cannot supply the version. Its write may have failed, and the chosen one may have the same version.
async fn delete(requests: mpsc::Sender<Request>, clock: SystemClock, key: Bytes, write: WriteId) {
    let run = |operation| node::run(&requests, clock, operation, PATIENCE);
    let is_expired = |cell: &Cell| cells::expiry_of(&cell.value).is_some_and(|(id, _)| id == write);
    // The first read usually writes nothing. The second one replaces an outdated record, which every search would find again.
    for read in [Read::Newest, Read::Settled] {
        let load = Operation::Load {
            key: key.clone(),
            read,
        };
        let Ok(Outcome::Found(found)) = run(load).await else {
            return;
        };
        if let Some(cell) = found.filter(is_expired) {
            let expected = Expected::Version(cell.version);
            let _ = run(Operation::Delete { key, expected }).await;
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_cells::{CellStore as _, Swap, Swapped};
    use quorate_paxos::{Ballot, Change, Record};
    use quorate_transport::Memory;

    use super::*;
    use crate::store::Store;
    use crate::{Config, Node, NodeId, PaxosCells};

    #[tokio::test]
    async fn the_expiry_of_a_failed_write_keeps_the_chosen_one_with_the_same_version() {
        let directory = tempfile::tempdir().unwrap();
        let path = |id: u64| directory.path().join(id.to_string());
        let network = Memory::mesh([1, 2, 3, 9].map(NodeId), 1_024).remove(3);
        let start = |id| {
            let config = Config::new(NodeId(id), [1, 2, 3].map(NodeId));
            Node::open(&path(id), config, network.rejoin(NodeId(id)).unwrap()).unwrap()
        };
        let open_first = || Store::open(&path(1), NodeId(1), false).unwrap();
        let has_expired_cell = || {
            let found = open_first().0.find_expired(&cells::PREFIX.into());
            !found.unwrap().expired.is_empty()
        };

        // Node 1 has accepted its own write in round 1, and has stopped before the others heard of it.
        let (store, _, life) = open_first();
        let ballot = Ballot {
            epoch: 1,
            round: 1,
            node: NodeId(1),
            life,
        };
        let failed = Swap::new("lock", None, "failed").keep_for(Duration::ZERO);
        let record = Record::Held {
            key: "cells/lock".into(),
            promised: ballot,
            change: Change {
                accepted: ballot,
                origin: ballot,
                value: Some(cells::value_of(&failed)),
            },
        };
        store.write([record].iter()).unwrap();
        drop(store);
        assert!(has_expired_cell());

        let (second, _third) = (PaxosCells::new(start(2)), start(3));
        let chosen = second.swap(&Swap::new("lock", None, "chosen")).await;
        assert!(matches!(chosen, Ok(Swapped::Done { version, .. }) if version.0 == 1));
        let mut starts = 0;
        while has_expired_cell() {
            assert!(
                starts < 30,
                "the failed write is still there after {starts} starts"
            );
            starts += 1;
            let first = start(1);
            sleep(2 * PAUSE).await;
            first.shutdown().await.unwrap();
        }
        let found = second.load(b"lock").await.unwrap().entry;
        assert_eq!(found.expect("it is kept forever").value, "chosen");
    }
}
