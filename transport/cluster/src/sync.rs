//! A lock that stays usable after a panic.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Only for data that is valid after each statement, because a panic may end the critical section
/// anywhere.
pub(crate) type Lock<T> = Mutex<T>;

pub(crate) fn lock<T>(lock: &Lock<T>) -> MutexGuard<'_, T> {
    lock.lock().unwrap_or_else(PoisonError::into_inner)
}
