//! Records as bytes, for any store.
//!
//! | part | bytes |
//! |---|---|
//! | format | 1: 2 for the members of a cluster with an id, otherwise 1 |
//! | kind: 0 held, 1 removed, 2 floor, 3 members | 1 |
//! | held | the key, the promised ballot, the change |
//! | removed | the key |
//! | floor | 8 |
//! | members | see [`Members::encode`](crate::Members::encode) |

use alloc::boxed::Box;
use alloc::format;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::codec::Reader;
use quorate_transport::WireError;

use super::fields::{
    invalid, put_ballot, put_bytes, put_change_header, take_ballot, take_change, take_key,
};
use super::members::take_members;
use crate::Record;

const FORMAT: u8 = 2;

const HELD: u8 = 0;
const REMOVED: u8 = 1;
const FLOOR: u8 = 2;
const MEMBERS: u8 = 3;

impl Record {
    fn format(&self) -> u8 {
        1 + u8::from(matches!(self, Self::Members(members) if members.cluster().is_some()))
    }

    /// Appends the record to `out`.
    pub fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.format());
        match self {
            Self::Held {
                key,
                promised,
                change,
            } => {
                out.put_u8(HELD);
                put_bytes(key, out);
                put_ballot(*promised, out);
                put_change_header(change, out);
                out.put_slice(change.value.as_deref().unwrap_or_default());
            }
            Self::Removed(key) => {
                out.put_u8(REMOVED);
                put_bytes(key, out);
            }
            Self::Floor(round) => {
                out.put_u8(FLOOR);
                out.put_u64_le(*round);
            }
            Self::Members(members) => {
                out.put_u8(MEMBERS);
                out.put_slice(&members.encode_with_seats());
            }
        }
    }

    /// Reads a record. Its key and value are slices of `bytes`, not copies.
    ///
    /// # Errors
    ///
    /// If the bytes are not what [`encode`](Self::encode) writes.
    pub fn decode(bytes: Bytes) -> Result<Self, WireError> {
        let from = &mut Reader::new(&bytes);
        let format = from.u8()?;
        if !(1..=FORMAT).contains(&format) {
            return Err(WireError::UnknownVersion {
                version: format,
                newest: FORMAT,
            });
        }
        let record = match from.u8()? {
            HELD => Self::Held {
                key: take_key(from)?,
                promised: take_ballot(from)?,
                change: take_change(from)?,
            },
            REMOVED => Self::Removed(take_key(from)?),
            FLOOR => Self::Floor(from.u64()?),
            MEMBERS => Self::Members(Box::new(take_members(from, &bytes)?)),
            kind => return Err(invalid(format!("a record is of kind {kind}, not 0 to 3"))),
        };
        match from.rest().len() {
            0 if format != record.format() => {
                Err(invalid(format!("format {format} lacks this record")))
            }
            0 => Ok(record),
            left => Err(WireError::Trailing { left }),
        }
    }
}
