//! Checks which promises a history of transactions keeps.

mod damaged;
mod definitions;
mod generate;
mod monitor;
mod notation;
mod oracle;
#[cfg(feature = "json")]
mod packed;
mod recorded;
mod registers;
mod small;
mod stores;
mod verify;
mod watched;
mod words;

use notation::{isolation, transactions};
use quorate_consistency::isolation::{Isolation, Options, Order, Promise, diagnose};
use quorate_consistency::{Outcome, Seen, Verdict};
use small::SMALL;
use verify::verify_anomaly;

#[test]
fn every_small_history_keeps_what_is_known_of_it() {
    let options = Options::default();
    for (name, text, holds) in SMALL {
        let history = transactions(text);
        let diagnosis = diagnose(&history, &options).unwrap();
        let strongest: Vec<_> = holds.split('/').map(|one| isolation(one.trim())).collect();
        for promise in Promise::all() {
            let expected = strongest[(promise.order as usize).min(strongest.len() - 1)];
            // The histories were judged without PRAM.
            let is_known = promise.isolation != Isolation::Pram;
            let expected = expected.is_some_and(|strongest| strongest.implies(promise.isolation));
            match diagnosis.verdict(promise) {
                Verdict::Holds(()) => {
                    assert!(expected || !is_known, "{name}: {text} keeps {promise}")
                }
                Verdict::Violated(anomaly) => {
                    assert!(!expected, "{name}: {text} breaks {promise}: {anomaly:?}");
                    let verified = verify_anomaly(&history, &options, promise, anomaly);
                    assert_eq!(verified, Ok(()), "{name}: {text}, {promise}: {anomaly:?}");
                }
                Verdict::Unknown(reason) => panic!("{name}: {text}, {promise}: {reason}"),
            }
        }
        assert!(
            diagnosis
                .kept()
                .iter()
                .all(|promise| promise.order <= Order::RealTime)
        );
    }
}

#[test]
fn the_order_of_a_list_proves_nothing_about_a_set() {
    let sets = Options {
        sets: true,
        ..Options::default()
    };
    for text in [
        "A: ax1 ay1 / B: ax2 ay2 > C: rx12 ry21",
        "A: ax1 / B: ax2 > C: rx12 rx21",
        "A: ax1 ax2 > B: rx21",
        "A: ax1 ax2 / B: rx1",
    ] {
        let history = transactions(text);
        let promise = Promise::READ_COMMITTED;
        assert!(diagnose(&history, &sets).unwrap().verdict(promise).holds());
        let as_lists = diagnose(&history, &Options::default()).unwrap();
        let anomaly = *as_lists.verdict(promise).violation().expect(text);
        let verified = verify_anomaly(&history, &sets, promise, anomaly);
        assert!(verified.is_err(), "{text}");
    }
}

#[test]
fn the_order_of_a_list_proves_nothing_about_a_counter() {
    let options = Options::default();
    let promise = Promise::READ_COMMITTED;
    let mut history = transactions("A: ax1 / B: ax2 / C: rx1 rx2");
    let as_lists = diagnose(&history, &options).unwrap();
    let anomaly = *as_lists.verdict(promise).violation().unwrap();
    let sums = ["1", "2"].map(|sum| Seen::Value(Some(sum.into())));
    history.operations[2].output = Outcome::Ok(sums.to_vec());
    assert!(
        diagnose(&history, &options)
            .unwrap()
            .verdict(promise)
            .holds()
    );
    assert!(verify_anomaly(&history, &options, promise, anomaly).is_err());
}
