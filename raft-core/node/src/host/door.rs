//! How other threads reach the task of a host.

use std::mem;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};

use quorate_raft_core::Raft;
use quorate_raft_core::multi::GroupId;

use crate::driver::Hosted;
use crate::work::lock;

pub(super) enum Request {
    Start {
        group: GroupId,
        raft: Box<Raft>,
        driver: Box<dyn Hosted>,
    },
    Shutdown,
    /// A group has finished stopping.
    GroupEnded,
    /// No group can start any more.
    EndWithLastGroup,
}

#[derive(Default)]
pub(super) struct Door(Mutex<State>);

#[derive(Default)]
struct State {
    requests: Vec<Request>,
    /// Groups with a command or a report. A group is added once between two of its turns.
    woken: Vec<GroupId>,
    task: Option<Waker>,
    is_closed: bool,
}

impl Door {
    /// Returns false if the task has ended.
    pub(super) fn request(&self, request: Request) -> bool {
        self.knock(|state| state.requests.push(request))
    }

    /// A waker that gets a group its next turn.
    pub(super) fn waker(self: &Arc<Self>, group: GroupId) -> Waker {
        let door = Arc::clone(self);
        Arc::new(GroupWaker { door, group }).into()
    }

    fn knock(&self, add: impl FnOnce(&mut State)) -> bool {
        let mut state = lock(&self.0);
        if state.is_closed {
            return false;
        }
        add(&mut state);
        let task = state.task.take();
        drop(state);
        if let Some(task) = task {
            task.wake();
        }
        true
    }

    /// Moves the woken groups to `ready`, and returns the requests. The next of either wakes `cx`.
    pub(super) fn take(&self, ready: &mut Vec<GroupId>, cx: &Context<'_>) -> Vec<Request> {
        let mut state = lock(&self.0);
        state.task = Some(cx.waker().clone());
        ready.append(&mut state.woken);
        mem::take(&mut state.requests)
    }

    pub(super) fn close(&self) {
        let closed = State {
            is_closed: true,
            ..State::default()
        };
        // Drop the drivers without the lock, because they wake their groups.
        let left = mem::replace(&mut *lock(&self.0), closed);
        drop(left);
    }
}

struct GroupWaker {
    door: Arc<Door>,
    group: GroupId,
}

impl Wake for GroupWaker {
    fn wake(self: Arc<Self>) {
        self.door.knock(|state| state.woken.push(self.group));
    }
}
