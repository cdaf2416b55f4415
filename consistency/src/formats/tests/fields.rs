//! Every field that can change a verdict is used, or the file is refused.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::{error_of, registers};
use crate::formats::{
    ElleFile, EventModel, Format, FormatError, Notation, read_awdit_file, read_elle_file,
    read_events, read_plume_file,
};
use crate::isolation::{Options, Promise, diagnose};
use crate::{
    Budget, Counter, Inconclusive, KeyValue, MultiRegister, Mutex, PriorityQueue, Queue,
    ReadLimits, Register, Set, Stack, Strings, Transactions, Verdict, check,
};

/// Writes the request and the answer of an operation. `both` has the fields that they share.
fn operation(process: &str, both: &str, request: &str, answer: &str) -> String {
    let event = |kind, own| format!("{{:process {process}, :type {kind}, {both}, {own}}}\n");
    event(":invoke", request) + &event(":ok", answer)
}

fn holds<M: EventModel>(model: &M, text: &str) -> Result<bool, FormatError> {
    let history = read_events(model, text.as_bytes(), Notation::Edn, ReadLimits::default())?;
    Ok(check(model, &history, Budget::default()).holds())
}

fn elle(text: &str) -> Result<ElleFile, FormatError> {
    read_elle_file(text.as_bytes(), Notation::Edn, ReadLimits::default())
}

fn keeps(history: &Transactions, promise: Promise) -> Result<bool, Inconclusive> {
    match diagnose(history, &Options::default())
        .unwrap()
        .verdict(promise)
    {
        Verdict::Unknown(reason) => Err(reason),
        verdict => Ok(verdict.holds()),
    }
}

#[test]
fn a_model_of_one_object_refuses_several_keys() {
    fn refuses<M: EventModel>(model: &M, function: &str, value: &str) {
        let on = |key| {
            operation(
                "0",
                &format!(":f {function}, :key {key}, :value {value}"),
                "",
                "",
            )
        };
        assert!(holds(model, &(on(1) + &on(1))).is_ok());
        let said = error_of(holds(model, &(on(1) + &on(2))));
        let expected = "line 3, column 1: found the :key 2 after the :key 1 in line 1";
        assert!(said.starts_with(expected), "{function}: {said}");
    }
    refuses(&Register::new(), ":write", "1");
    refuses(&Counter::new(), ":add", "1");
    refuses(&Set::new(), ":add", "1");
    refuses(&Mutex::new(), ":acquire", "nil");
    refuses(&Queue::new(), ":enqueue", "1");
    refuses(&Stack::new(), ":push", "1");
    refuses(&PriorityQueue::new(), ":insert", "1");
    refuses(&MultiRegister::new(), ":txn", "[[:w 1 1]]");
    let two = "{:type :ok, :key 1, :value [[:w 1 1]]} {:type :ok, :key 2, :value [[:w 1 2]]}";
    assert!(error_of(elle(two)).contains("found the :key 2 after the :key 1"));

    let independent = |function| operation("0", function, ":value [7 nil]", ":value [7 nil]");
    for said in [
        error_of(holds(&Register::new(), &independent(":f :read"))),
        error_of(holds(&Set::new(), &independent(":f :read"))),
        error_of(holds(&Queue::new(), &independent(":f :dequeue"))),
        error_of(holds(&Mutex::new(), &independent(":f :acquire"))),
    ] {
        assert!(said.contains("names a key"), "{said}");
    }
}

