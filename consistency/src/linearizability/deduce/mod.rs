//! What the answers show before any search.
//!
//! Each rule takes the operations of one object, and implements
//! [`Model::deduce`](crate::Model::deduce). It reasons about a history with fewer demands than the
//! real one. So a contradiction is final, but an order is a guess, which the checker verifies.

mod arrange;
mod counter;
mod register;
mod rising;
mod set;
mod strings;

pub(crate) use arrange::{Plan, arrange};
pub(crate) use counter::{bounds, counter};
pub(crate) use register::register;
pub(crate) use rising::{Rise, rising};
pub(crate) use set::set;
pub(crate) use strings::strings;

use alloc::vec::Vec;

use super::quick::{Quick, Timed};

/// An operation with its input, and with its answer if that counts.
pub(crate) type Asked<'a, I, O> = Timed<(&'a I, Option<&'a O>)>;

/// What an operation adds to a counter, and by how much the counter had grown before, if the answer
/// shows that.
pub(crate) type Growth = (u64, Option<i128>);

impl Quick {
    /// Tries another rule if this one has no answer.
    pub(crate) fn or_else(self, other: impl FnOnce() -> Self) -> Self {
        match self {
            Self::Unsuited => other(),
            answer => answer,
        }
    }
}

pub(crate) fn violated(suspects: impl IntoIterator<Item = usize>) -> Quick {
    let kept = suspects.into_iter().collect();
    Quick::Violated { kept }
}

/// The call or the return of an operation.
pub(crate) struct Event {
    pub(crate) time: u64,
    pub(crate) is_return: bool,
    /// The index of the operation.
    pub(crate) at: usize,
}

/// All calls and returns, sorted by time. At equal times, calls come first.
pub(crate) fn events<A>(operations: &[Timed<A>]) -> Vec<Event> {
    let mut events = Vec::with_capacity(2 * operations.len());
    for (at, operation) in operations.iter().enumerate() {
        events.push(Event {
            time: operation.call,
            is_return: false,
            at,
        });
        events.extend(operation.ret.map(|time| Event {
            time,
            is_return: true,
            at,
        }));
    }
    events.sort_unstable_by_key(|event| (event.time, event.is_return, event.at));
    events
}
