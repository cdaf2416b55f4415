//! Atomics and locks: the standard ones and `parking_lot`'s, or loom's when loom explores the
//! interleavings of threads.

#[cfg(not(all(test, loom)))]
pub(crate) use alloc::sync::Arc;
#[cfg(not(all(test, loom)))]
pub(crate) use core::sync::atomic::{AtomicU64, Ordering};
#[cfg(not(all(test, loom)))]
pub(crate) use parking_lot::{Mutex, MutexGuard};

#[cfg(all(test, loom))]
pub(crate) use explored::Mutex;
#[cfg(all(test, loom))]
pub(crate) use loom::sync::atomic::{AtomicU64, Ordering};
#[cfg(all(test, loom))]
pub(crate) use loom::sync::{Arc, MutexGuard};

/// Hands the lock to a waiting thread. After an ordinary unlock, a loop can take it again first.
pub(crate) fn unlock_fair<T>(guard: MutexGuard<'_, T>) {
    cfg_select! {
        all(test, loom) => drop(guard),
        _ => MutexGuard::unlock_fair(guard),
    }
}

#[cfg(all(test, loom))]
mod explored {
    use std::sync::PoisonError;

    /// Loom's lock with the interface of `parking_lot`'s.
    #[derive(Debug)]
    pub(crate) struct Mutex<T>(loom::sync::Mutex<T>);

    impl<T> Mutex<T> {
        pub(crate) fn new(value: T) -> Self {
            Self(loom::sync::Mutex::new(value))
        }

        pub(crate) fn lock(&self) -> loom::sync::MutexGuard<'_, T> {
            self.0.lock().unwrap_or_else(PoisonError::into_inner)
        }
    }
}