#[test]
fn a_map_reads_the_key_from_its_field() {
    // The answers leave out the key.
    let on = |function: &str, key: &str, asked: &str, answer: &str| {
        let request = format!(":key {key}, :value {asked}");
        operation(
            "0",
            &format!(":f {function}"),
            &request,
            &format!(":value {answer}"),
        )
    };
    let written = on(":write", ":a", "1", "1") + &on(":put", ":b", "2", "2");
    for (more, expected) in [
        (on(":read", ":a", "nil", "1"), true),
        (on(":get", ":a", "nil", "2"), false),
        (on(":cas", ":a", "[1 3]", "true"), true),
        (on(":cas", ":a", "[1 3]", "false"), false),
        (
            on(":delete", ":a", "nil", "nil") + &on(":get", ":a", "nil", "nil"),
            true,
        ),
    ] {
        assert_eq!(
            holds(&KeyValue, &(written.clone() + &more)).unwrap(),
            expected,
            "{more}"
        );
    }
    let said = error_of(holds(&KeyValue, &on(":get", "\"a\"", "nil", "\"\"")));
    assert!(said.contains("may be a value or no value"), "{said}");
    let said = error_of(holds(&KeyValue, &on(":read", "1", "[1 nil]", "[1 nil]")));
    assert!(said.contains("write it once"), "{said}");
    let other = operation("0", ":f :get, :value \"\"", ":key \"a\"", ":key \"b\"");
    let said = error_of(holds(&Strings, &other));
    assert!(
        said.contains("but its request has the :key \"a\""),
        "{said}"
    );
}

/// A read that finds nothing, and below it a write. Each of the four events gets one of these
/// fields.
fn read_above_write(writer: &str, [a, b, c, d]: [&str; 4]) -> String {
    operation("0", ":value [[:r 1 nil]]", a, b) + &operation(writer, ":value [[:w 1 1]]", c, d)
}

/// Returns the verdict in real time, which both readers must agree on.
fn in_real_time(text: &str) -> Result<bool, String> {
    let transactions = elle(text).map_err(|error| error.to_string());
    let strict =
        transactions.map(|file| keeps(&file.transactions, Promise::STRICT_SERIALIZABLE).unwrap());
    let linearizable = holds(&MultiRegister::new(), text).map_err(|error| error.to_string());
    assert_eq!(strict, linearizable, "{text}");
    strict
}

#[test]
fn times_that_contradict_the_file_decide() {
    for (times, expected) in [
        (["3", "4", "1", "2"], false),
        (["1", "2", "3", "4"], true),
        (["2", "4", "1", "3"], true),
        // At the same time, a request and an answer overlap.
        (["2", "4", "1", "2"], true),
        (["-3", "-2", "-9", "-8"], false),
        (
            ["1700000000.5", "1700000001.0", "1.7e9", "1700000000.25"],
            false,
        ),
        (["\"30\"", "\"40\"", "\"9\"", "\"10\""], false),
        (
            [
                "\"2024-03-01T00:00:00.5Z\"",
                "\"2024-03-01 00:00:01\"",
                "#inst \"2024-02-29T23:59:59.9-00:00\"",
                "\"2024-03-01T02:00:00.25+02:00\"",
            ],
            false,
        ),
        (["-1", "-1", "-1", "-1"], true),
    ] {
        let fields = times.map(|time| format!(":time {time}"));
        let text = read_above_write("1", fields.each_ref().map(String::as_str));
        assert_eq!(in_real_time(&text), Ok(expected), "{text}");
    }
    // Each client has counted its own events.
    let fields = [
        ":index 0 :time 3",
        ":index 1 :time 4",
        ":index 0 :time 1",
        ":index 1 :time 2",
    ];
    let text = read_above_write("1", fields);
    assert_eq!(in_real_time(&text), Ok(false));
    assert!(
        elle(&text)
            .unwrap()
            .ignored
            .to_string()
            .contains("the order of the lines")
    );
}

#[test]
fn a_rising_index_overrules_the_times() {
    let text = |indexes: [&str; 4], times: [u8; 4]| {
        let fields = [0, 1, 2, 3].map(|at| format!(":index {} :time {}", indexes[at], times[at]));
        read_above_write("1", fields.each_ref().map(String::as_str))
    };
    for times in [[3, 4, 1, 2], [3, 4, 5, 2]] {
        let text = text(["0", "1", "5", "6"], times);
        assert_eq!(in_real_time(&text), Ok(true));
        let ignored = elle(&text).unwrap().ignored;
        assert!(!ignored.is_empty() && ignored.to_string().contains("contradicts the :index"));
    }
    for indexes in [["0", "1", "2", "2"], ["0", "1", "2", "nil"]] {
        assert_eq!(in_real_time(&text(indexes, [3, 4, 1, 2])), Ok(false));
        let said = in_real_time(&text(indexes, [2, 1, 3, 4])).unwrap_err();
        assert!(said.contains("goes back in time"), "{said}");
    }
}

