//! Files in the variants that different tools, operating systems and editors write.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::{error_of, registers, values};
use crate::formats::{
    FormatError, Notation, read_awdit_file, read_elle, read_elle_file, read_events, read_plume_file,
};
use crate::{KeyValue, Outcome, ReadLimits, Transactions};

const EVENTS: [&str; 8] = [
    "0\t:invoke\t:write\t4",
    "1\t:invoke\t:cas\t[4 5]",
    "0\t:ok\t:write\t4",
    "1\t:fail\t:cas\t[4 5]",
    "2\t:invoke\t:read\tnil",
    "2\t:info\t:read\tnil\t:timeout",
    "3\t:invoke\t:read\tnil",
    "3\t:ok\t:read\t4",
];

/// Creates a log with these events after `before`, and `noise` between them.
fn log(before: &str, noise: &str) -> String {
    let lines = EVENTS.map(|event| format!("{before}{event}\n{noise}"));
    format!("{noise}{}", lines.concat())
}

#[test]
fn the_logs_of_all_versions_mean_the_same() {
    let expected = registers(&log("", ""), Notation::Log).unwrap();
    assert_eq!(expected.len(), 4);
    assert_eq!(expected.operations[1].output, Outcome::Failed);
    for (before, noise) in [
        (
            "INFO  jepsen.util - ",
            "INFO  jepsen.core - Worker 3 starting\n",
        ),
        (
            "INFO [2017-03-30 15:28:17,423] jepsen worker 2 - jepsen.util ",
            "WARN [2017-03-30 15:28:17,424] jepsen worker 2 - jepsen.util Process 1 crashed\n",
        ),
        (
            "2021-02-26 11:42:48,806{GMT}\tINFO\t[jepsen worker 1] jepsen.util: ",
            "2021-02-26 11:42:48,806{GMT}\tINFO\t[jepsen nemesis] jepsen.util: \
             :nemesis\t:info\t:cut\t#<Grudge \"\n",
        ),
        (
            "2021-02-26 11:42:48,806{GMT}\tINFO\t[jepsen worker 1] jepsen.util: ",
            "2021-02-26 11:42:48,806{GMT}\tINFO\t[main] jepsen.core: {:valid? true,\n :type :ok, \
             :f :read}\n",
        ),
        (
            "",
            ":nemesis\t:info\t:start\t[:isolated {\"n1\" #{\"n2\"}}]\n",
        ),
        // Since Jepsen 0.3.12.
        (
            "INFO [2026-01-30 15:28:17,423] jepsen worker 2 - jepsen.print ",
            "INFO [2026-01-30 15:28:17,424] jepsen nemesis - jepsen.print \
             :nemesis\t:info\t:cut\tnil\n",
        ),
        (
            "2026-02-26 11:42:48,806{GMT}\tINFO\t[jepsen worker 1] jepsen.print: ",
            "2026-02-26 11:42:48,806{GMT}\tINFO\t[main] jepsen.core: Running test\n",
        ),
    ] {
        let log = log(before, noise);
        assert_eq!(registers(&log, Notation::Log).unwrap(), expected, "{log}");
        let guessed = super::Format::guess(log.as_bytes());
        assert_eq!(guessed, Some(super::Format::JepsenLog), "{log}");
    }
}

#[test]
fn a_failure_says_nothing_about_the_value() {
    for end in [
        ":fail :cas [1 2]",
        ":fail :cas [1 2] :conn-closed",
        ":fail :cas :timed-out",
    ] {
        let log = format!("0 :invoke :cas [1 2]\n0 {end}\n");
        let history = registers(&log, Notation::Log).unwrap();
        assert_eq!(history.operations[0].output, Outcome::Failed, "{end}");
    }
    let log = "0 :invoke :cas [1 2]\n0 :info :cas #<Refused>\n";
    let history = registers(log, Notation::Log).unwrap();
    assert_eq!(history.operations[0].output, Outcome::Unknown);
    // An error text may have several lines.
    let log = "0 :invoke :read nil\n0 :info :read nil no\n such host\n1 :invoke :read nil\n";
    assert_eq!(registers(log, Notation::Log).unwrap().len(), 2);
}

