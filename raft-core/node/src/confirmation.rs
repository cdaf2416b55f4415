//! One confirmation of the leadership for all inline reads that wait together.
//!
//! The first caller that sees the result takes the reads of all, and runs them under one lock of
//! the state. Every caller looks for reads to take, so none depends on another one being polled.

use std::future::poll_fn;
use std::sync::{Arc, OnceLock};
use std::task::{Poll, Waker};

use crate::ReadFailed;
use crate::read::ReadWork;
use crate::relay::Relay;
use crate::staleness::Proof;
use crate::sync::{Mutex, lock};

type Works<V> = Vec<Box<dyn ReadWork<V>>>;

pub(crate) struct Confirmation<V> {
    result: OnceLock<Result<Proof, ReadFailed>>,
    works: Mutex<Works<V>>,
    waiting: Relay<Waker>,
}

impl<V> Default for Confirmation<V> {
    fn default() -> Self {
        Self {
            result: OnceLock::new(),
            works: Mutex::new(Vec::new()),
            waiting: Relay::default(),
        }
    }
}

impl<V> Confirmation<V> {
    /// Waits for the result. Then `work` has failed, or this or another caller has passed it to
    /// `run`.
    pub(crate) async fn settle(
        &self,
        work: Box<dyn ReadWork<V>>,
        run: impl FnOnce(Proof, Works<V>),
    ) {
        lock(&self.works).push(work);
        let mut added: Option<Waker> = None;
        let result = poll_fn(|cx| {
            let is_added = added.as_ref().is_some_and(|it| it.will_wake(cx.waker()));
            if self.result.get().is_none() && !is_added {
                self.waiting.add([added.insert(cx.waker().clone()).clone()]);
            }
            // After the waker is added, so that the result cannot fall between the two.
            self.result.get().map_or(Poll::Pending, Poll::Ready)
        });
        let result = result.await;
        let works = std::mem::take(&mut *lock(&self.works));
        match result {
            _ if works.is_empty() => {}
            Ok(proof) => run(*proof, works),
            Err(failed) => works.into_iter().for_each(|it| it.fail(failed.clone())),
        }
        self.waiting.drain(Waker::wake);
    }
}

/// The driver's end. Dropping it tells the callers that the node has stopped.
pub(crate) struct Confirm<V>(pub(crate) Arc<Confirmation<V>>);

impl<V> Confirm<V> {
    pub(crate) fn callers(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }

    pub(crate) fn end(self, result: Result<Proof, ReadFailed>) {
        self.0.result.get_or_init(|| result);
    }
}

impl<V> Drop for Confirm<V> {
    fn drop(&mut self) {
        self.0.result.get_or_init(|| Err(ReadFailed::Stopped));
        self.0.waiting.drain(Waker::wake);
    }
}
