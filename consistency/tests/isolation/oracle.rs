//! Judges any small history by brute force, whatever its reads returned.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_consistency::isolation::{Isolation, Options, Order, Promise};
use quorate_consistency::{Action, Operation, Outcome, Seen, Transactions};

use super::definitions::Case;
use super::watched::Data;

type Transaction = Operation<Vec<Action>, Vec<Seen>>;

/// A write or an append.
#[derive(Clone, Copy)]
struct Write<'a> {
    transaction: usize,
    action: usize,
    key: &'a Bytes,
    value: &'a Bytes,
}

/// A read of a transaction that committed.
#[derive(Clone, Copy)]
pub(crate) struct Read<'a> {
    transaction: usize,
    action: usize,
    pub(crate) key: &'a Bytes,
    pub(crate) seen: &'a Seen,
}

/// Needs a history that writes each value once, and never the initial value.
pub(crate) struct Oracle<'a> {
    history: &'a Transactions,
    pub(crate) options: &'a Options,
    writes: Vec<Write<'a>>,
    pub(crate) reads: Vec<Read<'a>>,
    data: BTreeMap<&'a Bytes, Data>,
}

impl<'a> Oracle<'a> {
    pub(crate) fn new(history: &'a Transactions, options: &'a Options) -> Self {
        let mut writes = Vec::new();
        let mut reads = Vec::new();
        for (transaction, operation) in history.operations.iter().enumerate() {
            for (action, input) in operation.input.iter().enumerate() {
                match (input, &operation.output) {
                    (Action::Write { key, value } | Action::Append { key, value }, _) => {
                        writes.push(Write {
                            transaction,
                            action,
                            key,
                            value,
                        });
                    }
                    (Action::Read { key }, Outcome::Ok(seen)) => reads.push(Read {
                        transaction,
                        action,
                        key,
                        seen: &seen[action],
                    }),
                    (Action::Read { .. }, _) => {}
                }
            }
        }
        let mut oracle = Self {
            history,
            options,
            writes,
            reads,
            data: BTreeMap::new(),
        };
        let actions = history.operations.iter().flat_map(|one| &one.input);
        let keys: BTreeSet<_> = actions.map(Action::key).collect();
        let data = keys.into_iter().map(|key| (key, oracle.find_data(key)));
        oracle.data = data.collect();
        oracle
    }

    pub(crate) fn keeps(&self, promise: Promise) -> bool {
        let case = LazyCell::new(|| self.case());
        let reads = || self.reads.iter();
        let is_committed = || self.lists_agree() && reads().all(|read| self.is_committed(read));
        let keeps = reads().all(|read| self.is_possible(read))
            && (promise.isolation == Isolation::ReadUncommitted || is_committed())
            && case.keeps(promise);
        if promise.isolation == Isolation::Serializable {
            let is_serial = case.has_order(|order| self.is_serial(&case, promise.order, order));
            let history = self.history;
            assert_eq!(keeps, is_serial, "definitions of {promise}: {history:?}");
        }
        keeps
    }

    /// Returns the promises that the history keeps.
    pub(crate) fn kept(&self) -> Vec<Promise> {
        let mut kept: Vec<Promise> = Vec::new();
        // The strongest promises come first, and decide those that they imply.
        for promise in Promise::all().collect::<Vec<_>>().into_iter().rev() {
            if kept.iter().any(|stronger| stronger.implies(promise)) || self.keeps(promise) {
                kept.push(promise);
            }
        }
        kept
    }

    /// Whether the transactions return their answers if they run one after the other.
    fn is_serial(&self, case: &Case, order: Order, commits: &[usize]) -> bool {
        let mut store: BTreeMap<&Bytes, Vec<Bytes>> = BTreeMap::new();
        for (place, &transaction) in commits.iter().enumerate() {
            let mut later = commits[place + 1..].iter();
            if later.any(|later| case.before(order, *later, transaction)) {
                return false;
            }
            let operation = &self.history.operations[transaction];
            for (at, action) in operation.input.iter().enumerate() {
                let state = store.entry(action.key()).or_default();
                match (action, &operation.output) {
                    (Action::Write { value, .. } | Action::Append { value, .. }, _) => {
                        state.push(value.clone());
                    }
                    (Action::Read { key }, Outcome::Ok(seen)) => {
                        if !self.returns(key, state, &seen[at]) {
                            return false;
                        }
                    }
                    (Action::Read { .. }, _) => {}
                }
            }
        }
        true
    }

