//! Consecutive entries that are shared as one.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::hash::{Hash, Hasher};
use core::ops::Range;
use core::slice;

use crate::entry::{EntryRef, Index, Payload, Position};
use crate::membership::Membership;
use crate::wire::ENTRY_HEADER_BYTES;

/// The memory that an entry takes besides its payload, in bytes. An estimate, for the limits in
/// [`Config`](crate::Config).
pub(crate) const ENTRY_OVERHEAD: usize = 64;

/// One or more consecutive entries of one term.
///
/// It is a single pointer, so messages and events that contain it are cheap to move. Cloning it
/// increments one reference count.
///
/// A batch of empty entries is a *run*: it stores only their number. Empty entries are always in
/// runs.
#[derive(Clone, Debug)]
pub(crate) struct Batch(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    first: Position,
    last: Index,
    len: u32,
    changes_members: bool,
    /// The memory that the entries take, in bytes.
    cost: usize,
    encoded_len: usize,
    payloads: Payloads,
}

#[derive(Debug)]
pub(crate) enum Payloads {
    /// Stored inline, so that a single proposal needs one allocation.
    One(Payload),
    Many(Box<[Payload]>),
    /// A range of the payloads of another batch, which is not a `Part` itself.
    Part(Batch, Range<usize>),
    /// The batch is a run.
    Run,
}

impl Payloads {
    /// The payloads; empty for a run.
    #[inline]
    fn as_slice(&self) -> &[Payload] {
        match self {
            Self::One(payload) => slice::from_ref(payload),
            Self::Many(payloads) => payloads,
            Self::Part(..) | Self::Run => self.as_rare_slice(),
        }
    }

    #[inline(never)]
    fn as_rare_slice(&self) -> &[Payload] {
        match self {
            Self::Part(of, part) => of.payloads().get(part.clone()).unwrap_or_default(),
            _ => &[],
        }
    }
}

impl FromIterator<Payload> for Payloads {
    fn from_iter<I: IntoIterator<Item = Payload>>(payloads: I) -> Self {
        let mut payloads = payloads.into_iter();
        if payloads.size_hint() == (1, Some(1))
            && let Some(payload) = payloads.next()
        {
            return Self::One(payload);
        }
        Self::Many(payloads.collect())
    }
}

impl Batch {
    /// A batch of 1 to 2^32 - 1 payloads. An empty payload must be the only one.
    pub(crate) fn new(first: Position, payloads: Payloads) -> Self {
        let all = payloads.as_slice();
        if let [Payload::Empty] = all {
            return Self::run(first, 1);
        }
        let bytes = all.iter().map(Payload::len).sum();
        let is_membership = |payload: &Payload| matches!(payload, Payload::Membership(_));
        let changes_members = all.iter().any(is_membership);
        Self::share(first, payloads, bytes, changes_members)
    }

    /// Like [`new`](Self::new), for payloads that are all commands and whose size is known.
    pub(crate) fn of_commands(first: Position, payloads: Payloads, bytes: usize) -> Self {
        Self::share(first, payloads, bytes, false)
    }

    #[inline]
    fn share(first: Position, payloads: Payloads, bytes: usize, changes_members: bool) -> Self {
        let all = payloads.as_slice();
        debug_assert!(!all.contains(&Payload::Empty), "empty entries are in runs");
        let count = all.len();
        let len = u32::try_from(count).unwrap_or(u32::MAX);
        debug_assert!(len > 0, "a batch has an entry");
        Self(Arc::new(Shared {
            first,
            last: last_index(first, len),
            len,
            changes_members,
            cost: bytes + count * ENTRY_OVERHEAD,
            encoded_len: bytes + count * ENTRY_HEADER_BYTES,
            payloads,
        }))
    }

    /// A run of at least one empty entry.
    pub(crate) fn run(first: Position, len: u32) -> Self {
        debug_assert!(len > 0, "a batch has an entry");
        Self(Arc::new(Shared {
            first,
            last: last_index(first, len),
            len,
            changes_members: false,
            cost: ENTRY_OVERHEAD,
            encoded_len: ENTRY_HEADER_BYTES,
            payloads: Payloads::Run,
        }))
    }

    #[inline]
    pub(crate) fn first(&self) -> Position {
        self.0.first
    }

    #[inline]
    pub(crate) fn last(&self) -> Position {
        Position {
            term: self.0.first.term,
            index: self.0.last,
        }
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.0.len as usize
    }

    #[inline]
    pub(crate) fn is_from_to(&self, from: Index, to: Index) -> bool {
        to == self.0.last && from == self.0.first.index
    }

    #[inline]
    pub(crate) fn is_run(&self) -> bool {
        matches!(self.0.payloads, Payloads::Run)
    }

    #[inline]
    pub(crate) fn has_only_commands(&self) -> bool {
        !self.changes_members() && !self.is_run()
    }

    #[inline]
    pub(crate) fn changes_members(&self) -> bool {
        self.0.changes_members
    }

    /// The memory that the entries take, in bytes.
    #[inline]
    pub(crate) fn cost(&self) -> usize {
        self.0.cost
    }

    #[inline]
    pub(crate) fn encoded_len(&self) -> usize {
        self.0.encoded_len
    }

