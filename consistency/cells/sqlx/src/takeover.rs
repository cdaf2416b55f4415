//! Raises a fence, and ends the sessions of earlier holders that block it for too long.
//!
//! All steps use one connection, because a frozen holder may have the others of a pooler. The
//! client takes each step, so a successor that has given up or died ends no session.

use std::time::Duration;

use tokio::time::Instant;
use tracing::warn;

use crate::FenceError;
use crate::connection::{Pooled, millis, sqlstate};
use crate::errors::{INSUFFICIENT_PRIVILEGE, LOCK_NOT_AVAILABLE};
use crate::sql::Schema;

/// How long to wait after ending a session. Its holder may have begun another transaction since.
const AFTER_ENDING: Duration = Duration::from_secs(1);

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
    /// Returns the answer to the raise.
    pub(crate) async fn raise(
        &self,
        connection: &mut Pooled,
    ) -> Result<Option<String>, FenceError> {
        let raise = self
            .schema
            .raise_fence_for(self.resource, self.token, self.grant);
        let began = Instant::now();
        let mut wait = self.ttl;
        loop {
            let timeout = match connection.first_text(waiting(wait, &raise)).await {
                Err(error) if sqlstate(&error) == LOCK_NOT_AVAILABLE => error,
                answer => return Ok(answer?),
            };
            if self.end_older_holders(connection).await? {
                wait = self.ttl.min(AFTER_ENDING);
                continue;
            }
            // Something else blocks the raise, so the timeouts of the connection apply.
            let limit = connection.first_text(OWN_TIMEOUT.into()).await?;
            let limit = limit.and_then(|millis| millis.parse().ok());
            if limit.is_some_and(|millis| began.elapsed() >= Duration::from_millis(millis)) {
                return Err(timeout.into());
            }
            wait = self.ttl;
        }
    }

    /// Returns whether there was any.
    async fn end_older_holders(&self, connection: &mut Pooled) -> Result<bool, FenceError> {
        let Self {
            resource, token, ..
        } = *self;
        let end = self.schema.end_older_holders(resource, token);
        match connection.first_text(waiting(self.ttl, &end)).await {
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
}

/// Lets `statements` wait for exactly this time. A shorter timeout of the connection would end each
/// raise before it may end a frozen holder.
fn waiting(wait: Duration, statements: &str) -> String {
    let millis = millis(wait);
    format!("set local statement_timeout = 0; set local lock_timeout = {millis}; {statements}")
}
