//! Stores of every kind that sometimes make mistakes, watched by a monitor.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_clocks::SplitMix64;
use quorate_consistency::isolation::{Isolation, Monitor, Options};
use quorate_consistency::{Action, Operation, OperationId, Outcome, Seen, Transactions};

/// After this many further transactions, a monitor has forgotten all that it can.
pub(crate) const IDLE: usize = 30;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Data {
    Registers,
    Lists,
    Sets,
    Counters,
}

/// What a transaction reads.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Reads {
    /// The state of its commit.
    Newest,
    /// The state of its begin. Of two writers of a key, one fails.
    Snapshot,
    /// The state of its begin. Updates can be lost.
    UncheckedSnapshot,
    /// Each read the newest state.
    Committed,
}

pub(crate) struct Client {
    id: OperationId,
    call: u64,
    snapshot: usize,
    actions: Vec<(bool, usize)>,
    done: Option<(Vec<Action>, Outcome<Vec<Seen>>)>,
}

/// A store, its clients, and the monitor that watches them.
pub(crate) struct Run {
    random: SplitMix64,
    pub(crate) data: Data,
    reads: Reads,
    /// Whether a transaction ends when it commits.
    pub(crate) ends_at_once: bool,
    /// One transaction in `faults` reads an old state.
    faults: usize,
    /// The commit, the writer and the value of each version.
    versions: BTreeMap<usize, Vec<(usize, i64)>>,
    commits: usize,
    /// For each key in use, its name and its number of writes.
    keys: Vec<(usize, u32)>,
    next_key: usize,
    pub(crate) clients: Vec<Option<Client>>,
    pub(crate) monitor: Monitor,
    now: u64,
    pub(crate) ended: usize,
    history: BTreeMap<OperationId, Operation<Vec<Action>, Vec<Seen>>>,
}

fn text(number: impl ToString) -> Bytes {
    Bytes::from(number.to_string())
}

impl Run {
    fn answer(&self, key: usize, snapshot: usize, own: &[(usize, i64)]) -> Seen {
        let versions = self.versions.get(&key).into_iter().flatten();
        let seen = versions.take_while(|(commit, _)| *commit <= snapshot);
        let own = own.iter().filter(|(other, _)| *other == key);
        let mut values: Vec<_> = seen
            .map(|(_, value)| *value)
            .chain(own.map(|(_, value)| *value))
            .collect();
        match self.data {
            Data::Registers => Seen::Value(values.pop().map(text)),
            Data::Counters => {
                Seen::Value((!values.is_empty()).then(|| text(values.iter().sum::<i64>())))
            }
            Data::Lists | Data::Sets => Seen::List(values.into_iter().map(text).collect()),
        }
    }

    fn commit(&mut self, client: &Client) -> (Vec<Action>, Outcome<Vec<Seen>>) {
        let mut snapshot = match self.reads {
            Reads::Newest | Reads::Committed => self.commits,
            Reads::Snapshot | Reads::UncheckedSnapshot => client.snapshot,
        };
        if self.random.index(self.faults) == 0 {
            snapshot = snapshot.saturating_sub(1 + self.random.index(6));
        }
        let mut input = Vec::new();
        let mut seen = Vec::new();
        let mut own = Vec::new();
        for &(writes, place) in &client.actions {
            let (key, count) = &mut self.keys[place];
            let key = *key;
            let value = 1_i64 << *count;
            if !writes {
                let snapshot = if self.reads == Reads::Committed {
                    snapshot.min(
                        client.snapshot + self.random.index(self.commits - client.snapshot + 1),
                    )
                } else {
                    snapshot
                };
                input.push(Action::Read { key: text(key) });
                seen.push(self.answer(key, snapshot, &own));
                continue;
            }
            *count += 1;
            own.push((key, value));
            seen.push(Seen::Done);
            let key = text(key);
            let value = text(value);
            input.push(match self.data {
                Data::Registers => Action::Write { key, value },
                _ => Action::Append { key, value },
            });
        }
        let has_changed = |key| {
            let last = self.versions.get(key).and_then(|versions| versions.last());
            last.is_some_and(|(commit, _)| *commit > snapshot)
        };
        let must_fail =
            self.reads == Reads::Snapshot && own.iter().any(|(key, _)| has_changed(key));
        if must_fail || self.random.one_in(40) {
            return (input, Outcome::Failed);
        }
        let is_lost = self.random.one_in(40);
        if !is_lost || self.random.one_in(2) {
            self.commits += 1;
            for (key, value) in own {
                self.versions
                    .entry(key)
                    .or_default()
                    .push((self.commits, value));
            }
        }
        (
            input,
            if is_lost {
                Outcome::Unknown
            } else {
                Outcome::Ok(seen)
            },
        )
    }

