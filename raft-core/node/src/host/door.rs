//! How other threads reach the task of a host.

use std::mem;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use quorate_raft_core::Raft;
use quorate_raft_core::multi::GroupId;

use crate::driver::Hosted;
use crate::sync::{Mutex, lock};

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

#[cfg(all(test, loom))]
mod loom_tests {
    use loom::thread::spawn;

    use super::*;
    use crate::sync::{model, poll_until};

    fn is_empty(door: &Door) -> bool {
        let mut ready = Vec::new();
        let requests = door.take(&mut ready, &Context::from_waker(Waker::noop()));
        requests.is_empty() && ready.is_empty()
    }

    #[test]
    fn each_knock_wakes_the_task_and_is_taken_once() {
        model(|| {
            let door = Arc::<Door>::default();
            let (outside, group) = (Arc::clone(&door), door.waker(GroupId(7)));
            let requesting = spawn(move || outside.request(Request::Shutdown));
            let waking = spawn(move || group.wake());
            let (mut ready, mut requests) = (Vec::new(), 0);
            poll_until(|cx| {
                requests += door.take(&mut ready, cx).len();
                requests > 0 && !ready.is_empty()
            });
            assert!(requesting.join().unwrap());
            waking.join().unwrap();
            assert!(requests == 1 && ready == [GroupId(7)] && is_empty(&door));
        });
    }

    #[test]
    fn nothing_stays_behind_a_closed_door() {
        model(|| {
            let door = Arc::<Door>::default();
            let (outside, group) = (Arc::clone(&door), door.waker(GroupId(7)));
            let knocking = spawn(move || {
                outside.request(Request::Shutdown);
                group.wake();
            });
            door.close();
            assert!(!door.request(Request::Shutdown));
            knocking.join().unwrap();
            assert!(is_empty(&door));
        });
    }
}