#[test]
fn incomplete_and_mixed_up_events_are_refused() {
    for (log, expected) in [
        (
            "0 :invoke :read nil\n0 :ok :read",
            "line 2, column 1: expected an event with a process",
        ),
        (
            "0 :invoke :read nil\n0 :o",
            "line 2, column 1: expected an event with a process",
        ),
        (
            "0 :invoke :read nil\nwhat is this?\n",
            "line 2, column 1: expected an event with a process",
        ),
        (
            "INFO  jepsen.util - 0 :in",
            "line 1, column 21: found the type :in",
        ),
        (
            "INFO  jepsen.util - 0",
            "line 1, column 21: expected an event with a process",
        ),
        (
            "0 :invoke :write 3\n0 :ok :read 3\n",
            "line 2, column 1: process 0 started :write, but this event ends :read",
        ),
    ] {
        let said = error_of(registers(log, Notation::Log));
        assert!(said.starts_with(expected), "{log:?}: {said}");
    }
    let event = |index: u64, end: &str| {
        format!("{{:index {index}, :process {index}, :type :invoke, :f :read}}{end}")
    };
    let said = error_of(registers(&(event(3, "\n") + &event(2, "")), Notation::Edn));
    assert_eq!(
        said,
        "line 2, column 1: the event with :index 2 stands after :index 3; sort the events by :index"
    );
}

/// Returns the text as different editors and systems save it.
fn saved(text: &str) -> [String; 6] {
    [
        text.to_string(),
        format!("\u{feff}{text}"),
        text.replace('\n', "\r\n"),
        text.replace('\n', "\r"),
        text.replace('\n', "  \n\n\t\n"),
        text.trim_end().to_string(),
    ]
}

#[test]
fn line_endings_and_byte_order_marks_do_not_matter() {
    let edn = "[{:process 0, :type :invoke, :f :write, :value \"\u{e9}\u{1f600}\"}\n; told\n\
        {:process 0, :type :ok, :f :write, :value \"\u{e9}\u{1f600}\"}]\n";
    for (text, notation, guessed) in [
        (
            log("INFO  jepsen.util - ", "\n"),
            Notation::Log,
            super::Format::JepsenLog,
        ),
        (log("", ""), Notation::Log, super::Format::JepsenLog),
        (edn.to_string(), Notation::Edn, super::Format::Edn),
    ] {
        let expected = registers(&text, notation).unwrap();
        for text in saved(&text) {
            assert_eq!(registers(&text, notation).unwrap(), expected, "{text:?}");
            assert_eq!(
                super::Format::guess(text.as_bytes()),
                Some(guessed),
                "{text:?}"
            );
        }
    }
    type Read = fn(&[u8]) -> Result<Transactions, FormatError>;
    let readers: [(&str, Read); 3] = [
        ("w 0 1\n-----\nw 0 2\n=====\nr 0 1\n", |text| {
            read_awdit_file(text, ReadLimits::default()).map(|file| file.transactions)
        }),
        ("w(0,3,1,2)\nr(0,4,1,3)\n", |text| {
            read_plume_file(text, ReadLimits::default()).map(|file| file.transactions)
        }),
        (
            "{:type :ok, :f nil, :process 0, :value [[:w 0 1]]}\n{:type :ok, :process 0, :value \
             [[:r 0 1]]}\n",
            |text| read_elle(text, ReadLimits::default()),
        ),
    ];
    for (text, read) in readers {
        let expected = read(text.as_bytes()).unwrap();
        assert!(expected.len() > 1);
        for text in saved(text) {
            assert_eq!(read(text.as_bytes()).unwrap(), expected, "{text:?}");
        }
    }
}

#[test]
fn a_file_that_is_not_utf_8_is_refused_with_advice() {
    let utf_16: Vec<u8> = "\u{feff}[]"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for (bytes, expected) in [
        (
            &utf_16[..],
            "line 1, column 1: cannot read the file: the file is UTF-16; convert it",
        ),
        (
            &[0x1F, 0x8B, 8, 0],
            "the file is compressed with gzip; unpack it first",
        ),
        (
            b"INFO  jepsen.util - 0 :invoke :write \"caf\xE9\"\n",
            "line 1, column 42: found the byte 0xe9, expected UTF-8",
        ),
    ] {
        let history = read_events(&KeyValue, bytes, Notation::Log, ReadLimits::default());
        let said = error_of(history);
        assert!(said.contains(expected), "{said}");
    }
}

