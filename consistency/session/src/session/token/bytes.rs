//! The binary encoding of a token.
//!
//! | Field | Encoding | |
//! |---|---|---|
//! | version | byte | 2 |
//! | services | varint | the number of listed services × 2, plus 1 if the token no longer knows the others |
//! | per service, ascending: | | |
//! | service | varint | the first id, then the distance to the previous id minus 1 |
//! | shards | varint | the number of listed shards × 4, plus a code for the unlisted ones: 0 nothing was seen, 1 an upper bound follows, 2 unknown |
//! | upper bound | epochs | only with code 1 |
//! | per listed shard, ascending: | | |
//! | shard | varint | like service |
//! | what was seen | epochs | |
//!
//! Epochs are ascending. Each begins with a head byte:
//!
//! | Bits | |
//! |---|---|
//! | 0–2 | 0 nothing was seen (the head is 0, and no other epoch follows); 1 read; 2 written; 3 both, and the read index is equal or higher; 4 both, and the written index is higher |
//! | 3 | another epoch follows |
//! | 4–7 | the epoch, or its distance to the previous one minus 1. 15 means 15 plus a varint that follows |
//!
//! Then comes the higher index, as a zigzag varint of its difference to the previous higher index
//! in this service (0 before the first). With 3 and 4, a varint follows: the distance to the lower
//! index, minus 1 with 4.
//!
//! A varint is LEB128 in its shortest form. Each token has exactly one encoding.

use alloc::vec::Vec;

use quorate_clocks::codec::{Reader, add_difference, difference, put_varint, varint_len};

use super::service::{Service, Unlisted};
use super::watermarks::{SeenByEpoch, Watermarks};
use super::{Token, TokenError};

/// The version of the encoding, its first byte.
pub(super) const VERSION: u8 = 2;

const MAX_VARINT_BYTES: usize = varint_len(u64::MAX);
/// The longest entry: a shard, a head, and three numbers.
const MAX_ENTRY_BYTES: usize = 1 + 4 * MAX_VARINT_BYTES;

const READ: u8 = 1;
const WRITTEN: u8 = 2;
const READ_MORE: u8 = 3;
const WRITTEN_MORE: u8 = 4;
const ANOTHER_EPOCH: u8 = 8;
/// The lowest distance that does not fit into the head.
const FAR: u64 = 15;

/// # Sending and saving
impl Token {
    /// The length of the longest encoding. [`from_bytes`](Self::from_bytes) refuses longer input
    /// without reading it.
    pub const MAX_BYTES: usize = 1 + MAX_VARINT_BYTES + Self::MAX_ENTRIES * MAX_ENTRY_BYTES;

    /// Encodes the token. Equal tokens have equal bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(16);
        out.push(VERSION);
        self.put_body(&mut out);
        out
    }

    /// Appends everything after the version.
    pub(super) fn put_body(&self, out: &mut Vec<u8>) {
        let services = self.services.len() as u64;
        put_varint(services << 1 | u64::from(self.others_unknown), out);
        let mut next = 0_u64;
        for (&id, service) in &self.services {
            put_varint(id.wrapping_sub(next), out);
            put_service(out, service);
            // Only u64::MAX wraps, and it is always the last id.
            next = id.wrapping_add(1);
        }
    }

    /// Decodes a token.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not exactly what [`to_bytes`](Self::to_bytes) writes. Memory is only
    /// allocated for entries that are present, never for a count that the bytes claim.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, TokenError> {
        if bytes.len() > Self::MAX_BYTES {
            return Err(TokenError::TooLong {
                bytes: bytes.len(),
                limit: Self::MAX_BYTES,
            });
        }
        match bytes.split_first() {
            None => Err(TokenError::Truncated),
            Some((&VERSION, body)) => Self::take_body(body),
            Some((version, _)) => Err(TokenError::version(version)),
        }
    }

    /// Decodes everything after the version.
    pub(super) fn take_body(bytes: &[u8]) -> Result<Self, TokenError> {
        let mut reader = Reader::new(bytes);
        let head = reader.varint()?;
        let mut token = Self {
            others_unknown: head & 1 == 1,
            ..Self::default()
        };
        let default = token.default_service();
        let mut room = Self::MAX_ENTRIES;
        let mut next = Some(0);
        for _ in 0..head >> 1 {
            take_room(&mut room)?;
            let id = take_id(&mut reader, &mut next)?;
            let service = take_service(&mut reader, &mut room)?;
            if service == default {
                return Err(TokenError::NotCanonical);
            }
            token.services.insert(id, service);
        }
        if reader.rest().is_empty() {
            Ok(token)
        } else {
            Err(TokenError::NotCanonical)
        }
    }
}

fn put_service(out: &mut Vec<u8>, service: &Service) {
    let mut last_index = 0;
    let (code, upper_bound) = match &service.unlisted {
        Unlisted::AtMost(bound) if bound.is_empty() => (0, None),
        Unlisted::AtMost(bound) => (1, Some(bound)),
        Unlisted::Unknown => (2, None),
    };
    put_varint((service.shards.len() as u64) << 2 | code, out);
    if let Some(bound) = upper_bound {
        put_epochs(out, bound, &mut last_index);
    }
    let mut next = 0_u64;
    for (&shard, seen) in &service.shards {
        put_varint(shard.wrapping_sub(next), out);
        put_epochs(out, seen, &mut last_index);
        next = shard.wrapping_add(1);
    }
}

