//! An order of all starts and commits that respects every edge known or assumed so far.
//!
//! A new edge that points backwards moves its target behind its source, together with all events
//! between the two that depend on the target (Marchetti-Spaccamela, Nanni and Rohnert, 1996). If
//! the source is one of those, the edge closes a cycle. Removing an edge changes nothing. The edges
//! are those of [`graph`](super::super::graph), and are derived from the facts whenever they are
//! needed.

use alloc::vec;
use alloc::vec::Vec;

use crate::isolation::facts::Facts;
use crate::isolation::graph::{Step, Why};
use crate::isolation::ids::{NONE, Pair, TransactionId, VersionId, id};
use crate::isolation::{Isolation, Order, Promise};

id! {
    /// The start or the commit of a transaction. At serializable, both are one event.
    Event
}

impl Event {
    fn start(transaction: TransactionId) -> Self {
        Self(2 * transaction.0)
    }

    pub(super) const fn transaction(self) -> TransactionId {
        TransactionId(self.0 / 2)
    }
}

/// Of two paths, the search takes the one with fewer assumptions, then with fewer edges of sessions
/// and time, then the shorter one.
const COST_OF_FACT: u32 = 1;
const COST_OF_ORDER: u32 = 4;
const COST_OF_ASSUMPTION: u32 = 32;

/// Why two versions have an order.
#[derive(Clone, Copy)]
pub(super) enum Basis {
    Known,
    Assumed,
}

/// The constraints on the start of a transaction. The search can relax them.
#[derive(Clone, Copy)]
pub(super) struct Constraints {
    /// It starts after all transactions that returned before this time.
    pub(super) call: u64,
    ret: u64,
    /// The transaction before it in its session.
    pub(super) previous: Option<TransactionId>,
    /// Whether the versions that it read must be current at its start.
    pub(super) reads_current: bool,
}

/// How a scan has reached an event.
#[derive(Clone, Copy)]
struct Reached {
    scan: u32,
    cost: u32,
    from: Event,
    /// `None` from a start to its commit.
    why: Option<Why>,
}

pub(super) struct Schedule<'a> {
    facts: &'a Facts<'a>,
    isolation: Isolation,
    pub(super) constraints: Vec<Constraints>,
    /// The events in their order, and the index of each event in it.
    at: Vec<Event>,
    place: Vec<u32>,
    /// For each version, the versions that come later, with the cost of that edge.
    later: Vec<Vec<(VersionId, u32)>>,
    /// Invariant: the events before this place run without a [clash](Self::next_clash).
    cursor: usize,
    /// For each object, its version at the cursor. For each version before the cursor, the one that
    /// it replaced.
    current: Vec<VersionId>,
    replaced: Vec<VersionId>,
    reached: Vec<Reached>,
    /// For each event, the last scan in which it was a source of the new edge.
    source_in: Vec<u32>,
    scan: u32,
    /// The work since the caller last reset this counter.
    pub(super) steps: u64,
}

impl<'a> Schedule<'a> {
    /// Begins with the transactions one after the other. Edges of time that point backwards in
    /// `order` are never added.
    pub(super) fn new(facts: &'a Facts<'a>, promise: Promise, order: &[TransactionId]) -> Self {
        let transactions = facts.committed.len() as u32;
        let constraints = (0..transactions).map(|one| Constraints {
            call: if promise.order == Order::RealTime {
                facts.call(one)
            } else {
                0
            },
            ret: facts.ret(one),
            previous: some(facts.previous[one as usize])
                .filter(|_| promise.order >= Order::Session),
            reads_current: promise.isolation.implies(Isolation::Prefix),
        });
        let nowhere = Reached {
            scan: 0,
            cost: 0,
            from: Event(0),
            why: None,
        };
        let events = 2 * transactions as usize;
        let mut schedule = Self {
            facts,
            isolation: promise.isolation,
            constraints: constraints.collect(),
            at: Vec::new(),
            place: vec![0; events],
            later: vec![Vec::new(); facts.versions.len()],
            cursor: 0,
            current: facts
                .objects
                .iter()
                .map(|object| VersionId(object.first))
                .collect(),
            replaced: vec![VersionId(0); facts.versions.len()],
            reached: vec![nowhere; events],
            source_in: vec![0; events],
            scan: 0,
            steps: 0,
        };
        for &transaction in order {
            schedule
                .at
                .extend([Event::start(transaction), schedule.commit(transaction)]);
        }
        schedule.at.dedup();
        for (place, event) in schedule.at.iter().enumerate() {
            schedule.place[*event] = place as u32;
        }
        schedule
    }

