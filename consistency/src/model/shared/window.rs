//! A persistent sequence for the states of queues and stacks.

use core::fmt;
use core::hash::{Hash, Hasher};

use super::chain::Chain;
use super::hash::{BASE, INVERSE};

/// A sequence that grows at its back and shrinks at both ends.
///
/// Removing the front only makes the window shorter. So adding a value takes one allocation, and
/// removing one takes none.
pub(in crate::model) struct Window<T> {
    /// The window is the last `len` values.
    values: Chain<T>,
    len: usize,
    /// The sum of the hashes of the values, each times [`BASE`] to the power of its distance from
    /// the back.
    hash: u64,
    /// [`BASE`] to the power of `len`.
    power: u64,
}

impl<T> Window<T> {
    /// The memory that an added value takes, without what the value owns.
    pub(in crate::model) const VALUE_BYTES: usize = Chain::<T>::LINK_BYTES;

    pub(in crate::model) const fn new() -> Self {
        Self {
            values: Chain::new(),
            len: 0,
            hash: 0,
            power: 1,
        }
    }

    pub(in crate::model) const fn len(&self) -> usize {
        self.len
    }

    pub(in crate::model) fn front(&self) -> Option<&T> {
        let position = self.values.len().checked_sub(self.len)?;
        let link = self.values.link(position)?;
        (self.len > 0).then(|| link.value())
    }

    pub(in crate::model) fn back(&self) -> Option<&T> {
        let link = self.values.last()?;
        (self.len > 0).then(|| link.value())
    }

    /// Returns the window without its front value. An empty window stays empty.
    pub(in crate::model) fn without_front(&self) -> Self {
        let first = self.values.len().checked_sub(self.len);
        match first.and_then(|first| self.values.link(first)) {
            Some(link) if self.len > 1 => {
                let power = self.power.wrapping_mul(INVERSE);
                Self {
                    values: self.values.clone(),
                    len: self.len - 1,
                    hash: self.hash.wrapping_sub(link.hash().wrapping_mul(power)),
                    power,
                }
            }
            // An empty window need not keep the old values alive.
            _ => Self::new(),
        }
    }

    /// Returns the window without its back value. An empty window stays empty.
    pub(in crate::model) fn without_back(&self) -> Self {
        match self.values.last() {
            Some(link) if self.len > 1 => Self {
                values: self.values.before(),
                len: self.len - 1,
                hash: self.hash.wrapping_sub(link.hash()).wrapping_mul(INVERSE),
                power: self.power.wrapping_mul(INVERSE),
            },
            _ => Self::new(),
        }
    }
}

impl<T: Hash> Window<T> {
    pub(in crate::model) fn with_back(&self, value: T) -> Self {
        let values = self.values.push(value);
        let hash = values.last().map_or(0, |link| link.hash());
        Self {
            values,
            len: self.len + 1,
            hash: self.hash.wrapping_mul(BASE).wrapping_add(hash),
            power: self.power.wrapping_mul(BASE),
        }
    }
}

impl<T> Clone for Window<T> {
    fn clone(&self) -> Self {
        Self {
            values: self.values.clone(),
            ..*self
        }
    }
}

impl<T: PartialEq> PartialEq for Window<T> {
    fn eq(&self, other: &Self) -> bool {
        if (self.len, self.hash) != (other.len, other.hash) {
            return false;
        }
        let mut ours = &self.values;
        let mut theirs = &other.values;
        for _ in 0..self.len {
            if ours.is_same(theirs) {
                return true;
            }
            match (ours.last(), theirs.last()) {
                (Some(one), Some(another))
                    if one.hash() == another.hash() && one.value() == another.value() =>
                {
                    (ours, theirs) = (one.before(), another.before());
                }
                _ => return false,
            }
        }
        true
    }
}

impl<T: Eq> Eq for Window<T> {}

impl<T> Hash for Window<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_usize(self.len);
        hasher.write_u64(self.hash);
    }
}

/// Lists the values from front to back.
impl<T: fmt::Debug> fmt::Debug for Window<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = self.values.len() - self.len;
        let values = (first..self.values.len()).filter_map(|at| self.values.link(at));
        f.debug_list()
            .entries(values.map(|link| link.value()))
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::hash_of;
    use alloc::collections::VecDeque;
    use alloc::vec::Vec;
    use proptest::prelude::*;

    proptest! {
        /// Two windows with equal values are equal and have the same hash, whatever changes led to
        /// them.
        #[test]
        fn behaves_like_a_deque(
            steps in prop::collection::vec((0..5_u8, 0..3_u8, any::<prop::sample::Index>()), 0..40),
        ) {
            let mut all = Vec::from([(Window::new(), VecDeque::new())]);
            for (step, value, from) in steps {
                let (mut window, mut deque) = from.get(&all).clone();
                match step {
                    0..=2 => {
                        window = window.with_back(value);
                        deque.push_back(value);
                    }
                    3 => {
                        window = window.without_front();
                        deque.pop_front();
                    }
                    _ => {
                        window = window.without_back();
                        deque.pop_back();
                    }
                }
                prop_assert_eq!(window.len(), deque.len());
                prop_assert_eq!(window.front(), deque.front());
                prop_assert_eq!(window.back(), deque.back());
                prop_assert_eq!(std::format!("{window:?}"), std::format!("{deque:?}"));
                for (other, same) in &all {
                    prop_assert_eq!(*other == window, *same == deque);
                    prop_assert_eq!(hash_of(other) == hash_of(&window), *same == deque);
                }
                all.push((window, deque));
            }
        }
    }
}
