//! Checkers, recorders and session tokens.

use std::collections::VecDeque;
use std::hint::black_box;

use quorate_benches::inputs::{hard_history, session};
use quorate_clocks::SplitMix64;
use quorate_consistency::session::{Op, Token};
use quorate_consistency::{
    Budget, Checker, Fuel, History, Operation, Queue, QueueInput, QueueOutput, Register,
    RegisterInput, RegisterOutput, SharedRecorder, check,
};

use super::Paths;

pub(crate) fn count(paths: &mut Paths) {
    registers(paths);
    queue(paths);
    search(paths);
    sessions(paths);
    let recorder: SharedRecorder<_, RegisterOutput<u64>> = SharedRecorder::new(10_000);
    let mut lane = recorder.lane();
    paths.count("consistency: SharedRecorder, one operation", 1_000, || {
        let operation = lane.call(RegisterInput::Write(black_box(7_u64)));
        operation.ok(RegisterOutput::Written);
    });
}

/// Eight clients at once. Each operation takes effect in the middle of its time.
fn operations<I, O>(count: u64, mut next: impl FnMut(u64) -> (I, O)) -> History<I, O> {
    let mut history = History::new();
    for number in 0..count {
        let (input, output) = next(number);
        let effect = 40 + number * 10;
        history.push(Operation::ok(
            number % 8,
            input,
            output,
            effect - 39,
            effect + 39,
        ));
    }
    history
}

fn registers(paths: &mut Paths) {
    let mut value = None;
    let history = operations(1_000, |number| {
        if number % 3 == 0 {
            value = Some(number);
            (RegisterInput::Write(number), RegisterOutput::Written)
        } else {
            (RegisterInput::Read, RegisterOutput::Value(value))
        }
    });
    paths.count(
        "consistency: check 1,000 operations of a register",
        3,
        || check(&Register::new(), black_box(&history), Budget::default()),
    );
}

fn queue(paths: &mut Paths) {
    let mut random = SplitMix64::new(1);
    let mut inside = VecDeque::new();
    let history = operations(1_000, |number| {
        if random.below(2) == 0 {
            inside.push_back(number);
            (QueueInput::Enqueue(number), QueueOutput::Enqueued)
        } else {
            (QueueInput::Dequeue, QueueOutput::Value(inside.pop_front()))
        }
    });
    paths.count("consistency: check 1,000 operations of a queue", 3, || {
        check(&Queue::new(), black_box(&history), Budget::default())
    });
}

fn search(paths: &mut Paths) {
    let history = hard_history();
    let register = Register::new();
    let mut checker = Checker::new(&register, &history).general();
    paths.count("consistency: 10,000 steps of a search", 3, || {
        checker.run(&mut Fuel::new(10_000)).is_none()
    });
}

fn sessions(paths: &mut Paths) {
    let session = session(100);
    paths.count("consistency: Session::admit, 100 shards", 1_000, || {
        black_box(&session).admit(Op::Read, 50, 1_050).is_serve()
    });
    paths.count("consistency: Token::to_string, 100 shards", 100, || {
        black_box(session.token()).to_string()
    });
    let text = session.token().to_string();
    paths.count("consistency: Token from text, 100 shards", 100, || {
        black_box(&text).parse::<Token>().is_ok()
    });
}
