//! How fast checkers find out which isolation a database kept.

use std::collections::BTreeMap;
use std::hint::black_box;

use adya::history::{Interner, Mop, Op, OpType, ReadValue, Scalar};
use bytes::Bytes;
use quorate_clocks::SplitMix64;
use quorate_consistency::isolation::{Options, Promise, diagnose};
use quorate_consistency::{Action, Operation, Outcome, Seen, Transactions};
use quorate_measure::{Rounds, Row, Summary, method};

use crate::Meter;
use crate::measure::at_least_one;
use crate::output::Output;

const PROCESSES: usize = 16;
/// The number of lists in use. After this many elements, a list is replaced.
const LISTS: usize = 16;
const ELEMENTS: u64 = 32;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The number of transactions of each history
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one::<usize>)]
    transactions: usize,
    /// Runs of each checker. An interval needs at least 6
    #[arg(long, default_value_t = 6)]
    runs: usize,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn report(arguments: &Arguments, meter: Option<Meter>) {
    arguments.output.explain(&format!(
        "{} transactions over lists by {PROCESSES} clients: the processor time, and the peak \
         memory of the\ncheck, without the history. Quorate judges 30 promises, and adya strict \
         serializability.\n{}",
        arguments.transactions,
        method(arguments.runs)
    ));
    if meter.is_none() {
        let how = "To measure the memory, too, run cargo with `--bin count-memory`.";
        arguments.output.explain(how);
    }
    for (title, has_snapshots) in [
        ("strict serializability", false),
        ("snapshot isolation", true),
    ] {
        let history = history(arguments.transactions, has_snapshots);
        let theirs = converted(&history);
        let ours = || {
            let diagnosis = diagnose(&history, &Options::default()).expect("a usable history");
            diagnosis.verdict(Promise::STRICT_SERIALIZABLE).holds()
        };
        let adya = || {
            let report = adya::check(&theirs, adya::Workload::ListAppend, &adya::Opts::default());
            report.valid == adya::Valid::True
        };
        let checkers: [(&str, &dyn Fn() -> bool); 2] = [("quorate", &ours), ("adya", &adya)];
        let times = Rounds::new(checkers.map(|(name, _)| name), arguments.runs).measure(|at| {
            let (_, check) = checkers[at];
            let started = crate::processor_time();
            assert_eq!(black_box(check()), !has_snapshots, "wrong verdict");
            let took = crate::processor_time() - started;
            took.as_nanos() as f64 / history.len() as f64
        });
        let title = format!("a history with {title}");
        let time = Row::new(format!("{title}: time"), "ns", times);
        arguments.output.show(&time);
        let bytes = checkers.iter().filter_map(|(name, check)| {
            let allocated = meter?(&mut || _ = black_box(check()));
            let bytes = allocated.peak_bytes as f64 / history.len() as f64;
            Some(Summary::exact(name, bytes))
        });
        let bytes: Vec<_> = bytes.collect();
        if !bytes.is_empty() {
            let memory = Row::new(format!("{title}: memory"), "bytes", bytes);
            arguments.output.show(&memory);
        }
    }
}

/// A list, with the number of the commit that added each element.
type List = Vec<(usize, Bytes)>;

struct Client {
    call: u64,
    snapshot: usize,
    /// Whether each action appends, and the list.
    actions: Vec<(bool, usize)>,
}

