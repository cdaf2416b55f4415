//! `quorate check --eventual` judges the final reads of sets and counters.

use super::check_refusals::check;

/// Writes operations such as `0 add 1 info; 1 read #{1} ok` as a log, one after the other.
fn log(operations: &str) -> String {
    let events = |operation: &str| {
        let (client, rest) = operation.split_once(' ').unwrap();
        let (function, rest) = rest.split_once(' ').unwrap();
        let (value, end) = rest.rsplit_once(' ').unwrap();
        let asked = match (function, value.strip_prefix('[')) {
            ("read", Some(pair)) => format!("[{} nil]", &pair[..1]),
            ("read", None) => "nil".to_owned(),
            _ => value.to_owned(),
        };
        format!("{client} :invoke :{function} {asked}\n{client} :{end} :{function} {value}\n")
    };
    operations.split("; ").map(events).collect()
}

#[track_caller]
fn says(code: i32, options: &str, text: &str, part: &str) -> String {
    let (found, said) = check(&Vec::from_iter(options.split(' ')), text);
    assert!(
        found == code && said.contains(part),
        "{found}\n{text}{said}"
    );
    said
}

#[test]
#[ignore = "slow"]
fn the_final_reads_of_a_set_have_what_was_acknowledged() {
    for (code, operations, part) in [
        (
            0,
            "0 add 1 ok; 1 read #{} ok; 1 read #{1} ok; 0 read #{1} ok",
            "final reads: 2",
        ),
        (
            0,
            "0 add 1 ok; 2 add 2 info; 3 add 3 info; 1 read #{1 3} ok",
            "eventually",
        ),
        (0, "0 add 1 ok; 0 remove 1 ok; 1 read #{} ok", "eventually"),
        (
            0,
            "0 add 1 ok; 0 remove 1 ok; 0 add 1 ok; 1 read #{1} ok",
            "eventually",
        ),
        (
            0,
            "0 add 1 ok; 0 remove 1 info; 1 read #{} ok",
            "eventually",
        ),
        (
            0,
            "0 add 1 info; 2 remove 1 ok; 1 read #{1} ok",
            "eventually",
        ),
        // Client 1 was lost before the replicas converged.
        (
            3,
            "0 add 1 ok; 1 read #{} ok; 1 read nil info; 2 read #{1} ok",
            "client 1 in line 6",
        ),
        (
            1,
            "0 add 1 ok; 0 add 2 ok; 0 read #{1 2} ok; 1 read #{2} ok",
            "lacks \"1\"",
        ),
        (
            1,
            "0 add 1 ok; 0 add 2 ok; 1 read #{} ok",
            "in this read: 2",
        ),
        (
            1,
            "0 add 1 ok; 1 read #{1 9} ok",
            "has \"9\", but no addition",
        ),
        (
            1,
            "0 add 1 ok; 0 add 2 fail; 1 read #{1 2} ok",
            "has \"2\", but no addition",
        ),
        (
            0,
            "0 add 1 ok; 0 remove 1 ok; 1 read #{1} ok",
            "have \"1\", whose last update is the removal in line 4. That is correct if the set \
             resolves conflicts in another way, such as add-wins.",
        ),
        (
            0,
            "0 add 1 ok; 0 remove 1 ok; 0 add 1 ok; 1 read #{} ok",
            "lack \"1\", whose last update is the addition in line 6. That is correct if the set \
             resolves conflicts in another way, such as remove-wins.",
        ),
        (
            1,
            "0 add 1 ok; 0 remove 1 fail; 1 read #{} ok",
            "lacks \"1\"",
        ),
        (
            1,
            "0 add 1 ok; 0 remove 1 ok; 0 read #{} ok; 1 read #{1} ok",
            "disagree",
        ),
        // The timeout ended client 1 before it could read key 1 again.
        (
            3,
            "0 add [1 5] ok; 0 add [2 5] ok; 1 read [1 #{}] ok; 1 read [2 nil] info; \
             0 read [1 #{5}] ok; 0 read [2 #{5}] ok",
            "client 1 in line 8",
        ),
        (
            1,
            "0 add 1 ok; 2 add 2 info; 0 read #{1} ok; 1 read #{1 2} ok",
            "second has \"2\"",
        ),
        (3, "0 add 1 ok", "no final read"),
        (
            3,
            "0 add 1 ok; 1 read #{1} ok; 0 add 2 info",
            "no final read",
        ),
        (3, "0 add 1 fail; 1 read #{} ok", "no update"),
        (
            3,
            "0 add [1 5] ok; 0 add [2 5] ok; 0 read [1 #{5}] ok",
            "no final read of key \"2\"",
        ),
        (
            1,
            "0 add [1 5] ok; 0 add [2 5] ok; 0 read [2 #{}] ok",
            "key \"2\": a final read",
        ),
    ] {
        says(code, "--model set --eventual", &log(operations), part);
    }
}

