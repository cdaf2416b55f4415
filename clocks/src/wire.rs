//! The decoding error, and the parts that several encodings share.

use alloc::vec::Vec;

use crate::codec::{Reader, Truncated, VarintError, put_varint};
use crate::{Actor, Incarnation, NodeId};

/// Bytes cannot be decoded.
///
/// Each value has exactly one encoding, so equal values have equal bytes, which can be hashed and
/// signed. Decoders refuse all other encodings.
///
/// ```
/// use quorate_clocks::DecodeError;
///
/// let error = DecodeError::Trailing { left: 3 };
/// assert_eq!(error.to_string(), "3 bytes are left after the value");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum DecodeError {
    #[error("the bytes end before the value does")]
    Truncated,
    #[error("{left} bytes are left after the value")]
    Trailing { left: usize },
    #[error("a number does not fit its type")]
    Overflow,
    /// The value has another, canonical encoding.
    #[error("the encoding is not canonical: {what}")]
    NotCanonical { what: &'static str },
    /// The value exceeds a limit that protects the decoder.
    #[error("the value has too many {what}: the limit is {limit}")]
    TooLarge { what: &'static str, limit: usize },
    /// The value contradicts itself.
    #[error("the value is invalid: {what}")]
    Invalid { what: &'static str },
}

#[doc(hidden)]
impl From<Truncated> for DecodeError {
    fn from(_: Truncated) -> Self {
        Self::Truncated
    }
}

#[doc(hidden)]
impl From<VarintError> for DecodeError {
    fn from(error: VarintError) -> Self {
        match error {
            VarintError::Truncated(_) => Self::Truncated,
            VarintError::Overflow => Self::Overflow,
            VarintError::NotShortest => Self::NotCanonical {
                what: "a number has leading zeros",
            },
        }
    }
}

pub(crate) fn read_actor(reader: &mut Reader<'_>) -> Result<Actor, DecodeError> {
    let node = NodeId(reader.varint()?);
    Ok(Actor::new(node, Incarnation(reader.varint()?)))
}

/// Reads the number of items that follow, each of which takes at least `min_size` bytes (one or
/// more).
///
/// Refuses a number that does not fit the remaining bytes, so the caller can allocate for it.
pub(crate) fn read_count(reader: &mut Reader<'_>, min_size: u64) -> Result<usize, DecodeError> {
    let count = reader.varint()?;
    reader.need(count.saturating_mul(min_size))?;
    // `count` is at most the length of a slice, so it fits.
    Ok(count as usize)
}

/// Decodes one value that must use all of `bytes`.
#[inline]
pub(crate) fn decode_all<T>(
    bytes: &[u8],
    decode: impl FnOnce(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<T, DecodeError> {
    let mut reader = Reader::new(bytes);
    let value = decode(&mut reader)?;
    finish(&reader)?;
    Ok(value)
}

/// Fails if bytes are left.
pub(crate) const fn finish(reader: &Reader<'_>) -> Result<(), DecodeError> {
    match reader.rest().len() {
        0 => Ok(()),
        left => Err(DecodeError::Trailing { left }),
    }
}

pub(crate) fn put_actor(actor: Actor, out: &mut Vec<u8>) {
    put_varint(actor.node.0, out);
    put_varint(actor.incarnation.0, out);
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    fn number(bytes: &[u8]) -> Result<u64, DecodeError> {
        Ok(Reader::new(bytes).varint()?)
    }

    #[test]
    fn bad_numbers_are_refused() {
        let mut bytes = [0xFF; 10];
        bytes[9] = 1;
        assert_eq!(number(&bytes), Ok(u64::MAX));
        bytes[9] = 2;
        assert_eq!(number(&bytes), Err(DecodeError::Overflow));
        assert_eq!(number(&[0x80; 20]), Err(DecodeError::Overflow));
        assert_eq!(number(&[0x80]), Err(DecodeError::Truncated));
        let longer = number(&[0x81, 0]);
        assert!(matches!(longer, Err(DecodeError::NotCanonical { .. })));
    }

    #[test]
    fn a_count_that_cannot_fit_is_refused() {
        let count = |bytes: &[u8]| read_count(&mut Reader::new(bytes), 3);
        assert_eq!(count(&[2, 0, 0, 0, 0, 0, 0]), Ok(2));
        assert_eq!(count(&[2, 0, 0, 0, 0, 0]), Err(DecodeError::Truncated));
        let mut huge = [0xFF; 10];
        huge[9] = 1;
        assert_eq!(count(&huge), Err(DecodeError::Truncated));
    }
}
