//! Finds the cycles that a promise forbids, for one order of the versions.
//!
//! A promise is kept if the versions of each key have an order without such a cycle (Adya, 1999).
//! Lists show that order, so one pass decides. For registers, and for appends that nobody read,
//! [`search`](super::search) tries other orders.

use alloc::vec::Vec;

use super::facts::Facts;
use super::graph::{Graph, Returns, Scope, Step};
use super::ids::TransactionId;
use super::meter::{GaveUp, Meter};
use super::promise::{Isolation, Order, Promise};
use super::refutation::shorten;
use super::serial::{Sequence, sequence};
use super::visible::missed;

pub(super) struct Cycles<'a> {
    facts: &'a Facts<'a>,
    returns: &'a Returns,
    sequence: Sequence,
    /// The number of edges to spend on finding shorter cycles, once one cycle is known.
    patience: u64,
    /// For each [`Order`], the cached result of [`in_cycles`](Self::in_cycles).
    members: [Option<Vec<bool>>; 3],
}

impl<'a> Cycles<'a> {
    /// Orders the versions as the transactions in `order` write them.
    pub(super) fn new(
        facts: &'a Facts<'a>,
        returns: &'a Returns,
        order: &[TransactionId],
        patience: u64,
    ) -> Self {
        Self {
            facts,
            returns,
            sequence: sequence(facts, order),
            patience,
            members: [None, None, None],
        }
    }

    /// Looks for cycles that the promise forbids, the shortest one first.
    pub(super) fn find(
        &mut self,
        promise: Promise,
        meter: &mut Meter<'_>,
    ) -> Result<Vec<Vec<Step>>, GaveUp> {
        use Isolation::{Causal, MonotonicView, ParallelSnapshot, Pram, ReadAtomic, ReadCommitted};
        let Promise { isolation, order } = promise;
        let steps = self.patience;
        // Serializable forbids every cycle. So a cycle that a weaker isolation forbids lies among
        // the transactions on its cycles, and the steps below ignore all others.
        let members = match self.members[order as usize].take() {
            Some(members) => members,
            None => {
                let (members, cycles) = self.in_cycles(promise, steps);
                if isolation == Isolation::Serializable {
                    self.members[order as usize] = Some(members);
                    return Ok(self.shorten_all(cycles, isolation));
                }
                members
            }
        };
        let scope = Scope {
            facts: self.facts,
            sequence: &self.sequence,
            returns: self.returns,
            members: &members,
        };
        // These isolations restrict which writes a reader may miss, which the graph cannot express.
        // They also imply read committed. That part is checked first, because `missed` needs a
        // graph in which every cycle has a missed write.
        let must_see = matches!(
            isolation,
            MonotonicView | ReadAtomic | Pram | Causal | ParallelSnapshot
        );
        let of_graph = if must_see { ReadCommitted } else { isolation };
        let mut cycles = Vec::new();
        if members.contains(&true) {
            cycles = in_graph(scope, Promise::new(of_graph, order), steps);
            if cycles.is_empty() && must_see {
                // `missed` may prune by time only if no dependency contradicts real time.
                let committed = Promise::new(ReadCommitted, Order::RealTime);
                let has_times =
                    order == Order::RealTime || in_graph(scope, committed, 0).is_empty();
                cycles = missed(scope, promise, has_times, meter)?;
            }
        }
        self.members[order as usize] = Some(members);
        Ok(self.shorten_all(cycles, isolation))
    }

    fn shorten_all(&self, cycles: Vec<Vec<Step>>, isolation: Isolation) -> Vec<Vec<Step>> {
        let shorter = cycles
            .into_iter()
            .map(|cycle| shorten(self.facts, cycle, isolation));
        shorter.collect()
    }

    /// Returns the transactions that are part of a cycle of any kind, and such cycles if the
    /// promise is serializable. All other cycles are among these transactions.
    fn in_cycles(&self, promise: Promise, steps: u64) -> (Vec<bool>, Vec<Vec<Step>>) {
        let scope = Scope {
            facts: self.facts,
            sequence: &self.sequence,
            returns: self.returns,
            members: &self.facts.committed,
        };
        let graph = Graph::new(scope, Promise::new(Isolation::Serializable, promise.order));
        let components = graph.components();
        let members = graph.members(&components);
        let is_wanted = promise.isolation == Isolation::Serializable && members.contains(&true);
        let cycles = if is_wanted {
            graph.cycles(scope, &components, steps)
        } else {
            Vec::new()
        };
        (members, cycles)
    }
}

fn in_graph(scope: Scope<'_, '_>, promise: Promise, steps: u64) -> Vec<Vec<Step>> {
    let graph = Graph::new(scope, promise);
    graph.cycles(scope, &graph.components(), steps)
}
