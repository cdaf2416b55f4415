//! Compares the checker with an oracle that tries every order.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt::Debug;

use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::TestRunner;
use quorate_consistency::{
    Budget, Checker, Fuel, History, Linearization, Model, Operation, Outcome, Quick, Verdict,
    check, verify, verify_violation,
};
use quorate_test_kit::{is_thorough, scaled};

use crate::common::coarse::{again, precedes};
use crate::common::made::made_linearizable;

/// Returns whether there is a valid order, by trying all.
fn has_order<M: Model>(model: &M, history: &History<M::Input, M::Output>) -> bool {
    fn extend<M: Model>(
        model: &M,
        history: &History<M::Input, M::Output>,
        placed: &mut Vec<bool>,
        states: &BTreeMap<M::Key, M::State>,
    ) -> bool {
        let operations = &history.operations;
        let is_open = |placed: &[bool], at: usize| {
            !placed[at] && matches!(operations[at].output, Outcome::Ok(_))
        };
        let open: Vec<_> = (0..placed.len())
            .filter(|&at| is_open(placed, at))
            .collect();
        if open.is_empty() {
            return true;
        }
        for (next, operation) in operations.iter().enumerate() {
            let output = match &operation.output {
                Outcome::Ok(output) => Some(output),
                Outcome::Unknown => None,
                Outcome::Failed => continue,
            };
            if placed[next] || open.iter().any(|&at| precedes(history, at, next)) {
                continue;
            }
            let key = model.key(&operation.input);
            let initial = model.initial();
            let state = states.get(&key).unwrap_or(&initial);
            if let Some(state) = model.step(state, &operation.input, output) {
                let mut states = states.clone();
                states.insert(key, state);
                placed[next] = true;
                let found = extend(model, history, placed, &states);
                placed[next] = false;
                if found {
                    return true;
                }
            }
        }
        false
    }
    let mut placed = vec![false; history.len()];
    extend(model, history, &mut placed, &BTreeMap::new())
}

/// Checks a history with and without the fast algorithm, and compares the verdicts with the oracle
/// and the evidence with the history. Returns whether the history is linearizable.
pub(crate) fn compare<M: Model>(model: &M, history: &History<M::Input, M::Output>) -> bool
where
    M::Input: Debug,
    M::Output: Debug,
    M::Key: Debug,
{
    let general = Checker::new(model, history)
        .general()
        .run(&mut Fuel::new(u64::MAX));
    let holds = has_order(model, history);
    for verdict in [check(model, history, Budget::default()), general.unwrap()] {
        match verdict {
            Verdict::Holds(order) => {
                assert!(holds, "the oracle finds no order of {history:#?}");
                assert_eq!(verify(model, history, &order), Ok(()), "{history:#?}");
            }
            Verdict::Violated(violation) => {
                assert!(!holds, "the oracle finds an order of {history:#?}");
                let fuel = &mut Fuel::new(1_000_000);
                let verified = verify_violation(model, history, &violation, fuel);
                assert_eq!(verified, Ok(()), "{violation:?} of {history:#?}");
            }
            Verdict::Unknown(reason) => panic!("{reason}"),
        }
    }
    holds
}

/// Compares the answer of the fast algorithm with the oracle. Returns whether there was one.
fn compare_quick<M: Model>(model: &M, history: &History<M::Input, M::Output>, holds: bool) -> bool
where
    M::Input: Clone + Debug,
    M::Output: Clone + Debug,
    M::Key: Debug,
{
    let mut objects: BTreeMap<M::Key, Vec<_>> = BTreeMap::new();
    for (at, operation) in history.operations.iter().enumerate() {
        if !matches!(operation.output, Outcome::Failed) {
            let key = model.key(&operation.input);
            objects.entry(key).or_default().push((at, operation));
        }
    }
    let mut order = Vec::new();
    for (key, operations) in objects {
        match model.quick(&operations) {
            Quick::Unsuited => return false,
            Quick::Holds(operations) => order.push(Linearization { key, operations }),
            Quick::Violated { kept } => {
                assert!(!holds, "the oracle finds an order of {history:#?}");
                let kept = kept.iter().map(|&at| history.operations[at].clone());
                let kept: History<_, _> = kept.collect();
                assert!(!has_order(model, &kept), "{kept:#?} of {history:#?}");
                return true;
            }
        }
    }
    assert_eq!(verify(model, history, &order), Ok(()), "{history:#?}");
    true
}

/// An input with an output, which may be wrong.
pub(crate) type Asked<M> = (<M as Model>::Input, <M as Model>::Output);

/// Compares the checker with the oracle on histories of these operations: with random answers, with
/// right ones, and with one wrong answer; then the same with clients that have a coarse clock.
/// Returns how often the fast algorithm had an answer.
pub(crate) fn agrees<M: Model>(
    cases: u32,
    model: &M,
    asked: impl Strategy<Value = Asked<M>> + Clone + 'static,
) -> u32
where
    M::Input: Clone + Debug + 'static,
    M::Output: Clone + Debug + 'static,
    M::Key: Debug,
{
    let operation = (asked, 0..8_u8, 0..12_u64, 0..5_u64).prop_map(
        |((input, output), outcome, call, length)| match outcome {
            0 | 1 => Operation::unknown(1, input, call),
            2 => Operation::failed(1, input, call, call + length),
            _ => Operation::ok(1, input, output, call, call + length),
        },
    );
    let operations = prop::collection::vec(operation.clone(), 1..7);
    let config = ProptestConfig {
        cases: scaled(cases),
        max_shrink_iters: 5_000,
        failure_persistence: None,
        ..ProptestConfig::default()
    };
    let verdicts = RefCell::new([0_u32; 2]);
    let quick = Cell::new(0);
    let compare = |history: &History<_, _>| {
        let holds = compare(model, history);
        verdicts.borrow_mut()[usize::from(holds)] += 1;
        quick.set(quick.get() + u32::from(compare_quick(model, history, holds)));
        holds
    };
    TestRunner::new(config)
        .run(
            &(operations, any::<Index>(), operation, any::<u64>()),
            |(mut operations, corrupted, with, seed)| {
                let mut coarse = again(model, &operations, seed);
                prop_assert!(self::compare(model, &coarse));
                corrupted.get_mut(&mut coarse.operations).output = with.output.clone();
                self::compare(model, &coarse);
                for (one, given) in coarse.operations.iter_mut().zip(&operations) {
                    one.input = given.input.clone();
                    one.output = given.output.clone();
                }
                self::compare(model, &coarse);

                // The fast algorithms see only times, so each operation gets its own client.
                for (process, operation) in (0..).zip(&mut operations) {
                    operation.process = process;
                }
                compare(&History::from(operations.clone()));
                let mut history = made_linearizable(model, operations);
                prop_assert!(compare(&history));
                let operation = corrupted.get_mut(&mut history.operations);
                operation.output = with.output;
                operation.ret = operation.ret.max(operation.call);
                compare(&history);
                Ok(())
            },
        )
        .unwrap_or_else(|error| panic!("{error}"));
    // Both verdicts must be frequent enough for a comparison.
    let verdicts = verdicts.into_inner();
    if is_thorough() {
        assert!(verdicts.iter().all(|&times| times > 50), "{verdicts:?}");
    }
    quick.get()
}
