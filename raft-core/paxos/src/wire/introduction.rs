//! An introduction as bytes.
//!
//! | part | bytes |
//! |---|---|
//! | whether it wants an answer | 1 |
//! | the epoch in which the sender joined, its disk | 8, 8 |
//! | its incarnations | count 4, then 8 each |
//! | the known disks | count 4, then 32 each: node, the epoch in which it joined, disk, incarnation |

use alloc::vec::Vec;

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
    put_lives(&introduction.lives, out);
    put_known(introduction.known.iter(), out);
}

pub(super) fn take_introduction(from: &mut Reader<'_>) -> Result<Introduction, WireError> {
    Ok(Introduction {
        wants_answer: take_flag(from)?,
        joined: from.u64()?,
        disk: from.u64()?,
        lives: take_lives(from)?,
        known: take_known(from)?,
    })
}

pub(super) fn put_lives(lives: &[Incarnation], out: &mut BytesMut) {
    put_count(lives.len(), out);
    for life in lives {
        out.put_u64_le(life.0);
    }
}

pub(super) fn take_lives(from: &mut Reader<'_>) -> Result<Vec<Incarnation>, WireError> {
    let lives = (0..take_count(from, 8)?).map(|_| Ok(Incarnation(from.u64()?)));
    lives.collect()
}

pub(super) fn put_known<'k>(all: impl ExactSizeIterator<Item = &'k KnownDisk>, out: &mut BytesMut) {
    put_count(all.len(), out);
    for known in all {
        for number in [known.node.0, known.joined, known.disk, known.life.0] {
            out.put_u64_le(number);
        }
    }
}

pub(super) fn take_known(from: &mut Reader<'_>) -> Result<Vec<KnownDisk>, WireError> {
    let known = (0..take_count(from, 32)?).map(|_| {
        Ok(KnownDisk {
            node: NodeId(from.u64()?),
            joined: from.u64()?,
            disk: from.u64()?,
            life: Incarnation(from.u64()?),
        })
    });
    known.collect()
}
