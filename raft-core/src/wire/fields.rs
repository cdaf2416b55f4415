//! Fields that messages, entries and saved states have in common.
//!
//! Only Quorate's own crates use this module. It may change in any version.

use alloc::format;
use alloc::string::String;

use bytes::{BufMut, BytesMut};
use quorate_clocks::codec::{self, Reader, Truncated, VarintError};
use quorate_transport::WireError;

use crate::{Index, Position, Term};

#[inline]
pub fn put_position(position: Position, out: &mut BytesMut) {
    out.put_u64_le(position.term.0);
    out.put_u64_le(position.index.0);
}

#[inline]
pub fn take_position(from: &mut Reader<'_>) -> Result<Position, Truncated> {
    Ok(Position {
        term: Term(from.u64()?),
        index: Index(from.u64()?),
    })
}

#[inline]
pub fn take_flag(from: &mut Reader<'_>) -> Result<bool, WireError> {
    match from.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        flag => Err(invalid(format!("a flag is {flag}, not 0 or 1"))),
    }
}

/// Appends a count or a length as a `u32`. The limits of all callers keep it below 2³².
#[inline]
pub fn put_count(count: usize, out: &mut BytesMut) {
    out.put_u32_le(u32::try_from(count).unwrap_or(u32::MAX));
}

/// Appends bytes after their length.
#[inline]
pub fn put_bytes(bytes: &[u8], out: &mut BytesMut) {
    put_count(bytes.len(), out);
    out.put_slice(bytes);
}

/// Reads a `u32` count of items, and checks that enough bytes follow if each item takes at least
/// `item_bytes`. So the caller can safely allocate memory for them.
#[inline]
pub fn take_count(from: &mut Reader<'_>, item_bytes: usize) -> Result<usize, Truncated> {
    let count = from.u32()?;
    from.need(u64::from(count) * item_bytes as u64)?;
    Ok(count as usize)
}

/// The text as it is encoded: empty if it has over 255 bytes. Callers refuse such addresses
/// earlier.
pub(super) fn text(text: &str) -> &str {
    if text.len() > usize::from(u8::MAX) {
        ""
    } else {
        text
    }
}

/// Appends a text of at most 255 bytes.
pub(super) fn put_text(address: &str, out: &mut BytesMut) {
    let address = text(address);
    out.put_u8(address.len() as u8);
    out.put_slice(address.as_bytes());
}

pub(super) fn take_text(from: &mut Reader<'_>) -> Result<String, WireError> {
    let len = from.u8()?;
    let text = from.bytes(u64::from(len))?;
    let text = core::str::from_utf8(text);
    text.map(String::from)
        .map_err(|_| invalid("an address is not UTF-8".into()))
}

/// The number of bytes that [`put_text`] appends.
pub(super) fn text_len(address: &str) -> usize {
    1 + text(address).len()
}

/// Appends `value` as a varint.
#[inline]
pub(crate) fn put_varint(value: u64, out: &mut BytesMut) {
    /// `BytesMut::extend` is slower for single bytes.
    struct Put<'a>(&'a mut BytesMut);
    impl Extend<u8> for Put<'_> {
        #[inline]
        fn extend<I: IntoIterator<Item = u8>>(&mut self, bytes: I) {
            bytes.into_iter().for_each(|byte| self.0.put_u8(byte));
        }
    }
    codec::put_varint(value, &mut Put(out));
}

#[inline]
pub(crate) fn take_varint(from: &mut Reader<'_>) -> Result<u64, WireError> {
    from.varint().map_err(varint_error)
}

#[cold]
fn varint_error(error: VarintError) -> WireError {
    match error {
        VarintError::Truncated(truncated) => truncated.into(),
        VarintError::Overflow => invalid("a varint exceeds 64 bits".into()),
        VarintError::NotShortest => invalid("a varint is longer than necessary".into()),
    }
}

#[inline]
pub const fn invalid(what: String) -> WireError {
    WireError::Invalid { what }
}
