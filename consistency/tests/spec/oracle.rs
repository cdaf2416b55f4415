//! Compares the checker with an oracle that tries every order of many small histories.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_consistency::{
    Budget, Checker, Core, Expected, Fuel, History, KeyValue, KeyValueInput, KeyValueOutput, Model,
    Operation, Outcome, Register, RegisterInput, RegisterOutput, Verdict, Violation, check, verify,
    verify_violation,
};
use quorate_test_kit::scaled;

use crate::common::coarse::{again, precedes};
use crate::common::made::made_linearizable;

/// Returns the most kept operations that a valid order can begin with, by trying all. The part has
/// a valid order if this is all of them.
fn most_placed<M: Model>(model: &M, history: &History<M::Input, M::Output>, part: &Core) -> usize {
    fn extend<M: Model>(
        model: &M,
        history: &History<M::Input, M::Output>,
        part: &Core,
        placed: &mut Vec<bool>,
        states: &BTreeMap<M::Key, M::State>,
    ) -> usize {
        let operations = &history.operations;
        let answered = |at: usize| part.kept.contains(&at);
        let count = |placed: &[bool]| {
            (0..placed.len())
                .filter(|&at| placed[at] && answered(at))
                .count()
        };
        let mut most = count(placed);
        for &next in part.kept.iter().chain(&part.perhaps) {
            let operation = &operations[next];
            let output = match &operation.output {
                Outcome::Ok(output) if answered(next) => Some(output),
                _ => None,
            };
            let preceded = (part.kept.iter()).any(|&it| !placed[it] && precedes(history, it, next));
            if placed[next] || preceded {
                continue;
            }
            let key = model.key(&operation.input);
            let initial = model.initial();
            let state = states.get(&key).unwrap_or(&initial);
            if let Some(state) = model.step(state, &operation.input, output) {
                let mut states = states.clone();
                states.insert(key, state);
                placed[next] = true;
                most = most.max(extend(model, history, part, placed, &states));
                placed[next] = false;
            }
        }
        most
    }
    extend(
        model,
        history,
        part,
        &mut vec![false; history.len()],
        &BTreeMap::new(),
    )
}

/// Returns whether a history of one register is linearizable, by visiting every configuration once.
fn holds_by_visiting_everything(history: &History<RegisterInput<u8>, RegisterOutput<u8>>) -> bool {
    let model = Register::new();
    let operations = &history.operations;
    let mut answered = 0_u128;
    for (at, operation) in operations.iter().enumerate() {
        if matches!(operation.output, Outcome::Ok(_)) {
            answered |= 1 << at;
        }
    }
    let mut seen = BTreeSet::from([(0_u128, model.initial())]);
    let mut open: Vec<_> = seen.iter().copied().collect();
    while let Some((placed, state)) = open.pop() {
        if placed & answered == answered {
            return true;
        }
        let remaining = (0..operations.len()).filter(|at| (answered & !placed) >> at & 1 == 1);
        let remaining = Vec::from_iter(remaining);
        for (at, operation) in operations.iter().enumerate() {
            let output = match &operation.output {
                Outcome::Ok(output) => Some(output),
                Outcome::Unknown => None,
                Outcome::Failed => continue,
            };
            if placed >> at & 1 == 1 || remaining.iter().any(|&it| precedes(history, it, at)) {
                continue;
            }
            if let Some(state) = model.step(&state, &operation.input, output) {
                let next = (placed | 1 << at, state);
                if seen.insert(next) {
                    open.push(next);
                }
            }
        }
    }
    false
}