    /// The transactions in the order of their commits.
    pub(super) fn commits(&self) -> Vec<TransactionId> {
        let commits = self.at.iter().filter(|event| self.is_commit(**event));
        commits.map(|event| event.transaction()).collect()
    }

    /// About how many transactions are before the cursor.
    pub(super) fn placed(&self) -> usize {
        let is_split = self.isolation != Isolation::Serializable;
        self.cursor / if is_split { 2 } else { 1 }
    }

    /// Runs the events in their order, up to the next commit that comes too early: the version that
    /// it replaces is still to be read, or at snapshot isolation was committed after its start.
    /// Returns both versions, or `None` at the end.
    pub(super) fn next_clash(&mut self) -> Option<Pair> {
        while let Some(&event) = self.at.get(self.cursor) {
            self.steps += 1;
            for later in self.written_at(event) {
                let first = self.current[self.object(later)];
                let pair = Pair { first, later };
                if self.distance(pair) > 0 {
                    return Some(pair);
                }
            }
            for version in self.written_at(event) {
                let object = self.object(version);
                self.replaced[version] = core::mem::replace(&mut self.current[object], version);
            }
            self.cursor += 1;
        }
        None
    }

    /// By how many places the writer of the later version is too early for this order. Zero if the
    /// schedule already has this order.
    pub(super) fn distance(&self, pair: Pair) -> u32 {
        let target = self
            .writer(pair.later)
            .expect("only an initial state has no writer");
        let last_read = self
            .readers(pair.first)
            .map(|(reader, _)| self.place[Event::start(reader)])
            .max();
        let by_reads = last_read
            .unwrap_or(0)
            .saturating_sub(self.place[self.commit(target)]);
        let written = self
            .writer(pair.first)
            .map_or(0, |writer| self.place[self.commit(writer)]);
        by_reads.max(written.saturating_sub(self.place[self.overwrite(target)]))
    }

    /// Adds the edges that follow from the order of two versions, or returns a cycle that one of
    /// them would close.
    pub(super) fn link(&mut self, pair: Pair, basis: Basis) -> Result<(), Vec<Step>> {
        let first = pair.first.0;
        let later = pair.later.0;
        let target = self
            .writer(pair.later)
            .expect("only an initial state has no writer");
        let writer = self.writer(pair.first);
        let writer = writer.map(|writer| (self.commit(writer), Why::Overwritten { first, later }));
        // The write dependency: the later writer follows the earlier one.
        self.put_behind(self.overwrite(target), writer.as_slice())?;
        // The anti-dependencies: each reader of the first version starts before the later writer
        // commits.
        let readers = self
            .readers(pair.first)
            .filter(|(reader, _)| *reader != target);
        let missed = |(reader, action)| {
            (
                Event::start(reader),
                Why::Missed {
                    action,
                    seen: first,
                    later,
                },
            )
        };
        let readers: Vec<_> = readers.map(missed).collect();
        self.put_behind(self.commit(target), &readers)?;
        // Recorded last, so a pair that closes a cycle leaves no edge behind.
        let cost = match basis {
            Basis::Known => COST_OF_FACT,
            Basis::Assumed => COST_OF_ASSUMPTION,
        };
        self.later[pair.first].push((pair.later, cost));
        Ok(())
    }

    pub(super) fn unlink(&mut self, pair: Pair) {
        self.later[pair.first].retain(|(later, _)| *later != pair.later);
    }

    /// Puts a transaction behind those that it read from and the one before it in its session, or
    /// returns a cycle.
    pub(super) fn put_behind_its_causes(
        &mut self,
        transaction: TransactionId,
    ) -> Result<(), Vec<Step>> {
        let writers = self
            .facts
            .reads(transaction.0)
            .iter()
            .filter(|_| self.has_reads())
            .filter_map(|read| {
                let writer = self.writer(VersionId(read.version))?;
                let action = read.action;
                Some((self.commit(writer), Why::Read { action }))
            });
        let previous = self.constraints[transaction].previous;
        let previous = previous.map(|previous| (self.commit(previous), Why::Session));
        let causes: Vec<_> = writers.chain(previous).collect();
        self.put_behind(Event::start(transaction), &causes)
    }

