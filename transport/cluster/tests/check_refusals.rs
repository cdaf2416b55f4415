//! `quorate check` gives no verdict on a file that proves nothing or that it would misread, and its
//! hints work.

use std::process::Command;

/// Returns the exit code, and the output with the errors.
pub(super) fn check(arguments: &[&str], text: impl AsRef<[u8]>) -> (i32, String) {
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
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), said)
}

const KEY_IN_A_FIELD: &str = r#"{"process":0,"type":"invoke","f":"write","key":"a","value":1}
{"process":0,"type":"ok","f":"write","key":"a","value":1}
{"process":0,"type":"invoke","f":"read","key":"b","value":null}
{"process":0,"type":"ok","f":"read","key":"b","value":null}
"#;
const ADD: &str = "0 :invoke :add 1\n0 :ok :add 1";
const NAMED_TRANSACTIONS: &str = "0 :invoke :write [[:w 1 1]]\n0 :ok :write [[:w 1 1]]
0 :invoke :read [[:r 1 nil]]\n0 :ok :read [[:r 1 1]]\n";

#[test]
#[ignore = "slow"]
fn a_history_without_answers_proves_nothing() {
    let own = r#"{"process":1,"call_ns":1,"return_ns":5,"op":{"txn":[{"write":{"key":"a","value":"1"}}]},"result":"failed"}
{"process":2,"call_ns":6,"op":{"txn":[{"read":{"key":"a"}}]},"result":"unknown"}"#;
    let log = "0 :invoke :txn [[:w 1 1]]\n0 :fail :txn [[:w 1 1]]\n1 :invoke :txn [[:r 1 nil]]\n";
    for (arguments, text) in [
        (&[][..], own),
        (&[], log),
        (&[], "w(1,1,0,-1)"),
        (&[], "0 :invoke :txn []\n0 :ok :txn []"),
        (&["--model", "multi-register"], own),
        (&["--model", "multi-register"], log),
    ] {
        let (code, said) = check(arguments, text);
        assert_eq!(code, 3, "{said}");
        assert!(
            said.contains("proves nothing") && !said.contains("yes"),
            "{said}"
        );
        let (_, said) = check(&[arguments, &["--json"]].concat(), text);
        assert!(said.contains(r#""verdict":"unknown""#), "{said}");
    }
}

#[test]
#[ignore = "slow"]
fn a_hint_names_options_that_read_the_file() {
    let append = "{:process 0, :type :invoke, :f :append, :key \"0\", :value \"x\"}
        {:process 0, :type :ok, :f :append, :key \"0\", :value \"x\"}";
    let late_log = format!(
        "{}INFO  jepsen.util - 0 :invoke :push 1\nINFO  jepsen.util - 0 :ok :push 1",
        "starting\n".repeat(10_000)
    );
    let register = ["--model", "register"];
    let kv = ["--model", "kv"];
    for (arguments, text, hint, hinted) in [
        (
            &[][..],
            KEY_IN_A_FIELD,
            "name their kind with --model register or kv",
            &kv[..],
        ),
        (
            &["--initial", "x"],
            ADD,
            "with --model counter or set, and leave out --initial",
            &["--model", "counter"],
        ),
        (
            &["--initial", "0"],
            ADD,
            "with --model counter",
            &["--model", "counter", "--initial", "0"],
        ),
        (
            &["--expect", "causal"],
            ADD,
            "or set, and leave out --expect",
            &["--model", "counter"],
        ),
        (
            &["--model", "strings"],
            KEY_IN_A_FIELD,
            "use --model register or kv",
            &kv,
        ),
        (&kv, append, "use --model strings", &["--model", "strings"]),
        (
            &register,
            ADD,
            "use --model counter or set",
            &["--model", "counter"],
        ),
        (
            &register,
            NAMED_TRANSACTIONS,
            "leave out --model to find out which isolation it keeps",
            &[],
        ),
        (
            &register,
            "w 0 1",
            "leave out --model to find out which isolation it keeps",
            &[],
        ),
        (
            &["--format", "plume"],
            NAMED_TRANSACTIONS,
            "leave out --format",
            &[],
        ),
        (
            &[],
            &late_log,
            "use --format jepsen-log, and use --model stack",
            &["--format", "jepsen-log", "--model", "stack"],
        ),
    ] {
        let (code, said) = check(arguments, text);
        assert_eq!(code, 2, "{said}");
        assert!(said.trim_end().ends_with(hint), "{hint}: {said}");
        let (code, said) = check(hinted, text);
        assert_eq!(code, 0, "{hint}: {said}");
    }
}

#[test]
#[ignore = "slow"]
fn a_file_that_no_option_can_read_gets_no_hint() {
    let long = format!("{{:type :ok, :value [[:w 1 \"{}\"]]}}", "x".repeat(5 << 20));
    let deep = format!("{{:type :ok, :error {}", "[".repeat(40));
    for (arguments, text) in [
        (
            &[][..],
            "{:process 1, :type :ok, :f :txn, :value [[:w :a 1]]}\n{:process 1, :type :ok, :f :t",
        ),
        (&[], r#"{"process":1,"call_ns":1,"op":{"txn":[{"wri"#),
        (&[], "0 :invoke :write 1\n0 :invoke :write 2"),
        (
            &["--model", "register"],
            "0 :invoke :enqueue 1\n1 :invoke :push 2",
        ),
        (&["--model", "register"], "w 0 1\nw 0"),
        (&[], "what is this?"),
        (&[], &long),
        (&[], &deep),
    ] {
        let (code, said) = check(arguments, text);
        assert_eq!(code, 2, "{said}");
        assert!(
            !said.contains(" --") && !said.contains("ReadLimits"),
            "{said}"
        );
    }
}

#[test]
fn an_error_calls_events_in_json_by_their_name() {
    for arguments in [&[][..], &["--model", "queue"], &["--format", "edn"]] {
        let (_, said) = check(arguments, KEY_IN_A_FIELD);
        assert!(said.contains("as events in JSON: line 1"), "{said}");
    }
}

#[test]
#[ignore = "slow"]
fn a_workload_that_is_not_supported_is_named() {
    let event = |function: &str, value: &str| {
        [
            format!("{{:type :invoke, :f :{function}, :value {value}, :process 0}}"),
            format!("0\t:invoke\t:{function}\t{value}"),
        ]
    };
    let etcd = r#"{"ClientId":3,"Input":{"Type":"range","Range":{"Start":"a"}},"Call":1,"Output":{},"Return":2}"#;
    let bank =
        r#"[{"type":"invoke","f":"transfer","process":0,"value":{"from":1,"to":2,"amount":3}}]"#;
    for (texts, name) in [
        (event("generate", "nil"), "workload unique-ids"),
        (event("broadcast", "7"), "workload broadcast"),
        (event("send", "[[:send \"9\" 1]]"), "Kafka-style log"),
        (event("poll", "[[:poll]]"), "Kafka-style log"),
        (event("transfer", "{:from 1, :to 2}"), "workload bank"),
        ([bank.into(), bank.replace(',', ",\n")], "workload bank"),
        ([etcd.into(), etcd.replace(',', ",\n")], "etcd's robustness"),
    ] {
        for text in texts {
            for arguments in [&[][..], &["--model", "kv"]] {
                let (code, said) = check(arguments, &text);
                assert_eq!(code, 2, "{said}");
                assert!(
                    said.contains(name) && said.contains("does not support"),
                    "{text}\n{said}"
                );
            }
        }
    }
    let (_, said) = check(&[], "0 :invoke :frobnicate \"transfer\"");
    assert!(!said.contains("does not support"), "{said}");
}

#[test]
fn a_set_without_a_read_proves_nothing() {
    let (code, said) = check(&["--model", "set"], ADD);
    assert!(code == 3 && said.contains("no linearizable read"), "{said}");
    // An addition that says whether it changed the set is a read, too.
    let told = r#"{"process":1,"call_ns":1,"return_ns":2,"op":{"add":{"value":1}},"result":{"ok":{"changed":true}}}"#;
    let (code, said) = check(&["--model", "set"], told);
    assert_eq!(code, 0, "{said}");
}
