//! Runs `quorate check` on histories in files.

use std::path::Path;
use std::process::Command;

use crate::check_evidence::{found, op};

pub(super) struct Said {
    pub(super) code: Option<i32>,
    pub(super) out: String,
    pub(super) err: String,
}

fn check(model: &str, files: &[&Path]) -> Said {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["check", "--model", model])
        .args(files)
        .output()
        .unwrap();
    Said {
        code: output.status.code(),
        out: String::from_utf8(output.stdout).unwrap(),
        err: String::from_utf8(output.stderr).unwrap(),
    }
}

fn check_text(model: &str, text: &str) -> Said {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("history.jsonl");
    std::fs::write(&file, text).unwrap();
    check(model, &[&file])
}

const GOOD: &str = r#"
{"process":1,"call_ns":0,"return_ns":10,"op":{"put":{"key":"a","value":"1"}},"result":{"ok":{"revision":4}}}
{"process":2,"call_ns":5,"op":{"put":{"key":"a","value":"2"}},"result":"unknown"}
{"process":1,"call_ns":20,"return_ns":30,"op":{"get":{"key":"a"}},"result":{"ok":{"value":"1","revision":4}}}
{"process":1,"call_ns":40,"return_ns":50,"op":{"get":{"key":"a"}},"result":{"ok":{"value":"2","revision":7}}}
{"process":3,"call_ns":40,"return_ns":50,"op":{"get":{"key":"a"}},"result":{"ok":{"value":null}},"level":"eventual"}
{"process":1,"call_ns":60,"return_ns":70,"op":{"cas":{"key":"a","expected":{"revision":4},"value":"3"}},"result":{"ok":{"swapped":false,"revision":7}}}
"#;

const STALE: &str = r#"{"process":1,"call_ns":0,"return_ns":10,"op":{"put":{"key":"colour","value":"red"}},"result":{"ok":{}}}
{"process":1,"call_ns":20,"return_ns":30,"op":{"put":{"key":"colour","value":"blue"}},"result":{"ok":{}}}
{"process":2,"call_ns":40,"return_ns":50,"op":{"get":{"key":"colour"}},"result":{"ok":{"value":"red"}}}
"#;

#[test]
fn a_linearizable_history_passes() {
    let said = check_text("kv", GOOD);
    assert_eq!(said.code, Some(0), "{}", said.err);
    assert!(
        said.out
            .contains("linearizable (5 operations; reads at weaker levels, not checked: 1)"),
        "{}",
        said.out
    );
}

#[test]
fn a_stale_read_is_shown_with_what_it_missed() {
    let said = check_text("kv", STALE);
    assert_eq!(said.code, Some(1));
    for expected in [
        "NOT linearizable (3 operations)",
        "key \"colour\": no order of the operations explains the marked answer",
        "client 1, 20 to 30 ns: put \"blue\": written",
        "> line 3, client 2, 40 to 50 ns: get: \"red\" (expected: \"blue\"",
    ] {
        assert!(said.out.contains(expected), "{expected}\n{}", said.out);
    }
}

#[test]
fn registers_are_checked_too() {
    let good = r#"{"process":1,"call_ns":0,"return_ns":10,"op":{"write":{"value":"a"}},"result":{"ok":{}}}
{"process":2,"call_ns":5,"return_ns":30,"op":{"cas":{"expected":"a","value":"b"}},"result":{"ok":{"swapped":true}}}
"#;
    assert_eq!(check_text("register", good).code, Some(0));
    let bad = format!(
        "{good}{}",
        r#"{"process":3,"call_ns":40,"return_ns":50,"op":{"read":{}},"result":{"ok":{"value":"a"}}}"#
    );
    let said = check_text("register", &bad);
    assert_eq!(said.code, Some(1));
    assert!(said.out.contains("> line 3, client 3"), "{}", said.out);
}

