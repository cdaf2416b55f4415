//! Finds the primaries of a cluster that may evict cells.
//!
//! `INFO` waits for every primary, also a silent one. So a task asks, and no call waits for it.

use std::io;
use std::sync::{Arc, Mutex};

use quorate_cells::CellError;
use redis::aio::ConnectionLike;
use redis::{RedisResult, Value, cmd};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::check::{self, INTERVAL, Unfit};
use crate::connection::{RESPONSE_TIMEOUT, lock};

/// Returns the first `maxmemory-policy` of a primary that is not `noeviction`.
pub(crate) async fn ask(mut connection: impl ConnectionLike) -> RedisResult<Option<String>> {
    let mut info = cmd("INFO");
    let answer = info.arg("memory").query_async(&mut connection);
    let answer = timeout(RESPONSE_TIMEOUT, answer).await;
    let texts = match answer.map_err(io::Error::from)?? {
        Value::Map(nodes) => Vec::from_iter(nodes.into_iter().map(|(_, text)| text)),
        text => vec![text],
    };
    for text in texts {
        let text: String = redis::from_redis_value(text.extract_error()?)?;
        let policy = check::field(&text, check::POLICY);
        if policy != check::NO_EVICTION {
            return Ok(Some(policy));
        }
    }
    Ok(None)
}

/// Repeats the check while calls are made, and logs an error when the cluster begins to fail it.
#[derive(Clone)]
pub(crate) struct Watch {
    /// Whether calls fail while the cluster may evict cells.
    refuses: bool,
    policy: Arc<Mutex<Option<String>>>,
    /// Asks the task for a check. The task ends with the last clone.
    check: mpsc::Sender<()>,
}

impl Watch {
    /// If the watch `refuses`, the cluster must have passed a check. Otherwise the task makes the
    /// first check at once.
    pub(crate) fn start(
        connection: Arc<Mutex<impl ConnectionLike + Clone + Send + 'static>>,
        refuses: bool,
    ) -> Self {
        let (check, mut requests) = mpsc::channel(1);
        let policy = Arc::default();
        let shared = Arc::clone(&policy);
        tokio::spawn(async move {
            let check = async || {
                let current = lock(&connection).clone();
                note(&shared, ask(current).await, refuses)
            };
            let mut goes_on = refuses || check().await;
            while goes_on {
                sleep(INTERVAL).await;
                if requests.recv().await.is_none() {
                    return;
                }
                goes_on = check().await;
            }
        });
        Self {
            refuses,
            policy,
            check,
        }
    }

    /// Decides whether a call may be sent.
    pub(crate) fn admit(&self) -> Result<(), CellError> {
        // A full channel already has a request.
        let _ = self.check.try_send(());
        match lock(&self.policy).clone().filter(|_| self.refuses) {
            Some(policy) => Err(CellError::NotDone(Unfit::Evicts { policy }.into())),
            None => Ok(()),
        }
    }
}

/// Notes the result of a check, and returns whether to check again.
fn note(known: &Mutex<Option<String>>, found: RedisResult<Option<String>>, refuses: bool) -> bool {
    match found {
        Ok(found) => {
            let earlier = std::mem::replace(&mut *lock(known), found.clone());
            if let Some(policy) = found.filter(|_| earlier.is_none()) {
                tracing::error!(
                    policy,
                    "a primary of the Redis cluster may evict cells, so work can run twice and a \
                     lock can have two holders. Set its maxmemory-policy to noeviction"
                );
            }
        }
        Err(error) if check::is_denial(&error) && !refuses => {
            tracing::warn!(
                %error,
                "the Redis cluster denies INFO memory. Ensure yourself that the maxmemory-policy \
                 of each node is noeviction"
            );
            return false;
        }
        // A node that is down changes nothing about the last result.
        Err(_) => {}
    }
    true
}
