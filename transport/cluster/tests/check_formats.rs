//! The same random history gets the same verdict from `quorate check` in every format that can
//! express it.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use quorate_clocks::SplitMix64;
use quorate_test_kit::{bound, is_thorough, seeds};
use serde_json::{Value, json};

const HISTORIES: u64 = 30;

/// What a history is about.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Data {
    Register,
    Queue,
    Keys,
    /// Transactions over registers.
    Registers,
    /// Transactions over lists.
    Lists,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Ok,
    Fail,
    Info,
}

/// A read or a write. The value of a read is its answer.
struct Action {
    is_write: bool,
    key: u64,
    value: Value,
}

struct Operation {
    process: u64,
    actions: Vec<Action>,
    end: End,
    call: u64,
    ret: u64,
}

/// Runs clients against a store. With odd seeds, the store answers some reads from an old state. No
/// two times are equal.
fn record(data: Data, seed: u64, ends: &[End]) -> Vec<Operation> {
    let mut numbers = SplitMix64::new(seed);
    let has_keys = !matches!(data, Data::Register | Data::Queue);
    let is_transaction = matches!(data, Data::Registers | Data::Lists);
    let mut states = vec![BTreeMap::<u64, Vec<u64>>::new()];
    let mut history: Vec<Operation> = Vec::new();
    let mut written = 0;
    for step in 0..12 {
        let moment = 1_000 + step * 100;
        let is_idle = |process: &u64| {
            let mut own = history.iter().filter(|one| one.process == *process);
            own.all(|one| one.ret < moment - 100 && one.end != End::Info)
        };
        let process = (0..).find(is_idle).unwrap();
        let mut state = states.last().unwrap().clone();
        let is_stale = seed % 2 == 1 && numbers.one_in(2);
        let mut visible = if is_stale {
            states[numbers.index(states.len())].clone()
        } else {
            state.clone()
        };
        let count = if is_transaction {
            1 + numbers.below(3)
        } else {
            1
        };
        let mut actions = Vec::new();
        for _ in 0..count {
            let key = if has_keys { numbers.below(2) } else { 0 };
            let is_write = numbers.one_in(2);
            let stored = state.entry(key).or_default();
            let seen = visible.entry(key).or_default();
            let value = if is_write {
                written += 1;
                stored.push(written);
                seen.push(written);
                json!(written)
            } else if data == Data::Queue {
                stored.retain(|value| Some(value) != seen.first());
                json!(seen.first())
            } else if data == Data::Lists {
                json!(seen)
            } else {
                json!(seen.last())
            };
            actions.push(Action {
                is_write,
                key,
                value,
            });
        }
        let end = ends[numbers.index(ends.len())];
        if end == End::Ok || end == End::Info && numbers.one_in(2) {
            states.push(state);
        }
        let call = moment - 100 * numbers.below(2) + step;
        let ret = moment + 100 * numbers.below(2) + 50 + step;
        history.push(Operation {
            process,
            actions,
            end,
            call,
            ret,
        });
    }
    history
}

/// Returns the function, the key and the value of a request or an answer.
fn event(data: Data, operation: &Operation, is_answer: bool) -> (&'static str, u64, Value) {
    let is_told = |action: &Action| action.is_write || is_answer && operation.end == End::Ok;
    let value = |action: &Action| {
        if is_told(action) {
            action.value.clone()
        } else {
            Value::Null
        }
    };
    let first = &operation.actions[0];
    let [read, write] = match data {
        Data::Register | Data::Keys => ["read", "write"],
        Data::Queue => ["dequeue", "enqueue"],
        Data::Registers => ["r", "w"],
        Data::Lists => ["r", "append"],
    };
    let function = |action: &Action| if action.is_write { write } else { read };
    if matches!(data, Data::Registers | Data::Lists) {
        let actions = operation.actions.iter();
        let actions = actions.map(|action| json!([function(action), action.key, value(action)]));
        ("txn", 0, actions.collect())
    } else {
        (function(first), first.key, value(first))
    }
}