#[test]
fn overlapping_operations_may_have_either_order() {
    let both = "0 :invoke :add 1\n1 :invoke :remove 1\n0 :ok :add 1\n1 :ok :remove 1\n";
    for read in ["2 read #{} ok", "2 read #{1} ok"] {
        let text = format!("{both}{}", log(read));
        says(0, "--model set --eventual", &text, "eventually");
    }
    let early = "0 :invoke :add 1\n1 :invoke :read nil\n0 :ok :add 1\n1 :ok :read #{}\n";
    says(3, "--model set --eventual", early, "no final read");
}

#[test]
#[ignore = "slow"]
fn the_final_reads_of_a_counter_are_a_possible_sum() {
    let adds = "0 add 5 ok; 0 add -1 ok; 0 add 100 fail; 2 add 10 info; 3 add -3 info";
    for (code, reads, part) in [
        (0, "1 read 0 ok; 1 read 4 ok; 0 read 4 ok", "final reads: 2"),
        (0, "1 read 1 ok", "eventually"),
        (0, "1 read 11 ok", "eventually"),
        (0, "1 read 14 ok", "eventually"),
        (1, "1 read 5 ok", "lead to 4, and no choice"),
        (1, "1 read 0 ok", "allow only 1 to 14"),
        (1, "0 read 4 ok; 1 read 104 ok", "returned 104"),
        (1, "0 read 4 ok; 1 read 14 ok", "disagree"),
        (3, "1 read nil fail", "1 of 1 final reads got no answer"),
    ] {
        let text = log(&format!("{adds}; {reads}"));
        says(code, "--model counter --eventual", &text, part);
    }
    let text = log("0 add 1 ok; 0 read 8 ok");
    says(
        0,
        "--model counter --eventual --initial 7",
        &text,
        "eventually",
    );
    let said = says(1, "--model counter --eventual --json", &text, "");
    let report: serde_json::Value = serde_json::from_str(&said).unwrap();
    assert_eq!(report["verdict"], "violated");
    assert_eq!(report["violation"]["lines"], serde_json::json!([4]));
}

#[test]
fn the_option_is_suggested_only_if_the_history_passes_with_it() {
    for (model, stale, current) in [("set", "#{}", "#{1}"), ("counter", "0", "1")] {
        let options = format!("--model {model}");
        let lost = format!("0 add 1 ok; 1 read {stale} ok");
        let said = says(1, &options, &log(&lost), "NOT linearizable");
        assert!(!said.contains("--eventual"), "{said}");
        let converged = log(&format!("{lost}; 1 read {current} ok"));
        says(1, &options, &converged, "pass --eventual");
    }
}

#[test]
fn a_read_at_a_weaker_level_can_be_final() {
    let text = r#"{"process":1,"call_ns":0,"return_ns":1,"op":{"add":{"by":1}},"result":{"ok":{}}}
{"process":2,"call_ns":2,"return_ns":3,"op":{"read":{}},"result":{"ok":{"value":0}}}
{"process":2,"call_ns":4,"return_ns":5,"op":{"read":{}},"result":{"ok":{"value":1}},"level":"eventual"}"#;
    says(0, "--model counter --eventual", text, "final reads: 1");
    says(1, "--model counter", text, "pass --eventual");
}

