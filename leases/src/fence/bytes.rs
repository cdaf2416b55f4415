//! Fences and receipts as bytes.
//!
//! All numbers are little-endian. Equal values have equal bytes, and no other bytes are accepted.
//!
//! ```text
//! fence:          version u8 = 1 | newest writer u64 | newest reader u64, 0 unless newer
//! strict fence:   version u8 = 1 | token u64 | incarnation u64 | operation u64
//! receipt:        version u8 = 1 | resource u64 | token u64 | shared u8 | newest before u64
//! ```

use quorate_clocks::Incarnation;
use quorate_clocks::codec::{Reader, Truncated};
use thiserror::Error;

use super::{Fence, Operation, Raised, ResourceId, StrictFence};
use crate::{FencingToken, Mode};

const VERSION: u8 = 1;

/// # Saving and restoring
impl Fence {
    /// The length of a fence in bytes.
    pub const BYTES: usize = 17;

    /// The fence as bytes, to save it with the protected data. Equal fences have equal bytes. The
    /// layout is stable within its version, which is the first byte.
    ///
    /// ```
    /// use quorate_leases::{Fence, FencingToken};
    ///
    /// let bytes = Fence::restore(FencingToken(34)).to_bytes();
    /// assert_eq!(bytes, *b"\x01\x22\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0");
    /// ```
    pub fn to_bytes(&self) -> [u8; Self::BYTES] {
        let mut bytes = [VERSION; Self::BYTES];
        put(&mut bytes, 1, &self.newest_writer.0.to_le_bytes());
        put(&mut bytes, 9, &self.newest_reader.0.to_le_bytes());
        bytes
    }

    /// Restores the fence from its bytes.
    ///
    /// # Errors
    ///
    /// [`FenceBytesError`] if the bytes are not a fence. Do not continue with an empty fence, which
    /// lets old holders in. Refuse all writes until the bytes are found, or
    /// [restore](Self::restore) the fence with the newest token that the lock service has ever
    /// granted.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, FenceBytesError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader, VERSION)?;
        let fence = read_fence(&mut reader)?;
        finish(&reader)?;
        Ok(fence)
    }
}

impl StrictFence {
    /// The length of a strict fence in bytes.
    pub const BYTES: usize = 25;

    /// The fence as bytes, like [`Fence::to_bytes`].
    pub fn to_bytes(&self) -> [u8; Self::BYTES] {
        let mut bytes = [VERSION; Self::BYTES];
        put(&mut bytes, 1, &self.token.0.to_le_bytes());
        put(&mut bytes, 9, &self.last.incarnation.0.to_le_bytes());
        put(&mut bytes, 17, &self.last.number.to_le_bytes());
        bytes
    }

    /// Restores the fence from its bytes, like [`Fence::from_bytes`].
    ///
    /// # Errors
    ///
    /// [`FenceBytesError`] if the bytes are not a strict fence.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, FenceBytesError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader, VERSION)?;
        let token = FencingToken(reader.u64()?);
        let last = Operation {
            incarnation: Incarnation(reader.u64()?),
            number: reader.u64()?,
        };
        finish(&reader)?;
        let fence = Self { token, last };
        if token == FencingToken::NONE && fence != Self::new() {
            return impossible("an operation without a holder");
        }
        Ok(fence)
    }
}

impl Raised {
    /// The length of a receipt in bytes.
    pub const BYTES: usize = 26;

    /// The receipt as bytes, to send it to the holder.
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let mut bytes = [VERSION; Self::BYTES];
        put(&mut bytes, 1, &self.resource().0.to_le_bytes());
        put(&mut bytes, 9, &self.token().0.to_le_bytes());
        let shared = u8::from(self.mode() == Mode::Shared);
        put(&mut bytes, 17, &[shared]);
        put(&mut bytes, 18, &self.newest_before().0.to_le_bytes());
        bytes
    }

    /// Restores a receipt that a resource has sent.
    ///
    /// A receipt has no signature. Receive it over a connection that authenticates the resource.
    ///
    /// # Errors
    ///
    /// [`FenceBytesError`] if the bytes are not a receipt.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, FenceBytesError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader, VERSION)?;
        let resource = ResourceId(reader.u64()?);
        let token = FencingToken(reader.u64()?);
        let mode = match reader.u8()? {
            0 => Mode::Exclusive,
            1 => Mode::Shared,
            _ => return impossible("a mode that is neither exclusive nor shared"),
        };
        let before = FencingToken(reader.u64()?);
        finish(&reader)?;
        if token == FencingToken::NONE || (mode == Mode::Exclusive && before > token) {
            return impossible("a receipt for a token that a fence refuses");
        }
        Ok(Self::new(resource, token, mode, before))
    }
}

fn put(bytes: &mut [u8], at: usize, value: &[u8]) {
    for (place, byte) in bytes.iter_mut().skip(at).zip(value) {
        *place = *byte;
    }
}

/// Reads the version and checks that it is at most `newest`.
pub(super) fn read_version(reader: &mut Reader<'_>, newest: u8) -> Result<u8, FenceBytesError> {
    let version = reader.u8()?;
    if (1..=newest).contains(&version) {
        Ok(version)
    } else {
        Err(FenceBytesError::UnknownVersion { version, newest })
    }
}

