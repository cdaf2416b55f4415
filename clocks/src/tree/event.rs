//! What a stamp knows: an event tree, stored as a step function.

use core::fmt;

use super::step::{Leaf, MAX_DEPTH, WHOLE, width};
use crate::small::SmallVec;
use crate::{Causality, Relation};

/// All events that somebody knows at some moment. Send it with messages, and store it with values.
///
/// Get it from [`TreeStamp::peek`](crate::TreeStamp::peek) or [`send`](crate::TreeStamp::send).
/// Compare it with others, or pass it to [`receive`](crate::TreeStamp::receive). It has no id, so
/// it can be copied, and **it cannot count events**. A copy that counted would make different
/// events look the same, and that does not compile.
///
/// It is stored as the list of the tree's leaves, eight bytes each. Up to eight leaves need no
/// heap, which is enough for eight members that were forked and not joined.
///
/// ```
/// use quorate_clocks::{Relation, TreeEvent, TreeStamp};
///
/// let (mut ann, mut bob) = TreeStamp::seed().fork()?;
/// let (from_ann, from_bob) = (ann.send()?, bob.send()?);
/// assert_eq!(from_ann.relation(&from_bob), Relation::Concurrent);
///
/// bob.receive(&from_ann)?;
/// assert_eq!(from_ann.relation(&bob.peek()), Relation::Before);
/// assert_eq!(TreeEvent::from_bytes(&from_ann.to_bytes())?, from_ann);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// It has no method `event`:
///
/// ```compile_fail,E0599
/// let mut seen = quorate_clocks::TreeStamp::seed().peek();
/// seen.event();
/// ```
///
/// # Bytes
///
/// First the shape of the tree in preorder, one bit for each node: 1 for an inner node, 0 for a
/// leaf. The highest bit of a byte comes first, and the last byte is filled with zeros. Then the
/// smallest height of all leaves, and, if there are several leaves, how much higher each one is,
/// from left to right. The heights are LEB128.
///
/// Each value has one encoding. Decoding fails if two sibling leaves have the same height, if no
/// leaf has the smallest height, or if the tree is deeper than
/// [`TreeStamp::MAX_DEPTH`](crate::TreeStamp::MAX_DEPTH).
#[derive(Clone, Eq, Hash, PartialEq)]
pub struct TreeEvent {
    leaves: SmallVec<Leaf, 8>,
}

impl TreeEvent {
    /// Creates a value that knows no events.
    pub fn new() -> Self {
        Self {
            leaves: SmallVec::from_slice(&[Leaf::new(0, 0)]),
        }
    }

    /// Whether no events are known.
    pub fn is_empty(&self) -> bool {
        matches!(self.leaves(), [only] if only.height() == 0)
    }

    /// The relation to the other's knowledge. Always known.
    ///
    /// This is `leq` of the paper (section 5.3.1) in both directions, in one pass.
    pub fn relation(&self, other: &Self) -> Relation {
        let left = self.leaves();
        let right = other.leaves();
        // Trees mostly have the same shape. These are compared leaf by leaf.
        if left.len() == right.len() {
            let mut differ = 0;
            let mut more = false;
            let mut less = false;
            for (x, y) in left.iter().zip(right) {
                differ |= x.depths_differ(*y);
                more |= x > y;
                less |= x < y;
            }
            if differ == 0 {
                return Relation::from_surplus(more, less);
            }
        }
        let mut more = false;
        let mut less = false;
        for part in self.overlaps(other) {
            more |= part.left > part.right;
            less |= part.left < part.right;
            if more && less {
                break;
            }
        }
        Relation::from_surplus(more, less)
    }

    /// Whether this includes everything that the other knows.
    pub fn includes(&self, other: &Self) -> bool {
        self.relation(other).includes()
    }

    /// Adds what the other knows. Returns whether anything was new. Allocates only if the result
    /// has more than eight leaves.
    ///
    /// This is `join` of event trees in the paper (section 5.3.3).
    pub fn merge(&mut self, other: &Self) -> bool {
        match self.relation(other) {
            Relation::Equal | Relation::After => return false,
            Relation::Before => self.leaves.clone_from(&other.leaves),
            Relation::Concurrent => *self = self.upper_bound(other),
        }
        true
    }

    /// The number of leaves, which determines the size in memory and roughly in bytes.
    pub fn leaf_count(&self) -> usize {
        self.leaves().len()
    }

    pub(super) fn leaves(&self) -> &[Leaf] {
        self.leaves.as_slice()
    }

    /// Creates an event from leaves that cover the whole interval, and normalises it.
    pub(super) fn from_leaves(leaves: impl Iterator<Item = Leaf>) -> Self {
        let mut normal = Normal::new();
        leaves.for_each(|leaf| normal.push(leaf));
        normal.finish()
    }

