//! Version vectors without the entries of retired actors.

use alloc::vec::Vec;

use crate::codec::Reader;
use crate::wire::{DecodeError, finish};
use crate::{Causality, Relation, VersionVector};

/// A version vector without the entries of [`Retired`](super::Retired) actors.
///
/// It includes all events of the retired actors, except those that it lists as lacking, so pruning
/// loses nothing. Vectors that were pruned with the same table compare exactly. If the tables
/// differ, `relate` returns `None`: [restore](super::Retired::restore) both first. Pruned and plain
/// vectors have different types, so they cannot be compared by mistake.
///
/// See [`Retired`](super::Retired) for an example.
///
/// # Bytes
///
/// The name of the table in eight bytes, big-endian, then two [`VersionVector`]s: the events of the
/// other actors, and the number of lacking events of each retired actor. Decoding fails if an actor
/// is in both vectors, or if there are lacking events but the table is empty, which has the name
/// zero.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "Parts"))]
pub struct PrunedVector {
    table: u64,
    left: VersionVector,
    // The number of unseen events of each retired actor.
    lacking: VersionVector,
}

impl PrunedVector {
    pub(super) const fn new(table: u64, left: VersionVector, lacking: VersionVector) -> Self {
        Self {
            table,
            left,
            lacking,
        }
    }

    /// Checks everything that can be checked without the table.
    fn from_parts(
        table: u64,
        left: VersionVector,
        lacking: VersionVector,
    ) -> Result<Self, DecodeError> {
        let what = if table == 0 && !lacking.is_empty() {
            "events of a retired actor are lacking, but the table is empty"
        } else if !left.meet(&lacking).is_empty() {
            "a retired actor still has an entry"
        } else {
            return Ok(Self::new(table, left, lacking));
        };
        Err(DecodeError::Invalid { what })
    }

    /// The name of the table that the vector was pruned with.
    pub const fn table(&self) -> u64 {
        self.table
    }

    /// The events of actors that are not in the table.
    pub const fn left(&self) -> &VersionVector {
        &self.left
    }

    /// The number of unseen events of each actor in the table.
    pub const fn lacking(&self) -> &VersionVector {
        &self.lacking
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.left.len() + self.lacking.len()
    }

    /// Whether there are no entries. The vector then includes exactly the events of the retired
    /// actors.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn includes(&self, other: &Self) -> bool {
        self.left.includes(&other.left) && other.lacking.includes(&self.lacking)
    }

    /// Encodes the vector. See [Bytes](Self#bytes).
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out
    }

    /// Appends the encoded vector. See [Bytes](Self#bytes).
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.table.to_be_bytes());
        self.left.encode(out);
        self.lacking.encode(out);
    }

    /// Decodes a vector. See [Bytes](Self#bytes). [`Retired::restore`](super::Retired::restore)
    /// checks it against the table.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not exactly what [`to_bytes`](Self::to_bytes) returns.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let table = reader.array().map(u64::from_be_bytes)?;
        let left = VersionVector::decode(&mut reader)?;
        let lacking = VersionVector::decode(&mut reader)?;
        finish(&reader)?;
        Self::from_parts(table, left, lacking)
    }
}

/// The serde form of a [`PrunedVector`], which is checked when it is read.
#[cfg(feature = "serde")]
#[derive(serde::Deserialize)]
struct Parts {
    table: u64,
    left: VersionVector,
    lacking: VersionVector,
}

#[cfg(feature = "serde")]
impl TryFrom<Parts> for PrunedVector {
    type Error = DecodeError;

    fn try_from(parts: Parts) -> Result<Self, DecodeError> {
        Self::from_parts(parts.table, parts.left, parts.lacking)
    }
}

impl Causality for PrunedVector {
    fn relate(&self, other: &Self) -> Option<Relation> {
        (self.table == other.table)
            .then(|| Relation::from_surplus(!other.includes(self), !self.includes(other)))
    }
}
