//! Deletes expired cells as new ones are created, so that the table does not grow without end.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};

use quorate_cells::{CellError, Swap, Swapped};
use tracing::warn;

use crate::connection::{Pooled, sqlstate};
use crate::errors::LOCK_NOT_AVAILABLE;
use crate::sql::Schema;
use crate::sql::call::{self, CELLS_PER_SWEEP};

/// Counts the new cells. Clones share the count.
#[derive(Clone, Debug)]
pub(crate) struct Sweeps {
    /// The new cells for which no sweep has begun.
    created: Arc<AtomicU32>,
    has_warned: Arc<AtomicBool>,
}

impl Default for Sweeps {
    /// The first sweep is due at once, because a process may create only one cell.
    fn default() -> Self {
        Self {
            created: Arc::new(CELLS_PER_SWEEP.into()),
            has_warned: Arc::default(),
        }
    }
}

impl Sweeps {
    /// Whether the caller must sweep for this write. A write that replaces a cell never does, so no
    /// renewal waits for a sweep.
    pub(crate) fn take_turn(&self, swap: &Swap) -> bool {
        let take = |created: u32| created.checked_sub(CELLS_PER_SWEEP);
        swap.expected.is_none() && self.created.try_update(Relaxed, Relaxed, take).is_ok()
    }

    pub(crate) fn note(&self, swap: &Swap, answer: &Result<Swapped, CellError>) {
        if swap.expected.is_none() && matches!(answer, Ok(Swapped::Done { .. })) {
            self.created.fetch_add(1, Relaxed);
        }
    }

    /// A sweep that fails leaves its cells to the next one, and fails no write.
    pub(crate) async fn sweep(&self, schema: &Schema, connection: &mut Pooled) {
        if let Err(error) = connection.first_text(call::sweep(schema)).await
            && sqlstate(&error) != LOCK_NOT_AVAILABLE
            && !self.has_warned.swap(true, Relaxed)
        {
            warn!(%error, "cannot delete expired cells; `quorate_cell` grows while this lasts");
        }
    }
}
