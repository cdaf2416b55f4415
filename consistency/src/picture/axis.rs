//! Maps times to positions on the page. Long idle times are cut out, and short operations are
//! stretched to hold their labels.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use super::Times;
use super::bars::{Bars, End, MAX_COLUMNS};
use super::text::COLUMN;

/// Tenths of a pixel.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Px(pub(super) u64);

impl fmt::Display for Px {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 % 10 {
            0 => write!(f, "{}", self.0 / 10),
            tenth => write!(f, "{}.{tenth}", self.0 / 10),
        }
    }
}

// All widths are in tenths of a pixel.

/// The space before the first call.
const PAD: u64 = 240;
/// The space after the last event, for operations without an end.
const AFTER: u64 = 400;
/// The width of a cut.
const CUT: u64 = 640;
/// The mean distance between events. It grows to `MAX_MEAN` if there are few of them.
const MEAN: u64 = 300;
const MAX_MEAN: u64 = 1_500;
/// The minimum distance between events, so that short operations are visible and do not overlap the
/// next.
const MIN_DISTANCE: u64 = 40;
/// Short histories are stretched to this width.
const WIDTH: u64 = 8_500;
/// The widest drawing that a window of 1,400 pixels shows beside the names of the processes.
const VIEW: u64 = 12_300;
const MIN_TICK_DISTANCE: u64 = 1_100;

/// A place on the axis: an event, and the way to the next one in units of 1/10,000.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Place {
    pub(super) event: usize,
    pub(super) part: u16,
}

impl Place {
    pub(super) const WHOLE: u16 = 10_000;

    pub(super) const fn at(event: usize) -> Self {
        Self { event, part: 0 }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.part {
            0 => write!(f, "{}", self.event),
            part => write!(f, "{}.{part:04}", self.event),
        }
    }
}

/// Idle time that is cut out, between event `after` and the next.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Cut {
    pub(super) after: usize,
    pub(super) length: u64,
    /// The number of operations that begin in it and are not drawn.
    pub(super) left_out: usize,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Tick {
    pub(super) place: Place,
    pub(super) time: String,
}

/// The distinct times of all calls and returns that are drawn, and their positions.
#[derive(Clone, Debug)]
pub(super) struct Axis {
    events: Vec<u64>,
    /// The position of each event, and then the end of the drawing.
    xs: Vec<u64>,
    pub(super) cuts: Vec<Cut>,
    scale: Scale,
    /// Whether the axis shows only the order of the events, without a scale.
    is_proof: bool,
}

/// A width, and the time that it stands for.
#[derive(Clone, Copy, Debug)]
struct Scale {
    width: u64,
    mean: u64,
}

impl Axis {
    pub(super) fn new(bars: &Bars) -> Self {
        let mut axes = (1..=MAX_COLUMNS)
            .rev()
            .map(|it| Self::with_labels(bars, it));
        let fitting = axes.find(|axis| !bars.is_proof || axis.xs.last() <= Some(&VIEW));
        fitting.unwrap_or_else(|| Self::with_labels(bars, 0))
    }

    /// An axis with room for labels of this many columns.
    fn with_labels(bars: &Bars, columns: u64) -> Self {
        let mut events: Vec<u64> = bars.bars.iter().flat_map(|b| [b.call, b.ret]).collect();
        events.sort_unstable();
        events.dedup();
        let gaps = gaps(&events, bars);
        let Typical {
            mean,
            longest,
            longest_idle,
        } = typical(&gaps);
        let is_cut = |gap: &Gap| gap.length > if gap.is_busy { longest } else { longest_idle };
        let shown = gaps.iter().filter(|gap| !is_cut(gap));
        let shown: u128 = shown.map(|gap| u128::from(gap.length)).sum();
        let wanted = u128::from(WIDTH) * u128::from(mean) / shown.max(1);
        let width = u64::try_from(wanted).map_or(MAX_MEAN, |w| w.clamp(MEAN, MAX_MEAN));

        let mut axis = Self {
            xs: Vec::with_capacity(events.len() + 1),
            cuts: Vec::new(),
            scale: Scale { width, mean },
            is_proof: bars.is_proof,
            events,
        };
        // For each event and for the end of the drawing, the bars that end there.
        let mut ending = alloc::vec![Vec::new(); axis.len() + 1];
        for bar in &bars.bars {
            let end = (bar.ret > bar.call).then(|| axis.event(bar.ret));
            ending[end.unwrap_or_else(|| axis.len())]
                .push((axis.event(bar.call), bar.width(columns)));
        }
        let stretched = |xs: &[u64], x| {
            let ends = ending[xs.len()].iter().map(|&(at, width)| xs[at] + width);
            ends.fold(x, u64::max)
        };
        let mut x = PAD;
        for (at, &time) in axis.events.iter().enumerate() {
            match at
                .checked_sub(1)
                .and_then(|gap| Some((gap, gaps.get(gap)?)))
            {
                None => {}
                Some(_) if bars.is_proof => x += 2 * MIN_DISTANCE,
                Some((after, gap)) if is_cut(gap) => {
                    x += CUT;
                    let first = time - gap.length;
                    let until = |t| bars.left_out.partition_point(|call| *call <= t);
                    axis.cuts.push(Cut {
                        after,
                        length: gap.length,
                        left_out: until(time).saturating_sub(until(first)),
                    });
                }
                Some((_, gap)) => x += scaled(gap.length, axis.scale).max(MIN_DISTANCE),
            }
            x = stretched(&axis.xs, x);
            axis.xs.push(x);
        }
        axis.xs.push(stretched(&axis.xs, x + AFTER));
        axis
    }

