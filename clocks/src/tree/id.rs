//! The parts of the interval that a stamp owns.

use core::fmt;

use super::step::Part;
use crate::small::SmallVec;

/// The parts that a stamp owns, at least one. They are disjoint, in order, and never two halves of
/// the same part, so each id has one representation.
#[derive(Clone, Eq, Hash, PartialEq)]
pub(super) struct Id {
    parts: SmallVec<Part, 4>,
}

impl Id {
    pub(super) fn whole() -> Self {
        Self::of(Part::WHOLE)
    }

    fn of(part: Part) -> Self {
        Self {
            parts: SmallVec::from_slice(&[part]),
        }
    }

    /// Creates an id from parts in order. Returns `None` if there are none or they overlap.
    pub(super) fn from_parts(parts: impl Iterator<Item = Part>) -> Option<Self> {
        let mut id = Self {
            parts: SmallVec::new(),
        };
        for part in parts {
            id.append(part)?;
        }
        (!id.parts().is_empty()).then_some(id)
    }

    pub(super) fn parts(&self) -> &[Part] {
        self.parts.as_slice()
    }

    /// Whether the id owns anything between two positions.
    pub(super) fn owns_some_of(&self, start: u128, end: u128) -> bool {
        let parts = self.parts();
        let first = parts.partition_point(|part| part.end() <= start);
        parts.get(first).is_some_and(|part| part.start() < end)
    }

    pub(super) fn depth(&self) -> u32 {
        let depths = self.parts().iter().map(|part| part.depth());
        depths.max().unwrap_or(0)
    }

    /// `split` of the paper (section 5.3.2): several parts are divided where the id's tree first
    /// branches, and a single part is halved. Returns `None` if that part is the smallest possible.
    pub(super) fn split(&self) -> Option<(Self, Self)> {
        let first = self.parts().first()?;
        let last = self.parts().last()?;
        // The highest bit in which the starts differ is the depth at which the paths to the parts
        // separate.
        let differ = first.start() ^ last.start();
        if differ == 0 {
            let (left, right) = first.halves()?;
            return Some((Self::of(left), Self::of(right)));
        }
        let branch = 1 << differ.ilog2();
        let goes_left = |part: &Part| part.start() & branch == 0;
        let (left, right) = self
            .parts()
            .split_at(self.parts().partition_point(goes_left));
        let of = |parts| Self {
            parts: SmallVec::from_slice(parts),
        };
        Some((of(left), of(right)))
    }

    /// `sum` of the paper (section 5.3.3). Returns `None` if the ids overlap.
    pub(super) fn sum(&self, other: &Self) -> Option<Self> {
        let mut left = self.parts();
        let mut right = other.parts();
        if let ([l], [r]) = (left, right)
            && (l.is_left_of(*r) || r.is_left_of(*l))
        {
            return Some(Self::of(l.parent()));
        }
        let mut sum = Self {
            parts: SmallVec::new(),
        };
        loop {
            let next = match (left.split_first(), right.split_first()) {
                (Some((l, rest)), Some((r, _))) if l.start() < r.start() => {
                    left = rest;
                    l
                }
                (_, Some((r, rest))) => {
                    right = rest;
                    r
                }
                (Some((l, rest)), None) => {
                    left = rest;
                    l
                }
                (None, None) => return Some(sum),
            };
            sum.append(*next)?;
        }
    }

    /// Adds a part that begins after all others. Returns `None` if it overlaps the last one.
    fn append(&mut self, mut part: Part) -> Option<()> {
        while let Some(last) = self.parts().last() {
            if last.end() > part.start() {
                return None;
            }
            if !last.is_left_of(part) {
                break;
            }
            self.parts.pop();
            part = part.parent();
        }
        self.parts.push(part);
        Some(())
    }
}

/// The notation of the paper: `1` for everything, `0` for nothing, and `(l, r)` for two halves.
impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_half(f, self.parts(), Part::WHOLE)
    }
}

/// Recursive, at most [`MAX_DEPTH`](super::step::MAX_DEPTH) levels deep.
fn write_half(f: &mut fmt::Formatter<'_>, owned: &[Part], of: Part) -> fmt::Result {
    match (owned, of.halves()) {
        ([], _) => f.write_str("0"),
        ([all], _) if *all == of => f.write_str("1"),
        (_, None) => Ok(()),
        (_, Some((left, right))) => {
            let middle = right.start();
            let (before, after) = owned.split_at(owned.partition_point(|p| p.start() < middle));
            f.write_str("(")?;
            write_half(f, before, left)?;
            f.write_str(",")?;
            write_half(f, after, right)?;
            f.write_str(")")
        }
    }
}
