//! Runs `quorate check` on histories with a coarse clock, and looks at values and faults in its
//! evidence.

use serde_json::{Value, json};

use super::check_transactions::check;

fn line(process: u64, [call, ret]: [u64; 2], op: &Value, answer: &Value) -> String {
    let line = json!({
        "process": process, "call_ns": call, "return_ns": ret, "op": op, "result": {"ok": answer},
    });
    format!("{line}\n")
}

fn put(process: u64, span: [u64; 2], key: &str, value: &str) -> String {
    line(
        process,
        span,
        &json!({"put": {"key": key, "value": value}}),
        &json!({}),
    )
}

fn get(process: u64, span: [u64; 2], key: &str, value: Option<&str>) -> String {
    line(
        process,
        span,
        &json!({"get": {"key": key}}),
        &json!({"value": value}),
    )
}

#[track_caller]
fn exits(expected: i32, text: &str) -> String {
    let (code, out, err) = check(&["--model", "kv"], text);
    assert_eq!(code, Some(expected), "{out}{err}");
    out
}

#[test]
fn a_client_that_never_sees_its_own_write_fails() {
    for length in [0, 2_000_000] {
        let history = |reader, lag| {
            let pair = |number: u64| {
                let [call, middle, ret] = [0, 1, 2].map(|it| (2 * number + it) * length);
                let seen = number.checked_sub(lag).map(|it| it.to_string());
                put(1, [call, middle], "k", &number.to_string())
                    + &get(reader, [middle, ret], "k", seen.as_deref())
            };
            String::from_iter((0..500).map(pair))
        };
        let out = exits(1, &history(1, 1));
        assert!(out.contains("> line 2, client 1"), "{out}");
        exits(0, &history(1, 0));
        exits(0, &history(2, 1));
    }
}

#[test]
fn a_read_of_the_next_own_write_is_explained() {
    let history = get(1, [0, 5], "k", Some("v")) + &put(1, [5, 9], "k", "v");
    let later = get(1, [0, 4], "k", Some("v")) + &put(1, [5, 9], "k", "v");
    let cause = |text: &str| {
        let out = exits(1, text);
        out.lines()
            .find(|line| line.contains(" found "))
            .expect(&out)
            .to_owned()
    };
    assert_eq!(cause(&history), cause(&later));
}

#[test]
fn a_violation_of_two_keys_names_both() {
    let client =
        |process, own, other| put(process, [0, 5], own, "v") + &get(process, [5, 9], other, None);
    let out = exits(1, &(client(1, "x", "y") + &client(2, "y", "x")));
    for text in [
        "key \"x\" and key \"y\": no order",
        "key \"x\", line 1, client 1",
        "key \"x\", line 4, client 2",
        "each key alone has a valid order",
    ] {
        assert!(out.contains(text), "{text}\n{out}");
    }
}

#[test]
fn an_undecided_interleaving_is_blamed_on_equal_times() {
    let mut history = String::new();
    for (client, own, other) in [(1, "x", "y"), (2, "y", "x")] {
        history += &put(client, [0, 0], own, "old").repeat(2);
        history += &put(client, [5, 5], own, "new");
        history += &get(client, [5, 5], other, Some("old"));
    }
    for client in 3..40 {
        history += &(put(client, [5, 5], "x", "new") + &put(client, [5, 5], "y", "new"));
    }
    let (code, out, err) = check(&["--model", "kv", "--memory", "1"], &history);
    assert_eq!(code, Some(3), "{out}{err}");
    assert!(
        err.contains("equal times") && err.contains("a finer clock or unique values"),
        "{err}"
    );
}

#[test]
fn long_values_keep_their_ends() {
    let [old, new] = ["old", "new"].map(|end| "é".repeat(100) + end);
    let history = put(1, [0, 1], "k", &old) + &put(1, [2, 3], "k", &new);
    let out = exits(1, &(history + &get(1, [4, 5], "k", Some(&old))));
    assert!(
        out.contains("éold\" (expected: ") && out.contains("énew\", for example"),
        "{out}"
    );
}

