#![allow(clippy::disallowed_methods)] // These tests use threads.

use std::collections::VecDeque;
use std::sync::Mutex as StdMutex;
use std::vec;

use super::{SharedRecorder, cut_at};
use crate::{
    Budget, History, Operation, Outcome, Register, RegisterInput, RegisterOutput, Verdict, check,
};

type Recorder = SharedRecorder<RegisterInput<u64>, RegisterOutput<u64>>;

fn holds(history: &History<RegisterInput<u64>, RegisterOutput<u64>>) -> bool {
    let verdict = check(&Register::new(), history, Budget::default());
    assert!(!matches!(verdict, Verdict::Unknown { .. }), "{verdict:?}");
    matches!(verdict, Verdict::Holds(_))
}

/// Threads write and read a register, `rounds` times each. If it is broken, reads return the
/// previous value.
fn run(recorder: &Recorder, threads: u64, rounds: u64, is_broken: bool) {
    let register = StdMutex::new((None, None));
    std::thread::scope(|scope| {
        for thread in 0..threads {
            let mut lane = recorder.lane();
            let register = &register;
            scope.spawn(move || {
                for round in 0..rounds {
                    let value = thread << 32 | round;
                    let write = lane.call(RegisterInput::Write(value));
                    {
                        let mut register = register.lock().unwrap();
                        *register = (Some(value), register.0);
                    }
                    write.ok(RegisterOutput::Written);
                    let read = lane.call(RegisterInput::Read);
                    let (now, before) = *register.lock().unwrap();
                    read.ok(RegisterOutput::Value(if is_broken { before } else { now }));
                }
            });
        }
    });
}

#[test]
fn a_correct_register_is_linearizable_also_if_the_recorder_is_full() {
    for room in [0, 1, 7, 63, 64, 65, 300, 10_000] {
        let recorder = Recorder::new(room);
        run(&recorder, 4, 200, false);
        let recorded = recorder.history();
        let len = recorded.history.len() as u64;
        assert!(len <= room, "{len} operations in room for {room}");
        assert!(holds(&recorded.history), "room for {room}");
        assert_eq!(recorded.missed > 0, room < 1_600);
        if room >= 1_600 {
            assert_eq!(len, 1_600);
        }
    }
}

#[test]
fn a_broken_register_is_not_linearizable() {
    let recorder = Recorder::new(10_000);
    run(&recorder, 1, 10, true);
    assert!(!holds(&recorder.history().history));
    // Also if the recorder is full. One thread begins alone: of several, one could find the
    // recorder full before any read has ended.
    let recorder = Recorder::new(64);
    run(&recorder, 1, 10, true);
    run(&recorder, 3, 200, true);
    let recorded = recorder.history();
    assert!(recorded.missed > 0);
    assert!(!holds(&recorded.history));
}

#[test]
fn the_history_can_be_read_while_threads_record() {
    let recorder = Recorder::new(100_000);
    let watcher = recorder.clone();
    let mut latest = VecDeque::new();
    std::thread::scope(|scope| {
        let making = scope.spawn(|| run(&recorder, 2, 2_000, false));
        while latest.is_empty() || !making.is_finished() {
            let recorded = watcher.history();
            assert_eq!(recorded.missed, 0);
            latest.push_front(recorded.history);
            latest.truncate(20);
        }
    });
    assert!(latest.iter().all(holds));
}

#[test]
fn an_operation_of_a_panicked_thread_is_unknown() {
    let recorder = Recorder::new(10);
    let mut lane = recorder.lane();
    let thread = std::thread::spawn(move || {
        let _in_flight = lane.call(RegisterInput::Write(1));
        panic!("the client crashes");
    });
    assert!(thread.join().is_err());
    let operations = recorder.history().history.operations;
    let [operation] = &operations[..] else {
        panic!("{operations:?}")
    };
    let expected = Operation::unknown(0, RegisterInput::Write(1), operation.call);
    assert_eq!(operation, &expected);
}

#[test]
fn operations_across_the_cut_become_unknown() {
    let operations = vec![
        Operation::ok(1, "before", 1, 0, 4),
        Operation::ok(2, "across", 2, 4, 5),
        Operation::failed(3, "failed across", 2, 7),
        Operation::ok(4, "after", 3, 5, 6),
    ];
    let cut = cut_at(5, operations).operations;
    assert_eq!(
        cut,
        [
            Operation::ok(1, "before", 1, 0, 4),
            Operation::unknown(2, "across", 4),
            Operation::unknown(3, "failed across", 2),
        ]
    );
}

#[test]
fn precedence_and_concurrency_are_recorded() {
    let recorder = SharedRecorder::<u8, u8>::new(10);
    let mut one = recorder.lane();
    let mut other = recorder.lane();
    one.call(1).ok(1);
    let first = one.call(2);
    let second = other.call(3);
    first.ok(2);
    second.ok(3);
    let history = recorder.history().history.operations;
    let [before, first, second] = &history[..] else {
        panic!("three operations");
    };
    assert!(before.ret < first.call && before.ret < second.call);
    assert!(first.ret >= second.call && second.ret >= first.call);
    assert_eq!(second.output, Outcome::Ok(3));
}

#[test]
fn times_follow_the_clock() {
    let begun = std::time::Instant::now();
    let recorder = SharedRecorder::<u8, u8>::new(10);
    let mut lane = recorder.lane();
    let pause = std::time::Duration::from_millis(3);
    std::thread::sleep(pause);
    let operation = lane.call(1);
    std::thread::sleep(pause);
    operation.ok(1);
    let elapsed = begun.elapsed();
    let operations = recorder.history().history.operations;
    let at = |time| std::time::Duration::from_nanos(time);
    let call = at(operations[0].call);
    let ret = at(operations[0].ret);
    assert!(call >= pause, "{call:?}");
    assert!(
        ret >= call + pause - at(super::LAG_NS),
        "{call:?} to {ret:?}"
    );
    assert!(ret <= elapsed, "{ret:?} of {elapsed:?}");
}