/// Compares the verdict with the oracle, and verifies the evidence. Returns whether the history is
/// linearizable.
pub(super) fn compare<M: Model>(model: &M, history: &History<M::Input, M::Output>) -> bool
where
    M::Input: Clone + Debug,
    M::Output: Clone + Debug + PartialEq,
    M::Key: Debug + PartialEq,
    M::State: Debug,
{
    let is_answered = |at: usize| matches!(history.operations[at].output, Outcome::Ok(_));
    let is_unknown = |at: &usize| matches!(history.operations[*at].output, Outcome::Unknown);
    let whole = Core {
        kept: (0..history.len()).filter(|&at| is_answered(at)).collect(),
        perhaps: (0..history.len()).filter(is_unknown).collect(),
        is_minimal: false,
    };
    let answered = whole.kept.len();
    let most = most_placed(model, history, &whole);
    let verdict = check(model, history, Budget::default());
    let general = Checker::new(model, history)
        .general()
        .run(&mut Fuel::new(u64::MAX))
        .unwrap();
    assert_eq!(general.holds(), verdict.holds());
    match verdict {
        Verdict::Holds(order) => {
            assert_eq!(verify(model, history, &order), Ok(()), "{history:#?}");
            assert_eq!(most, answered, "the oracle finds no order of {history:#?}");
            true
        }
        Verdict::Violated(violation) => {
            assert!(most < answered, "the oracle finds an order of {history:#?}");
            look_at_violation(model, history, &violation);
            look_at_violation(model, history, general.violation().unwrap());
            false
        }
        Verdict::Unknown(reason) => panic!("{reason}"),
    }
}

fn look_at_violation<M: Model>(
    model: &M,
    history: &History<M::Input, M::Output>,
    violation: &Violation<M::Key, M::Output>,
) where
    M::Input: Clone + Debug,
    M::Output: Clone + Debug + PartialEq,
    M::Key: Debug,
    M::State: Debug,
{
    let core = &violation.core;
    // The kept operations have no valid order, and each is needed.
    let mut fuel = Fuel::new(1_000_000);
    let verified = verify_violation(model, history, violation, &mut fuel);
    assert_eq!(verified, Ok(()), "{violation:?} of {history:#?}");
    assert!(core.is_minimal, "{violation:?} of {history:#?}");
    let most = most_placed(model, history, core);
    assert!(most < core.kept.len(), "{violation:?} of {history:#?}");
    for number in 0..core.kept.len() {
        let mut relaxed = core.clone();
        relaxed.perhaps.push(relaxed.kept.remove(number));
        let most = most_placed(model, history, &relaxed);
        assert_eq!(most, core.kept.len() - 1, "{violation:?} of {history:#?}");
    }

    // The prefix is a longest valid order.
    let is_kept = |at: &usize| core.kept.contains(at);
    let step = |mut states: BTreeMap<_, _>, at: &usize| {
        let operation = &history.operations[*at];
        let output = match &operation.output {
            Outcome::Ok(output) if is_kept(at) => Some(output),
            _ => None,
        };
        let state = states
            .entry(model.key(&operation.input))
            .or_insert_with(|| model.initial());
        *state = model.step(state, &operation.input, output)?;
        Some(states)
    };
    let states = violation
        .prefix
        .iter()
        .try_fold(BTreeMap::new(), step)
        .unwrap();
    let may_follow = |at: usize, placed: &[usize]| {
        (core.kept.iter()).all(|it| placed.contains(it) || !precedes(history, *it, at))
    };
    for (place, at) in violation.prefix.iter().enumerate() {
        let placed = &violation.prefix[..place];
        assert!(may_follow(*at, placed), "{violation:?} of {history:#?}");
    }
    let placed = violation.prefix.iter().filter(|at| is_kept(at)).count();
    assert_eq!(placed, most);
    // The prefix has only those operations of unknown outcome that it needs.
    for (place, at) in violation.prefix.iter().enumerate() {
        let mut others = violation.prefix.clone();
        others.remove(place);
        let is_order = others.iter().try_fold(BTreeMap::new(), step);
        assert!(
            is_kept(at) || is_order.is_none(),
            "{violation:?} of {history:#?}"
        );
    }
    // No operation can come next.
    assert!(!violation.blocked.is_empty());
    for blocked in &violation.blocked {
        assert!(is_kept(&blocked.operation));
        let operation = &history.operations[blocked.operation];
        let Outcome::Ok(output) = &operation.output else {
            panic!("{blocked:?} was not answered")
        };
        assert!(may_follow(blocked.operation, &violation.prefix));
        assert!(step(states.clone(), &blocked.operation).is_none());
        assert_ne!(blocked.allowed.as_ref(), Some(output));
    }
}

/// Few moments, so that operations overlap and touch.
fn span() -> impl Strategy<Value = (u64, u64)> {
    (0..12_u64, 0..5_u64).prop_map(|(call, length)| (call, call + length))
}

