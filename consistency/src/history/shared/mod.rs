//! Records a history that many threads make.
//!
//! # Why the recorded order is correct
//!
//! All threads share one counter that follows the time. An operation reads the counter when it is
//! called. When it returns, it increments the counter and records the previous value.
//!
//! If the history says that A returned before B was called, then B read the counter after A's
//! increment. The increment is a release and the read is an acquire, so everything that A did
//! *happens before* everything that B does. Recorded precedence is therefore always real, and no
//! check reports a violation because of a wrong one.
//!
//! The opposite error is possible on processors where B can read an old value of the counter: A is
//! then recorded as concurrent with B although it preceded it. That can hide a violation, but never
//! invent one.
//!
//! The machine's clock alone would not prove an order, because a thread can read it before it sees
//! another thread's writes. So the clock only moves the counter: a thread that finds the counter
//! more than [`LAG_NS`] behind sets it to the time. This never decreases the counter, so the
//! argument above still holds.
//!
//! # Why a partial history can be checked
//!
//! A history can be cut at any value of the counter, because the recorder is full or because
//! somebody reads it:
//!
//! - An operation that returned before the cut stays as it is.
//! - An operation that was called before the cut and had not returned becomes unknown, because its
//!   answer can depend on later operations.
//! - An operation that was called after the cut is removed. Nothing that returned before the cut
//!   can have seen it.
//!
//! The result is what the history was at that moment. Every such prefix of a linearizable history
//! is linearizable (Herlihy and Wing, 1990, §3.2).

mod lane;
#[cfg(all(test, loom))]
mod loom_tests;
#[cfg(all(test, not(loom)))]
mod tests;
mod time;

pub use lane::{InFlight, Lane};

use alloc::vec::Vec;

use super::{History, Operation, Outcome};
use crate::sync::{Arc, AtomicU64, Mutex, MutexGuard, Ordering};
use time::Stopwatch;

/// The number of operations for which a lane reserves room at once.
const MAX_RESERVED: u64 = 64;

/// A lane reserves at most this fraction of the remaining room.
const MAX_FRACTION: u64 = 16;

/// How far the counter may be behind the time, in nanoseconds. Setting it on every operation would
/// take most of the time when many threads record.
const LAG_NS: u64 = 1_000;

const NEVER: u64 = u64::MAX;

/// Records a history while many threads make it. It is fast enough to leave on, and its memory is
/// limited.
///
/// Each thread records in its own [`Lane`]. You can read the history at any time while the threads
/// continue. When the recorder is full, it only counts further operations. The history then ends
/// before the first of them, and can still be checked.
///
/// ```
/// use std::sync::atomic::{AtomicU32, Ordering};
///
/// use quorate_consistency::{
///     Budget, Register, RegisterInput, RegisterOutput, SharedRecorder, Verdict, check,
/// };
///
/// let register = AtomicU32::new(0);
/// let recorder = SharedRecorder::new(10_000);
/// std::thread::scope(|threads| {
///     for value in 1..=3 {
///         let mut lane = recorder.lane();
///         let register = &register;
///         threads.spawn(move || {
///             let operation = lane.call(RegisterInput::Write(value));
///             register.store(value, Ordering::SeqCst);
///             operation.ok(RegisterOutput::Written);
///             let operation = lane.call(RegisterInput::Read);
///             let seen = register.load(Ordering::SeqCst);
///             operation.ok(RegisterOutput::Value(Some(seen)));
///         });
///     }
/// });
/// let recorded = recorder.history();
/// assert_eq!((recorded.history.len(), recorded.missed), (6, 0));
/// let verdict = check(&Register::new(), &recorded.history, Budget::default());
/// assert!(matches!(verdict, Verdict::Holds(_)));
/// ```
#[derive(Debug)]
pub struct SharedRecorder<I, O> {
    shared: Arc<Shared<I, O>>,
}

/// A recorded history. Returned by [`SharedRecorder::history`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Recorded<I, O> {
    /// Times are nanoseconds since the recorder was created, exact to a microsecond. The order of
    /// the operations is exact, also if they are closer together.
    pub history: History<I, O>,
    /// The number of operations that found the recorder full. If it is not 0, the history ends
    /// before them.
    pub missed: u64,
}

