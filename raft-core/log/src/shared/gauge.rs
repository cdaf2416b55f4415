//! How much of a shared log each group needs, for the budget of a host.

use std::sync::{Arc, Weak};

use quorate_raft_core::multi::GroupId;

use super::{Shared, SharedLog};

/// Added to the size of each frame, for its index in memory and the time to read it at a start.
const FRAME_BYTES: u64 = 256;

/// Measures a [`SharedLog`]. It never waits for the disk, and does not keep the log open.
#[doc(hidden)]
#[derive(Debug)]
pub struct Gauge {
    shared: Weak<Shared>,
    /// The bytes that had been written at the last measurement.
    written: u64,
}

impl Gauge {
    /// The spare segments of the log stay within `budget_bytes`.
    pub fn new(log: &SharedLog, budget_bytes: u64) -> Self {
        log.0.back().log.spares.budget_bytes = budget_bytes;
        let shared = Arc::downgrade(&log.0);
        Self { shared, written: 0 }
    }

    /// Whether the log must still be tended, to give its spare segments back.
    pub fn has_many_spares(&self) -> bool {
        (self.shared.upgrade()).is_some_and(|shared| shared.front().has_many_spares)
    }

    /// The bytes of each group's entries, if `step_bytes` were written since the last measurement.
    pub fn measure(&mut self, step_bytes: u64) -> Option<Vec<(GroupId, u64)>> {
        let shared = self.shared.upgrade()?;
        let front = shared.front();
        let written = front.written_bytes + front.last.0 * FRAME_BYTES;
        if written - self.written < step_bytes {
            return None;
        }
        self.written = written;
        let sizes = front.groups.iter().map(|(group, slot)| {
            let frames = slot.content.spans.len() as u64;
            (group, slot.content.span_bytes + frames * FRAME_BYTES)
        });
        Some(sizes.collect())
    }
}
