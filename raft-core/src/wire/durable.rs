//! The vote and snapshots as bytes, for a driver with a log of its own.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::NodeId;
use quorate_clocks::codec::Reader;
use quorate_transport::WireError;

use super::fields::{put_position, take_flag, take_position};
use super::{encode_membership, take_membership};
use crate::saved::Source;
use crate::{HardState, Snapshot, Term};

/// Appends the term and the vote to `out`.
pub fn encode_hard_state(hard_state: HardState, out: &mut BytesMut) {
    out.put_u64_le(hard_state.term.0);
    out.put_u8(hard_state.vote.is_some().into());
    if let Some(vote) = hard_state.vote {
        out.put_u64_le(vote.0);
    }
}

/// Takes the term and the vote off the front of `bytes`.
///
/// # Errors
///
/// If the bytes end early or are not what [`encode_hard_state`] writes.
pub fn decode_hard_state(bytes: &mut Bytes) -> Result<HardState, WireError> {
    bytes.read(take_hard_state)
}

fn take_hard_state(from: &mut Reader<'_>) -> Result<HardState, WireError> {
    let term = Term(from.u64()?);
    let vote = take_flag(from)?
        .then(|| from.u64().map(NodeId))
        .transpose()?;
    Ok(HardState { term, vote })
}

/// Appends a snapshot with its data to `out`.
pub fn encode_snapshot(snapshot: &Snapshot, out: &mut BytesMut) {
    put_position(snapshot.position, out);
    encode_membership(&snapshot.membership, out);
    out.put_u64_le(snapshot.data.len() as u64);
    out.put_slice(&snapshot.data);
}

/// Takes a snapshot off the front of `bytes`. Its data is a slice of `bytes`, not a copy.
///
/// # Errors
///
/// If the bytes end early or are not what [`encode_snapshot`] writes.
pub fn decode_snapshot(bytes: &mut Bytes) -> Result<Snapshot, WireError> {
    let whole = bytes.clone();
    bytes.read(|from| -> Result<_, WireError> {
        let position = take_position(from)?;
        let membership = take_membership(from)?;
        let length = from.u64()?;
        let data = whole.slice_ref(from.bytes(length)?);
        Ok(Snapshot {
            position,
            membership,
            data,
        })
    })
}

#[cfg(test)]
mod tests {
    use core::fmt::Debug;

    use super::*;
    use crate::{Index, Membership, Position};

    /// Exactly `encoded` gives `value`, and no shorter part gives anything.
    fn decodes<T: Debug + PartialEq>(
        decode: fn(&mut Bytes) -> Result<T, WireError>,
        encoded: &[u8],
        value: T,
    ) {
        let mut bytes = Bytes::from([encoded, b"next"].concat());
        for length in 0..encoded.len() {
            decode(&mut bytes.slice(..length)).unwrap_err();
        }
        assert_eq!(decode(&mut bytes), Ok(value));
        assert_eq!(bytes, "next");
    }

    #[test]
    fn the_bytes_of_a_hard_state_never_change() {
        for (vote, golden) in [
            (None, &b"\x04\0\0\0\0\0\0\0\0"[..]),
            (Some(NodeId(2)), b"\x04\0\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\0"),
        ] {
            let hard_state = HardState {
                term: Term(4),
                vote,
            };
            let mut out = BytesMut::new();
            encode_hard_state(hard_state, &mut out);
            assert_eq!(out, golden);
            decodes(decode_hard_state, golden, hard_state);
        }
        decode_hard_state(&mut Bytes::from_static(&[2; 17])).unwrap_err();
    }

    #[test]
    fn the_bytes_of_a_snapshot_never_change() {
        for (data, end) in [("", &[0; 8][..]), ("xy", b"\x02\0\0\0\0\0\0\0xy")] {
            let snapshot = Snapshot {
                position: Position {
                    term: Term(1),
                    index: Index(7),
                },
                membership: Membership::of_voters([NodeId(3)]).unwrap(),
                data: data.into(),
            };
            let mut golden = BytesMut::from(&b"\x01\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0"[..]);
            encode_membership(&snapshot.membership, &mut golden);
            golden.put_slice(end);
            let mut out = BytesMut::new();
            encode_snapshot(&snapshot, &mut out);
            assert_eq!(out, golden);
            decodes(decode_snapshot, &golden, snapshot);
        }
    }
}
