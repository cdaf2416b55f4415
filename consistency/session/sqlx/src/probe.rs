//! Asks the primary for its status on a connection of our own, because its pool may be busy.

use std::sync::Arc;
use std::time::Duration;

use sqlx::{Connection as _, PgConnection, PgPool};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::status::Status;

/// The connection is closed at this age. The next one resolves the primary's name again.
const MAX_AGE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Probe(Arc<Mutex<Option<Answer>>>);

#[derive(Debug)]
struct Answer {
    status: Status,
    asked_at: Instant,
    connection: PgConnection,
    opened_at: Instant,
}

impl Probe {
    /// Returns a status that was asked for after this call began. Concurrent calls share one.
    pub(crate) async fn ask(&self, pool: &PgPool) -> sqlx::Result<Status> {
        let called_at = Instant::now();
        let mut last = self.0.lock().await;
        // Taken, so that an error or a cancellation closes the connection.
        let mut reusable = last.take();
        if pool.is_closed() {
            return Err(sqlx::Error::PoolClosed);
        }
        if let Some(answer) = reusable.take_if(|answer| answer.asked_at > called_at) {
            return Ok(last.insert(answer).status);
        }
        // The server may have closed an idle connection, so an error here proves nothing.
        if let Some(old) = reusable.filter(|it| !it.status.standby)
            && let Ok(answer) = Answer::ask(old.connection, old.opened_at).await
        {
            return Ok(last.insert(answer).status);
        }
        let connection = PgConnection::connect_with(&pool.connect_options()).await?;
        let answer = Answer::ask(connection, Instant::now()).await?;
        self.close_later(pool, answer.opened_at);
        Ok(last.insert(answer).status)
    }

    /// Closes the connection that was opened at this instant with the pool, or at its maximum age.
    fn close_later(&self, pool: &PgPool, opened_at: Instant) {
        let pool_closed = pool.close_event();
        let last = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            let _ = timeout(MAX_AGE, pool_closed).await;
            if let Some(last) = last.upgrade() {
                let answer = last.lock().await.take_if(|it| it.opened_at == opened_at);
                if let Some(answer) = answer {
                    let _ = answer.connection.close().await;
                }
            }
        });
    }

    /// Closes the connection if it leads to another server than the pool's connection that has
    /// shown `primary`. After a failover, it can still lead to the old primary.
    pub(crate) fn follow(&self, primary: &Status) {
        if let Ok(mut last) = self.0.try_lock() {
            last.take_if(|answer| answer.status.epoch != primary.epoch);
        }
    }
}

impl Answer {
    async fn ask(mut connection: PgConnection, opened_at: Instant) -> sqlx::Result<Self> {
        let asked_at = Instant::now();
        let status = Status::ask(&mut connection, Some(false)).await?;
        Ok(Self {
            status,
            asked_at,
            connection,
            opened_at,
        })
    }
}
