//! Numbers of different things have different types, and index vectors directly.

/// No write, no transaction, no version.
pub(super) const NONE: u32 = u32::MAX;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
        pub(in crate::isolation) struct $name(pub(in crate::isolation) u32);

        impl<T> core::ops::Index<$name> for alloc::vec::Vec<T> {
            type Output = T;

            fn index(&self, id: $name) -> &T {
                &self[id.0 as usize]
            }
        }

        impl<T> core::ops::IndexMut<$name> for alloc::vec::Vec<T> {
            fn index_mut(&mut self, id: $name) -> &mut T {
                &mut self[id.0 as usize]
            }
        }
    };
}
pub(super) use id;

id! {
    /// The place of a transaction in the history.
    TransactionId
}
id! {
    /// The number of a version in [`Facts`](super::facts::Facts).
    VersionId
}

/// Two versions of one object, in an order.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Pair {
    pub(super) first: VersionId,
    pub(super) later: VersionId,
}

impl Pair {
    pub(super) const fn reversed(self) -> Self {
        Self {
            first: self.later,
            later: self.first,
        }
    }
}
