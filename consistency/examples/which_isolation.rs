//! Records transactions of two stores, and finds out which isolation each one keeps.
//!
//! The first store runs one transaction after the other. The second one gives each transaction a
//! snapshot, and lets it commit unless another one changed the same keys in the meantime.
//!
//! `cargo run --release --example which_isolation 1000000` judges a million transactions of each
//! store.
// An example may read the clock and its arguments.
#![allow(clippy::disallowed_methods)]

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Instant;

use bytes::Bytes;
use quorate_clocks::SplitMix64;
use quorate_consistency::formats::read_elle;
use quorate_consistency::isolation::{Options, diagnose};
use quorate_consistency::{Action, Operation, Outcome, ReadLimits, Seen, Transactions};

const PROCESSES: usize = 16;
/// The number of keys in use. After this many writes, a key is replaced.
const KEYS: usize = 16;
const WRITES: usize = 32;

/// A store of lists. Versions are counted by commits.
#[derive(Default)]
struct Store {
    lists: BTreeMap<usize, Vec<(usize, Bytes)>>,
    commits: usize,
}

impl Store {
    fn read(&self, key: usize, snapshot: usize) -> Vec<Bytes> {
        let list = self.lists.get(&key).map_or(&[][..], Vec::as_slice);
        let seen = list.iter().take_while(|(commit, _)| *commit <= snapshot);
        seen.map(|(_, value)| value.clone()).collect()
    }

    fn has_changed(&self, key: usize, since: usize) -> bool {
        let last = self.lists.get(&key).and_then(|list| list.last());
        last.is_some_and(|(commit, _)| *commit > since)
    }
}

struct Client {
    call: u64,
    snapshot: usize,
    actions: Vec<(bool, usize)>,
}

/// Runs transactions of 1 to 4 actions. Clients call and commit in a random order.
fn record(transactions: usize, has_snapshots: bool) -> Transactions {
    let mut random = SplitMix64::new(1);
    let mut store = Store::default();
    let mut history = Transactions::new();
    let mut clients: Vec<Option<Client>> = (0..PROCESSES).map(|_| None).collect();
    let mut keys: Vec<(usize, usize)> = (0..KEYS).map(|key| (key, 0)).collect();
    let mut time = 0;
    let mut next_key = KEYS;
    let mut next_value = 0;
    let name = |key: usize| Bytes::from(key.to_string());
    while history.len() < transactions {
        time += 1;
        let process = random.index(PROCESSES);
        let Some(client) = clients[process].take() else {
            let actions = (0..1 + random.index(4)).map(|_| {
                let place = random.index(KEYS);
                let writes = random.one_in(2);
                let (key, count) = &mut keys[place];
                let chosen = *key;
                *count += usize::from(writes);
                if *count == WRITES {
                    (*key, *count) = (next_key, 0);
                    next_key += 1;
                }
                (writes, chosen)
            });
            clients[process] = Some(Client {
                call: time,
                snapshot: store.commits,
                actions: actions.collect(),
            });
            continue;
        };
        let snapshot = if has_snapshots {
            client.snapshot
        } else {
            store.commits
        };
        let mut writes = client.actions.iter().filter(|(writes, _)| *writes);
        let has_failed = writes.any(|(_, key)| store.has_changed(*key, snapshot));
        let mut input = Vec::new();
        let mut seen = Vec::new();
        let mut own = Vec::new();
        for (writes, key) in client.actions {
            if writes {
                let value = Bytes::from(next_value.to_string());
                next_value += 1;
                input.push(Action::Append {
                    key: name(key),
                    value: value.clone(),
                });
                seen.push(Seen::Done);
                own.push((key, value));
            } else {
                let mut list = store.read(key, snapshot);
                let appended = own.iter().filter(|(other, _)| *other == key);
                list.extend(appended.map(|(_, value)| value.clone()));
                input.push(Action::Read { key: name(key) });
                seen.push(Seen::List(list));
            }
        }
        if !has_failed {
            store.commits += 1;
            for (key, value) in own {
                store
                    .lists
                    .entry(key)
                    .or_default()
                    .push((store.commits, value));
            }
        }
        history.push(Operation {
            process: process as u64,
            input,
            output: if has_failed {
                Outcome::Failed
            } else {
                Outcome::Ok(seen)
            },
            call: client.call,
            ret: time,
        });
    }
    history
}

/// Writes the history as Jepsen does.
fn to_edn(history: &Transactions) -> String {
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    let mut events: Vec<(u64, String)> = Vec::new();
    for operation in &history.operations {
        let seen = match &operation.output {
            Outcome::Ok(seen) => Some(seen),
            Outcome::Failed | Outcome::Unknown => None,
        };
        let mut event = |time, kind, seen: Option<&Vec<Seen>>| {
            let mut line = format!(
                "{{:process {}, :type {kind}, :f :txn, :value [",
                operation.process
            );
            for (at, action) in operation.input.iter().enumerate() {
                match (action, seen.map(|seen| &seen[at])) {
                    (Action::Read { key }, Some(Seen::List(list))) => {
                        let list: Vec<_> = list.iter().map(text).collect();
                        let _ = write!(line, "[:r {} [{}]]", text(key), list.join(" "));
                    }
                    (Action::Append { key, value }, _) => {
                        let _ = write!(line, "[:append {} {}]", text(key), text(value));
                    }
                    (action, _) => {
                        let _ = write!(line, "[:r {} nil]", text(action.key()));
                    }
                }
            }
            events.push((time, line + "]}\n"));
        };
        event(operation.call, ":invoke", None);
        event(
            operation.ret,
            if seen.is_some() { ":ok" } else { ":fail" },
            seen,
        );
    }
    events.sort_by_key(|(time, _)| *time);
    events.into_iter().map(|(_, line)| line).collect()
}

fn main() {
    let transactions = std::env::args().nth(1).and_then(|count| count.parse().ok());
    for has_snapshots in [false, true] {
        let file = to_edn(&record(transactions.unwrap_or(2_000), has_snapshots));
        let start = Instant::now();
        let history = read_elle(file.as_bytes(), ReadLimits::default()).expect("a valid history");
        let read = start.elapsed();
        let start = Instant::now();
        let diagnosis = diagnose(&history, &Options::default()).expect("a usable history");
        let kept: Vec<_> = diagnosis.kept().iter().map(ToString::to_string).collect();
        println!("{} transactions keep {}", history.len(), kept.join(" and "));
        println!(
            "  {} MB read in {read:.2?}, judged in {:.2?}",
            file.len() / 1_000_000,
            start.elapsed()
        );
        for (promise, anomaly) in diagnosis.broken() {
            println!(
                "  not {promise}: {}\n{}",
                anomaly.kind,
                anomaly.explain(&history)
            );
        }
        let expected = if has_snapshots {
            "strong snapshot isolation"
        } else {
            "strict serializable"
        };
        assert!(kept.iter().any(|kept| kept == expected));
    }
}

#[test]
fn each_store_keeps_its_isolation() {
    main();
}
