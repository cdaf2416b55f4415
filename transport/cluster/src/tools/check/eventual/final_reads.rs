//! Finds the final reads of a history.
//!
//! If a file marks reads as final, exactly those are final. Otherwise the last read of each key by
//! each client is final, if it began after the last update of the whole history. The last update
//! of the key is too early: a client that times out on another key continues as a new process, and
//! so its old process never reads the key again.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consistency::Outcome;

use super::{Converges, KeyedHistory, Update, latest, updates};
use crate::tools::check::decide::Undecided;
use crate::tools::check::load::Loaded;

/// The maximum number of reads without an answer that a report names.
const MAX_NAMED: usize = 10;

pub(super) struct FinalReads {
    /// The positions in the history, also of the reads without an answer.
    pub(super) positions: BTreeSet<usize>,
    pub(super) are_marked: bool,
}

impl FinalReads {
    pub(super) fn find<M: Converges>(model: &M, loaded: &KeyedHistory<M>) -> Self {
        let operations = &loaded.history.operations;
        let origins = &loaded.origins;
        let is_marked_read = |at: &usize| {
            loaded.marks.finals.contains(&origins.numbers[*at])
                && model.is_read(&operations[*at].input.1)
        };
        let marked: BTreeSet<_> = (0..operations.len()).filter(is_marked_read).collect();
        let are_marked = !marked.is_empty();
        Self {
            positions: if are_marked {
                marked
            } else {
                last_reads(model, loaded)
            },
            are_marked,
        }
    }

    /// Names the final reads that failed or timed out, if there are any.
    ///
    /// A later answer to the same client does not replace a marked read, because it may come from
    /// another replica.
    pub(super) fn unanswered<I, O>(&self, loaded: &Loaded<I, O>) -> Option<Undecided> {
        let operations = &loaded.history.operations;
        let has_no_answer = |at: &&usize| !matches!(operations[**at].output, Outcome::Ok(_));
        let unanswered = Vec::from_iter(self.positions.iter().filter(has_no_answer));
        let name = |at: &&usize| {
            let client = operations[**at].process;
            format!("client {client} in line {}", loaded.origins.lines[**at])
        };
        let mut names = Vec::from_iter(unanswered.iter().take(MAX_NAMED).map(name));
        if unanswered.len() > MAX_NAMED {
            names.push("and others".to_owned());
        }
        (!unanswered.is_empty()).then(|| Undecided::UnansweredFinalReads {
            count: unanswered.len(),
            total: self.positions.len(),
            reads: names.join(", "),
        })
    }
}

/// The final reads of a file without marks.
fn last_reads<M: Converges>(model: &M, loaded: &KeyedHistory<M>) -> BTreeSet<usize> {
    let operations = &loaded.history.operations;
    let mut positions = Vec::from_iter(0..operations.len());
    let updates = updates(model, operations, &positions);
    let last_updates = latest(updates.iter(), Update::end);
    let precedes = loaded.history.precedence();
    positions.retain(|&at| {
        let operation = &operations[at];
        let is_earlier =
            |update: &&Update<'_, M>| update.end() < operation.call || precedes(update.at, at);
        M::reads_all(&operation.input.1) && last_updates.iter().all(is_earlier)
    });
    // Sorts the reads of a client in their order.
    let turn = |&at: &usize| match &operations[at] {
        read if matches!(read.output, Outcome::Unknown) => (read.call, read.call, at),
        read => (read.call, read.ret, at),
    };
    positions.sort_by_key(turn);
    let mut by_client = BTreeMap::<_, BTreeMap<_, _>>::new();
    for at in positions {
        let operation = &operations[at];
        let by_key = by_client.entry(operation.process).or_default();
        by_key.insert(&operation.input.0, at);
    }
    // A timeout can end a process while it still waits for the replicas to converge.
    for by_key in by_client.values_mut() {
        let last = by_key.values().copied().max_by_key(turn);
        if last.is_some_and(|at| matches!(operations[at].output, Outcome::Unknown)) {
            by_key.retain(|_, at| !matches!(operations[*at].output, Outcome::Ok(_)));
        }
    }
    by_client
        .into_values()
        .flat_map(BTreeMap::into_values)
        .collect()
}
