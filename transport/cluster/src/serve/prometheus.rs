//! The text format of Prometheus.
//!
//! <https://prometheus.io/docs/instrumenting/exposition_formats/>

use std::fmt::{Display, Write as _};
use std::time::Duration;

use quorate_raft_node::Histogram;

/// Upper bounds of the buckets of all histograms, in microseconds.
pub(super) const BOUNDS_MICROS: [u64; 14] = [
    250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000,
];

#[derive(Debug, Default)]
pub(super) struct Text(pub(super) String);

impl Text {
    /// Begins a metric. Its samples follow.
    pub(super) fn head(&mut self, name: &str, kind: &str, help: &str) {
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// `labels` are `name="value"`, separated by commas.
    pub(super) fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        let _ = match labels {
            "" => writeln!(self.0, "{name} {value}"),
            _ => writeln!(self.0, "{name}{{{labels}}} {value}"),
        };
    }

    /// A metric without labels.
    pub(super) fn single(&mut self, name: &str, kind: &str, help: &str, value: impl Display) {
        self.head(name, kind, help);
        self.sample(name, "", value);
    }

    /// The samples of a histogram. `counts` belong to [`BOUNDS_MICROS`]; the last one has no upper
    /// bound.
    pub(super) fn histogram(
        &mut self,
        name: &str,
        labels: &str,
        counts: [u64; BOUNDS_MICROS.len() + 1],
        sum: Duration,
    ) {
        let comma = if labels.is_empty() { "" } else { "," };
        let bounds = BOUNDS_MICROS.map(|bound| Duration::from_micros(bound).as_secs_f64());
        let bounds = bounds.iter().map(f64::to_string);
        let mut total = 0;
        for (bound, count) in bounds.chain(["+Inf".to_owned()]).zip(counts) {
            total += count;
            let labels = format!("{labels}{comma}le=\"{bound}\"");
            self.sample(&format!("{name}_bucket"), &labels, total);
        }
        self.sample(&format!("{name}_sum"), labels, sum.as_secs_f64());
        self.sample(&format!("{name}_count"), labels, total);
    }

    /// Durations of the Raft node. Its buckets are narrower, so a duration is counted at most an
    /// eighth too long.
    pub(super) fn durations(&mut self, name: &str, help: &str, durations: &Histogram) {
        let mut counts = [0; BOUNDS_MICROS.len() + 1];
        for (longest, count) in durations.buckets() {
            let fits = |bound: &u64| Duration::from_micros(*bound) < longest;
            counts[BOUNDS_MICROS.partition_point(fits)] += count;
        }
        self.head(name, "histogram", help);
        self.histogram(name, "", counts, durations.total());
    }
}