fn with_outcome<I, O>(
    input: I,
    output: O,
    outcome: u8,
    (call, ret): (u64, u64),
) -> Operation<I, O> {
    match outcome {
        0 | 1 => Operation::unknown(1, input, call),
        2 => Operation::failed(1, input, call, ret),
        _ => Operation::ok(1, input, output, call, ret),
    }
}

type RegisterOperation = Operation<RegisterInput<u8>, RegisterOutput<u8>>;

/// Only two values, so that many operations of unknown outcome are equal.
fn register_operation() -> impl Strategy<Value = RegisterOperation> {
    let question = prop_oneof![
        prop::option::of(0..2_u8)
            .prop_map(|value| (RegisterInput::Read, RegisterOutput::Value(value))),
        (0..2_u8).prop_map(|value| (RegisterInput::Write(value), RegisterOutput::Written)),
        (prop::option::of(0..2_u8), 0..2_u8, any::<bool>()).prop_map(
            |(expected, value, swapped)| (
                RegisterInput::CompareAndSet { expected, value },
                RegisterOutput::Swapped(swapped)
            )
        ),
    ];
    (question, 0..8_u8, span())
        .prop_map(|((input, output), outcome, span)| with_outcome(input, output, outcome, span))
}

type KeyValueOperation = Operation<KeyValueInput, KeyValueOutput>;

fn key_value_operation() -> impl Strategy<Value = KeyValueOperation> {
    let key = || {
        prop_oneof![
            Just(Bytes::from_static(b"a")),
            Just(Bytes::from_static(b"b"))
        ]
    };
    let value = || {
        prop_oneof![
            Just(Bytes::from_static(b"1")),
            Just(Bytes::from_static(b"x"))
        ]
    };
    let revision = || prop_oneof![2 => Just(None), 1 => (0..4_u64).prop_map(Some)];
    let expected = prop_oneof![
        Just(Expected::Absent),
        Just(Expected::Present),
        value().prop_map(Expected::Value),
        (1..4_u64).prop_map(Expected::Revision),
    ];
    let question = prop_oneof![
        (key(), prop::option::of(value()), revision()).prop_map(|(key, value, revision)| (
            KeyValueInput::Get { key },
            KeyValueOutput::Got { value, revision }
        )),
        (key(), value(), revision()).prop_map(|(key, value, revision)| (
            KeyValueInput::Put { key, value },
            KeyValueOutput::Written { revision }
        )),
        (key(), revision()).prop_map(|(key, revision)| (
            KeyValueInput::Delete { key },
            KeyValueOutput::Written { revision }
        )),
        (
            key(),
            expected,
            prop::option::of(value()),
            any::<bool>(),
            revision()
        )
            .prop_map(|(key, expected, value, swapped, revision)| (
                KeyValueInput::CompareAndSet {
                    key,
                    expected,
                    value
                },
                KeyValueOutput::Swapped { swapped, revision }
            )),
        (key(), 1..3_i64, prop::option::of(0..4_i64)).prop_map(|(key, by, value)| (
            KeyValueInput::Increment { key, by },
            KeyValueOutput::Counted {
                value,
                revision: None
            }
        )),
        (key(), 0..4_i64).prop_map(|(key, value)| (
            KeyValueInput::Count { key },
            KeyValueOutput::Counted {
                value: Some(value),
                revision: None
            }
        )),
    ];
    (question, 0..9_u8, span())
        .prop_map(|((input, output), outcome, span)| with_outcome(input, output, outcome, span))
}

fn config(cases: u32) -> ProptestConfig {
    ProptestConfig {
        cases: scaled(cases),
        max_shrink_iters: 20_000,
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config(4_000))]

    #[test]
    fn agrees_on_arbitrary_registers(
        operations in prop::collection::vec(register_operation(), 0..7),
    ) {
        compare(&Register::new(), &History::from(operations));
    }
}

proptest! {
    #![proptest_config(config(3_000))]

    #[test]
    fn agrees_on_arbitrary_maps(
        operations in prop::collection::vec(key_value_operation(), 0..7),
    ) {
        compare(&KeyValue, &History::from(operations));
    }
}

