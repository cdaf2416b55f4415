//! Refuses a server that can lose committed writes in a crash.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_cells::CellError;
use sqlx::PgConnection;
use tokio::time::Instant;

use crate::connection::{Pooled, first_text};
use crate::errors::not_done;
use crate::sql::Schema;

/// A reload or a failover can change the settings, so a check counts only for this time.
const RECHECK: Duration = Duration::from_secs(60);

const ADVICE: &str = "Change that, or call `PgCells::accept_lost_writes()` to accept that work \
                      can run twice and a lease can have two holders";

/// When the server last passed the check. Clones share that time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Durability {
    pub(crate) accepts_loss: bool,
    pub(crate) passed: Arc<Mutex<Option<Instant>>>,
}

/// Why the server has not passed.
pub(crate) enum Refusal {
    Forgets(String),
    Sql(sqlx::Error),
}

impl Durability {
    /// Checks the server, unless it has passed recently.
    pub(crate) async fn check(&self, schema: &Schema, own: &mut Pooled) -> Result<(), Refusal> {
        if self.is_due() {
            self.judge(own.first_text(schema.check_durability()).await)?;
        }
        Ok(())
    }

    /// Like [`check`](Self::check), in a transaction of the caller.
    pub(crate) async fn check_in(
        &self,
        schema: &Schema,
        transaction: &mut PgConnection,
    ) -> Result<(), Refusal> {
        if self.is_due() {
            self.judge(first_text(transaction, schema.check_durability()).await)?;
        }
        Ok(())
    }

    /// Makes the next check ask the server.
    pub(crate) fn reset(&self) {
        *self.passed() = None;
    }

    fn is_due(&self) -> bool {
        !self.accepts_loss && self.passed().is_none_or(|at| at.elapsed() >= RECHECK)
    }

    fn judge(&self, cause: sqlx::Result<Option<String>>) -> Result<(), Refusal> {
        if let Some(cause) = cause.map_err(Refusal::Sql)? {
            let refusal = format!("PostgreSQL can lose committed writes, because {cause}");
            return Err(Refusal::Forgets(refusal));
        }
        *self.passed() = Some(Instant::now());
        Ok(())
    }

    fn passed(&self) -> MutexGuard<'_, Option<Instant>> {
        self.passed.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl From<Refusal> for CellError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Forgets(cause) => Self::permanent(cause, ADVICE),
            Refusal::Sql(error) => not_done(error),
        }
    }
}

impl From<Refusal> for sqlx::Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Forgets(cause) => Self::Configuration(format!("{cause}. {ADVICE}").into()),
            Refusal::Sql(error) => error,
        }
    }
}
