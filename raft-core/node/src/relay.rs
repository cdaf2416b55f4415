//! Wakes many callers with few switches of threads.
//!
//! A woken task often takes the processor from the thread that wakes it, finds nothing else to do,
//! and sleeps again. So each woken caller helps to wake the others, which costs little inside its
//! runtime. The first thread goes on too, so no caller depends on another.

use std::collections::VecDeque;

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
        while let Some(item) = self.next() {
            wake(item);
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
