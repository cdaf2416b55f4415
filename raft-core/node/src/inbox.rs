//! Everything that arrives for the node's task, except messages.

use std::mem;
use std::sync::Arc;
use std::task::{Context, Waker};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::apply::ApplyReport;
use crate::command::Command;
use crate::disk::DiskReport;
use crate::snapshots::{SaveReport, TransferReport};
use crate::sync::{Mutex, MutexGuard, lock};
use crate::work::Ended;
use crate::{Replicated, Stopped};

/// A command and its permit. A caller that waits for a permit and is never polled cannot keep the node from stopping.
pub(crate) type Queued<S> = (Command<S>, Option<OwnedSemaphorePermit>);

/// Each job of a worker causes a few reports at most, and the jobs are limited.
pub(crate) enum Report<V> {
    Disk(DiskReport),
    Apply(ApplyReport<V>),
    Save(SaveReport),
    Transfer(TransferReport),
    Ended(Ended),
}

/// Where a worker sends its reports. They are dropped if the node's task has ended.
pub(crate) type Reports<R> = Arc<dyn Reported<R>>;

pub(crate) trait Reported<R>: Send + Sync {
    fn report(&self, report: R);
}

/// The receiving end.
pub(crate) struct Inbox<S: Replicated>(Arc<Shared<S>>);

/// The sending end for commands. It does not keep the node alive.
pub(crate) struct Queue<S: Replicated>(Arc<Shared<S>>);

pub(crate) struct Arrived<S: Replicated> {
    pub(crate) commands: Vec<Queued<S>>,
    pub(crate) reports: Vec<Report<S::View>>,
    /// The last handle was dropped.
    pub(crate) is_abandoned: bool,
}

struct Shared<S: Replicated> {
    state: Mutex<State<S>>,
    /// Closed when no more commands are accepted.
    permits: Arc<Semaphore>,
}

struct State<S: Replicated> {
    arrived: Arrived<S>,
    waker: Option<Waker>,
    is_dropped: bool,
}

impl<S: Replicated> Inbox<S> {
    /// At most `max_queued` commands are in the queue. Further callers wait.
    pub(crate) fn new(max_queued: usize) -> Self {
        Self(Arc::new(Shared {
            state: Mutex::new(State {
                arrived: Arrived::default(),
                waker: None,
                is_dropped: false,
            }),
            permits: Arc::new(Semaphore::new(max_queued)),
        }))
    }

    pub(crate) fn queue(&self) -> Queue<S> {
        Queue(Arc::clone(&self.0))
    }

    pub(crate) fn reports<R: Into<Report<S::View>>>(&self) -> Reports<R> {
        Arc::clone(&self.0) as Reports<R>
    }

    /// Takes everything that has arrived. The next arrival wakes `cx`.
    pub(crate) fn take(&self, cx: &Context<'_>) -> Arrived<S> {
        let mut state = lock(&self.0.state);
        match &mut state.waker {
            Some(waker) => waker.clone_from(cx.waker()),
            none => *none = Some(cx.waker().clone()),
        }
        mem::take(&mut state.arrived)
    }

    /// Refuses further commands, and returns those that wait.
    pub(crate) fn close_commands(&self) -> Vec<Queued<S>> {
        self.0.permits.close();
        mem::take(&mut lock(&self.0.state).arrived.commands)
    }
}

impl<S: Replicated> Drop for Inbox<S> {
    /// Dropping a command or a read tells its caller that the node has stopped.
    fn drop(&mut self) {
        self.0.permits.close();
        let mut state = lock(&self.0.state);
        state.is_dropped = true;
        let left = (mem::take(&mut state.arrived), state.waker.take());
        drop(state);
        drop(left);
    }
}

impl<S: Replicated> Queue<S> {
    /// Adds a command, and waits while the queue is full.
    pub(crate) async fn send(self, command: Command<S>) -> Result<(), Stopped> {
        let permit = Arc::clone(&self.0.permits).acquire_owned().await;
        self.push((command, Some(permit.map_err(|_| Stopped)?)))
    }

    /// Adds a shutdown, even if the queue is full.
    pub(crate) fn send_shutdown(&self) {
        // Fails if the node is already stopping.
        let _ = self.push((Command::Shutdown, None));
    }

    /// Stops the node, because its last handle is dropped.
    pub(crate) fn abandon(&self) {
        let mut state = lock(&self.0.state);
        state.arrived.is_abandoned = true;
        wake(state);
    }

    fn push(&self, command: Queued<S>) -> Result<(), Stopped> {
        let mut state = lock(&self.0.state);
        // Under the lock, so that `close_commands` misses no command.
        if self.0.permits.is_closed() {
            return Err(Stopped);
        }
        state.arrived.commands.push(command);
        wake(state);
        Ok(())
    }
}

