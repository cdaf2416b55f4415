//! Which isolations forbid a cycle, and which order a proof needs.

use super::{Because, Edge, Isolation, Order, Proof};

/// Returns whether an isolation forbids a cycle with these edges.
pub(super) fn forbids(isolation: Isolation, cycle: &[Edge]) -> bool {
    use Isolation::{
        Causal, MonotonicView, ParallelSnapshot, Pram, Prefix, ReadAtomic, ReadCommitted,
        ReadUncommitted, Serializable, Snapshot,
    };
    let count =
        |is_one: fn(Because) -> bool| cycle.iter().filter(|edge| is_one(edge.because)).count();
    let is_missed = |because| matches!(because, Because::Missed(..));
    let missed = count(is_missed);
    let read = count(|because| matches!(because, Because::Read(_)));
    let overwritten = count(|because| matches!(because, Because::Overwritten(..)));
    // Each edge with the one before it.
    let pairs =
        || (0..cycle.len()).map(|at| (cycle[(at + cycle.len() - 1) % cycle.len()], cycle[at]));
    // The cycles that each isolation forbids. The last line adds those of the weaker isolations.
    let has_pattern = |isolation| match isolation {
        // Adya's G0: writes alone contradict each other.
        ReadUncommitted => missed + read == 0,
        // Adya's G1c: information flows in a circle.
        ReadCommitted => missed == 0,
        // The transaction first read from the other one, and then missed something of it. One read
        // of a set can do both.
        MonotonicView => {
            let is_later = |(before, edge): (Edge, Edge)| match (before.because, edge.because) {
                (Because::Read(first), Because::Missed(then, _)) => first <= then,
                _ => false,
            };
            cycle.len() == 2 && missed == 1 && pairs().any(is_later)
        }
        // A transaction missed a write of one that it read from, or that came directly before it.
        ReadAtomic => cycle.len() == 2 && missed == 1 && overwritten == 0,
        // In these three, a transaction missed a write on a path that leads to it. They differ in
        // the edges that the path may have.
        Pram => missed == 1 && overwritten == 0 && read <= 1,
        Causal => missed == 1 && overwritten == 0,
        ParallelSnapshot => missed == 1,
        // Each transaction that missed a write is reached by an edge that ends at its start: see
        // the table in `graph`.
        Prefix => pairs().all(|(before, edge)| {
            let is_seen =
                !is_missed(before.because) && !matches!(before.because, Because::Overwritten(..));
            !is_missed(edge.because) || is_seen
        }),
        // Snapshot isolation allows only cycles with two missed writes in a row (Fekete et al.,
        // 2005).
        Snapshot => {
            pairs().all(|(before, edge)| !is_missed(edge.because) || !is_missed(before.because))
        }
        Serializable => true,
    };
    Isolation::ALL
        .into_iter()
        .any(|weaker| isolation.implies(weaker) && has_pattern(weaker))
}

/// Returns the weakest order that has all edges of a proof.
pub(super) fn order_of(proof: &Proof) -> Order {
    match proof {
        Proof::Misread { .. } => Order::Any,
        Proof::Cycle(cycle) => {
            let orders = cycle.iter().map(|edge| match edge.because {
                Because::Session => Order::Session,
                Because::RealTime => Order::RealTime,
                Because::Read(_) | Because::Overwritten(..) | Because::Missed(..) => Order::Any,
            });
            orders.max().unwrap_or(Order::Any)
        }
        Proof::Either { proofs, .. } => order_of(&proofs[0]).max(order_of(&proofs[1])),
    }
}

/// Returns whether an isolation from read committed on forbids all cycles of a proof.
pub(super) fn forbids_all(isolation: Isolation, proof: &Proof) -> bool {
    match proof {
        Proof::Misread { .. } => false,
        Proof::Cycle(cycle) => forbids(isolation, cycle),
        Proof::Either { proofs, .. } => proofs.iter().all(|proof| forbids_all(isolation, proof)),
    }
}