#[test]
#[ignore = "slow"]
fn an_invalid_history_is_refused_with_the_line_number() {
    for (text, line) in [
        (format!("{STALE}not json\n"), "line 4"),
        (format!("{STALE}\n\n{{\"process\":1}}\n"), "line 6"),
        // Of the other model.
        (
            r#"{"process":1,"call_ns":0,"return_ns":1,"op":{"read":{}},"result":{"ok":{}}}"#
                .to_owned(),
            "line 1",
        ),
        // Returned before it was called.
        (
            STALE.replace("\"return_ns\":50", "\"return_ns\":5"),
            "line 3",
        ),
        // Cut off in the middle, as by a full disk.
        (STALE.trim_end().trim_end_matches('}').to_owned(), "line 3"),
    ] {
        let said = check_text("kv", &text);
        assert_eq!(said.code, Some(2), "{text}\n{}", said.out);
        assert!(
            said.err.contains("history.jsonl: ") && said.err.contains(line),
            "{}",
            said.err
        );
        assert!(said.out.is_empty(), "{}", said.out);
    }
    let bytes = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(bytes.path(), [0xff, 0xfe, 0, b'\n']).unwrap();
    let said = check("kv", &[bytes.path()]);
    assert_eq!(said.code, Some(2));
    assert!(
        said.err.contains("the file is UTF-16; convert it with"),
        "{}",
        said.err
    );
}

#[test]
fn an_empty_history_does_not_pass() {
    for text in ["", "\n\n", "\n \n"] {
        let said = check_text("kv", text);
        assert_eq!(said.code, Some(2), "{text:?} {}{}", said.out, said.err);
        assert!(said.err.contains("holds no operation"), "{}", said.err);
        assert!(said.out.is_empty(), "{}", said.out);
    }
    let weaker: String = GOOD
        .lines()
        .filter(|line| line.contains("eventual"))
        .collect();
    let said = check_text("kv", &weaker);
    assert_eq!(said.code, Some(2), "{}", said.out);
    assert!(
        said.err.contains("holds no operation to check"),
        "{}",
        said.err
    );
}

#[test]
fn a_missing_file_is_named_and_the_others_are_checked() {
    let directory = tempfile::tempdir().unwrap();
    let good = directory.path().join("good.jsonl");
    let bad = directory.path().join("bad.jsonl");
    let missing = directory.path().join("missing.jsonl");
    std::fs::write(&good, GOOD).unwrap();
    std::fs::write(&bad, STALE).unwrap();

    let said = check("kv", &[&missing, &good]);
    assert_eq!(said.code, Some(2));
    assert!(said.err.contains("missing.jsonl"), "{}", said.err);
    assert!(
        said.out.contains("good.jsonl: linearizable"),
        "{}",
        said.out
    );

    let said = check("kv", &[&missing, &bad, &good]);
    assert_eq!(said.code, Some(1));
    assert!(
        said.out.contains("bad.jsonl: NOT linearizable"),
        "{}",
        said.out
    );
}

/// A history of two operations, one after the other.
fn two(first: (&str, &str), second: (&str, &str)) -> String {
    let line = |call: u64, (op, ok): (&str, &str)| {
        let ret = call + 5;
        format!(
            r#"{{"process":1,"call_ns":{call},"return_ns":{ret},"op":{op},"result":{{"ok":{ok}}}}}"#
        )
    };
    format!("{}\n{}\n", line(0, first), line(10, second))
}

