//! Refuses a server that can lose committed writes in a crash.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_cells::driver::Forgetful;
use quorate_clocks::internal::lock;
use sqlx::PgConnection;
use tokio::time::Instant;

use crate::connection::{Pooled, first_text};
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

impl Durability {
    /// Checks the server, unless it has passed recently. A refusal is [`Forgetful`].
    pub(crate) async fn check(&self, schema: &Schema, own: &mut Pooled) -> sqlx::Result<()> {
        if self.is_due() {
            self.judge(own.first_text(schema.check_durability()).await?)?;
        }
        Ok(())
    }

    /// Like [`check`](Self::check), in a transaction of the caller.
    pub(crate) async fn check_in(
        &self,
        schema: &Schema,
        transaction: &mut PgConnection,
    ) -> sqlx::Result<()> {
        if self.is_due() {
            self.judge(first_text(transaction, schema.check_durability()).await?)?;
        }
        Ok(())
    }

    /// Makes the next check ask the server.
    pub(crate) fn reset(&self) {
        *lock(&self.passed) = None;
    }

    fn is_due(&self) -> bool {
        !self.accepts_loss && lock(&self.passed).is_none_or(|at| at.elapsed() >= RECHECK)
    }

    fn judge(&self, cause: Option<String>) -> sqlx::Result<()> {
        if let Some(cause) = cause {
            let refusal = Forgetful {
                cause: format!("PostgreSQL can lose committed writes, because {cause}"),
                advice: ADVICE,
            };
            return Err(sqlx::Error::Configuration(refusal.into()));
        }
        *lock(&self.passed) = Some(Instant::now());
        Ok(())
    }
}
