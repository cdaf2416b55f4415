//! The messages of a causal broadcast.

use alloc::vec::Vec;

use crate::codec::{Reader, put_varint};
use crate::wire::{DecodeError, finish, put_actor, read_actor};
use crate::{Actor, Causality, Dot, Relation, VersionVector};

/// A message of a [`CausalBroadcast`](crate::CausalBroadcast): its sender, what the sender had
/// delivered, and a payload.
///
/// # Bytes
///
/// | Part | Encoding |
/// |---|---|
/// | sender | node and incarnation, as LEB128 |
/// | vector | a [`VersionVector`] with an entry for the sender |
/// | payload | length as LEB128, bytes |
///
/// Decoding does not copy the payload. Use [`map`](Self::map) to convert it.
///
/// ```
/// use quorate_clocks::{Actor, BroadcastMessage, Incarnation, NodeId, VersionVector};
///
/// let sender = Actor::new(NodeId(3), Incarnation(1));
/// let mut vector = VersionVector::new();
/// vector.increment(sender)?;
/// let message = BroadcastMessage::new(sender, vector, *b"hello").expect("the sender counted it");
/// let bytes = message.to_bytes();
/// let read = BroadcastMessage::from_bytes(&bytes)?.map(Vec::from);
/// assert_eq!(read.dot(), message.dot());
/// assert_eq!(read.payload(), b"hello");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(
        try_from = "Parts<P>",
        into = "Parts<P>",
        bound(
            serialize = "P: Clone + serde::Serialize",
            deserialize = "P: serde::Deserialize<'de>"
        )
    )
)]
#[must_use = "the caller must send or deliver the message"]
pub struct BroadcastMessage<P> {
    // The counter is the vector's entry for the actor.
    dot: Dot,
    vector: VersionVector,
    payload: P,
}

impl<P> BroadcastMessage<P> {
    /// Creates a message. Returns `None` if the vector has no entry for the sender.
    pub fn new(sender: Actor, vector: VersionVector, payload: P) -> Option<Self> {
        let counter = vector.get(sender);
        let dot = Dot {
            actor: sender,
            counter,
        };
        (counter > 0).then_some(Self {
            dot,
            vector,
            payload,
        })
    }

    /// Creates a message whose vector already counts it as `dot`.
    pub(super) const fn counted(dot: Dot, vector: VersionVector, payload: P) -> Self {
        Self {
            dot,
            vector,
            payload,
        }
    }

    /// The name of the message: its sender, and its number among the sender's messages.
    pub const fn dot(&self) -> Dot {
        self.dot
    }

    /// The sender.
    pub const fn sender(&self) -> Actor {
        self.dot.actor
    }

    /// What the sender had delivered, including this message.
    pub const fn vector(&self) -> &VersionVector {
        &self.vector
    }

    /// The payload.
    pub const fn payload(&self) -> &P {
        &self.payload
    }

    /// The payload, without the rest of the message.
    pub fn into_payload(self) -> P {
        self.payload
    }

    /// Converts the payload.
    pub fn map<Q>(self, change: impl FnOnce(P) -> Q) -> BroadcastMessage<Q> {
        BroadcastMessage {
            dot: self.dot,
            vector: self.vector,
            payload: change(self.payload),
        }
    }

    /// The first message that must be delivered before this one, if any is missing in `delivered`:
    /// all earlier ones of the sender, and all others that the sender had delivered (Birman,
    /// Schiper and Stephenson 1991, §5.1).
    pub(super) fn waits_for(&self, delivered: &VersionVector) -> Option<Dot> {
        self.vector.iter().find_map(|(actor, counter)| {
            let counter = counter - u64::from(actor == self.dot.actor);
            (delivered.get(actor) < counter).then_some(Dot { actor, counter })
        })
    }
}

impl<P: AsRef<[u8]>> BroadcastMessage<P> {
    /// The size that counts for [`BroadcastLimits`](crate::BroadcastLimits), in bytes: the payload,
    /// and 24 for each entry of the vector.
    pub fn size(&self) -> usize {
        size(&self.vector, self.payload.as_ref().len())
    }

    /// Encodes the message. See [Bytes](Self#bytes).
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out
    }

    /// Appends the encoded message. See [Bytes](Self#bytes).
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_actor(self.sender(), out);
        self.vector.encode(out);
        let payload = self.payload.as_ref();
        put_varint(payload.len() as u64, out);
        out.extend_from_slice(payload);
    }
}

impl<'a> BroadcastMessage<&'a [u8]> {
    /// Decodes a message. See [Bytes](BroadcastMessage#bytes).
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not exactly what [`to_bytes`](BroadcastMessage::to_bytes)
    /// returns.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let sender = read_actor(&mut reader)?;
        let vector = VersionVector::decode(&mut reader)?;
        let length = reader.varint()?;
        let payload = reader.bytes(length)?;
        finish(&reader)?;
        Self::new(sender, vector, payload).ok_or(NOT_COUNTED)
    }
}

const NOT_COUNTED: DecodeError = DecodeError::Invalid {
    what: "the vector of a message has no entry for its sender",
};

pub(super) fn size(vector: &VersionVector, payload: usize) -> usize {
    vector.len().saturating_mul(24).saturating_add(payload)
}

/// Compares the moments at which the two messages were sent.
impl<P> Causality for BroadcastMessage<P> {
    fn relate(&self, other: &Self) -> Option<Relation> {
        Some(self.vector.relation(&other.vector))
    }
}

/// The serde form of a [`BroadcastMessage`], which is checked when it is read.
#[cfg(feature = "serde")]
#[derive(serde::Serialize, serde::Deserialize)]
struct Parts<P> {
    sender: Actor,
    vector: VersionVector,
    payload: P,
}

#[cfg(feature = "serde")]
impl<P> From<BroadcastMessage<P>> for Parts<P> {
    fn from(message: BroadcastMessage<P>) -> Self {
        Self {
            sender: message.dot.actor,
            vector: message.vector,
            payload: message.payload,
        }
    }
}

#[cfg(feature = "serde")]
impl<P> TryFrom<Parts<P>> for BroadcastMessage<P> {
    type Error = DecodeError;

    fn try_from(parts: Parts<P>) -> Result<Self, DecodeError> {
        Self::new(parts.sender, parts.vector, parts.payload).ok_or(NOT_COUNTED)
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::{Incarnation, NodeId};

    #[test]
    fn the_bytes_are_as_specified() {
        let actor = |node| Actor::new(NodeId(node), Incarnation(1));
        let mut vector = VersionVector::new();
        for (actor, counter) in [(actor(2), 3), (actor(300), 1)] {
            vector.observe(Dot { actor, counter });
        }
        let message = BroadcastMessage::new(actor(2), vector, b"hi".as_slice()).expect("counted");
        let golden = [
            2, 1, // sender
            2, 2, 1, 3, 0xAC, 2, 1, 1, // vector
            2, b'h', b'i',
        ];
        assert_eq!(message.to_bytes(), golden);
        assert_eq!(BroadcastMessage::from_bytes(&golden), Ok(message));
        // A vector without the sender, and payloads that are too short or too long.
        assert_eq!(
            BroadcastMessage::from_bytes(&[3, 1, 1, 2, 1, 3, 0]),
            Err(NOT_COUNTED)
        );
        let early = BroadcastMessage::from_bytes(&golden[..golden.len() - 1]);
        assert_eq!(early, Err(DecodeError::Truncated));
        let late = BroadcastMessage::from_bytes(&[2, 1, 1, 2, 1, 3, 0, 0]);
        assert_eq!(late, Err(DecodeError::Trailing { left: 1 }));
    }
}
