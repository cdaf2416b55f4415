//! Checks the names, counts and explanations of anomalies.

use quorate_consistency::isolation::{
    Anomaly, AnomalyKind, Because, Edge, Isolation, Options, Order, Promise, Proof, diagnose,
    diagnose_while,
};
use quorate_consistency::{Action, Operation, Seen, Transactions};

use super::notation::transactions;
use super::small::SMALL;
use super::verify::verify_anomaly;

/// Returns the simplest anomaly that breaks strict serializability.
fn anomaly(history: &Transactions) -> Anomaly {
    let mut diagnosis = diagnose(history, &Options::default()).unwrap();
    diagnosis.count_anomalies(history, &Options::default(), || true);
    diagnosis.broken()[0].1.clone()
}

fn explained(text: &str) -> String {
    let history = transactions(text);
    let lines: Vec<u64> = (101..).take(history.len()).collect();
    anomaly(&history).explain_with_lines(&history, &lines)
}

const fn edge(from: usize, to: usize, because: Because) -> Edge {
    Edge { from, to, because }
}

#[test]
fn the_names_of_sql_and_elle_work_or_say_what_to_type() {
    let atomic_view = Promise::new(Isolation::MonotonicView, Order::Any);
    for (name, promise) in [
        ("READ COMMITTED", Promise::READ_COMMITTED),
        ("snapshot", Promise::SNAPSHOT_ISOLATION),
        (":strong-serializable", Promise::STRICT_SERIALIZABLE),
        ("strong-session-serializable", Promise::SEQUENTIAL),
        ("monotonic-atomic-view", atomic_view),
        ("PL-3", Promise::SERIALIZABLE),
        ("causal", Promise::CAUSAL),
    ] {
        assert_eq!(name.parse(), Ok(promise), "{name}");
    }
    for (name, hint) in [
        ("repeatable-read", "Use snapshot-isolation for PostgreSQL"),
        ("cursor-stability", "Use parallel-snapshot-isolation"),
        ("linearizable", "Use strict-serializable"),
        ("nonsense", "\"strong session\""),
    ] {
        let error = name.parse::<Promise>().unwrap_err().to_string();
        assert!(error.contains(hint), "{error}");
    }
}

#[test]
fn anomalies_have_the_names_of_elle() {
    for (text, names) in [
        ("A: ax1 > B: rx- > C: rx1", "G-single-realtime"),
        ("A: ax1 ; rx-", "G-single-process"),
        ("A: ax1! > B: rx1", "G1a"),
        ("A: ax1! / B: ax2 > C: rx12", "G1a dirty-update"),
        ("A: rx1 ax1", "future-read"),
        ("A: ax1 rx-", "internal"),
        ("A: rx- wx1 / B: rx- wx2", "lost-update G2-item"),
        ("A: ax1 / B: rx- ax2 > C: rx12", "G-single"),
        ("A: ax1 > B: ax2 > C: rx21", "G0-realtime"),
    ] {
        let history = transactions(text);
        let found = anomaly(&history).elle_names(&history, &Options::default());
        assert_eq!(found.join(" "), names, "{text}");
    }
}

#[test]
fn an_explanation_shows_every_action_that_matters() {
    for (text, expected) in [
        (
            "A: ax1 ay2 rx-",
            "T1, line 101, process 65: added 1 to x, read x = []\n",
        ),
        ("A: rx1 ax1", ": read x = [1], added 1 to x\n"),
        ("A: wx1 wx2 / B: rx1", ": wrote 1 to x, wrote 2 to x\n"),
        // The reader that saw the order of the writes.
        (
            "A: ax1 ay1 / B: ax2 ay2 > C: rx12 ry21",
            "T3, line 103, process 67: read x = [1 2], read y = [2 1]\n",
        ),
        // The reader that proves a commit.
        (
            "A: rx- ay1 az1? / B: ax1 ax2 > C: ry1 rz-",
            "T1 took effect, because T2 read its write.\n",
        ),
        // The value that matters is not among the last ones.
        (
            "A: ax1 ax2 ax3 ax4 ax5 ax6 ax7 > B: rx91234567",
            "read x = [9 ... 2 3 4 5 6 7]\n",
        ),
        // The read that shows which value was replaced.
        (
            "A: wx1 > B: rx1 wx2 / C: rx1 wx3",
            "T2, line 103, process 67: read x = 1, wrote 3 to x\n",
        ),
    ] {
        let explanation = explained(text);
        assert!(explanation.contains(expected), "{text}:\n{explanation}");
    }
}

#[test]
fn a_lost_append_is_named_with_its_writer_and_its_reader() {
    assert_eq!(
        explained("A: ax1 ax2 ax3 > B: rx13"),
        "T1, line 101, process 65: added 2 to x, added 3 to x\n\
         T2, line 102, process 66: read x = [1 3]\n\n\
         T1 added 2 to x before 3, but T2 read 3 without 2.\n"
    );
    let swapped = explained("A: ax1 ax2 ax3 > B: rx213");
    let reason = "T1 added 1 to x before 2, but T2 read 2 before 1.\n";
    assert!(swapped.ends_with(reason), "{swapped}");
    let history = transactions("A: ax1 / B: ax2 ax3 > C: rx13");
    assert_eq!(anomaly(&history).transactions(), [1, 2]);
}

