//! The tasks and timers of one process.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use quorate_clocks::internal::nanos;
use quorate_clocks::{Instant, SplitMix64};
use quorate_raft_node::env::{Task, Timer};

use super::lock;

/// Who has started a task.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Owner {
    Program,
    /// It is dropped with the runtime.
    Driver,
    /// It stands for a thread.
    Pool,
}

/// No lock is held while a task runs or is dropped.
pub(super) struct Processor {
    state: Mutex<State>,
    /// Sorted by number, because tokio's `watch` wakes its receivers in a random order.
    ready: Arc<Mutex<BTreeSet<u64>>>,
}

struct State {
    now: Instant,
    random: SplitMix64,
    /// The last number of a task or a timer.
    number: u64,
    tasks: BTreeMap<u64, Slot>,
    timers: BTreeMap<(Instant, u64), Waker>,
    has_halted: bool,
}

struct Slot {
    owner: Owner,
    /// `None` while it runs.
    task: Option<(Task, Waker)>,
}

impl Processor {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            state: Mutex::new(State {
                now: Instant::ORIGIN,
                random: SplitMix64::new(seed),
                number: 0,
                tasks: BTreeMap::new(),
                timers: BTreeMap::new(),
                has_halted: false,
            }),
            ready: Arc::default(),
        }
    }

    pub(super) fn now(&self) -> Instant {
        lock(&self.state).now
    }

    pub(super) fn below(&self, end: u64) -> u64 {
        lock(&self.state).random.below(end)
    }

    /// A time from zero to `most`.
    pub(super) fn up_to(&self, most: Duration) -> Duration {
        Duration::from_nanos(self.below(nanos(most).saturating_add(1)))
    }

    pub(super) fn spawn(&self, owner: Owner, task: Task) {
        let mut state = lock(&self.state);
        if state.has_halted {
            drop(state);
            return drop(task);
        }
        state.number += 1;
        let number = state.number;
        let ready = Arc::clone(&self.ready);
        lock(&ready).insert(number);
        // Inside a runtime, tokio would make its channels wait for that runtime after some polls.
        let task: Task = Box::pin(tokio::task::coop::unconstrained(task));
        let task = Some((task, Arc::new(TaskWaker { number, ready }).into()));
        state.tasks.insert(number, Slot { owner, task });
    }

    /// Lets the clock advance, but never go back, and wakes the timers that are due.
    pub(super) fn advance(&self, now: Instant) {
        let mut state = lock(&self.state);
        state.now = state.now.max(now);
        let now = state.now;
        while let Some(first) = state.timers.first_entry().filter(|due| due.key().0 <= now) {
            first.remove().wake();
        }
    }

    pub(super) fn has_ready(&self) -> bool {
        !lock(&self.ready).is_empty()
    }

    /// When a task can run next.
    pub(super) fn due(&self) -> Option<Instant> {
        let state = lock(&self.state);
        if lock(&self.ready).is_empty() {
            state.timers.first_key_value().map(|((at, _), _)| *at)
        } else {
            Some(state.now)
        }
    }

    /// Polls one of the ready tasks. Returns false if no task is ready.
    pub(super) fn run_one(&self) -> bool {
        let mut state = lock(&self.state);
        let mut ready = lock(&self.ready);
        let place = match ready.len() {
            0 => return false,
            1 => 0,
            count => state.random.below(count as u64) as usize,
        };
        let number = ready.iter().nth(place).copied().unwrap_or_default();
        ready.remove(&number);
        let slot = state.tasks.get_mut(&number);
        let taken = slot.and_then(|slot| slot.task.take());
        drop((ready, state));
        let Some((mut task, waker)) = taken else {
            return true;
        };
        let polled = task.as_mut().poll(&mut Context::from_waker(&waker));
        let mut state = lock(&self.state);
        if polled.is_ready() {
            state.tasks.remove(&number);
        } else if let Some(slot) = state.tasks.get_mut(&number) {
            slot.task = Some((task, waker));
            return true;
        }
        drop(state);
        true
    }

    pub(super) fn drop_tasks_of(&self, owner: Owner) {
        let mut state = lock(&self.state);
        let all = mem::take(&mut state.tasks).into_iter();
        let (dropped, kept): (BTreeMap<_, _>, _) = all.partition(|(_, slot)| slot.owner == owner);
        state.tasks = kept;
        drop(state);
        drop(dropped);
    }

    /// Drops all tasks, also those that are spawned later.
    pub(super) fn halt(&self) {
        let mut state = lock(&self.state);
        state.has_halted = true;
        let tasks = mem::take(&mut state.tasks);
        drop(state);
        drop(tasks);
    }

    pub(super) fn timer(self: &Arc<Self>) -> Box<dyn Timer> {
        let mut state = lock(&self.state);
        state.number += 1;
        Box::new(SimulatedTimer {
            processor: Arc::clone(self),
            number: state.number,
            due: None,
        })
    }
}

struct TaskWaker {
    number: u64,
    ready: Arc<Mutex<BTreeSet<u64>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        lock(&self.ready).insert(self.number);
    }
}

struct SimulatedTimer {
    processor: Arc<Processor>,
    number: u64,
    due: Option<Instant>,
}

impl Timer for SimulatedTimer {
    fn set(&mut self, due: Option<Instant>) {
        if let Some(was) = mem::replace(&mut self.due, due).filter(|was| Some(*was) != due) {
            let mut state = lock(&self.processor.state);
            state.timers.remove(&(was, self.number));
        }
    }

    fn is_due(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(due) = self.due else {
            return false;
        };
        let mut state = lock(&self.processor.state);
        if due > state.now {
            state.timers.insert((due, self.number), cx.waker().clone());
        }
        due <= state.now
    }
}

impl Drop for SimulatedTimer {
    fn drop(&mut self) {
        self.set(None);
    }
}
