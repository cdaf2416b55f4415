//! The binary encoding of a lineage.
//!
//! | Field | Encoding | |
//! |---|---|---|
//! | version | byte | 1 |
//! | shard, epoch | varint each | |
//! | ancestors | varint | their number |
//! | per ancestor, ascending | varint each | the shard, and the first epoch of which this log has no entries |
//! | origins | varint | their number |
//! | per origin, ascending by shard and epoch | varint each | the shard, the epoch, the last index that was kept, and 1 if the indexes continue or 0 if they start over |
//!
//! A varint is LEB128 in its shortest form. Each lineage has exactly one encoding.

use alloc::vec::Vec;

use quorate_clocks::codec::{Reader, Truncated, VarintError, put_varint};
use thiserror::Error;

use super::{Indexes, Kept, Lineage};

const VERSION: u8 = 1;

quorate_clocks::internal::serde_as_bytes!(Lineage);

/// # Sending and saving
impl Lineage {
    /// Encodes the lineage, to be stored with the log and sent to followers. Equal lineages have
    /// equal bytes.
    ///
    /// ```
    /// use quorate_session::session::{Indexes, Lineage};
    ///
    /// let mut shard = Lineage::new(0, 0);
    /// shard.failover(1, 15, Indexes::Continue)?;
    /// assert_eq!(shard.to_bytes(), [1, 0, 1, 0, 1, 0, 0, 15, 1]);
    /// assert_eq!(Lineage::from_bytes(&shard.to_bytes()), Ok(shard));
    /// # Ok::<(), quorate_session::session::LineageError>(())
    /// ```
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.push(VERSION);
        put_varint(self.shard, &mut out);
        put_varint(self.epoch, &mut out);
        put_varint(self.ancestors.len() as u64, &mut out);
        for (&shard, &end) in &self.ancestors {
            put_varint(shard, &mut out);
            put_varint(end, &mut out);
        }
        put_varint(self.origins.len() as u64, &mut out);
        for (&(shard, epoch), kept) in &self.origins {
            put_varint(shard, &mut out);
            put_varint(epoch, &mut out);
            put_varint(kept.up_to, &mut out);
            put_varint(u64::from(kept.indexes == Indexes::Continue), &mut out);
        }
        out
    }

    /// Decodes a lineage.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not exactly what [`to_bytes`](Self::to_bytes) writes for some valid
    /// lineage.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, LineageBytesError> {
        let reader = &mut Reader::new(bytes);
        let version = reader.u8()?;
        if version != VERSION {
            return Err(LineageBytesError::Version { found: version });
        }
        let mut lineage = Self::new(reader.varint()?, reader.varint()?);
        for _ in 0..take_count(reader)? {
            let shard = reader.varint()?;
            let end = reader.varint()?;
            let last = lineage.ancestors.keys().next_back();
            let is_ascending = last.is_none_or(|&last| last < shard);
            if !is_ascending || shard == lineage.shard || end > lineage.epoch || end == 0 {
                return Err(LineageBytesError::NotALineage);
            }
            lineage.ancestors.insert(shard, end);
        }
        for _ in 0..take_count(reader)? {
            let origin = (reader.varint()?, reader.varint()?);
            let last = lineage.origins.keys().next_back();
            let is_ascending = last.is_none_or(|&last| last < origin);
            let is_earlier = origin.1 < lineage.epoch && lineage.concerns(origin.0, origin.1);
            if !is_ascending || !is_earlier {
                return Err(LineageBytesError::NotALineage);
            }
            let up_to = reader.varint()?;
            let indexes = match reader.varint()? {
                0 => Indexes::StartOver,
                1 => Indexes::Continue,
                _ => return Err(LineageBytesError::NotALineage),
            };
            lineage.origins.insert(origin, Kept { up_to, indexes });
        }
        if reader.rest().is_empty() {
            Ok(lineage)
        } else {
            Err(LineageBytesError::NotALineage)
        }
    }
}

fn take_count(reader: &mut Reader<'_>) -> Result<u64, LineageBytesError> {
    let count = reader.varint()?;
    if count > Lineage::MAX_ORIGINS as u64 {
        return Err(LineageBytesError::TooMany { count });
    }
    Ok(count)
}

/// Why some bytes are not a [`Lineage`].
///
/// ```
/// use quorate_session::session::{Lineage, LineageBytesError};
///
/// assert_eq!(Lineage::from_bytes(&[1, 0]), Err(LineageBytesError::Truncated));
/// let error = Lineage::from_bytes(&[9]).unwrap_err();
/// assert_eq!(error.to_string(), "the lineage has version 9, this release reads version 1. Upgrade this node");
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, Hash, PartialEq)]
#[non_exhaustive]
pub enum LineageBytesError {
    /// A version that this release cannot read.
    #[error(
        "the lineage has version {found}, this release reads version {VERSION}. Upgrade this node"
    )]
    Version {
        /// The version.
        found: u8,
    },
    /// The bytes end too early.
    #[error("the lineage is incomplete. Copy it again from a replica of the shard")]
    Truncated,
    /// More than [`Lineage::MAX_ORIGINS`] origins or ancestors.
    #[error(
        "the lineage claims {count} origins or ancestors, the limit is {}. Copy it again from a \
         replica of the shard",
        Lineage::MAX_ORIGINS
    )]
    TooMany {
        /// The number that the bytes claim.
        count: u64,
    },
    /// Not the one encoding that a lineage has, or not a possible lineage.
    #[error("the lineage is malformed. Copy it again from a replica of the shard")]
    NotALineage,
}

#[doc(hidden)]
impl From<VarintError> for LineageBytesError {
    fn from(error: VarintError) -> Self {
        match error {
            VarintError::Truncated(_) => Self::Truncated,
            VarintError::Overflow | VarintError::NotShortest => Self::NotALineage,
        }
    }
}

#[doc(hidden)]
impl From<Truncated> for LineageBytesError {
    fn from(_: Truncated) -> Self {
        Self::Truncated
    }
}
