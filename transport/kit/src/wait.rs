//! Waits for conditions. `awaited` completes the sentence "did not see ...".

use std::time::{Duration, Instant};

/// How long a test waits before it fails. Even on an overloaded machine, nothing that works takes
/// nearly as long.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// The pause between two looks at a condition.
const PAUSE: Duration = Duration::from_millis(5);

/// Returns the output of `future`. Panics after [`PATIENCE`].
pub async fn soon<T>(awaited: &str, future: impl Future<Output = T>) -> T {
    let output = tokio::time::timeout(PATIENCE, future).await;
    output.unwrap_or_else(|_| give_up(awaited))
}

/// Waits until the condition `holds`. Panics after [`PATIENCE`].
pub async fn until(awaited: &str, mut holds: impl FnMut() -> bool) {
    let looks = async {
        while !holds() {
            tokio::time::sleep(PAUSE).await;
        }
    };
    soon(awaited, looks).await;
}

/// Returns the first value that `look` finds. Panics after [`PATIENCE`], also if one look takes
/// that long.
pub async fn eventually<T>(awaited: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let looks = async {
        loop {
            if let Some(found) = look().await {
                return found;
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    soon(awaited, looks).await
}

/// Like [`until`], but blocks the thread.
#[track_caller]
pub fn block_until(awaited: &str, mut holds: impl FnMut() -> bool) {
    block_for(awaited, || holds().then_some(()));
}

/// Like [`eventually`], but blocks the thread.
#[track_caller]
pub fn block_for<T>(awaited: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = look() {
            return found;
        }
        if Instant::now() > deadline {
            give_up(awaited);
        }
        std::thread::sleep(PAUSE);
    }
}

#[track_caller]
pub(crate) fn give_up(awaited: &str) -> ! {
    panic!("did not see {awaited} within {PATIENCE:?}")
}
