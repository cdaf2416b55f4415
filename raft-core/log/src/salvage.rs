//! What is left of a damaged log: how far it reached, and the entries that can still be read.

use std::io;

use bytes::BytesMut;
use quorate_raft_core::{Entries, Membership, Payload, Position};

use crate::disk::LockedDirectory;
use crate::end::End;
use crate::format::{RecordHeader, SEGMENT_HEADER_BYTES, SegmentHeader, segment_name};
use crate::index::{LogIndex, SPAN_BYTES};
use crate::record::{Draft, Record};
use crate::scan::{Found, Scanner};
use crate::segment::{Opening, begin};
use crate::snapshot::{self, BadSnapshot};

/// The segments of a damaged log.
pub(crate) struct Wreck<'a> {
    pub(crate) disk: &'a LockedDirectory,
    /// Ascending.
    pub(crate) numbers: Vec<u64>,
}

impl Wreck<'_> {
    /// Extends `end` by the records after it. Returns false if one of these is unreadable although
    /// it was durable. Nothing then says what the member has promised.
    pub(crate) fn extend(&self, end: &mut End) -> io::Result<bool> {
        let mut durable_before = 0;
        self.each_record(|header, record| {
            durable_before = durable_before.max(header.batch);
            if let Some(record) = record.filter(|_| header.sequence >= end.sequence) {
                let last = record.entries.last().map(|entry| entry.position);
                let last = last.or(record.snapshot).or(record.opening);
                end.last = end.last.max(last.unwrap_or_default());
                end.term = end.term.max(record.hard_state.unwrap_or_default().term);
                // The first record of a segment sums up all before it.
                if header.sequence == end.sequence || record.opening.is_some() {
                    end.sequence = header.sequence.saturating_add(1);
                }
            }
            Ok(())
        })?;
        // Records count from 1, and the file `end` of a new log says 0 until the first sync.
        Ok(end.sequence.max(1) >= durable_before)
    }

    /// Writes a segment with the readable entries that continue `opening.last`.
    ///
    /// A record names the entry before it. If the new log has that one, it also has the same
    /// earlier entries as the record's leader (Raft §5.3), whatever was lost in between.
    pub(crate) fn copy_entries(&self, opening: Opening) -> io::Result<()> {
        let (mut segment, active) = begin(self.disk, opening, None)?;
        let mut index = LogIndex::new(opening.last, SPAN_BYTES);
        let mut sequence = opening.sequence;
        // A later batch would prove a record beyond `end`. If this repair is interrupted and that
        // record is damaged, the next repair would take it for an unknown promise.
        let batch = sequence;
        self.each_record(|_, record| {
            let Some((previous, entries)) = record.map(|record| after(record, opening.last)) else {
                return Ok(());
            };
            let is_new = entries.last().is_some_and(|it| !index.holds(it.position));
            if is_new && index.check(&entries) == Ok(previous) {
                let draft = Draft {
                    hard_state: None,
                    opening: None,
                    snapshot: None,
                    previous,
                    entries: &entries,
                };
                let mut bytes = BytesMut::new();
                sequence = sequence.saturating_add(1);
                draft.encode(segment.salt, sequence, batch, &mut bytes);
                active.file.write_all_at(&bytes, segment.end)?;
                index.append(&entries, segment.number, segment.end);
                segment.end += bytes.len() as u64;
            }
            Ok(())
        })?;
        active.file.sync()
    }

    /// The newest readable membership, also of the snapshots with these names.
    pub(crate) fn members(&self, names: &[String]) -> io::Result<Option<(Position, Membership)>> {
        let mut found = Vec::new();
        for position in names.iter().filter_map(|name| snapshot::position(name)) {
            match snapshot::read(self.disk, position) {
                Err(BadSnapshot::Io(error)) => return Err(error),
                read => found.extend(read.map(|it| (position, it.membership))),
            }
        }
        self.each_record(|_, record| {
            for entry in record.into_iter().flat_map(|it| it.entries) {
                if let Payload::Membership(members) = entry.payload {
                    found.push((entry.position, members));
                }
            }
            Ok(())
        })?;
        Ok(found.into_iter().max_by_key(|(position, _)| *position))
    }

    /// Visits each intact header, with its record if that is intact, too.
    fn each_record(
        &self,
        mut visit: impl FnMut(RecordHeader, Option<Record>) -> io::Result<()>,
    ) -> io::Result<()> {
        for &number in &self.numbers {
            let file = self.disk.open(&segment_name(number))?;
            let mut scanner = Scanner::new(&*file, u64::MAX)?;
            let mut start = [0; SEGMENT_HEADER_BYTES];
            let mut from = SEGMENT_HEADER_BYTES as u64;
            if scanner.len() >= from {
                file.read_to_check(&mut start, 0)?;
            }
            // Without the salt, a record may be an old one, or a part of a command. Its header can
            // still show that the log was longer.
            let salt = SegmentHeader::decode(&start).ok().map(|it| it.salt);
            while let Some((at, header)) = scanner.next_header(from, salt)? {
                let record = match scanner.record(at, header.salt)? {
                    Found::Record(_, body) if salt.is_some() => Record::decode(body).ok(),
                    _ => None,
                };
                visit(header, record)?;
                from = at + header.record_len();
            }
        }
        Ok(())
    }
}

/// The entries of a record that a snapshot at `start` lacks, and the position before them.
fn after(record: Record, start: Position) -> (Position, Entries) {
    if record.previous.index >= start.index {
        return (record.previous, record.entries);
    }
    let from_start = record.entries.iter().skip_while(|it| it.position != start);
    (start, from_start.skip(1).map(|it| it.to_owned()).collect())
}