    /// Makes edges from `sources` to `target` point forwards. Edges that point forwards stay so.
    fn put_behind(&mut self, target: Event, sources: &[(Event, Why)]) -> Result<(), Vec<Step>> {
        let from = self.place[target] as usize;
        let last = sources
            .iter()
            .map(|(source, _)| self.place[*source] as usize)
            .max();
        self.steps += sources.len() as u64;
        let Some(last) = last.filter(|last| *last > from) else {
            return Ok(());
        };
        // Only the places from `target` to the last source can change. A path from `target` to a
        // source lies within them, because it only follows edges that point forwards.
        self.scan += 1;
        for (source, _) in sources {
            self.source_in[*source] = self.scan;
        }
        let moved = match self.descendants(from, last) {
            Ok(moved) => moved,
            Err(end) => {
                let closing = sources.iter().find(|(source, _)| *source == end);
                return Err(self.cycle(target, *closing.expect("the scan ends at a source")));
            }
        };
        // The events from `from` on change their order, so they must run again. The events that do
        // not depend on `target` close up, and the others follow. Both groups keep their order.
        self.rewind(from);
        let mut next = from;
        for place in from..=last {
            let event = self.at[place];
            if self.reached[event].scan != self.scan {
                (self.at[next], self.place[event]) = (event, next as u32);
                next += 1;
            }
        }
        for (place, event) in (next..).zip(moved) {
            (self.at[place], self.place[event]) = (event, place as u32);
        }
        Ok(())
    }

    /// Returns the events up to the place `last` that depend on the event at `first`, in order.
    /// Fails with the first source among them. One pass finds the cheapest paths, since only edges
    /// that point forwards count.
    fn descendants(&mut self, first: usize, last: usize) -> Result<Vec<Event>, Event> {
        let target = self.at[first];
        self.reached[target] = Reached {
            scan: self.scan,
            cost: 0,
            from: target,
            why: None,
        };
        let mut found = Vec::new();
        // Edges of real time are too many to store. They start at these reached commits, as (return
        // time, cost, commit). A commit is left out if another one returned no later and costs no
        // more.
        let mut returned: Vec<(u64, u32, Event)> = Vec::new();
        for place in first..=last {
            let event = self.at[place];
            let transaction = event.transaction();
            let Constraints {
                call,
                ret,
                previous,
                ..
            } = self.constraints[transaction];
            self.steps += 1;
            if event == Event::start(transaction) {
                for &(_, cost, commit) in returned.iter().filter(|(ret, ..)| *ret < call) {
                    self.reach(commit, event, cost + COST_OF_ORDER, Some(Why::RealTime));
                }
                if let Some(commit) = previous.map(|previous| self.commit(previous))
                    && self.reached[commit].scan == self.scan
                {
                    let cost = self.reached[commit].cost + COST_OF_ORDER;
                    self.reach(commit, event, cost, Some(Why::Session));
                }
            }
            let Reached { scan, cost, .. } = self.reached[event];
            if scan != self.scan {
                continue;
            }
            if self.source_in[event] == self.scan {
                return Err(event);
            }
            found.push(event);
            self.follow_edges(event, cost);
            let is_no_better = |other: &(u64, u32, Event)| other.0 <= ret && other.1 <= cost;
            if self.is_commit(event) && !returned.iter().any(is_no_better) {
                returned.retain(|other| other.0 < ret || other.1 < cost);
                returned.push((ret, cost, event));
            }
        }
        Ok(found)
    }

