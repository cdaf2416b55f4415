//! What contradicts a promise.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

/// Transactions that contradict a promise. [`explain`](Self::explain) describes them in words.
///
/// Transactions are named by their index in the history, and their actions by the index in the
/// transaction.
#[derive(Clone, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
pub struct Anomaly {
    pub kind: AnomalyKind,
    pub proof: Proof,
}

/// Why no execution explains some transactions.
#[derive(Clone, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
pub enum Proof {
    /// The answer to a read is impossible by itself.
    Misread {
        operation: usize,
        action: usize,
        misread: Misread,
    },
    /// Each transaction must come before the next, and the last one before the first.
    Cycle(Vec<Edge>),
    /// Two transactions wrote a key, and nobody saw in which order. Both orders are impossible.
    Either {
        key: Bytes,
        first: usize,
        second: usize,
        /// Why `first` did not write before `second`, and why `second` did not write before
        /// `first`.
        proofs: Box<[Self; 2]>,
    },
}

impl Proof {
    /// Returns this proof and all proofs inside it. Uses no recursion, because proofs can be deep.
    pub(super) fn parts(&self) -> impl Iterator<Item = &Self> {
        let mut open = alloc::vec![self];
        core::iter::from_fn(move || {
            let part = open.pop()?;
            if let Self::Either { proofs, .. } = part {
                open.extend(proofs.iter().rev());
            }
            Some(part)
        })
    }

    /// Returns the contradiction of each case: every cycle or wrong read in this proof.
    pub fn cases(&self) -> impl Iterator<Item = &Self> {
        let parts = self.parts();
        parts.filter(|part| !matches!(part, Self::Either { .. }))
    }
}

/// Why the answer to a read is impossible.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
pub enum Misread {
    /// The read returned a value that nobody wrote, or no value from a register that has an
    /// [initial](super::Options::initial) one.
    Unwritten,
    /// The read returned a value twice that was written once.
    Duplicate,
    /// The transaction did not see what it had written itself.
    MissesOwn,
    /// The transaction saw what it wrote later.
    SeesOwnLater,
    /// The value was written by a transaction that failed.
    Aborted { writer: usize },
    /// The value was overwritten by its own transaction before that one ended.
    Intermediate { writer: usize },
    /// The order of the list contradicts this action. That is either a read which returned another
    /// order, or an append. The list then has the next append of that transaction, without this one
    /// before it.
    Disordered { operation: usize, action: usize },
}

/// One transaction comes before another.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
pub struct Edge {
    pub from: usize,
    pub to: usize,
    pub because: Because,
}

/// Why one transaction comes before another.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Because {
    /// Both belong to one process, which called `from` first.
    Session,
    /// `from` returned before `to` was called.
    RealTime,
    /// This action of `to` read what `from` had written.
    Read(usize),
    /// This action of `from` wrote a key before this action of `to`.
    Overwritten(usize, usize),
    /// This action of `from` read a key before this action of `to` wrote it.
    Missed(usize, usize),
}

/// The name of an anomaly. `Display` writes it as engineers call it, with the name of Adya's
/// theory.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum AnomalyKind {
    /// A read returned a value that nobody wrote, or a register lost its value.
    GarbageRead,
    /// A read returned a value twice.
    DuplicateValue,
    /// A transaction did not see its own writes as it made them.
    OwnWrites,
    /// G1a: a transaction read what another one had rolled back.
    AbortedRead,
    /// G1b: a transaction read what another one was still changing.
    IntermediateRead,
    /// Two reads returned the same values in different orders, or a list has an append of a
    /// transaction without the earlier ones before it.
    IncompatibleOrder,
    /// G0: the writes of some transactions are mixed.
    DirtyWrite,
    /// G1c: transactions read from each other in a circle.
    CircularRead,
    /// A transaction saw one part of another transaction, and missed another part.
    ReadSkew,
    /// Two transactions changed the same old state.
    LostUpdate,
    /// A transaction missed something that it had to know of, through others.
    SingleMiss,
    /// Two readers saw two writes in different orders.
    LongFork,
    /// Transactions missed each other's writes in a circle, never two in a row.
    SeparateMisses,
    /// Two transactions each decided on what the other one changed.
    WriteSkew,
    /// G2: transactions missed each other's writes in a circle.
    CircularMiss,
    /// A process did not see its own earlier write.
    ReadYourWrites,
    /// A process saw a value, and then an older one.
    MonotonicReads,
    /// A transaction saw a later write of a process, and missed an earlier one.
    MonotonicWrites,
    /// A transaction saw a write, and missed what its writer had seen before.
    WritesFollowReads,
    /// A transaction missed a write that had returned before it was called.
    StaleRead,
}
