//! The queue of commands from the handles, and of reports from the workers, for a member's next
//! turn.

use std::mem;
use std::sync::{Arc, OnceLock};

use smallvec::SmallVec;
use tokio::sync::Semaphore;
use tokio::task::coop::consume_budget;

use crate::command::{Command, Kind, Reply};
use crate::confirmation::{Confirm, Confirmation};
use crate::disk::Slot;
use crate::env::Limits;
use crate::group_commit::{BatchNumber, Batches};
use crate::mailbox::Mailbox;
use crate::published::Published;
use crate::relay::Relay;
use crate::report::{ApplyReport, Report};
use crate::snapshots::{SaveReport, TransferReport};
use crate::sync::{Mutex, MutexGuard, lock};
use crate::work::{Ended, Reported};
use crate::{Applied, Replicated, Stopped};

/// Most turns of a group have at most one command, which needs no allocation.
pub(crate) type Commands<S> = SmallVec<Command<S>, 1>;

type Shared<S> = Arc<Confirmation<<S as Replicated>::View>>;
type Response<R> = (Reply<R>, Applied<R>);

/// Shared by the driver, the handles and the workers of a member.
pub(crate) struct Inbox<S: Replicated> {
    state: Mutex<State<S>>,
    /// Set before the first turn.
    task: OnceLock<(Arc<Mailbox>, Slot)>,
    /// One permit for each command that still fits. The driver returns the permits of a whole turn
    /// at once.
    permits: Semaphore,
    /// The responses of a batch, on their way to the callers.
    pub(crate) responses: Relay<Response<S::Response>>,
    /// The status for the handles. It shares this allocation because each turn needs both, and with
    /// many groups each allocation costs a cache miss.
    pub(crate) published: Published,
}

pub(crate) struct Arrived<S: Replicated> {
    pub(crate) commands: Commands<S>,
    /// Each job of a worker causes a few reports at most, and the jobs are limited.
    pub(crate) reports: Vec<Report<S::View>>,
    pub(crate) wants_shutdown: bool,
    /// The last handle was dropped.
    pub(crate) is_abandoned: bool,
    /// For each [`Kind`], whether further calls are held behind these commands.
    pub(crate) holds: [bool; 2],
}

struct State<S: Replicated> {
    arrived: Arrived<S>,
    /// For each [`Kind`].
    batches: [Batches<Command<S>>; 2],
    /// The one that further reads can join, because the driver has not taken it yet.
    confirmation: Option<Shared<S>>,
    /// The number of commands without a permit.
    posted: usize,
    /// A turn is certain to come, so the task need not be told.
    is_woken: bool,
    takes_commands: bool,
    takes_reports: bool,
}

impl<S: Replicated> State<S> {
    fn release(&mut self, kind: Kind) {
        self.batches[kind as usize].release(&mut self.arrived.commands);
    }

    fn release_all(&mut self) {
        Kind::ALL.into_iter().for_each(|kind| self.release(kind));
    }

    /// Adds a command that no batch holds. It overtakes no proposal, unless it only reads.
    fn add(&mut self, command: Command<S>) {
        if !matches!(command, Command::Read { .. }) {
            self.release(Kind::Proposals);
        }
        self.arrived.commands.push(command);
    }
}

/// A caller that waits for its answer. Dropping it can end the hold of the next batch.
pub(crate) struct Caller<'a, S: Replicated> {
    inbox: &'a Inbox<S>,
    kind: Kind,
    batch: BatchNumber,
}

impl<S: Replicated> Drop for Caller<'_, S> {
    fn drop(&mut self) {
        let mut guard = lock(&self.inbox.state);
        let state = &mut *guard;
        state.batches[self.kind as usize].leave(self.batch, &mut state.arrived.commands);
        self.inbox.wake_for_commands(guard);
    }
}

/// The driver's reference to its inbox. Dropping it tells all callers that the node has stopped.
pub(crate) struct OwnInbox<S: Replicated>(pub(crate) Arc<Inbox<S>>);

