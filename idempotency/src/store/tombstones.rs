//! Tombstones: entries of 40 bytes that record that a request ran. They replace the records of a
//! full store.

use alloc::sync::Arc;
use core::num::NonZeroU32;

use quorate_clocks::Instant;

use super::record::Time;
use super::secret::Secret;
use crate::context::Context;
use crate::index::Index;
use crate::pages::Pages;
use crate::{Fingerprint, Key};

/// Marks a slot that does not exist. It is the largest that fits a [`Link`].
const NONE: u32 = (u32::MAX >> 1) - 1;

/// The first 96 bits of a BLAKE3 hash of a key, which is shorter than the key.
///
/// Among a billion keys, any two share a digest with a probability of 10^-11. An attacker needs
/// 2^48 trials to make such a pair. Then the second of the two keys is refused.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(super) struct KeyDigest(pub(super) [u32; 3]);

impl KeyDigest {
    pub(super) fn of(key: &Key) -> Self {
        let (text, scope_len) = key.text_and_scope_len();
        let mut hasher = Context::TOMBSTONE.hasher();
        hasher.update(&[scope_len]);
        hasher.update(text);
        let mut words = [0; 3];
        let hash = hasher.finalize();
        for (word, &bytes) in words.iter_mut().zip(hash.as_bytes().as_chunks().0) {
            *word = u32::from_le_bytes(bytes);
        }
        Self(words)
    }
}

/// When a tombstone expires.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    /// At a fixed time, because its key carries no creation time.
    Opaque,
    /// When its key is too old to run, by the creation time that the key carries.
    Aged,
}

/// All fields are made of 4-byte words, since larger ones would add padding.
#[derive(Clone, Copy)]
struct Tombstone {
    digest: KeyDigest,
    fingerprint: [u32; 4],
    /// When it expires or when its key was created, by its [`Kind`].
    at: [u32; 2],
    link: Link,
}

/// The slot of the next tombstone in the queue plus one, and in the lowest bit this tombstone's
/// [`Kind`]. It is never zero, so an `Option` of a tombstone takes no more room.
#[derive(Clone, Copy)]
struct Link(NonZeroU32);

/// The content of a tombstone, for snapshots and comparisons.
#[derive(Debug, Eq, Hash, PartialEq)]
pub(super) struct LiveTombstone {
    pub(super) digest: KeyDigest,
    pub(super) fingerprint: Fingerprint,
    pub(super) at: Instant,
}

const _: () = assert!(
    size_of::<Option<Tombstone>>() <= 40,
    "the documentation says 40 bytes"
);

/// The ends of a linked list of tombstones, in the order in which they were made.
///
/// Their times ascend: a tombstone that would expire before its predecessor gets the time of the
/// predecessor. Forgetting a request too late is safe.
#[derive(Clone, Copy, Debug)]
pub(super) struct Queue {
    first: u32,
    last: u32,
    pub(super) len: u64,
}

impl Queue {
    pub(super) const EMPTY: Self = Self {
        first: NONE,
        last: NONE,
        len: 0,
    };
}

/// The tombstones of all queues.
#[derive(Clone)]
pub(super) struct Tombstones {
    secret: Secret,
    index: Index,
    /// Frozen views share these.
    slots: Arc<Pages<Tombstone>>,
    /// The first slot that was freed. It links to the others.
    free: u32,
    len: u64,
}

impl Tombstones {
    pub(super) fn new(secret: Secret) -> Self {
        Self {
            secret,
            index: Index::new(),
            slots: Arc::new(Pages::new()),
            free: NONE,
            len: 0,
        }
    }

    /// A view that only [`live`](Self::live) can read.
    pub(super) fn freeze(&self) -> Self {
        Self {
            secret: self.secret.clone(),
            index: Index::new(),
            slots: Arc::clone(&self.slots),
            ..*self
        }
    }

    pub(super) const fn len(&self) -> u64 {
        self.len
    }

    /// The fingerprint of the request, if the key has a tombstone that has not expired.
    pub(super) fn find(&self, digest: KeyDigest, time: Time) -> Option<Fingerprint> {
        let found = self.index.find(self.hash(digest), |slot| {
            let stone = self.slots.get(slot);
            stone.is_some_and(|stone| stone.digest == digest && stone.is_live(time))
        })?;
        Some(self.slots.get(found)?.fingerprint())
    }

