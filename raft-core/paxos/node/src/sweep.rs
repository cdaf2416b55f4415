//! Removes expired cells. Every node does this. A cell that another node has removed first is
//! skipped.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_cells::WriteId;
use quorate_paxos::{Cell, Expected, Outcome, Read};
use quorate_raft_node::env::Env;
use tokio::sync::{mpsc, oneshot};

use crate::cells;
use crate::disk::Search;
use crate::driver::{Operation, Request, submit};

/// The time between two steps, each of which searches about a thousand keys.
const PAUSE: Duration = Duration::from_secs(1);

/// How long each operation of a deletion waits for a quorum. If it fails, a later step finds the
/// cell again.
const PATIENCE: Duration = Duration::from_secs(5);

const FIRST: Bytes = Bytes::from_static(cells::PREFIX);

/// Runs until the node stops.
pub(crate) async fn run(env: Arc<dyn Env>, requests: mpsc::WeakSender<Request>) {
    let sweep = Sweep { env, requests };
    let mut from = Some(FIRST);
    while let Some(key) = from {
        sweep.env.sleep(PAUSE).await;
        from = sweep.step(key).await;
    }
}

#[derive(Clone)]
struct Sweep {
    env: Arc<dyn Env>,
    /// Weak, so that the sweep does not keep the node running.
    requests: mpsc::WeakSender<Request>,
}

impl Sweep {
    /// Returns where the next step begins, or `None` if the node has stopped.
    async fn step(&self, from: Bytes) -> Option<Bytes> {
        let (reply, found) = oneshot::channel();
        let search = Request::Search(Search { from, reply });
        self.requests.upgrade()?.send(search).await.ok()?;
        let found = found.await.ok()?;
        // This channel ends with the last deletion.
        let (running, mut ended) = mpsc::channel::<Infallible>(1);
        for (key, write) in found.expired {
            let sweep = self.clone();
            let running = running.clone();
            self.env.spawn(Box::pin(async move {
                sweep.delete(key, write).await;
                drop(running);
            }));
        }
        drop(running);
        ended.recv().await;
        Some(found.next.unwrap_or(FIRST))
    }

    /// Deletes a cell if `write` is still its newest write.
    ///
    /// This node's own record cannot supply the version. Its write may have failed, and the chosen
    /// one may have the same version.
    async fn delete(&self, key: Bytes, write: WriteId) {
        let is_expired =
            |cell: &Cell| cells::expiry_of(&cell.value).is_some_and(|(id, _)| id == write);
        // The first read usually writes nothing. The second one replaces an outdated record, which
        // every search would find again.
        for read in [Read::Newest, Read::Settled] {
            let load = Operation::Load {
                key: key.clone(),
                read,
            };
            let Some(Outcome::Found(found)) = self.ask(load).await else {
                return;
            };
            if let Some(cell) = found.filter(is_expired) {
                let expected = Expected::Version(cell.version);
                self.ask(Operation::Delete { key, expected }).await;
                return;
            }
        }
    }

    async fn ask(&self, what: Operation) -> Option<Outcome> {
        let requests = self.requests.upgrade()?;
        submit(&*self.env, requests, what, PATIENCE).await.ok()
    }
}