impl<S: Replicated> Inbox<S> {
    /// At most `max_queued` commands are in the inbox. Further callers wait.
    pub(crate) fn new(max_queued: usize, published: Published) -> Arc<Self> {
        // Held calls keep their permits, so each kind gets only a part of them.
        let max_held = max_queued.div_ceil(4);
        Arc::new(Self {
            state: Mutex::new(State {
                arrived: Arrived::default(),
                batches: Kind::ALL.map(|_| Batches::new(max_held)),
                confirmation: None,
                posted: 0,
                is_woken: true,
                takes_commands: true,
                takes_reports: true,
            }),
            task: OnceLock::new(),
            permits: Semaphore::new(max_queued),
            responses: Relay::default(),
            published,
        })
    }

    /// Sets the mailbox of the task that runs this member. The task must run the first turn without
    /// being woken.
    pub(crate) fn attach(&self, mailbox: &Arc<Mailbox>, slot: Slot) {
        self.task.get_or_init(|| (Arc::clone(mailbox), slot));
    }

    /// Takes everything that has arrived, except held calls. The next arrival asks for a turn.
    ///
    /// The driver must [`release`](Self::release) each hold that begins here.
    pub(crate) fn take(&self, may_hold: bool, limits: &Limits) -> Arrived<S> {
        let mut state = lock(&self.state);
        state.is_woken = false;
        let mut arrived = mem::take(&mut state.arrived);
        // Invariant: a round of heartbeats confirms only reads that began before the core was
        // asked.
        let has_confirmation = !state.batches[Kind::Reads as usize].is_holding()
            && state.confirmation.take().is_some();
        arrived.holds = (state.batches.each_mut()).map(|batches| batches.depart(may_hold, limits));
        let posted = mem::take(&mut state.posted) + usize::from(has_confirmation);
        drop(state);
        self.permits
            .add_permits(arrived.commands.len().saturating_sub(posted));
        arrived
    }

    /// Ends a hold, if it has not ended yet.
    pub(crate) fn release(&self, kind: Kind) {
        let mut state = lock(&self.state);
        state.release(kind);
        self.wake_for_commands(state);
    }

    /// Refuses further commands, and returns those that wait.
    pub(crate) fn close_commands(&self) -> Commands<S> {
        self.permits.close();
        let mut state = lock(&self.state);
        state.takes_commands = false;
        state.release_all();
        mem::take(&mut state.arrived.commands)
    }

