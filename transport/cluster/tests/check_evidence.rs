//! What `quorate check --model` says about a violation, and about histories with timeouts.

use std::fmt::Display;

use serde_json::{Value, json};

use crate::check::check_with;

fn event(client: i64, kind: &str, function: &str, value: impl Display) -> String {
    format!("{{:process {client}, :type :{kind}, :f :{function}, :value {value}}}\n")
}

/// The two lines of an operation with an argument.
pub(super) fn op(client: i64, function: &str, value: impl Display, end: &str) -> String {
    event(client, "invoke", function, &value) + &event(client, end, function, &value)
}

/// The two lines of an operation that returns a value.
pub(super) fn found(client: i64, function: &str, value: impl Display) -> String {
    event(client, "invoke", function, "nil") + &event(client, "ok", function, value)
}

fn each(function: &str, values: impl IntoIterator<Item: Display>) -> String {
    let done = |value| op(0, function, value, "ok");
    values.into_iter().map(done).collect()
}

fn read_set(elements: impl Iterator<Item = i64>) -> String {
    let elements: Vec<_> = elements.map(|it| it.to_string()).collect();
    found(0, "read", format!("#{{{}}}", elements.join(" ")))
}

/// Asserts a short report with these parts. Line breaks count as spaces.
#[track_caller]
fn assert_shows(model: &str, history: &[&str], parts: &[&str]) {
    let said = check_with(model, &[], &history.concat());
    assert_eq!(said.code, Some(1), "{model}: {}{}", said.out, said.err);
    assert!(said.out.len() < 1_500, "{}", said.out);
    let text = said.out.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in parts {
        assert!(text.contains(part), "{model}: {part}\n{}", said.out);
    }
}

#[test]
fn the_expected_answer_fits_the_whole_history() {
    let writes = each("write", 1..=8);
    for (value, origin, left_out) in [
        (5, "Its writer is: line 10,", "left out: 4 of 9"),
        (9, "No other operation wrote it", "left out: 5 of 9"),
    ] {
        let parts = ["> line 18,", "(expected: \"8\",", origin, left_out];
        assert_shows("register", &[&writes, &found(1, "read", value)], &parts);
    }
}

#[test]
fn the_first_stale_read_is_shown() {
    let reads = found(7, "read", 1) + &found(1, "read", 1).repeat(500);
    assert_shows(
        "register",
        &[&each("write", 1..=2), &reads],
        &["> line 6, client 7"],
    );
}

#[test]
#[ignore = "slow"]
fn every_model_with_values_names_the_writer() {
    for (model, write, read, written, answer) in [
        ("register", "write", "read", "6", "6"),
        ("kv", "put, :key \"k\"", "get, :key \"k\"", "6", "6"),
        (
            "strings",
            "append, :key \"k\"",
            "get, :key \"k\"",
            "\"6\"",
            "\"6\"",
        ),
        ("set", "add", "read", "6", "#{6}"),
        ("queue", "enqueue", "dequeue", "6", "6"),
        ("stack", "push", "pop", "6", "6"),
        ("priority-queue", "insert", "delete-min", "6", "6"),
    ] {
        let read = found(1, read, answer);
        let write = |end| op(7, write, written, end);
        assert_shows(
            model,
            &[&read],
            &["found \"6\". No other operation wrote it"],
        );
        assert_shows(
            model,
            &[&write("fail"), &read],
            &["no effect: line 2, client 7"],
        );
        assert_shows(model, &[&read, &write("ok")], &["later: line 4, client 7"]);
    }
    let history = op(7, "write", 6, "ok") + &found(1, "read", "\"6\"");
    assert_shows("register", &[&history], &["similar: line 2, client 7"]);
    let history = op(7, "write", 6, "fail") + &op(1, "cas", "[6 6]", "ok");
    assert_shows(
        "register",
        &[&history],
        &["asked for \"6\". Its writer had no effect"],
    );
    let history = each("write", [6, 5]) + &op(7, "write", 6, "fail") + &found(1, "read", 6);
    assert_shows(
        "register",
        &[&history],
        &["is: line 2,", "no effect: line 6,"],
    );
    let lease = r#"{"process":7,"call_ns":0,"return_ns":1,"op":{"write":{"token":1,"value":"6"}},"result":"failed"}
        {"process":1,"call_ns":2,"return_ns":3,"op":{"read":{}},"result":{"ok":{"value":"6"}}}"#;
    assert_shows("lease", &[lease], &["no effect: line 1, client 7"]);
}