    /// The number of events. As a place, it is the end of the drawing.
    pub(super) fn len(&self) -> usize {
        self.events.len()
    }

    /// The first event at or after this time.
    pub(super) fn event(&self, time: u64) -> usize {
        self.events.partition_point(|event| *event < time)
    }

    /// The times of the first and the last event.
    pub(super) fn span(&self) -> (u64, u64) {
        let time = |event: Option<&u64>| event.copied().unwrap_or(0);
        (time(self.events.first()), time(self.events.last()))
    }

    /// The place of a time within the [span](Self::span).
    pub(super) fn place(&self, time: u64) -> Place {
        let event = (self.events.partition_point(|event| *event <= time)).saturating_sub(1);
        let Some(&[from, to]) = self.events.get(event..event + 2) else {
            return Place::at(event);
        };
        let passed = u128::from(time.saturating_sub(from)) * u128::from(Place::WHOLE);
        let part = u16::try_from(passed / u128::from(to - from)).unwrap_or(0);
        Place { event, part }
    }

    /// The position of a place.
    pub(super) fn x(&self, place: Place) -> Px {
        let end = self.xs.last().copied().unwrap_or(PAD);
        let from = self.xs.get(place.event).copied().unwrap_or(end);
        let to = self.xs.get(place.event + 1).copied().unwrap_or(from);
        Px(from + (to - from) * u64::from(place.part) / u64::from(Place::WHOLE))
    }

    /// The positions of all events.
    pub(super) fn xs(&self) -> &[u64] {
        &self.xs
    }

    /// The times to write on the axis: the first one after each cut, and round ones.
    pub(super) fn ticks(&self, unit: Times) -> Vec<Tick> {
        let Scale { width, mean } = self.scale;
        let apart = u128::from(MIN_TICK_DISTANCE) * u128::from(mean) / u128::from(width.max(1));
        let apart = if self.is_proof { apart / 100 } else { apart };
        let step = round(u64::try_from(apart).unwrap_or(u64::MAX));
        let latest = self.span().1;
        // The times of a wall clock are long. The first one is moved into view.
        let label = written(latest, latest, step, unit).chars().count() as u64 * COLUMN;
        let distance = MIN_TICK_DISTANCE.max(label * 3 / 2);
        let mut ticks: Vec<Tick> = Vec::new();
        let mut last_x = None;
        let mut push = |place: Place, time: u64| {
            let x = self.x(place).0;
            if last_x.is_none_or(|last| x >= last + distance) {
                last_x = Some(x);
                let time = written(time, latest, step, unit);
                ticks.push(Tick { place, time });
            }
        };
        let mut is_first = true;
        for (at, &time) in self.events.iter().enumerate() {
            if is_first {
                push(Place::at(at), time);
                is_first = false;
            }
            let Some(&next) = self.events.get(at + 1) else {
                continue;
            };
            if self.is_proof || self.cuts.iter().any(|cut| cut.after == at) {
                is_first = true;
                continue;
            }
            let mut round = time.div_ceil(step).saturating_mul(step);
            while round < next {
                push(self.place(round), round);
                round = round.saturating_add(step);
            }
        }
        ticks
    }
}

/// The time between an event and the next.
struct Gap {
    length: u64,
    /// Whether an operation with a known end runs in it.
    is_busy: bool,
}

fn gaps(events: &[u64], bars: &Bars) -> Vec<Gap> {
    let at = |time: u64| events.partition_point(|event| *event < time);
    let mut change: Vec<i64> = events.iter().map(|_| 0).collect();
    for bar in bars.bars.iter().filter(|bar| bar.end != End::Open) {
        for (time, by) in [(bar.call, 1), (bar.ret, -1)] {
            if let Some(change) = change.get_mut(at(time)) {
                *change += by;
            }
        }
    }
    let mut going = 0;
    let pairs = events.iter().zip(events.iter().skip(1)).zip(change);
    pairs
        .map(|((from, to), change)| {
            going += change;
            Gap {
                length: to - from,
                is_busy: going > 0,
            }
        })
        .collect()
}