    /// Adds a command, and waits while the inbox is full. Keep the result until the answer has
    /// arrived.
    pub(crate) async fn send(&self, command: Command<S>) -> Result<Option<Caller<'_, S>>, Stopped> {
        let permit = match self.permits.try_acquire() {
            Ok(permit) => Ok(permit),
            // Boxed, so that this rare case does not enlarge the future of every caller.
            Err(_) => Box::pin(self.permits.acquire()).await,
        };
        let pushed = permit.map_err(|_| Stopped).and_then(|permit| {
            permit.forget();
            self.push(command)
        });
        if pushed.is_err() {
            // Yield now and then, or a caller that retries in a loop would block its thread.
            consume_budget().await;
        }
        pushed
    }

    /// Adds a rare command without an answer, even if the inbox is full.
    pub(crate) fn post(&self, command: Command<S>) {
        let mut state = lock(&self.state);
        if state.takes_commands {
            state.add(command);
            state.posted += 1;
            self.wake_with(state);
        }
    }

    fn push(&self, command: Command<S>) -> Result<Option<Caller<'_, S>>, Stopped> {
        let mut guard = lock(&self.state);
        let state = &mut *guard;
        if !state.takes_commands {
            return Err(Stopped);
        }
        let joined = if let Some((kind, bytes)) = command.for_batch(self.published.commands_in) {
            let ready = &mut state.arrived.commands;
            let batch = state.batches[kind as usize].join(Some(command), bytes, ready);
            Some((kind, batch))
        } else {
            state.add(command);
            None
        };
        self.wake_for_commands(guard);
        Ok(joined.map(|(kind, batch)| Caller {
            inbox: self,
            kind,
            batch,
        }))
    }

    /// Lets a linearizable read share the next confirmation.
    pub(crate) fn confirm(&self) -> Result<(Shared<S>, Caller<'_, S>), Stopped> {
        let mut guard = lock(&self.state);
        let state = &mut *guard;
        if !state.takes_commands {
            return Err(Stopped);
        }
        let is_first = state.confirmation.is_none();
        let confirmation = Arc::clone(state.confirmation.get_or_insert_default());
        let command = is_first.then(|| Command::Confirm(Confirm(Arc::clone(&confirmation))));
        let kind = Kind::Reads;
        let batch = state.batches[kind as usize].join(command, 0, &mut state.arrived.commands);
        self.wake_for_commands(guard);
        let inbox = self;
        Ok((confirmation, Caller { inbox, kind, batch }))
    }

    pub(crate) fn send_responses(&self) {
        self.responses
            .drain(|(reply, applied)| reply.send(Ok(applied)));
    }

    /// Asks for a shutdown, even if the inbox is full.
    pub(crate) fn shut_down(&self) {
        let mut state = lock(&self.state);
        state.arrived.wants_shutdown = true;
        state.release_all();
        self.wake_with(state);
    }

    /// Stops the node, because its last handle is dropped.
    pub(crate) fn abandon(&self) {
        let mut state = lock(&self.state);
        state.arrived.is_abandoned = true;
        state.release_all();
        self.wake_with(state);
    }

    /// Asks for a turn.
    pub(crate) fn wake(&self) {
        self.wake_with(lock(&self.state));
    }

    fn wake_for_commands(&self, state: MutexGuard<'_, State<S>>) {
        if !state.arrived.commands.is_empty() {
            self.wake_with(state);
        }
    }

    fn wake_with(&self, mut state: MutexGuard<'_, State<S>>) {
        let was_woken = mem::replace(&mut state.is_woken, true);
        drop(state);
        if !was_woken && let Some((mailbox, slot)) = self.task.get() {
            mailbox.wake(*slot);
        }
    }
}

impl<S: Replicated> Drop for OwnInbox<S> {
    fn drop(&mut self) {
        self.0.permits.close();
        let mut state = lock(&self.0.state);
        state.takes_commands = false;
        state.takes_reports = false;
        // The slot may soon belong to another member.
        state.is_woken = true;
        state.release_all();
        let left = (mem::take(&mut state.arrived), state.confirmation.take());
        drop(state);
        drop(left);
        self.0.published.abandon();
    }
}

impl<S: Replicated> Default for Arrived<S> {
    fn default() -> Self {
        Self {
            commands: SmallVec::new(),
            reports: Vec::new(),
            wants_shutdown: false,
            is_abandoned: false,
            holds: [false; 2],
        }
    }
}

macro_rules! reports {
    ($($variant:ident($report:ty)),*) => {$(
        impl<S: Replicated> Reported<$report> for Inbox<S> {
            fn report(&self, report: $report) {
                let mut state = lock(&self.state);
                if state.takes_reports {
                    state.arrived.reports.push(Report::$variant(report));
                    self.wake_with(state);
                }
            }
        }
    )*};
}

reports!(
    Apply(ApplyReport<S::View>),
    Save(SaveReport),
    Transfer(TransferReport),
    Ended(Ended)
);

#[cfg(all(test, loom))]
mod loom_tests {
    use std::time::Duration;

    use bytes::Bytes;
    use loom::thread::spawn;
    use quorate_clocks::{Instant, NodeId};
    use quorate_raft_core::{Config, Index, Raft, Recovered};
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

    /// An inbox after its first turn.
    fn attached() -> (Arc<Inbox<Empty>>, Arc<Mailbox>) {
        let config = Config::new(NodeId(1), [NodeId(1)]);
        let raft = Raft::new(config, Recovered::default(), None, 0, Instant::ORIGIN).unwrap();
        let inbox = Inbox::new(1, Published::new(&raft, Index::ZERO, Index::ZERO));
        let mailbox = Arc::default();
        inbox.attach(&mailbox, Slot(0));
        inbox.take(false, &Limits::REAL);
        (inbox, mailbox)
    }

