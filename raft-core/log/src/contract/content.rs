//! The content of a store.

use quorate_raft_core::{
    DiskRecord, Entries, Entry, HardState, Index, Payload, Position, Snapshot,
};

use super::step::Step;
use crate::identity::Identity;
use crate::{LogStore, StoreError};

/// The content of a store: as it was read, or as the model expects it.
#[derive(Clone, Debug, Default)]
pub(super) struct Content {
    pub(super) hard_state: HardState,
    pub(super) snapshot: Option<Snapshot>,
    pub(super) disk: Option<DiskRecord>,
    /// All entries since the last snapshot from a leader, including purged ones.
    pub(super) entries: Vec<Entry>,
    /// The store may have removed the entries up to this one.
    pub(super) purged: Index,
}

impl Content {
    pub(super) fn read(store: &mut dyn LogStore) -> Result<Self, StoreError> {
        let mut entries: Vec<Entry> = Vec::new();
        let mut next = Index(1);
        loop {
            let piece = store.entries(next, Index(u64::MAX), usize::MAX)?;
            match piece.last() {
                Some(last) if last.position.index >= next => next = last.position.index.next(),
                Some(last) => {
                    Err(format!("entries from {next} on end with {}", last.position))?;
                }
                None => break,
            }
            entries.extend(piece);
        }
        Ok(Self {
            hard_state: store.hard_state()?,
            snapshot: store.snapshot()?,
            disk: Identity::decode(&store.identity()?)?.disk,
            entries,
            purged: Index::ZERO,
        })
    }

    pub(super) fn last(&self) -> Position {
        let last = self.entries.last().map(|entry| entry.position);
        last.unwrap_or_else(|| self.newest_snapshot())
    }

    pub(super) fn newest_snapshot(&self) -> Position {
        let newest = self.snapshot.as_ref().map(|taken| taken.position);
        newest.unwrap_or_default()
    }

    pub(super) fn apply(&mut self, step: &Step) {
        match step {
            Step::Write(persist) => {
                self.hard_state = persist.hard_state.unwrap_or(self.hard_state);
                if let Some(taken) = &persist.snapshot {
                    self.snapshot = Some(taken.clone());
                    self.entries.clear();
                }
                if let Some(first) = persist.entries.first() {
                    let is_before = |entry: &Entry| entry.position.index < first.position.index;
                    self.entries.retain(is_before);
                    self.entries.extend(persist.entries.clone());
                }
            }
            Step::SaveSnapshot(taken) => self.snapshot = Some(taken.clone()),
            Step::Remember(disk) => self.disk = Some(disk.clone()),
            Step::Purge(through) => self.purged = self.purged.max(*through),
            Step::Sync => {}
        }
    }

    /// Whether a store with this content can return `found`.
    pub(super) fn fits(&self, found: &Self) -> bool {
        self.differences(found).iter().all(Option::is_none)
    }

    /// Compares the hard state, the snapshot, the identity and the entries. Describes those that a
    /// store with this content must not return.
    pub(super) fn differences(&self, found: &Self) -> [Option<String>; 4] {
        let hard_state = || {
            let found = vote(found.hard_state);
            let expected = vote(self.hard_state);
            instead(&found, &expected)
        };
        let snapshot = || {
            let found = found.newest_snapshot();
            let expected = self.newest_snapshot();
            instead(&format!("the snapshot at {found}"), &expected.to_string())
        };
        let entries = || instead(&outline(&found.entries), &self.outline());
        [
            (found.hard_state != self.hard_state).then(hard_state),
            (!self.has_snapshot_of(found)).then(snapshot),
            (found.disk != self.disk).then(|| "another identity than the saved one".to_owned()),
            (!self.can_return(&found.entries)).then(entries),
        ]
    }

    fn has_snapshot_of(&self, other: &Self) -> bool {
        let mut both = self.snapshot.iter().zip(&other.snapshot);
        self.snapshot == other.snapshot
            && both.all(|(one, other)| one.membership.is_identical(&other.membership))
    }

    fn outline(&self) -> String {
        let entries = outline(&self.entries);
        match self.purged {
            Index::ZERO => entries,
            purged => format!("{entries}, purged up to {purged}"),
        }
    }

    /// Whether `found` are the entries without some of the purged ones.
    fn can_return(&self, found: &[Entry]) -> bool {
        let Some(missing) = self.entries.len().checked_sub(found.len()) else {
            return false;
        };
        let (missing, kept) = self.entries.split_at(missing);
        let last_missing = missing.last();
        begins_with(kept, found)
            && last_missing.is_none_or(|last| last.position.index <= self.purged)
    }
}

/// Like `starts_with`, whose `==` leaves out the records of memberships.
pub(super) fn begins_with(entries: &[Entry], first: &[Entry]) -> bool {
    let has_same_records = |(one, other): (&Entry, &Entry)| match (&one.payload, &other.payload) {
        (Payload::Membership(one), Payload::Membership(other)) => one.is_identical(other),
        _ => true,
    };
    entries.starts_with(first) && entries.iter().zip(first).all(has_same_records)
}

fn instead(found: &str, expected: &str) -> String {
    if found.ends_with(expected) {
        format!("{found} with other data")
    } else {
        format!("{found} instead of {expected}")
    }
}

pub(super) fn vote(HardState { term, vote }: HardState) -> String {
    match vote {
        Some(candidate) => format!("a vote for {candidate} in term {}", term.0),
        None => format!("no vote in term {}", term.0),
    }
}

/// The positions of entries.
pub(super) fn outline(entries: &[Entry]) -> String {
    let entries = Entries::from(entries.to_vec());
    let stretches = entries.stretches().map(|(first, last)| {
        if first == last {
            first.to_string()
        } else {
            format!("{first} to {last}")
        }
    });
    let stretches: Vec<_> = stretches.collect();
    if stretches.is_empty() {
        "no entries".to_owned()
    } else {
        format!("entries {}", stretches.join(", "))
    }
}