/// Checks a right and a wrong answer for each model, and the explanation of the wrong one.
#[test]
#[ignore = "slow"]
fn every_model_explains_a_violation() {
    for (model, first, op, right, wrong, said_of_it) in [
        (
            "register",
            (r#"{"write":{"value":"v"}}"#, "{}"),
            r#"{"read":{}}"#,
            r#"{"value":"v"}"#,
            r#"{"value":null}"#,
            r#"read: nothing (expected: "v", for example)"#,
        ),
        (
            "multi-register",
            (
                r#"{"txn":[{"write":{"key":"x","value":"v"}}]}"#,
                r#"{"results":[{}]}"#,
            ),
            r#"{"txn":[{"read":{"key":"x"}},{"read":{"key":"y"}}]}"#,
            r#"{"results":[{"value":"v"},{}]}"#,
            r#"{"results":[{"value":null},{}]}"#,
            r#"read "x", read "y": nothing, not recorded (expected: "v", nothing, for example)"#,
        ),
        (
            "strings",
            (r#"{"append":{"key":"k","value":"v"}}"#, "{}"),
            r#"{"append":{"key":"k","value":"w"}}"#,
            r#"{"value":"vw"}"#,
            r#"{"value":"w"}"#,
            r#"append "w": now "w" (expected: now "vw", for example)"#,
        ),
        (
            "counter",
            (r#"{"add":{"by":2}}"#, "{}"),
            r#"{"add_and_get":{"by":3}}"#,
            r#"{"value":5}"#,
            r#"{"value":3}"#,
            "add 3 and return the sum: 3 (expected: 5, for example)",
        ),
        (
            "set",
            (r#"{"add":{"value":"v"}}"#, "{}"),
            r#"{"read":{}}"#,
            r#"{"values":["v"]}"#,
            r#"{"values":[]}"#,
            r#"read all: nothing (expected: "v", for example)"#,
        ),
        (
            "queue",
            (r#"{"enqueue":{"value":"v"}}"#, "{}"),
            r#"{"dequeue":{}}"#,
            r#"{"value":"v"}"#,
            r#"{"value":null}"#,
            r#"dequeue: nothing (expected: "v", for example)"#,
        ),
        (
            "stack",
            (r#"{"push":{"value":"v"}}"#, "{}"),
            r#"{"len":{}}"#,
            r#"{"len":1}"#,
            r#"{"len":0}"#,
            "length: 0 (expected: 1, for example)",
        ),
        (
            "priority-queue",
            (r#"{"insert":{"value":7}}"#, "{}"),
            r#"{"delete_min":{}}"#,
            r#"{"value":7}"#,
            r#"{"value":null}"#,
            "delete the smallest: nothing (expected: 7, for example)",
        ),
        (
            "mutex",
            (r#"{"acquire":{"owner":1}}"#, r#"{"granted":true}"#),
            r#"{"release":{"owner":2}}"#,
            r#"{"granted":false}"#,
            r#"{"granted":true}"#,
            "release by owner 2: granted (expected: refused, for example)",
        ),
        (
            "lease",
            (r#"{"acquire":{}}"#, r#"{"token":7}"#),
            r#"{"write":{"token":7,"value":"v"}}"#,
            r#"{"done":true}"#,
            r#"{"done":false}"#,
            r#"write "v" with token 7: refused"#,
        ),
    ] {
        let said = check_text(model, &two(first, (op, right)));
        assert_eq!(said.code, Some(0), "{model}: {}{}", said.out, said.err);
        let said = check_text(model, &two(first, (op, wrong)));
        assert_eq!(said.code, Some(1), "{model}: {}{}", said.out, said.err);
        assert!(said.out.contains(said_of_it), "{model}: {}", said.out);
    }
}

/// Runs `quorate check` on a file with this text, with more arguments.
pub(super) fn check_with(model: &str, more: &[&str], text: &str) -> Said {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("history");
    std::fs::write(&file, text).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["check", "--model", model])
        .args(more)
        .arg(&file)
        .output()
        .unwrap();
    Said {
        code: output.status.code(),
        out: String::from_utf8(output.stdout).unwrap(),
        err: String::from_utf8(output.stderr).unwrap(),
    }
}

const LOG: &str = "\
INFO  jepsen.util - 0\t:invoke\t:cas\t[0 2]
INFO  jepsen.util - 1\t:invoke\t:write\t5
INFO  jepsen.util - 0\t:ok\t:cas\t[0 2]
INFO  jepsen.util - 1\t:info\t:write\t:timed-out
INFO  jepsen.util - 2\t:invoke\t:read\tnil
INFO  jepsen.util - 2\t:ok\t:read\t2
";

#[test]
fn the_format_of_a_history_is_detected() {
    let said = check_with("register", &["--initial", "0"], LOG);
    assert_eq!(said.code, Some(0), "{}", said.err);
    let expected = "linearizable (3 operations; format: jepsen-log)";
    assert!(said.out.contains(expected), "{}", said.out);
    // An empty register does not hold 0.
    assert_eq!(check_with("register", &[], LOG).code, Some(1));
    let named = check_with(
        "register",
        &["--initial", "0", "--format", "jepsen-log"],
        LOG,
    );
    assert!(
        named.out.ends_with("linearizable (3 operations)\n"),
        "{}",
        named.out
    );

    let edn = "[{:process 0, :type :invoke, :f :enqueue, :value 1} {:process 0, :type :ok, :f :enqueue, :value 1}
        {:process 0, :type :invoke, :f :dequeue, :value nil} {:process 0, :type :ok, :f :dequeue, :value 2}]";
    let said = check_with("queue", &[], edn);
    assert_eq!(said.code, Some(1), "{}", said.err);
    assert!(said.out.contains("format: edn"), "{}", said.out);
}

#[test]
fn a_verdict_names_what_it_ignored() {
    let log = LOG.replace(
        "2\t:invoke",
        "3\t:invoke\t:write\t9\nINFO  jepsen.util - 3\t:fail\t:write\t9\n\
        INFO  jepsen.util - :nemesis\t:info\t:cut\tnil\nINFO  jepsen.util - 2\t:invoke",
    );
    let said = check_with("register", &["--initial", "0"], &log);
    assert_eq!(said.code, Some(0), "{}", said.err);
    let expected = "\n  ignored: 1 failed operation, 1 event of a process that is no client\n";
    assert!(said.out.ends_with(expected), "{}", said.out);
}

#[test]
fn logs_without_times_use_event_numbers() {
    let log = "0 :invoke :write 1\n0 :ok :write 1\n1 :invoke :read nil\n1 :ok :read nil\n";
    let said = check_with("register", &[], log);
    assert_eq!(said.code, Some(1), "{}", said.err);
    for expected in [
        "format: jepsen-log",
        "client 0, events 0 to 1: write \"1\": written",
        "> line 4, client 1, events 2 to 3: read: nothing (expected: \"1\", for example)",
    ] {
        assert!(said.out.contains(expected), "{expected}\n{}", said.out);
    }
}

#[test]
fn the_initial_value_is_used_or_refused() {
    let read = |value: &str| {
        format!(
            "[{{:process 0, :type :invoke, :f :read, :value {value}}} {{:process 0, :type :ok, :f :read, :value {value}}}]"
        )
    };
    let transaction = read("[[:read :x 7]]").replace(":f :read", ":f :txn");
    for (model, initial, text, code) in [
        ("counter", "7", read("7"), 0),
        ("counter", "8", read("7"), 1),
        ("counter", "many", read("7"), 2),
        ("multi-register", "7", transaction.clone(), 0),
        ("multi-register", "8", transaction, 1),
        ("set", "7", read("[7]"), 2),
    ] {
        let said = check_with(model, &["--initial", initial], &text);
        assert_eq!(said.code, Some(code), "{model}: {}{}", said.out, said.err);
        assert_eq!(said.err.contains("--initial is"), code == 2, "{}", said.err);
    }
}

#[test]
#[ignore = "slow"]
fn a_file_that_cannot_be_read_says_where_and_why() {
    for (model, text, expected) in [
        (
            "register",
            "0 :invoke :read nil\n0 :ok :read",
            "as jepsen-log: line 2, column 1: expected an event with a process",
        ),
        ("register", "what is this?", "unknown format"),
        (
            "register",
            "w 0 1\n====\nr 0 1\n",
            "the file holds transactions (its format looks like awdit)",
        ),
        (
            "register",
            "[{:process 0, :type :invoke, :f :read",
            "as edn: line 1, column 38: found the end",
        ),
        (
            "queue",
            LOG,
            "line 1, column 21: the model `queue` has no operation :cas",
        ),
        (
            "lease",
            LOG,
            "--model lease needs a history in JSON lines, but the format of this file is jepsen-log",
        ),
        ("register", "[]", "holds no operation"),
        ("register", "  \n", "holds no operation"),
    ] {
        let said = check_with(model, &[], text);
        assert_eq!(said.code, Some(2), "{text}: {}", said.out);
        assert!(said.err.contains(expected), "{text}: {}", said.err);
    }
}

#[test]
fn the_json_report_has_the_evidence() {
    let json = |said: &Said| serde_json::from_str::<serde_json::Value>(&said.out).unwrap();
    let said = check_with("register", &["--json", "--initial", "0"], LOG);
    let holds = json(&said);
    assert_eq!((said.code, &holds["verdict"]), (Some(0), &"holds".into()));
    assert_eq!(holds["order"][0]["operations"], serde_json::json!([0, 2]));

    // Operation numbers count all lines of the file, including the eventual read in between.
    let stale = STALE.replace(
        "\n{\"process\":2",
        "\n{\"process\":3,\"call_ns\":1,\"return_ns\":2,\"op\":{\"get\":{\"key\":\"colour\"}},\
         \"result\":{\"ok\":{\"value\":null}},\"level\":\"eventual\"}\n{\"process\":2",
    );
    let said = check_with("kv", &["--json"], &stale);
    let violated = json(&said);
    assert_eq!(
        (said.code, &violated["verdict"]),
        (Some(1), &"violated".into())
    );
    let violation = &violated["violation"];
    assert_eq!(violation["object"], "colour");
    assert_eq!(violation["kept"], serde_json::json!([0, 1, 3]));
    assert_eq!(violation["is_minimal"], true);
    assert_eq!(violation["blocked"][0]["operation"], 3);
    assert_eq!(violation["blocked"][0]["line"], 4);
    assert_eq!(violation["lines"], serde_json::json!([1, 2, 4]));
    assert_eq!(violation["causes"][0]["writer"], 0);
    assert_eq!(violation["causes"][0]["line"], 1);
    assert_eq!(violation["left_out"], 0);

    let said = check_with("register", &["--json"], "what is this?");
    assert_eq!(
        (said.code, &json(&said)["verdict"]),
        (Some(2), &"unreadable".into())
    );
}

#[test]
fn what_takes_too_long_is_undecided() {
    // No subset of these even amounts has an odd sum, but the search tries them all.
    let add = |client: i64| op(client, "add", (-2_i64).pow(client as u32), "info");
    let text = (1..50).map(add).collect::<String>() + &op(0, "add", 2, "ok") + &found(0, "read", 1);
    let said = check_with("counter", &["--memory", "1"], &text);
    assert_eq!(said.code, Some(3), "{}{}", said.out, said.err);
    assert!(
        said.err
            .contains("undecided: no answer within 1 MiB. Raise --memory"),
        "{}",
        said.err
    );
}

#[test]
fn a_history_is_drawn_with_html() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("h.jsonl");
    let page = dir.path().join("h.html");
    let stale = two(
        (r#"{"put":{"key":"a<b>","value":"1"}}"#, "{}"),
        (r#"{"get":{"key":"a<b>"}}"#, r#"{"value":null}"#),
    );
    std::fs::write(&file, stale).unwrap();
    let run = |args: &[&std::ffi::OsStr]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_quorate"));
        command
            .args(["check", "--model", "kv", "--html"])
            .args(args);
        let output = command.output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        (output.status.code(), error)
    };
    assert_eq!(
        run(&[page.as_os_str(), file.as_os_str()]),
        (Some(1), String::new())
    );
    let html = std::fs::read_to_string(&page).unwrap();
    assert!(html.starts_with("<!DOCTYPE html>") && html.ends_with("</html>\n"));
    assert!(
        html.contains("key &quot;a&lt;b&gt;&quot;: not linearizable") && !html.contains("a<b>")
    );
    let names: Vec<_> = std::fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    assert_eq!(names.len(), 2, "nothing is left beside it: {names:?}");

    let (code, error) = run(&[page.as_os_str(), file.as_os_str(), file.as_os_str()]);
    assert_eq!(code, Some(2));
    assert!(
        error.contains("--html draws one history, but 2 files are given"),
        "{error}"
    );
    let (code, error) = run(&[file.as_os_str(), file.as_os_str()]);
    assert!(code == Some(2) && error.contains("is no page"), "{error}");
    // The history is checked even if the picture cannot be written.
    let nowhere = dir.path().join("no/such/folder.html");
    let (code, error) = run(&[nowhere.as_os_str(), file.as_os_str()]);
    assert_eq!(code, Some(1));
    assert!(error.contains("cannot write the picture to"), "{error}");
}
