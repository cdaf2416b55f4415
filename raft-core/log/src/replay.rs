//! Replaying the records of a log.

use quorate_raft_core::{HardState, Index, Position};

use crate::index::{LogIndex, OutOfOrder, follow};
use crate::record::Record;
use crate::tail::Tail;

/// The state after the records replayed so far.
pub(crate) struct Replay {
    pub(crate) hard_state: HardState,
    pub(crate) index: LogIndex,
    /// Whether the first record of the oldest segment was applied.
    opened: bool,
    /// Whether the log starts at the first segment, not at a snapshot that replaced the log later.
    starts_at_segment: bool,
    /// The sequence number of the next record, or 0 before the first.
    pub(crate) sequence: u64,
    pub(crate) tail: Tail,
}

impl Replay {
    /// `tail_limit` is the limit of the [`Tail`], and `span_bytes` is for the [`LogIndex`].
    pub(crate) fn new(tail_limit: usize, span_bytes: u64) -> Self {
        Self {
            hard_state: HardState::default(),
            index: LogIndex::new(Position::ZERO, span_bytes),
            opened: false,
            starts_at_segment: false,
            sequence: 0,
            tail: Tail::new(tail_limit),
        }
    }

    /// The last entry that has passed all checks, for error messages.
    pub(crate) fn intact(&self) -> Index {
        self.index.last().index
    }

    /// Whether a segment can continue the log if its first record has the number `first_sequence`.
    pub(crate) const fn begins(&mut self, first_sequence: u64) -> bool {
        if self.sequence == 0 {
            self.sequence = first_sequence;
        }
        self.sequence == first_sequence && first_sequence > 0
    }

    /// Applies an intact record. `opens` is true for the first record of a segment. An error means
    /// that the record contradicts those before it, which no crash can cause.
    pub(crate) fn apply(
        &mut self,
        record: &Record,
        segment: u64,
        offset: u64,
        opens: bool,
    ) -> Result<(), String> {
        match record.opening {
            Some(last) if opens => self.open(last, record.hard_state)?,
            None if !opens => {}
            _ => return Err("a record is in the wrong place of its segment".to_owned()),
        }
        self.hard_state = record.hard_state.unwrap_or(self.hard_state);
        if let Some(position) = record.snapshot {
            self.restart(position);
            self.starts_at_segment = false;
        }
        self.append(record, segment, offset)?;
        self.sequence = self.sequence.saturating_add(1);
        Ok(())
    }

    /// Applies the state in the first record of a segment. For all segments but the first, it must
    /// match the replayed state.
    fn open(&mut self, last: Position, hard_state: Option<HardState>) -> Result<(), String> {
        let Some(hard_state) = hard_state else {
            return Err("a segment has no hard state in its first record".to_owned());
        };
        if !self.opened {
            self.restart(last);
            self.opened = true;
            self.starts_at_segment = true;
        } else if self.index.last() != last || self.hard_state != hard_state {
            let found = self.index.last();
            return Err(format!(
                "the segment follows {last} and {hard_state:?}, but the segments before it end at \
                 {found} and {:?}",
                self.hard_state
            ));
        }
        Ok(())
    }

    fn append(&mut self, record: &Record, segment: u64, offset: u64) -> Result<(), String> {
        let Some(first) = record.entries.first().map(|entry| entry.position.index) else {
            return Ok(());
        };
        let describe =
            |OutOfOrder { after, found, what }| format!("{found} comes after {after}: {what}");
        let replaces_start = self.starts_at_segment && first <= self.index.start().index;
        if replaces_start && first == record.previous.index.next() {
            // A new leader has overwritten entries (Raft §5.3) that were in purged segments. The
            // oldest segment still names the overwritten ones as its start, so the log starts
            // earlier than it says.
            follow(record.previous, &record.entries).map_err(describe)?;
            self.restart(record.previous);
        } else {
            let previous = self.index.check(&record.entries).map_err(describe)?;
            if previous != record.previous {
                return Err(format!(
                    "entries that follow {} were found after {previous}",
                    record.previous
                ));
            }
        }
        self.index.append(&record.entries, segment, offset);
        self.tail.append(&record.entries);
        Ok(())
    }

    fn restart(&mut self, after: Position) {
        self.index.restart(after);
        self.tail.clear();
    }
}
