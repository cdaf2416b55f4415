//! Why a promise is broken, in terms of versions, and its translation into a [`Proof`].

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::facts::Facts;
use super::graph::{Step, Why};
use super::ids::{Pair, VersionId};
use super::shapes::forbids;
use super::{Because, Edge, Isolation, Proof};

/// The most assumptions that a refutation may need, one within the other.
pub(super) const MAX_NESTED: usize = 1_000;

pub(super) enum Refutation {
    Cycle(Vec<Step>),
    /// A refutation for each of the two orders of the pair.
    Either(Pair, Box<[Self; 2]>),
}

impl Refutation {
    /// Two transactions that replaced the same version missed each other, which looks like write
    /// skew. It is a lost update: whichever wrote later missed the other one. That form also breaks
    /// snapshot isolation.
    pub(super) fn of_cycle(cycle: Vec<Step>) -> Self {
        let missed = |step: &Step| {
            step.pair()
                .filter(|_| matches!(step.why, Why::Missed { .. }))
        };
        if let [one, other] = cycle[..]
            && let (Some(by_one), Some(by_other)) = (missed(&one), missed(&other))
            && by_one.first == by_other.first
        {
            let case = |miss: Step, pair: Pair| {
                let why = Why::Overwritten {
                    first: pair.first.0,
                    later: pair.later.0,
                };
                Self::Cycle(alloc::vec![
                    Step {
                        from: miss.to,
                        to: miss.from,
                        why
                    },
                    miss
                ])
            };
            let pair = Pair {
                first: by_other.later,
                later: by_one.later,
            };
            return Self::Either(
                pair,
                Box::new([case(other, pair), case(one, pair.reversed())]),
            );
        }
        Self::Cycle(cycle)
    }
}

fn edges(facts: &Facts<'_>, cycle: &[Step]) -> Vec<Edge> {
    let action = |version: u32| facts.versions[version as usize].action as usize;
    let edge = |step: &Step| Edge {
        from: step.from as usize,
        to: step.to as usize,
        because: match step.why {
            Why::Session => Because::Session,
            Why::RealTime => Because::RealTime,
            Why::Read { action } => Because::Read(action as usize),
            Why::Overwritten { first, later } => Because::Overwritten(action(first), action(later)),
            Why::Missed {
                action: read,
                later,
                ..
            } => Because::Missed(read as usize, action(later)),
        },
    };
    cycle.iter().map(edge).collect()
}

pub(super) fn proof(facts: &Facts<'_>, refutation: &Refutation) -> Proof {
    match refutation {
        Refutation::Cycle(cycle) => Proof::Cycle(edges(facts, cycle)),
        Refutation::Either(pair, both) => {
            let version = |version: VersionId| facts.versions[version];
            let first = version(pair.first);
            let second = version(pair.later);
            let [one, other] = &**both;
            Proof::Either {
                key: facts.key(first),
                first: first.writer as usize,
                second: second.writer as usize,
                proofs: Box::new([proof(facts, one), proof(facts, other)]),
            }
        }
    }
}

/// Joins neighbouring steps if the cycle stays forbidden.
pub(super) fn shorten(facts: &Facts<'_>, steps: Vec<Step>, isolation: Isolation) -> Vec<Step> {
    /// The second part takes quadratic time, and nobody reads a longer cycle.
    const MAX_STEPS: usize = 1_000;
    // Two steps of sessions, of time or of overwriting are as good as one.
    let mut cycle: Vec<Step> = Vec::new();
    for mut step in steps {
        while let Some(&last) = cycle.last()
            && let Some(both) = joined(facts, last, step)
            && !matches!(both.why, Why::Missed { .. })
        {
            cycle.pop();
            step = both;
        }
        cycle.push(step);
    }
    // This joins the ends too. A miss that absorbs the next step may meet another miss, which some
    // isolations allow.
    let mut at = 0;
    while at < cycle.len() && (3..=MAX_STEPS).contains(&cycle.len()) {
        let next = (at + 1) % cycle.len();
        if let Some(joined) = joined(facts, cycle[at], cycle[next]) {
            let mut shorter = cycle.clone();
            shorter[at] = joined;
            shorter.remove(next);
            if forbids(isolation, &edges(facts, &shorter)) {
                at = at.min(shorter.len() - 1);
                cycle = shorter;
                continue;
            }
        }
        at += 1;
    }
    cycle
}

fn joined(facts: &Facts<'_>, one: Step, next: Step) -> Option<Step> {
    let object = |version: u32| facts.versions[version as usize].object;
    let why = match (one.why, next.why) {
        (Why::Session, Why::Session) => Why::Session,
        (Why::RealTime, Why::RealTime | Why::Session) | (Why::Session, Why::RealTime) => {
            let is_before = facts.ret(one.from) < facts.call(next.to);
            is_before.then_some(Why::RealTime)?
        }
        (
            Why::Overwritten { first, later },
            Why::Overwritten {
                first: same,
                later: last,
            },
        ) if later == same && object(first) == object(last) => {
            Why::Overwritten { first, later: last }
        }
        (
            Why::Missed {
                action,
                seen,
                later,
            },
            Why::Overwritten { first, later: last },
        ) if later == first => Why::Missed {
            action,
            seen,
            later: last,
        },
        _ => return None,
    };
    let from = one.from;
    let to = next.to;
    (from != to).then_some(Step { from, to, why })
}
