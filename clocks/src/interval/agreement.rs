//! Combines the time intervals of several sources, some of which may be wrong.

use super::TimeInterval;

/// # Combining several sources
impl TimeInterval {
    /// The smallest interval that is sure to contain the true time if at most `faulty` of the
    /// intervals are wrong.
    ///
    /// The true time lies in all correct intervals, so in at least `intervals.len() - faulty`. The
    /// result spans all points that lie in that many: the function M of Marzullo ("Tolerating
    /// Failures of Continuous-Valued Sensors", ACM TOCS 8(4), 1990), on which the selection of NTP
    /// is based (RFC 5905, §11.2.1).
    ///
    /// If fewer than a third may be faulty, the result is at most as wide as the widest correct
    /// interval. If fewer than half, it is at most as wide as the two widest correct ones together.
    /// Otherwise there is no limit.
    ///
    /// Returns `None` if no point lies in enough intervals, which means that more than `faulty` are
    /// wrong, or if there are at most `faulty` intervals.
    ///
    /// Takes quadratic time, so limit the number of intervals if others choose it.
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::{TimeInterval, WallTime};
    ///
    /// let about = |millis, error| {
    ///     TimeInterval::around(WallTime::from_millis(millis), Duration::from_millis(error))
    /// };
    /// // Three clocks agree, and the result is narrower than each of them.
    /// let right = [about(100, 10), about(105, 10), about(98, 8)];
    /// let agreed = TimeInterval::agreement(&right, 0).expect("they overlap");
    /// assert_eq!(agreed, TimeInterval::new(
    ///     WallTime::from_millis(95),
    ///     WallTime::from_millis(106),
    /// )?);
    /// // One of three is an hour off, and is outvoted.
    /// let wrong = [right[0], about(3_600_100, 1), right[1]];
    /// assert!(TimeInterval::agreement(&wrong, 0).is_none());
    /// assert!(TimeInterval::agreement(&wrong, 1).expect("two agree").contains(WallTime::from_millis(100)));
    /// # Ok::<(), quorate_clocks::InvertedInterval>(())
    /// ```
    #[must_use]
    pub fn agreement(intervals: &[Self], faulty: usize) -> Option<Self> {
        let enough = intervals
            .len()
            .checked_sub(faulty)
            .filter(|enough| *enough > 0)?;
        let agreed = |date| intervals.iter().filter(|of| of.contains(date)).count() >= enough;
        // The number of intervals that contain a point only changes where an interval begins or
        // ends.
        let begins = intervals.iter().map(|interval| interval.earliest());
        let ends = intervals.iter().map(|interval| interval.latest());
        let earliest = begins.filter(|date| agreed(*date)).min()?;
        let latest = ends.filter(|date| agreed(*date)).max()?;
        Self::new(earliest, latest).ok()
    }
}
