//! Deletes expired cells: a few after some writes, or all on demand.

use quorate_cells::Swap;
use quorate_cells::driver::delete_in_batches;

use crate::MySqlCells;
use crate::cells::{BATCH, NOW};
use crate::cluster::is_conflict;
use crate::connection::{Lent, literal, only};

impl MySqlCells {
    /// Deletes all expired cells at once, and returns their number. Writes delete them too, a few
    /// at a time. Several instances may call it at the same time.
    ///
    /// # Errors
    ///
    /// Fails if the database does not answer.
    pub async fn delete_expired(&self) -> sqlx::Result<u64> {
        delete_in_batches(BATCH, |most| self.delete_up_to(most)).await
    }

    /// Counts a write in the caller's transaction. Its sweep runs in a task, on another connection.
    pub(crate) fn sweep_in_background(&self, swap: &Swap) {
        if let Some(sweep) = self.sweeps.count_write(swap) {
            let pool = self.pool.clone();
            let most = sweep.cells();
            sweep.in_background(async move {
                if let Ok(mut lent) = Lent::from(&pool).await {
                    run(most, &mut lent).await;
                }
            });
        }
    }

    async fn delete_up_to(&self, most: u64) -> sqlx::Result<u64> {
        delete(&mut Lent::from(&self.pool).await?, most).await
    }
}

/// An error is only logged, because the write before the sweep is done.
pub(crate) async fn run(most: u64, lent: &mut Lent) {
    if let Err(error) = delete(lent, most).await
        && !is_conflict(&error)
    {
        tracing::warn!(%error, "cannot delete expired cells; a later write tries again");
    }
}

/// Deletes up to `most` expired cells, the oldest first, and returns their number.
async fn delete(lent: &mut Lent, most: u64) -> sqlx::Result<u64> {
    let mut deleted = 0;
    let mut skipped = 0;
    while deleted < most {
        // Deleting by a range of `keep_until` would lock cells that have not expired, and the gaps
        // between them.
        let limit = BATCH.min(most - deleted);
        let find = format!(
            "select cell_key from quorate_cell where keep_until < {NOW} order by keep_until, \
             cell_key limit {skipped}, {limit}"
        );
        let expired: Vec<(Vec<u8>,)> = lent.transact(&find).await?;
        let found = expired.len() as u64;
        if found > 0 {
            let (batch,): (i64,) = only(lent.transact(&delete_unlocked(&expired)).await?)?;
            deleted += batch.unsigned_abs();
            skipped += found - batch.unsigned_abs();
        }
        if found < limit {
            break;
        }
    }
    Ok(deleted)
}

/// Deletes those of the cells that are still expired and not locked, and selects their number.
///
/// The statement never waits for a row, so it cannot be part of a deadlock: the inner query skips
/// locked rows, and the join reaches only the rows that the inner query has locked.
fn delete_unlocked(keys: &[(Vec<u8>,)]) -> String {
    let keys: Vec<_> = keys.iter().map(|(key,)| literal(key)).collect();
    let keys = keys.join(", ");
    format!(
        "/*M!100300 set statement sql_safe_updates = 0 for */ delete cell from (select cell_key \
         from quorate_cell force index (primary) where cell_key in ({keys}) and keep_until < {NOW} \
         limit {BATCH} for update /*!80001 skip locked */ /*M!100600 skip locked */) as unlocked \
         straight_join quorate_cell as cell force index (primary) on cell.cell_key = \
         unlocked.cell_key; select row_count() limit 1"
    )
}
