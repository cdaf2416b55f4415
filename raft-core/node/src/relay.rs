//! Wakes many callers with few switches of threads.
//!
//! A woken task often takes the processor from the thread that wakes it, finds nothing else to do,
//! and sleeps again. So each woken caller helps to wake the others, which costs little inside its
//! runtime. The first thread goes on too, so no caller depends on another.

use std::collections::VecDeque;

use tokio::runtime::{Handle, RuntimeFlavor};

use crate::sync::{Mutex, lock};

pub(crate) struct Relay<T>(Mutex<VecDeque<T>>);

impl<T> Default for Relay<T> {
    fn default() -> Self {
        Self(Mutex::new(VecDeque::new()))
    }
}

impl<T> Relay<T> {
    pub(crate) fn add(&self, items: impl IntoIterator<Item = T>) {
        lock(&self.0).extend(items);
    }

    /// Passes on the items that no other thread takes. The lock is free during `wake`.
    pub(crate) fn drain(&self, mut wake: impl FnMut(T)) {
        let mut has_woken = false;
        while let Some(item) = self.next() {
            wake(item);
            has_woken = true;
        }
        if has_woken {
            share_last_woken();
        }
    }

    fn next(&self) -> Option<T> {
        let mut items = lock(&self.0);
        if items.is_empty() {
            // A host has many idle groups.
            items.shrink_to_fit();
        }
        items.pop_front()
    }
}

/// A worker of tokio keeps the task that it has woken last in its LIFO slot, where no other worker
/// can steal it. The helping caller may block that worker next, so an empty task takes the slot.
fn share_last_woken() {
    if tokio::task::try_id().is_some()
        && let Ok(runtime) = Handle::try_current()
        && runtime.runtime_flavor() == RuntimeFlavor::MultiThread
    {
        runtime.spawn(async {});
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::future::poll_fn;
    use std::sync::Arc;
    use std::task::{Poll, Waker};

    use quorate_test_kit::{block_until, until};

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_woken_caller_runs_although_its_helper_blocks() {
        let relay = Arc::new(Relay::default());
        let mut first_poll = Some(Arc::clone(&relay));
        let woken = tokio::spawn(poll_fn(move |cx| {
            first_poll.take().map_or(Poll::Ready(()), |relay| {
                relay.add([cx.waker().clone()]);
                Poll::Pending
            })
        }));
        until("a waiting caller", || Arc::strong_count(&relay) == 1).await;
        let helper = tokio::spawn(async move {
            relay.drain(Waker::wake);
            block_until("the woken caller", || woken.is_finished());
        });
        helper.await.unwrap();
    }
}
