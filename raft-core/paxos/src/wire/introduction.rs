//! An introduction as bytes.
//!
//! | part | bytes |
//! |---|---|
//! | whether it wants an answer | 1 |
//! | the epoch in which the sender joined, its disk | 8, 8 |
//! | its incarnations | count 4, then 8 each |
//! | the known disks | count 4, then 32 each: node, the epoch in which it joined, disk, incarnation |

use bytes::{BufMut, BytesMut};
use quorate_clocks::codec::Reader;
use quorate_clocks::{Incarnation, NodeId};
use quorate_transport::WireError;

use super::fields::{put_count, take_count, take_flag};
use crate::{Introduction, KnownDisk};

pub(super) const fn introduction_len(introduction: &Introduction) -> usize {
    25 + 8 * introduction.lives.len() + 32 * introduction.known.len()
}

pub(super) fn put_introduction(introduction: &Introduction, out: &mut BytesMut) {
    out.put_u8(u8::from(introduction.wants_answer));
    out.put_u64_le(introduction.joined);
    out.put_u64_le(introduction.disk);
    put_count(introduction.lives.len(), out);
    for life in &introduction.lives {
        out.put_u64_le(life.0);
    }
    put_count(introduction.known.len(), out);
    for known in &introduction.known {
        for number in [known.node.0, known.joined, known.disk, known.life.0] {
            out.put_u64_le(number);
        }
    }
}

pub(super) fn take_introduction(from: &mut Reader<'_>) -> Result<Introduction, WireError> {
    let mut introduction = Introduction {
        wants_answer: take_flag(from)?,
        joined: from.u64()?,
        disk: from.u64()?,
        ..Introduction::default()
    };
    for _ in 0..take_count(from, 8)? {
        introduction.lives.push(Incarnation(from.u64()?));
    }
    for _ in 0..take_count(from, 32)? {
        introduction.known.push(KnownDisk {
            node: NodeId(from.u64()?),
            joined: from.u64()?,
            disk: from.u64()?,
            life: Incarnation(from.u64()?),
        });
    }
    Ok(introduction)
}
