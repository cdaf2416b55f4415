//! How other threads reach the task of a node or a host.

use std::task::{Context, Waker};

use crate::disk::{DiskReport, Slot};
use crate::sync::{Mutex, lock};
use crate::work::{Ended, Reported};

/// One for each task, whatever the number of its members.
#[derive(Default)]
pub(crate) struct Mailbox(Mutex<State>);

#[derive(Default)]
struct State {
    /// Members with something in their inbox. A member is added once between two of its turns.
    woken: Vec<Slot>,
    reports: Vec<(Slot, DiskReport)>,
    task: Option<Waker>,
}

impl Mailbox {
    /// Asks for the next turn of a member.
    pub(crate) fn wake(&self, slot: Slot) {
        self.deliver(|state| state.woken.push(slot));
    }

    fn deliver(&self, add: impl FnOnce(&mut State)) {
        let mut state = lock(&self.0);
        add(&mut state);
        let task = state.task.take();
        drop(state);
        if let Some(task) = task {
            task.wake();
        }
    }

    /// Passes on each member that needs a turn, with a report of the disk if that is the reason.
    /// The next arrival wakes `cx`.
    pub(crate) fn take(&self, cx: &Context<'_>, mut take: impl FnMut(Slot, Option<DiskReport>)) {
        let mut state = lock(&self.0);
        match &mut state.task {
            Some(task) => task.clone_from(cx.waker()),
            none => *none = Some(cx.waker().clone()),
        }
        state.woken.drain(..).for_each(|slot| take(slot, None));
        for (slot, report) in state.reports.drain(..) {
            take(slot, Some(report));
        }
    }
}

impl Reported<&mut Vec<(Slot, DiskReport)>> for Mailbox {
    fn report(&self, reports: &mut Vec<(Slot, DiskReport)>) {
        self.deliver(|state| state.reports.append(reports));
    }
}

impl Reported<Ended> for Mailbox {
    /// The worker of the disk reports the panics of each log by itself, and ends only after the
    /// task.
    fn report(&self, _: Ended) {}
}

#[cfg(all(test, loom))]
mod loom_tests {
    use std::sync::Arc;

    use loom::thread::spawn;

    use super::*;
    use crate::sync::{model, poll_until};

    #[test]
    fn each_delivery_wakes_the_task_and_is_taken_once() {
        model(|| {
            let mailbox = Arc::<Mailbox>::default();
            let disk = Arc::clone(&mailbox);
            let caller = Arc::clone(&mailbox);
            let threads = [
                spawn(move || disk.report(&mut vec![(Slot(1), DiskReport::Purged)])),
                spawn(move || caller.wake(Slot(7))),
            ];
            let mut taken = Vec::new();
            poll_until(|cx| {
                mailbox.take(cx, |slot, report| taken.push((slot, report.is_some())));
                taken.len() >= 2
            });
            for thread in threads {
                thread.join().unwrap();
            }
            mailbox.take(&Context::from_waker(Waker::noop()), |_, _| panic!("twice"));
            taken.sort_unstable();
            assert_eq!(taken, [(Slot(1), true), (Slot(7), false)]);
        });
    }
}
