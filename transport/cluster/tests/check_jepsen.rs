//! `quorate check` raises no false alarm on Jepsen's workloads, and passes none without evidence.

use super::check_refusals::check;

/// Writes operations such as `read nil ok 1; write 2 info` as events, one after the other.
fn events(operations: &str, value: impl Fn(&str) -> String) -> String {
    let mut text = String::new();
    for (process, operation) in operations.split("; ").enumerate() {
        let (function, rest) = operation.split_once(' ').unwrap();
        let split = |kind| Some(kind).zip(rest.split_once(kind));
        let (kind, (asked, told)) = ["ok", "fail", "info"].into_iter().find_map(split).unwrap();
        let told = if told.is_empty() { asked } else { told };
        for (kind, value) in [("invoke", value(asked)), (kind, value(told))] {
            text +=
                &format!("{{:process {process}, :type :{kind}, :f :{function}, :value {value}}}\n");
        }
    }
    text
}

fn plain(operations: &str) -> String {
    events(operations, str::to_owned)
}

fn keyed(key: u32, operations: &str) -> String {
    events(operations, |value| format!("[{key} {value}]"))
}

#[track_caller]
fn exits(code: i32, options: &str, text: &str) -> String {
    let (found, said) = check(&Vec::from_iter(options.split_whitespace()), text);
    assert_eq!(found, code, "{options}\n{text}{said}");
    said
}