    /// Whether a key returns this answer after these writes.
    fn returns(&self, key: &Bytes, written: &[Bytes], seen: &Seen) -> bool {
        let mut values = self.values(key, seen);
        match self.data(key) {
            Data::Registers => values.first() == written.last().or(self.options.initial.as_ref()),
            Data::Lists => values == written,
            Data::Sets | Data::Counters => {
                let mut written = written.to_vec();
                written.sort();
                values.sort();
                values == written
            }
        }
    }

    pub(crate) fn data(&self, key: &Bytes) -> Data {
        self.data[key]
    }

    /// Returns what a key holds, as far as the history shows it.
    fn find_data(&self, key: &Bytes) -> Data {
        let actions = || self.history.operations.iter().flat_map(|one| &one.input);
        let is_append = |action: &Action| matches!(action, Action::Append { .. });
        let has_value = self
            .reads_of(key)
            .any(|read| matches!(read.seen, Seen::Value(Some(_))));
        let has_lists = self.options.sets
            || actions().any(is_append)
            || (self.reads.iter()).any(|read| matches!(read.seen, Seen::List(_)));
        let write = actions().find(|one| one.key() == key && !matches!(one, Action::Read { .. }));
        match write {
            Some(Action::Write { .. }) => Data::Registers,
            None if has_value || !has_lists => Data::Registers,
            _ if has_value => Data::Counters,
            _ if self.options.sets => Data::Sets,
            _ => Data::Lists,
        }
    }

