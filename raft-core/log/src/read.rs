//! Reading entries from the files.

use bytes::Bytes;
use quorate_raft_core::wire::ENTRY_HEADER_BYTES;
use quorate_raft_core::{Entry, EntryRef, Index};

use crate::format::{RECORD_HEADER_BYTES, RecordHeader, segment_name};
use crate::index::Span;
use crate::record::Record;
use crate::scan::{Found, Scanner};
use crate::segment::Segment;
use crate::{Log, ReadError};

/// Collects the entries of a call of [`Log::entries`].
struct Wanted {
    from: Index,
    to: Index,
    bytes_left: usize,
    found: Vec<Entry>,
}

impl Wanted {
    /// Returns whether more entries are wanted.
    fn take(&mut self, entry: EntryRef<'_>) -> bool {
        let index = entry.position.index;
        if index < self.from {
            return true;
        }
        let bytes = ENTRY_HEADER_BYTES + entry.payload.len();
        let Some(left) = self.bytes_left.checked_sub(bytes) else {
            if self.found.is_empty() {
                self.found.push(entry.to_owned());
            }
            return false;
        };
        self.bytes_left = left;
        self.found.push(entry.to_owned());
        index < self.to
    }
}

/// # Read entries
impl Log {
    /// Returns the entries from `from` to `to`, both inclusive, including those that are not
    /// synced.
    ///
    /// Stops when the encoded entries reach `max_bytes`, but returns at least one entry. Returns
    /// none if entry `from` is purged or not written.
    pub fn entries(
        &self,
        from: Index,
        to: Index,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, ReadError> {
        self.check_readable()?;
        let last = self.index.last().index;
        let to = to.min(last);
        if from <= self.index.start().index || from > to {
            return Ok(Vec::new());
        }
        let mut wanted = Wanted {
            from,
            to,
            bytes_left: max_bytes,
            found: Vec::new(),
        };
        let mut spans = self.index.spans_from(from).peekable();
        while let Some(&(first, _)) = spans.peek() {
            let is_in_segment = |(span, _): &(Span, Index)| span.segment == first.segment;
            let spans = std::iter::from_fn(|| spans.next_if(is_in_segment));
            if !self.read_segment(first, spans, &mut wanted)? {
                break;
            }
        }
        Ok(wanted.found)
    }

    /// Reads the spans of one segment. Each comes with the first index after it. Returns whether
    /// more entries are wanted.
    fn read_segment(
        &self,
        first: Span,
        spans: impl Iterator<Item = (Span, Index)>,
        wanted: &mut Wanted,
    ) -> Result<bool, ReadError> {
        let name = segment_name(first.segment);
        let failed = |doing| {
            let path = self.disk.path(&name);
            move |source| ReadError::Io {
                doing,
                path,
                source,
            }
        };
        let corrupt = |offset, what| ReadError::Corrupt {
            path: self.disk.path(&name),
            offset,
            what,
        };
        let at = self
            .segments
            .binary_search_by_key(&first.segment, |segment| segment.number);
        let Some(&segment) = at.ok().and_then(|at| self.segments.get(at)) else {
            return Err(corrupt(first.offset, "the segment is missing".to_owned()));
        };
        let opened;
        let file = if self.is_active(segment) {
            &*self.active.file
        } else {
            opened = self.disk.open(&name).map_err(failed("open"))?;
            &*opened
        };
        let scanner = Scanner::new(file, segment.end).map_err(failed("read"))?;
        let unwanted = self.index.span_after(wanted.to);
        let unwanted = unwanted.filter(|span| span.segment == first.segment);
        let end = unwanted.map_or(segment.end, |span| span.offset);
        let mut scanner = scanner.expecting(end.saturating_sub(first.offset));
        for (span, after) in spans {
            let mut offset = span.offset;
            let mut expected = span.first;
            while expected < after {
                let buffered = self.is_active(segment) && offset >= segment.end;
                let found = if buffered {
                    self.buffered(offset - segment.end)
                } else {
                    scanner
                        .record(offset, segment.salt)
                        .map_err(failed("read"))?
                };
                let Found::Record(header, body) = found else {
                    let what = "the record does not match its checksum";
                    return Err(corrupt(offset, what.to_owned()));
                };
                let record = Record::decode(body).map_err(|what| corrupt(offset, what))?;
                for entry in &record.entries {
                    if expected >= after {
                        break;
                    }
                    if entry.position.index != expected {
                        let what = format!("found entry {} instead of {expected}", entry.position);
                        return Err(corrupt(offset, what));
                    }
                    expected = expected.next();
                    if !wanted.take(entry) {
                        return Ok(false);
                    }
                }
                offset += header.record_len();
            }
        }
        Ok(true)
    }

    fn is_active(&self, segment: Segment) -> bool {
        self.segments.back() == Some(&segment)
    }

    /// Reads a record from the buffer, without checking its body.
    fn buffered(&self, at: u64) -> Found {
        let bytes = usize::try_from(at)
            .ok()
            .and_then(|at| self.buffer.get(at..));
        let Some((bytes, header)) =
            bytes.and_then(|bytes| Some((bytes, RecordHeader::decode(bytes)?)))
        else {
            return Found::NoHeader;
        };
        let end = RECORD_HEADER_BYTES + header.body_len as usize;
        match bytes.get(RECORD_HEADER_BYTES..end) {
            Some(body) => Found::Record(header, Bytes::copy_from_slice(body)),
            None => Found::BadBody(header),
        }
    }
}
