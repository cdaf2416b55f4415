//! Compares the monitor with `diagnose`, and counts what it remembers.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_consistency::isolation::{
    AnomalyKind, Isolation, Monitor, Options, Order, Promise, Unusable, diagnose,
};
use quorate_consistency::{Action, Outcome, Seen, Verdict};
use quorate_test_kit::{bound, is_thorough, seeds};

use super::notation::transactions;
use super::verify::verify_anomaly;
use super::watched::{Data, IDLE, run, watch};

#[test]
fn the_monitor_agrees_with_diagnose() {
    let mut found = BTreeMap::new();
    for seed in seeds(0..bound(20, 500)) {
        let isolation = Isolation::ALL[seed as usize % 10];
        let promise = Promise::new(isolation, Order::RealTime);
        let (mut run, options) = run(seed, isolation);
        while run.monitor.verdict().holds()
            && (run.ended < 60 || run.clients.iter().any(Option::is_some))
        {
            let ended = run.ended;
            run.step(run.ended >= 60);
            // An unknown value of a register can be old, or come from a running transaction. All
            // else is found at once.
            if run.ends_at_once && run.data != Data::Registers && run.ended > ended {
                let diagnosis = diagnose(&run.known(), &options).unwrap();
                let holds = diagnosis.verdict(promise).holds() || !run.known().has_answers();
                assert_eq!(run.monitor.verdict().holds(), holds, "run {seed}");
            }
        }
        let history = run.known();
        let diagnosis = diagnose(&history, &options).unwrap();
        let expected = diagnosis.verdict(promise);
        let verdict = run.monitor.verdict();
        assert_eq!(
            verdict.holds(),
            expected.holds(),
            "run {seed}: {expected:?}, {verdict:?}"
        );
        if let Verdict::Violated(anomaly) = verdict {
            let verified = verify_anomaly(run.monitor.history(), &options, promise, anomaly);
            assert_eq!(verified, Ok(()), "run {seed}: {anomaly:?}");
            *found.entry(anomaly.kind.to_string()).or_insert(0) += 1;
        }
    }
    println!("{found:?}");
    if is_thorough() {
        assert!(found.len() > 8, "too few kinds of anomalies: {found:?}");
    }
}

/// Two clients run at any time. One replaces a register, and the other one appends to lists of
/// eight elements.
#[test]
fn a_hundred_thousand_transactions_take_no_more_memory_than_a_thousand() {
    let mut monitor = Monitor::new(Isolation::Serializable, Options::default());
    let mut states = [Seen::Value(None), Seen::List(Vec::new())];
    let mut running = [0, 1].map(|client| monitor.begin(client));
    let mut most = [0; 2];
    for number in 0..bound(5_000, 100_000) {
        let client = number % 2;
        let (key, value) = match client {
            0 => ("register".into(), Bytes::from(number.to_string())),
            _ => (
                Bytes::from((number / 16).to_string()),
                Bytes::from(number.to_string()),
            ),
        };
        let state = &mut states[client];
        let key = || key.clone();
        let value = || value.clone();
        let seen = vec![state.clone(), Seen::Done];
        let write = match state {
            Seen::List(list) => {
                list.push(value());
                Action::Append {
                    key: key(),
                    value: value(),
                }
            }
            _ => {
                *state = Seen::Value(Some(value()));
                Action::Write {
                    key: key(),
                    value: value(),
                }
            }
        };
        let actions = vec![Action::Read { key: key() }, write];
        assert_eq!(
            monitor.end(running[client], actions, Outcome::Ok(seen)),
            Ok(())
        );
        running[client] = monitor.begin(client as u64);
        if number % 16 == 15 {
            *state = Seen::List(Vec::new());
            monitor.forget(key());
        }
        let most = &mut most[usize::from(number >= 1_000)];
        *most = monitor.remembered().max(*most);
    }
    assert!(monitor.verdict().holds());
    assert!(most[1] <= most[0] && most[0] < 100, "{most:?}");
}

#[test]
fn forgetting_hides_no_impossible_read() {
    let options = Options {
        initial: Some("0".into()),
        ..Options::default()
    };
    for (notation, kind) in [
        ("A: rx0 > B: rx-", AnomalyKind::GarbageRead),
        ("A: rx- > B: rx0", AnomalyKind::GarbageRead),
        ("A: rx- > B: wx1", AnomalyKind::GarbageRead),
        (
            "A: wx1 > A: wx2 > B: rx1 > C: ay1 rx-",
            AnomalyKind::GarbageRead,
        ),
        (
            "A: wx1 wy1 > A: wx2 wy2 > B: rx1 wy3 ry1",
            AnomalyKind::OwnWrites,
        ),
    ] {
        // The write makes each read one of a single value.
        let history = transactions(&format!("{notation} > D: wz1"));
        let monitor = watch(&history, &options, Isolation::ReadCommitted, IDLE);
        let found = monitor.verdict().violation().map(|anomaly| anomaly.kind);
        assert_eq!(found, Some(kind), "{notation}");
    }
}

#[test]
fn a_forgotten_value_is_stale_with_an_initial_value_too() {
    let options = Options {
        initial: Some("0".into()),
        ..Options::default()
    };
    let history = transactions("A: wx1 > A: wx2 > B: rx1");
    let monitor = watch(&history, &options, Isolation::Serializable, IDLE);
    let found = monitor.verdict().violation().map(|anomaly| anomaly.kind);
    assert_eq!(found, Some(AnomalyKind::StaleRead));
}

#[test]
fn a_transaction_ends_once() {
    let mut monitor = Monitor::new(Isolation::Serializable, Options::default());
    let transaction = monitor.begin(1);
    assert_eq!(
        monitor.end(transaction, Vec::new(), Outcome::Failed),
        Ok(())
    );
    let again = monitor.end(transaction, Vec::new(), Outcome::Failed);
    assert_eq!(again, Err(Unusable::NotRunning { operation: 0 }));
}
