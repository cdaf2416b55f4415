//! Raises a fence, and ends the sessions of earlier holders that block it for too long.
//!
//! A raise needs only one connection at a time, because a frozen holder may have all others of a
//! pooler. The client takes each step, so a successor that has given up or died ends no session.

use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;

use crate::FenceError;
use crate::connection::{Connections, Pooled, millis, sqlstate};
use crate::errors::{INSUFFICIENT_PRIVILEGE, LOCK_NOT_AVAILABLE};
use crate::sql::Schema;

/// A raise gives its connection back this often in a time to live. The renewal of the successor's
/// own lease may need that connection, and without it the lease would end before the wait does.
const WAITS_PER_TTL: u32 = 5;

/// The shortest timeout of the connection in milliseconds, if it has any.
const OWN_TIMEOUT: &str = "select setting from pg_settings where name in ('lock_timeout', \
                           'statement_timeout') and setting <> '0' order by setting::bigint";

/// A holder that wants the fence.
pub(crate) struct Successor<'a> {
    pub(crate) schema: &'a Schema,
    pub(crate) resource: &'a str,
    pub(crate) token: u64,
    pub(crate) grant: u128,
    pub(crate) ttl: Duration,
}

impl Successor<'_> {
    /// Returns the last answer to the raise, and the connection that it came on.
    pub(crate) async fn raise(
        &self,
        pool: &Connections,
        mut connection: Pooled,
    ) -> Result<(Pooled, sqlx::Result<Option<String>>), FenceError> {
        let raise = self
            .schema
            .raise_fence_for(self.resource, self.token, self.grant);
        let began = Instant::now();
        let mut found_nobody = false;
        loop {
            let timeout = match connection.first_text(self.waiting(&raise)).await {
                Err(error) if sqlstate(&error) == LOCK_NOT_AVAILABLE => error,
                answer => return Ok((connection, answer)),
            };
            if began.elapsed() >= self.ttl {
                let found_nobody_before = found_nobody;
                found_nobody = !self.end_older_holders(&mut connection).await?;
                // A holder can leave just after a wait. After two such waits, something else blocks
                // the raise, and the timeouts of the connection apply.
                if found_nobody && found_nobody_before && is_late(&mut connection, began).await? {
                    return Err(timeout.into());
                }
            }
            drop(connection);
            connection = pool.acquire().await?;
        }
    }

    /// Returns whether there was any.
    async fn end_older_holders(&self, connection: &mut Pooled) -> Result<bool, FenceError> {
        let Self {
            resource, token, ..
        } = *self;
        let end = self.schema.end_older_holders(resource, token);
        match connection.first_text(self.waiting(&end)).await {
            Ok(Some(pid)) => {
                warn!(
                    resource,
                    token,
                    %pid,
                    "ended the session of an earlier holder, whose transaction has blocked the \
                     fence for one time to live"
                );
                Ok(true)
            }
            Ok(None) => Ok(false),
            Err(error) => match &*sqlstate(&error) {
                LOCK_NOT_AVAILABLE => Ok(false),
                INSUFFICIENT_PRIVILEGE => Err(FenceError::Blocked {
                    resource: resource.into(),
                    refusal: error,
                }),
                _ => Err(error.into()),
            },
        }
    }

    /// Limits one wait of `statements`. A shorter timeout of the connection would end each raise
    /// before it may end a frozen holder.
    fn waiting(&self, statements: &str) -> String {
        let millis = millis(self.ttl / WAITS_PER_TTL);
        format!("set local statement_timeout = 0; set local lock_timeout = {millis}; {statements}")
    }
}

/// Whether a wait since `began` has exceeded a timeout of the connection.
async fn is_late(connection: &mut Pooled, began: Instant) -> sqlx::Result<bool> {
    let limit = connection.first_text(OWN_TIMEOUT.into()).await?;
    let limit = limit.and_then(|millis| millis.parse().ok());
    Ok(limit.is_some_and(|millis| began.elapsed() >= Duration::from_millis(millis)))
}
