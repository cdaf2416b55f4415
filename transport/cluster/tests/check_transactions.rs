//! Runs `quorate check` on recorded transactions.

use std::process::Command;

/// Each transaction read what the other one appended to.
const SKEW: &str = "\
{:process 3, :type :invoke, :f :txn, :value [[:r :Bob nil] [:append :Ann 1]]}
{:process 5, :type :invoke, :f :txn, :value [[:r :Ann nil] [:append :Bob 2]]}
{:process 3, :type :ok, :f :txn, :value [[:r :Bob []] [:append :Ann 1]]}
{:process 5, :type :ok, :f :txn, :value [[:r :Ann nil] [:append :Bob 2]]}
{:process 7, :type :invoke, :f :txn, :value [[:append :Ann 3]]}
{:process 7, :type :fail, :f :txn, :value [[:append :Ann 3]]}
";

/// Returns the exit code, the output and the errors.
pub(super) fn check(arguments: &[&str], text: &str) -> (Option<i32>, String, String) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("history");
    std::fs::write(&file, text).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    let output = command
        .arg("check")
        .args(arguments)
        .arg(&file)
        .output()
        .unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (
        output.status.code(),
        text(output.stdout),
        text(output.stderr),
    )
}

#[test]
fn a_table_says_what_the_database_kept() {
    let (code, out, err) = check(&["--expect", "read-committed"], SKEW);
    assert_eq!(code, Some(0), "{out}{err}");
    for expected in [
        "history: keeps strong snapshot isolation (3 transactions, 1 failed, 0 without an answer; format: edn)\n",
        "\n  snapshot isolation            yes         yes         yes\n",
        "\n  serializable                  no          no          no\n",
        "\n  Not serializable: write skew (G2-item)\n",
        "\n    T1, line 3, process 3: read :Bob = [], added 1 to :Ann\n",
        "\n    T1 read :Bob before T2 wrote it.\n",
        "SERIALIZABLE prevents it in both",
        "\n  ignored: 1 failed operation\n",
    ] {
        assert!(out.contains(expected), "{expected}\n{out}");
    }
}

#[test]
fn transactions_must_be_serializable_and_a_failure_names_what_holds() {
    let lost_update = SKEW.replace(":Bob", ":Ann");
    for (text, strongest) in [
        (SKEW, "strong snapshot isolation"),
        (&lost_update, "strong prefix"),
    ] {
        let (code, out, err) = check(&[], text);
        assert_eq!(code, Some(1), "{out}{err}");
        let heading = out.lines().next().unwrap();
        assert!(
            heading.contains("NOT serializable; keeps ") && heading.contains(strongest),
            "{out}"
        );
        let (_, options) = out.split_once("To accept them, pass ").expect(&out);
        let options = Vec::from_iter(options.lines().next().unwrap().split(" or "));
        for option in &options {
            let (code, out, _) = check(&Vec::from_iter(option.split(' ')), text);
            assert_eq!(code, Some(0), "{out}");
            assert!(!out.contains("To accept"), "{out}");
        }
        let json: serde_json::Value = serde_json::from_str(&check(&["--json"], text).1).unwrap();
        assert_eq!(json["accepted_by"], serde_json::json!(options));
    }
    let (code, out, _) = check(&[], "w 0 1\n====\nr 0 1\n");
    assert_eq!(code, Some(0), "{out}");
    // No level allows a value that nobody wrote.
    let (code, out, _) = check(&[], "w 0 1\n====\nr 0 7\n");
    assert!(code == Some(1) && !out.contains("To accept"), "{out}");
}

#[test]
fn long_keys_keep_their_ends() {
    let prefix = "/clusters/europe-west/production/registry/services/endpoints/kube-system/";
    let long = |name: &str| format!("\"{prefix}{name}\"");
    let text = SKEW
        .replace(":Ann", &long("ann"))
        .replace(":Bob", &long("bob"));
    let (_, out, _) = check(&[], &text);
    assert!(
        out.contains("system/ann") && out.contains("system/bob"),
        "{out}"
    );
    assert!(
        !out.contains(prefix) && out.contains(&long("")[..40]),
        "{out}"
    );
}

#[test]
fn the_exit_code_says_whether_the_promise_was_kept() {
    let expect = |promise: &str, text: &str| check(&["--expect", promise], text);
    assert_eq!(expect("snapshot-isolation", SKEW).0, Some(0));
    assert_eq!(expect("strong-snapshot-isolation", SKEW).0, Some(0));
    let (code, out, _) = expect("serializable", SKEW);
    assert_eq!(code, Some(1));
    assert!(
        out.contains("NOT serializable; keeps strong snapshot isolation (3 transactions"),
        "{out}"
    );
    // AWDIT's files have no times.
    let (code, out, _) = expect("strict-serializable", "w 0 1\n====\nr 0 1\n");
    assert_eq!(code, Some(3));
    assert!(
        out.contains("undecided whether strict serializable: the history has no times"),
        "{out}"
    );
    let (code, _, err) = expect("repeatable-read", SKEW);
    assert_eq!(code, Some(2));
    assert!(
        err.contains("Use snapshot-isolation for PostgreSQL"),
        "{err}"
    );
}

#[test]
fn an_unusable_history_is_refused_with_advice() {
    for (text, expected) in [
        (
            "{:process 0, :type :invoke, :f :read, :value nil}",
            "found the function :read, expected :txn. If the file holds single operations, name their kind with --model",
        ),
        (
            r#"{"process":1,"call_ns":0,"op":{"read":{}},"result":"unknown"}"#,
            "name their kind with --model",
        ),
        (
            "w 0 1\n----\nw 0 1\n----\nr 0 1\n",
            "Write each value once, also when you retry",
        ),
        ("[]", "holds no operation"),
    ] {
        let (code, out, err) = check(&[], text);
        assert_eq!(code, Some(2), "{text}: {out}");
        assert!(err.contains(expected), "{text}: {err}");
    }
}

#[test]
fn our_own_records_of_transactions_are_read() {
    let record = |process: u64, read: &str, write: &str| {
        format!(
            r#"{{"process":{process},"call_ns":0,"return_ns":9,"op":{{"txn":[{{"read":{{"key":"{read}"}}}},{{"write":{{"key":"{write}","value":"v"}}}}]}},"result":{{"ok":{{"results":[{{"value":null}},{{}}]}}}}}}"#
        )
    };
    let text = format!("{}\n{}\n", record(1, "x", "y"), record(2, "y", "x"));
    let (code, out, err) = check(&["--expect", "serializable", "--json"], &text);
    assert_eq!(code, Some(1), "{out}{err}");
    let json: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert_eq!(json["verdict"], "violated");
    assert_eq!(
        json["kept"],
        serde_json::json!(["strong snapshot isolation"])
    );
    assert_eq!(json["broken"][0]["anomaly"], "write skew");
    assert_eq!(json["broken"][0]["transactions"], serde_json::json!([0, 1]));
}

#[test]
fn an_anomaly_is_drawn_with_html() {
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("page.html");
    let skew = SKEW.replace(":Bob", "\"<b>\"");
    let (code, _, err) = check(&["--html", page.to_str().unwrap()], &skew);
    assert_eq!((code, err.as_str()), (Some(1), ""));
    let html = std::fs::read_to_string(&page).unwrap();
    assert!(html.starts_with("<!DOCTYPE html>") && html.ends_with("</html>\n"));
    assert!(html.contains("read before the write of") && html.contains("&lt;b&gt;"));
    assert!(!html.contains("<b>"));
}
