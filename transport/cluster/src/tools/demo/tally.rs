//! Counts requests and measures latencies, by phase and level.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_consistency::Level;
use quorate_consistency::choose::Percentiles;

use super::plan::Phase;
use super::span::Span;

/// A row of the table: all writes, or the reads at one level.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(super) enum Row {
    Write,
    Linearizable,
    Lease,
    Session,
    Bounded,
    Eventual,
}

impl Row {
    pub(super) fn of(level: &Level) -> Self {
        match level {
            Level::Linearizable => Self::Linearizable,
            Level::Lease => Self::Lease,
            Level::Session => Self::Session,
            Level::Bounded(_) => Self::Bounded,
            _ => Self::Eventual,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Linearizable => "linearizable",
            Self::Lease => "lease",
            Self::Session => "session",
            Self::Bounded => "bounded",
            Self::Eventual => "eventual",
        }
    }
}

/// The counts of one row in one phase.
#[derive(Clone, Debug, Default)]
pub(super) struct Cell {
    /// Requests to nodes that were not under attack.
    pub(super) sent: u64,
    /// Those with a definite answer.
    pub(super) answered: u64,
    /// Requests to the node under attack.
    pub(super) sent_to_victim: u64,
    pub(super) answered_by_victim: u64,
    latency: Percentiles,
    staleness: Staleness,
}

/// How stale the reads were: the time since the acknowledgement of the first write that a read
/// missed.
#[derive(Clone, Copy, Debug, Default)]
struct Staleness {
    reads: u64,
    sum_nanos: u128,
    max_nanos: u64,
}

impl Cell {
    pub(super) fn availability_percent(&self) -> f64 {
        percent(self.answered, self.sent).unwrap_or(100.0)
    }

    /// The availability of the node under attack, if it got any request.
    pub(super) fn victims_availability_percent(&self) -> Option<f64> {
        percent(self.answered_by_victim, self.sent_to_victim)
    }

    pub(super) fn latency_ms(&self, percentile: f64) -> Option<f64> {
        Some(self.latency.at(percentile)?.as_secs_f64() * 1e3)
    }

    /// Mean and maximum.
    pub(super) fn staleness_ms(&self) -> Option<(f64, f64)> {
        let stale = self.staleness;
        let mean_nanos = stale.sum_nanos as f64 / stale.reads as f64;
        (stale.reads > 0).then(|| (mean_nanos / 1e6, stale.max_nanos as f64 / 1e6))
    }
}

fn percent(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 * 100.0 / whole as f64)
}

#[derive(Clone, Debug, Default)]
pub(super) struct Tally(BTreeMap<(Phase, Row), Cell>);

impl Tally {
    /// Counts a request. Only requests with a definite answer have a latency.
    ///
    /// Requests to the node under attack are counted separately, because it may be dead, or must
    /// refuse while it is cut off. The other nodes show how available the service is.
    pub(super) fn attempt(
        &mut self,
        phase: Phase,
        row: Row,
        span: Span,
        answered: bool,
        at_victim: bool,
    ) {
        let cell = self.0.entry((phase, row)).or_default();
        if at_victim {
            cell.sent_to_victim += 1;
            cell.answered_by_victim += u64::from(answered);
            return;
        }
        cell.sent += 1;
        if answered {
            cell.answered += 1;
            cell.latency.record(Duration::from_nanos(span.nanos()));
        }
    }

    /// Counts how stale a read was: zero if it missed no acknowledged write.
    pub(super) fn staleness(&mut self, phase: Phase, row: Row, nanos: u64) {
        let cell = self.0.entry((phase, row)).or_default();
        cell.staleness.reads += 1;
        cell.staleness.sum_nanos += u128::from(nanos);
        cell.staleness.max_nanos = cell.staleness.max_nanos.max(nanos);
    }

    /// All rows in the order of the table.
    pub(super) fn cells(&self) -> impl Iterator<Item = (Phase, Row, &Cell)> {
        self.0
            .iter()
            .map(|((phase, row), cell)| (*phase, *row, cell))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn availability_counts_all_and_latency_only_answers() {
        let mut tally = Tally::default();
        let span = |millis: u64| Span {
            call: 0,
            ret: millis * 1_000_000,
        };
        for _ in 0..3 {
            tally.attempt(Phase::Healthy, Row::Lease, span(2), true, false);
        }
        tally.attempt(Phase::Healthy, Row::Lease, span(900), false, false);
        tally.staleness(Phase::Healthy, Row::Lease, 0);
        tally.staleness(Phase::Healthy, Row::Lease, 8_000_000);
        let (phase, row, cell) = tally.cells().next().unwrap();
        assert_eq!((phase, row, cell.sent), (Phase::Healthy, Row::Lease, 4));
        assert!((cell.availability_percent() - 75.0).abs() < 1e-9);
        assert!((cell.latency_ms(99.0).unwrap() - 2.0).abs() < 0.01);
        assert_eq!(cell.staleness_ms(), Some((4.0, 8.0)));
    }

    #[test]
    fn what_was_never_answered_has_no_latency() {
        let mut tally = Tally::default();
        tally.attempt(
            Phase::LeaderCutOff,
            Row::Write,
            Span::default(),
            false,
            false,
        );
        let (_, _, cell) = tally.cells().next().unwrap();
        assert_eq!(cell.latency_ms(50.0), None);
        assert_eq!(cell.staleness_ms(), None);
        assert!(cell.availability_percent() < 1e-9);
    }

    #[test]
    fn what_the_node_under_attack_answers_counts_apart() {
        let mut tally = Tally::default();
        let slow = Span {
            call: 0,
            ret: 900_000_000,
        };
        for (answered, at_victim) in [(true, false), (true, true), (false, true), (false, true)] {
            let span = if at_victim { slow } else { Span::default() };
            tally.attempt(Phase::LeaderCutOff, Row::Session, span, answered, at_victim);
        }
        let (_, _, cell) = tally.cells().next().unwrap();
        assert!((cell.availability_percent() - 100.0).abs() < 1e-9);
        assert!((cell.victims_availability_percent().unwrap() - 100.0 / 3.0).abs() < 1e-9);
        assert!(cell.latency_ms(99.0).unwrap() < 1.0);
    }
}