pub(super) fn read_fence(reader: &mut Reader<'_>) -> Result<Fence, FenceBytesError> {
    let newest_writer = FencingToken(reader.u64()?);
    let newest_reader = FencingToken(reader.u64()?);
    let fence = Fence::of(newest_writer, newest_reader);
    if fence.newest_reader != newest_reader {
        return impossible("a reader that is not newer than the writer");
    }
    Ok(fence)
}

pub(super) const fn finish(reader: &Reader<'_>) -> Result<(), FenceBytesError> {
    match reader.rest().len() {
        0 => Ok(()),
        left => Err(FenceBytesError::Trailing { left }),
    }
}

pub(super) const fn impossible<T>(what: &'static str) -> Result<T, FenceBytesError> {
    Err(FenceBytesError::Impossible { what })
}

/// The bytes are not a fence, a set of fences or a receipt.
///
/// ```
/// use quorate_leases::Fence;
///
/// assert_eq!(
///     Fence::from_bytes(b"").unwrap_err().to_string(),
///     "the fence was cut off: it needs at least 1 bytes. Refuse all writes until it is found",
/// );
/// ```
#[derive(Clone, Debug, Eq, PartialEq, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum FenceBytesError {
    /// A newer release wrote the bytes, or they are something else.
    #[error(
        "the fence has version {version}, the newest known is {newest}. Use the release that \
         wrote it"
    )]
    UnknownVersion { version: u8, newest: u8 },
    /// The bytes end too early.
    #[error(
        "the fence was cut off: it needs at least {least} bytes. Refuse all writes until it is \
         found"
    )]
    Truncated {
        /// The smallest number of bytes that could be complete.
        least: usize,
    },
    /// More bytes follow.
    #[error("not a fence: {left} bytes follow after its end")]
    Trailing { left: usize },
    /// The snapshot of a set is of release 0.1.4 or older, or of
    /// [`FenceSet::snapshot_without_limits`](crate::FenceSet::snapshot_without_limits).
    #[error(
        "the snapshot of a set of fences has no limits. Pass the limits that it was written with \
         to `FenceSet::restore_assuming`, the same on all replicas"
    )]
    NoLimits,
    /// The bytes contradict themselves.
    #[error("not a fence: the bytes contain {what}")]
    Impossible { what: &'static str },
}

#[doc(hidden)]
impl From<Truncated> for FenceBytesError {
    fn from(truncated: Truncated) -> Self {
        let needed = usize::try_from(truncated.needed).unwrap_or(usize::MAX);
        Self::Truncated {
            least: truncated.at.saturating_add(needed),
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Other machines and later releases read these bytes.
    #[test]
    fn golden_bytes() {
        let mut fence = Fence::restore(FencingToken(0x0102));
        fence
            .raise_as(FencingToken(0x0304), Mode::Shared)
            .expect("it is newer");
        assert_eq!(
            fence.to_bytes(),
            *b"\x01\x02\x01\0\0\0\0\0\0\x04\x03\0\0\0\0\0\0"
        );
        let receipt = fence
            .raise_at(ResourceId(7), FencingToken(0x0305), Mode::Shared)
            .expect("it is newer");
        assert_eq!(
            receipt.to_bytes(),
            *b"\x01\x07\0\0\0\0\0\0\0\x05\x03\0\0\0\0\0\0\x01\x04\x03\0\0\0\0\0\0"
        );
        let mut strict = StrictFence::new();
        let operation = Operation {
            incarnation: Incarnation(2),
            number: 3,
        };
        strict
            .check_and_raise(FencingToken(1), operation)
            .expect("it is new");
        assert_eq!(
            strict.to_bytes(),
            *b"\x01\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0"
        );
    }

    #[test]
    fn bytes_of_a_wrong_length_or_version_are_refused() {
        let bytes = Fence::restore(FencingToken(34)).to_bytes();
        for length in 0..bytes.len() {
            assert!(matches!(
                Fence::from_bytes(&bytes[..length]),
                Err(FenceBytesError::Truncated { .. })
            ));
        }
        let mut longer = bytes.to_vec();
        longer.push(0);
        assert_eq!(
            Fence::from_bytes(&longer),
            Err(FenceBytesError::Trailing { left: 1 })
        );
        let mut later = bytes;
        later[0] = 2;
        let unknown = FenceBytesError::UnknownVersion {
            version: 2,
            newest: 1,
        };
        assert_eq!(Fence::from_bytes(&later), Err(unknown));
    }

    #[test]
    fn a_reader_is_stored_only_if_it_is_newer_than_the_writer() {
        for reader in [4, 5] {
            let mut bytes = Fence::restore(FencingToken(5)).to_bytes();
            bytes[9] = reader;
            assert!(matches!(
                Fence::from_bytes(&bytes),
                Err(FenceBytesError::Impossible { .. })
            ));
        }
    }

    proptest! {
        /// Each fence has exactly one encoding.
        #[test]
        fn bytes_are_canonical(bytes in prop::collection::vec(0..3_u8, 15..29)) {
            if let Ok(fence) = Fence::from_bytes(&bytes) {
                prop_assert_eq!(&fence.to_bytes()[..], &bytes[..]);
            }
            if let Ok(fence) = StrictFence::from_bytes(&bytes) {
                prop_assert_eq!(&fence.to_bytes()[..], &bytes[..]);
            }
            if let Ok(receipt) = Raised::from_bytes(&bytes) {
                prop_assert_eq!(&receipt.to_bytes()[..], &bytes[..]);
            }
        }
    }
}
