//! A persistent byte string.

use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};

use bytes::Bytes;

use super::chain::Chain;
use super::hash::BASE;

/// A byte string that grows at its end. The time of an append depends only on the length of the new
/// piece. The hash depends on the bytes, and not on where the pieces end.
#[derive(Clone)]
pub(in crate::model) struct Text {
    /// No piece is empty.
    pieces: Chain<Bytes>,
    len: usize,
    /// The sum of each byte plus 1, times [`BASE`] to the power of its distance from the end.
    hash: u64,
}

impl Text {
    /// The memory that an append adds. The bytes are shared with the history.
    pub(in crate::model) const PIECE_BYTES: usize = Chain::<Bytes>::LINK_BYTES;

    pub(in crate::model) const fn new() -> Self {
        Self {
            pieces: Chain::new(),
            len: 0,
            hash: 0,
        }
    }

    pub(in crate::model) const fn len(&self) -> usize {
        self.len
    }

    pub(in crate::model) fn with(&self, piece: &Bytes) -> Self {
        if piece.is_empty() {
            return self.clone();
        }
        let hash = piece.iter().fold(self.hash, |hash, &byte| {
            hash.wrapping_mul(BASE).wrapping_add(u64::from(byte) + 1)
        });
        Self {
            pieces: self.pieces.push(piece.clone()),
            len: self.len.saturating_add(piece.len()),
            hash,
        }
    }

    /// Returns whether the text has these bytes. Compares from the end, where texts usually differ.
    pub(in crate::model) fn is(&self, bytes: &[u8]) -> bool {
        self.len == bytes.len() && self.is_after(bytes)
    }

    /// Returns whether `bytes` are `first` followed by `last`.
    pub(in crate::model) fn is_joined(bytes: &[u8], first: &Self, last: &Bytes) -> bool {
        let both = first.len.checked_add(last.len());
        both == Some(bytes.len())
            && bytes
                .strip_suffix(last.as_ref())
                .is_some_and(|bytes| first.is_after(bytes))
    }

    fn is_after(&self, mut bytes: &[u8]) -> bool {
        let mut rest = &self.pieces;
        while let Some(link) = rest.last() {
            match bytes.strip_suffix(link.value().as_ref()) {
                Some(before) => bytes = before,
                None => return false,
            }
            rest = link.before();
        }
        bytes.is_empty()
    }

    pub(in crate::model) fn to_bytes(&self) -> Bytes {
        let pieces = (0..self.pieces.len()).filter_map(|at| self.pieces.link(at));
        let mut bytes = Vec::new();
        for link in pieces {
            bytes.extend_from_slice(link.value());
        }
        bytes.into()
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        if (self.len, self.hash) != (other.len, other.hash) {
            return false;
        }
        // The parts of the current pieces that are not compared yet.
        let mut ours = &self.pieces;
        let mut theirs = &other.pieces;
        let (mut one, mut another): (&[u8], &[u8]) = (&[], &[]);
        loop {
            if one.is_empty() && another.is_empty() && ours.is_same(theirs) {
                return true;
            }
            if let (true, Some(link)) = (one.is_empty(), ours.last()) {
                (one, ours) = (link.value(), link.before());
            }
            if let (true, Some(link)) = (another.is_empty(), theirs.last()) {
                (another, theirs) = (link.value(), link.before());
            }
            let both = one.len().min(another.len());
            let (one_before, one_last) = one.split_at(one.len() - both);
            let (another_before, another_last) = another.split_at(another.len() - both);
            if both == 0 || one_last != another_last {
                return false;
            }
            (one, another) = (one_before, another_before);
        }
    }
}

impl Eq for Text {}

impl Hash for Text {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_usize(self.len);
        hasher.write_u64(self.hash);
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_bytes().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::hash_of;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn depends_only_on_its_bytes(
            steps in prop::collection::vec(("[ab]{0,3}", any::<prop::sample::Index>()), 0..30),
        ) {
            let mut all = Vec::from([(Text::new(), Vec::new())]);
            for (piece, from) in steps {
                let (text, mut bytes) = from.get(&all).clone();
                let piece = Bytes::from(piece);
                bytes.extend_from_slice(&piece);
                prop_assert!(Text::is_joined(&bytes, &text, &piece));
                let text = text.with(&piece);
                prop_assert_eq!(&text.to_bytes(), &bytes);
                for (other, same) in &all {
                    prop_assert_eq!(*other == text, *same == bytes);
                    prop_assert_eq!(hash_of(other) == hash_of(&text), *same == bytes);
                    prop_assert_eq!(text.is(same), *same == bytes);
                    let joined = [same.as_slice(), &piece].concat();
                    prop_assert_eq!(Text::is_joined(&bytes, other, &piece), joined == bytes);
                }
                all.push((text, bytes));
            }
        }
    }
}
