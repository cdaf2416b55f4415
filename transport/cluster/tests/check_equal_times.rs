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
fn long_values_keep_their_ends() {
    let [old, new] = ["old", "new"].map(|end| "é".repeat(50) + end);
    let history = put(1, [0, 1], "k", &old) + &put(1, [2, 3], "k", &new);
    let out = exits(1, &(history + &get(1, [4, 5], "k", Some(&old))));
    assert!(
        out.contains("éold\" (expected: ") && out.contains("énew\", for example"),
        "{out}"
    );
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
