//! A sequence that grows at its end and shares its beginning with others.

use alloc::sync::Arc;
use core::hash::Hash;

use crate::model::hash_of;

/// A sequence that grows at its end. Cloning copies a pointer, and clones are independent.
///
/// Each link points to the previous link and to one far back, so that any position is found in
/// logarithmic time (Myers, *An applicative random-access stack*, 1983).
pub(super) struct Chain<T>(Option<Arc<Link<T>>>);

pub(super) struct Link<T> {
    value: T,
    /// The hash of `value` alone.
    hash: u64,
    len: usize,
    before: Chain<T>,
    jump: Chain<T>,
}

impl<T> Chain<T> {
    /// The memory of a link, with the reference counts of its `Arc`.
    pub(super) const LINK_BYTES: usize = size_of::<Link<T>>() + 2 * size_of::<usize>();

    pub(super) const fn new() -> Self {
        Self(None)
    }

    pub(super) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |link| link.len)
    }

    pub(super) fn last(&self) -> Option<&Link<T>> {
        self.0.as_deref()
    }

    /// Returns the chain without its last link.
    pub(super) fn before(&self) -> Self {
        self.0
            .as_ref()
            .map_or_else(Self::new, |link| link.before.clone())
    }

    /// Returns the link at a position, counted from 0.
    pub(super) fn link(&self, position: usize) -> Option<&Link<T>> {
        let mut link = self.last()?;
        while link.len > position.checked_add(1)? {
            link = if link.jump.len() > position {
                link.jump.last()?
            } else {
                link.before.last()?
            };
        }
        (link.len == position + 1).then_some(link)
    }

    /// Returns whether both are the same in memory. Such chains are equal.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (None, None) => true,
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }
}

impl<T: Hash> Chain<T> {
    /// Returns a longer chain, which shares this one.
    pub(super) fn push(&self, value: T) -> Self {
        let jump = match self.last() {
            // Combine two consecutive jumps of the same length.
            Some(last)
                if last.len - last.jump.len()
                    == last.jump.len() - last.jump.last().map_or(0, |link| link.jump.len()) =>
            {
                last.jump
                    .last()
                    .map_or_else(Self::new, |link| link.jump.clone())
            }
            _ => self.clone(),
        };
        Self(Some(Arc::new(Link {
            hash: hash_of(&value),
            value,
            len: self.len() + 1,
            before: self.clone(),
            jump,
        })))
    }
}

impl<T> Link<T> {
    pub(super) const fn value(&self) -> &T {
        &self.value
    }

    pub(super) const fn hash(&self) -> u64 {
        self.hash
    }

    pub(super) const fn before(&self) -> &Chain<T> {
        &self.before
    }
}

impl<T> Clone for Chain<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// Drops the links in a loop. The default recursion would overflow the stack for a long chain.
impl<T> Drop for Link<T> {
    fn drop(&mut self) {
        // Dropping `jump` cannot recurse, because `before` keeps its target alive.
        self.jump.0 = None;
        let mut next = self.before.0.take();
        while let Some(mut link) = next.and_then(Arc::into_inner) {
            link.jump.0 = None;
            next = link.before.0.take();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn every_place_is_found_in_few_steps() {
        let mut chain = Chain::new();
        let mut all = Vec::new();
        for number in 0..1_000_u32 {
            chain = chain.push(number);
            all.push(chain.clone());
        }
        for (at, chain) in all.iter().enumerate() {
            assert_eq!(chain.len(), at + 1);
            for position in (0..=at).step_by(7) {
                assert_eq!(
                    chain.link(position).map(|link| link.value),
                    Some(position as u32)
                );
            }
            assert!(chain.link(at + 1).is_none());
            assert!(chain.link(usize::MAX).is_none());
        }
        let mut steps = 0;
        let mut link = chain.last().unwrap();
        while link.len > 1 {
            steps += 1;
            link = link
                .jump
                .last()
                .unwrap_or_else(|| link.before.last().unwrap());
        }
        assert!(steps <= 30, "{steps}");
    }

    #[test]
    fn a_long_chain_is_dropped_without_a_deep_stack() {
        let mut chain = Chain::new();
        for number in 0..300_000_u32 {
            chain = chain.push(number);
        }
        let shared = chain.before();
        drop(chain);
        assert_eq!(shared.len(), 299_999);
        assert_eq!(shared.link(0).map(|link| link.value), Some(0));
    }
}
