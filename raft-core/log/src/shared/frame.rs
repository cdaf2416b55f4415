//! A frame is one atomic write of a group, stored as one entry of the shared log:
//!
//! | field | bytes |
//! |---|---|
//! | the group | 8 |
//! | flags: 1 hard state, 2 identity, 4 snapshot, 8 the snapshot replaces all entries, 16 the group is removed, 32 the entries are a copy, 64 metadata | 1 |
//! | flag 1: term, whether there is a vote, vote | 8, 1, 8 |
//! | flag 2: length, identity | 4, variable |
//! | flag 64: length, metadata | 4, variable |
//! | flag 4: term, index, members as on the wire, length, data | 8, 8, variable, 4, variable |
//! | the entries as on the wire, if there are any | variable |

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};
use quorate_clocks::NodeId;
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::wire::fields::{put_bytes, put_position};
use quorate_raft_core::wire::{
    decode_entries, decode_membership, encode_entries, encode_membership, entries_len,
    membership_len,
};
use quorate_raft_core::{Entries, HardState, Index, Position, Snapshot, Term};

use super::error::Malformed;
use crate::record::put_hard_state;

const HARD_STATE: u8 = 1;
const IDENTITY: u8 = 2;
const SNAPSHOT: u8 = 4;
const REPLACES: u8 = 8;
const REMOVED: u8 = 16;
const COPY: u8 = 32;
const METADATA: u8 = 64;

const SPARE_BYTES: usize = 32 << 10;

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Frame {
    pub(super) hard_state: Option<HardState>,
    pub(super) identity: Option<Bytes>,
    pub(super) metadata: Option<Bytes>,
    pub(super) snapshot: Option<Snapshot>,
    /// The snapshot is from the leader, and replaces all entries.
    pub(super) replaces: bool,
    pub(super) entries: Entries,
    pub(super) is_removed: bool,
    /// The log has the entries already. They replace nothing.
    pub(super) is_copy: bool,
}

impl Frame {
    /// Small frames take their memory from `spare`, so that they share an allocation.
    pub(super) fn encode(&self, group: GroupId, spare: &mut BytesMut) -> Bytes {
        let snapshot = self.snapshot.as_ref();
        let snapshot = snapshot.map_or(0, |taken| {
            membership_len(&taken.membership) + taken.data.len()
        });
        let identity = self.identity.as_ref().map_or(0, Bytes::len);
        let bytes = 64 + snapshot + identity + entries_len(&self.entries);
        let mut own = BytesMut::new();
        let out = if bytes > SPARE_BYTES { &mut own } else { spare };
        if out.capacity() < bytes {
            out.reserve(bytes.max(SPARE_BYTES));
        }
        out.put_u64_le(group.0);
        let flags = [
            (self.hard_state.is_some(), HARD_STATE),
            (self.identity.is_some(), IDENTITY),
            (self.snapshot.is_some(), SNAPSHOT),
            (self.replaces, REPLACES),
            (self.is_removed, REMOVED),
            (self.is_copy, COPY),
            (self.metadata.is_some(), METADATA),
        ];
        let flags = flags.into_iter().filter(|(there, _)| *there);
        out.put_u8(flags.map(|(_, flag)| flag).sum());
        if let Some(hard_state) = self.hard_state {
            put_hard_state(hard_state, out);
        }
        if let Some(identity) = &self.identity {
            put_bytes(identity, out);
        }
        if let Some(metadata) = &self.metadata {
            put_bytes(metadata, out);
        }
        if let Some(taken) = &self.snapshot {
            put_position(taken.position, out);
            encode_membership(&taken.membership, out);
            put_bytes(&taken.data, out);
        }
        if !self.entries.is_empty() {
            encode_entries(&self.entries, out);
        }
        out.split().freeze()
    }

    /// Payloads are slices of `bytes`, not copies.
    pub(super) fn decode(mut bytes: Bytes) -> Result<(GroupId, Self), Malformed> {
        let group = GroupId(bytes.try_get_u64_le()?);
        let flags = bytes.try_get_u8()?;
        if flags >= METADATA << 1 {
            return Err(Malformed::UnknownFlags { group, flags });
        }
        let mut frame = Self {
            replaces: flags & REPLACES != 0,
            is_removed: flags & REMOVED != 0,
            is_copy: flags & COPY != 0,
            ..Self::default()
        };
        if flags & HARD_STATE != 0 {
            frame.hard_state = Some(take_hard_state(&mut bytes)?);
        }
        if flags & IDENTITY != 0 {
            frame.identity = Some(take_bytes(&mut bytes)?);
        }
        if flags & METADATA != 0 {
            frame.metadata = Some(take_bytes(&mut bytes)?);
        }
        if flags & SNAPSHOT != 0 {
            let term = Term(bytes.try_get_u64_le()?);
            let index = Index(bytes.try_get_u64_le()?);
            frame.snapshot = Some(Snapshot {
                position: Position { term, index },
                membership: decode_membership(&mut bytes)
                    .map_err(|error| Malformed::Wire(error.into()))?,
                data: take_bytes(&mut bytes)?,
            });
        }
        if !bytes.is_empty() {
            frame.entries =
                decode_entries(&mut bytes).map_err(|error| Malformed::Wire(error.into()))?;
        }
        Ok((group, frame))
    }
}

pub(super) fn take_hard_state(from: &mut Bytes) -> Result<HardState, Malformed> {
    let term = Term(from.try_get_u64_le()?);
    let has_vote = from.try_get_u8()? != 0;
    let vote = NodeId(from.try_get_u64_le()?);
    let vote = has_vote.then_some(vote);
    Ok(HardState { term, vote })
}

pub(super) fn take_bytes(from: &mut Bytes) -> Result<Bytes, Malformed> {
    let length = from.try_get_u32_le()? as usize;
    if length > from.len() {
        return Err(Malformed::Short(TryGetError {
            requested: length,
            available: from.len(),
        }));
    }
    Ok(from.split_to(length))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{at, entries, hard_state, snapshot};

    #[test]
    fn metadata_has_these_bytes() {
        let bytes = Bytes::from_static(b"\x07\0\0\0\0\0\0\0\x42\x01\0\0\0i\x02\0\0\0md");
        let frame = Frame {
            identity: Some("i".into()),
            metadata: Some("md".into()),
            ..Frame::default()
        };
        assert_eq!(frame.encode(GroupId(7), &mut BytesMut::new()), bytes);
        assert_eq!(Frame::decode(bytes).unwrap(), (GroupId(7), frame));
    }

    #[test]
    fn frames_survive_and_truncated_ones_are_refused() {
        let full = Frame {
            hard_state: Some(hard_state(3, 1)),
            identity: Some("me".into()),
            metadata: Some("mine".into()),
            snapshot: Some(snapshot(at(2, 5), 100)),
            replaces: true,
            entries: entries(3, 6..=8).entries,
            is_removed: false,
            is_copy: true,
        };
        let removed = Frame {
            is_removed: true,
            ..Frame::default()
        };
        for frame in [Frame::default(), removed, full] {
            let bytes = frame.encode(GroupId(7), &mut BytesMut::new());
            assert_eq!(
                Frame::decode(bytes.clone()).unwrap(),
                (GroupId(7), frame.clone())
            );
            let shortest = if frame.entries.is_empty() {
                bytes.len()
            } else {
                0
            };
            for length in 0..shortest {
                assert!(Frame::decode(bytes.slice(..length)).is_err(), "{length}");
            }
        }
    }
}