/// Returns Jepsen's events in the order of their times. A key is in the `:key` or in the `:value`.
fn events(data: Data, history: &[Operation], has_key_field: bool) -> Vec<Value> {
    let mut events = Vec::new();
    for operation in history {
        let end = format!("{:?}", operation.end).to_lowercase();
        for (kind, time) in [("invoke", operation.call), (&end, operation.ret)] {
            let (function, key, value) = event(data, operation, kind != "invoke");
            let mut event = json!({"process": operation.process, "type": kind, "f": function, "value": value, "time": time});
            if data == Data::Keys && has_key_field {
                event["key"] = key.into();
            } else if data == Data::Keys {
                event["value"] = json!([key, value]);
            }
            events.push(event);
        }
    }
    events.sort_by_key(|event| event["time"].as_u64());
    events
}

fn edn(value: &Value) -> String {
    match value {
        Value::Null => "nil".into(),
        Value::String(name) => format!(":{name}"),
        Value::Array(all) => format!("[{}]", all.iter().map(edn).collect::<Vec<_>>().join(" ")),
        Value::Object(all) => {
            let fields = all
                .iter()
                .map(|(name, value)| format!(":{name} {}", edn(value)));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
        }
        other => other.to_string(),
    }
}

/// Returns a line of Quorate's own format.
fn own(data: Data, operation: &Operation) -> Value {
    let [read, write] = match data {
        Data::Register | Data::Registers => ["read", "write"],
        Data::Queue => ["dequeue", "enqueue"],
        Data::Keys => ["get", "put"],
        Data::Lists => ["read", "append"],
    };
    let mut asked = Vec::new();
    let mut told = Vec::new();
    for action in &operation.actions {
        let mut arguments = json!({});
        if !matches!(data, Data::Register | Data::Queue) {
            arguments["key"] = action.key.into();
        }
        if action.is_write {
            arguments["value"] = action.value.clone();
            asked.push(json!({write: arguments}));
            told.push(json!({}));
        } else {
            asked.push(json!({read: arguments}));
            told.push(json!({"value": action.value}));
        }
    }
    let (op, ok) = match data {
        Data::Registers | Data::Lists => (json!({"txn": asked}), json!({"results": told})),
        _ => (asked.remove(0), told.remove(0)),
    };
    let result = match operation.end {
        End::Ok => json!({"ok": ok}),
        End::Fail => json!("failed"),
        End::Info => json!("unknown"),
    };
    json!({"process": operation.process, "call_ns": operation.call, "return_ns": operation.ret, "op": op, "result": result})
}

fn lines<T>(all: impl IntoIterator<Item = T>, line: impl Fn(T) -> String) -> String {
    all.into_iter().map(|one| line(one) + "\n").collect()
}

/// Writes a history in each format that has times, or an order of events.
fn with_times(data: Data, history: &[Operation]) -> Vec<String> {
    let in_order = events(data, history, false);
    let mut by_client = events(data, history, true);
    by_client.sort_by_key(|event| event["process"].as_u64());
    let log = |event: &Value| {
        ["process", "type", "f", "value"]
            .map(|field| edn(&event[field]))
            .join("\t")
    };
    let with_names = |event: &Value| {
        let mut event = event.clone();
        event["process"] = format!("client-{}", event["process"]).into();
        event["time"] = (event["time"].as_f64().unwrap() / 1_000.0).into();
        if event["f"] == "txn" {
            event["f"] = "transfer".into();
        }
        event.to_string()
    };
    vec![
        lines(history, |one| own(data, one).to_string()),
        lines(history.iter().rev(), |one| own(data, one).to_string()).replace('\n', "\r"),
        lines(&in_order, edn),
        json!(in_order).to_string(),
        lines(&in_order, log),
        lines(&in_order, |event| {
            format!("INFO  jepsen.util - {}", log(event))
        }),
        lines(&by_client, edn),
        lines(&by_client, with_names),
    ]
}