#[test]
fn a_request_follows_the_answer_of_its_process_at_the_same_time() {
    let write = |process, from, to| operation(process, ":value [[:w 1 1]]", from, to);
    let read = |process, from, to| operation(process, ":value [[:r 1 nil]]", from, to);
    let stale = read("0", ":time 20", ":time 30") + &read("2", ":time 1", ":time 2");
    let own = write("0", ":time 10", ":time 20");
    assert_eq!(in_real_time(&(own + &stale)), Ok(false));
    // The write of another process still overlaps the read.
    let other = write("1", ":time 10", ":time 20") + &read("0", ":time 10", ":time 20");
    assert_eq!(in_real_time(&(other + &stale)), Ok(true));
}

#[test]
fn a_process_with_a_name_and_no_operation_is_no_client() {
    let edn = "{:process :checker, :type :invoke, :f :start, :value nil}
        {:process :checker, :type :info, :f :start, :value nil}
        {:process 0, :type :invoke, :f :write, :value [[:w 1 1]]}";
    let log = ":checker :invoke :start nil\n:checker :ok :start nil\n0 :invoke :write [[:w 1 1]]";
    let limits = ReadLimits::default();
    for (text, notation) in [(edn, Notation::Edn), (log, Notation::Log)] {
        let file = read_elle_file(text.as_bytes(), notation, limits).unwrap();
        assert_eq!((file.transactions.len(), file.ignored.others), (1, 2));
        assert_eq!(registers(text, notation).unwrap().len(), 1);
        let history = read_events(&MultiRegister::new(), text.as_bytes(), notation, limits);
        assert_eq!(history.unwrap().len(), 1);
    }
    let client = edn.replace(":process 0", ":process :checker");
    for said in [
        error_of(elle(&client)),
        error_of(registers(&client, Notation::Edn)),
    ] {
        assert!(
            said.contains("its event in line 1 is no operation"),
            "{said}"
        );
    }
    // An invalid operation is no note.
    assert!(elle("{:process :ann, :type :invoke, :f :txn, :value [[:w 1]]}").is_err());
    assert!(registers(":ann :invoke :cas 1", Notation::Log).is_err());
}

#[test]
fn times_that_agree_with_the_file_change_nothing() {
    let expected = elle(&read_above_write("1", [""; 4])).unwrap();
    for fields in [
        [":time 5"; 4],
        [":time 1", "", ":time 3", ""],
        [":time 1", ":time 2", ":time 2", ":time 3"],
    ] {
        assert_eq!(elle(&read_above_write("1", fields)).unwrap(), expected);
    }
    // The answers repeat the times of their requests. The read overlaps the write, and may miss it.
    let copied = "{:process 0, :type :invoke, :value [[:w 1 1]], :time 1}
        {:process 1, :type :invoke, :value [[:r 1 nil]], :time 2}
        {:process 0, :type :ok, :value [[:w 1 1]], :time 1}
        {:process 1, :type :ok, :value [[:r 1 nil]], :time 2}";
    assert_eq!(in_real_time(copied), Ok(true));
}

#[test]
fn times_that_cannot_decide_are_refused() {
    for (writer, fields, expected) in [
        (
            "1",
            [":time 3", ":time 4", ":time 1", ""],
            "(line 4 has none)",
        ),
        (
            "1",
            [":time 3", ":time 3", ":time 1", ":time 1"],
            "at which it arrived",
        ),
        (
            "0",
            [":time 1", ":time 4", ":time 2", ":time 5"],
            "process 0 goes back in time",
        ),
        (
            "1",
            [":time 2", ":time 1", ":time 3", ":time 4"],
            "process 0 goes back in time",
        ),
        ("1", [":time \"noon\""; 4], "found the :time \"noon\""),
    ] {
        let said = in_real_time(&read_above_write(writer, fields)).unwrap_err();
        assert!(said.contains(expected), "{fields:?}: {said}");
    }
}

