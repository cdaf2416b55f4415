//! What the handles of a member can learn without its task: the status, the last applied entry, and
//! the end.
//!
//! The driver and the state machine's worker update one status in place. A copy is made only for a
//! caller, and a channel exists only while somebody subscribes.

use std::mem;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorate_raft_core::{Index, Raft};
use tokio::sync::{Notify, watch};

use crate::health::{Condition, Conditions};
use crate::sync::{Mutex, lock};
use crate::{Counters, Fault, NodeStatus, Stopped, Times};

pub(crate) struct Published {
    state: Mutex<State>,
    /// The entry in [`State::wanted`] is applied, or the node has ended.
    reached: Notify,
    ended: Notify,
    /// Outside the lock, because each call of a client reads it.
    may_answer: AtomicBool,
    /// Whether calls may [wait for each other](crate::group_commit).
    pub(crate) is_near: AtomicBool,
    /// The index of the last command that the state machine has taken.
    pub(crate) taken: AtomicU64,
    /// See [`Node::max_packed_bytes`](crate::Node::max_packed_bytes).
    pub(crate) max_packed_bytes: usize,
    /// See [`NodeOptions::commands_in`](crate::NodeOptions::commands_in).
    pub(crate) commands_in: fn(&[u8]) -> u64,
}

struct State {
    status: NodeStatus,
    /// Use it only without the lock: a subscriber may borrow the channel's status, and call the
    /// node meanwhile.
    subscribers: Option<watch::Sender<NodeStatus>>,
    /// The last entry that the state contains. Unlike the status, it does not count the empty
    /// snapshots of a witness.
    in_state: Index,
    /// The first entry that a caller waits for.
    wanted: Option<Index>,
    /// Applied batches of which the driver does not know yet.
    batches: usize,
    /// Whether the next batch wakes the driver. Usually the driver can learn of it in any later
    /// turn.
    is_awaited: bool,
    end: Option<Result<(), Box<Fault>>>,
}

impl Published {
    pub(crate) fn new(raft: &Raft, in_state: Index, snapshot: Index) -> Self {
        let config = raft.config();
        let status = NodeStatus {
            raft: raft.status(),
            applied: in_state.max(snapshot),
            snapshot,
            open_proposals: 0,
            open_reads: 0,
            diverged: Vec::new(),
            known_conditions: Vec::new(),
            observed: Default::default(),
            state_versions: Vec::new(),
            counters: Counters::default(),
            times: Times::default(),
            stall: None,
            slow_sync: None,
            has_repaired: false,
            awaits_state_check: false,
            stopped: false,
            state_ahead: raft.state_ahead(),
            log_outline: raft.log_outline(),
            disk: raft.disk_record().map(|own| (own.disk, own.state)),
        };
        Self {
            state: Mutex::new(State {
                status,
                subscribers: None,
                in_state,
                wanted: None,
                batches: 0,
                is_awaited: false,
                end: None,
            }),
            reached: Notify::new(),
            ended: Notify::new(),
            may_answer: AtomicBool::new(true),
            is_near: AtomicBool::new(false),
            taken: AtomicU64::new(0),
            max_packed_bytes: config.max_command_bytes.min(config.max_append_bytes),
            commands_in: |_| 1,
        }
    }
}

// For handles.
impl Published {
    /// With subscribers, this is the status that they have. So no caller sees a status after a
    /// newer one.
    pub(crate) fn status(&self) -> NodeStatus {
        let state = lock(&self.state);
        let Some(subscribers) = state.subscribers.clone() else {
            return state.copy();
        };
        drop(state);
        subscribers.borrow().clone()
    }

    pub(crate) fn may_answer(&self) -> bool {
        self.may_answer.load(Ordering::Acquire)
    }

