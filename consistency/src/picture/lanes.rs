//! Assigns a row to each bar. Each process has a lane, with as many rows as it has concurrent
//! operations.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::axis::{Axis, Place};
use super::bars::{Bar, End};

/// The position of a bar. `from` and `room` are events.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Spot {
    pub(super) row: usize,
    pub(super) from: usize,
    /// Where the bar ends.
    pub(super) to: Place,
    /// Where the next bar of the row or the end of the drawing limits the label.
    pub(super) room: usize,
}

/// The rows of one process.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Lane {
    pub(super) process: u64,
    pub(super) first_row: usize,
    pub(super) rows: usize,
}

/// Expects the bars ordered by call. Returns a spot for each, and the lanes ordered by process.
pub(super) fn lanes(bars: &[Bar], points: &[Option<Place>], axis: &Axis) -> (Vec<Spot>, Vec<Lane>) {
    let end = axis.len();
    let mut processes: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
    for (at, bar) in bars.iter().enumerate() {
        processes.entry(bar.process).or_default().push(at);
    }
    let mut spots: Vec<Spot> = bars
        .iter()
        .map(|bar| Spot {
            row: 0,
            from: axis.event(bar.call),
            to: Place::at(axis.event(bar.ret)),
            room: end,
        })
        .collect();
    let mut lanes = Vec::with_capacity(processes.len());
    let mut first_row = 0;
    for (process, own) in processes {
        // For each row, its last bar and where it becomes free.
        let mut rows: Vec<(usize, Place)> = Vec::new();
        for (number, &at) in own.iter().enumerate() {
            let (Some(bar), Some(mut spot)) = (bars.get(at), spots.get(at).copied()) else {
                continue;
            };
            let point = points.get(at).copied().flatten();
            if bar.end == End::Open {
                // The outcome is unknown. Draw the bar up to the next operation of its process.
                let next = own.iter().skip(number + 1).filter_map(|at| spots.get(*at));
                let next = next.map(|next| next.from).find(|from| *from > spot.from);
                spot.to = Place::at(next.unwrap_or(end));
            }
            // Keep the row free until the operation takes effect, which can be after the bar ends.
            let until = point.map_or(spot.to, |point| spot.to.max(point));
            if bar.end == End::Open {
                spot.to = until;
            }
            // Two bars with the same start need two rows, even if the first has no duration.
            let is_free = |(last, free): &(usize, Place)| {
                let begun = spots.get(*last).map_or(0, |last| last.from);
                *free <= Place::at(spot.from) && begun < spot.from
            };
            match rows.iter().position(is_free) {
                Some(row) => {
                    spot.row = first_row + row;
                    if let Some(last) = rows.get_mut(row) {
                        if let Some(before) = spots.get_mut(last.0) {
                            before.room = spot.from;
                        }
                        *last = (at, until);
                    }
                }
                None => {
                    spot.row = first_row + rows.len();
                    rows.push((at, until));
                }
            }
            if let Some(own) = spots.get_mut(at) {
                *own = spot;
            }
        }
        lanes.push(Lane {
            process,
            first_row,
            rows: rows.len(),
        });
        first_row += rows.len();
    }
    (spots, lanes)
}
