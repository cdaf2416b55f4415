//! Answers that say something else, or more, than their requests.

use alloc::string::{String, ToString};

use super::{error_of, registers};
use crate::formats::{
    EventModel, FormatError, Ignored, Marks, Notation, Origins, read_events_with_marks,
};
use crate::{Budget, KeyValue, MultiRegister, Mutex, ReadLimits, Register, Set, check};

/// Reads a log with `process type function value` in each line. Returns whether it is linearizable,
/// and what was ignored.
fn judged<M: EventModel>(model: &M, log: &str) -> Result<(bool, String), FormatError> {
    let mut ignored = Ignored::default();
    let limits = ReadLimits::default();
    let history = read_events_with_marks(
        model,
        log.as_bytes(),
        Notation::Log,
        limits,
        &mut ignored,
        &mut Origins::default(),
        &mut Marks::default(),
    )?;
    let verdict = check(model, &history, Budget::default());
    assert!(verdict.holds() || verdict.violation().is_some());
    Ok((verdict.holds(), ignored.to_string()))
}

#[test]
fn an_answer_may_have_a_version_that_the_request_did_not_know() {
    // As the tests of etcd record them, with and without a key.
    let alone = "0 :invoke :read [nil nil]\n0 :ok :read [0 nil]
        0 :invoke :write [nil 3]\n1 :invoke :write [nil 4]\n1 :info :write [nil 4]\n0 :ok :write [1 3]
        0 :invoke :read [nil nil]\n0 :ok :read [2 4]
        0 :invoke :cas [nil [4 5]]\n0 :ok :cas [3 [4 5]]
        0 :invoke :read [nil nil]\n0 :ok :read [3 ";
    for (value, expected) in [("5]", true), ("4]", false), ("nil]", false)] {
        let log = alloc::format!("{alone}{value}\n");
        let ignored = "5 versions".to_string();
        assert_eq!(
            judged(&Register::new(), &log).unwrap(),
            (expected, ignored),
            "{value}"
        );
    }
    let keyed = "0 :invoke :write [7 [nil 3]]\n0 :ok :write [7 [1 3]]
        0 :invoke :cas [7 [nil [3 5]]]\n0 :ok :cas [7 [2 [3 5]]]
        0 :invoke :read [7 [nil nil]]\n0 :ok :read [7 [2 ";
    for (value, expected) in [("5]]", true), ("3]]", false)] {
        let log = alloc::format!("{keyed}{value}\n");
        assert_eq!(
            judged(&KeyValue, &log).unwrap(),
            (expected, "3 versions".into()),
            "{value}"
        );
    }
    // Other recorders write the version only in answers, or name it.
    for (request, answer, read) in [
        ("3", "[1 3]", "[1 3]"),
        ("3", "{:value 3, :version 1}", "{:value 3, :version 1}"),
        (
            "{:value 3}",
            "{:value 3, :version 1}",
            "{:value 3, :version 1}",
        ),
    ] {
        let log = alloc::format!(
            "0 :invoke :write {request}\n0 :ok :write {answer}\n0 :invoke :read nil\n0 :ok :read \
             {read}\n"
        );
        assert_eq!(
            judged(&Register::new(), &log).unwrap(),
            (true, "2 versions".into()),
            "{log}"
        );
    }
    // A value may be a pair.
    let pairs = "0 :invoke :write [nil 3]\n0 :ok :write [nil 3]\n0 :invoke :read nil\n0 :ok :read \
        [nil 3]\n";
    assert_eq!(
        judged(&Register::new(), pairs).unwrap(),
        (true, String::new())
    );
}

#[test]
fn a_lost_write_is_a_violation_in_every_notation() {
    let log = "0 :invoke :write 1\n0 :ok :write 1\n1 :invoke :read nil\n1 :ok :read nil\n";
    assert!(!judged(&Register::new(), log).unwrap().0);
    let edn = "{:process 0, :type :invoke, :f :write, :value 1} {:process 0, :type :ok, :f :write, :value 1}
        {:process 1, :type :invoke, :f :read, :value nil} {:process 1, :type :ok, :f :read, :value nil}";
    let history = registers(edn, Notation::Edn).unwrap();
    assert!(
        check(&Register::new(), &history, Budget::default())
            .violation()
            .is_some()
    );

    // Write skew: both transactions found an empty cell that the other one wrote.
    let skew = "0 :invoke :txn [[:r x nil] [:w y 1]]\n1 :invoke :txn [[:r y nil] [:w x 1]]
        0 :ok :txn [[:r x nil] [:w y 1]]\n1 :ok :txn [[:r y nil] [:w x 1]]\n";
    assert!(!judged(&MultiRegister::new(), skew).unwrap().0);
}

#[test]
fn the_answer_of_a_write_only_confirms_it() {
    let write = |answer: &str| {
        let log = alloc::format!(
            "0 :invoke :write 3\n:nemesis :info :cut nil\n0 :ok :write {answer}\n0 :invoke :read \
             nil\n0 :ok :read 3\n"
        );
        judged(&Register::new(), &log)
    };
    let nemesis = "1 event of a process that is no client";
    for answer in ["3", "nil", "true"] {
        assert_eq!(write(answer).unwrap(), (true, nemesis.into()), "{answer}");
    }
    let expected =
        alloc::format!("{nemesis}, 1 answer that differs from its request (:done in line 3)");
    assert_eq!(write(":done").unwrap(), (true, expected));
    let said = error_of(write("false"));
    assert!(
        said.starts_with("line 3") && said.ends_with("had no effect with :fail"),
        "{said}"
    );
}

#[test]
fn an_answer_of_false_is_a_refusal() {
    let cas = "0 :invoke :write 1\n0 :ok :write 1\n0 :invoke :cas [1 2]\n0 :ok :cas ";
    assert!(
        judged(&Register::new(), &alloc::format!("{cas}true\n"))
            .unwrap()
            .0
    );
    assert!(
        !judged(&Register::new(), &alloc::format!("{cas}false\n"))
            .unwrap()
            .0
    );
    let cas = "0 :invoke :write [7 1]\n0 :ok :write [7 1]\n0 :invoke :cas [7 [1 2]]\n0 :ok :cas ";
    assert!(
        judged(&KeyValue, &alloc::format!("{cas}[7 true]\n"))
            .unwrap()
            .0
    );
    assert!(
        !judged(&KeyValue, &alloc::format!("{cas}[7 false]\n"))
            .unwrap()
            .0
    );
    let lock =
        "0 :invoke :acquire nil\n0 :ok :acquire nil\n1 :invoke :acquire nil\n1 :ok :acquire ";
    assert!(
        judged(&Mutex::new(), &alloc::format!("{lock}false\n"))
            .unwrap()
            .0
    );
    assert!(
        !judged(&Mutex::new(), &alloc::format!("{lock}true\n"))
            .unwrap()
            .0
    );
}

#[test]
fn an_impossible_answer_is_refused_with_the_form_that_works() {
    let twice = "0 :invoke :add 1\n0 :ok :add 1\n0 :invoke :read nil\n0 :ok :read [1 1]\n";
    let said = error_of(judged(&Set::new(), twice));
    assert_eq!(
        said,
        "line 4, column 1: the answer has 1 twice, but a set holds each value once"
    );
    let said = error_of(judged(&KeyValue, "0 :invoke :cas [7 1 2]\n"));
    assert!(
        said.contains("expects the :value [7 [1 2]] of a :cas, found [7 1 2]"),
        "{said}"
    );
}
