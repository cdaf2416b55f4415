//! Locks and threads for the places where the driver's threads meet: those of `std`, or those of
//! loom when it explores the interleavings.
#![allow(clippy::disallowed_types, reason = "names the builder of threads")]

#[cfg(not(all(test, loom)))]
pub(crate) use {
    crate::work::lock,
    std::sync::{Condvar, Mutex, MutexGuard},
    std::thread::Builder,
};
#[cfg(all(test, loom))]
pub(crate) use {
    loom::sync::{Condvar, Mutex, MutexGuard},
    loom::thread::Builder,
    models::{lock, model, poll_until},
};

#[cfg(all(test, loom))]
mod models {
    use std::sync::Arc;
    use std::task::{Context, Wake, Waker};

    use loom::sync::{Mutex, MutexGuard, Notify};

    pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
        mutex.lock().unwrap()
    }

    /// Explores all orders with at most two preemptions. A lost wake-up fails as a deadlock.
    pub(crate) fn model(run: impl Fn() + Send + Sync + 'static) {
        let mut model = loom::model::Builder::new();
        model.preemption_bound = Some(2);
        model.check(run);
    }

    /// Acts as a task: calls `is_done` once, and again after each wake-up.
    pub(crate) fn poll_until(mut is_done: impl FnMut(&Context<'_>) -> bool) {
        let task = Arc::new(Task(Notify::new()));
        let waker = Waker::from(Arc::clone(&task));
        while !is_done(&Context::from_waker(&waker)) {
            task.0.wait();
        }
    }

    struct Task(Notify);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.notify();
        }
    }
}
