//! Converts histories for `lincheck`.
//!
//! lincheck accepts only what its own recorder has seen. So one thread per client replays the
//! operations, and all calls and returns happen in the order of the history.

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex};

use lincheck::checker::LinearizabilityChecker;
use lincheck::recorder::{Recorder, record_parallel_part};
use lincheck::{Execution, SequentialSpec};
use quorate_consistency::RegisterInput;

use super::{Numbers, events, generated};

/// A register that starts at 0.
#[derive(Default)]
struct Spec(u64);

#[derive(Clone, Copy)]
enum Op {
    Write(u64),
    Read,
}

impl SequentialSpec for Spec {
    type Op = Op;
    /// The value that was read, or `None` for a write.
    type Ret = Option<u64>;

    fn exec(&mut self, op: Op) -> Option<u64> {
        match op {
            Op::Write(value) => {
                self.0 = value;
                None
            }
            Op::Read => Some(self.0),
        }
    }
}

pub(super) struct Recorded(Execution<Op, Option<u64>>);

impl Recorded {
    pub(super) fn is_linearizable(&self) -> bool {
        LinearizabilityChecker::<Spec>::check(&self.0)
    }
}

/// An operation to replay.
struct Replay {
    /// Position of the call among all events of the history.
    call: usize,
    /// Position of the return.
    ret: usize,
    op: Op,
    output: Option<u64>,
}

pub(super) fn record(history: &Numbers) -> Recorded {
    let mut clients: BTreeMap<u64, Vec<Replay>> = BTreeMap::new();
    for (turn, (is_return, operation)) in events(history).into_iter().enumerate() {
        let replays = clients.entry(operation.process).or_default();
        if is_return {
            let replay = replays.last_mut();
            replay.expect("a call comes before its return").ret = turn;
            continue;
        }
        let (op, output) = match operation.input {
            RegisterInput::Write(value) => (Op::Write(value), None),
            _ => (Op::Read, Some(generated::value_read(operation))),
        };
        replays.push(Replay {
            call: turn,
            ret: turn,
            op,
            output,
        });
    }
    let recorder = record_parallel_part();
    let turns = Turns::default();
    std::thread::scope(|threads| {
        for replays in clients.into_values() {
            let mut lane = recorder.record_thread();
            let turns = &turns;
            threads.spawn(move || {
                for replay in replays {
                    turns.wait_for(replay.call);
                    // lincheck notes the call before it runs the closure, and the return after it.
                    lane.record(replay.op, || {
                        turns.end();
                        turns.wait_for(replay.ret);
                        replay.output
                    });
                    turns.end();
                }
            });
        }
    });
    Recorded(recorder.finish())
}

/// The position of the next event. Threads wait for their turn.
#[derive(Default)]
struct Turns {
    now: Mutex<usize>,
    changed: Condvar,
}

impl Turns {
    fn wait_for(&self, turn: usize) {
        let now = self.now.lock().expect("no thread has panicked");
        let waited = self.changed.wait_while(now, |now| *now != turn);
        drop(waited.expect("no thread has panicked"));
    }

    fn end(&self) {
        *self.now.lock().expect("no thread has panicked") += 1;
        self.changed.notify_all();
    }
}