impl<S: Replicated> Clone for Queue<S> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: Replicated, R: Into<Report<S::View>>> Reported<R> for Shared<S> {
    fn report(&self, report: R) {
        let mut state = lock(&self.state);
        if !state.is_dropped {
            state.arrived.reports.push(report.into());
            wake(state);
        }
    }
}

fn wake<S: Replicated>(mut state: MutexGuard<'_, State<S>>) {
    let waker = state.waker.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

impl<S: Replicated> Arrived<S> {
    pub(crate) const fn is_empty(&self) -> bool {
        self.commands.is_empty() && self.reports.is_empty() && !self.is_abandoned
    }
}

impl<S: Replicated> Default for Arrived<S> {
    fn default() -> Self {
        Self {
            commands: Vec::new(),
            reports: Vec::new(),
            is_abandoned: false,
        }
    }
}

macro_rules! reports {
    ($($variant:ident($report:ty)),*) => {$(
        impl<V> From<$report> for Report<V> {
            fn from(report: $report) -> Self {
                Self::$variant(report)
            }
        }
    )*};
}

reports!(
    Disk(DiskReport),
    Apply(ApplyReport<V>),
    Save(SaveReport),
    Transfer(TransferReport),
    Ended(Ended)
);

/// For tests of workers.
#[cfg(test)]
impl<R: Send> Reported<R> for std::sync::mpsc::Sender<R> {
    fn report(&self, report: R) {
        // Fails if the test has ended.
        let _ = self.send(report);
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use bytes::Bytes;
    use loom::thread::spawn;
    use quorate_raft_core::Index;
    use tokio::sync::oneshot::{self, error::TryRecvError};

    use super::*;
    use crate::sync::{model, poll_until};
    use crate::{RestoreError, StateMachine};

    struct Empty;

    impl StateMachine for Empty {
        type Response = ();

        fn apply(&mut self, _: Index, _: &Bytes) {}

        fn snapshot(&self) -> Bytes {
            Bytes::new()
        }

        fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
            Ok(())
        }
    }

    /// Returns the answer, if the command is accepted.
    fn send(queue: &Queue<Empty>) -> Result<oneshot::Receiver<bool>, Stopped> {
        let (reply, answer) = oneshot::channel();
        queue.push((Command::ForgetLeader { reply }, None))?;
        Ok(answer)
    }

    fn take(inbox: &Inbox<Empty>) -> Arrived<Empty> {
        inbox.take(&Context::from_waker(Waker::noop()))
    }

    #[test]
    fn each_arrival_wakes_the_task_and_is_taken_once() {
        model(|| {
            let inbox = Inbox::<Empty>::new(1);
            let (queue, reports) = (inbox.queue(), inbox.reports());
            let (name, panic) = ("worker", None);
            let threads = [
                spawn(move || {
                    send(&queue).unwrap();
                    queue.abandon();
                }),
                spawn(move || reports.report(Ended { name, panic })),
            ];
            let mut taken = [0; 3];
            poll_until(|cx| {
                let arrived = inbox.take(cx);
                taken[0] += arrived.commands.len();
                taken[1] += arrived.reports.len();
                taken[2] += usize::from(arrived.is_abandoned);
                !taken.contains(&0)
            });
            for thread in threads {
                thread.join().unwrap();
            }
            assert!(taken == [1; 3] && take(&inbox).is_empty());
        });
    }

    // Loom does not see tokio's semaphore. It finds the race below only if the thread that closes the semaphore starts last.
    #[test]
    fn a_command_is_refused_or_returned_by_the_close() {
        model(|| {
            let inbox = Inbox::<Empty>::new(1);
            let queue = inbox.queue();
            let closing = spawn(move || (inbox.close_commands().len(), inbox));
            let is_accepted = send(&queue).is_ok();
            let (returned, inbox) = closing.join().unwrap();
            assert_eq!(returned, usize::from(is_accepted));
            assert!(send(&queue).is_err() && take(&inbox).is_empty());
        });
    }

    #[test]
    fn nothing_stays_in_a_dropped_inbox() {
        model(|| {
            let inbox = Inbox::<Empty>::new(1);
            let (queue, reports) = (inbox.queue(), inbox.reports());
            let dropping = spawn(move || drop(inbox));
            let answer = send(&queue);
            let (name, panic) = ("worker", None);
            reports.report(Ended { name, panic });
            dropping.join().unwrap();
            if let Ok(mut answer) = answer {
                assert_eq!(answer.try_recv(), Err(TryRecvError::Closed));
            }
            assert!(lock(&queue.0.state).arrived.is_empty());
        });
    }
}
