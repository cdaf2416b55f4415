//! The workload: what a client does in one turn, in the demo and in `quorate sim --real`.

use std::sync::Arc;
use std::time::Duration;

use quorate_consistency::Level::{self, Bounded, Eventual, Lease, Linearizable};

use super::session::Session;
use crate::client::{Outcome, Route, WriteOptions};
use crate::tools::demo::record::Addition;

/// In one of this many increments, the client abandons the first attempt, as if the answer were
/// lost.
const IMPATIENT_ONE_IN: u64 = 6;
/// It abandons the attempt after at most this time, in microseconds.
const IMPATIENCE_MICROS: u64 = 8_000;
/// One of this many increments is sent again after its answer, as if the network had duplicated it.
const REPEATED_ONE_IN: u64 = 8;

impl Session {
    /// Reads, writes, deletes or swaps a key that other clients use too. Returns `None` unless that
    /// succeeds.
    pub(crate) async fn use_register(&mut self, key: &Arc<str>) -> Option<u64> {
        match self.random.below(100) {
            0..13 => self.put(key, self.options()).await,
            // Without an idempotency key, the result may stay unknown.
            13..25 => self.put(key, WriteOptions::default()).await,
            25..32 => self.delete(key).await,
            32..45 => {
                let route = self.any_node();
                let options = match self.read(key, Level::Session, route).await? {
                    0 => self.options().when_absent(),
                    revision => self.options().at_revision(revision),
                };
                self.put(key, options).await
            }
            _ => {
                let level = self.any_level();
                // The other half goes to any node, which must redirect them.
                let route = match level {
                    Linearizable | Lease if self.random.one_in(2) => Route::Leader,
                    _ => self.any_node(),
                };
                self.read(key, level, route).await
            }
        }
    }

    /// Writes, and at once reads the value from every node.
    ///
    /// This catches a node that answers a linearizable read from its own state: the write takes
    /// about a millisecond to reach that node.
    pub(crate) async fn mirror(&mut self, key: &Arc<str>) -> Option<u64> {
        let revision = self.put(key, self.options()).await?;
        let nodes = self.client.nodes();
        for node in (0..nodes)
            .cycle()
            .skip(self.random.index(nodes))
            .take(nodes)
        {
            let level = [Linearizable, Linearizable, Lease, Level::Session][self.random.index(4)];
            self.read(key, level, Route::Node(node)).await;
        }
        Some(revision)
    }

    /// Writes, and then reads from random nodes, like a browser behind a load balancer.
    ///
    /// A node that is cut off has missed the write. So it must not answer at level `session`, nor
    /// at level `bounded` after the bound has passed.
    pub(crate) async fn roam(&mut self, key: &Arc<str>) -> Option<u64> {
        let revision = self.put(key, self.options()).await?;
        for level in [Level::Session, Bounded(self.bound), Bounded(self.bound)] {
            let route = self.any_node();
            self.read(key, level, route).await;
        }
        Some(revision)
    }

    /// Reads from one node, like a client on the wrong side of a partition. Returns the level if
    /// there was no answer. `unanswered` is the result of the last call.
    pub(crate) async fn read_at(
        &mut self,
        key: &Arc<str>,
        node: usize,
        unanswered: Option<Level>,
    ) -> Option<Level> {
        let level = match unanswered {
            // So the first answer of a node after a cut is often to a bounded read, which it must
            // not answer too early.
            Some(level @ Bounded(_)) if !self.random.one_in(4) => level,
            _ => self.any_level(),
        };
        let route = match level {
            // A node must answer this level without the other nodes.
            Eventual => Route::Only(node),
            _ => Route::Node(node),
        };
        self.read(key, level, route)
            .await
            .is_none()
            .then_some(level)
    }

    /// Adds to a counter, and returns the revision. Each increment must count once, although
    /// clients retry.
    pub(crate) async fn increment(&mut self, counter: Arc<str>) -> Option<u64> {
        let amount = 1 + self.random.below(9) as i64;
        let options = self.options();
        let call = self.records.now();
        let attempts = self.attempts();
        let is_impatient = self.uses_keys && self.random.one_in(IMPATIENT_ONE_IN);
        if is_impatient {
            // Not counted in the table, because the client gives up, not the service.
            let mut hasty = self.client.clone();
            hasty.patience = None;
            hasty.timeout = Duration::from_micros(self.random.below(IMPATIENCE_MICROS));
            let _ = hasty.add(&counter, amount, &options).await;
        }
        let outcome = self.client.add(&counter, amount, &options).await;
        let span = self.since(call);
        let first = match self.expect(outcome, &[]) {
            Outcome::Refused(_) | Outcome::Failed(_) if !is_impatient => return None,
            outcome => outcome.ok(),
        };
        let mut again = None;
        if first.is_some() && self.uses_keys && self.random.one_in(REPEATED_ONE_IN) {
            again = self.client.add(&counter, amount, &options).await.ok();
        }
        self.records.addition(Addition {
            session: self.number,
            span,
            counter,
            amount,
            acknowledged: first,
            attempts: self.attempts() - attempts + u32::from(is_impatient),
            replay: again.map(|again| Some(again) == first),
        });
        Some(first?.revision)
    }

    fn any_level(&mut self) -> Level {
        let levels = [Lease, Level::Session, Bounded(self.bound), Eventual];
        *levels.get(self.random.index(6)).unwrap_or(&Linearizable)
    }

    fn any_node(&mut self) -> Route {
        Route::Node(self.random.index(self.client.nodes()))
    }
}