    /// Splits the interval into parts on which both functions are constant. Returns the depth of
    /// each part and both heights.
    pub(super) fn overlaps<'a>(&'a self, other: &'a Self) -> Overlaps<'a> {
        Overlaps::new(self.leaves(), other.leaves())
    }

    pub(super) fn upper_bound(&self, other: &Self) -> Self {
        Self::from_leaves(
            self.overlaps(other)
                .map(|part| Leaf::new(part.depth, part.left.max(part.right))),
        )
    }

    /// Replaces `count` leaves. The new ones must cover the same part of the interval and keep the
    /// tree normalised.
    pub(super) fn replace(&mut self, from: usize, count: usize, new: &[Leaf]) {
        match (new, self.leaves.as_mut_slice().get_mut(from)) {
            ([leaf], Some(place)) if count == 1 => *place = *leaf,
            _ => self.leaves.replace(from, count, new),
        }
    }
}

impl Default for TreeEvent {
    fn default() -> Self {
        Self::new()
    }
}

/// Always known.
impl Causality for TreeEvent {
    fn relate(&self, other: &Self) -> Option<Relation> {
        Some(self.relation(other))
    }
}

/// Normalises a list of leaves: joins sibling leaves of the same height.
struct Normal {
    leaves: SmallVec<Leaf, 8>,
    end: u128,
}

impl Normal {
    fn new() -> Self {
        Self {
            leaves: SmallVec::new(),
            end: 0,
        }
    }

    fn push(&mut self, mut leaf: Leaf) {
        let mut start = self.end;
        self.end += leaf.width();
        while let Some(last) = self.leaves.as_slice().last()
            && last.is_twin_of(leaf, start)
        {
            start -= leaf.width();
            leaf = leaf.parent();
            self.leaves.pop();
        }
        self.leaves.push(leaf);
    }

    fn finish(self) -> TreeEvent {
        debug_assert_eq!(self.end, WHOLE, "the leaves do not tile the interval");
        TreeEvent {
            leaves: self.leaves,
        }
    }
}

/// The parts on which two functions are constant, with the depth of each part and both heights.
pub(super) struct Overlaps<'a> {
    left: core::slice::Iter<'a, Leaf>,
    right: core::slice::Iter<'a, Leaf>,
    current: Option<(Leaf, Leaf)>,
    left_end: u128,
    right_end: u128,
}

/// A part of the interval on which two functions are constant.
pub(super) struct Overlap {
    pub(super) depth: u32,
    /// The height of the first function.
    pub(super) left: u64,
    /// The height of the second function.
    pub(super) right: u64,
}

impl<'a> Overlaps<'a> {
    fn new(left: &'a [Leaf], right: &'a [Leaf]) -> Self {
        let mut left = left.iter();
        let mut right = right.iter();
        let current = left.next().copied().zip(right.next().copied());
        let (left_end, right_end) = match current {
            Some((x, y)) => (x.width(), y.width()),
            None => (0, 0),
        };
        Self {
            left,
            right,
            current,
            left_end,
            right_end,
        }
    }
}

impl Iterator for Overlaps<'_> {
    type Item = Overlap;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let (x, y) = self.current?;
        let mut next_x = Some(x);
        let mut next_y = Some(y);
        let left_end = self.left_end;
        let right_end = self.right_end;
        if left_end <= right_end {
            next_x = self.left.next().copied();
            self.left_end += next_x.map_or(0, Leaf::width);
        }
        if right_end <= left_end {
            next_y = self.right.next().copied();
            self.right_end += next_y.map_or(0, Leaf::width);
        }
        self.current = next_x.zip(next_y);
        Some(Overlap {
            depth: x.depth().max(y.depth()),
            left: x.height(),
            right: y.height(),
        })
    }
}

/// The notation of the paper: a number for a leaf, and `(n, l, r)` for two halves that are raised
/// by `n`.
impl fmt::Display for TreeEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_half(f, self.leaves(), 0, 0)
    }
}

impl fmt::Debug for TreeEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TreeEvent({self})")
    }
}

/// Recursive, at most [`MAX_DEPTH`] levels deep.
fn write_half(f: &mut fmt::Formatter<'_>, leaves: &[Leaf], depth: u32, raised: u64) -> fmt::Result {
    let least = leaves.iter().map(|leaf| leaf.height()).min().unwrap_or(0);
    let base = least.saturating_sub(raised);
    if leaves.len() <= 1 || depth >= MAX_DEPTH {
        return write!(f, "{base}");
    }
    let mut covered = 0;
    let is_left = |leaf: &&Leaf| {
        covered += leaf.width();
        covered <= width(depth + 1)
    };
    let middle = leaves.iter().take_while(is_left).count();
    let (left, right) = leaves.split_at(middle);
    write!(f, "({base},")?;
    write_half(f, left, depth + 1, least)?;
    f.write_str(",")?;
    write_half(f, right, depth + 1, least)?;
    f.write_str(")")
}