    /// Acts as the task: calls `turn` each time the member is woken, until `turn` returns true.
    fn turns(mailbox: &Mailbox, mut turn: impl FnMut() -> bool) {
        poll_until(|cx| {
            let mut is_woken = false;
            mailbox.take(cx, |_, _| is_woken = true);
            is_woken && turn()
        });
    }

    /// Returns the answer, if the command is accepted.
    fn send(inbox: &Inbox<Empty>) -> Result<oneshot::Receiver<bool>, Stopped> {
        let (reply, answer) = oneshot::channel();
        inbox.push(Command::ForgetLeader { reply })?;
        Ok(answer)
    }

    fn is_empty(inbox: &Inbox<Empty>) -> bool {
        let arrived = inbox.take(false, &Limits::REAL);
        arrived.commands.is_empty() && arrived.reports.is_empty() && !arrived.is_abandoned
    }

    #[test]
    fn each_arrival_gets_a_turn_and_is_taken_once() {
        model(|| {
            let (inbox, mailbox) = attached();
            let caller = Arc::clone(&inbox);
            let worker = Arc::clone(&inbox);
            let name = "worker";
            let panic = None;
            let threads = [
                spawn(move || {
                    send(&caller).unwrap();
                    caller.abandon();
                }),
                spawn(move || worker.report(Ended { name, panic })),
            ];
            let mut taken = [0; 3];
            turns(&mailbox, || {
                let arrived = inbox.take(false, &Limits::REAL);
                taken[0] += arrived.commands.len();
                taken[1] += arrived.reports.len();
                taken[2] += usize::from(arrived.is_abandoned);
                !taken.contains(&0)
            });
            for thread in threads {
                thread.join().unwrap();
            }
            assert!(taken == [1; 3] && is_empty(&inbox));
        });
    }

    #[test]
    fn a_driver_that_begins_to_wait_for_a_batch_learns_of_its_end() {
        model(|| {
            let (inbox, mailbox) = attached();
            let worker = Arc::clone(&inbox);
            let applying = spawn(move || {
                if worker.published.note_batch(Index(1), Duration::ZERO) {
                    worker.wake();
                }
            });
            if inbox.published.await_batches(true, false) {
                inbox.wake();
            }
            turns(&mailbox, || inbox.published.take_batches() == (1, Index(1)));
            applying.join().unwrap();
        });
    }

    #[test]
    fn a_read_gets_a_turn_when_the_caller_before_it_has_returned() {
        model(|| {
            let (inbox, mailbox) = attached();
            let limits = Limits {
                many_callers: 1,
                ..Limits::REAL
            };
            let (first, caller) = inbox.confirm().unwrap();
            assert_eq!(inbox.take(true, &limits).holds, [false, true]);
            let other = Arc::clone(&inbox);
            let joining = spawn(move || other.confirm().unwrap().0);
            drop(caller);
            turns(&mailbox, || !inbox.take(true, &limits).commands.is_empty());
            assert!(!Arc::ptr_eq(&first, &joining.join().unwrap()));
        });
    }

    #[test]
    fn a_command_is_refused_or_returned_by_the_close() {
        model(|| {
            let (inbox, _) = attached();
            let driver = Arc::clone(&inbox);
            let closing = spawn(move || driver.close_commands().len());
            let is_accepted = send(&inbox).is_ok();
            assert_eq!(closing.join().unwrap(), usize::from(is_accepted));
            assert!(send(&inbox).is_err() && is_empty(&inbox));
        });
    }

    #[test]
    fn nothing_stays_in_a_dropped_inbox() {
        model(|| {
            let (inbox, _) = attached();
            let own = OwnInbox(Arc::clone(&inbox));
            let dropping = spawn(move || drop(own));
            let answer = send(&inbox);
            let name = "worker";
            let panic = None;
            inbox.report(Ended { name, panic });
            dropping.join().unwrap();
            if let Ok(mut answer) = answer {
                assert_eq!(answer.try_recv(), Err(TryRecvError::Closed));
            }
            assert!(is_empty(&inbox));
        });
    }
}