    pub(crate) fn reads_of(&self, key: &Bytes) -> impl Iterator<Item = &Read<'a>> {
        self.reads.iter().filter(move |read| read.key == key)
    }

    /// Returns the transaction of each write to a key.
    pub(crate) fn writers(&self, key: &Bytes) -> impl Iterator<Item = &Transaction> {
        let writes = self.writes.iter().filter(move |write| write.key == key);
        writes.map(|write| &self.history.operations[write.transaction])
    }

    /// Whether a read returned a value whose writer was called after the reader had returned.
    pub(crate) fn reads_future(&self) -> bool {
        let operations = &self.history.operations;
        self.reads.iter().any(|read| {
            let mut writers = self.foreign_writers(read).into_iter();
            writers.any(|writer| operations[read.transaction].ret < operations[writer].call)
        })
    }

    fn values(&self, key: &Bytes, seen: &Seen) -> Vec<Bytes> {
        match seen {
            Seen::List(list) => list.clone(),
            Seen::Value(Some(sum)) if self.data(key) == Data::Counters => {
                let sum: u64 = str::from_utf8(sum).unwrap().parse().unwrap();
                let powers = (0..63).map(|bit| 1 << bit).filter(|power| sum & power != 0);
                powers.map(|power: u64| power.to_string().into()).collect()
            }
            Seen::Value(value) => value.iter().cloned().collect(),
            Seen::Untold | Seen::Done => panic!("{seen:?} is no answer to a read"),
        }
    }

    fn writer(&self, key: &Bytes, value: &Bytes) -> Option<usize> {
        let mut writes = self.writes.iter();
        let write = writes.find(|write| write.key == key && write.value == value);
        write.map(|write| write.transaction)
    }

    /// Returns what a transaction wrote to a key before the action `end`.
    fn written(&self, transaction: usize, key: &Bytes, end: usize) -> Vec<Bytes> {
        let writes = self.writes.iter().filter(|write| {
            write.transaction == transaction && write.key == key && write.action < end
        });
        writes.map(|write| write.value.clone()).collect()
    }

    /// Returns the values that a read saw of other transactions.
    fn foreign(&self, read: &Read<'_>) -> Vec<Bytes> {
        let mut values = self.values(read.key, read.seen);
        values.retain(|value| {
            let writer = self.writer(read.key, value);
            writer.is_some_and(|writer| writer != read.transaction)
        });
        values
    }

    fn foreign_writers(&self, read: &Read<'_>) -> Vec<usize> {
        let values = self.foreign(read).into_iter();
        let writers = values.filter_map(|value| self.writer(read.key, &value));
        writers.collect()
    }

    /// The rule of every isolation: a read returns values that were written, each once. Of its own
    /// transaction, it returns exactly the earlier writes.
    fn is_possible(&self, read: &Read<'_>) -> bool {
        let own = self.written(read.transaction, read.key, read.action);
        let foreign = self.foreign(read);
        let is_distinct = foreign.iter().collect::<BTreeSet<_>>().len() == foreign.len();
        is_distinct && self.returns(read.key, &[foreign, own].concat(), read.seen)
    }

    /// The rule from read committed on: a read returns whole transactions that did not fail. Each
    /// element of a set is an object of its own.
    fn is_committed(&self, read: &Read<'_>) -> bool {
        let foreign = self.foreign(read);
        let mut writers = self.foreign_writers(read);
        writers.dedup();
        let whole = writers.iter();
        let whole = whole.flat_map(|writer| self.written(*writer, read.key, usize::MAX));
        let whole: Vec<_> = whole.collect();
        let is_whole = match self.data(read.key) {
            Data::Registers => foreign.last() == whole.last(),
            Data::Lists => foreign == whole,
            Data::Sets | Data::Counters => true,
        };
        let has_failed = |at: &usize| self.history.operations[*at].output == Outcome::Failed;
        is_whole && !writers.iter().any(has_failed)
    }

    /// Whether each read of a list is a prefix of the longest one.
    pub(crate) fn lists_agree(&self) -> bool {
        self.reads.iter().all(|read| {
            let values = self.values(read.key, read.seen);
            self.data(read.key) != Data::Lists || self.longest(read.key).starts_with(&values)
        })
    }

    /// Returns the first of the longest reads of a list.
    fn longest(&self, key: &Bytes) -> Vec<Bytes> {
        let lists = self.reads_of(key).map(|read| self.values(key, read.seen));
        let longest = lists.min_by_key(|list| std::cmp::Reverse(list.len()));
        longest.unwrap_or_default()
    }

    /// Translates the history into the objects, writers and readers of the definitions.
    fn case(&self) -> Case {
        let mut objects = BTreeMap::new();
        let mut object = |key: &'a Bytes, element: Option<&'a Bytes>| {
            let next = objects.len() as u8;
            *objects.entry((key, element)).or_insert(next)
        };
        let is_set = |key| matches!(self.data(key), Data::Sets | Data::Counters);
        let mut case = Case {
            history: self.history.clone(),
            reads: vec![Vec::new(); self.history.len()],
            writes: vec![BTreeSet::new(); self.history.len()],
            shown: BTreeMap::new(),
        };
        for write in &self.writes {
            let element = is_set(write.key).then_some(write.value);
            case.writes[write.transaction].insert(object(write.key, element));
        }
        for read in &self.reads {
            let foreign = self.foreign(read);
            let reads = &mut case.reads[read.transaction];
            if is_set(read.key) {
                for write in &self.writes {
                    if write.key == read.key && write.transaction != read.transaction {
                        let from = foreign.contains(write.value).then_some(write.transaction);
                        reads.push((object(read.key, Some(write.value)), from, read.action));
                    }
                }
                continue;
            }
            let is_list = self.data(read.key) == Data::Lists;
            let own = self.written(read.transaction, read.key, read.action);
            if is_list || own.is_empty() {
                let from = foreign.last().and_then(|last| self.writer(read.key, last));
                reads.push((object(read.key, None), from, read.action));
            }
            if is_list {
                let writers = self.writers_shown(read.key);
                case.shown.insert(object(read.key, None), writers);
            }
        }
        case
    }

    /// Returns the writer of each element of a list. A writer whose last append is missing comes
    /// once more at the end.
    fn writers_shown(&self, key: &Bytes) -> Vec<usize> {
        let longest = self.longest(key);
        let writers = longest.iter().filter_map(|value| self.writer(key, value));
        let unfinished = writers.clone().filter(|writer| {
            let written = self.written(*writer, key, usize::MAX);
            written.last().is_some_and(|last| !longest.contains(last))
        });
        writers.chain(unfinished).collect()
    }
}
