//! The encoding of a dotted set.

use alloc::vec::Vec;

use super::dotted::History;
use super::{Dot, DottedSet};
use crate::codec::{Reader, put_varint};
use crate::wire::{DecodeError, finish, read_count};

/// # Bytes
///
/// | Part | Encoding |
/// |---|---|
/// | number of actors | LEB128 |
/// | each actor, ascending | node, incarnation, number of events, number of values, each as LEB128 |
/// | each value, oldest first | length as LEB128, bytes |
impl<V: AsRef<[u8]>> DottedSet<V> {
    /// Encodes the set. See [Bytes](Self#bytes).
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(1 + 4 * self.histories.len());
        self.encode(&mut out);
        out
    }

    /// Appends the encoded set. See [Bytes](Self#bytes).
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_varint(self.histories.len() as u64, out);
        for history in &self.histories {
            Dot::new(history.actor, history.counter).encode(out);
            put_varint(history.alive.len() as u64, out);
            for value in &history.alive {
                let value = value.as_ref();
                put_varint(value.len() as u64, out);
                out.extend_from_slice(value);
            }
        }
    }
}

/// # Decoding
impl<'a> DottedSet<&'a [u8]> {
    /// Decodes a set. See [Bytes](DottedSet#bytes). The values borrow from `bytes`;
    /// [`map`](DottedSet::map) converts them.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not exactly what [`to_bytes`](DottedSet::to_bytes) returns.
    pub fn from_bytes(bytes: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let mut set = Self::new();
        // An actor takes at least four bytes, and a value at least one.
        for _ in 0..read_count(&mut reader, 4)? {
            let Dot { actor, counter } = Dot::decode(&mut reader)?;
            let mut alive = Vec::new();
            for _ in 0..read_count(&mut reader, 1)? {
                let length = reader.varint()?;
                alive.push(reader.bytes(length)?);
            }
            set.append(History {
                actor,
                counter,
                alive,
            })?;
        }
        finish(&reader)?;
        Ok(set)
    }
}

impl<V> DottedSet<V> {
    /// Adds a history, which must come after all others.
    fn append(&mut self, history: History<V>) -> Result<(), DecodeError> {
        let last = self.histories.last();
        if last.is_some_and(|last| last.actor >= history.actor) {
            let what = "actors are not ascending";
            return Err(DecodeError::NotCanonical { what });
        }
        if history.counter == 0 {
            let what = "an event has counter zero";
            return Err(DecodeError::Invalid { what });
        }
        if history.counter < history.alive.len() as u64 {
            let what = "there are more values than events";
            return Err(DecodeError::Invalid { what });
        }
        self.histories.push(history);
        Ok(())
    }
}

#[cfg(feature = "serde")]
impl<V> TryFrom<Vec<History<V>>> for DottedSet<V> {
    type Error = DecodeError;

    fn try_from(histories: Vec<History<V>>) -> Result<Self, DecodeError> {
        let mut set = Self::new();
        for history in histories {
            set.append(history)?;
        }
        Ok(set)
    }
}

#[cfg(feature = "serde")]
impl<V> From<DottedSet<V>> for Vec<History<V>> {
    fn from(set: DottedSet<V>) -> Self {
        set.histories
    }
}
