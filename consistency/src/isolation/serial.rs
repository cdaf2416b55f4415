//! Looks for an order in which the transactions could have run one after the other.
//!
//! A correct database has such an order, and the search finds it in one pass: transactions run in
//! the order in which they returned, but each one first lets those run that it depends on. Whether
//! the result is right is [checked](run) afterwards.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

use super::facts::{Facts, has_times};
use super::ids::{NONE, TransactionId};
use super::promise::Order;

/// The versions of each object in an assumed order.
#[derive(Clone)]
pub(super) struct Sequence {
    /// For each version, its place. Places are counted over all objects.
    pub(super) place: Vec<u32>,
    /// For each place, the version.
    pub(super) at: Vec<u32>,
}

impl Sequence {
    /// Returns the next version of the same object.
    pub(super) fn next(&self, facts: &Facts<'_>, version: u32) -> Option<u32> {
        let next = self.place[version as usize] + 1;
        let object = facts.versions[version as usize].object;
        (next < facts.span(object).end).then(|| self.at[next as usize])
    }
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    /// The transaction was not visited yet.
    Waiting,
    /// The transaction is on the stack, below those that must run first.
    Entered,
    Done,
}

struct Simulation<'a, 'b> {
    facts: &'b Facts<'a>,
    is_serial: bool,
    state: Vec<State>,
    /// For each object, the last version written.
    current: Vec<u32>,
    /// For each version, its first reader that may still wait.
    reader: Vec<u32>,
    /// For each open version, the first return and the last call of the transactions that wrote or
    /// read it.
    spans: Vec<Span>,
    /// The versions of each object, the open ones in the order of their spans.
    at: Vec<u32>,
    /// For each object, the first place in `at` whose writer may still wait.
    writer: Vec<u32>,
}

/// The times of the transactions that write or read a version.
#[derive(Clone, Copy, Default)]
struct Span {
    /// The first return.
    ret: u64,
    /// The last call.
    call: u64,
}

/// Returns all committed transactions, in an order in which they may have run. With `is_serial`,
/// the readers of a version run before it is replaced. Otherwise a transaction only follows those
/// that it read from.
pub(super) fn simulate(facts: &Facts<'_>, is_serial: bool) -> Vec<TransactionId> {
    let spans = spans(facts);
    let mut at: Vec<u32> = (0..facts.versions.len() as u32).collect();
    for object in 0..facts.objects.len() as u32 - 1 {
        let open = facts.objects[object as usize].open as usize..facts.span(object).end as usize;
        if open.len() > 1 {
            at[open].sort_by_key(|version| {
                let Span { ret, call } = spans[*version as usize];
                ret.min(call)
            });
        }
    }
    let mut simulation = Simulation {
        facts,
        is_serial,
        state: vec![State::Waiting; facts.committed.len()],
        current: facts.objects.iter().map(|object| object.first).collect(),
        reader: facts.readers_of.clone(),
        spans,
        at,
        writer: facts.objects.iter().map(|object| object.open).collect(),
    };
    let counted = (0..facts.committed.len() as u32).filter(|one| facts.committed[*one as usize]);
    let mut by_return: Vec<_> = counted.map(|one| (facts.ret(one), one)).collect();
    by_return.sort_unstable();
    let mut order = Vec::with_capacity(by_return.len());
    let mut stack = Vec::new();
    for (_, transaction) in by_return {
        if simulation.state[transaction as usize] == State::Waiting {
            stack.push(transaction);
        }
        while let Some(&top) = stack.last() {
            simulation.state[top as usize] = State::Entered;
            if let Some(before) = simulation.needed_before(top) {
                stack.push(before);
                continue;
            }
            stack.pop();
            simulation.state[top as usize] = State::Done;
            for &version in facts.writes(top) {
                let object = facts.versions[version as usize].object;
                simulation.current[object as usize] = version;
            }
            order.push(TransactionId(top));
        }
    }
    order
}

impl Simulation<'_, '_> {
    /// Returns a waiting transaction that must run before this one.
    fn needed_before(&mut self, transaction: u32) -> Option<u32> {
        let facts = self.facts;
        let previous = facts.previous[transaction as usize];
        if self.waits(previous) {
            return Some(previous);
        }
        let read = facts.reads(transaction).iter();
        let mut writers = read.map(|read| facts.versions[read.version as usize].writer);
        if let Some(writer) = writers.find(|writer| self.waits(*writer)) {
            return Some(writer);
        }
        for &version in facts.writes(transaction) {
            let object = facts.versions[version as usize].object;
            let open = facts.objects[object as usize].open;
            let before = version.min(open) - 1;
            let writer = facts.versions[before as usize].writer;
            if self.waits(writer) {
                return Some(writer);
            }
            if !self.is_serial {
                continue;
            }
            let reader = self.reader(before, transaction);
            if reader.is_some() {
                return reader;
            }
            if version >= open {
                let needed = self.open(object, version, transaction);
                if needed.is_some() {
                    return needed;
                }
            }
        }
        None
    }

