//! The identity of a single event.

use alloc::vec::Vec;
use core::fmt;

use crate::codec::{Reader, put_varint};
use crate::wire::{DecodeError, decode_all, put_actor, read_actor};
use crate::{Actor, Causality, Relation};

/// Identifies an event: its actor, and the actor's counter.
///
/// Counters begin at one. Zero stands for "no event", which every vector contains.
///
/// `Ord` compares the actor and then the counter, for use in maps. It says nothing about cause and
/// effect; [`relate`](Causality::relate) does.
///
/// Encoded as node, incarnation and counter, each as LEB128.
///
/// ```
/// use quorate_clocks::{Actor, Causality, Dot, Incarnation, NodeId, Relation};
///
/// let actor = Actor::new(NodeId(3), Incarnation(1));
/// let (first, second) = (Dot { actor, counter: 4 }, Dot { actor, counter: 5 });
/// assert_eq!(first.relate(&second), Some(Relation::Before));
/// assert_eq!(first.to_string(), "n3.1#4");
/// assert_eq!(first.to_bytes(), [3, 1, 4]);
/// assert_eq!(Dot::from_bytes(&[3, 1, 4]), Ok(first));
/// ```
// `Ord` compares the fields in this order, so the events of an actor are next to each other.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "Parts"))]
pub struct Dot {
    /// The actor that caused the event.
    pub actor: Actor,
    /// The number of the event among those of its actor, starting at one.
    pub counter: u64,
}

impl Dot {
    /// The event of `actor` with this counter.
    pub const fn new(actor: Actor, counter: u64) -> Self {
        Self { actor, counter }
    }

    /// Encodes the event.
    #[must_use]
    pub fn to_bytes(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(8);
        self.encode(&mut out);
        out
    }

    /// Appends the encoded event.
    pub fn encode(self, out: &mut Vec<u8>) {
        put_actor(self.actor, out);
        put_varint(self.counter, out);
    }

    /// Decodes an event.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not exactly what [`to_bytes`](Self::to_bytes) returns.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_all(bytes, Self::decode)
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let actor = read_actor(reader)?;
        Self::named(actor, reader.varint()?)
    }

    fn named(actor: Actor, counter: u64) -> Result<Self, DecodeError> {
        if counter == 0 {
            let what = "an event has counter zero";
            return Err(DecodeError::Invalid { what });
        }
        Ok(Self { actor, counter })
    }
}

/// The serde form of a [`Dot`], which is checked when it is read.
#[cfg(feature = "serde")]
#[derive(serde::Deserialize)]
struct Parts {
    actor: Actor,
    counter: u64,
}

#[cfg(feature = "serde")]
impl TryFrom<Parts> for Dot {
    type Error = DecodeError;

    fn try_from(parts: Parts) -> Result<Self, DecodeError> {
        Self::named(parts.actor, parts.counter)
    }
}

/// Known for events of one actor, which are in the order of their counters. Otherwise `None`.
impl Causality for Dot {
    fn relate(&self, other: &Self) -> Option<Relation> {
        let mine = self.counter;
        let theirs = other.counter;
        (self.actor == other.actor).then(|| Relation::from_surplus(mine > theirs, mine < theirs))
    }
}

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.actor, self.counter)
    }
}
