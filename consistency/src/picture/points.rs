//! Places each operation of a linearization on the axis.

use alloc::vec::Vec;

use super::axis::{Axis, Place};
use super::bars::Bar;

/// Returns the point at which the operation of each bar takes effect, or `None` if the verdict does
/// not order it.
///
/// Each point is within its bar, and the points follow the order of the verdict. They are as early
/// as possible. Points between the same two events are spread evenly.
pub(super) fn points(bars: &[Bar], axis: &Axis) -> Vec<Option<Place>> {
    let mut ordered: Vec<_> = bars
        .iter()
        .enumerate()
        .filter_map(|(at, bar)| Some((bar.place?, at, bar)))
        .collect();
    ordered.sort_unstable_by_key(|(place, at, _)| (*place, *at));
    // Forwards: the earliest event after which each operation can take effect.
    let mut earliest = 0;
    let mut events = Vec::with_capacity(ordered.len());
    for (_, at, bar) in &ordered {
        earliest = earliest.max(axis.event(bar.call));
        events.push((*at, earliest, bar));
    }
    // Backwards: if this or a later operation returns at that event, the point is at the event, not
    // after it.
    let mut latest = usize::MAX;
    let mut moments: Vec<(usize, usize, bool)> = Vec::with_capacity(events.len());
    for (at, event, bar) in events.into_iter().rev() {
        if !bar.may_be_late() {
            latest = latest.min(axis.event(bar.ret));
        }
        moments.push((at, event, latest > event));
    }
    moments.reverse();

    let mut points: Vec<Option<Place>> = bars.iter().map(|_| None).collect();
    for same in moments.chunk_by(|a, b| (a.1, a.2) == (b.1, b.2)) {
        let spread = usize::from(Place::WHOLE) / (same.len() + 1);
        for (number, &(at, event, is_after)) in same.iter().enumerate() {
            let part = if is_after { spread * (number + 1) } else { 0 };
            if let Some(point) = points.get_mut(at) {
                *point = Some(Place {
                    event,
                    part: u16::try_from(part).unwrap_or(0),
                });
            }
        }
    }
    points
}
