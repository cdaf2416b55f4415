//! Ranges of numbers that have not arrived.

use core::fmt;
use core::ops::RangeInclusive;

use super::ring::View;

/// Ascending ranges of numbers that have not arrived. Returned by
/// [`SequenceWindow::missing`](crate::SequenceWindow::missing) and
/// [`SequenceWindow::losing`](crate::SequenceWindow::losing).
///
/// ```
/// use quorate_idempotency::{Observed, SequenceWindow};
///
/// let mut window = SequenceWindow::<1>::new();
/// let observed = window.observe(0);
/// assert!(matches!(observed, Observed::New { .. }));
/// let mut lost = window.losing(u64::MAX);
/// assert_eq!(lost.next(), Some(1..=u64::MAX - 64));
/// assert_eq!(lost.next(), None);
/// ```
#[derive(Clone)]
pub struct UnseenRanges<'a> {
    view: View<'a>,
    /// The numbers that are still to be checked.
    left: Option<RangeInclusive<u64>>,
}

impl<'a> UnseenRanges<'a> {
    /// Checks the numbers from `first` to `last`. The window must cover `first`.
    pub(super) fn new(view: View<'a>, first: u64, last: Option<u64>) -> Self {
        let left = last.filter(|last| first <= *last).map(|last| first..=last);
        Self { view, left }
    }

    fn has_arrived(&self, number: u64) -> bool {
        number <= self.view.top && self.view.has_arrived(number)
    }
}

impl Iterator for UnseenRanges<'_> {
    type Item = RangeInclusive<u64>;

    fn next(&mut self) -> Option<RangeInclusive<u64>> {
        let (first, last) = self.left.take()?.into_inner();
        let covered = last.min(self.view.top);
        let start = match (first..=covered).find(|number| !self.has_arrived(*number)) {
            Some(start) => start,
            None if covered < last => first.max(covered + 1),
            None => return None,
        };
        let end = (start..=covered).find(|number| self.has_arrived(*number));
        match end {
            Some(end) => {
                self.left = (end < last).then(|| end + 1..=last);
                Some(start..=end - 1)
            }
            None => Some(start..=last),
        }
    }
}

impl core::iter::FusedIterator for UnseenRanges<'_> {}

impl fmt::Debug for UnseenRanges<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.clone()).finish()
    }
}