    pub(super) fn push(
        &mut self,
        queue: &mut Queue,
        kind: Kind,
        digest: KeyDigest,
        fingerprint: Fingerprint,
        at: Instant,
    ) {
        let at = self.last(queue).map_or(at, |last| last.max(at));
        let print = fingerprint.0;
        let stone = Tombstone {
            digest,
            fingerprint: [0, 32, 64, 96].map(|shift| (print >> shift) as u32),
            at: [0, 32].map(|shift| (at.as_nanos() >> shift) as u32),
            link: Link::new(NONE, kind),
        };
        let slot = match self.slots.get(self.free) {
            Some(free) => core::mem::replace(&mut self.free, free.link.next()),
            None if self.len < u64::from(NONE) => self.len as u32,
            // Memory runs out long before 2^31 tombstones.
            None => return,
        };
        self.index.insert(self.hash(digest), slot);
        let slots = Arc::make_mut(&mut self.slots);
        slots.put(slot, stone);
        match slots.get_mut(queue.last) {
            Some(last) => last.link.set_next(slot),
            None => queue.first = slot,
        }
        queue.last = slot;
        queue.len += 1;
        self.len += 1;
    }

    /// Removes the first tombstone of a queue. Returns its time.
    pub(super) fn pop(&mut self, queue: &mut Queue) -> Option<Instant> {
        let slot = queue.first;
        let stone = *self.slots.get(slot)?;
        self.index.remove(self.hash(stone.digest), slot);
        queue.first = stone.link.next();
        if queue.first == NONE {
            queue.last = NONE;
        }
        queue.len -= 1;
        self.len -= 1;
        if let Some(freed) = Arc::make_mut(&mut self.slots).get_mut(slot) {
            freed.link.set_next(self.free);
        }
        self.free = slot;
        Some(stone.at())
    }

    /// The time of the first tombstone of a queue.
    pub(super) fn first(&self, queue: &Queue) -> Option<Instant> {
        self.slots.get(queue.first).map(Tombstone::at)
    }

    /// Whether the first tombstone of a queue has expired.
    pub(super) fn has_expired(&self, queue: &Queue, time: Time) -> bool {
        let first = self.slots.get(queue.first);
        first.is_some_and(|first| !first.is_live(time))
    }

    fn hash(&self, digest: KeyDigest) -> u32 {
        self.secret.hash(&digest)
    }

    /// The time of the last tombstone of a queue, the latest of all.
    pub(super) fn last(&self, queue: &Queue) -> Option<Instant> {
        self.slots.get(queue.last).map(Tombstone::at)
    }

    /// The tombstones of a queue that have not expired.
    pub(super) fn live(&self, queue: &Queue, time: Time) -> impl Iterator<Item = LiveTombstone> {
        let mut next = queue.first;
        let all = core::iter::from_fn(move || {
            let stone = self.slots.get(next)?;
            next = stone.link.next();
            Some(stone)
        });
        all.filter(move |stone| stone.is_live(time))
            .map(|stone| LiveTombstone {
                digest: stone.digest,
                fingerprint: stone.fingerprint(),
                at: stone.at(),
            })
    }
}

impl Tombstone {
    fn is_live(&self, time: Time) -> bool {
        match self.link.kind() {
            Kind::Opaque => time.now < self.at(),
            Kind::Aged => self.at() >= time.floor,
        }
    }

    fn at(&self) -> Instant {
        let [low, high] = self.at.map(u64::from);
        Instant::from_nanos(low | high << 32)
    }

    fn fingerprint(&self) -> Fingerprint {
        let [a, b, c, d] = self.fingerprint.map(u128::from);
        Fingerprint(a | b << 32 | c << 64 | d << 96)
    }
}

impl Link {
    fn new(next: u32, kind: Kind) -> Self {
        let bits = (next + 1) << 1 | u32::from(kind == Kind::Aged);
        Self(NonZeroU32::new(bits).unwrap_or(NonZeroU32::MAX))
    }

    const fn next(self) -> u32 {
        (self.0.get() >> 1) - 1
    }

    fn set_next(&mut self, next: u32) {
        *self = Self::new(next, self.kind());
    }

    const fn kind(self) -> Kind {
        if self.0.get() & 1 == 0 {
            Kind::Opaque
        } else {
            Kind::Aged
        }
    }
}
