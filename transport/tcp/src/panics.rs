//! Keeps a panic in the program's streams or messages from ending a task unnoticed.

use std::pin::Pin;

use quorate_clocks::internal::{catch_panic, panic_message};
use tracing::error;

pub(crate) type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Runs `work`. If it panics, logs an error that names `what`, and returns `None`.
pub(crate) async fn survive<T>(what: &str, work: impl Future<Output = T>) -> Option<T> {
    let ended = catch_panic(work).await;
    if let Err(panic) = &ended {
        error!(cause = panic_message(&**panic), "{what} has panicked");
    }
    ended.ok()
}

/// Like [`survive`], for a task. tokio's code for tasks is compiled again for each type of future.
pub(crate) fn task(what: &'static str, work: impl Future<Output = ()> + Send + 'static) -> Task {
    // Each async function around it would keep a copy of `work`.
    let work: Task = Box::pin(work);
    Box::pin(async move {
        survive(what, work).await;
    })
}
