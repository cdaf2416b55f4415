//! Draws the availability, latency and staleness of each level over the whole run.

use std::fmt::Write as _;

use super::sheet::{MARGIN, Sheet, WIDTH};
use crate::tools::demo::report::Report;
use crate::tools::demo::tally::Row;
use crate::tools::demo::timeline::{Request, Share, Timeline};

const ROWS: [Row; 6] = [
    Row::Linearizable,
    Row::Lease,
    Row::Session,
    Row::Bounded,
    Row::Eventual,
    Row::Write,
];
const ROW: f64 = 46.0;
/// The height of a curve within its row.
const PLOT: f64 = 36.0;
/// The positions of the plots of a row.
const ANSWERED: f64 = 130.0;
const LATENCY: f64 = 412.0;
const STALENESS: f64 = 694.0;
const PLOT_WIDTH: f64 = WIDTH - MARGIN - STALENESS;
/// The number of intervals into which a run is divided.
const STEPS: usize = 80;
/// The shortest and longest latency on the axis, as powers of ten of a millisecond.
const DECADES: (f64, f64) = (-1.0, 3.0);

/// Returns the position below the drawing.
pub(super) fn draw(sheet: &mut Sheet, top: f64, report: &Report, timeline: &Timeline) -> f64 {
    let run = Run::new(report, timeline);
    sheet.text(MARGIN, top + 14.0, "heading", "The whole run");
    for (x, class, name) in [
        (LATENCY - 70.0, "others", "by the other nodes"),
        (LATENCY + 110.0, "slowest", "their slowest 1 %"),
        (LATENCY + 270.0, "victim", "by the node under attack"),
    ] {
        let y = top + 10.0;
        sheet.path(&format!("M{x} {y}h28"), &format!("curve {class}"));
        sheet.text(x + 36.0, y + 4.0, "small", name);
    }
    let mut y = top + 38.0;
    for (attack, name) in report.attacks.iter().zip('A'..) {
        sheet.text(MARGIN, y, "small mark", name);
        sheet.text(MARGIN + 18.0, y, "small", attack);
        y += 19.0;
    }
    y += 14.0;
    let oldest = format!("oldest answer (0 to {:.1} s)", run.oldest / 1e9);
    for (x, title) in [
        (ANSWERED, "answered (0 to 100 %)"),
        (LATENCY, "latency (0.1 ms to 1 s, logarithmic)"),
        (STALENESS, &oldest),
    ] {
        sheet.text(x, y, "small soft", title);
    }
    y += 10.0;
    let bottom = y + 14.0 + ROW * ROWS.len() as f64;
    for x in [ANSWERED, LATENCY, STALENESS] {
        for (attack, name) in report.attacks.iter().zip('A'..) {
            let from = run.x(attack.span.call);
            let to = run.x(attack.span.ret);
            sheet.rectangle(x + from, y, to - from, bottom - y, "attack");
            sheet.text(x + (from + to) / 2.0, y + 12.0, "small mark middle", name);
        }
    }
    y += 14.0;
    for row in ROWS {
        let base = y + (ROW + PLOT) / 2.0;
        sheet.text(MARGIN, base - PLOT / 2.0 + 5.0, "level", row.name());
        for x in [ANSWERED, LATENCY, STALENESS] {
            sheet.path(&format!("M{x} {base}h{PLOT_WIDTH}"), "axis");
        }
        let share = |at_victim| {
            let wanted = move |one: &&Request| one.row == row && one.at_victim == at_victim;
            move |step: &[Request]| Share::of(step.iter().filter(wanted)).fraction()
        };
        sheet.path(&run.curve(ANSWERED, base, share(false)), "curve others");
        sheet.path(&run.curve(ANSWERED, base, share(true)), "curve victim");
        let latency = |quantile| move |step: &[Request]| latency(step, row, quantile);
        sheet.path(&run.curve(LATENCY, base, latency(0.5)), "curve others");
        sheet.path(&run.curve(LATENCY, base, latency(0.99)), "curve slowest");
        if row != Row::Write {
            sheet.path(&run.staleness(STALENESS, base, row), "curve old");
        }
        y += ROW;
    }
    bottom + 20.0
}

/// A run, divided into steps of equal length.
struct Run<'a> {
    nanos: f64,
    steps: Vec<Vec<Request>>,
    timeline: &'a Timeline,
    oldest: f64,
}

impl<'a> Run<'a> {
    fn new(report: &Report, timeline: &'a Timeline) -> Self {
        let mut run = Self {
            nanos: (report.seconds * 1e9).max(1.0),
            steps: vec![Vec::new(); STEPS],
            timeline,
            oldest: 0.0,
        };
        for request in &timeline.requests {
            let step = run.step(request.span.ret);
            run.steps[step].push(*request);
        }
        let stale = timeline.stale_reads.iter();
        let stale = stale.map(|read| read.staleness_nanos);
        run.oldest = stale.max().unwrap_or_default().max(1_000_000_000) as f64;
        run
    }

    fn step(&self, nanos: u64) -> usize {
        ((nanos as f64 / self.nanos * STEPS as f64) as usize).min(STEPS - 1)
    }

    /// The distance of a time from the left end of a plot.
    fn x(&self, nanos: u64) -> f64 {
        (nanos as f64 / self.nanos).min(1.0) * PLOT_WIDTH
    }

    /// A line through the values of all steps, which are between 0 and 1. It has gaps where there
    /// is no value.
    fn curve(&self, x: f64, base: f64, value: impl Fn(&[Request]) -> Option<f64>) -> String {
        line(x, base, self.steps.iter().map(|step| value(step)))
    }

    fn staleness(&self, x: f64, base: f64, row: Row) -> String {
        let mut oldest = [0_u64; STEPS];
        for read in self.timeline.stale_reads.iter().filter(|r| r.row == row) {
            let step = &mut oldest[self.step(read.span.call)];
            *step = read.staleness_nanos.max(*step);
        }
        let values = oldest.iter().map(|nanos| Some(*nanos as f64 / self.oldest));
        line(x, base, values)
    }
}

fn line(x: f64, base: f64, values: impl Iterator<Item = Option<f64>>) -> String {
    let mut path = String::new();
    let mut is_open = false;
    for (step, value) in values.enumerate() {
        let Some(value) = value else {
            is_open = false;
            continue;
        };
        let left = x + PLOT_WIDTH * step as f64 / STEPS as f64;
        let right = left + PLOT_WIDTH / STEPS as f64;
        let y = base - PLOT * value.clamp(0.0, 1.0);
        let command = if is_open { 'L' } else { 'M' };
        // Writing to a string cannot fail.
        let _ = write!(path, "{command}{left:.1} {y:.1}H{right:.1}");
        is_open = true;
    }
    path
}

/// A quantile of the latencies at the nodes that were not under attack, on a logarithmic scale from
/// 0 to 1.
fn latency(step: &[Request], row: Row, quantile: f64) -> Option<f64> {
    let mut latencies: Vec<u64> = step
        .iter()
        .filter(|one| one.row == row && one.answered && !one.at_victim)
        .map(|one| one.span.nanos())
        .collect();
    let place = (latencies.len().checked_sub(1)? as f64 * quantile) as usize;
    let (_, nanos, _) = latencies.select_nth_unstable(place);
    let (least, most) = DECADES;
    Some(((*nanos as f64 / 1e6).log10() - least) / (most - least))
}
