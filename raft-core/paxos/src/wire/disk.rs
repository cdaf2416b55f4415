//! The record of a disk as bytes.
//!
//! | part | bytes |
//! |---|---|
//! | format | 1: 1 |
//! | the id of the disk | 8 |
//! | whether the disk is new | 1 |
//! | the backed initial member | a flag, and with flag 1 the member 8 and its disk 8 |
//! | the last starts, and the known disks by node | as in an introduction |

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::NodeId;
use quorate_clocks::codec::Reader;
use quorate_transport::WireError;

use super::fields::{invalid, take_flag};
use super::introduction::{put_known, put_lives, take_known, take_lives};
use crate::DiskRecord;

const FORMAT: u8 = 1;

impl DiskRecord {
    /// Appends the record to `out`.
    pub fn encode(&self, out: &mut BytesMut) {
        out.put_u8(FORMAT);
        out.put_u64_le(self.disk);
        out.put_u8(u8::from(self.is_new));
        out.put_u8(u8::from(self.backs.is_some()));
        if let Some((founder, disk)) = self.backs {
            out.put_u64_le(founder.0);
            out.put_u64_le(disk);
        }
        put_lives(&self.lives, out);
        put_known(self.known.values(), out);
    }

    /// Reads a record.
    ///
    /// # Errors
    ///
    /// If the bytes are not what [`encode`](Self::encode) writes.
    pub fn decode(bytes: Bytes) -> Result<Self, WireError> {
        let from = &mut Reader::new(&bytes);
        let version = from.u8()?;
        if version != FORMAT {
            let newest = FORMAT;
            return Err(WireError::UnknownVersion { version, newest });
        }
        let disk = from.u64()?;
        let is_new = take_flag(from)?;
        let backs = if take_flag(from)? {
            Some((NodeId(from.u64()?), from.u64()?))
        } else {
            None
        };
        let lives = take_lives(from)?;
        let known = take_known(from)?;
        if !known.is_sorted_by(|one, other| one.node < other.node) {
            return Err(invalid("the known disks are not sorted".into()));
        }
        let known = known.into_iter().map(|known| (known.node, known));
        match from.rest().len() {
            0 => Ok(Self {
                disk,
                lives,
                is_new,
                backs,
                known: known.collect(),
            }),
            left => Err(WireError::Trailing { left }),
        }
    }
}
