//! Keeps a panic in the program's streams or messages from ending a task unnoticed.

use quorate_clocks::internal::{catch_panic, panic_message};
use tracing::error;

/// Runs `work`. If it panics, logs an error that names `what`, and returns `None`.
pub(crate) async fn survive<T>(what: &str, work: impl Future<Output = T>) -> Option<T> {
    let ended = catch_panic(work).await;
    if let Err(panic) = &ended {
        error!(cause = panic_message(&**panic), "{what} has panicked");
    }
    ended.ok()
}
