//! Purged segments that wait for their next use. Writing to one is faster than extending a new
//! file.
//!
//! A busy log keeps all that it purges, so it allocates no file, and stays at its peak size. Only
//! [`Log::tend`] notices when the log is quiet or the disk fills, so a log that nobody tends keeps
//! few.

use std::io;

use crate::{Log, WriteError};

const FEW: usize = 4;
pub(crate) const MAX_SPARES: usize = 256;
/// A log is quiet after this many calls of `tend` without a new segment.
const QUIET_AFTER: u32 = 60;
/// Writes wait while `tend` removes this many, for a disk that is short of room or for a budget.
const REMOVED_AT_ONCE: usize = 16;

#[derive(Debug)]
pub(crate) struct Spares {
    names: Vec<String>,
    limit: usize,
    /// Beyond the first few, they take only what the segments leave of this size.
    pub(crate) budget_bytes: u64,
    /// The calls of `tend` since the last new segment.
    tends: u32,
}

impl Spares {
    pub(crate) const fn new(names: Vec<String>) -> Self {
        Self {
            names,
            limit: FEW,
            budget_bytes: u64::MAX,
            tends: 0,
        }
    }

    pub(crate) const fn has_room(&self) -> bool {
        self.names.len() < self.limit
    }

    pub(crate) const fn are_many(&self) -> bool {
        self.names.len() > FEW
    }

    pub(crate) fn add(&mut self, name: String) {
        debug_assert!(self.has_room());
        self.names.push(name);
    }

    /// Call it for each new segment.
    pub(crate) fn take(&mut self) -> Option<String> {
        self.tends = 0;
        self.names.pop()
    }
}

impl Log {
    pub(crate) fn tend_spares(&mut self) -> Result<(), WriteError> {
        let left_bytes = (self.spares.budget_bytes).saturating_sub(self.stats().log_bytes);
        // A spare has at most twice the size of a segment.
        let fitting = left_bytes / 2 / self.options.segment_bytes;
        let spares = &mut self.spares;
        spares.tends = spares.tends.saturating_add(1);
        // The spares take less than half of the room that the rest of the disk leaves.
        let wanted_bytes = (self.options.segment_bytes).saturating_mul(spares.names.len() as u64);
        let free = self.disk.files.free_bytes(&self.disk.path(""));
        let is_short = free.is_ok_and(|bytes| bytes < wanted_bytes);
        spares.limit = if is_short {
            FEW
        } else {
            fitting.clamp(FEW as u64, MAX_SPARES as u64) as usize
        };
        let excess = spares.names.len().saturating_sub(spares.limit);
        if excess > 0 {
            return self.remove_spares(excess.min(REMOVED_AT_ONCE));
        }
        if spares.tends >= QUIET_AFTER && spares.are_many() && !self.shrink_newest_spare() {
            return self.remove_spares(1);
        }
        Ok(())
    }

    /// Returns false if the spare must be removed instead.
    fn shrink_newest_spare(&self) -> bool {
        let file = self.spares.names.last().map(|name| self.disk.open(name));
        matches!(file, Some(Ok(file)) if file.shrink().unwrap_or(false))
    }

    fn remove_spares(&mut self, count: usize) -> Result<(), WriteError> {
        let kept = self.spares.names.len() - count;
        for name in self.spares.names.split_off(kept) {
            match self.disk.remove(&name) {
                // An operator may delete spares at any time.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                removed => self.done("remove", &name, removed)?,
            }
        }
        Ok(())
    }
}