    /// Follows all edges from an event. `descendants` handles those of sessions and time.
    fn follow_edges(&mut self, event: Event, cost: u32) {
        let facts = self.facts;
        let transaction = event.transaction();
        if event == Event::start(transaction) {
            self.reach(event, self.commit(transaction), cost, None);
            let reads_current = self.constraints[transaction].reads_current;
            for read in facts.reads(transaction.0).iter().filter(|_| reads_current) {
                let action = read.action;
                let seen = read.version;
                for at in 0..self.later[VersionId(seen)].len() {
                    let (later, more) = self.later[VersionId(seen)][at];
                    let writer = TransactionId(facts.versions[later].writer);
                    let why = Why::Missed {
                        action,
                        seen,
                        later: later.0,
                    };
                    if writer != transaction {
                        self.reach(event, self.commit(writer), cost + more, Some(why));
                    }
                }
            }
        }
        let has_reads = self.has_reads();
        for first in self.written_at(event) {
            for read in facts.readers(first.0).filter(|_| has_reads) {
                let reader = TransactionId(read.operation);
                let action = read.action;
                let why = Why::Read { action };
                self.reach(event, Event::start(reader), cost + COST_OF_FACT, Some(why));
            }
            for at in 0..self.later[first].len() {
                let (later, more) = self.later[first][at];
                let writer = TransactionId(facts.versions[later].writer);
                let why = Why::Overwritten {
                    first: first.0,
                    later: later.0,
                };
                self.reach(event, self.overwrite(writer), cost + more, Some(why));
            }
        }
    }

    /// Notes a path to an event, unless a cheaper one is known. An edge that points backwards has
    /// not been added yet.
    fn reach(&mut self, from: Event, to: Event, cost: u32, why: Option<Why>) {
        self.steps += 1;
        let known = &mut self.reached[to];
        let scan = self.scan;
        if self.place[from] < self.place[to] && (known.scan != scan || cost < known.cost) {
            *known = Reached {
                scan,
                cost,
                from,
                why,
            };
        }
    }

    /// The path of the last scan from `target` to a source, and the new edge back.
    fn cycle(&self, target: Event, (source, closing): (Event, Why)) -> Vec<Step> {
        let step = |from: Event, to: Event, why| Step {
            from: from.transaction().0,
            to: to.transaction().0,
            why,
        };
        let mut cycle = vec![step(source, target, closing)];
        let mut event = source;
        while event != target {
            let Reached { from, why, .. } = self.reached[event];
            cycle.extend(why.map(|why| step(from, event, why)));
            event = from;
        }
        cycle.reverse();
        cycle
    }

    /// Moves the cursor back to `place`, and restores the versions that were current there.
    fn rewind(&mut self, place: usize) {
        while self.cursor > place {
            self.cursor -= 1;
            for version in self.written_at(self.at[self.cursor]) {
                let object = self.object(version);
                self.current[object] = self.replaced[version];
            }
        }
    }

    fn commit(&self, transaction: TransactionId) -> Event {
        Event(2 * transaction.0 + u32::from(self.isolation != Isolation::Serializable))
    }

    /// Whether a transaction comes after those that it read from.
    pub(super) fn has_reads(&self) -> bool {
        self.isolation != Isolation::ReadUncommitted
    }

    fn is_commit(&self, event: Event) -> bool {
        event == self.commit(event.transaction())
    }

    /// The event of a writer that must follow the commit of the version that it replaces.
    fn overwrite(&self, writer: TransactionId) -> Event {
        match self.isolation {
            Isolation::Snapshot => Event::start(writer),
            _ => self.commit(writer),
        }
    }

    /// The versions that become visible with an event.
    fn written_at(&self, event: Event) -> impl Iterator<Item = VersionId> + use<'a> {
        let writes = if self.is_commit(event) {
            self.facts.writes(event.transaction().0)
        } else {
            &[]
        };
        writes.iter().map(|version| VersionId(*version))
    }

    /// The transactions that must start before a version is replaced, each with its read.
    fn readers(&self, version: VersionId) -> impl Iterator<Item = (TransactionId, u32)> {
        let reads = self
            .facts
            .readers(version.0)
            .map(|read| (TransactionId(read.operation), read.action));
        reads.filter(|(reader, _)| self.constraints[*reader].reads_current)
    }

    fn writer(&self, version: VersionId) -> Option<TransactionId> {
        some(self.facts.versions[version].writer)
    }

    fn object(&self, version: VersionId) -> usize {
        self.facts.versions[version].object as usize
    }
}

fn some(transaction: u32) -> Option<TransactionId> {
    (transaction != NONE).then_some(TransactionId(transaction))
}
