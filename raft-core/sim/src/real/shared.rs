//! The state that the computers of a run share with their lab.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use quorate_clocks::internal::fnv_step;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_log::files::{Fate, Operation};

use crate::Plan;

pub(super) type Shared = Arc<Mutex<LabState>>;

#[derive(Debug)]
pub(super) struct LabState {
    /// The plan of the run, with the faults of the current phase.
    pub(super) plan: Plan,
    /// The true time.
    pub(super) now: Instant,
    pub(super) is_calm: bool,
    /// The first violation.
    pub(super) failure: Option<String>,
    pub(super) paths: BTreeMap<&'static str, u64>,
    /// A hash of the events that the world does not see.
    pub(super) hash: u64,
    pub(super) requests: Vec<Request>,
    /// See [`Computer::doom`](super::Computer::doom).
    pub(super) doomed: BTreeMap<(NodeId, Operation), Fate>,
    /// See [`Lab::set_trap`](super::Lab::set_trap).
    pub(super) traps: BTreeMap<NodeId, VecDeque<(Operation, &'static str)>>,
    pub(super) ailments: BTreeMap<NodeId, Option<super::Ailment>>,
    /// Pending notes for the sequence diagram. `None` if no diagram is drawn.
    pub(super) notes: Option<Vec<String>>,
    /// All messages, file operations and notes. `None` if they are not recorded.
    pub(super) lines: Option<Vec<String>>,
}

/// What a computer asks of its lab.
#[derive(Clone, Copy, Debug)]
pub(super) enum Request {
    /// The process has died or exited.
    Restart(NodeId),
    /// The port of the process has closed.
    Stopped(NodeId),
    /// Leave this many bytes free on a disk.
    Fill(NodeId, u64),
    Add(NodeId),
    Retire(NodeId),
}

impl LabState {
    pub(super) const fn new(plan: Plan) -> Self {
        Self {
            plan,
            now: Instant::ORIGIN,
            is_calm: false,
            failure: None,
            paths: BTreeMap::new(),
            hash: 0,
            requests: Vec::new(),
            doomed: BTreeMap::new(),
            traps: BTreeMap::new(),
            ailments: BTreeMap::new(),
            notes: None,
            lines: None,
        }
    }

    pub(super) fn count(&mut self, path: &'static str) {
        *self.paths.entry(path).or_default() += 1;
    }

    pub(super) fn fail(&mut self, what: String) {
        self.failure.get_or_insert(what);
    }

    /// Adds bytes to the hash, as in FNV-1a.
    pub(super) fn mix(&mut self, bytes: &[u8]) {
        let add = |hash: u64, byte: &u8| fnv_step(hash, u64::from(*byte));
        self.hash = bytes.iter().fold(self.hash, add);
    }

    pub(super) fn record(&mut self, id: NodeId, words: impl FnOnce() -> String) {
        if let Some(lines) = &mut self.lines {
            lines.push(format!("{} {id} {}", self.now, words()));
        }
    }

    pub(super) fn note(&mut self, id: NodeId, words: impl FnOnce() -> String) {
        if self.notes.is_some() || self.lines.is_some() {
            let words = words();
            self.record(id, || words.clone());
            if let Some(notes) = &mut self.notes {
                notes.push(words);
            }
        }
    }
}