/// Runs transactions of one to four actions. They see the newest state, or a snapshot as of their
/// begin. Of two that append to a list at the same time, one fails.
fn history(transactions: usize, has_snapshots: bool) -> Transactions {
    let mut random = SplitMix64::new(1);
    let mut below = |end: usize| random.below(end as u64) as usize;
    let mut lists: BTreeMap<usize, List> = BTreeMap::new();
    let mut keys: Vec<(usize, u64)> = (0..LISTS).map(|key| (key, 0)).collect();
    let mut time = 0;
    let mut commits = 0;
    let mut next_key = LISTS;
    let mut next_value = 0;
    let mut clients: [Option<Client>; PROCESSES] = [const { None }; PROCESSES];
    let mut history = Transactions::new();
    let name = |number: usize| Bytes::from(number.to_string());
    while history.len() < transactions {
        time += 1;
        let process = below(PROCESSES);
        let Some(client) = clients[process].take() else {
            let mut actions = Vec::new();
            for _ in 0..=below(4) {
                let appends = below(2) == 0;
                let place = below(LISTS);
                let (key, elements) = &mut keys[place];
                actions.push((appends, *key));
                *elements += u64::from(appends);
                if *elements == ELEMENTS {
                    *key = next_key;
                    *elements = 0;
                    next_key += 1;
                }
            }
            clients[process] = Some(Client {
                call: time,
                snapshot: commits,
                actions,
            });
            continue;
        };
        let snapshot = if has_snapshots {
            client.snapshot
        } else {
            commits
        };
        let mut input = Vec::new();
        let mut seen = Vec::new();
        let mut own = Vec::new();
        for (appends, key) in client.actions {
            if appends {
                next_value += 1;
                own.push((key, name(next_value)));
                input.push(Action::Append {
                    key: name(key),
                    value: name(next_value),
                });
                seen.push(Seen::Done);
            } else {
                let list = lists.get(&key).into_iter().flatten();
                let list = list
                    .take_while(|(commit, _)| *commit <= snapshot)
                    .map(|(_, value)| value);
                let own = own
                    .iter()
                    .filter(|(other, _)| *other == key)
                    .map(|(_, value)| value);
                input.push(Action::Read { key: name(key) });
                seen.push(Seen::List(list.chain(own).cloned().collect()));
            }
        }
        let has_changed = |key: &usize| {
            let last = lists.get(key).and_then(|list| list.last());
            last.is_some_and(|(commit, _)| *commit > snapshot)
        };
        let output = if own.iter().any(|(key, _)| has_changed(key)) {
            Outcome::Failed
        } else {
            commits += 1;
            for (key, value) in own {
                lists.entry(key).or_default().push((commits, value));
            }
            Outcome::Ok(seen)
        };
        history.push(Operation {
            process: process as u64,
            input,
            output,
            call: client.call,
            ret: time,
        });
    }
    history
}

fn converted(history: &Transactions) -> adya::History {
    let mut interner = Interner::default();
    let mut events = Vec::new();
    for operation in &history.operations {
        let (kind, seen) = match &operation.output {
            Outcome::Ok(seen) => (OpType::Ok, Some(seen)),
            Outcome::Failed => (OpType::Fail, None),
            Outcome::Unknown => (OpType::Info, None),
        };
        let mut intern =
            |text: &Bytes| interner.intern(Scalar::Str(String::from_utf8_lossy(text).into_owned()));
        let mut actions = |seen: Option<&Vec<Seen>>| -> Vec<Mop> {
            let action = |(at, action): (usize, &Action)| {
                let key = intern(action.key());
                match (action, seen.map(|seen| &seen[at])) {
                    (Action::Append { value, .. } | Action::Write { value, .. }, _) => {
                        Mop::Append {
                            key,
                            value: intern(value),
                        }
                    }
                    (Action::Read { .. }, Some(Seen::List(list))) => {
                        let value = ReadValue::List(list.iter().map(&mut intern).collect());
                        Mop::Read { key, value }
                    }
                    (Action::Read { .. }, _) => Mop::Read {
                        key,
                        value: ReadValue::Nil,
                    },
                }
            };
            operation.input.iter().enumerate().map(action).collect()
        };
        events.push((
            operation.call,
            operation.process,
            OpType::Invoke,
            actions(None),
        ));
        events.push((operation.ret, operation.process, kind, actions(seen)));
    }
    events.sort_by_key(|(time, ..)| *time);
    let ops = (0..)
        .zip(events)
        .map(|(index, (time, process, kind, value))| Op {
            index,
            kind,
            process: Some(process as i64),
            value,
            time: Some(time as i64),
        });
    adya::History::from_ops(ops.collect(), interner)
}
