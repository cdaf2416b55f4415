//! A member's disk: the hard state, a snapshot, and the entries after it.

use quorate_clocks::NodeId;
use quorate_raft_core::{
    Entries, Entry, HardState, Index, Membership, Payload, Persist, Position, Recovered, Snapshot,
    Term,
};

/// A member's disk in memory, for a [`Process`](quorate_sim::Process) of your own around Raft.
///
/// ```
/// use quorate_raft_core::{Entry, Index, Payload, Persist, Position, Term};
/// use quorate_raft_sim::Disk;
///
/// let entry = |term, index| Entry {
///     position: Position { term: Term(term), index: Index(index) },
///     payload: Payload::Empty,
/// };
/// let write = |entries: Vec<Entry>| Persist { entries: entries.into(), ..Persist::default() };
/// let mut disk = Disk::default();
/// disk.write(&write(vec![entry(1, 1), entry(1, 2)]));
/// // A new entry replaces the old one at its index, and all that follow.
/// assert_eq!(disk.write(&write(vec![entry(2, 2)])), entry(1, 1).position);
/// let recovered = disk.recover(usize::MAX);
/// assert_eq!(recovered.tail, vec![entry(1, 1), entry(2, 2)].into());
/// ```
#[derive(Clone, Debug, Default)]
pub struct Disk {
    pub(crate) hard_state: HardState,
    snapshot: Option<Snapshot>,
    /// The entry before the first one in `entries`.
    start: Position,
    /// All entries after `start`, without gaps.
    entries: Vec<Entry>,
}

impl Disk {
    /// Stores a write. Returns the position of the entry before the first new one.
    pub fn write(&mut self, persist: &Persist) -> Position {
        self.hard_state = persist.hard_state.unwrap_or(self.hard_state);
        if let Some(snapshot) = &persist.snapshot {
            self.start = snapshot.position;
            self.entries.clear();
            self.snapshot = Some(snapshot.clone());
        }
        if let Some(first) = persist.entries.first() {
            self.entries.truncate(self.place(first.position.index));
        }
        let previous = self.last();
        let new = persist.entries.iter().map(|entry| entry.to_owned());
        self.entries.extend(new);
        previous
    }

    /// Stores a snapshot and removes the entries that it contains, except the last `keep`. Returns
    /// the index of the last removed entry, for
    /// [`Raft::compact`](quorate_raft_core::Raft::compact).
    pub fn compact(&mut self, snapshot: Snapshot, keep: u64) -> Index {
        let through = Index(snapshot.position.index.0.saturating_sub(keep));
        self.snapshot = Some(snapshot);
        let gone = self.place(through.next()).min(self.entries.len());
        if let Some(last) = self.entries.drain(..gone).next_back() {
            self.start = last.position;
        }
        self.start.index
    }

    /// The last snapshot.
    pub const fn snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_ref()
    }

    /// Loads entries for an [`Event::Load`](quorate_raft_core::Event::Load). Returns at least the
    /// first entry if it exists, and further ones up to `max_bytes` in total.
    pub fn load(&self, from: Index, to: Index, max_bytes: usize) -> Entries {
        let mut bytes = 0;
        let there = (from.0..=to.0).map_while(|index| self.entry(Index(index)));
        let fitting = there.take_while(|entry| {
            let first = bytes == 0;
            bytes += entry.payload.len() + 1;
            first || bytes <= max_bytes
        });
        fitting.cloned().collect()
    }

    /// The last index that the snapshot contains. 0 if there is no snapshot.
    pub(crate) fn snapshot_index(&self) -> Index {
        self.snapshot().map_or(Index::ZERO, |it| it.position.index)
    }

    /// The place of an index in `entries`, also if there is no such entry.
    fn place(&self, index: Index) -> usize {
        index.0.saturating_sub(self.start.index.0 + 1) as usize
    }

    pub(crate) fn last(&self) -> Position {
        self.entries
            .last()
            .map_or(self.start, |entry| entry.position)
    }

    pub(crate) fn entry(&self, index: Index) -> Option<&Entry> {
        let at = index.0.checked_sub(self.start.index.0 + 1)?;
        self.entries.get(at as usize)
    }

    /// Whether the log or the snapshot contains this entry.
    pub(crate) fn holds(&self, position: Position) -> bool {
        position.index <= self.start.index
            || self
                .entry(position.index)
                .is_some_and(|entry| entry.position == position)
    }

    /// Appends a membership that no leader has chosen, in a term of its own.
    pub(crate) fn force_membership(&mut self, members: Membership) {
        let term = self.hard_state.term.next();
        let index = self.last().index.next();
        self.hard_state = HardState { term, vote: None };
        self.entries.push(Entry {
            position: Position { term, index },
            payload: Payload::Membership(members),
        });
    }

    /// Whether the node remembers after a restart that it voted for `candidate` in `term`, or that
    /// it is in a later term.
    pub(crate) fn has_voted(&self, term: Term, candidate: NodeId) -> bool {
        let HardState { term: known, vote } = self.hard_state;
        known > term || known == term && vote == Some(candidate)
    }

    /// All memberships in the snapshot and in the entries after it.
    pub(crate) fn memberships(&self) -> Vec<(Index, Membership)> {
        let of_snapshot = self.snapshot.iter();
        let mut known: Vec<_> = of_snapshot
            .map(|snapshot| (snapshot.position.index, snapshot.membership.clone()))
            .collect();
        for entry in &self.entries {
            let is_newer = known
                .last()
                .is_none_or(|(index, _)| *index < entry.position.index);
            if let Payload::Membership(membership) = &entry.payload
                && is_newer
            {
                known.push((entry.position.index, membership.clone()));
            }
        }
        known
    }

    /// The state from which a member [starts](quorate_raft_core::Raft::new). Only the last `keep`
    /// entries are in memory; the core loads the others when it needs them.
    pub fn recover(&self, keep: usize) -> Recovered {
        let mut runs: Vec<Position> = Vec::new();
        for entry in &self.entries {
            if runs.last().is_none_or(|run| run.term < entry.position.term) {
                runs.push(entry.position);
            }
        }
        let from = self.entries.len().saturating_sub(keep);
        let mut recovered = Recovered::default();
        recovered.hard_state = self.hard_state;
        recovered.start = self.start;
        recovered.applied = self.snapshot_index();
        recovered.runs = runs;
        recovered.memberships = self.memberships();
        recovered.last = self.last().index;
        recovered.tail = self.entries[from..].iter().cloned().collect();
        recovered
    }
}
