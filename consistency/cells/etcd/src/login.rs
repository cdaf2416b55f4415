//! Logs in again when etcd refuses the client's token.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use etcd_client::{Client, Error};
use quorate_cells::CellError;
use tokio::sync::Mutex;
use tonic::Code;

#[derive(Default)]
pub(crate) struct Login {
    count: AtomicU64,
    /// Calls that fail together log in once, because a password check is slow on purpose.
    running: Mutex<()>,
}

impl Login {
    /// Runs `call`. If etcd refuses its token, logs in and runs it once more.
    pub(crate) async fn call<T, F>(
        &self,
        client: &Client,
        call: impl Fn() -> F,
    ) -> Result<T, CellError>
    where
        F: Future<Output = Result<T, CellError>>,
    {
        let count = self.count.load(SeqCst);
        match call().await {
            Err(error) if is_about_the_token(&error) => {}
            answer => return answer,
        }
        let running = self.running.lock().await;
        if self.count.load(SeqCst) == count {
            let refreshed = client.refresh_token().await;
            refreshed.map_err(crate::not_done)?;
            self.count.fetch_add(1, SeqCst);
        }
        drop(running);
        call().await
    }
}

fn is_about_the_token(error: &CellError) -> bool {
    let CellError::NotDone(source) = error else {
        return false;
    };
    let Some(Error::GRpcStatus(status)) = source.downcast_ref() else {
        return false;
    };
    // A JSON Web Token also ends when any user or role changes.
    status.code() == Code::Unauthenticated
        || status.message().contains("revision of auth store is old")
}
