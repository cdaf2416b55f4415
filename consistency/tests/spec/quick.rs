//! Checks that objects with unique values need no search, however many operations overlap.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use quorate_clocks::SplitMix64;
use quorate_consistency::{
    Budget, Expected, History, KeyValue, KeyValueInput, KeyValueOutput, Model, Operation, Outcome,
    PriorityQueue, PriorityQueueInput, PriorityQueueOutput, Queue, QueueInput, QueueOutput,
    Register, RegisterInput, RegisterOutput, Set, SetInput, SetOutput, Stack, StackInput,
    StackOutput, Verdict, check, verify,
};

/// Creates a history of a correct object with many concurrent operations.
fn long<I, O>(mut next: impl FnMut(u64, u64) -> (I, O)) -> History<I, O> {
    let mut random = SplitMix64::new(1);
    (0..10_000)
        .map(|at| {
            let effect = 2_000 + 10 * at;
            let (input, output) = next(at, random.below(2));
            let call = effect - random.below(2_000);
            let ret = effect + random.below(2_000);
            Operation::ok(at, input, output, call, ret)
        })
        .collect()
}

/// Checks the history, and one with two answers exchanged, with little more work than looking at
/// each operation once.
fn decides<M: Model>(
    model: &M,
    history: History<M::Input, M::Output>,
    asks: impl Fn(&M::Input) -> bool,
) where
    M::Output: Clone,
{
    let budget = Budget::steps(200_000);
    let Verdict::Holds(order) = check(model, &history, budget) else {
        panic!("it was not decided");
    };
    assert_eq!(verify(model, &history, &order), Ok(()));
    contradicts(model, history, asks);
}

/// Exchanges two answers, so that a few operations contradict each other.
fn contradicts<M: Model>(
    model: &M,
    mut history: History<M::Input, M::Output>,
    asks: impl Fn(&M::Input) -> bool,
) where
    M::Output: Clone,
{
    let budget = Budget::steps(200_000);
    let operations = &mut history.operations;
    let first = operations.iter().position(|one| asks(&one.input)).unwrap();
    let last = operations.iter().rposition(|one| asks(&one.input)).unwrap();
    let early = operations[first].output.clone();
    operations[first].output = operations[last].output.clone();
    operations[last].output = early;
    let Verdict::Violated(violation) = check(model, &history, budget) else {
        panic!("it was not decided");
    };
    let core = violation.core;
    assert!(core.kept.len() + core.perhaps.len() <= 8, "{core:?}");
}

#[test]
fn a_long_register_is_decided() {
    let mut held = None;
    let history = long(|at, coin| {
        if coin == 0 {
            return (RegisterInput::Read, RegisterOutput::Value(held));
        }
        held = Some(at);
        (RegisterInput::Write(at), RegisterOutput::Written)
    });
    decides(&Register::new(), history, |input| {
        matches!(input, RegisterInput::Read)
    });
}

/// Gets, puts and compare-and-sets of one key, and deletes where `is_delete` says so. Some puts
/// have no answer.
fn busy_key(
    has_revisions: bool,
    is_delete: impl Fn(u64) -> bool,
) -> History<KeyValueInput, KeyValueOutput> {
    use {KeyValueInput as In, KeyValueOutput as Out};
    let mut held = None;
    let mut revision = has_revisions.then_some(0);
    let mut history = long(|at, coin| {
        let key = Bytes::from("k");
        let value = Bytes::from(at.to_string());
        if coin == 0 && !is_delete(at) {
            let value = held.clone();
            return (In::Get { key }, Out::Got { value, revision });
        }
        revision = revision.map(|_| at + 1);
        if is_delete(at) {
            held = None;
            return (In::Delete { key }, Out::Written { revision });
        }
        match held.replace(value.clone()) {
            Some(old) if at % 3 == 0 => {
                let expected = Expected::Value(old);
                let value = Some(value);
                let swapped = true;
                let input = In::CompareAndSet {
                    key,
                    expected,
                    value,
                };
                (input, Out::Swapped { swapped, revision })
            }
            _ => (In::Put { key, value }, Out::Written { revision }),
        }
    });
    for operation in history.operations.iter_mut().step_by(20) {
        if matches!(operation.input, In::Put { .. }) {
            (operation.output, operation.ret) = (Outcome::Unknown, u64::MAX);
        }
    }
    history
}

#[test]
fn a_busy_key_is_decided_like_a_register() {
    let is_get = |input: &KeyValueInput| input.is_read();
    for has_revisions in [false, true] {
        decides(&KeyValue, busy_key(has_revisions, |_| false), is_get);
        let deleted = busy_key(has_revisions, |at| at == 5_000);
        decides(&KeyValue, deleted, is_get);
    }
    decides(&KeyValue, busy_key(true, |at| at % 10 == 5), is_get);
}

#[test]
fn a_long_set_is_decided() {
    let mut there = BTreeSet::new();
    let history = long(|at, coin| {
        let value = at % 1_000;
        if coin == 0 {
            let answer = SetOutput::Contains(there.contains(&value));
            return (SetInput::Contains(value), answer);
        }
        let changed = Some(there.insert(value));
        (SetInput::Add(value), SetOutput::Changed(changed))
    });
    decides(&Set::new(), history, |input| {
        matches!(input, SetInput::Contains(_))
    });
}

#[test]
fn a_long_queue_is_decided() {
    let mut inside = VecDeque::new();
    let history = long(|at, coin| {
        if coin == 0 && at > 10 {
            return (QueueInput::Dequeue, QueueOutput::Value(inside.pop_front()));
        }
        inside.push_back(at);
        (QueueInput::Enqueue(at), QueueOutput::Enqueued)
    });
    decides(&Queue::new(), history, |input| {
        matches!(input, QueueInput::Dequeue)
    });
}

#[test]
fn a_long_stack_is_decided() {
    let mut inside = Vec::new();
    let history = long(|at, coin| {
        if coin == 0 && at > 10 {
            return (StackInput::Pop, StackOutput::Value(inside.pop()));
        }
        inside.push(at);
        (StackInput::Push(at), StackOutput::Pushed)
    });
    decides(&Stack::new(), history, |input| {
        matches!(input, StackInput::Pop)
    });
}

#[test]
fn a_long_priority_queue_is_decided() {
    let mut inside = BTreeSet::new();
    let history = long(|at, coin| {
        if coin == 0 && at > 10 {
            let least = PriorityQueueOutput::Value(inside.pop_first());
            return (PriorityQueueInput::DeleteMin, least);
        }
        inside.insert(at.reverse_bits());
        let put = PriorityQueueInput::Insert(at.reverse_bits());
        (put, PriorityQueueOutput::Inserted)
    });
    decides(&PriorityQueue::new(), history, |input| {
        matches!(input, PriorityQueueInput::DeleteMin)
    });
}
