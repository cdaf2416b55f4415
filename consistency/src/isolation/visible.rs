//! Looks for transactions that missed a write that they had to see.
//!
//! A transaction has to see what lies on certain paths before it: what it read from (monotonic
//! view, read atomic), what the same sessions had done before (PRAM), everything that those had
//! seen (causal), or had overwritten (parallel snapshot). The search goes back from each
//! transaction, and stops at those that returned before the earliest write that it missed was
//! called.

use alloc::vec;
use alloc::vec::Vec;

use super::graph::{MAX_CYCLES, Scope, Step, Why};
use super::ids::NONE;
use super::meter::{GaveUp, Meter};
use super::promise::{Isolation, Order, Promise};
use crate::Outcome;

struct Search<'a, 'b> {
    scope: Scope<'a, 'b>,
    promise: Promise,
    /// For each place of a version, the first call of the transactions that wrote this or a later
    /// version.
    calls: Vec<u64>,
    /// One entry for each object.
    oldest: Vec<OldestRead>,
    /// One entry for each [`Node`].
    reached: Vec<Reached>,
    round: u32,
}

/// The reader's read of the oldest version of an object.
#[derive(Clone, Copy, Default)]
struct OldestRead {
    /// The round in which the object was last read.
    round: u32,
    /// The index among the reads of the reader.
    at: u32,
}

/// How the search reached a [`Node`].
#[derive(Clone, Copy)]
struct Reached {
    round: u32,
    /// The step towards the reader.
    step: Step,
    /// Whether the rest of the path has a read.
    after_read: bool,
}

/// A transaction, and whether the way from it to the reader has a [`Why::Read`].
#[derive(Clone, Copy)]
struct Node {
    transaction: u32,
    after_read: bool,
}

impl Node {
    const fn new(transaction: u32, after_read: bool) -> Self {
        Self {
            transaction,
            after_read,
        }
    }
}

/// Returns cycles with one [`Why::Missed`]; none if every transaction saw what it had to see. There
/// must be no cycle without one. `has_times` says that the same is true in real time, so that calls
/// and returns limit what can be on a path.
pub(super) fn missed(
    scope: Scope<'_, '_>,
    promise: Promise,
    has_times: bool,
    meter: &mut Meter<'_>,
) -> Result<Vec<Vec<Step>>, GaveUp> {
    let facts = scope.facts;
    let mut calls = vec![u64::MAX; facts.versions.len() + 1];
    for place in (0..facts.versions.len()).rev() {
        let version = facts.versions[scope.sequence.at[place] as usize];
        let is_last = facts.span(version.object).end as usize == place + 1;
        let later = if is_last { u64::MAX } else { calls[place + 1] };
        calls[place] = match version.writer {
            NONE => later,
            _ if !has_times => 0,
            writer => later.min(facts.call(writer)),
        };
    }
    let nowhere = Step {
        from: NONE,
        to: NONE,
        why: Why::Session,
    };
    let mut search = Search {
        scope,
        promise,
        calls,
        oldest: vec![OldestRead::default(); facts.objects.len()],
        reached: vec![
            Reached {
                round: 0,
                step: nowhere,
                after_read: false
            };
            2 * scope.members.len()
        ],
        round: 0,
    };
    let mut cycles = Vec::new();
    for one in 0..scope.members.len() as u32 {
        let is_answered = matches!(
            facts.history.operations[one as usize].output,
            Outcome::Ok(_)
        );
        if !scope.members[one as usize] || !is_answered {
            continue;
        }
        let found = if promise.isolation == Isolation::MonotonicView {
            search.monotonic(one)
        } else {
            search.before(one, meter)?
        };
        cycles.extend(found);
        if cycles.len() == MAX_CYCLES {
            break;
        }
    }
    cycles.sort_by_key(Vec::len);
    Ok(cycles)
}

impl Search<'_, '_> {
    /// Looks for a transaction that `reader` read from, and whose writes a later read missed. A
    /// read of a set lists what it saw before what it missed, so it counts as later than itself.
    fn monotonic(&mut self, reader: u32) -> Option<Vec<Step>> {
        let facts = self.scope.facts;
        self.round += 1;
        for (at, read) in facts.reads(reader).iter().enumerate().rev() {
            let writer = facts.versions[read.version as usize].writer;
            let missed = (writer != NONE).then(|| self.missed_by(reader, writer));
            if let Some(missed) = missed.flatten() {
                let step = Step {
                    from: writer,
                    to: reader,
                    why: Why::Read {
                        action: read.action,
                    },
                };
                return Some(vec![step, missed]);
            }
            self.remember(reader, at);
        }
        None
    }