#[test]
#[ignore = "slow"]
fn each_key_is_an_object_with_the_initial_value() {
    // Each workload is correct once, and wrong if it is repeated on the same object.
    for (model, work) in [
        ("register --initial 0", "read nil ok 0; cas [0 3] ok"),
        ("kv --initial 0", "cas [0 3] ok; delete nil ok; read nil ok"),
        ("multi-register --initial 0", "txn [[:r 1 0] [:w 1 2]] ok"),
        ("counter --initial 4", "add 1 ok; read nil ok 5"),
        ("set", "read nil ok #{}; add 5 ok; read nil ok [5]"),
        ("queue", "dequeue nil ok; enqueue 1 ok"),
        ("stack", "pop nil ok; push 1 ok"),
        ("priority-queue", "delete-min nil ok; insert 1 ok"),
        ("mutex", "acquire nil ok"),
    ] {
        let in_a_field = |key, work: &str| events(work, |value| format!("{value}, :key {key}"));
        for write in [keyed, in_a_field] {
            let file = |keys: &[u32]| String::from_iter(keys.iter().map(|key| write(*key, work)));
            let options = format!("--model {model}");
            assert!(exits(0, &options, &file(&[1, 2])).contains("on 2 keys"));
            let said = exits(1, &(options + " --json"), &file(&[1, 2, 3, 2, 1, 3, 2]));
            assert!(said.contains(r#""object":"2""#), "the earliest: {said}");
        }
    }
    exits(1, "--model kv --initial 0", &keyed(1, "read nil ok"));
}

#[test]
fn pairs_are_keys_only_if_every_request_has_one() {
    let register = "--model register";
    exits(
        1,
        register,
        &plain("write [1 5] ok; write [2 6] ok; read nil ok [1 5]"),
    );
    let said = exits(2, register, &plain("read [1 nil] ok; write 5 ok"));
    assert!(said.contains("line 3") && said.contains("no key"), "{said}");
    exits(2, register, &plain("read [1 nil] ok [2 nil]"));
}

#[test]
#[ignore = "slow"]
fn timeouts_leave_no_key_undecided() {
    for (model, write, seen, lost) in [
        ("set", "add", "[12 1000]", "[12]"),
        ("counter", "add", "1012", "12"),
        ("kv --initial 0", "write", "12", "0"),
    ] {
        let timeouts = String::from_iter((10..50).map(|value| format!("{write} {value} info; ")));
        for (code, read) in [(0, seen), (1, lost)] {
            let work = format!("{write} 1000 ok; {timeouts}read nil ok {read}");
            exits(
                code,
                &format!("--model {model}"),
                &(keyed(1, &work) + &keyed(2, &work)),
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_drain_empties_its_queue() {
    for (code, end) in [
        (0, "drain nil ok [1 2 3]; drain nil ok []"),
        (1, "drain nil ok [1 2]"),
        (1, "drain nil ok [1 2 2 3]"),
        (1, "drain nil fail; drain nil ok []"),
        (0, "drain nil info; drain nil ok []"),
        (0, "drain nil info; drain nil ok [1 2 3]"),
        (
            0,
            "dequeue nil ok 1; drain nil info; enqueue 4 ok; len nil ok 0",
        ),
        (1, "drain nil ok [3]; drain nil info"),
        (0, "drain nil info [1]; drain nil ok [3]"),
        (1, "drain nil info [1]; drain nil ok [1 2 3]"),
        (2, "drain nil ok 3"),
    ] {
        let work = format!("enqueue 1 ok; enqueue 2 ok; enqueue 3 ok; {end}");
        for file in [plain(&work), keyed(1, &work) + &keyed(2, &work)] {
            let said = exits(code, "--model queue", &file);
            assert_eq!(
                said.contains("the order within"),
                end.contains("[1 2"),
                "{said}"
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_test_passes_only_if_a_write_took_effect() {
    let write = "txn [[:w 1 1]]";
    let read = "txn [[:r 1 nil]] ok";
    for (options, write, read, seen) in [
        ("--model register", "write 1", "read nil ok", "1"),
        ("--model kv", "write [1 1]", "read [1 nil] ok", "[1 1]"),
        ("--model counter", "add 1", "read nil ok", "1"),
        ("--model set", "add 1", "read nil ok", "[1]"),
        ("--model queue", "enqueue 1", "dequeue nil ok", "1"),
        ("--model multi-register", write, read, "[[:r 1 1]]"),
        ("", write, read, "[[:r 1 1]]"),
        (
            "--expect strict-serializable",
            "txn [[:append 1 1]]",
            read,
            "[[:r 1 [1]]]",
        ),
    ] {
        for (outcome, if_seen) in [("fail", 1), ("info", 0)] {
            let work = format!("{write} {outcome}; {read}");
            assert!(exits(3, options, &plain(&work)).contains("no write is known"));
            exits(if_seen, options, &plain(&format!("{work} {seen}")));
        }
    }
    exits(3, "--model register", &plain("cas [1 2] ok false"));
    exits(0, "--model register", &plain("read nil ok"));
    exits(0, "", &plain(read));
}

#[test]
fn the_initial_value_may_be_written_again() {
    let back = "txn [[:r 1 0] [:w 1 5]] ok; txn [[:r 1 5] [:w 1 0]] ok";
    let said = exits(0, "--initial 0", &plain(back));
    assert!(said.contains("keeps strict serializable"), "{said}");
    // The second transaction may have seen the initial state, and the third one the write.
    let unclear =
        plain("txn [[:w 1 0]] ok; txn [[:r 1 0] [:w 1 5]] ok; txn [[:r 1 0] [:w 1 6]] ok");
    exits(0, "--initial 0 --expect serializable", &unclear);
    let third = plain("txn [[:r 1 0] [:w 1 7]] ok");
    exits(
        1,
        "--initial 0 --expect serializable",
        &(unclear.clone() + &third),
    );
    let stale = plain("txn [[:r 1 0]] ok");
    for reads in [1, 50] {
        let file = plain("txn [[:w 1 0]] ok; txn [[:w 1 5]] ok") + &stale.repeat(reads);
        exits(1, "--initial 0 --expect strict-serializable", &file);
    }
    let unclear = unclear + &stale.repeat(5);
    let said = exits(3, "--initial 0 --expect serializable", &unclear);
    assert!(
        said.contains("initial value again") && said.contains("keeps at least"),
        "{said}"
    );
    exits(1, "--expect serializable", &unclear);
    let lost = plain("txn [[:r 2 0] [:w 2 5]] ok; txn [[:r 2 0] [:w 2 6]] ok");
    exits(1, "--initial 0 --expect serializable", &(unclear + &lost));
}

#[test]
#[ignore = "slow"]
fn only_text_that_is_used_must_be_utf_8() {
    let log = "INFO jepsen.core - ~\nINFO jepsen.util - :nemesis :info :cut ~
        INFO jepsen.util - 0 :invoke :txn [[:w 1 7]]\nINFO jepsen.util - 0 :ok :txn [[:w 1 7]] ~";
    let edn = events("txn [[:w 1 7]] ok", |value| {
        format!("{value}, :error [\"~\" :~]")
    }) + "{:process :nemesis, :type :info, :value \"~\"}";
    let model = &["--model", "multi-register"][..];
    for (options, text) in [
        (model, log),
        (model, &edn),
        (&[], log),
        (&[], &edn),
        (&[], "; ~\nw 1 7"),
        (&[], "; ~\nw(1,7,0,0)"),
    ] {
        for (expected, text) in [(0, text), (2, &text.replace('7', "\"~\""))] {
            let bytes = text
                .bytes()
                .map(|byte| if byte == b'~' { 0xA9 } else { byte });
            let (code, said) = check(options, Vec::from_iter(bytes));
            assert_eq!(code, expected, "{text}: {said}");
            assert_eq!(said.contains("expected UTF-8"), code == 2, "{said}");
        }
    }
}

#[test]
fn the_numbers_in_a_set_keep_their_value() {
    let all = "100 0 99999 1 -1 10 100000 7 10000 :a 123456789012345678";
    let adds = String::from_iter(all.split(' ').map(|value| format!("add {value} ok; ")));
    for between in [" ", ",", ", ", "\n"] {
        let read = all.replace(' ', between);
        exits(
            0,
            "--model set",
            &plain(&format!("{adds}read nil ok [{read}]")),
        );
    }
    let said = exits(2, "--model set", &plain("read nil ok [1 10 2 10]"));
    assert!(said.contains("has 10 twice"), "{said}");
}

#[track_caller]
fn says(code: i32, options: &str, work: &str, part: &str) {
    let said = exits(code, options, &plain(work));
    assert!(said.contains(part), "{part}: {said}");
}

#[test]
fn no_writer_is_blamed_for_a_value_that_it_cannot_explain() {
    for work in [
        "write 1 ok; read nil ok 0; write 0 ok",
        "write 0 fail; write 1 ok; read nil ok 0",
        "write 1 ok; cas [0 2] ok",
    ] {
        let said = exits(1, "--model register --initial 0", &plain(work));
        assert!(
            said.contains("It is the initial value\n") && !said.contains("no effect"),
            "{said}"
        );
    }
    says(
        1,
        "--model multi-register",
        "txn [[:r 1 5] [:w 1 5]] ok",
        "No other operation wrote it",
    );
}

#[test]
fn idle_writes_and_unanswered_reads_prove_nothing() {
    for (model, work, part) in [
        ("set", "add 1 ok; read nil info", "no read"),
        ("register", "write 1 ok; read nil fail", "no read"),
        ("queue", "enqueue 1 ok; drain nil info", "no read"),
        ("set", "add 1 fail; remove 1 ok; read nil ok []", "no write"),
        (
            "kv",
            "delete [1 nil] ok; write [1 1] fail; read [1 nil] ok",
            "no write",
        ),
    ] {
        says(3, &format!("--model {model}"), work, part);
    }
    exits(
        0,
        "--model register",
        &plain("write 1 ok; cas [1 2] ok; read nil info"),
    );
    exits(
        0,
        "--model set",
        &plain("add 1 ok; remove 1 ok; read nil ok []"),
    );
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("page.html");
    let options = format!("--initial 0 --html {}", page.display());
    says(
        3,
        &options,
        "txn [[:w 1 0]] info; txn [[:r 1 0]] ok",
        "2 transactions",
    );
    assert!(std::fs::read_to_string(page).unwrap().contains("no write"));
}

#[test]
fn keys_are_recognised_or_suggested() {
    let register = "--model register";
    exits(0, register, &plain("write [1 5] ok; cas [1 [5 6]] ok"));
    exits(0, register, &plain("write 1 ok; cas [1 [5 6]] ok"));
    says(
        0,
        register,
        "write [[1 1] 5] ok; read [[1 2] nil] ok",
        "on 2 keys",
    );
    says(
        1,
        register,
        "write [1 5] ok; write [2 6] ok; read nil ok [1 5]",
        "[key nil]",
    );
    says(
        1,
        "--model set",
        "add [1 5] ok; read nil ok [1 #{5}]",
        "[key nil]",
    );
    assert!(!exits(1, "--model set", &plain("add 1 ok; read nil ok [1 2]")).contains("hint"));
}

#[test]
fn a_drain_counts_as_one_operation() {
    let lost = "enqueue 9 ok; dequeue nil ok 9; \
        enqueue 1 ok; enqueue 2 ok; enqueue 3 ok; drain nil ok [1 2]";
    for part in ["(6 operations", "of 6 operations", "end of a drain"] {
        says(1, "--model queue", lost, part);
    }
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("page.html");
    exits(
        1,
        &format!("--model queue --html {}", page.display()),
        &plain(lost),
    );
    let page = std::fs::read_to_string(page).unwrap();
    assert!(page.contains("<p>6 operations") && !page.contains("8 operations"));
    let hidden = "enqueue 1 ok; drain nil info; drain nil ok []";
    for part in [r#""operations":3"#, "missing values, which 1 drain"] {
        says(0, "--model queue --json", hidden, part);
    }
}

#[test]
fn a_proof_says_that_it_assumes_a_source() {
    let options = "--initial 0 --expect strict-serializable";
    let future = "txn [[:w 1 5]] ok; txn [[:r 1 0]] ok; txn [[:w 1 0]] ok";
    says(1, options, future, "assumes one source");
    says(1, options, future, "stale read");
    let certain = plain("txn [[:w 1 5]] ok; txn [[:r 1 0]] ok");
    assert!(!exits(1, options, &certain).contains("assumes"));
}

#[test]
fn a_read_counts_beside_a_write_and_an_idle_write_is_no_read() {
    for (code, model, work) in [
        (3, "counter", "add 1 ok; add 0 ok; read nil info"),
        (
            3,
            "multi-register",
            "txn [[:w 1 1]] ok; txn [[:r 1 nil] [:w 2 1]] info",
        ),
        (
            0,
            "multi-register",
            "txn [[:r 2 nil] [:w 1 1]] ok; txn [[:r 1 nil]] fail",
        ),
    ] {
        for file in [plain(work), keyed(1, work) + &keyed(2, work)] {
            exits(code, &format!("--model {model}"), &file);
        }
    }
}

#[test]
fn writes_are_compared_with_a_bounded_number_of_reads() {
    for (code, keys) in [(3, 1), (0, 200)] {
        let pair = |n| format!("txn [[:w -1 {n}]] ok; txn [[:r {} nil]] ok", n % keys);
        let work = Vec::from_iter((0..200).map(pair)).join("; ");
        exits(code, "--model multi-register", &plain(&work));
    }
}
