//! A lock that stays usable after a panic.

use std::sync::Mutex;

pub(crate) use quorate_clocks::internal::lock;

/// Only for data that is valid after each statement, because a panic may end the critical section
/// anywhere.
pub(crate) type Lock<T> = Mutex<T>;
