//! A wrapper for fields that `Eq` and `Hash` ignore.

use core::hash::{Hash, Hasher};

/// Data that does not affect what a machine does next. Machines that differ only here are equal and
/// hash alike, so the exhaustive exploration visits them once.
#[derive(Clone, Debug, Default)]
pub(crate) struct Uncompared<T>(pub(crate) T);

impl<T> PartialEq for Uncompared<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Uncompared<T> {}

impl<T> Hash for Uncompared<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
