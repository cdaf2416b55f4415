//! Deletes expired cells: a few after some writes, or all on demand.

use quorate_cells::Swap;
use quorate_cells::driver::{Sweep, delete_in_batches};
use sqlx::{query, query_scalar};
use sqlx_sqlite::SqliteConnection;

use crate::SqliteCells;
use crate::cells::now_between;

/// How many cells one transaction deletes.
const BATCH: u64 = 1_000;

const HAS_EXPIRED: &str = now_between!(
    "select exists (select 1 from quorate_cell where keep_until <",
    ")"
);
const DELETE: &str = now_between!(
    "delete from quorate_cell where cell_key in (select cell_key from quorate_cell where \
     keep_until <",
    "limit ?1)"
);

impl SqliteCells {
    /// Deletes all expired cells at once, and returns their number. Writes delete them too, a few
    /// at a time.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be written.
    pub async fn delete_expired(&self) -> sqlx::Result<u64> {
        delete_in_batches(BATCH, |most| self.delete_up_to(most)).await
    }

    /// Counts a write in the caller's transaction. Its sweep runs in a task, on another connection,
    /// and waits for the end of that transaction.
    pub(crate) fn sweep_in_background(&self, swap: &Swap) {
        if let Some(sweep) = self.sweeps.count_write(swap) {
            let cells = self.clone();
            let most = sweep.cells();
            sweep.in_background(async move { cells.delete_up_to(most).await });
        }
    }

    async fn delete_up_to(&self, most: u64) -> sqlx::Result<u64> {
        let mut writer = self.writer(self.acquire().await?).await?;
        let deleted = delete(&mut writer, most).await;
        writer.restore().await;
        deleted
    }
}

/// Ignores an error, because the write before the sweep is done. A later write tries again.
pub(crate) async fn run(sweep: Sweep, connection: &mut SqliteConnection) {
    let _ = delete(connection, sweep.cells()).await;
}

/// Deletes up to `most` expired cells, and returns their number.
async fn delete(connection: &mut SqliteConnection, most: u64) -> sqlx::Result<u64> {
    let mut deleted = 0;
    // The read needs no write lock.
    while deleted < most
        && query_scalar(HAS_EXPIRED)
            .fetch_one(&mut *connection)
            .await?
    {
        let limit = BATCH.min(most - deleted);
        let batch = query(DELETE).bind(limit as i64).execute(&mut *connection);
        let batch = batch.await?.rows_affected();
        deleted += batch;
        if batch < limit {
            break;
        }
    }
    Ok(deleted)
}