/// Writes committed transactions over registers in Quorate's format, and in each format that has no
/// times.
fn without_times(data: Data, history: &[Operation]) -> Vec<String> {
    let letter = |action: &Action| if action.is_write { "w" } else { "r" };
    let value = |action: &Action| action.value.as_u64().unwrap_or(0);
    let plume = lines(history.iter().zip(1..), |(one, number)| {
        let line = |action: &Action| {
            format!(
                "{}({},{},{},{number})",
                letter(action),
                action.key,
                value(action),
                one.process
            )
        };
        lines(&one.actions, line)
    });
    let processes: BTreeSet<u64> = history.iter().map(|one| one.process).collect();
    let awdit = lines(processes, |process| {
        let own = history.iter().filter(|one| one.process == process);
        let line = |action: &Action| format!("{} {} {}", letter(action), action.key, value(action));
        lines(own, |one| lines(&one.actions, line) + "-----") + "====="
    });
    // AWDIT has no initial state: each session begins with a read of the first values.
    let awdit =
        format!("w 0 0\nw 1 0\n=====\n{awdit}").replace("=====\n", "=====\nr 0 0\nr 1 0\n-----\n");
    let answers = events(data, history, false);
    let answers = answers.iter().filter(|event| event["type"] == "ok");
    let own = lines(history, |one| own(data, one).to_string());
    vec![own, plume, awdit, lines(answers, edn)]
}

/// Checks that all formats of each history have the same `fields` in the report, and that histories
/// of both verdicts occur.
fn agree(
    data: Data,
    arguments: &[&str],
    ends: &[End],
    write: fn(Data, &[Operation]) -> Vec<String>,
    fields: &[&str],
) {
    let directory = tempfile::tempdir().unwrap();
    let mut files = Vec::new();
    for seed in seeds(0..bound(6, HISTORIES)) {
        for (format, text) in write(data, &record(data, seed, ends))
            .into_iter()
            .enumerate()
        {
            let path = directory.path().join(format!("{seed}-{format}"));
            std::fs::write(&path, &text).unwrap();
            files.push((seed, path, text));
        }
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["check", "--json"]).args(arguments);
    let output = command
        .args(files.iter().map(|(_, path, _)| path))
        .output()
        .unwrap();
    let reports = String::from_utf8(output.stdout).unwrap();
    assert_eq!(reports.lines().count(), files.len());
    let mut first = BTreeMap::new();
    let mut violated = 0;
    for ((seed, _, text), report) in files.iter().zip(reports.lines()) {
        let report: Value = serde_json::from_str(report).unwrap();
        let is_violated = report["verdict"] == "violated";
        assert!(
            report["verdict"] == "holds" || is_violated && seed % 2 == 1,
            "seed {seed}: {report}\n{text}"
        );
        violated += usize::from(is_violated);
        let found: Vec<Value> = fields.iter().map(|field| report[field].clone()).collect();
        let (expected, other) = first.entry(seed).or_insert_with(|| (found.clone(), text));
        assert_eq!(found, *expected, "seed {seed}:\n{text}\n{other}");
    }
    if is_thorough() {
        assert!(
            violated * 10 >= files.len(),
            "only {violated} of {} files are broken",
            files.len()
        );
    }
}

const ANY_END: [End; 8] = [
    End::Ok,
    End::Ok,
    End::Ok,
    End::Ok,
    End::Ok,
    End::Ok,
    End::Fail,
    End::Info,
];

#[test]
#[ignore = "slow"]
fn objects_have_one_verdict_in_all_formats() {
    for (data, model) in [
        (Data::Register, "register"),
        (Data::Queue, "queue"),
        (Data::Keys, "kv"),
        (Data::Registers, "multi-register"),
    ] {
        agree(
            data,
            &["--model", model],
            &ANY_END,
            with_times,
            &["verdict", "operations", "objects"],
        );
    }
}

#[test]
#[ignore = "slow"]
fn transactions_keep_the_same_promises_in_all_formats_with_times() {
    for data in [Data::Registers, Data::Lists] {
        agree(
            data,
            &["--expect", "strict-serializable"],
            &ANY_END,
            with_times,
            &["verdict", "kept", "failed", "unknown"],
        );
    }
}

#[test]
fn transactions_keep_the_same_promises_in_all_formats_without_times() {
    let expect = ["--expect", "sequential"];
    agree(
        Data::Registers,
        &expect,
        &[End::Ok],
        without_times,
        &["verdict"],
    );
}