fn put_epochs(out: &mut Vec<u8>, epochs: &SeenByEpoch, last_index: &mut u64) {
    let mut left = epochs.len();
    if left == 0 {
        out.push(0);
    }
    let mut next = 0_u64;
    for (epoch, seen) in epochs.iter() {
        left = left.saturating_sub(1);
        let (kind, high, distance_to_low) = match (seen.read, seen.written) {
            (Some(read), Some(written)) if written <= read => {
                (READ_MORE, read, Some(read.saturating_sub(written)))
            }
            (Some(read), Some(written)) => {
                let distance = written.saturating_sub(read).saturating_sub(1);
                (WRITTEN_MORE, written, Some(distance))
            }
            (Some(read), None) => (READ, read, None),
            // An epoch is only kept if at least one index is known.
            (None, written) => (WRITTEN, written.unwrap_or_default(), None),
        };
        let another = if left > 0 { ANOTHER_EPOCH } else { 0 };
        let distance = epoch.wrapping_sub(next);
        out.push(kind | another | (distance.min(FAR) as u8) << 4);
        if distance >= FAR {
            put_varint(distance.saturating_sub(FAR), out);
        }
        put_varint(difference(*last_index, high), out);
        *last_index = high;
        if let Some(distance) = distance_to_low {
            put_varint(distance, out);
        }
        next = epoch.wrapping_add(1);
    }
}

fn take_service(reader: &mut Reader<'_>, room: &mut usize) -> Result<Service, TokenError> {
    let mut last_index = 0;
    let head = reader.varint()?;
    let unlisted = match head & 3 {
        0 => Unlisted::default(),
        1 => {
            let bound = take_epochs(reader, room, &mut last_index)?;
            if bound.is_empty() {
                return Err(TokenError::NotCanonical);
            }
            Unlisted::AtMost(bound)
        }
        2 => Unlisted::Unknown,
        _ => return Err(TokenError::NotCanonical),
    };
    let mut service = Service {
        unlisted,
        ..Service::default()
    };
    let mut next = Some(0);
    for _ in 0..head >> 2 {
        let shard = take_id(reader, &mut next)?;
        let seen = take_epochs(reader, room, &mut last_index)?;
        if service.unlisted.is(&seen) {
            return Err(TokenError::NotCanonical);
        }
        service.shards.insert(shard, seen);
    }
    Ok(service)
}

fn take_epochs(
    reader: &mut Reader<'_>,
    room: &mut usize,
    last_index: &mut u64,
) -> Result<SeenByEpoch, TokenError> {
    let mut epochs = SeenByEpoch::default();
    let mut next = Some(0_u64);
    loop {
        take_room(room)?;
        let head = reader.u8()?;
        if head == 0 && epochs.is_empty() {
            return Ok(epochs);
        }
        let mut distance = u64::from(head >> 4);
        if distance == FAR {
            let more = reader.varint()?;
            distance = FAR.checked_add(more).ok_or(TokenError::NotCanonical)?;
        }
        let epoch = advance(&mut next, distance)?;
        let high = add_difference(*last_index, reader.varint()?);
        *last_index = high;
        let seen = match head & 7 {
            READ => Watermarks::read(high),
            WRITTEN => Watermarks::written(high),
            READ_MORE => Watermarks {
                read: Some(high),
                written: Some(take_lower(reader, high, 0)?),
            },
            WRITTEN_MORE => Watermarks {
                read: Some(take_lower(reader, high, 1)?),
                written: Some(high),
            },
            _ => return Err(TokenError::NotCanonical),
        };
        // Every session starts at index 0 of epoch 0, so that index is never stored.
        if epoch == 0 && (seen.read == Some(0) || seen.written == Some(0)) {
            return Err(TokenError::NotCanonical);
        }
        epochs.observe(epoch, seen);
        if head & ANOTHER_EPOCH == 0 {
            return Ok(epochs);
        }
    }
}

/// Reads a distance, and returns the index that lies `distance + more` below `high`.
fn take_lower(reader: &mut Reader<'_>, high: u64, more: u64) -> Result<u64, TokenError> {
    let distance = reader.varint()?.checked_add(more);
    let low = distance.and_then(|distance| high.checked_sub(distance));
    low.ok_or(TokenError::NotCanonical)
}

/// Reads the id of a service or shard.
fn take_id(reader: &mut Reader<'_>, next: &mut Option<u64>) -> Result<u64, TokenError> {
    let distance = reader.varint()?;
    advance(next, distance)
}

/// Returns `next + distance`, and moves `next` behind it. `next` is `None` after `u64::MAX`.
fn advance(next: &mut Option<u64>, distance: u64) -> Result<u64, TokenError> {
    let number = next.and_then(|next| next.checked_add(distance));
    let number = number.ok_or(TokenError::NotCanonical)?;
    *next = number.checked_add(1);
    Ok(number)
}

fn take_room(room: &mut usize) -> Result<(), TokenError> {
    *room = room.checked_sub(1).ok_or(TokenError::TooManyEntries)?;
    Ok(())
}
