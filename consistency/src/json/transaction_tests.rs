//! Transactions, and numbers as keys and values.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};

use bytes::Bytes;

use super::{ReadHistoryError, read_history, read_transactions};
use crate::formats::ElleFile;
use crate::isolation::{Options, Promise, diagnose};
use crate::{Action, KeyValue, Outcome, ReadLimits, Seen};

fn read(text: &str) -> Result<ElleFile, ReadHistoryError> {
    read_transactions(text.as_bytes(), ReadLimits::default())
}

fn line(op: &str, ok: &str) -> String {
    format!(r#"{{"process":1,"call_ns":0,"return_ns":9,"op":{op},"result":{{"ok":{ok}}}}}"#)
}

/// Reads a transaction whose only action got this result.
fn result_of(action: &str, result: &str) -> Result<Seen, String> {
    let op = format!(r#"{{"txn":[{action}]}}"#);
    let file = read(&line(&op, &format!(r#"{{"results":[{result}]}}"#)));
    let file = file.map_err(|error| error.to_string())?;
    match &file.transactions.operations[0].output {
        Outcome::Ok(seen) => Ok(seen[0].clone()),
        other => panic!("{other:?}"),
    }
}

const READ: &str = r#"{"read":{"key":0}}"#;
const APPEND: &str = r#"{"append":{"key":0,"value":1}}"#;

fn documented() -> Vec<&'static str> {
    let lines = include_str!("grammar.md").lines();
    lines
        .filter(|line| line.starts_with(r#"{"process""#) && line.contains("txn"))
        .collect()
}

#[test]
fn the_documented_transactions_are_serializable_in_any_order_of_lines() {
    let mut lines = documented();
    let history = read(&lines.join("\n")).unwrap().transactions;
    let [_, unknown, failed, last] = &history.operations[..] else {
        panic!("{history:?}");
    };
    let key = "x".into();
    let value = "2".into();
    assert_eq!(unknown.input, [Action::Append { key, value }]);
    assert_eq!(unknown.output, Outcome::Unknown);
    assert_eq!(unknown.ret, u64::MAX);
    assert_eq!(failed.output, Outcome::Failed);
    let list = Seen::List(vec!["1".into(), "2".into()]);
    assert_eq!(last.output, Outcome::Ok(vec![list]));
    for _ in 0..lines.len() {
        lines.rotate_left(1);
        let history = read(&lines.join("\n")).unwrap().transactions;
        let diagnosis = diagnose(&history, &Options::default()).unwrap();
        assert!(diagnosis.verdict(Promise::STRICT_SERIALIZABLE).holds());
    }
}

#[test]
fn each_transaction_has_its_line_in_every_layout() {
    let lines = documented();
    let apart = read(&lines.join("\n\n")).unwrap();
    assert_eq!(apart.lines, [1, 3, 5, 7]);
    let array = read(&format!("[\n{}\n]", lines.join(",\n"))).unwrap();
    assert_eq!(array.lines, [2, 3, 4, 5]);
    assert_eq!(array.transactions, apart.transactions);
    let swapped = read(&[3, 1, 2, 0].map(|at| lines[at]).join("\n")).unwrap();
    assert_eq!(swapped.lines, [4, 2, 3, 1]);
    assert_eq!(swapped.transactions, apart.transactions);
}

#[test]
fn a_read_returns_a_value_a_list_nothing_or_is_not_recorded() {
    let bytes = || Bytes::from_static(b"\xFF");
    for (result, expected) in [
        ("{}", Seen::Untold),
        (r#"{"value":null}"#, Seen::Value(None)),
        (r#"{"value":"nil"}"#, Seen::Value(Some("nil".into()))),
        (
            r#"{"value":{"base64url":"_w"}}"#,
            Seen::Value(Some(bytes())),
        ),
        (r#"{"value":[]}"#, Seen::List(vec![])),
        (
            r#"{"value":[1,"a",{"base64url":"_w"}]}"#,
            Seen::List(vec!["1".into(), "a".into(), bytes()]),
        ),
    ] {
        assert_eq!(result_of(READ, result), Ok(expected));
    }
    assert_eq!(result_of(APPEND, "{}"), Ok(Seen::Done));
}

#[test]
fn a_number_is_its_decimal_text() {
    for (number, text) in [
        ("1", "1"),
        ("1.0", "1"),
        ("1e3", "1000"),
        ("-0.0", "0"),
        ("2.50", "2.5"),
        ("9007199254740993", "9007199254740993"),
        ("18446744073709551615", "18446744073709551615"),
        ("-9223372036854775808", "-9223372036854775808"),
    ] {
        let seen = result_of(READ, &format!(r#"{{"value":{number}}}"#));
        assert_eq!(seen, Ok(Seen::Value(Some(text.into()))));
        let get = |value: &str| {
            let op = format!(r#"{{"get":{{"key":{value}}}}}"#);
            let line = line(&op, &format!(r#"{{"value":{value}}}"#));
            read_history::<KeyValue>(line.as_bytes(), ReadLimits::default()).unwrap()
        };
        assert_eq!(get(number), get(&format!("\"{text}\"")));
    }
}

#[test]
fn a_result_that_could_be_misread_is_refused() {
    for (action, result, reason) in [
        (READ, r#"{"value":18446744073709551616}"#, "may be rounded"),
        (READ, r#"{"value":[9007199254740993.0]}"#, "may be rounded"),
        (READ, r#"{"value":[null]}"#, "invalid type: null"),
        (READ, r#"{"value":[[1]]}"#, "invalid type: sequence"),
        (READ, r#"{"value":true}"#, "expected null, a list, a string"),
        (READ, r#"{"values":[1]}"#, "unknown field `values`"),
        (READ, "[]", r#"expected {} or {"value":...}"#),
        (READ, "[1]", r#"expected {} or {"value":...}"#),
        (READ, "{},{}", "has 2 entries, but \"txn\" has 1"),
        (APPEND, r#"{"value":[1]}"#, "has no \"value\""),
        (r#"{"append":{"key":0,"value":[1]}}"#, "{}", "sequence"),
        (r#"{"read":{"key":0,"value":1}}"#, "{}", "unknown field"),
    ] {
        let said = result_of(action, result).unwrap_err();
        assert!(said.contains(reason), "{said}");
    }
}

#[test]
fn a_process_is_one_session_that_does_one_thing_at_a_time() {
    let line = |process: u64, call: u64, more: &str| {
        let ret = call + 10;
        alloc::format!(
            r#"{{"process":{process},"call_ns":{call},"return_ns":{ret},"op":{{"txn":[]}},"result":"failed"{more}}}"#
        )
    };
    let session = |number: u64| alloc::format!(r#","session":{number}"#);
    for (lines, expected) in [
        ([line(1, 10, ""), line(1, 0, "")], None),
        ([line(1, 0, &session(7)), line(2, 5, &session(8))], None),
        (
            [line(1, 9, ""), line(1, 0, "")],
            Some("line 2: process 1 starts a transaction before that in line 3"),
        ),
        (
            [line(1, 0, &session(7)), line(1, 10, &session(8))],
            Some("its own \"process\""),
        ),
        (
            [line(1, 0, &session(7)), line(2, 10, &session(7))],
            Some("its own \"process\""),
        ),
        (
            [line(1, 0, ""), line(2, 0, r#","level":"eventual""#)],
            Some("the \"level\" eventual"),
        ),
    ] {
        for end in ["\n", "\r\n", "\r"] {
            let text = alloc::format!("// two clients{end}{}", lines.join(end));
            let read = crate::read_transactions(text.as_bytes(), crate::ReadLimits::default());
            match (read, expected) {
                (Ok(file), None) => assert_eq!(file.transactions.len(), 2),
                (Err(error), Some(expected)) => {
                    assert!(alloc::format!("{error}").contains(expected), "{error}");
                }
                (read, _) => panic!("{text}: {read:?}"),
            }
        }
    }
}