/// The typical lengths of gaps.
struct Typical {
    mean: u64,
    /// The longest busy gap that is drawn in full.
    longest: u64,
    /// The longest idle gap that is drawn in full.
    longest_idle: u64,
}

fn typical(gaps: &[Gap]) -> Typical {
    let any_busy = gaps.iter().any(|gap| gap.is_busy);
    let counted = gaps.iter().filter(|gap| gap.is_busy || !any_busy);
    let mut lengths: Vec<u64> = counted.map(|gap| gap.length).collect();
    lengths.sort_unstable();
    let mut sum: u128 = lengths.iter().map(|length| u128::from(*length)).sum();
    while let Some(&longest) = lengths.last() {
        let mean = (sum / lengths.len() as u128).max(1);
        if u128::from(longest) <= mean.saturating_mul(8) {
            let mean = u64::try_from(mean).unwrap_or(u64::MAX);
            return Typical {
                mean,
                longest,
                longest_idle: mean.saturating_mul(4),
            };
        }
        sum -= u128::from(longest);
        lengths.pop();
    }
    Typical {
        mean: 1,
        longest: 1,
        longest_idle: 1,
    }
}

fn scaled(time: u64, Scale { width, mean }: Scale) -> u64 {
    let scaled = u128::from(time) * u128::from(width) / u128::from(mean.max(1));
    u64::try_from(scaled).unwrap_or(u64::MAX)
}

/// Rounds up to 1, 2, 5, 10, 20, 50 and so on.
fn round(time: u64) -> u64 {
    let mut power = 1_u64;
    loop {
        for times in [1, 2, 5] {
            match power.checked_mul(times) {
                Some(round) if round < time => {}
                Some(round) => return round,
                None => return power,
            }
        }
        match power.checked_mul(10) {
            Some(next) => power = next,
            None => return power,
        }
    }
}

/// Formats a time for an axis that goes up to `latest` in steps of `step`.
fn written(time: u64, latest: u64, step: u64, unit: Times) -> String {
    if unit == Times::Events {
        return format!("{time}");
    }
    let (size, name) = unit_of(latest);
    let mut decimals = 0;
    let mut smallest = size;
    while smallest > step && smallest >= 10 {
        smallest /= 10;
        decimals += 1;
    }
    let fraction = time % size / smallest;
    match decimals {
        0 => format!("{} {name}", time / size),
        _ => format!("{}.{fraction:0decimals$} {name}", time / size),
    }
}

const fn unit_of(time: u64) -> (u64, &'static str) {
    match time {
        1_000_000_000.. => (1_000_000_000, "s"),
        1_000_000.. => (1_000_000, "ms"),
        1_000.. => (1_000, "µs"),
        _ => (1, "ns"),
    }
}

/// Formats a time exactly.
pub(super) fn exact(time: u64, unit: Times) -> String {
    if unit == Times::Events {
        return format!("event {time}");
    }
    let trailing_zeros = (1..=9).take_while(|it| time.is_multiple_of(10_u64.pow(*it)));
    written(time, time, 10_u64.pow(trailing_zeros.count() as u32), unit)
}

/// Formats a duration with up to three decimals.
pub(super) fn length(time: u64, unit: Times) -> String {
    if unit == Times::Events {
        return match time {
            1 => "1 event".into(),
            _ => format!("{time} events"),
        };
    }
    let (size, name) = unit_of(time);
    match (size, time % size * 1_000 / size) {
        (1, _) | (_, 0) => format!("{} {name}", time / size),
        (_, fraction) => {
            let text = format!("{}.{fraction:03}", time / size);
            format!("{} {name}", text.trim_end_matches('0'))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_as_many_decimals_as_the_axis_needs() {
        let at = |time, latest, step| written(time, latest, step, Times::Nanoseconds);
        assert_eq!(at(12_345_678_901, 20_000_000_000, 1_000_000), "12.345 s");
        assert_eq!(at(12_000_000_000, 20_000_000_000, 5_000_000_000), "12 s");
        assert_eq!(at(1_500, 2_000, 500), "1.5 µs");
        assert_eq!(at(7, 900, 10), "7 ns");
        assert_eq!(length(1_500_000, Times::Nanoseconds), "1.5 ms");
        assert_eq!(length(2_000, Times::Nanoseconds), "2 µs");
        assert_eq!(length(3, Times::Events), "3 events");
        assert_eq!(
            [round(1), round(3), round(51), round(200)],
            [1, 5, 100, 200]
        );
        assert!(round(u64::MAX) > u64::MAX / 100);
    }
}
