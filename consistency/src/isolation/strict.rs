//! Lends the search for an order of writes to the checker of linearizability.

use alloc::vec::Vec;

use super::facts::Facts;
use super::graph::Returns;
use super::index::Index;
use super::meter::Meter;
use super::reads::{Ambiguous, Reads, Unanswered};
use super::refutation::proof;
use super::search::{Search, Searched};
use super::serial::by_call;
use super::{Packed, Promise};
use crate::{Budget, Inconclusive, Transactions};

/// The result of [`strict_order`]. Transactions are positions in the history.
pub(crate) enum Strict {
    /// The committed transactions, in an order that is strict serializable.
    Order(Vec<usize>),
    /// These transactions have no such order.
    Conflict(Vec<usize>),
}

/// Searches for a strict serializable order of transactions on registers. Returns `None` if the
/// budget runs out, or a single read is impossible.
pub(crate) fn strict_order(history: &Transactions, budget: Budget) -> Option<Strict> {
    let packed = Packed::default();
    let index = Index::new(history, &packed, false).ok()?;
    let reads = Reads::new(
        &index,
        None,
        Unanswered::CommittedIfRead,
        Ambiguous::Guessed,
    )
    .ok()?;
    if reads.impossible.is_some() {
        return None;
    }
    let facts = Facts::new(&index, reads).ok()?;
    let returns = Returns::new(&facts);
    let limit = budget.steps;
    let mut go_on = |_| true;
    let mut meter = Meter::new(history.len(), Inconclusive::Steps { limit }, &mut go_on);
    meter.left = limit;
    let promise = Promise::STRICT_SERIALIZABLE;
    let mut search = Search::new(
        &facts,
        &returns,
        promise,
        &by_call(&facts),
        budget.memory_bytes,
    );
    Some(match search.run(&mut meter).ok()? {
        Searched::Kept(_) => {
            Strict::Order(search.commits().iter().map(|it| it.0 as usize).collect())
        }
        Searched::Broken(refutation) => Strict::Conflict(proof(&facts, &refutation).transactions()),
    })
}
