//! Records the operations of one thread.

use core::fmt;

use super::{Pages, Shared, locked};
use crate::sync::{Arc, Ordering};
use crate::{Operation, Outcome};

/// Records the operations of one thread, one after another.
///
/// You can call the next operation only after the previous [`InFlight`] has ended, because a client
/// does one thing at a time. If the outcome of an operation is unknown, the lane continues as a new
/// client: the old client may still be running the operation.
///
/// ```
/// use quorate_consistency::{RegisterInput, RegisterOutput, SharedRecorder};
///
/// let recorder = SharedRecorder::<RegisterInput<u8>, RegisterOutput<u8>>::new(100);
/// let mut lane = recorder.lane();
/// lane.call(RegisterInput::Write(1)).unknown();
/// lane.call(RegisterInput::Write(2)).failed();
/// let history = recorder.history().history;
/// assert_ne!(history.operations[0].process, history.operations[1].process);
/// ```
///
/// ```compile_fail
/// # use quorate_consistency::{RegisterInput, RegisterOutput, SharedRecorder};
/// # let recorder = SharedRecorder::<RegisterInput<u8>, RegisterOutput<u8>>::new(100);
/// let mut lane = recorder.lane();
/// let first = lane.call(RegisterInput::Write(1));
/// let second = lane.call(RegisterInput::Write(2));
/// first.ok(RegisterOutput::Written);
/// ```
pub struct Lane<I, O> {
    shared: Arc<Shared<I, O>>,
    pages: Arc<Pages<I, O>>,
    process: u64,
    /// The number of operations for which the lane has reserved room.
    room: u64,
}

impl<I, O> Lane<I, O> {
    pub(super) fn new(shared: Arc<Shared<I, O>>, pages: Arc<Pages<I, O>>) -> Self {
        let process = shared.processes.fetch_add(1, Ordering::Relaxed);
        Self {
            shared,
            pages,
            process,
            room: 0,
        }
    }

    /// Records that an operation is called. Call this before you send the request.
    pub fn call(&mut self, input: I) -> InFlight<'_, I, O> {
        if self.room == 0 {
            self.room = self.shared.take_room().unwrap_or(0);
        }
        let mut pages = locked(&self.pages);
        // Read the counter under the lock. Then a thread that reads the history either sees this
        // operation, or has incremented the counter before this call.
        let call = self.shared.now();
        let place = if self.room == 0 {
            self.shared.miss(call);
            None
        } else {
            self.room -= 1;
            pages.push(Operation::unknown(self.process, input, call));
            Some(pages.len() - 1)
        };
        drop(pages);
        InFlight { lane: self, place }
    }

    fn ret(&mut self, place: Option<usize>, outcome: Outcome<O>) {
        if matches!(outcome, Outcome::Unknown) {
            self.process = self.shared.processes.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let Some(place) = place else {
            return;
        };
        let mut pages = locked(&self.pages);
        let ret = self.shared.tick();
        if let Some(operation) = pages.get_mut(place) {
            operation.output = outcome;
            operation.ret = ret;
        }
    }
}

impl<I, O> fmt::Debug for Lane<I, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lane = f.debug_struct("Lane");
        lane.field("process", &self.process).finish_non_exhaustive()
    }
}

/// An operation that has not returned. If you drop it, for example because its thread panics, its
/// outcome is [unknown](Outcome::Unknown).
///
/// ```
/// use quorate_consistency::{Outcome, RegisterInput, RegisterOutput, SharedRecorder};
///
/// let recorder = SharedRecorder::<RegisterInput<u8>, RegisterOutput<u8>>::new(100);
/// let mut lane = recorder.lane();
/// let in_flight = lane.call(RegisterInput::Read);
/// assert_eq!(recorder.history().history.operations[0].output, Outcome::Unknown);
/// in_flight.ok(RegisterOutput::Value(Some(3)));
/// let history = recorder.history().history;
/// assert_eq!(history.operations[0].output, Outcome::Ok(RegisterOutput::Value(Some(3))));
/// ```
#[must_use = "an operation without an outcome counts as unknown"]
pub struct InFlight<'a, I, O> {
    lane: &'a mut Lane<I, O>,
    place: Option<usize>,
}

impl<I, O> InFlight<'_, I, O> {
    /// Records the answer. Call this after it has arrived.
    pub fn ok(self, output: O) {
        self.end(Outcome::Ok(output));
    }

    /// Records that the operation had no effect and never will. Do not use this for a timeout.
    pub fn failed(self) {
        self.end(Outcome::Failed);
    }

    /// Records that the outcome is unknown, for example after a timeout.
    pub fn unknown(self) {
        self.end(Outcome::Unknown);
    }

    /// Records any outcome.
    pub fn end(self, outcome: Outcome<O>) {
        let mut this = core::mem::ManuallyDrop::new(self);
        let place = this.place;
        this.lane.ret(place, outcome);
    }
}

impl<I, O> Drop for InFlight<'_, I, O> {
    fn drop(&mut self) {
        self.lane.ret(self.place, Outcome::Unknown);
    }
}

impl<I, O> fmt::Debug for InFlight<'_, I, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut in_flight = f.debug_struct("InFlight");
        in_flight.field("lane", &self.lane).finish_non_exhaustive()
    }
}
