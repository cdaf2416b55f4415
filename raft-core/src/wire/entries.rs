//! Entries as bytes, on the wire and in the durable log.

use alloc::format;

use bytes::{Buf, Bytes, BytesMut};
use quorate_clocks::codec::Reader;
use quorate_transport::WireError;

use crate::entries::{Batch, Collector};
use crate::{Entries, Entry, EntryRef, Payload};

use super::fields::{invalid, put_count, take_count, take_position};
use super::membership::{decode_membership, encode_membership};

/// Bytes of an entry before its payload.
pub const ENTRY_HEADER_BYTES: usize = 21;

const EMPTY: u8 = 0;
const COMMAND: u8 = 1;
const MEMBERSHIP: u8 = 2;

/// The number of bytes that [`encode_entries`] appends.
pub fn entries_len(entries: &Entries) -> usize {
    4 + entries.encoded_len()
}

/// Appends entries to `out`.
pub fn encode_entries(entries: &Entries, out: &mut BytesMut) {
    put_count(entries.count_records(), out);
    put_records(entries, out);
}

pub(super) fn put_records(entries: &Entries, out: &mut BytesMut) {
    for (entry, count) in entries.batches().flat_map(Batch::records) {
        put_entry_header(entry, count, out);
        match entry.payload {
            Payload::Empty => {}
            Payload::Command(command) => out.extend_from_slice(command),
            Payload::Membership(membership) => encode_membership(membership, out),
        }
    }
}

/// `count` is the length of a run of entries without a payload, and otherwise 1.
#[inline]
pub(super) fn put_entry_header(entry: EntryRef<'_>, count: u32, out: &mut BytesMut) {
    // `Config::max_command_bytes` fits a `u32`.
    let len = || u32::try_from(entry.payload.len()).unwrap_or(u32::MAX);
    let (kind, len) = match entry.payload {
        Payload::Empty => (EMPTY, count - 1),
        Payload::Command(_) => (COMMAND, len()),
        Payload::Membership(_) => (MEMBERSHIP, len()),
    };
    let mut header = [0; ENTRY_HEADER_BYTES];
    header[..8].copy_from_slice(&entry.position.term.0.to_le_bytes());
    header[8..16].copy_from_slice(&entry.position.index.0.to_le_bytes());
    header[16] = kind;
    header[17..].copy_from_slice(&len.to_le_bytes());
    out.extend_from_slice(&header);
}

/// Takes entries off the front of `bytes`. Their payloads are slices of `bytes`, not copies.
///
/// # Errors
///
/// If the bytes end early or are not what [`encode_entries`] writes.
pub fn decode_entries(bytes: &mut Bytes) -> Result<Entries, WireError> {
    let count = take_count(&mut Reader::new(bytes), ENTRY_HEADER_BYTES)?;
    bytes.advance(4);
    take_records(bytes, Some(count))
}

/// Without a `count`, the records end with the bytes.
#[inline]
pub(super) fn take_records(bytes: &mut Bytes, count: Option<usize>) -> Result<Entries, WireError> {
    let mut entries = Collector::default();
    for _ in 0..count.unwrap_or(usize::MAX) {
        if count.is_none() && bytes.is_empty() {
            break;
        }
        let header = Reader::new(bytes).array::<ENTRY_HEADER_BYTES>()?;
        bytes.advance(ENTRY_HEADER_BYTES);
        let header = &mut Reader::new(&header);
        let position = take_position(header)?;
        let kind = header.u8()?;
        let len = header.u32()?;
        if kind == EMPTY {
            let is_taken = entries.push_whole_run(position, len);
            if !is_taken {
                return Err(invalid(format!(
                    "the run of {len} more entries without a payload after {position} continues \
                     the run before it, or exceeds the last index"
                )));
            }
            continue;
        }
        Reader::new(bytes).need(u64::from(len))?;
        let payload = take_payload(kind, bytes.split_to(len as usize))?;
        entries.push(Entry { position, payload });
    }
    Ok(entries.finish())
}

fn take_payload(kind: u8, mut payload: Bytes) -> Result<Payload, WireError> {
    match kind {
        COMMAND => Ok(Payload::Command(payload)),
        MEMBERSHIP => {
            let membership = decode_membership(&mut payload)?;
            match payload.len() {
                0 => Ok(Payload::Membership(membership)),
                left => Err(WireError::Trailing { left }),
            }
        }
        _ => Err(invalid(format!("an entry is of kind {kind}, not 0 to 2"))),
    }
}
