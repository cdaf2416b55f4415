//! Names anomalies.

use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;

use super::shapes::order_of;
use super::{Anomaly, AnomalyKind, Because, Edge, Misread, Options, Order, Proof};
use crate::{Action, Outcome, Seen, Transactions};

/// Returns the name of an anomaly.
pub(super) fn kind_of(proof: &Proof) -> AnomalyKind {
    match proof {
        Proof::Misread { misread, .. } => match misread {
            Misread::Unwritten => AnomalyKind::GarbageRead,
            Misread::Duplicate => AnomalyKind::DuplicateValue,
            Misread::MissesOwn | Misread::SeesOwnLater => AnomalyKind::OwnWrites,
            Misread::Aborted { .. } => AnomalyKind::AbortedRead,
            Misread::Intermediate { .. } => AnomalyKind::IntermediateRead,
            Misread::Disordered { .. } => AnomalyKind::IncompatibleOrder,
        },
        Proof::Cycle(cycle) => of_cycle(cycle),
        Proof::Either { .. } => kind_of(mildest(proof)),
    }
}

/// Returns the case that names a proof. It is the mildest one, as nobody knows which of them
/// happened.
fn mildest(proof: &Proof) -> &Proof {
    let mildest = proof.cases().max_by_key(|case| kind_of(case) as u8);
    mildest.unwrap_or(proof)
}

/// The kinds of edges, in short.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Short {
    Order,
    Read,
    Written,
    Missed,
}

fn of_cycle(cycle: &[Edge]) -> AnomalyKind {
    use Short::{Missed, Order, Read, Written};
    let short = |edge: &Edge| match edge.because {
        Because::Session | Because::RealTime => Order,
        Because::Read(_) => Read,
        Because::Overwritten(..) => Written,
        Because::Missed(..) => Missed,
    };
    let kinds = || cycle.iter().map(short);
    let count = |kind| kinds().filter(|one| *one == kind).count();
    // Whether the cycle is a rotation of `expected`.
    let is = |expected: &[Short]| {
        let turns = 0..cycle.len();
        expected.len() == cycle.len()
            && turns.into_iter().any(|turn| {
                kinds()
                    .cycle()
                    .skip(turn)
                    .zip(expected)
                    .all(|(one, other)| one == *other)
            })
    };
    let in_time = cycle.iter().any(|edge| edge.because == Because::RealTime);
    let next_is_missed = || kinds().zip(kinds().cycle().skip(1));
    match count(Missed) {
        0 if count(Read) == 0 => AnomalyKind::DirtyWrite,
        0 => AnomalyKind::CircularRead,
        _ if in_time && count(Missed) == 1 => AnomalyKind::StaleRead,
        _ if is(&[Order, Missed]) => AnomalyKind::ReadYourWrites,
        _ if is(&[Read, Order, Missed]) => AnomalyKind::MonotonicReads,
        _ if is(&[Order, Read, Missed]) => AnomalyKind::MonotonicWrites,
        _ if is(&[Read, Order, Read, Missed]) => AnomalyKind::WritesFollowReads,
        _ if is(&[Written, Missed]) && is_one_key(cycle) => AnomalyKind::LostUpdate,
        _ if is(&[Read, Missed]) => AnomalyKind::ReadSkew,
        1 => AnomalyKind::SingleMiss,
        _ if is(&[Read, Missed, Read, Missed]) => AnomalyKind::LongFork,
        _ if is(&[Missed, Missed]) => AnomalyKind::WriteSkew,
        _ if next_is_missed().all(|pair| pair != (Missed, Missed)) => AnomalyKind::SeparateMisses,
        _ => AnomalyKind::CircularMiss,
    }
}

/// Whether the write that was missed is the one that was overwritten.
fn is_one_key(cycle: &[Edge]) -> bool {
    let mut writes = cycle.iter().filter_map(|edge| match edge.because {
        Because::Missed(_, write) => Some((edge.to, write)),
        Because::Overwritten(write, _) => Some((edge.from, write)),
        _ => None,
    });
    writes.next() == writes.next()
}