#[test]
fn answers_alone_say_nothing_about_real_time() {
    let answers =
        "{:process 0, :type :ok, :value [[:w 1 1]]} {:process 1, :type :ok, :value [[:r 1 nil]]}";
    let history = elle(answers).unwrap().transactions;
    assert_eq!(keeps(&history, Promise::SERIALIZABLE), Ok(true));
    assert_eq!(
        keeps(&history, Promise::STRICT_SERIALIZABLE),
        Err(Inconclusive::NoTimes)
    );
    let one_request = format!("{{:process 0, :type :invoke, :value [[:w 1 1]]}} {answers}");
    assert_eq!(elle(&one_request).unwrap().ignored.unasked, 1);
}

#[test]
fn a_read_of_zero_in_plume_sees_the_committed_write_of_zero() {
    for (text, expected) in [
        ("w(1,0,0,0)\nr(1,0,0,1)\n", true),
        ("w(1,0,0,0)\nr(1,0,0,0)\n", true),
        ("r(2,7,1,1)\nr(1,0,1,1)\nw(1,0,0,0)\nw(2,7,0,0)\n", true),
        ("w(1,0,0,-1)\nw(2,0,0,0)\nr(1,0,1,1)\n", true),
        ("w(1,0,0,0)\nw(1,5,0,1)\nr(1,0,0,2)\n", false),
    ] {
        let history = read_plume_file(text.as_bytes(), ReadLimits::default())
            .unwrap()
            .transactions;
        assert_eq!(keeps(&history, Promise::CAUSAL), Ok(expected), "{text}");
    }
}

#[test]
fn a_list_of_actions_is_a_transaction_whatever_its_function() {
    let text = |write: &str, read: &str, asked: &str| {
        operation("0", write, ":value [[:w 1 1]]", ":value [[:w 1 1]]")
            + &operation("1", read, asked, ":value [[:r 1 1]]")
    };
    let usual = text(":f :txn", ":f :txn", ":value [[:r 1 nil]]");
    let other = text(":f :write", ":f :audit", ":value [[:r 1]]");
    assert_eq!(elle(&other).unwrap(), elle(&usual).unwrap());
    assert_eq!(in_real_time(&other), Ok(true));
    let log = "0 :invoke :write [[:w 1 1]]\n0 :ok :write [[:w 1 1]]\n1 :invoke :read [[:r 1]]\n1 \
        :ok :read [[:r 1 1]]";
    let logged = read_elle_file(log.as_bytes(), Notation::Log, ReadLimits::default());
    assert_eq!(logged.unwrap(), elle(&usual).unwrap());

    for action in ["[:w :x]", "[:r]", "[]", "[:w 1 2 3]", "[7 8]"] {
        let said = error_of(elle(&format!(
            "{{:type :ok, :f :write, :value [[:w 0 0] {action}]}}"
        )));
        assert!(
            said.contains(&format!("found {action}, expected")),
            "{said}"
        );
    }
    assert!(error_of(elle("{:type :ok, :txn [[:w 1 1]]}")).contains("has no :value"));
}

