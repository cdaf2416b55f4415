//! The body of a record, which contains one write.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::NodeId;
use quorate_clocks::codec::{Reader, Truncated};
use quorate_raft_core::wire::fields::{put_position, take_position};
use quorate_raft_core::wire::{decode_entries, encode_entries, entries_len};
use quorate_raft_core::{Entries, HardState, Position, Term};

use crate::format::{RECORD_HEADER_BYTES, RecordHeader};

const HARD_STATE: u8 = 1;
const OPENING: u8 = 2;
const SNAPSHOT: u8 = 4;
const ENTRIES: u8 = 8;

/// The body of a record. The [`format`](crate::format) module has its layout.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Record {
    pub(crate) hard_state: Option<HardState>,
    /// In the first record of a segment: the last entry of the log before the segment.
    pub(crate) opening: Option<Position>,
    /// A snapshot that replaced the log.
    pub(crate) snapshot: Option<Position>,
    /// The position before the first entry. The log may start there when older segments are
    /// removed.
    pub(crate) previous: Position,
    pub(crate) entries: Entries,
}

/// A record to encode.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Draft<'a> {
    pub(crate) hard_state: Option<HardState>,
    pub(crate) opening: Option<Position>,
    pub(crate) snapshot: Option<Position>,
    pub(crate) previous: Position,
    pub(crate) entries: &'a Entries,
}

impl Draft<'_> {
    pub(crate) fn body_len(&self) -> usize {
        let mut len = 1;
        len += self.hard_state.map_or(0, |_| 17);
        len += self.opening.map_or(0, |_| 16);
        len += self.snapshot.map_or(0, |_| 16);
        if !self.entries.is_empty() {
            len += 16 + entries_len(self.entries);
        }
        len
    }

    /// Appends the header and the body, which must not be longer than 1 GiB.
    pub(crate) fn encode(&self, salt: u64, sequence: u64, batch: u64, out: &mut BytesMut) {
        let at = out.len();
        out.reserve(RECORD_HEADER_BYTES + self.body_len());
        out.put_bytes(0, RECORD_HEADER_BYTES);
        self.encode_body(out);
        let body = &out[at + RECORD_HEADER_BYTES..];
        let header = RecordHeader {
            salt,
            sequence,
            batch,
            body_len: u32::try_from(body.len()).unwrap_or(u32::MAX),
            body_crc: crc32fast::hash(body),
        };
        out[at..at + RECORD_HEADER_BYTES].copy_from_slice(&header.encode());
    }

    fn encode_body(&self, out: &mut BytesMut) {
        let flag = |there: bool, flag: u8| if there { flag } else { 0 };
        out.put_u8(
            flag(self.hard_state.is_some(), HARD_STATE)
                | flag(self.opening.is_some(), OPENING)
                | flag(self.snapshot.is_some(), SNAPSHOT)
                | flag(!self.entries.is_empty(), ENTRIES),
        );
        if let Some(hard_state) = self.hard_state {
            put_hard_state(hard_state, out);
        }
        for position in [self.opening, self.snapshot].into_iter().flatten() {
            put_position(position, out);
        }
        if !self.entries.is_empty() {
            put_position(self.previous, out);
            encode_entries(self.entries, out);
        }
    }
}

impl Record {
    /// Payloads are slices of `body`, not copies.
    pub(crate) fn decode(body: Bytes) -> Result<Self, String> {
        let flags = body.first().copied().unwrap_or_default();
        if flags & !(HARD_STATE | OPENING | SNAPSHOT | ENTRIES) != 0 {
            return Err(format!("a record has unknown flags: {flags:#04x}"));
        }
        let mut reader = Reader::new(&body);
        let mut record = Self::decode_head(&mut reader)
            .map_err(|truncated| format!("a record ends early: {truncated}"))?;
        let mut rest = body.slice(reader.position()..);
        if flags & ENTRIES != 0 {
            record.entries = decode_entries(&mut rest).map_err(|error| error.to_string())?;
        }
        if rest.is_empty() {
            Ok(record)
        } else {
            Err(format!("a record has {} bytes after its end", rest.len()))
        }
    }

    /// Decodes everything before the entries.
    fn decode_head(reader: &mut Reader<'_>) -> Result<Self, Truncated> {
        let mut record = Self::default();
        let flags = reader.u8()?;
        if flags & HARD_STATE != 0 {
            let term = Term(reader.u64()?);
            let has_vote = reader.u8()? != 0;
            let vote = NodeId(reader.u64()?);
            record.hard_state = Some(HardState {
                term,
                vote: has_vote.then_some(vote),
            });
        }
        if flags & OPENING != 0 {
            record.opening = Some(take_position(reader)?);
        }
        if flags & SNAPSHOT != 0 {
            record.snapshot = Some(take_position(reader)?);
        }
        if flags & ENTRIES != 0 {
            record.previous = take_position(reader)?;
        }
        Ok(record)
    }
}

#[inline]
pub(crate) fn put_hard_state(HardState { term, vote }: HardState, out: &mut BytesMut) {
    out.put_u64_le(term.0);
    out.put_u8(vote.is_some().into());
    out.put_u64_le(vote.map_or(0, |vote| vote.0));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_raft_core::Index;
    use quorate_raft_core::{Entry, Payload};
    use quorate_test_kit::scaled;

    use super::*;

    fn position() -> impl Strategy<Value = Position> {
        (any::<u64>(), any::<u64>()).prop_map(|(term, index)| Position {
            term: Term(term),
            index: Index(index),
        })
    }

    fn record() -> impl Strategy<Value = Record> {
        let payload = prop_oneof![
            Just(Payload::Empty),
            proptest::collection::vec(any::<u8>(), 0..40)
                .prop_map(|bytes| Payload::Command(bytes.into())),
        ];
        let entry =
            (position(), payload).prop_map(|(position, payload)| Entry { position, payload });
        let vote = proptest::option::of(any::<u64>().prop_map(NodeId));
        let hard_state = (any::<u64>(), vote).prop_map(|(term, vote)| HardState {
            term: Term(term),
            vote,
        });
        (
            proptest::option::of(hard_state),
            proptest::option::of(position()),
            proptest::option::of(position()),
            position(),
            proptest::collection::vec(entry, 0..5),
        )
            .prop_map(
                |(hard_state, opening, snapshot, previous, entries)| Record {
                    hard_state,
                    opening,
                    snapshot,
                    previous: if entries.is_empty() {
                        Position::ZERO
                    } else {
                        previous
                    },
                    entries: entries.into(),
                },
            )
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(scaled(128)))]

        #[test]
        fn records_survive_and_truncated_ones_are_refused(record in record()) {
            let draft = Draft {
                hard_state: record.hard_state,
                opening: record.opening,
                snapshot: record.snapshot,
                previous: record.previous,
                entries: &record.entries,
            };
            let mut out = BytesMut::new();
            draft.encode(1, 2, 2, &mut out);
            prop_assert_eq!(out.len(), RECORD_HEADER_BYTES + draft.body_len());
            let header = RecordHeader::decode(&out).unwrap();
            prop_assert_eq!(header.record_len(), out.len() as u64);
            let body = out.split_off(RECORD_HEADER_BYTES).freeze();
            prop_assert_eq!(Record::decode(body.clone()), Ok(record));
            for len in 0..body.len() {
                prop_assert!(Record::decode(body.slice(..len)).is_err());
            }
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = Record::decode(bytes.into());
        }
    }
}