    pub(crate) fn last_taken(&self) -> Index {
        Index(self.taken.load(Ordering::Relaxed))
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<NodeStatus> {
        let mut state = lock(&self.state);
        if let Some(subscribers) = &state.subscribers {
            return subscribers.subscribe();
        }
        let (subscribers, receiver) = watch::channel(state.copy());
        if state.end.is_none() {
            state.subscribers = Some(subscribers);
            state.is_awaited = true;
        }
        receiver
    }

    pub(crate) async fn wait_applied(&self, index: Index) -> Result<(), Stopped> {
        loop {
            // Created before the check, so that it gets every later notification.
            let reached = self.reached.notified();
            {
                let mut state = lock(&self.state);
                if state.in_state >= index {
                    return Ok(());
                }
                if state.end.is_some() {
                    return Err(Stopped);
                }
                state.wanted = Some(state.wanted.map_or(index, |first| first.min(index)));
            }
            reached.await;
        }
    }

    pub(crate) async fn wait_end(&self) -> Result<(), Fault> {
        loop {
            let ended = self.ended.notified();
            if let Some(end) = lock(&self.state).end.clone() {
                return end.map_err(|fault| *fault);
            }
            ended.await;
        }
    }
}

// For the state machine's worker.
impl Published {
    /// Notes a batch that ends at `last`. Returns whether the driver waits for it.
    pub(crate) fn note_batch(&self, last: Index, took: Duration) -> bool {
        self.note_applied(last, |state| {
            state.status.counters.entries_applied += last.0 - state.status.applied.0;
            state.status.times.apply.record(took, 1);
            state.batches += 1;
            state.is_awaited
        })
    }

    pub(crate) fn note_restored(&self, last: Index) {
        self.note_applied(last, |_| ());
    }

    fn note_applied<T>(&self, last: Index, note: impl FnOnce(&mut State) -> T) -> T {
        let mut state = lock(&self.state);
        let noted = note(&mut state);
        state.status.applied = last;
        state.in_state = last;
        let reached = state.wanted.take_if(|wanted| *wanted <= last);
        drop(state);
        if reached.is_some() {
            self.reached.notify_waiters();
        }
        noted
    }
}

// For the driver.
impl Published {
    /// The number of batches that were applied since the last call, and the last applied entry.
    pub(crate) fn take_batches(&self) -> (usize, Index) {
        let mut state = lock(&self.state);
        (mem::take(&mut state.batches), state.status.applied)
    }

    /// The number of finished batches that the driver has not taken.
    pub(crate) fn batches(&self) -> usize {
        lock(&self.state).batches
    }

    /// Sets whether the next batch wakes the driver. With subscribers it does, unless the driver
    /// `will_send` them a status anyway. Returns true if that batch has been applied already.
    pub(crate) fn await_batches(&self, is_needed: bool, will_send: bool) -> bool {
        let mut state = lock(&self.state);
        state.is_awaited = is_needed || state.subscribers.is_some() && !will_send;
        state.is_awaited && state.batches > 0
    }

    pub(crate) fn set_conditions(&self, own: Conditions) {
        let may_answer = own.against(Condition::may_answer).is_none();
        self.may_answer.store(may_answer, Ordering::Release);
    }

    pub(crate) fn record(&self, record: impl FnOnce(&mut Times)) {
        record(&mut lock(&self.state).status.times);
    }

    /// Changes the status, and returns whether somebody subscribes. Subscribers get it with
    /// [`send`](Self::send).
    pub(crate) fn update(&self, update: impl FnOnce(&mut NodeStatus)) -> bool {
        let mut state = lock(&self.state);
        update(&mut state.status);
        state.subscribers.take_if(|channel| channel.is_closed());
        state.subscribers.is_some()
    }

    /// The status after the last update.
    pub(crate) fn newest(&self) -> NodeStatus {
        lock(&self.state).copy()
    }

    pub(crate) fn send(&self) {
        let state = lock(&self.state);
        let Some(subscribers) = state.subscribers.clone() else {
            return;
        };
        let status = state.copy();
        drop(state);
        subscribers.send_if_modified(|sent| mem::replace(sent, status) != *sent);
    }

    /// Publishes the last status and the result.
    pub(crate) fn end(&self, result: Result<(), Box<Fault>>) {
        self.update(|status| status.stopped = true);
        self.send();
        self.close(result);
    }

    /// Ends all waiting, if the driver is dropped before its [`end`](Self::end).
    pub(crate) fn abandon(&self) {
        self.close(Err(Box::new(Fault::Abandoned)));
    }

    fn close(&self, result: Result<(), Box<Fault>>) {
        let mut state = lock(&self.state);
        state.end.get_or_insert(result);
        let subscribers = state.subscribers.take();
        drop(state);
        drop(subscribers);
        self.reached.notify_waiters();
        self.ended.notify_waiters();
    }
}

impl State {
    /// The driver updates its part at the end of a turn, so the workers' part can be ahead of it.
    fn copy(&self) -> NodeStatus {
        let mut status = self.status.clone();
        status.applied = status.applied.min(status.raft.applied);
        status.counters.log_syncs = status.times.log_sync.count();
        status
    }
}
