//! Checks what `quorate check` says about anomalies: their places, counts, order and advice.

use super::check_transactions::check;

/// Returns EDN events of transactions that run at the same time, each in its own process.
fn concurrent(transactions: &[&str]) -> String {
    let events = |kind: &'static str| {
        transactions
            .iter()
            .enumerate()
            .map(move |(process, value)| {
                format!("{{:process {process}, :type :{kind}, :f :txn, :value [{value}]}}\n")
            })
    };
    events("invoke").chain(events("ok")).collect()
}

fn assert_says(out: &str, said: &[&str], unsaid: &[&str]) {
    for words in said {
        assert!(out.contains(words), "{words}\n{out}");
    }
    for words in unsaid {
        assert!(!out.contains(words), "{words}\n{out}");
    }
}

#[test]
fn every_format_gives_the_line_of_a_transaction() {
    let json = r#"{"process":0,"call_ns":1,"return_ns":2,"op":{"txn":[{"read":{"key":"a"}}]},"result":{"ok":{"results":[{"value":"7"}]}}}"#;
    for (text, line) in [
        (concurrent(&["[:w 1 1]", "[:r 1 7]"]), 4),
        (format!("\n\n{json}\n"), 3),
        ("w 1 1\n----\nw 2 1\nr 1 7\n".to_owned(), 3),
        ("w(1,1,0,0)\nr(1,7,1,1)\n".to_owned(), 2),
    ] {
        let (_, out, err) = check(&[], &text);
        assert!(out.contains(&format!("T1, line {line},")), "{out}{err}");
        let (_, out, _) = check(&["--json"], &text);
        let json: serde_json::Value = serde_json::from_str(&out).unwrap();
        assert_eq!(json["broken"][0]["lines"][0], line);
    }
}

#[test]
fn a_value_that_was_written_twice_is_shown_with_its_lines() {
    let (code, _, err) = check(&[], &concurrent(&["[:w :a 1]", "[:w :a 1]", "[:r :a 1]"]));
    assert_eq!(code, Some(2));
    assert_says(
        &err,
        &["both wrote 1 to :a", "in line 4", "in line 5"],
        &["b\""],
    );
}

#[test]
fn each_kind_of_anomaly_has_a_count_and_an_example() {
    let update = |number| format!("[:r {0} nil] [:w {0} {number}]", number / 2);
    let updates: Vec<_> = (0..24).map(update).collect();
    let mut all = vec!["[:w :x 1] [:w :y 1]", "[:r :x nil] [:r :y 1]"];
    all.extend(updates.iter().map(String::as_str));
    let (code, out, _) = check(&["--expect", "read-committed"], &concurrent(&all));
    assert_eq!(code, Some(0));
    let said = [
        "read skew: at least 1\n",
        "lost update: at least 12\n",
        "They break snapshot isolation, serializable",
        "pass --expect snapshot-isolation\n",
    ];
    assert_says(&out, &said, &[]);
    let (code, out, _) = check(&["--expect", "snapshot-isolation"], &concurrent(&all));
    assert_eq!(code, Some(1));
    let heading = "and so not snapshot isolation: lost update (lost-update, G2-item)\n";
    assert_says(&out, &[heading], &["The check passes"]);
    // A cycle is simpler than two cases.
    assert!(out.find(": read skew (") < out.find(heading), "{out}");
}

#[test]
fn advice_follows_from_an_anomaly() {
    let advice = |text: &str| check(&[], text).1;
    let correct = advice("w(1,5,0,0)\nr(1,5,1,1)\n");
    let said = [
        "No anomaly was found",
        "? is undecided: the history has no times",
    ];
    assert_says(&correct, &said, &["PostgreSQL", "eplica"]);

    let own_write = concurrent(&["[:w 1 1] [:r 1 nil]"]);
    assert_says(&advice(&own_write), &["at every level"], &["READ COMM"]);

    let innodb = concurrent(&[
        "[:append :x 1] [:append :y 1]",
        "[:append :x 2] [:r :x [1 2]] [:r :y []]",
    ]);
    assert_says(
        &advice(&innodb),
        &["At REPEATABLE READ, MySQL"],
        &["UNCOMMITTED"],
    );

    let lost_commit =
        concurrent(&["[:append 1 1] [:r 1 [1]]"]) + &concurrent(&["[:append 1 2] [:r 1 [2]]"]);
    assert_says(&advice(&lost_commit), &["durability"], &["UNCOMMITTED"]);

    let stale = concurrent(&["[:append 1 1]"]) + &concurrent(&["[:r 2 []]", "[:r 1 []]"]);
    assert_says(
        &advice(&stale),
        &["Replicas", "durability"],
        &["SERIALIZABLE"],
    );

    let skew = concurrent(&["[:r 2 []] [:append 1 1]", "[:r 1 []] [:append 2 1]"]);
    assert_says(
        &advice(&skew),
        &["on the primary"],
        &["FOR UPDATE", "eplica"],
    );
}