impl Anomaly {
    /// Returns the names that Elle has for this anomaly, such as `G-single-realtime`. Elle has none
    /// for a garbage read.
    pub fn elle_names(&self, history: &Transactions, options: &Options) -> Vec<String> {
        let names: &[&str] = match *mildest(&self.proof) {
            Proof::Misread {
                operation,
                action,
                misread,
            } => match misread {
                Misread::Unwritten => &[],
                Misread::Duplicate => &["duplicate-elements"],
                Misread::MissesOwn => &["internal"],
                Misread::SeesOwnLater => &["future-read"],
                Misread::Aborted { writer }
                    if !options.sets && is_built_on(history, writer, operation, action) =>
                {
                    &["G1a", "dirty-update"]
                }
                Misread::Aborted { .. } => &["G1a"],
                Misread::Intermediate { .. } => &["G1b"],
                Misread::Disordered { .. } => &["incompatible-order"],
            },
            Proof::Cycle(ref cycle) => match self.proof.cases().map(order_of).max() {
                Some(Order::RealTime) => return vec![format!("{}-realtime", class_of(cycle))],
                Some(Order::Session) => return vec![format!("{}-process", class_of(cycle))],
                _ if self.kind == AnomalyKind::LostUpdate && both_read(history, cycle) => {
                    &["lost-update", "G2-item"]
                }
                _ => &[class_of(cycle)],
            },
            Proof::Either { .. } => &[],
        };
        names.iter().map(|name| String::from(*name)).collect()
    }
}

/// Returns Adya's class of a cycle, whatever its edges of sessions and of real time.
fn class_of(cycle: &[Edge]) -> &'static str {
    let is_missed = |edge: &Edge| matches!(edge.because, Because::Missed(..));
    let is_read = |edge: &Edge| matches!(edge.because, Because::Read(_));
    let mut pairs = cycle.iter().zip(cycle.iter().cycle().skip(1));
    match cycle.iter().filter(|edge| is_missed(edge)).count() {
        0 if cycle.iter().any(is_read) => "G1c",
        0 => "G0",
        1 => "G-single",
        _ if pairs.any(|(one, next)| is_missed(one) && is_missed(next)) => "G2-item",
        _ => "G-nonadjacent",
    }
}

/// Whether the transaction whose update was lost had read the key, too. Elle speaks of a lost
/// update only then.
fn both_read(history: &Transactions, cycle: &[Edge]) -> bool {
    cycle.iter().any(|edge| {
        let (Because::Overwritten(write, _), Some(writer)) =
            (edge.because, history.operations.get(edge.from))
        else {
            return false;
        };
        let key = writer.input.get(write).map(Action::key);
        let mut before = writer.input.iter().take(write);
        before.any(|action| matches!(action, Action::Read { key: same } if Some(same) == key))
    })
}

/// Whether a read of a list shows a committed value after a value of `writer`.
fn is_built_on(history: &Transactions, writer: usize, reader: usize, read: usize) -> bool {
    let operations = &history.operations;
    let (Some(writer), Some(reader)) = (operations.get(writer), operations.get(reader)) else {
        return false;
    };
    let (Some(action), Outcome::Ok(seen)) = (reader.input.get(read), &reader.output) else {
        return false;
    };
    let Some(Seen::List(list)) = seen.get(read) else {
        return false;
    };
    let appends = list.iter().map(|value| Action::Append {
        key: action.key().clone(),
        value: value.clone(),
    });
    let mut later = appends.skip_while(|append| !writer.input.contains(append));
    let Some(next) = later.find(|append| !writer.input.contains(append)) else {
        return false;
    };
    let mut committed = operations
        .iter()
        .filter(|one| !matches!(one.output, Outcome::Failed));
    committed.any(|one| one.input.contains(&next))
}

impl AnomalyKind {
    /// Returns the name in the theory of Adya; `None` if it has none. See also
    /// [`Anomaly::elle_names`].
    pub const fn adya(self) -> Option<&'static str> {
        Some(match self {
            Self::AbortedRead => "G1a",
            Self::IntermediateRead => "G1b",
            Self::DirtyWrite => "G0",
            Self::CircularRead => "G1c",
            Self::ReadSkew | Self::LostUpdate | Self::SingleMiss => "G-single",
            Self::LongFork | Self::SeparateMisses => "G-nonadjacent",
            Self::WriteSkew | Self::CircularMiss => "G2-item",
            _ => return None,
        })
    }
}

impl fmt::Display for AnomalyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::GarbageRead => "garbage read",
            Self::DuplicateValue => "duplicate value",
            Self::OwnWrites => "own writes not seen as made",
            Self::AbortedRead => "aborted read",
            Self::IntermediateRead => "intermediate read",
            Self::IncompatibleOrder => "incompatible order",
            Self::DirtyWrite => "dirty write",
            Self::CircularRead => "circular information flow",
            Self::ReadSkew => "read skew",
            Self::LostUpdate => "lost update",
            Self::SingleMiss => "missed effect",
            Self::LongFork => "long fork",
            Self::SeparateMisses => "missed effects",
            Self::WriteSkew => "write skew",
            Self::CircularMiss => "write skew of several transactions",
            Self::ReadYourWrites => "own write not read",
            Self::MonotonicReads => "non-monotonic reads",
            Self::MonotonicWrites => "non-monotonic writes",
            Self::WritesFollowReads => "writes do not follow reads",
            Self::StaleRead => "stale read",
        })
    }
}