#[test]
fn a_list_with_the_appends_in_their_order_proves_nothing() {
    let lost = anomaly(&transactions("A: ax1 ax2 ax3 > B: rx13"));
    for text in [
        "A: ax1 ax2 ax3 > B: rx123",
        "A: ax1 ax2 ax3 > B: rx1",
        "A: ax1 ay2 ax3 > B: rx13",
        "A: ax1 ax2 ay3 > B: rx13",
    ] {
        let history = transactions(text);
        let verified = verify_anomaly(&history, &Options::default(), Promise::SERIALIZABLE, &lost);
        assert!(verified.is_err(), "{text}");
    }
}

#[test]
fn an_explanation_shows_how_the_order_of_a_register_is_known() {
    let history = transactions("A: wx1 > B: rx1 wx2 > C: rx2 wx3 > D: rx1");
    let cycle = vec![
        edge(2, 3, Because::RealTime),
        edge(3, 2, Because::Missed(0, 1)),
    ];
    let kind = AnomalyKind::StaleRead;
    let proof = Proof::Cycle(cycle);
    assert_eq!(
        Anomaly { kind, proof }.explain(&history),
        "T1, process 67: read x = 2, wrote 3 to x\n\
         T2, process 68: read x = 1\n\
         T3, process 65: wrote 1 to x\n\
         T4, process 66: read x = 1, wrote 2 to x\n\n\
         The writers of x came in the order T3, T4, T1. Each read the value of the one before.\n\
         T1 had returned before T2 was called.\n\
         T2 read x before T1 wrote it.\n\
         So each of them came before itself, which is impossible.\n"
    );
}

/// Transactions that each read the empty key `key(number)`, and write it.
fn updates(count: usize, key: impl Fn(usize) -> usize) -> Transactions {
    let update = |number: usize| {
        let key = || format!("k{}", key(number)).into();
        let value = number.to_string().into();
        let actions = vec![
            Action::Read { key: key() },
            Action::Write { key: key(), value },
        ];
        Operation::ok(
            number as u64,
            actions,
            vec![Seen::Value(None), Seen::Done],
            0,
            1,
        )
    };
    (0..count).map(update).collect()
}

#[test]
fn a_deep_or_long_proof_has_a_short_text() {
    let history = updates(1_001, |_| 0);
    let lost = |late, early| {
        let missed = edge(late, early, Because::Missed(0, 1));
        Proof::Cycle(vec![missed, edge(early, late, Because::Overwritten(1, 1))])
    };
    let deep = (0..1_000).fold(lost(0, 1), |rest, first| Proof::Either {
        key: "k0".into(),
        first,
        second: first + 1,
        proofs: Box::new([rest, lost(first, first + 1)]),
    });
    let long = (0..1_000).map(|from| edge(from, (from + 1) % 1_000, Because::Missed(0, 1)));
    for proof in [deep, Proof::Cycle(long.collect())] {
        let kind = AnomalyKind::LostUpdate;
        let text = Anomaly { kind, proof }.explain(&history);
        assert!(
            text.lines().count() < 50 && text.contains("left out"),
            "{text}"
        );
        assert!(!text.contains("\n    "), "{text}");
    }
}

#[test]
fn each_lost_update_is_counted_once() {
    let options = Options::default();
    for (history, expected) in [
        (updates(24, |number| number / 2), 12),
        (updates(40, |_| 0), 39),
    ] {
        let mut diagnosis = diagnose(&history, &options).unwrap();
        let tallies = diagnosis.count_anomalies(&history, &options, || true);
        let counts: Vec<_> = tallies
            .iter()
            .map(|one| (one.example.kind, one.at_least))
            .collect();
        assert_eq!(counts, [(AnomalyKind::LostUpdate, expected)]);
        assert!(
            diagnosis
                .count_anomalies(&history, &options, || false)
                .is_empty()
        );
    }
}

#[test]
fn the_examples_of_small_histories_are_proofs() {
    let options = Options::default();
    for (name, text, _) in SMALL {
        let history = transactions(text);
        let mut diagnosis = diagnose(&history, &options).unwrap();
        for tally in diagnosis.count_anomalies(&history, &options, || true) {
            let verified = verify_anomaly(&history, &options, tally.promise, &tally.example);
            assert_eq!(verified, Ok(()), "{name}: {tally:?}");
        }
    }
}

#[test]
fn a_count_decides_a_promise_whose_search_was_stopped() {
    let history = updates(2, |_| 0);
    let options = Options::default();
    let mut diagnosis =
        diagnose_while(&history, &options, Promise::READ_COMMITTED, |_| false).unwrap();
    diagnosis.count_anomalies(&history, &options, || true);
    let verdict = diagnosis.verdict(Promise::SNAPSHOT_ISOLATION);
    assert_eq!(verdict.violation().unwrap().kind, AnomalyKind::LostUpdate);
}

#[test]
fn sets_have_no_order_that_a_count_could_use() {
    let options = Options {
        sets: true,
        ..Options::default()
    };
    let history = transactions("A: rx- ax1 / B: rx- ax2 > C: rx21");
    let mut diagnosis = diagnose(&history, &options).unwrap();
    let tallies = diagnosis.count_anomalies(&history, &options, || true);
    let kinds: Vec<_> = tallies.iter().map(|one| one.example.kind).collect();
    assert_eq!(kinds, [AnomalyKind::WriteSkew]);
}
