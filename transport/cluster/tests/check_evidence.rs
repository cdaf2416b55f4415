//! What `quorate check --model` says about a violation, and about histories with timeouts.

use std::fmt::Display;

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
    let writes = each("write", 1..=5);
    for (value, origin, left_out) in [
        (1, "Its writer is: line 2,", "left out: 3 of 6"),
        (9, "No other operation wrote it", "left out: 5 of 6"),
    ] {
        let parts = ["> line 12,", "(expected: \"5\",", origin, left_out];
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
        let (read, write) = (found(1, read, answer), |end| op(7, write, written, end));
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
fn the_wrong_element_of_a_large_set_is_named() {
    let adds = each("add", 1..=5_000);
    let lost = read_set((1..=5_000).filter(|it| *it != 777));
    assert_shows(
        "set",
        &[&adds, &lost],
        &["missed \"777\". Its writer is: line 1554,"],
    );
    let (adds, all) = (each("add", 1..50), read_set(1..=50));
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
fn a_few_timeouts_leave_nothing_undecided() {
    let timeouts = |function, count| -> String {
        (1..=count)
            .map(|it| op(it, function, it + 10, "info"))
            .collect()
    };
    let (adds, even) = (
        each("add", [1]) + &timeouts("add", 30),
        (12..=40).step_by(2),
    );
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