    /// Looks for a transaction that `reader` had to see, but missed.
    fn before(&mut self, reader: u32, meter: &mut Meter<'_>) -> Result<Option<Vec<Step>>, GaveUp> {
        let facts = self.scope.facts;
        self.round += 1;
        let mut since = u64::MAX;
        for (at, read) in facts.reads(reader).iter().enumerate() {
            let place = self.scope.sequence.place[read.version as usize] + 1;
            let object = facts.versions[read.version as usize].object;
            if place < facts.span(object).end {
                since = since.min(self.calls[place as usize]);
                self.remember(reader, at);
            }
        }
        if since == u64::MAX || facts.ret(reader) < since {
            return Ok(None);
        }
        let returns = self.scope.returns;
        let first_return = returns.before_time(facts, since);
        // The returns that were visited, before and after a read.
        let mut returned = [first_return; 2];
        let mut queue = vec![Node::new(reader, false)];
        let mut next = 0;
        while let Some(&node) = queue.get(next) {
            next += 1;
            meter.spend(1)?;
            let one = node.transaction;
            if one != reader
                && let Some(missed) = self.missed_by(reader, one)
            {
                return Ok(Some(self.path(node, reader, missed)));
            }
            self.dependencies(reader, node, since, &mut queue);
            self.earlier(node, since, &mut returned, &mut queue);
        }
        Ok(None)
    }

    /// Adds the transactions that this one read from, or whose writes it replaced.
    fn dependencies(&mut self, reader: u32, node: Node, since: u64, queue: &mut Vec<Node>) {
        let facts = self.scope.facts;
        let one = node.transaction;
        let after_read = node.after_read;
        let may_read = match self.promise.isolation {
            Isolation::ReadAtomic => one == reader,
            Isolation::Pram => !after_read,
            _ => true,
        };
        if !may_read {
            return;
        }
        for read in facts.reads(one) {
            let why = Why::Read {
                action: read.action,
            };
            let from = facts.versions[read.version as usize].writer;
            self.reach(Node::new(from, true), node, why, since, queue);
        }
        if self.promise.isolation == Isolation::ParallelSnapshot {
            for &later in facts.writes(one) {
                let place = self.scope.sequence.place[later as usize];
                // Each object begins with its initial state, so there is a version before.
                let first = self.scope.sequence.at[place as usize - 1];
                let from = facts.versions[first as usize].writer;
                let why = Why::Overwritten { first, later };
                self.reach(Node::new(from, after_read), node, why, since, queue);
            }
        }
    }

    /// Adds the transactions that the order puts before this one.
    fn earlier(&mut self, node: Node, since: u64, returned: &mut [u32; 2], queue: &mut Vec<Node>) {
        let one = node.transaction;
        let after_read = node.after_read;
        let sees_directly = self.promise.isolation == Isolation::ReadAtomic;
        if self.promise.order == Order::Any || sees_directly && after_read {
            return;
        }
        let facts = self.scope.facts;
        let from = facts.previous[one as usize];
        let why = Why::Session;
        self.reach(Node::new(from, after_read), node, why, since, queue);
        if self.promise.order == Order::RealTime {
            let returns = self.scope.returns;
            let visited = &mut returned[usize::from(after_read)];
            let before = returns.before(one);
            for &from in returns.between(*visited, before) {
                let why = Why::RealTime;
                self.reach(Node::new(from, after_read), node, why, since, queue);
            }
            *visited = before.max(*visited);
        }
    }

    fn reach(&mut self, node: Node, next: Node, why: Why, since: u64, queue: &mut Vec<Node>) {
        let one = node.transaction;
        let after_read = node.after_read;
        let is_member = one != NONE && self.scope.members[one as usize];
        if !is_member || self.scope.facts.ret(one) < since {
            return;
        }
        let step = Step {
            from: one,
            to: next.transaction,
            why,
        };
        let reached = &mut self.reached[2 * one as usize + usize::from(after_read)];
        if reached.round != self.round {
            *reached = Reached {
                round: self.round,
                step,
                after_read: next.after_read,
            };
            queue.push(node);
        }
    }

    /// Remembers a read if it saw the oldest version of its object.
    fn remember(&mut self, reader: u32, at: usize) {
        let facts = self.scope.facts;
        let read = facts.reads(reader)[at];
        let object = facts.versions[read.version as usize].object;
        let oldest = &mut self.oldest[object as usize];
        let place = |at: u32| {
            let version = facts.reads(reader)[at as usize].version;
            self.scope.sequence.place[version as usize]
        };
        if oldest.round != self.round || place(at as u32) <= place(oldest.at) {
            *oldest = OldestRead {
                round: self.round,
                at: at as u32,
            };
        }
    }

    /// Returns a write of `writer` that a remembered read of `reader` missed.
    fn missed_by(&self, reader: u32, writer: u32) -> Option<Step> {
        let facts = self.scope.facts;
        if writer == reader {
            return None;
        }
        facts.writes(writer).iter().find_map(|&later| {
            let object = facts.versions[later as usize].object;
            let OldestRead { round, at } = self.oldest[object as usize];
            if round != self.round {
                return None;
            }
            let read = facts.reads(reader)[at as usize];
            let place = |version: u32| self.scope.sequence.place[version as usize];
            let why = Why::Missed {
                action: read.action,
                seen: read.version,
                later,
            };
            (place(later) > place(read.version)).then_some(Step {
                from: reader,
                to: writer,
                why,
            })
        })
    }

    fn path(&self, from: Node, reader: u32, missed: Step) -> Vec<Step> {
        let mut steps = Vec::new();
        let mut one = from.transaction;
        let mut after_read = from.after_read;
        while one != reader {
            let reached = self.reached[2 * one as usize + usize::from(after_read)];
            steps.push(reached.step);
            one = reached.step.to;
            after_read = reached.after_read;
        }
        steps.push(missed);
        steps
    }
}
