//! Random histories, checked against the exact causes of each event.

use std::fmt::Debug;

use quorate_clocks::{Causality, Relation, SplitMix64};

use super::Broken;

/// The clock under test, on all processes of a system.
pub(crate) trait Subject {
    /// The stamps that the clock issues.
    type Stamp: Causality + Clone + Debug;

    /// Stamps an event on a process. The stamp may later be received by any process.
    fn event(&mut self, process: usize) -> Self::Stamp;

    /// Stamps the arrival of a message on a process. A process can receive its own messages, and
    /// messages can arrive twice.
    fn receive(&mut self, process: usize, stamp: &Self::Stamp) -> Self::Stamp;
}

/// The parameters of [`check_histories`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Plan {
    /// The same seed gives the same history.
    pub(crate) seed: u64,
    /// The number of processes, at least one.
    pub(crate) processes: usize,
    /// The number of events. Time and memory grow with its square.
    pub(crate) events: usize,
    /// Whether the clock must know the relation of every two events.
    pub(crate) exact: bool,
}

impl Plan {
    /// Four processes, a hundred events, and a clock that need not know every relation.
    pub(crate) const fn new(seed: u64) -> Self {
        Self {
            seed,
            processes: 4,
            events: 100,
            exact: false,
        }
    }
}

/// The number of pairs that [`check_histories`] compared.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Report {
    /// Pairs whose relation the clock knew.
    pub(crate) known: u64,
    /// Pairs whose relation the clock did not know.
    pub(crate) unknown: u64,
    /// Pairs that were concurrent.
    pub(crate) concurrent: u64,
}

/// Runs a random history, and checks what the stamps say about every two events.
///
/// # Errors
///
/// [`Broken`] for the first two events whose stamps give a wrong answer.
pub(crate) fn check_histories<S: Subject>(plan: Plan, mut subject: S) -> Result<Report, Broken> {
    let events = happen(plan, &mut subject);
    let mut report = Report::default();
    for (number, a) in events.iter().enumerate() {
        for b in &events[..=number] {
            let truth = a.relation(b);
            report.concurrent += u64::from(truth == Relation::Concurrent);
            match a.stamp.relate(&b.stamp) {
                Some(known) if known == truth => report.known += 1,
                None if !plan.exact => report.unknown += 1,
                answer => {
                    return Err(Broken {
                        law: "happens-before",
                        what: format!(
                            "event {} on process {} stamped {:?} is {truth} event {} on process {} \
                             stamped {:?}, and the stamps say {answer:?} (seed {})",
                            a.number, a.process, a.stamp, b.number, b.process, b.stamp, plan.seed
                        ),
                    });
                }
            }
        }
    }
    Ok(report)
}

struct Event<S> {
    number: usize,
    process: usize,
    stamp: S,
    causes: Causes,
}

impl<S> Event<S> {
    /// One event happened before another if it is among its causes (Lamport 1978, definition of
    /// "happened before").
    fn relation(&self, other: &Self) -> Relation {
        if self.number == other.number {
            return Relation::Equal;
        }
        if other.causes.has(self.number) {
            Relation::Before
        } else if self.causes.has(other.number) {
            Relation::After
        } else {
            Relation::Concurrent
        }
    }
}

/// A set of events, stored as one bit per event number.
#[derive(Clone)]
struct Causes(Vec<u64>);

impl Causes {
    fn none(events: usize) -> Self {
        Self(vec![0; events.div_ceil(64)])
    }

    fn has(&self, number: usize) -> bool {
        self.0[number / 64] >> (number % 64) & 1 == 1
    }

    fn add(&mut self, number: usize) {
        self.0[number / 64] |= 1 << (number % 64);
    }

    fn add_all(&mut self, other: &Self) {
        for (mine, theirs) in self.0.iter_mut().zip(&other.0) {
            *mine |= theirs;
        }
    }
}

fn happen<S: Subject>(plan: Plan, subject: &mut S) -> Vec<Event<S::Stamp>> {
    let processes = plan.processes.max(1);
    let mut random = SplitMix64::new(plan.seed);
    let mut known = vec![Causes::none(plan.events); processes];
    let mut events: Vec<Event<S::Stamp>> = Vec::new();
    for number in 0..plan.events {
        let process = random.index(processes);
        // Mostly a recent message, sometimes an old one.
        let message = match random.below(4) {
            _ if events.is_empty() => None,
            0 => Some(random.index(events.len())),
            1 | 2 => Some(events.len() - 1 - random.index(events.len().min(2 * processes))),
            _ => None,
        };
        let stamp = match message {
            None => subject.event(process),
            Some(message) => {
                let Event { stamp, causes, .. } = &events[message];
                known[process].add_all(causes);
                known[process].add(message);
                subject.receive(process, stamp)
            }
        };
        let causes = known[process].clone();
        known[process].add(number);
        events.push(Event {
            number,
            process,
            stamp,
            causes,
        });
    }
    events
}

mod tests {
    use quorate_clocks::{LamportClock, LamportStamp, NodeId};

    use super::*;

    struct Lamport(Vec<LamportClock>);

    impl Subject for Lamport {
        type Stamp = LamportStamp;

        fn event(&mut self, process: usize) -> LamportStamp {
            self.0[process].tick().unwrap()
        }

        fn receive(&mut self, process: usize, stamp: &LamportStamp) -> LamportStamp {
            self.0[process].receive(*stamp).unwrap()
        }
    }

    #[test]
    fn lamport_clocks_know_some_relations_and_none_wrongly() {
        let plan = Plan {
            processes: 3,
            ..Plan::new(42)
        };
        let clocks = (0..3).map(|id| LamportClock::new(NodeId(id))).collect();
        let report = check_histories(plan, Lamport(clocks)).unwrap();
        assert!(report.known > 0 && report.unknown > 0);
    }

    /// A wall clock that is stopped on odd processes, but claims to know every relation.
    struct Wall(u64);

    #[derive(Clone, Debug)]
    struct Date(u64);

    impl Causality for Date {
        fn relate(&self, other: &Self) -> Option<Relation> {
            Some(Relation::from_surplus(self.0 > other.0, self.0 < other.0))
        }
    }

    impl Subject for Wall {
        type Stamp = Date;

        fn event(&mut self, process: usize) -> Date {
            self.0 += 1;
            Date(if process.is_multiple_of(2) { self.0 } else { 0 })
        }

        fn receive(&mut self, process: usize, _: &Date) -> Date {
            self.event(process)
        }
    }

    #[test]
    fn a_clock_that_claims_too_much_is_caught() {
        let broken = check_histories(Plan::new(1), Wall(0)).unwrap_err();
        assert_eq!(broken.law, "happens-before");
    }
}