#[test]
fn an_update_that_changed_nothing_may_still_win() {
    let line = |time: u64, request: &str, answer: &str| {
        format!(
            r#"{{"process":1,"call_ns":{time},"return_ns":{time},"op":{request},"result":{{"ok":{answer}}}}}"#
        ) + "\n"
    };
    let add = |changed| {
        line(
            1,
            r#"{"add":{"value":1}}"#,
            &format!(r#"{{"changed":{changed}}}"#),
        )
    };
    let idle_removal = line(2, r#"{"remove":{"value":1}}"#, r#"{"changed":false}"#);
    let read = |values| line(3, r#"{"read":{}}"#, &format!(r#"{{"values":{values}}}"#));
    let options = "--model set --eventual";
    says(
        0,
        options,
        &(add(true) + &idle_removal + &read("[1]")),
        "eventually",
    );
    says(
        0,
        options,
        &(add(true) + &idle_removal + &read("[]")),
        "eventually",
    );
    says(1, options, &(add(false) + &read("[]")), "lacks");
}

/// Like [`log`], in EDN. An operation that ends with `!` is marked as final.
fn edn(operations: &str) -> String {
    let events = |operation: &str| {
        let mark = if operation.ends_with('!') {
            ", :final? true"
        } else {
            ""
        };
        let event = |line: &str| {
            let [process, kind, f, value] = Vec::from_iter(line.splitn(4, ' ')).try_into().unwrap();
            format!("{{:process {process}, :type {kind}, :f {f}, :value {value}{mark}}}\n")
        };
        String::from_iter(log(operation.trim_end_matches('!')).lines().map(event))
    };
    operations.split("; ").map(events).collect()
}

#[test]
#[ignore = "slow"]
fn exactly_the_marked_reads_are_judged() {
    for (code, reads, part) in [
        (
            0,
            "1 read #{} ok; 2 read nil info; 0 read #{1} ok!",
            "final reads: 1",
        ),
        (
            0,
            "0 read #{1} ok!; 0 read #{1} ok!; 0 read #{} ok",
            "final reads: 2",
        ),
        (
            1,
            "0 read #{1} ok!; 0 read #{} ok!; 0 read #{1} ok!",
            "> line 6,",
        ),
        (
            1,
            "1 read #{} ok!; 1 read nil info!; 0 read #{1} ok!",
            "> line 4,",
        ),
        (
            3,
            "0 read #{1} ok!; 1 read nil fail!; 2 read nil info!",
            "client 1 in line 6, client 2 in line 8",
        ),
        (3, "0 read nil fail!; 0 read #{1} ok!", "1 of 2 final reads"),
        (
            3,
            "1 read #{1} ok!; 0 add 2 ok; 0 read #{1 2} ok!",
            "line 4 is marked as final, but began before the update in line 6",
        ),
        (
            1,
            "1 read #{1} ok!; 0 add 2 ok; 0 read #{1} ok!",
            "lacks \"2\"",
        ),
        (
            0,
            "0 add 2 ok!; 0 read #{1 2} ok",
            "no read is marked as final",
        ),
    ] {
        let text = edn(&format!("0 add 1 ok; {reads}"));
        says(code, "--model set --eventual", &text, part);
    }
    let keys = edn("0 add [1 5] ok; 0 add [2 5] ok; 0 read [1 #{5}] ok!; 0 read [2 #{5}] ok");
    says(
        3,
        "--model set --eventual",
        &keys,
        "no final read of key \"2\"",
    );
}

#[test]
fn a_timeout_that_is_repeated_hides_no_read_of_another_key() {
    let text = edn(
        "0 add [1 5] ok; 0 add [2 5] ok; 1 read [1 #{}] ok; 1 read [2 nil] info; \
         1 read [2 #{5}] ok; 2 read [1 #{5}] ok; 2 read [2 #{5}] ok",
    );
    says(1, "--model set --eventual", &text, "lacks \"5\"");
}

#[test]
fn the_request_or_the_answer_may_have_the_mark() {
    let text = edn("0 add 1 ok; 0 read #{} ok!; 0 read #{1} ok");
    for (code, marked, other) in [
        (1, "nil, :final? true", "nil"),
        (1, "#{}, :final? true", "#{}"),
        (1, ":final? true", ":final true"),
        (0, ":final? true", ":final? false"),
    ] {
        assert!(text.contains(marked));
        says(
            code,
            "--model set --eventual",
            &text.replace(marked, other),
            "eventually",
        );
    }
}

#[test]
fn json_lines_have_marks_too() {
    let text = r#"{"process":1,"call_ns":0,"return_ns":1,"op":{"add":{"value":1}},"result":{"ok":{}}}
{"process":2,"call_ns":2,"return_ns":3,"op":{"read":{}},"result":{"ok":{"values":[1]}},"final":true}
{"process":3,"call_ns":2,"return_ns":3,"op":{"read":{}},"result":{"ok":{"values":[]}},"final":false}
"#;
    let options = "--model set --eventual";
    says(0, options, text, "final reads: 1");
    says(1, options, &text.replace("false", "true"), "> line 3,");
    says(1, "--model set", text, "pass --eventual");
    let partial = r#"{"process":4,"call_ns":4,"return_ns":5,"op":{"contains":{"value":1}},"result":{"ok":{"contains":false}},"final":true}"#;
    says(
        3,
        options,
        &format!("{text}{partial}"),
        "line 4 is marked as final, but asks for one",
    );
}

#[test]
fn a_repeated_element_counts_once() {
    let json = r#"{"process":1,"call_ns":0,"return_ns":1,"op":{"add":{"value":1}},"result":{"ok":{}}}
{"process":2,"call_ns":2,"return_ns":3,"op":{"read":{}},"result":{"ok":{"values":[1,"1",1.0]}}}"#;
    for text in [json, &log("0 add 1 ok; 0 read #{7 7} ok; 0 read #{1 1} ok")] {
        says(0, "--model set --eventual", text, "final reads: 1");
        says(2, "--model set", text, "twice");
    }
    let vector = log("0 add 1 ok; 0 add 2 ok") + "0 :invoke :read nil\n0 :ok :read [1 1 1]\n";
    says(1, "--model set --eventual", &vector, "lacks \"2\"");
}

#[test]
fn the_option_needs_a_set_or_a_counter() {
    let text = log("0 write 1 ok");
    says(
        2,
        "--model register --eventual",
        &text,
        "only for the models set and counter",
    );
    says(2, "--eventual", &text, "--model");
}
