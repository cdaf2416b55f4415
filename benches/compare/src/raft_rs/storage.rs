//! A log in memory for raft-rs that takes entries by value and has no lock.

use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};

pub(super) struct VecStorage {
    pub(super) hard_state: HardState,
    conf_state: ConfState,
    /// Index and term of the last compacted entry.
    start: (u64, u64),
    entries: VecDeque<Entry>,
}

impl VecStorage {
    pub(super) fn new(voters: &[u64]) -> Self {
        Self {
            hard_state: HardState::default(),
            conf_state: ConfState {
                voters: voters.to_vec(),
                ..ConfState::default()
            },
            start: (0, 0),
            entries: VecDeque::new(),
        }
    }

    pub(super) fn append(&mut self, entries: Vec<Entry>) {
        if let Some(first) = entries.first() {
            self.entries
                .truncate((first.index - self.start.0 - 1) as usize);
        }
        self.entries.extend(entries);
    }

    pub(super) fn compact(&mut self, through: u64) {
        let term = self.term(through).expect("the entry is in the log");
        self.entries.drain(..(through - self.start.0) as usize);
        self.start = (through, term);
    }
}

impl Storage for VecStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState {
            hard_state: self.hard_state.clone(),
            conf_state: self.conf_state.clone(),
        })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        _: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.start.0 {
            return Err(StorageError::Compacted.into());
        }
        let place = |index| (index - self.start.0 - 1) as usize;
        Ok(self
            .entries
            .range(place(low)..place(high))
            .cloned()
            .collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.start.0 {
            return Ok(self.start.1);
        }
        let at = index
            .checked_sub(self.start.0 + 1)
            .ok_or(StorageError::Compacted)?;
        let entry = self
            .entries
            .get(at as usize)
            .ok_or(StorageError::Unavailable)?;
        Ok(entry.term)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.start.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.start.0 + self.entries.len() as u64)
    }

    fn snapshot(&self, _: u64, _: u64) -> raft::Result<Snapshot> {
        Err(StorageError::SnapshotTemporarilyUnavailable.into())
    }
}
