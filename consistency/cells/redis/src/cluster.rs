//! Replaces the connection to a cluster when one node is silent.
//!
//! The client keeps sending to a silent primary after its replica has taken over. Only a new
//! connection finds the new primary. Connecting waits for the silent node too, so it happens in a
//! task, while the old connection serves the other nodes.

use std::sync::{Arc, Mutex};

use quorate_cells::CellError;
use quorate_clocks::internal::{catch_panic, panic_message};
use redis::RedisResult;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::connection::{LEAVE_INTERVAL, RESPONSE_TIMEOUT, lock};

#[derive(Clone)]
pub(crate) struct Cluster<C> {
    pub(crate) current: Arc<Mutex<C>>,
    /// Asks the task for a new connection. The task ends with the last clone.
    replace: mpsc::Sender<()>,
}

impl<C> Cluster<C> {
    pub(crate) async fn connect<F>(
        mut connect: impl Fn() -> F + Send + 'static,
    ) -> RedisResult<Self>
    where
        C: Send + 'static,
        F: Future<Output = RedisResult<C>> + Send + 'static,
    {
        let current = Arc::new(Mutex::new(connect().await?));
        let (replace, mut requests) = mpsc::channel(1);
        let shared = Arc::clone(&current);
        tokio::spawn(async move {
            while requests.recv().await.is_some() {
                // A shared reference would require `Sync`.
                let connect = &mut connect;
                // After a failure, the next call without an answer asks again.
                match catch_panic(async move { connect().await }).await {
                    Ok(Ok(connection)) => *lock(&shared) = connection,
                    Ok(Err(_)) => {}
                    Err(panic) => tracing::error!(
                        panic = panic_message(&*panic),
                        "the function that connects to the Redis cluster has panicked"
                    ),
                }
                sleep(LEAVE_INTERVAL).await;
            }
        });
        Ok(Self { current, replace })
    }

    /// Limits the time of `call`, and asks for a new connection unless it succeeds.
    pub(crate) async fn watch<T>(
        &self,
        call: impl Future<Output = Result<T, CellError>>,
    ) -> Result<T, CellError> {
        let mut unanswered = Unanswered(Some(&self.replace));
        let silent = |_| {
            CellError::Unknown(format!("the key's node was silent for {RESPONSE_TIMEOUT:?}").into())
        };
        let answer = timeout(RESPONSE_TIMEOUT, call).await.map_err(silent)??;
        unanswered.0.take();
        Ok(answer)
    }
}

/// Asks when it is dropped, because callers may give up before [`RESPONSE_TIMEOUT`] is over.
struct Unanswered<'a>(Option<&'a mpsc::Sender<()>>);

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(replace) = self.0 {
            // A full channel already has a request.
            let _ = replace.try_send(());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn a_panic_of_the_connector_fails_only_its_attempt() {
        let calls = Cell::new(0);
        let connect = move || {
            calls.set(calls.get() + 1);
            assert_ne!(calls.get(), 2, "a bug in the connector");
            ready(Ok(calls.get()))
        };
        let cluster = Cluster::connect(connect).await.unwrap();
        for _ in 0..2 {
            cluster.replace.send(()).await.unwrap();
        }
        quorate_test_kit::until("a new connection", || *lock(&cluster.current) == 3).await;
    }
}
