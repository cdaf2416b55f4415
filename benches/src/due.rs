//! The set of members that have work to do.

/// Members that have work to do, at most 64. Iterating removes and returns the member with the
/// lowest number.
///
/// ```
/// use quorate_benches::Due;
///
/// let mut due = Due::default();
/// due.add(4);
/// due.add(1);
/// assert!(due.eq([1, 4]));
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Due(u64);

#[allow(missing_docs)]
impl Due {
    /// Returns the members `0..count`.
    pub fn first(count: u64) -> Self {
        let mut due = Self::default();
        (0..count as usize).for_each(|at| due.add(at));
        due
    }

    #[inline]
    pub const fn add(&mut self, member: usize) {
        self.0 |= 1 << member;
    }

    #[inline]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl Iterator for Due {
    type Item = usize;

    #[inline]
    fn next(&mut self) -> Option<usize> {
        let first = self.0.trailing_zeros() as usize;
        self.0 &= self.0.wrapping_sub(1);
        (first < 64).then_some(first)
    }
}
