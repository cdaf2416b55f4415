//! A packed history has the same verdicts and explanations as the whole one.

use quorate_consistency::formats::{Notation, read_elle_packing};
use quorate_consistency::isolation::{Isolation, Options, Packed, Promise, diagnose_while};
use quorate_consistency::{Outcome, ReadLimits, Transactions};
use quorate_test_kit::{bound, seeds};

use super::notation::transactions;
use super::small::SMALL;
use super::watched::run;

fn assert_same(whole: &Transactions, options: &Options) {
    let mut packed = Packed::default();
    let mut history = whole.clone();
    for (number, transaction) in history.operations.iter_mut().enumerate() {
        // A transaction without an end stays as it is.
        if number % 2 == 0 || transaction.output != Outcome::Unknown {
            packed.pack(number, transaction);
        }
    }
    let expected = diagnose_while(whole, options, Promise::SERIALIZABLE, |_| true);
    let found = packed.diagnose_while(&history, options, Promise::SERIALIZABLE, |_| true);
    assert_eq!(format!("{found:?}"), format!("{expected:?}"), "{whole:?}");
    let Ok(found) = found else {
        return;
    };
    let broken = found.broken();
    packed.unpack_for(broken.iter().map(|(_, anomaly)| *anomaly), &mut history);
    for (_, anomaly) in broken {
        assert_eq!(anomaly.explain(&history), anomaly.explain(whole));
        for number in anomaly.transactions() {
            assert_eq!(history.operations[number], whole.operations[number]);
        }
    }
}

#[test]
fn packing_changes_no_verdict_and_no_explanation() {
    for (_, text, _) in SMALL {
        assert_same(&transactions(text), &Options::default());
    }
    for seed in seeds(0..bound(10, 200)) {
        let (mut run, options) = run(seed, Isolation::ReadUncommitted);
        for _ in 0..120 {
            run.step(false);
        }
        assert_same(&run.known(), &options);
    }
}

#[test]
fn the_reader_keeps_no_actions_of_a_finished_transaction() {
    let file = "{:process 0, :type :invoke, :f :txn, :value [[:append 1 2] [:r 1 nil]]}
                {:process 0, :type :ok, :f :txn, :value [[:append 1 2] [:r 1 [2]]]}";
    let limits = ReadLimits::default();
    let mut packed = Packed::default();
    let file = read_elle_packing(file.as_bytes(), Notation::Edn, limits, Some(&mut packed));
    let transaction = file.unwrap().transactions.operations.remove(0);
    assert_eq!(transaction.input.capacity(), 0);
    assert_eq!(transaction.output, Outcome::Ok(Vec::new()));
}

#[test]
fn packed_actions_follow_their_transaction_when_lines_are_sorted() {
    let file = br#"
{"process":1,"call_ns":20,"return_ns":30,"op":{"txn":[{"read":{"key":"x"}}]},"result":{"ok":{"results":[{"value":[1]}]}}}
{"process":1,"call_ns":0,"return_ns":9,"op":{"txn":[{"append":{"key":"x","value":1}}]},"result":{"ok":{"results":[{}]}}}
"#;
    let limits = ReadLimits::default();
    let mut packed = Packed::default();
    let file = quorate_consistency::read_transactions_packing(&file[..], limits, Some(&mut packed));
    let history = file.unwrap().transactions;
    let strict = Promise::STRICT_SERIALIZABLE;
    let diagnosis = packed.diagnose_while(&history, &Options::default(), strict, |_| true);
    assert!(diagnosis.unwrap().verdict(strict).holds());
}