#[test]
fn a_write_to_another_key_is_not_the_writer() {
    let history = op(7, "put, :key 2", 6, "ok") + &found(1, "get, :key \"k\"", 6);
    assert_shows("kv", &[&history], &["No other operation wrote it"]);
    let history = each("txn", ["[[:write 1 6]]", "[[:read 1 6] [:read 2 6]]"]);
    assert_shows(
        "multi-register",
        &[&history],
        &["in \"2\". No other operation wrote it"],
    );
}

#[test]
#[ignore = "slow"]
fn the_wrong_element_of_a_large_set_is_named() {
    let adds = each("add", 1..=5_000);
    let lost = read_set((1..=5_000).filter(|it| *it != 777));
    assert_shows(
        "set",
        &[&adds, &lost],
        &["missed \"777\". Its writer is: line 1554,"],
    );
    let adds = each("add", 1..50);
    let all = read_set(1..=50);
    let last = |end| op(7, "add", 50, end);
    assert_shows(
        "set",
        &[&adds, &last("fail"), &all],
        &["found \"50\". Its writer had no effect"],
    );
    assert_shows(
        "set",
        &[&adds, &last("info"), &all, &read_set(1..50)],
        &["missed \"50\""],
    );
    assert_shows(
        "set",
        &[&adds, &last("ok"), &each("remove", [33]), &all],
        &["found \"33\""],
    );
}

#[test]
#[ignore = "slow"]
fn the_wrong_piece_of_a_long_string_is_named() {
    let appends = each(
        "append, :key \"k\"",
        (1..=300).map(|it| format!("\"<{it}>\"")),
    );
    let whole: String = (1..=300).map(|it| format!("<{it}>")).collect();
    for (instead, part) in [
        ("<78>", "missed \"<77>\". Its writer is: line 154,"),
        ("<77><77><78>", "found repeats of \"<77>\""),
        ("<78><77>", "found \"<77>\""),
        ("<77>?<78>", "found \"?<78>"),
    ] {
        let text = format!("{:?}", whole.replace("<77><78>", instead));
        assert_shows(
            "strings",
            &[&appends, &found(1, "get, :key \"k\"", text)],
            &[part],
        );
    }
}

#[test]
fn the_proof_on_the_page_has_the_writer() {
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("page.html");
    let history = op(7, "write", 0, "fail") + &each("write", 1..200) + &found(1, "read", 0);
    check_with("register", &["--html", page.to_str().unwrap()], &history);
    let page = std::fs::read_to_string(page).unwrap();
    let (proof, _) = page.split_once("<h3>").unwrap();
    assert!(proof.contains("\"bar failed\"") && proof.contains("line 2, client 7"));
}

#[test]
#[ignore = "slow"]
fn a_few_timeouts_leave_nothing_undecided() {
    let timeouts = |function, count| -> String {
        (1..=count)
            .map(|it| op(it, function, it + 10, "info"))
            .collect()
    };
    let adds = each("add", [1]) + &timeouts("add", 30);
    let even = (12..=40).step_by(2);
    let writes = each("write", [1, 2, 1, 2]) + &timeouts("write", 30);
    let sums = each("add", [1_000]) + &timeouts("add", 30);
    let queue = each("enqueue", [1]) + &timeouts("enqueue", 12) + &op(99, "dequeue", "nil", "info");
    for (model, before, reads, code) in [
        ("set", &adds, read_set(even.clone().chain([1])), 0),
        ("set", &adds, read_set(even), 1),
        ("register", &writes, found(0, "read", 1), 1),
        ("counter", &sums, found(0, "read", 3), 1),
        ("queue", &queue, found(0, "dequeue", 1).repeat(2), 1),
    ] {
        // A search through the subsets of the timeouts exceeds this memory.
        let said = check_with(model, &["--memory", "1"], &format!("{before}{reads}"));
        assert_eq!(said.code, Some(code), "{model}: {}{}", said.out, said.err);
    }
}

/// JSON lines of requests and their answers, one after the other.
fn in_turn(operations: impl IntoIterator<Item = (Value, Value)>) -> String {
    let line = |((request, answer), turn): ((Value, Value), u64)| {
        let operation = json!({
            "process": 1, "call_ns": turn * 20, "return_ns": turn * 20 + 10,
            "op": request, "result": { "ok": answer },
        });
        format!("{operation}\n")
    };
    operations.into_iter().zip(0..).map(line).collect()
}

/// The report of a violation, and the lines of the file that it shows, in its order.
fn shown(model: &str, history: &str) -> (String, Vec<usize>) {
    let said = check_with(model, &[], history);
    assert_eq!(said.code, Some(1), "{}{}", said.out, said.err);
    assert!(!said.out.contains("contradict"), "{}", said.out);
    let number = |line: &str| {
        let rest = line.trim_start_matches([' ', '>']).strip_prefix("line ")?;
        rest.split_once(',')?.0.parse().ok()
    };
    let lines = said.out.lines().filter_map(number).collect();
    (said.out, lines)
}

