//! Consecutive events of one actor.

use alloc::vec::Vec;
use core::fmt;

use crate::codec::{Reader, put_varint};
use crate::wire::{DecodeError, decode_all, put_actor, read_actor};
use crate::{Actor, Dot};

/// Consecutive events of one actor, such as missing events to request.
///
/// Encoded as node, incarnation, first counter and number of further events, each as LEB128.
///
/// ```
/// use quorate_clocks::{Actor, DotRange, Incarnation, NodeId};
///
/// let actor = Actor::new(NodeId(3), Incarnation(1));
/// let range = DotRange::new(actor, 4, 6).expect("it is not empty");
/// assert_eq!(range.to_string(), "n3.1: 4 to 6");
/// assert_eq!(range.to_bytes(), [3, 1, 4, 2]);
/// assert_eq!(DotRange::from_bytes(&[3, 1, 4, 2]), Ok(range));
/// ```
// `Ord` compares the fields in this order, so the ranges of an actor are next to each other, the
// earliest first.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "Parts", rename = "Parts"))]
pub struct DotRange {
    actor: Actor,
    first: u64,
    last: u64,
}

impl DotRange {
    /// The events from `first` to `last`, inclusive. Returns `None` if the range is empty or begins
    /// at zero.
    pub const fn new(actor: Actor, first: u64, last: u64) -> Option<Self> {
        if first == 0 || first > last {
            return None;
        }
        Some(Self { actor, first, last })
    }

    /// The range of a single event.
    pub(crate) const fn one(dot: Dot) -> Self {
        Self {
            actor: dot.actor,
            first: dot.counter,
            last: dot.counter,
        }
    }

    /// The actor of the events.
    pub const fn actor(self) -> Actor {
        self.actor
    }

    /// The counter of the first event.
    pub const fn first(self) -> u64 {
        self.first
    }

    /// The number of events.
    pub const fn count(self) -> u64 {
        // `first` is at least one, so this cannot overflow.
        self.last - self.first + 1
    }

    /// The counter of the last event.
    pub const fn last(self) -> u64 {
        self.last
    }

    /// Whether the range contains an event.
    pub fn contains(self, dot: Dot) -> bool {
        dot.actor == self.actor && (self.first..=self.last).contains(&dot.counter)
    }

    /// Encodes the range.
    #[must_use]
    pub fn to_bytes(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(8);
        self.encode(&mut out);
        out
    }

    /// Appends the encoded range.
    pub fn encode(self, out: &mut Vec<u8>) {
        put_actor(self.actor, out);
        put_varint(self.first, out);
        put_varint(self.last - self.first, out);
    }

    /// Decodes a range.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not exactly what [`to_bytes`](Self::to_bytes) returns.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_all(bytes, Self::decode)
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let actor = read_actor(reader)?;
        let first = reader.varint()?;
        let more = reader.varint()?;
        let last = first.checked_add(more).ok_or(DecodeError::Overflow)?;
        let what = "a range begins with counter zero";
        Self::new(actor, first, last).ok_or(DecodeError::Invalid { what })
    }
}

/// The serde form of a [`DotRange`], which is checked when it is read.
#[cfg(feature = "serde")]
#[derive(serde::Deserialize)]
struct Parts {
    actor: Actor,
    first: u64,
    last: u64,
}

#[cfg(feature = "serde")]
impl TryFrom<Parts> for DotRange {
    type Error = DecodeError;

    fn try_from(parts: Parts) -> Result<Self, DecodeError> {
        let what = "a range is empty or begins with counter zero";
        Self::new(parts.actor, parts.first, parts.last).ok_or(DecodeError::Invalid { what })
    }
}

impl fmt::Display for DotRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} to {}", self.actor, self.first, self.last)
    }
}