#[test]
fn a_lost_append_is_named_in_every_report() {
    let appends = "[:append :x 1] [:append :x 2] [:append :x 3]";
    let torn = concurrent(&[appends, "[:r :x [1 3]]"]);
    let reason = "T1 added 2 to :x before 3, but T2 read 3 without 2.";
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("page.html");
    let (code, out, _) = check(&["--html", page.to_str().unwrap()], &torn);
    assert_eq!(code, Some(1));
    assert_says(&out, &[reason, "T1, line 3,", "T2, line 4,"], &[]);
    assert_says(&std::fs::read_to_string(page).unwrap(), &[reason], &[]);
    let (_, out, _) = check(&["--json"], &torn);
    assert_says(&out, &[reason, r#""lines":[3,4]"#], &[]);
}

#[test]
fn a_row_with_an_initial_value_must_not_vanish() {
    let vanished = concurrent(&["[:r :x 0]", "[:r :x nil]"]);
    let (code, out, _) = check(&["--initial", "0"], &vanished);
    assert_eq!(code, Some(1));
    let said = ["found no value in :x", "leave out --initial"];
    assert_says(&out, &said, &["record their setup"]);
    // Plume writes the initial state as 0.
    let (code, out, _) = check(&["--initial", "0"], "r(1,0,0,0)\nw(1,1,1,1)\n");
    assert_eq!(code, Some(0), "{out}");
}

#[test]
fn an_initial_nil_is_no_value() {
    let history = concurrent(&["[:r :x nil] [:w :x 1]", "[:r :x 1]"]);
    for model in [&[][..], &["--model", "multi-register"]] {
        for nothing in ["nil", "null"] {
            let (code, out, _) = check(&[model, &["--initial", nothing]].concat(), &history);
            assert_eq!(code, Some(0), "{model:?}, {nothing}: {out}");
        }
    }
}

#[test]
fn initial_is_suggested_only_if_it_helps() {
    let same = concurrent(&["[:r :a 100]", "[:r :b 100]"]);
    assert_says(&check(&[], &same).1, &["pass --initial 100\n"], &["bug"]);
    assert_eq!(check(&["--initial", "100"], &same).0, Some(0));
    for other in ["[:r :b 50]", "[:r :b [100]]"] {
        let (_, out, _) = check(&[], &concurrent(&["[:r :a 100]", other]));
        assert_says(&out, &["record their setup"], &["--initial"]);
    }
}

#[test]
fn the_help_names_the_orders_and_the_exit_code_of_transactions() {
    let (_, out, _) = check(&["--help"], "");
    assert_says(
        &out,
        &["strong-session-", "keep the level of --expect"],
        &[],
    );
}

#[test]
fn labels_grow_away_from_the_ring_and_have_room() {
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("page.html");
    let skew = concurrent(&["[:r 2 []] [:append 1 1]", "[:r 1 []] [:append 2 1]"]);
    check(&["--html", page.to_str().unwrap()], &skew);
    let html = std::fs::read_to_string(&page).unwrap();
    let number = |text: &str, name: &str| -> f64 {
        let (_, rest) = text.split_once(name).unwrap();
        rest.split('"').next().unwrap().parse().unwrap()
    };
    let width = number(&html, "<svg width=\"");
    let label = "read before the write of";
    let labels: Vec<_> = html
        .split("<text")
        .filter(|text| text.contains(label))
        .collect();
    assert_eq!(labels.len(), 2);
    for text in labels {
        let x = number(text, " x=\"");
        let room = if text.contains("\"start\"") {
            width - x
        } else {
            x
        };
        // No character of the font is wider than 8 pixels on average.
        assert!(
            (8.0 * label.len() as f64..width / 2.0).contains(&room),
            "{text}"
        );
    }
}
