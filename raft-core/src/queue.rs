//! A queue that is fast for at most one item.

use alloc::collections::VecDeque;

/// A first-in, first-out queue. It stores the first item inline, so a queue that is never longer
/// does not touch the ring buffer.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Queue<T> {
    /// `None` only if the queue is empty.
    first: Option<T>,
    rest: VecDeque<T>,
}

impl<T> Queue<T> {
    pub(crate) const fn new() -> Self {
        Self {
            first: None,
            rest: VecDeque::new(),
        }
    }

    #[inline]
    pub(crate) const fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    pub(crate) fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.rest.len()
    }

    #[inline]
    pub(crate) const fn front(&self) -> Option<&T> {
        self.first.as_ref()
    }

    #[inline]
    pub(crate) const fn front_mut(&mut self) -> Option<&mut T> {
        self.first.as_mut()
    }

    #[inline]
    pub(crate) fn back_mut(&mut self) -> Option<&mut T> {
        if self.rest.is_empty() {
            self.first.as_mut()
        } else {
            self.rest.back_mut()
        }
    }

    #[inline]
    pub(crate) fn push_back(&mut self, item: T) {
        match self.first {
            None => self.first = Some(item),
            Some(_) => self.rest.push_back(item),
        }
    }

    #[inline]
    pub(crate) fn pop_front(&mut self) -> Option<T> {
        let first = self.first.take();
        if !self.rest.is_empty() {
            self.refill();
        }
        first
    }

    #[inline(never)]
    fn refill(&mut self) {
        self.first = self.rest.pop_front();
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.first.iter().chain(&self.rest)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.first.iter_mut().chain(&mut self.rest)
    }

    pub(crate) fn retain_mut(&mut self, mut is_kept: impl FnMut(&mut T) -> bool) {
        if self.first.as_mut().is_some_and(|first| !is_kept(first)) {
            self.first = None;
        }
        self.rest.retain_mut(is_kept);
        if self.first.is_none() {
            self.first = self.rest.pop_front();
        }
    }
}

impl<T> FromIterator<T> for Queue<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        let mut items = items.into_iter();
        Self {
            first: items.next(),
            rest: items.collect(),
        }
    }
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_behaves_like_a_vec_deque(steps in prop::collection::vec((0_u8..4, any::<u8>()), 0..60)) {
            let mut queue = Queue::new();
            let mut plain = VecDeque::new();
            for (step, item) in steps {
                match step {
                    0 => prop_assert_eq!(queue.pop_front(), plain.pop_front()),
                    1 => {
                        queue.retain_mut(|kept| *kept % 3 != item % 3);
                        plain.retain(|kept| *kept % 3 != item % 3);
                    }
                    _ => {
                        queue.push_back(item);
                        plain.push_back(item);
                    }
                }
                prop_assert_eq!(queue.len(), plain.len());
                prop_assert_eq!(queue.is_empty(), plain.is_empty());
                prop_assert_eq!(queue.front(), plain.front());
                prop_assert_eq!(queue.front_mut(), plain.front_mut());
                prop_assert_eq!(queue.back_mut(), plain.back_mut());
                let all: Vec<u8> = queue.iter_mut().map(|item| *item).collect();
                prop_assert!(all.iter().eq(&plain) && queue.iter().eq(&plain));
                prop_assert_eq!(&all.into_iter().collect::<Queue<u8>>(), &queue);
            }
        }
    }
}