#[test]
fn sets_have_no_order_in_any_notation() {
    assert!(
        elle(r#"{"type":"ok","value":[["add",1,2],["r",1,[3,2]]]}"#)
            .unwrap()
            .sets
    );
    let both = "{:type :ok, :value [[:append 1 2] [:r 1 [1 2]] [:r 2 #{3}]]}";
    assert!(error_of(elle(both)).contains("both lists and sets"));
}

#[test]
fn clients_may_have_names() {
    let write = |process| operation(process, ":f :write, :value [[:w 1 1]]", "", "");
    let notes =
        "{:process :nemesis, :type :invoke, :f :cut} {:process \"clock\", :type :info, :f :bump}\n";
    let text = ["\"c7\"", ":ann", "0", "\"d7\"", "\"c7\""]
        .map(write)
        .concat()
        + notes;
    let file = elle(&text).unwrap();
    let processes: Vec<u64> = file
        .transactions
        .operations
        .iter()
        .map(|one| one.process)
        .collect();
    assert_eq!(processes, [7, 1, 0, 2, 7]);
    assert_eq!(
        file.ignored.to_string(),
        "2 events of processes that are no clients, the names of clients (c7 is process 7, ann is \
         process 1, d7 is process 2)"
    );
    let history = registers(&text, Notation::Edn).unwrap();
    assert!(
        history
            .operations
            .iter()
            .map(|one| one.process)
            .eq(processes)
    );
    for log in [
        "c1 :invoke :write 1\nc1 :info :write 1",
        "INFO  jepsen.util - c1 :invoke :write 1",
    ] {
        assert_eq!(
            registers(log, Notation::Log).unwrap().operations[0].process,
            1
        );
    }
    let said = error_of(registers(":ann :ok :write 1", Notation::Log));
    assert!(said.contains("process ann ends"), "{said}");
    let unknown = elle("{:process :ann, :type :info, :value [[:w 1 1]]}").unwrap();
    assert_eq!(unknown.transactions.len(), 1);
}

#[test]
fn every_format_may_have_comments() {
    let limits = ReadLimits::default();
    for comment in [
        "# run 7 {",
        "#",
        "#!/usr/bin/env quorate",
        "// run 7",
        "; run 7",
    ] {
        for (text, format) in [
            ("[{:process 0, :type :invoke, :f :read}]", Format::Edn),
            (r#"{"process":0,"type":"invoke","f":"read"}"#, Format::Edn),
            ("0 :invoke :read nil", Format::JepsenLog),
            ("w 0 1", Format::Awdit),
            ("w(0,1,0,0)", Format::Plume),
        ] {
            let text = format!("{comment}\n{text}\n{comment}");
            assert_eq!(Format::guess(text.as_bytes()), Some(format), "{text}");
            let read = match format {
                Format::Edn => registers(&text, Notation::Edn).map(|all| all.len()),
                Format::JepsenLog => registers(&text, Notation::Log).map(|all| all.len()),
                Format::Awdit => {
                    read_awdit_file(text.as_bytes(), limits).map(|file| file.transactions.len())
                }
                _ => read_plume_file(text.as_bytes(), limits).map(|file| file.transactions.len()),
            };
            assert_eq!(read.unwrap(), 1, "{text}");
        }
    }
    let quoted = b"{:process 0, :type :info, :error \"INFO jepsen.core - down\"}";
    assert_eq!(Format::guess(quoted), Some(Format::Edn));
}

#[test]
fn lines_are_counted_with_every_line_end() {
    for end in ["\n", "\r\n", "\r"] {
        let text = ["; first", "", "{:type :ok, :value [[:w 1 1]]}"].join(end);
        assert_eq!(elle(&text).unwrap().lines, [3], "{end:?}");
    }
}

#[test]
fn a_written_nil_deletes_a_key_or_is_refused() {
    let write = |value: &str| operation("0", &format!(":f :write, :value {value}"), "", "");
    for said in [
        error_of(holds(&Register::new(), &write("nil"))),
        error_of(holds(&MultiRegister::new(), &write("[[:w 1 nil]]"))),
        error_of(elle(&write("[[:w 1 nil]]"))),
    ] {
        assert!(said.contains("cannot tell from no value"), "{said}");
    }
    let read = operation("0", ":f :read, :value [1 nil]", "", "");
    assert!(holds(&KeyValue, &(write("[1 2]") + &write("[1 nil]") + &read)).unwrap());
}

#[test]
fn an_integer_is_the_same_in_every_spelling() {
    let limits = ReadLimits::default();
    let read = |value: &str| {
        let plume = read_plume_file(format!("w(1,{value},0,0)").as_bytes(), limits);
        let edn = elle(&format!("{{:type :ok, :value [[:w 1 {value}]]}}"));
        (plume.unwrap().transactions, edn.unwrap())
    };
    for value in ["+70", "70.0", "7e1", "7.000000E+01"] {
        assert_eq!(read(value), read("70"), "{value}");
    }
    assert_ne!(read("70.00000000000000001").0, read("70").0);
}

#[test]
fn an_answer_under_another_process_than_its_request_is_refused() {
    for (process, expected) in [
        ("\"n/a\"", "fits that of process n/a"),
        ("NaN", "found the process NaN"),
    ] {
        let text = format!(
            "{{:process {process}, :type :invoke, :value [[:r 1 nil]]}} {{:process 0, :type :ok, \
             :value [[:r 1 nil]]}}"
        );
        let said = error_of(elle(&text));
        assert!(said.contains(expected), "{said}");
    }
}
