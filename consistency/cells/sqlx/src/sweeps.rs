//! Deletes expired cells as new ones are created, so that the table does not grow without end.
//!
//! A sweep runs before a write, and the write is counted when it is done.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_cells::{CellError, Swap, Swapped};
use tokio::runtime::Handle;
use tokio::time::timeout;
use tracing::warn;

use crate::PgCells;
use crate::connection::{Pooled, sqlstate};
use crate::errors::LOCK_NOT_AVAILABLE;
use crate::sql::call;

/// No caller drops a sweep in the background, which would keep its connection to a silent server.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(5);

impl PgCells {
    /// The number of cells to delete before this write, if a sweep is due. A sweep skips the rows
    /// that another one has locked, so several may run at once.
    pub(crate) fn due_sweep(&self, swap: &Swap) -> Option<u64> {
        self.sweeps.take_turn(swap).map(|sweep| sweep.cells())
    }

    pub(crate) fn count_write(&self, swap: &Swap, answer: &Result<Swapped, CellError>) {
        if let Ok(Swapped::Done { .. }) = answer {
            self.sweeps.count(swap);
        }
    }

    /// Deletes up to `most` cells. A sweep that fails leaves them to the next one, and fails no
    /// write.
    pub(crate) async fn sweep(&self, most: u64, connection: &mut Pooled) {
        if let Err(error) = connection.first_text(call::sweep(&self.schema, most)).await
            && sqlstate(&error) != LOCK_NOT_AVAILABLE
            && !self.has_warned_of_sweep.swap(true, Relaxed)
        {
            warn!(%error, "cannot delete expired cells; `quorate_cell` grows while this lasts");
        }
    }

    /// For a write in the caller's transaction. The caller may hold the pool's last connection, so
    /// the write cannot wait for the sweep.
    pub(crate) fn sweep_in_background(&self, swap: &Swap) {
        if let Some(most) = self.due_sweep(swap)
            && let Ok(runtime) = Handle::try_current()
        {
            let cells = self.clone();
            runtime.spawn(async move {
                if let Ok(mut connection) = cells.connections.acquire().await {
                    let _ = timeout(SWEEP_TIMEOUT, cells.sweep(most, &mut connection)).await;
                }
            });
        }
    }
}
