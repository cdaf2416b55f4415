//! Writes a window as bytes, and reads it. [`SequenceWindow`] documents the format.

use alloc::vec::Vec;

use quorate_clocks::codec::{Reader, Truncated};
use thiserror::Error;

use super::SequenceWindow;
use super::ring::Ring;

const VERSION: u8 = 1;
const HEADER: usize = 1 + 4 + 8;

/// # Saving and restoring
impl<const WORDS: usize> SequenceWindow<WORDS> {
    /// Writes the window as [bytes](Self#bytes).
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER + 8 * WORDS);
        self.encode(&mut out);
        out
    }

    /// Appends the window as [bytes](Self#bytes).
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(VERSION);
        out.extend_from_slice(&(WORDS as u32).to_le_bytes());
        out.extend_from_slice(&self.ring.top.to_le_bytes());
        for word in self.ring.bits {
            out.extend_from_slice(&word.to_le_bytes());
        }
    }

    /// Reads a window from its [bytes](Self#bytes).
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not those of a window with this width.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WindowDecodeError> {
        let wrong_length = WindowDecodeError::WrongLength {
            len: bytes.len(),
            expected: HEADER + 8 * WORDS,
        };
        let truncated = |_: Truncated| wrong_length;
        let mut reader = Reader::new(bytes);
        let version = reader.u8().map_err(truncated)?;
        if version != VERSION {
            return Err(WindowDecodeError::UnknownVersion {
                version,
                newest: VERSION,
            });
        }
        let words = reader.u32().map_err(truncated)?;
        if words as usize != WORDS {
            return Err(WindowDecodeError::OtherWidth {
                width: u64::from(words) * 64,
                expected: Self::WIDTH,
            });
        }
        let top = reader.u64().map_err(truncated)?;
        let mut bits = [0; WORDS];
        for word in &mut bits {
            *word = reader.u64().map_err(truncated)?;
        }
        if !reader.rest().is_empty() {
            return Err(wrong_length);
        }
        let first_top = Self::WIDTH - 1;
        if top < first_top {
            return Err(WindowDecodeError::TopTooLow { top, first_top });
        }
        let ring = Ring { top, bits };
        if top > first_top && !ring.view(Self::WIDTH).has_arrived(top) {
            return Err(WindowDecodeError::TopUnseen { top });
        }
        Ok(Self { ring })
    }
}

/// Why [`SequenceWindow::from_bytes`] failed.
///
/// ```
/// use quorate_idempotency::{SequenceWindow, WindowDecodeError};
///
/// let narrow = SequenceWindow::<1>::new().to_bytes();
/// let error = SequenceWindow::<2>::from_bytes(&narrow).unwrap_err();
/// assert_eq!(error, WindowDecodeError::OtherWidth { width: 64, expected: 128 });
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum WindowDecodeError {
    #[error(
        "the window has version {version}, but this program reads versions up to {newest}. Use a \
         newer program"
    )]
    UnknownVersion { version: u8, newest: u8 },
    /// The window has another width, in numbers.
    #[error(
        "the window remembers {width} numbers, and {expected} were expected. Read it with `WORDS \
         = {}`",
        width / 64
    )]
    OtherWidth { width: u64, expected: u64 },
    #[error("the window has {len} bytes, and {expected} were expected")]
    WrongLength { len: usize, expected: usize },
    /// The window covers numbers below 0.
    #[error("the window is damaged: it ends at {top}, but an empty one ends at {first_top}")]
    TopTooLow {
        /// The highest number that the window covers.
        top: u64,
        /// The highest number that an empty window covers.
        first_top: u64,
    },
    /// The highest number that the window covers has not arrived.
    #[error("the window is damaged: it ends at {top}, but that number has not arrived")]
    TopUnseen { top: u64 },
}
