//! Writes a cell in a transaction of the caller.
//!
//! An error aborts that transaction, whose role and `search_path` are unknown. So the PL/pgSQL
//! function is not used.

use std::time::Duration;

use quorate_cells::{BoxFuture, CellError, Swap, SwapIn, Swapped};
use sqlx::{AssertSqlSafe, Connection as _, PgConnection, query_scalar};

use crate::connection::{STALL_SETTINGS, first_text, limit_stalls, millis, sqlstate};
use crate::errors::{classify, not_done};
use crate::sql::call::{self, Call};
use crate::{PgCells, sql};

/// The answers to [`call::REQUIRE_TRANSACTION`] and [`Call::bound`] without a transaction.
const NO_TRANSACTION: [&str; 2] = ["25P01", "23502"];

/// Fails with [`CellError::NotDone`] if no transaction is open on the connection.
impl SwapIn<PgConnection> for PgCells {
    fn swap_in<'a>(
        &'a self,
        connection: &'a mut PgConnection,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_in_transaction(connection, swap, None))
    }

    fn swap_in_unless_locked<'a>(
        &'a self,
        connection: &'a mut PgConnection,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        let wait = Some(self.locked.wait_for(swap));
        Box::pin(self.swap_in_transaction(connection, swap, wait))
    }
}

impl PgCells {
    async fn swap_in_transaction(
        &self,
        connection: &mut PgConnection,
        swap: &Swap,
        wait: Option<Duration>,
    ) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        let checked = self.durability.check_in(&self.schema, connection).await;
        checked.map_err(not_done)?;
        self.sweep_in_background(swap);
        // A log may show an empty value, so a mark takes only one round trip.
        let row = if swap.value.is_empty() {
            let mut statements = self.schema.swap_in_within(swap, wait);
            statements.extend(self.stall_timeout.map(limit_stalls));
            first_text(connection, statements).await
        } else {
            self.write_bound(connection, swap, wait).await
        };
        let answer = match row {
            Ok(row) => sql::parse_swap_in(swap, row.as_deref())
                .map_err(|error| CellError::Unknown(error.into())),
            Err(error) if NO_TRANSACTION.contains(&&*sqlstate(&error)) => Err(CellError::NotDone(
                "cannot write the cell in a transaction: the connection has none. Call `begin` \
                 first"
                    .into(),
            )),
            Err(error) => Err(classify(error)),
        };
        self.locked.note(swap, &answer);
        self.count_write(swap, &answer);
        answer
    }

    /// Sends the value as a parameter, which neither sqlx nor the server logs. The statement has no
    /// name, and a pooler keeps a transaction on one server connection.
    async fn write_bound(
        &self,
        connection: &mut PgConnection,
        swap: &Swap,
        wait: Option<Duration>,
    ) -> sqlx::Result<Option<String>> {
        // Outside of a transaction, a pooler could run the unnamed statement of another client.
        if !connection.is_in_transaction() {
            first_text(connection, call::REQUIRE_TRANSACTION.into()).await?;
        }
        if let Some(wait) = wait {
            first_text(connection, call::limit_wait(wait)).await?;
        }
        let limit_stalls = self.stall_timeout.map(millis).map(|millis| {
            let set = |setting| format!(", set_config('{setting}', '{millis}', true)");
            STALL_SETTINGS.map(set).concat()
        });
        let call = Call::new(&self.schema, swap);
        let write = query_scalar(AssertSqlSafe(call.bound(&limit_stalls.unwrap_or_default())));
        let write = write.bind(&swap.value[..]).persistent(false);
        let row: Option<String> = write.fetch_one(&mut *connection).await?;
        if row.as_deref() == Some(call::MISSING) {
            first_text(connection, call.delete_placeholder()).await?;
        }
        if wait.is_some() {
            first_text(connection, call::RESTORE_WAIT.into()).await?;
        }
        Ok(row)
    }
}
