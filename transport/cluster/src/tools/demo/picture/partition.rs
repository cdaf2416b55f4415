//! What each consistency level did while the leader was cut off.

use std::fmt;
use std::time::Duration;

use crate::tools::demo::nemesis::Attack;
use crate::tools::demo::plan::Harm;
use crate::tools::demo::record::Span;
use crate::tools::demo::report::Report;
use crate::tools::demo::tally::Row;
use crate::tools::demo::timeline::{Share, Timeline};
use crate::tools::demo::workload::BOUND;

/// The time in which the leader could not reach the other nodes, but clients could still reach it.
pub(super) struct Partition {
    pub(super) attack: Attack,
    /// One for each level, from the strongest to the weakest.
    pub(super) reads: Vec<Reads>,
    /// All requests to the other nodes.
    pub(super) elsewhere: Share,
}

/// The reads at one level that clients sent to the node that was cut off.
pub(super) struct Reads {
    pub(super) level: Row,
    pub(super) share: Share,
    /// How stale the worst answer was. Zero if no answer missed an acknowledged write.
    pub(super) staleness: Duration,
}

const LEVELS: [Row; 5] = [
    Row::Linearizable,
    Row::Lease,
    Row::Session,
    Row::Bounded,
    Row::Eventual,
];

impl Partition {
    pub(super) fn find(report: &Report, timeline: &Timeline) -> Option<Self> {
        let attack = report
            .attacks
            .iter()
            .find(|attack| attack.was_leader && attack.harm == Harm::CutOff.name())?;
        let span = attack.span;
        // A request that waited for the end of the partition says nothing about it.
        let within = |of: &Span| of.call >= span.call && of.ret <= span.ret;
        let requests = || timeline.requests.iter().filter(|one| within(&one.span));
        let reads = LEVELS.map(|level| {
            let asked = requests().filter(|one| one.at_victim && one.row == level);
            let stale = timeline.stale_reads.iter().filter(|read| {
                read.row == level && read.node == Some(attack.node) && within(&read.span)
            });
            let worst = stale.map(|read| read.staleness_nanos).max();
            Reads {
                level,
                share: Share::of(asked),
                staleness: Duration::from_nanos(worst.unwrap_or_default()),
            }
        });
        Some(Self {
            attack: attack.clone(),
            reads: reads.into(),
            elsewhere: Share::of(requests().filter(|one| !one.at_victim)),
        })
    }

    pub(super) fn situation(&self) -> String {
        format!(
            "For {:.1} s, the leader, node {}, could not reach the other nodes. Clients could \
             still reach it.",
            Duration::from_nanos(self.attack.span.nanos()).as_secs_f64(),
            self.attack.node
        )
    }

    pub(super) fn elsewhere(&self) -> String {
        let answered = percent(self.elsewhere);
        match (self.attack.next_leader, self.attack.failover_ms) {
            (Some(leader), Some(millis)) => format!(
                "The others elected node {leader} after {millis} ms, and answered {answered} of \
                 all reads and writes."
            ),
            _ => format!("The others answered {answered} of all reads and writes."),
        }
    }
}

impl Reads {
    pub(super) fn promise(&self) -> String {
        match self.level {
            Row::Linearizable => "sees every acknowledged write".to_owned(),
            Row::Lease => "the same, if clocks are right".to_owned(),
            Row::Session => "sees all that this client saw".to_owned(),
            Row::Bounded => format!("is at most {} ms old", BOUND.as_millis()),
            _ => "may be old".to_owned(),
        }
    }

    pub(super) fn answered(&self) -> String {
        percent(self.share)
    }

    pub(super) fn age(&self) -> String {
        if self.share.answered == 0 {
            return "refused all".to_owned();
        }
        match self.staleness {
            Duration::ZERO => "up to date".to_owned(),
            staleness => format!("{} old", seconds(staleness)),
        }
    }
}

impl fmt::Display for Reads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} answered, {}", self.answered(), self.age())
    }
}

/// A share in percent. It is 100 % or 0 % only if all or none were answered.
pub(super) fn percent(share: Share) -> String {
    match share.fraction() {
        None => "none asked".to_owned(),
        Some(0.0) => "0 %".to_owned(),
        Some(1.0) => "100 %".to_owned(),
        Some(fraction) => format!("{:.1} %", (fraction * 100.0).clamp(0.1, 99.9)),
    }
}

fn seconds(span: Duration) -> String {
    if span < Duration::from_secs(1) {
        format!("{} ms", span.as_millis().max(1))
    } else {
        format!("{:.1} s", span.as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::demo::report::tests::report;
    use crate::tools::demo::timeline::{Request, StaleRead};
    use crate::tools::demo::verdict::Judgement;

    #[test]
    fn only_requests_that_began_and_ended_during_the_partition_count() {
        const SECOND: u64 = 1_000_000_000;
        let span = |call, ret| Span { call, ret };
        let mut report = report(Judgement::Kept);
        report.attacks[0].harm = Harm::CutOff.name();
        report.attacks[0].span = span(10 * SECOND, 20 * SECOND);
        let request = |row, span, answered, at_victim| Request {
            row,
            span,
            answered,
            at_victim,
        };
        let during = span(11 * SECOND, 12 * SECOND);
        let healed = span(19 * SECOND, 21 * SECOND);
        let timeline = Timeline {
            requests: vec![
                request(Row::Linearizable, during, false, true),
                request(Row::Linearizable, healed, true, true),
                request(Row::Eventual, during, true, true),
                request(Row::Eventual, during, true, false),
                request(Row::Write, during, false, false),
            ],
            stale_reads: vec![StaleRead {
                row: Row::Eventual,
                node: Some(report.attacks[0].node),
                span: during,
                staleness_nanos: 1_500_000_000,
            }],
        };
        let partition = Partition::find(&report, &timeline).unwrap();
        let said: Vec<_> = partition.reads.iter().map(Reads::to_string).collect();
        assert_eq!(said[0], "0 % answered, refused all");
        assert_eq!(said[4], "100 % answered, 1.5 s old");
        assert_eq!(percent(partition.elsewhere), "50.0 %");
    }

    #[test]
    fn one_failure_in_many_is_not_rounded_away() {
        let share = |answered| Share {
            sent: 100_000,
            answered,
        };
        assert_eq!(percent(share(99_999)), "99.9 %");
        assert_eq!(percent(share(1)), "0.1 %");
        assert_eq!(percent(share(100_000)), "100 %");
    }
}
