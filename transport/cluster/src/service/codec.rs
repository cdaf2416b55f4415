//! The fields that commands, outcomes and snapshots have in common.
//!
//! Numbers are little-endian. A text has its length in front as a `u16`, bytes have it as a `u32`.

use std::ops::RangeInclusive;

use bytes::{BufMut, BytesMut};
use quorate_clocks::codec::{Reader, Truncated};
pub(super) use quorate_raft_core::wire::fields::{put_bytes, put_count};

use crate::api::MAX_NAME_BYTES;

/// Why bytes are not a command, an outcome or a snapshot.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum CodecError {
    #[error("the bytes end early: the next field needs {needed} bytes, but only {left} are left")]
    Truncated { needed: usize, left: usize },
    #[error("there are {left} extra bytes at the end")]
    Trailing { left: usize },
    // Not damage: the log and its snapshots have checksums.
    #[error(
        "cannot read format version {found}: this program reads versions up to {newest}. Run the \
         version of quorate that wrote it"
    )]
    Version { found: u8, newest: u8 },
    /// A field has a value that is not allowed.
    #[error("{what}")]
    Invalid { what: String },
}

impl CodecError {
    pub(super) fn invalid(what: impl Into<String>) -> Self {
        Self::Invalid { what: what.into() }
    }
}

#[doc(hidden)]
impl From<Truncated> for CodecError {
    fn from(truncated: Truncated) -> Self {
        Self::Truncated {
            needed: usize::try_from(truncated.needed).unwrap_or(usize::MAX),
            left: truncated.left,
        }
    }
}

pub(super) fn read_version(
    reader: &mut Reader<'_>,
    known: RangeInclusive<u8>,
) -> Result<u8, CodecError> {
    let found = reader.u8()?;
    if known.contains(&found) {
        return Ok(found);
    }
    let newest = *known.end();
    Err(CodecError::Version { found, newest })
}

/// Fails if bytes are left over.
pub(super) fn finish(reader: &Reader<'_>) -> Result<(), CodecError> {
    match reader.rest().len() {
        0 => Ok(()),
        left => Err(CodecError::Trailing { left }),
    }
}

pub(super) fn read_flag(reader: &mut Reader<'_>, what: &str) -> Result<bool, CodecError> {
    match reader.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        other => Err(CodecError::invalid(format!(
            "{what} is {other}; it must be 0 or 1"
        ))),
    }
}

pub(super) fn read_text(
    reader: &mut Reader<'_>,
    what: &str,
    max: usize,
) -> Result<String, CodecError> {
    let length = reader.u16()?.into();
    let bytes = read_limited(reader, length, what, max)?;
    match std::str::from_utf8(bytes) {
        Ok(text) => Ok(text.to_owned()),
        Err(_) => Err(CodecError::invalid(format!("{what} is not UTF-8"))),
    }
}

/// Reads the name of a key, counter or lease.
pub(super) fn read_name(reader: &mut Reader<'_>) -> Result<String, CodecError> {
    let name = read_text(reader, "a name", MAX_NAME_BYTES)?;
    if name.is_empty() {
        return Err(CodecError::invalid("a name is empty"));
    }
    Ok(name)
}

pub(super) fn read_bytes<'a>(
    reader: &mut Reader<'a>,
    what: &str,
    max: usize,
) -> Result<&'a [u8], CodecError> {
    let length = reader.u32()?.into();
    read_limited(reader, length, what, max)
}

fn read_limited<'a>(
    reader: &mut Reader<'a>,
    length: u64,
    what: &str,
    max: usize,
) -> Result<&'a [u8], CodecError> {
    if length > max as u64 {
        return Err(CodecError::invalid(format!(
            "{what} has {length} bytes; the limit is {max}"
        )));
    }
    Ok(reader.bytes(length)?)
}

/// Appends a text. All texts have limits far below 2^16 bytes; a longer one would be cut.
pub(super) fn put_text(out: &mut BytesMut, text: &str) {
    let length = u16::try_from(text.len()).unwrap_or(u16::MAX);
    out.put_u16_le(length);
    out.put_slice(&text.as_bytes()[..usize::from(length)]);
}