    /// Returns a transaction that must run before an open version is written.
    fn open(&mut self, object: u32, version: u32, writer: u32) -> Option<u32> {
        let end = self.facts.span(object).end;
        let writer_at = |at: &[u32], place: u32| {
            let version = at[place as usize];
            (version, self.facts.versions[version as usize].writer)
        };
        let mut first = self.writer[object as usize];
        while first < end && !self.waits(writer_at(&self.at, first).1) {
            first += 1;
        }
        self.writer[object as usize] = first;
        // A version is older than this one if a transaction that used it returned before the last
        // user of this one was called.
        let last_call = self.spans[version as usize].call;
        for place in first..end {
            let (other, other_writer) = writer_at(&self.at, place);
            let Span { ret, call } = self.spans[other as usize];
            if ret.min(call) >= last_call {
                break;
            }
            if ret < last_call && other_writer != writer && self.waits(other_writer) {
                return Some(other_writer);
            }
        }
        self.reader(self.current[object as usize], writer)
    }

    /// Returns a waiting transaction that read this version, other than `writer`.
    fn reader(&mut self, version: u32, writer: u32) -> Option<u32> {
        let facts = self.facts;
        let next = &mut self.reader[version as usize];
        while *next < facts.readers_of[version as usize + 1] {
            let reader = facts.reads[facts.readers[*next as usize] as usize].operation;
            if reader != writer && self.state[reader as usize] == State::Waiting {
                return Some(reader);
            }
            *next += 1;
        }
        None
    }

    fn waits(&self, transaction: u32) -> bool {
        transaction != NONE && self.state[transaction as usize] == State::Waiting
    }
}

fn spans(facts: &Facts<'_>) -> Vec<Span> {
    let mut spans = vec![Span::default(); facts.versions.len()];
    for object in 0..facts.objects.len() as u32 - 1 {
        for version in facts.objects[object as usize].open..facts.span(object).end {
            let writer = facts.versions[version as usize].writer;
            let mut span = Span {
                ret: facts.ret(writer),
                call: facts.call(writer),
            };
            for reader in facts.readers(version) {
                span.ret = span.ret.min(facts.ret(reader.operation));
                span.call = span.call.max(facts.call(reader.operation));
            }
            spans[version as usize] = span;
        }
    }
    spans
}

/// Returns the versions in the order in which these transactions write them.
pub(super) fn sequence(facts: &Facts<'_>, order: &[TransactionId]) -> Sequence {
    let mut rank = vec![NONE; facts.committed.len()];
    for (place, transaction) in order.iter().enumerate() {
        rank[*transaction] = place as u32;
    }
    let mut at: Vec<u32> = (0..facts.versions.len() as u32).collect();
    let mut place = at.clone();
    for object in 0..facts.objects.len() as u32 - 1 {
        let open = facts.objects[object as usize].open..facts.span(object).end;
        if open.len() > 1 {
            let versions = &mut at[open.start as usize..open.end as usize];
            versions.sort_by_key(|one| rank[facts.versions[*one as usize].writer as usize]);
            for (number, version) in open.zip(versions) {
                place[*version as usize] = number;
            }
        }
    }
    Sequence { place, at }
}

/// Runs the transactions one after the other. Returns the strongest order that they respect; `None`
/// if a read would return something else.
pub(super) fn run(
    facts: &Facts<'_>,
    sequence: &Sequence,
    order: &[TransactionId],
) -> Option<Order> {
    let mut current: Vec<u32> = facts.objects.iter().map(|object| object.first).collect();
    let mut is_done = vec![false; facts.committed.len()];
    let mut respects = Order::RealTime;
    let mut last_call = 0;
    for &TransactionId(transaction) in order {
        let previous = facts.previous[transaction as usize];
        if previous != NONE && !is_done[previous as usize] {
            respects = Order::Any;
        }
        if facts.ret(transaction) < last_call {
            respects = respects.min(Order::Session);
        }
        last_call = last_call.max(facts.call(transaction));
        let mut versions = facts.reads(transaction).iter().map(|read| read.version);
        let is_current = |version: u32| {
            let object = facts.versions[version as usize].object;
            current[object as usize] == version
        };
        if !versions.all(is_current) {
            return None;
        }
        for &version in facts.writes(transaction) {
            let current = &mut current[facts.versions[version as usize].object as usize];
            if sequence.next(facts, *current) != Some(version) {
                return None;
            }
            *current = version;
        }
        is_done[transaction as usize] = true;
    }
    Some(respects)
}

/// Returns the transactions that took effect, by their calls. Without times, they stay in the order
/// of the history, unless that lists one session after the other. Then each session is spread
/// evenly over the whole run.
pub(super) fn by_call(facts: &Facts<'_>) -> Vec<TransactionId> {
    let mut order: Vec<_> = (0..facts.committed.len() as u32)
        .map(TransactionId)
        .filter(|one| facts.committed[*one])
        .collect();
    if has_times(facts.history) {
        order.sort_by_key(|one| facts.call(one.0));
        return order;
    }
    let process = |one: &TransactionId| facts.history.operations[*one].process;
    let sessions = || order.chunk_by(|one, next| process(one) == process(next));
    let mut processes = BTreeSet::new();
    if !sessions().all(|session| processes.insert(process(&session[0]))) {
        return order;
    }
    let mut spread = Vec::with_capacity(order.len());
    for session in sessions() {
        let share = u64::MAX / (session.len() as u64 + 1);
        spread.extend(
            session
                .iter()
                .zip(1..)
                .map(|(one, number)| (share * number, *one)),
        );
    }
    spread.sort_unstable();
    spread.into_iter().map(|(_, one)| one).collect()
}
