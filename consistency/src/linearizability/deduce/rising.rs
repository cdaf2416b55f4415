//! A level that never falls, such as a revision or a fencing token.

use alloc::vec::Vec;

use super::{Event, Quick, Timed, events, violated};

/// What an answer shows about the level.
#[derive(Clone, Copy)]
pub(crate) struct Rise {
    /// The level was at most this before the operation.
    pub(crate) from: u128,
    /// The level was at least this afterwards.
    pub(crate) to: u128,
}

impl Rise {
    pub(crate) const fn at(level: u128) -> Self {
        Self {
            from: level,
            to: level,
        }
    }

    pub(crate) const fn at_least(level: u128) -> Self {
        Self {
            from: u128::MAX,
            to: level,
        }
    }
}

/// Looks for two answers of which neither can be the first. Never finds an order.
///
/// `rise` gets an answered operation, and the level that had certainly been reached at its call.
pub(crate) fn rising<A>(operations: &[Timed<A>], rise: impl Fn(&A, u128) -> Option<Rise>) -> Quick {
    let mut rises = alloc::vec![None::<Rise>; operations.len()];
    // For each operation, the one that had set the level at its call, if its rise depends on that.
    let mut causes = alloc::vec![None; operations.len()];
    let conflict = |causes: &[Option<usize>], pair: [Option<usize>; 2]| {
        let with_causes = |at| core::iter::successors(at, |&at: &usize| causes[at]);
        let suspects = pair.into_iter().flat_map(with_causes);
        violated(suspects.map(|at| operations[at].position))
    };
    let mut level = 0;
    let mut witness = None;
    for Event { is_return, at, .. } in events(operations) {
        let Timed { ret, action, .. } = &operations[at];
        if is_return {
            if let Some(Rise { to, .. }) = rises[at].filter(|rise| rise.to > level) {
                level = to;
                witness = Some(at);
            }
        } else if let Some(own) = ret.and_then(|_| rise(action, level)) {
            if own.from < level {
                return conflict(&causes, [witness, Some(at)]);
            }
            rises[at] = Some(own);
            causes[at] = witness.filter(|_| rise(action, 0).is_none_or(|it| it.to != own.to));
        }
    }

    // Whatever the times are, no operation fits inside the rise of another one.
    let known = rises.iter().enumerate();
    let mut sorted = Vec::from_iter(known.filter_map(|(at, rise)| {
        let Rise { from, to } = (*rise)?;
        (from <= to).then_some((from, to, at))
    }));
    sorted.sort_unstable();
    for pair in sorted.windows(2) {
        if let [(_, to, first), (from, _, second)] = *pair
            && from < to
        {
            return conflict(&causes, [Some(first), Some(second)]);
        }
    }
    Quick::Unsuited
}
