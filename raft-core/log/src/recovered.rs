//! What the Raft core needs to know of a log when it starts.

use quorate_raft_core::{Entries, EntryRef, HardState, Index, Position, Recovered, Snapshot};

use crate::index::{LogIndex, OutOfOrder, SPAN_BYTES, follow};
use crate::tail::Tail;
use crate::{LogOptions, LogStore, Opened, StoreError};

/// Bytes of entries that are read at once.
const PIECE_BYTES: usize = 1 << 20;

pub(crate) fn recovered(
    hard_state: HardState,
    snapshot: Option<&Snapshot>,
    index: &LogIndex,
    tail: Entries,
) -> Recovered {
    let applied = snapshot.map_or(Index::ZERO, |taken| taken.position.index);
    let of_snapshot = snapshot.map(|taken| (applied, taken.membership.clone()));
    let of_entries = index.memberships_after(applied);
    let mut recovered = Recovered::default();
    recovered.hard_state = hard_state;
    recovered.start = index.start();
    recovered.applied = applied;
    recovered.runs = index.runs().collect();
    recovered.memberships = of_snapshot.into_iter().chain(of_entries).collect();
    recovered.last = index.last().index;
    recovered.tail = tail;
    recovered
}

impl dyn LogStore {
    /// Reads the whole log, for a start of the Raft core. Keeps the newest 16 MiB of the entries in
    /// memory.
    ///
    /// For its first start, a group of a [`SharedLog`](crate::SharedLog) reads no entries again,
    /// and gets only those that are still in memory.
    ///
    /// # Errors
    ///
    /// If the store fails, or if it lacks entries between others or after the newest snapshot.
    pub fn recover(&mut self) -> Result<Opened, StoreError> {
        let hard_state = self.hard_state()?;
        let snapshot = self.snapshot()?;
        let newest = snapshot.as_ref().map(|taken| taken.position);
        let newest = newest.unwrap_or_default();
        let outline = self.outline();
        let oldest = match outline.first() {
            Some(entry) => Some(entry.position),
            None => {
                let oldest = self.entries(Index(1), Index(u64::MAX), 0)?;
                oldest.first().map(|entry| entry.position)
            }
        };
        let start = match oldest {
            Some(first) if first.index == Index(1) => Position::ZERO,
            // The term of the entry before is unknown. The snapshot contains this entry, so the log
            // can begin after it.
            Some(first) if first.index <= newest.index => first,
            _ => newest,
        };
        let mut index = LogIndex::new(start, SPAN_BYTES);
        let outline = outline.iter().filter(|it| it.position.index > start.index);
        append(&mut index, &outline.map(EntryRef::to_owned).collect())?;
        let mut tail = Tail::new(LogOptions::default().tail_bytes);
        loop {
            let next = index.last().index.next();
            let piece = self.entries(next, Index(u64::MAX), PIECE_BYTES)?;
            if piece.is_empty() {
                break;
            }
            let piece = Entries::from(piece);
            append(&mut index, &piece)?;
            tail.append(&piece);
        }
        if !index.holds(newest) {
            let last = index.last();
            return Err(format!(
                "the newest snapshot ends at {newest}, and the log has only the entries after \
                 {start} up to {last}"
            )
            .into());
        }
        Ok(Opened {
            recovered: recovered(hard_state, snapshot.as_ref(), &index, tail.into_entries()),
            snapshot,
            ..Opened::default()
        })
    }
}

fn append(index: &mut LogIndex, entries: &Entries) -> Result<(), StoreError> {
    follow(index.last(), entries).map_err(|OutOfOrder { after, found, what }| {
        format!("entry {found} follows {after} in the log: {what}")
    })?;
    index.append(entries, 0, 0);
    Ok(())
}