#[test]
fn two_holders_of_a_lock_are_shown_without_gaps() {
    for turns in [5, 7, 11, 101] {
        let names = ["acquire", "release"].into_iter().cycle().take(turns);
        let granted = |name: &str| (json!({ name: {} }), json!({ "granted": true }));
        let history = in_turn(names.chain(["acquire"]).map(granted));
        let (out, lines) = shown("mutex", &history);
        assert!((4..=8).contains(&lines.len()), "{out}");
        assert_eq!(lines, Vec::from_iter(lines[0]..=turns + 1), "{out}");
        assert!(out.contains(&format!("> line {},", turns + 1)), "{out}");
    }
}

#[test]
#[ignore = "slow"]
fn a_stale_read_of_a_repeated_value_is_short_and_json_has_the_proof() {
    let write = |turn| (json!({ "write": { "value": turn % 2 } }), json!({}));
    let read = (json!({ "read": {} }), json!({ "value": 0 }));
    let history = in_turn((0..100).map(write).chain([read]));
    let (out, lines) = shown("register", &history);
    // The writer of the stale value comes last.
    assert_eq!(lines, [98, 99, 100, 101, 99], "{out}");
    assert!(out.contains("... 97 other changes\n"), "{out}");
    let said = check_with("register", &["--json"], &history);
    let report: Value = serde_json::from_str(&said.out).unwrap();
    assert!(report["violation"]["kept"].as_array().unwrap().len() > 50);
}

#[test]
#[ignore = "slow"]
fn a_stale_revision_is_shown_where_it_was_read() {
    let history = in_turn((1..=1_500).flat_map(|revision| {
        let seen = revision - u64::from(revision == 1_000);
        let expected = match revision {
            1 => json!("absent"),
            _ => json!({ "revision": revision - 1 }),
        };
        let swap = json!({ "cas": { "key": "k", "expected": expected, "value": revision } });
        let get = json!({ "get": { "key": "k" } });
        [
            (swap, json!({ "swapped": true, "revision": revision })),
            (get, json!({ "value": seen, "revision": seen })),
        ]
    }));
    let (out, lines) = shown("kv", &history);
    assert!(lines.len() <= 6 && lines.contains(&1_999), "{out}");
    assert!(out.contains("> line 2000,"), "{out}");
}

#[test]
#[ignore = "slow"]
fn a_token_that_is_granted_again_is_shown_with_its_first_grant() {
    // Tokens are even, so 41 was never granted.
    for (token, origin) in [(40, "same token: line 39,"), (41, "before: line 41,")] {
        let history = in_turn((1..=1_000).flat_map(|turn| {
            let token = if turn == 600 { token } else { turn * 2 };
            [
                (json!({ "acquire": {} }), json!({ "token": token })),
                (
                    json!({ "release": { "token": token } }),
                    json!({ "done": true }),
                ),
            ]
        }));
        let (_, lines) = shown("lease", &history);
        assert!(lines.iter().all(|line| *line < 1_200), "{lines:?}");
        assert_shows("lease", &[&history], &["> line 1199,", origin]);
    }
}

#[test]
fn a_falling_revision_is_shown_with_the_answer_that_it_contradicts() {
    let swaps = (0..100).map(|at| {
        let expected = match at {
            0 => json!("absent"),
            _ => json!({ "revision": at }),
        };
        let swap = json!({ "cas": { "key": "k", "expected": expected, "value": at } });
        (swap, json!({ "swapped": true, "revision": at + 1 }))
    });
    let put = json!({ "put": { "key": "k", "value": "x" } });
    let history = in_turn(swaps.chain([(put, json!({ "revision": 90 }))]));
    let (out, lines) = shown("kv", &history);
    assert!(lines.iter().all(|line| *line > 90), "{out}");
    assert!(!out.contains("expected:"), "{out}");
    let cause = "got revision 90, which is not above 100. That revision was returned before: \
                 line 100,";
    assert_shows("kv", &[&history], &["> line 101,", cause]);

    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("page.html");
    check_with("kv", &["--html", page.to_str().unwrap()], &history);
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains("not above 100") && !page.contains("an order that leads up to it"));
}

#[test]
fn a_key_is_called_a_key() {
    let history = op(0, "write", "[1 5]", "ok") + &op(1, "read", "[1 nil]", "ok");
    assert_shows("register", &[&history], &["key \"1\": no order"]);
}