    pub(crate) fn get(&self, at: usize) -> Option<EntryRef<'_>> {
        let payload = if self.is_run() {
            (at < self.len()).then_some(&Payload::Empty)
        } else {
            self.payloads().get(at)
        };
        Some(EntryRef {
            position: self.position(at),
            payload: payload?,
        })
    }

    pub(crate) fn iter(&self) -> BatchIter<'_> {
        BatchIter {
            next: self.first(),
            payloads: self.payloads().iter(),
            empty: if self.is_run() { self.0.len } else { 0 },
        }
    }

    pub(crate) fn memberships(&self) -> impl Iterator<Item = (Index, &Membership)> + '_ {
        let entries = self.changes_members().then(|| self.iter());
        let entries = entries.into_iter().flatten();
        entries.filter_map(|entry| match entry.payload {
            Payload::Membership(membership) => Some((entry.position.index, membership)),
            _ => None,
        })
    }

    /// The records of the encoded batch, each with the number of entries that it stands for: one
    /// record for each entry, or one for a whole run.
    pub(crate) fn records(&self) -> impl Iterator<Item = (EntryRef<'_>, u32)> {
        let (records, each) = if self.is_run() {
            (1, self.0.len)
        } else {
            (self.len(), 1)
        };
        self.iter().take(records).map(move |entry| (entry, each))
    }

    #[inline]
    fn payloads(&self) -> &[Payload] {
        self.0.payloads.as_slice()
    }

    fn position(&self, at: usize) -> Position {
        let Position { term, index } = self.first();
        Position {
            term,
            index: Index(index.0.saturating_add(at as u64)),
        }
    }
}

// Growing runs.
impl Batch {
    /// Whether an empty entry at `next` would extend this run.
    pub(crate) fn can_grow_by(&self, next: Position) -> bool {
        self.is_run()
            && self.0.len < u32::MAX
            && self.last().index < next.index
            && self.position(self.len()) == next
    }

    /// Extends this run by the run `next` if that follows. Returns the part of `next` that does not
    /// fit.
    pub(crate) fn join(&mut self, next: Self) -> Option<Self> {
        if !next.is_run() || !self.can_grow_by(next.first()) {
            return Some(next);
        }
        let taken = next.0.len.min(u32::MAX - self.0.len);
        *self = Self::run(self.first(), self.0.len + taken);
        next.skip(taken as usize)
    }
}

// Slices of a batch. An empty slice is `None`.
impl Batch {
    /// At most `take` entries after the first `skip`.
    pub(crate) fn slice(&self, skip: usize, take: usize) -> Option<Self> {
        let len = self.len().saturating_sub(skip).min(take);
        match len {
            0 => None,
            _ if len == self.len() => Some(self.clone()),
            _ => Some(self.part(skip, len)),
        }
    }

    /// The entries after the first `skip`.
    pub(crate) fn skip(self, skip: usize) -> Option<Self> {
        match skip {
            0 => Some(self),
            _ => self.slice(skip, self.len()),
        }
    }

    /// The entries before `index`.
    pub(crate) fn before(&self, index: Index) -> Option<Self> {
        self.slice(0, self.count_before(index))
    }

    /// The entries from `index` on.
    pub(crate) fn from(&self, index: Index) -> Option<Self> {
        self.slice(self.count_before(index), self.len())
    }

    pub(crate) fn count_before(&self, index: Index) -> usize {
        let count = index.0.saturating_sub(self.first().index.0);
        usize::try_from(count).unwrap_or(usize::MAX).min(self.len())
    }

    /// The entries `skip..to`, or as many of them as fit in `max_bytes` when encoded, but at least
    /// `at_least`.
    pub(crate) fn fitting(
        &self,
        skip: usize,
        to: usize,
        max_bytes: usize,
        at_least: usize,
    ) -> Option<Self> {
        let wanted = to.saturating_sub(skip);
        if wanted == self.len() && self.encoded_len() <= max_bytes {
            return Some(self.clone());
        }
        if self.is_run() {
            let fits = self.encoded_len() <= max_bytes;
            return self.slice(skip, if fits { wanted } else { at_least.min(wanted) });
        }
        let mut bytes = 0_usize;
        let fits = |payload: &&Payload| {
            bytes = bytes.saturating_add(ENTRY_HEADER_BYTES + payload.len());
            bytes <= max_bytes
        };
        let part = self.payloads().get(skip..).unwrap_or_default().iter();
        let fitting = part.take(wanted).take_while(fits).count();
        self.slice(skip, fitting.max(at_least.min(wanted)))
    }

    fn part(&self, skip: usize, len: usize) -> Self {
        let first = self.position(skip);
        let (of, start) = match &self.0.payloads {
            Payloads::Run => return Self::run(first, u32::try_from(len).unwrap_or(u32::MAX)),
            Payloads::Part(of, part) => (of, part.start + skip),
            Payloads::One(_) | Payloads::Many(_) => (self, skip),
        };
        Self::new(first, Payloads::Part(of.clone(), start..start + len))
    }
}

/// The last of `len` entries, at most the greatest index.
fn last_index(first: Position, len: u32) -> Index {
    Index(first.index.0.saturating_add(u64::from(len) - 1))
}

impl PartialEq for Batch {
    fn eq(&self, other: &Self) -> bool {
        self.first() == other.first()
            && self.0.len == other.0.len
            && self.payloads() == other.payloads()
    }
}

impl Eq for Batch {}

impl Hash for Batch {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.first().hash(state);
        self.0.len.hash(state);
        self.payloads().hash(state);
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct BatchIter<'a> {
    next: Position,
    payloads: slice::Iter<'a, Payload>,
    /// The remaining entries of a run.
    empty: u32,
}

impl BatchIter<'_> {
    pub(crate) fn len(&self) -> usize {
        self.payloads.len() + self.empty as usize
    }
}

impl<'a> Iterator for BatchIter<'a> {
    type Item = EntryRef<'a>;

    fn next(&mut self) -> Option<EntryRef<'a>> {
        let payload = match self.payloads.next() {
            Some(payload) => payload,
            None => {
                self.empty = self.empty.checked_sub(1)?;
                &Payload::Empty
            }
        };
        let position = self.next;
        self.next.index = position.index.next();
        Some(EntryRef { position, payload })
    }
}
