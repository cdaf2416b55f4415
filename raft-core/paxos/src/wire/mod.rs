//! Messages and records as bytes: little-endian, of fixed width, with one encoding for each value.
//!
//! | field | bytes |
//! |---|---|
//! | epoch, round, floor | 8 |
//! | ballot | 32: epoch, round, node, incarnation |
//! | flag | 1: 0 or 1 |
//! | key | length 4, then the key |
//! | change | the accepted ballot 32, the first ballot 32, a flag, and with flag 1 the value, up to the end of the message |
//!
//! A message is its ballot, its key, and then the fields of its kind. The frame names the kind and
//! the version. The bytes of a released version never change.

mod disk;
mod fields;
mod introduction;
mod members;
mod record;
mod tag;
#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::codec::Reader;
use quorate_transport::{OLD_RELEASE_ADVICE, Pieces, Wire, WireError};

use crate::acceptor::MAX_LISTED_KEYS;
use crate::{Body, Config, Listed, Message};
use fields::{
    BALLOT_BYTES, change_len, invalid, put_ballot, put_bytes, put_change_header, put_count,
    take_ballot, take_change, take_count, take_flag, take_key,
};
use introduction::{introduction_len, put_introduction, take_introduction};
use members::take_members;
use tag::{TAG_BYTES, put_tag, take_tag};

const VERSION: u8 = 3;

const TAGGED: u8 = 15;

/// Enough for the members, for an introduction, and for the fixed fields of any message.
const FIXED_BYTES: usize = 8 << 10;

impl Config {
    /// The size that no message exceeds with these settings. The transport must take messages of
    /// this size.
    pub const fn max_message_bytes(&self) -> usize {
        let keys = (4 + self.max_key_bytes).saturating_mul(1 + MAX_LISTED_KEYS);
        FIXED_BYTES
            .saturating_add(keys)
            .saturating_add(self.max_value_bytes)
    }
}

impl Wire for Message {
    const VERSION: u8 = VERSION;
    const UPGRADE_ADVICE: &'static str = OLD_RELEASE_ADVICE;

    fn kind(&self) -> u8 {
        self.tag.map_or_else(|| kind_of(&self.body), |_| TAGGED)
    }

    fn encoded_len(&self) -> usize {
        let tag = self.tag.map_or(0, |_| TAG_BYTES + 1);
        BALLOT_BYTES + 4 + self.key.len() + tag + body_len(&self.body)
    }

    fn encode(&self, out: &mut BytesMut) {
        out.reserve(self.encoded_len());
        let value = put_without_value(self, out);
        out.put_slice(value.map_or(&[], |value| value));
    }

    /// Does not copy large values.
    fn encode_pieces(&self, _: u8, out: &mut Pieces) {
        if let Some(value) = put_without_value(self, out.buffer()) {
            out.put_shared(value);
        }
    }

    fn decode(version: u8, kind: u8, body: Bytes) -> Result<Self, WireError> {
        if version != VERSION {
            return Err(WireError::UnknownVersion {
                version,
                newest: VERSION,
            });
        }
        let from = &mut Reader::new(&body);
        let ballot = take_ballot(from)?;
        let key = take_key(from)?;
        let (tag, kind) = match kind {
            TAGGED => (Some(take_tag(from)?), from.u8()?),
            _ => (None, kind),
        };
        let said = match kind {
            1 => Body::Prepare,
            2 => Body::Promise(take_change(from)?),
            3 => Body::Accept {
                and_next: take_flag(from)?,
                change: take_change(from)?,
            },
            4 => Body::Accepted,
            5 => Body::Query,
            6 => Body::Answer(take_change(from)?),
            7 => Body::Refused(take_ballot(from)?),
            8 => Body::Forget,
            9 => Body::Forgotten,
            10 => Body::Behind,
            11 => Body::Members(Box::new(take_members(from, &body)?)),
            12 => Body::List(take_key(from)?),
            13 => Body::Listed(Box::new(take_listed(from)?)),
            14 => Body::Introduction(Box::new(take_introduction(from)?)),
            _ => return Err(WireError::UnknownKind { kind, version }),
        };
        match from.rest().len() {
            0 => Ok(Self {
                key,
                ballot,
                body: said,
                tag,
            }),
            left => Err(WireError::Trailing { left }),
        }
    }
}

const fn kind_of(body: &Body) -> u8 {
    match body {
        Body::Prepare => 1,
        Body::Promise(_) => 2,
        Body::Accept { .. } => 3,
        Body::Accepted => 4,
        Body::Query => 5,
        Body::Answer(_) => 6,
        Body::Refused(_) => 7,
        Body::Forget => 8,
        Body::Forgotten => 9,
        Body::Behind => 10,
        Body::Members(_) => 11,
        Body::List(_) => 12,
        Body::Listed(_) => 13,
        Body::Introduction(_) => 14,
    }
}

fn body_len(body: &Body) -> usize {
    match body {
        Body::Promise(change) | Body::Answer(change) => change_len(change),
        Body::Accept { change, .. } => 1 + change_len(change),
        Body::Refused(_) => BALLOT_BYTES,
        Body::List(after) => 4 + after.len(),
        Body::Members(members) => members.encode_with_seats().len(),
        // The floor takes 8 bytes, a flag 1, and the number of keys 4.
        Body::Listed(listed) => 13 + listed.keys.iter().map(|key| 4 + key.len()).sum::<usize>(),
        Body::Introduction(introduction) => introduction_len(introduction),
        _ => 0,
    }
}

/// Appends everything but the value of a change, which comes last.
fn put_without_value<'m>(message: &'m Message, out: &mut BytesMut) -> Option<&'m Bytes> {
    put_ballot(message.ballot, out);
    put_bytes(&message.key, out);
    if let Some(tag) = message.tag {
        put_tag(tag, out);
        out.put_u8(kind_of(&message.body));
    }
    match &message.body {
        Body::Promise(change) | Body::Answer(change) => {
            put_change_header(change, out);
            return change.value.as_ref();
        }
        Body::Accept { change, and_next } => {
            out.put_u8(u8::from(*and_next));
            put_change_header(change, out);
            return change.value.as_ref();
        }
        Body::Refused(ballot) => put_ballot(*ballot, out),
        Body::Members(members) => out.put_slice(&members.encode_with_seats()),
        Body::List(after) => put_bytes(after, out),
        Body::Listed(listed) => put_listed(listed, out),
        Body::Introduction(introduction) => put_introduction(introduction, out),
        Body::Prepare
        | Body::Accepted
        | Body::Query
        | Body::Forget
        | Body::Forgotten
        | Body::Behind => {}
    }
    None
}

fn put_listed(listed: &Listed, out: &mut BytesMut) {
    out.put_u64_le(listed.floor);
    out.put_u8(u8::from(listed.has_more));
    put_count(listed.keys.len(), out);
    for key in &listed.keys {
        put_bytes(key, out);
    }
}

fn take_listed(from: &mut Reader<'_>) -> Result<Listed, WireError> {
    let floor = from.u64()?;
    let has_more = take_flag(from)?;
    let keys = (0..take_count(from, 4)?).map(|_| take_key(from));
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    if !keys.is_sorted_by(|one, other| one < other) {
        return Err(invalid("a list of keys is not sorted".into()));
    }
    Ok(Listed {
        keys,
        has_more,
        floor,
    })
}
