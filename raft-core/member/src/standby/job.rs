//! A future that both its owner and the standby can poll.
//!
//! Invariant: each wake-up is followed by a poll, or by the end of the work. So the job must see
//! each wake-up. tokio keeps those of `yield_now` and of a spent budget on its worker, where a
//! blocking task can hold them back. That is why the work has no budget, and must yield by waking
//! itself.

use std::mem;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use tokio::task::coop::unconstrained;

use super::{Mutex, Standby, Task, lock};

pub(super) struct Job {
    pub(super) standby: Arc<Standby>,
    /// Locked during a poll. `None` after the end, or after a panic.
    work: Mutex<Option<Task>>,
    state: Mutex<State>,
    wake_owner: fn(&Standby, Waker),
}

#[derive(Default)]
struct State {
    owner: Owner,
    /// Whether the work was woken after the start of its last poll.
    is_woken: bool,
    /// Counts polls and wake-ups.
    events: u64,
}

#[derive(Default)]
enum Owner {
    /// It should poll, and has not done so yet.
    #[default]
    Woken,
    Polling,
    Waiting(Waker),
}

/// Why an owner need not wait for a wake-up.
#[derive(Eq, PartialEq)]
pub(super) enum Step {
    Ended,
    /// The owner should let other tasks run, and then poll again.
    Yielded,
}

impl Job {
    /// The owner must call [`take_work`](Self::take_work) in the end, because the work holds wakers
    /// that keep the job alive.
    pub(super) fn new(
        standby: &Arc<Standby>,
        work: Task,
        wake_owner: fn(&Standby, Waker),
    ) -> Arc<Self> {
        Arc::new(Self {
            standby: Arc::clone(standby),
            work: Mutex::new(Some(work)),
            state: Mutex::default(),
            wake_owner,
        })
    }

    pub(super) fn poll_as_owner(self: &Arc<Self>, cx: &Context<'_>) -> Poll<Step> {
        self.set_owner(Owner::Polling);
        let Some(events) = self.poll() else {
            return Poll::Ready(Step::Ended);
        };
        let mut state = lock(&self.state);
        // The work was woken meanwhile, or the standby has polled it, and may have ended it.
        if state.events != events {
            state.owner = Owner::Woken;
            return Poll::Ready(Step::Yielded);
        }
        state.owner = Owner::Waiting(cx.waker().clone());
        Poll::Pending
    }

    /// The standby calls this some time after `watch`. It polls unless a later event has happened.
    pub(super) fn check(self: &Arc<Self>, events: u64) {
        if lock(&self.state).events == events {
            self.poll_on_standby();
        }
    }

    /// Ends the job, and returns its work if that is unfinished.
    pub(super) fn take_work(&self) -> Option<Task> {
        self.set_owner(Owner::Woken);
        lock(&self.work).take()
    }

    /// Returns the earlier value, so that its waker is used and dropped without the lock.
    fn set_owner(&self, owner: Owner) -> Owner {
        mem::replace(&mut lock(&self.state).owner, owner)
    }

    fn poll_on_standby(self: &Arc<Self>) {
        let job = Arc::clone(self);
        self.standby.run(Box::pin(async move {
            let _report = ReportEnd(&job);
            job.poll();
        }));
    }

    /// Returns the number of this event, or `None` if the work has ended.
    fn poll(self: &Arc<Self>) -> Option<u64> {
        let mut place = lock(&self.work);
        let mut work = place.take()?;
        let events = {
            let mut state = lock(&self.state);
            state.is_woken = false;
            state.events += 1;
            state.events
        };
        let waker = Waker::from(Arc::clone(self));
        let polled = pin!(unconstrained(&mut work)).poll(&mut Context::from_waker(&waker));
        if polled.is_ready() {
            return None;
        }
        *place = Some(work);
        Some(events)
    }
}

impl Wake for Job {
    fn wake(self: Arc<Self>) {
        let mut state = lock(&self.state);
        if mem::replace(&mut state.is_woken, true) {
            return;
        }
        state.events += 1;
        let events = state.events;
        let owner = mem::take(&mut state.owner);
        drop(state);
        match owner {
            Owner::Polling => self.standby.watch(&self, events),
            Owner::Waiting(owner) => {
                self.standby.watch(&self, events);
                (self.wake_owner)(&self.standby, owner);
            }
            // The owner has ignored its last wake-up, so it gets no further time.
            Owner::Woken => self.poll_on_standby(),
        }
    }
}

/// Wakes the owner if a poll by the standby has ended the work, also by a panic.
struct ReportEnd<'a>(&'a Job);

impl Drop for ReportEnd<'_> {
    fn drop(&mut self) {
        let has_ended = lock(&self.0.work).is_none();
        if has_ended && let Owner::Waiting(owner) = self.0.set_owner(Owner::Woken) {
            owner.wake();
        }
    }
}