#[test]
fn long_values_keep_their_beginnings() {
    let [old, new] = [10, 20].map(|it| format!("account alice, balance {it}, {}", "x".repeat(100)));
    let history = put(1, [0, 1], "k", &old) + &put(1, [2, 3], "k", &new);
    let out = exits(1, &(history + &get(1, [4, 5], "k", Some(&old))));
    assert!(
        out.contains(&old[..40]) && out.contains(&new[..40]),
        "{out}"
    );
}

/// Adds or removes the only element of a set.
fn update(process: u64, span: [u64; 2], name: &str) -> String {
    line(process, span, &json!({name: {"value": "a"}}), &json!({}))
}

fn read(process: u64, span: [u64; 2], values: &[&str]) -> String {
    line(
        process,
        span,
        &json!({"read": {}}),
        &json!({"values": values}),
    )
}

#[track_caller]
fn eventually_exits(expected: i32, lines: &[String]) -> String {
    let (code, out, err) = check(&["--model", "set", "--eventual"], &lines.concat());
    assert_eq!(code, Some(expected), "{out}{err}");
    out
}

#[test]
fn a_read_that_follows_the_own_last_update_is_final() {
    let [add, other] = [update(1, [0, 5], "add"), read(2, [6, 9], &["a"])];
    eventually_exits(1, &[add.clone(), read(1, [5, 9], &[]), other.clone()]);
    eventually_exits(0, &[add.clone(), read(3, [5, 9], &[]), other.clone()]);
    eventually_exits(0, &[read(1, [5, 5], &[]), update(1, [5, 5], "add"), other]);
    // The last line is not the last read.
    eventually_exits(1, &[add, read(2, [6, 9], &[]), read(2, [6, 6], &["a"])]);
}

#[test]
fn a_read_before_the_own_update_has_a_wrong_mark() {
    let marked = read(1, [5, 5], &[]).replacen('{', "{\"final\":true,", 1);
    let add = update(1, [5, 5], "add");
    eventually_exits(3, &[marked.clone(), add.clone()]);
    eventually_exits(1, &[add, marked]);
}

#[test]
fn the_later_update_of_a_client_is_its_last_writer() {
    for (remover, has_note) in [(1, true), (3, false)] {
        let lines = [
            update(1, [0, 5], "add"),
            update(remover, [5, 9], "remove"),
            read(2, [10, 11], &["a"]),
        ];
        let out = eventually_exits(0, &lines);
        assert_eq!(out.contains("last-writer-wins"), has_note, "{out}");
    }
}

#[test]
fn a_key_has_left_revision_zero_for_the_client_that_wrote_it() {
    let put = json!({"put": {"key": "k", "value": "v"}});
    let written = line(1, [2, 5], &put, &json!({"revision": 1}));
    for (reader, has_note) in [(1, false), (2, true)] {
        let answer = json!({"value": "v", "revision": 0});
        let found = line(reader, [5, 9], &json!({"get": {"key": "k"}}), &answer);
        let out = exits(1, &(written.clone() + &found));
        assert_eq!(
            out.contains("so the store counts from 0"),
            has_note,
            "{out}"
        );
    }
}

#[test]
fn the_page_shows_the_nemesis() {
    let events = "
        {:process 0 :type :invoke :f :write :value 1}
        {:process 0 :type :ok :f :write :value 1}
        {:process :nemesis :type :info :f :start-partition :value :majority}
        {:process 1 :type :invoke :f :read :value nil}
        {:process 1 :type :ok :f :read :value nil}";
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("page.html");
    let (code, out, err) = check(
        &["--model", "register", "--html", page.to_str().unwrap()],
        events,
    );
    assert_eq!(code, Some(1), "{out}{err}");
    let html = std::fs::read_to_string(page).unwrap();
    let line = "<g class=\"fault\"><title>event 2: :start-partition :majority</title>";
    assert!(html.contains(line), "{html}");
}