proptest! {
    #![proptest_config(config(1_500))]

    #[test]
    fn agrees_on_registers_that_are_linearizable_and_when_one_answer_is_changed(
        operations in prop::collection::vec(register_operation(), 1..7),
        corrupted in any::<prop::sample::Index>(),
        with in register_operation(),
    ) {
        let mut history = made_linearizable(&Register::new(), operations);
        prop_assert!(compare(&Register::new(), &history));
        let operation = corrupted.get_mut(&mut history.operations);
        operation.output = with.output;
        operation.ret = operation.ret.max(operation.call);
        compare(&Register::new(), &history);
    }

    #[test]
    fn agrees_on_maps_that_are_linearizable_and_when_one_answer_is_changed(
        operations in prop::collection::vec(key_value_operation(), 1..7),
        corrupted in any::<prop::sample::Index>(),
        with in key_value_operation(),
    ) {
        let mut history = made_linearizable(&KeyValue, operations);
        prop_assert!(compare(&KeyValue, &history));
        let operation = corrupted.get_mut(&mut history.operations);
        operation.output = with.output;
        operation.ret = operation.ret.max(operation.call);
        compare(&KeyValue, &history);
    }
}

proptest! {
    #![proptest_config(config(1_000))]

    /// Uses more operations than the first oracle can permute. Half of them have an unknown
    /// outcome, and the bits of the search span several words.
    #[test]
    fn agrees_with_visiting_everything(
        mut operations in prop::collection::vec(register_operation(), 6..13),
        forgotten in any::<u16>(),
        corrupted in any::<prop::sample::Index>(),
        with in register_operation(),
        before in 0..70_u64,
    ) {
        for (at, operation) in operations.iter_mut().enumerate() {
            if forgotten >> at & 1 == 1 {
                *operation = Operation::unknown(1, operation.input.clone(), operation.call);
            }
        }
        let mut history = made_linearizable(&Register::new(), operations);
        let operation = corrupted.get_mut(&mut history.operations);
        operation.output = with.output;
        operation.ret = operation.ret.max(operation.call);
        for operation in &mut history.operations {
            operation.call += 2 * before;
            operation.ret = operation.ret.saturating_add(2 * before);
        }
        let first = (0..before).map(|at| {
            let read = RegisterOutput::Value(None);
            Operation::ok(1, RegisterInput::Read, read, 2 * at, 2 * at + 1)
        });
        history.operations.splice(0..0, first);
        let expected = holds_by_visiting_everything(&history);
        match check(&Register::new(), &history, Budget::default()) {
            Verdict::Holds(order) => {
                prop_assert!(expected);
                prop_assert_eq!(verify(&Register::new(), &history, &order), Ok(()));
            }
            Verdict::Violated(_) => prop_assert!(!expected),
            Verdict::Unknown(reason) => panic!("{reason}"),
        }
    }
}

/// Compares the verdicts on clients with a coarse clock, with right answers and with these.
fn compare_coarse<M>(model: &M, operations: Vec<Operation<M::Input, M::Output>>, seed: u64)
where
    M: Model<Input: Clone + Debug, Output: Clone + Debug + PartialEq, Key: Debug, State: Debug>,
{
    let mut history = again(model, &operations, seed);
    assert!(compare(model, &history));
    for (one, given) in history.operations.iter_mut().zip(operations) {
        one.input = given.input;
        one.output = given.output;
    }
    compare(model, &history);
    history.operations.reverse();
    compare(model, &history);
}

proptest! {
    #![proptest_config(config(1_500))]

    #[test]
    fn agrees_on_registers_with_a_coarse_clock(
        operations in prop::collection::vec(register_operation(), 2..7),
        seed in any::<u64>(),
    ) {
        compare_coarse(&Register::new(), operations, seed);
    }

    #[test]
    fn agrees_on_maps_with_a_coarse_clock(
        operations in prop::collection::vec(key_value_operation(), 2..7),
        seed in any::<u64>(),
    ) {
        compare_coarse(&KeyValue, operations, seed);
    }
}

/// Checks longer histories that are linearizable by construction.
#[test]
fn long_histories_that_are_linearizable_hold() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;
    let mut runner = TestRunner::deterministic();
    for _ in 0..20 {
        let operations = prop::collection::vec(register_operation(), 150)
            .new_tree(&mut runner)
            .unwrap()
            .current();
        let history = made_linearizable(&Register::new(), operations);
        let Verdict::Holds(order) = check(&Register::new(), &history, Budget::default()) else {
            panic!("{history:?}")
        };
        assert_eq!(verify(&Register::new(), &history, &order), Ok(()));
    }
}
