//! Logs in again when etcd refuses the client's token.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use etcd_client::{Client, Error};
use tokio::sync::Mutex;
use tonic::Code;

use crate::copies::{Answer, Copies};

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
        copies: &Copies,
        call: impl Fn() -> F,
    ) -> Answer<T>
    where
        F: Future<Output = Answer<T>>,
    {
        let count = self.count.load(SeqCst);
        let first = call().await;
        if !first.result.as_ref().is_err_and(is_about_the_token) {
            return first;
        }
        let mut second = match self.log_in(count, client, copies).await {
            Ok(()) => call().await,
            Err(error) => Answer {
                result: Err(error),
                has_copies: false,
            },
        };
        // Another member may have accepted the token.
        second.has_copies |= first.has_copies;
        second
    }

    /// Does nothing if there were more than `count` logins.
    async fn log_in(&self, count: u64, client: &Client, copies: &Copies) -> Result<(), Error> {
        let _running = self.running.lock().await;
        if self.count.load(SeqCst) == count {
            copies.send(0, || client.refresh_token()).await.result?;
            self.count.fetch_add(1, SeqCst);
        }
        Ok(())
    }
}

fn is_about_the_token(error: &Error) -> bool {
    let Error::GRpcStatus(status) = error else {
        return false;
    };
    // A JSON Web Token also ends when any user or role changes. Early versions of 3.4 have the
    // second wording.
    status.code() == Code::Unauthenticated
        || status.message().contains("revision of auth store is old")
        || status.message().contains("revision in header is old")
}