#[test]
fn edn_that_only_clojure_writes_can_be_read() {
    let read = values("##Inf ##NaN #:jepsen{:a 1, :_/b 2, :c/d 3, 4 5} 1/2 #{1/2}").unwrap();
    let shown: Vec<String> = read.iter().map(ToString::to_string).collect();
    let map = "{:jepsen/a 1, :b 2, :c/d 3, 4 5}";
    assert_eq!(shown, ["##Inf", "##NaN", map, "1/2", "#{1/2}"]);
    assert!(error_of(values("#:jepsen[1]")).contains("a map with a namespace"));
}

#[test]
fn events_in_json_mean_the_same() {
    let edn = "{:process 0, :type :invoke, :f :cas, :value [1 2]} {:process :nemesis, :type :info, :f :cut}
        {:process 0, :type :ok, :f :cas, :value [1 2], :error nil} {:process 1, :type :invoke, :f :read, :value nil}
        {:process 1, :type :ok, :f :read, :value \"x:y\"}";
    let expected = registers(edn, Notation::Edn).unwrap();
    let events = [
        r#"{"process":0,"type":"invoke","f":"cas","value":[1,2]}"#,
        r#"{"process":"nemesis","type":"info","f":"cut"}"#,
        r#"{"process": 0, "type": "ok", "f": "cas", "value": [1, 2], "error": null}"#,
        r#"{"process":1,"type":"invoke","f":"read","value":null}"#,
        r#"{"process":1,"type":"ok","f":"read","value":"x:y"}"#,
    ];
    for json in [events.join("\n"), format!("[{}]", events.join(",\n "))] {
        assert_eq!(registers(&json, Notation::Edn).unwrap(), expected, "{json}");
        let guessed = super::Format::guess(json.as_bytes());
        assert_eq!(guessed, Some(super::Format::Edn), "{json}");
    }
    // A map may have a string and a keyword as keys.
    let map = values(r#"{"n1" :down, :n2 "up"}"#).unwrap();
    assert_eq!(map[0].to_string(), r#"{"n1" :down, :n2 "up"}"#);

    // Other programs write the same with spaces, escaped slashes and floating-point numbers.
    let text = r#"{ "process" : 0.0 , "type" :"invoke", "f"
        : "write" , "value" : "a\/b" }"#;
    let edn = r#"{:process 0, :type :invoke, :f :write, :value "a/b"}"#;
    let expected = registers(edn, Notation::Edn).unwrap();
    assert_eq!(registers(text, Notation::Edn).unwrap(), expected);

    let read = |text: &str| read_elle(text.as_bytes(), ReadLimits::default()).unwrap();
    assert_eq!(
        read(r#"{"process":0,"type":"ok","f":"txn","value":[["append",1,2],["r",1,[2]]]}"#),
        read("{:process 0, :type :ok, :f :txn, :value [[:append 1 2] [:r 1 [2]]]}")
    );
}

#[test]
fn transactions_are_read_from_logs_too() {
    let log = "0\t:invoke\t:txn\t[[:append 9 1] [:r 8 nil]]\n:nemesis\t:info\t:cut\tnil\n\
        1\t:invoke\t:txn\t[[:r 9 nil]]\n0\t:ok\t:txn\t[[:append 9 1] [:r 8 [-2 \"a b\"]]]\n\
        1\t:info\t:txn\t:timeout\n";
    let edn = "[{:process 0, :type :invoke, :f :txn, :value [[:append 9 1] [:r 8 nil]]} {:process :nemesis, :type :info, :f :cut}
        {:process 1, :type :invoke, :f :txn, :value ((:r 9 nil))} #jepsen.history.Op{:value [[:append 9 1] [:r 8 (-2 \"a b\")]],
        :type :ok, :process 0, :time 12} #_{:type :ok} {:process 1, :type :info, :value :timeout, :error [:a {:b 1}]}]";
    let read = |text: &str, notation| {
        read_elle_file(text.as_bytes(), notation, ReadLimits::default()).unwrap()
    };
    let expected = read(log, Notation::Log);
    assert_eq!(expected.ignored.others, 1);
    assert_eq!(expected.transactions.len(), 2);
    assert_eq!(expected.transactions.operations[1].output, Outcome::Unknown);
    let maps = read(edn, Notation::Edn);
    assert_eq!(maps.transactions, expected.transactions);
    assert_eq!(maps.ignored, expected.ignored);
    assert!(read("{:type :ok, :value [[:r 1 #{2 3}]]}", Notation::Edn).sets);
}