    /// Returns the history up to now. Transactions that run have no answer.
    pub(crate) fn known(&self) -> Transactions {
        let mut all = self.history.clone();
        for (process, client) in self.clients.iter().enumerate() {
            if let Some(client) = client
                && let Some((input, _)) = &client.done
            {
                let running = Operation::unknown(process as u64, input.clone(), client.call);
                all.insert(client.id, running);
            }
        }
        all.into_values().collect()
    }

    /// Lets a random client begin, commit or end.
    pub(crate) fn step(&mut self, is_over: bool) {
        let process = self.random.index(self.clients.len());
        match self.clients[process].take() {
            None if is_over => {}
            None => self.begin(process),
            Some(mut client) if client.done.is_none() => {
                client.done = Some(self.commit(&client));
                if self.ends_at_once {
                    self.end(process, client);
                } else {
                    self.clients[process] = Some(client);
                }
            }
            Some(client) => self.end(process, client),
        }
    }

    fn begin(&mut self, process: usize) {
        for (key, writes) in &mut self.keys {
            // Lists grow, and there are 62 powers of two.
            if *writes > if self.data == Data::Registers { 40 } else { 20 } {
                self.monitor.forget(text(*key));
                self.now += 1;
                self.versions.remove(key);
                (*key, *writes) = (self.next_key, 0);
                self.next_key += 1;
            }
        }
        let count = 1 + self.random.index(3);
        let actions = (0..count).map(|_| {
            let writes = self.random.one_in(2);
            (writes, self.random.index(self.keys.len()))
        });
        let actions = actions.collect();
        self.now += 1;
        self.clients[process] = Some(Client {
            id: self.monitor.begin(process as u64),
            call: self.now,
            snapshot: self.commits,
            actions,
            done: None,
        });
    }

    fn end(&mut self, process: usize, client: Client) {
        let Some((input, output)) = client.done else {
            return;
        };
        self.now += 1;
        self.ended += 1;
        let ended = self.monitor.end(client.id, input.clone(), output.clone());
        assert_eq!(ended, Ok(()));
        let ended = Operation {
            process: process as u64,
            input,
            output,
            call: client.call,
            ret: self.now,
        };
        self.history.insert(client.id, ended);
    }
}

pub(crate) fn run(seed: u64, isolation: Isolation) -> (Run, Options) {
    let mut random = SplitMix64::new(seed);
    let data = [Data::Registers, Data::Lists, Data::Sets, Data::Counters][random.index(4)];
    let options = Options {
        sets: matches!(data, Data::Sets | Data::Counters),
        ..Options::default()
    };
    let keys = 1 + random.index(4);
    let run = Run {
        data,
        reads: [
            Reads::Newest,
            Reads::Snapshot,
            Reads::UncheckedSnapshot,
            Reads::Committed,
        ][random.index(4)],
        ends_at_once: random.one_in(4),
        faults: [60, 200, 1_000_000][random.index(3)],
        versions: BTreeMap::new(),
        commits: 0,
        keys: (0..keys).map(|key| (key, 0)).collect(),
        next_key: keys,
        clients: (0..2 + random.index(4)).map(|_| None).collect(),
        monitor: Monitor::new(isolation, options.clone()),
        now: 0,
        ended: 0,
        history: BTreeMap::new(),
        random,
    };
    (run, options)
}

/// Replays a history. After each transaction, `idle` empty ones fail.
pub(crate) fn watch(
    history: &Transactions,
    options: &Options,
    isolation: Isolation,
    idle: usize,
) -> Monitor {
    let mut events = Vec::new();
    for (number, operation) in history.operations.iter().enumerate() {
        events.push((operation.call, false, number));
        events.push((operation.ret, true, number));
    }
    // At the same time, calls come first.
    events.sort_unstable();
    let mut monitor = Monitor::new(isolation, options.clone());
    let mut running = vec![None; history.len()];
    for (_, _, number) in events {
        let operation = history.operations[number].clone();
        let Some(transaction) = running[number] else {
            running[number] = Some(monitor.begin(operation.process));
            continue;
        };
        let ended = monitor.end(transaction, operation.input, operation.output);
        assert_eq!(ended, Ok(()));
        for _ in 0..idle {
            let empty = monitor.begin(u64::MAX);
            assert_eq!(monitor.end(empty, Vec::new(), Outcome::Failed), Ok(()));
        }
    }
    monitor
}