#[derive(Debug)]
struct Shared<I, O> {
    since: Stopwatch,
    /// The time in nanoseconds, plus the number of increments since it was set.
    clock: AtomicU64,
    /// When the first operation without room was called.
    cut: AtomicU64,
    /// The number of operations for which no lane has reserved room.
    room: AtomicU64,
    missed: AtomicU64,
    processes: AtomicU64,
    lanes: Mutex<Vec<Arc<Pages<I, O>>>>,
}

/// The operations of one lane.
type Pages<I, O> = Mutex<Vec<Operation<I, O>>>;

impl<I, O> SharedRecorder<I, O> {
    /// Records at most `operations` operations. Memory is allocated as needed.
    pub fn new(operations: u64) -> Self {
        Self {
            shared: Arc::new(Shared {
                since: Stopwatch::start(),
                clock: AtomicU64::new(0),
                cut: AtomicU64::new(NEVER),
                room: AtomicU64::new(operations),
                missed: AtomicU64::new(0),
                processes: AtomicU64::new(0),
                lanes: Mutex::new(Vec::new()),
            }),
        }
    }

    /// Creates a lane for one thread, or for one of several clients of a thread.
    pub fn lane(&self) -> Lane<I, O> {
        let pages = Arc::new(Mutex::new(Vec::new()));
        locked(&self.shared.lanes).push(Arc::clone(&pages));
        Lane::new(Arc::clone(&self.shared), pages)
    }

    /// The history up to this point. Other threads can continue to record.
    pub fn history(&self) -> Recorded<I, O>
    where
        I: Clone,
        O: Clone,
    {
        // Operations that are called later see this increment, at the latest through the lock of
        // their lane.
        let now = self.shared.tick();
        let lanes: Vec<_> = locked(&self.shared.lanes).iter().map(Arc::clone).collect();
        let mut operations = Vec::new();
        for pages in lanes {
            operations.extend(locked(&pages).iter().cloned());
        }
        let cut = self.shared.cut.load(Ordering::Acquire).min(now + 1);
        Recorded {
            history: cut_at(cut, operations),
            missed: self.shared.missed.load(Ordering::Relaxed),
        }
    }
}

/// Another handle to the same recorder.
impl<I, O> Clone for SharedRecorder<I, O> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
        }
    }
}

impl<I, O> Shared<I, O> {
    /// The counter, for the call of an operation.
    fn now(&self) -> u64 {
        let shown = self.clock.load(Ordering::Acquire);
        let now = self.since.elapsed_ns();
        if now <= shown.saturating_add(LAG_NS) {
            return shown;
        }
        self.clock.fetch_max(now, Ordering::AcqRel).max(now)
    }

    /// Increments the counter when an operation returns. Returns its previous value.
    fn tick(&self) -> u64 {
        self.now();
        self.clock.fetch_add(1, Ordering::AcqRel)
    }

    /// Reserves room, and returns for how many operations. `None` if the recorder is full.
    fn take_room(&self) -> Option<u64> {
        // Reserve less as room runs out, so that one lane does not hold what others need.
        let share = |room: u64| (room / MAX_FRACTION).clamp(1, MAX_RESERVED);
        let take = |room: u64| (room > 0).then(|| room - share(room));
        let before = self
            .room
            .try_update(Ordering::Relaxed, Ordering::Relaxed, take);
        before.ok().map(share)
    }

    /// Counts an operation that was called at `call` and found no room.
    fn miss(&self, call: u64) {
        self.cut.fetch_min(call, Ordering::AcqRel);
        self.missed.fetch_add(1, Ordering::Relaxed);
    }
}

/// The history at the moment when the counter reached `cut`.
fn cut_at<I, O>(cut: u64, operations: Vec<Operation<I, O>>) -> History<I, O> {
    let operations = operations.into_iter();
    let begun = operations.filter(|operation| operation.call < cut);
    let at_cut = |operation: Operation<I, O>| {
        if operation.ret < cut {
            operation
        } else {
            Operation {
                output: Outcome::Unknown,
                ret: u64::MAX,
                ..operation
            }
        }
    };
    begun.map(at_cut).collect()
}

/// Ignores poisoning: no code panics in the middle of an update.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex
        .lock()
        .unwrap_or_else(std::sync::PoisonError::into_inner)
}
