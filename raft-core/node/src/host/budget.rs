//! Keeps the sum over all groups within limits: entries in memory, loads, and the log.

use std::collections::{BTreeMap, VecDeque};

use quorate_raft_core::multi::{GroupId, MultiRaft};
use quorate_raft_log::Gauge;

use super::HostOptions;
use crate::disk::Slot;
use crate::driver::{Input, Usage};

/// Entries get this part of the log's budget. The files have up to twice their size before they are
/// compacted, and grow meanwhile.
const ENTRIES_PART: u64 = 4;

/// The log is measured each time that this part of its budget was written.
const STEP_PART: u64 = 64;

/// Running cuts have this part of the log's budget. Their frozen states are smaller than that.
const CUTS_PART: u64 = 16;

/// Maximum number of running cuts, so that their jobs do not delay writes.
const MAX_CUTS: usize = 256;

pub(super) struct Budget {
    memory_bytes: usize,
    /// Only entries that wait for the disk can take the memory to this size.
    full_bytes: usize,
    used_bytes: usize,
    max_loads: usize,
    loads: usize,
    to_load: VecDeque<Slot>,
    log_bytes: u64,
    gauge: Gauge,
    /// A stack of the groups that must shorten their logs.
    to_cut: Vec<LongLog>,
    cuts: BTreeMap<Slot, u64>,
}

/// What the budget has counted for one group.
#[derive(Default)]
pub(super) struct Share {
    pub(super) bytes: usize,
    usage: Usage,
}

/// A group whose log is at least as large as its state. Sorted by `excess` first.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
struct LongLog {
    /// The bytes beyond the size of the state.
    excess: u64,
    bytes: u64,
    slot: Slot,
}

impl Budget {
    pub(super) fn new(options: &HostOptions, max_batches: usize, gauge: Gauge) -> Self {
        let memory_bytes = options.memory_bytes();
        Self {
            memory_bytes,
            full_bytes: memory_bytes.saturating_add(options.groups.raft.max_uncommitted_bytes),
            used_bytes: 0,
            // Slow state machines take all loads only if they also take all threads.
            max_loads: options.apply_threads.max(2).saturating_mul(max_batches),
            loads: 0,
            to_load: VecDeque::new(),
            log_bytes: options.log_bytes(),
            gauge,
            to_cut: Vec::new(),
            cuts: BTreeMap::new(),
        }
    }

    pub(super) const fn is_full(&self) -> bool {
        self.used_bytes > self.full_bytes
    }

    pub(super) fn has_many_spares(&self) -> bool {
        self.gauge.has_many_spares()
    }

    /// Frees entries of a group, and counts the rest. A stopping group has no `place`.
    pub(super) fn release(&mut self, share: &mut Share, cores: &mut MultiRaft, place: Option<u32>) {
        let release = |place| cores.release_entries(place, self.used_bytes, self.memory_bytes);
        let bytes = place.map_or(0, release);
        self.used_bytes = self.used_bytes - share.bytes + bytes;
        share.bytes = bytes;
    }

    /// Counts what a group uses after its turn.
    pub(super) fn note(&mut self, slot: Slot, share: &mut Share, usage: Usage) {
        self.loads = self.loads - share.usage.loads + usage.loads;
        if usage.wants_load && !share.usage.wants_load {
            self.to_load.push_back(slot);
        }
        if !usage.is_saving {
            self.cuts.remove(&slot);
        }
        share.usage = usage;
    }

    /// Chooses the groups that must shorten their logs. `find` returns the slot of a running group,
    /// and the size of its state.
    ///
    /// Only the *excess* of a log over its state counts. So a snapshot is worth its cost (thesis
    /// §5.1.2), and large states do not make the small ones take snapshots all the time.
    pub(super) fn plan(&mut self, at_once: bool, find: impl Fn(GroupId) -> Option<(Slot, u64)>) {
        let step_bytes = self.log_bytes / STEP_PART + 1;
        let Some(sizes) = self.gauge.measure(if at_once { 0 } else { step_bytes }) else {
            return;
        };
        let groups = sizes.into_iter().filter_map(|(group, bytes)| {
            let (slot, state) = find(group).filter(|(slot, _)| !self.cuts.contains_key(slot))?;
            Some(LongLog {
                excess: bytes.checked_sub(state)?,
                bytes,
                slot,
            })
        });
        self.to_cut = groups.collect();
        self.to_cut.sort_unstable();
        let mut sum = 0;
        self.to_cut.retain(|log| {
            sum += log.excess;
            sum > self.log_bytes / ENTRIES_PART
        });
    }

    pub(super) const fn free_loads(&self) -> usize {
        self.max_loads.saturating_sub(self.loads)
    }

    /// Passes on the loads and cuts for which there is room, besides `reserved_loads`. Their turns
    /// must come before the next call.
    pub(super) fn grant(&mut self, reserved_loads: usize, mut add: impl FnMut(Slot, Input)) {
        for slot in (reserved_loads..self.free_loads()).map_while(|_| self.to_load.pop_front()) {
            add(slot, Input::MayLoad);
        }
        while !self.to_cut.is_empty()
            && self.cuts.len() < MAX_CUTS
            && self.cuts.values().sum::<u64>() <= self.log_bytes / CUTS_PART
            && let Some(LongLog { bytes, slot, .. }) = self.to_cut.pop()
        {
            self.cuts.insert(slot, bytes);
            add(slot, Input::Cut);
        }
    }
}
