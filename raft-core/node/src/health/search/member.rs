//! A real core and a real health machine, with a disk and a state machine that the search controls.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::mem;
use std::rc::Rc;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::recording::RecordedRaft;
use quorate_raft_core::{Config, Event, Index, Message, Raft, Recovered, Role, Term};
use quorate_transport::Receipt;

use crate::health::{Action, Doubts, Facts, Health, StallTimeout};
use crate::published::Published;
use crate::{NodeOptions, NodeStatus, Stall};

pub(super) const IDS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];
/// The unit of time, which is also the heartbeat interval and the stall timeout.
pub(super) const TICK: Duration = Duration::from_secs(1);
/// After this many ticks, a state machine that hangs counts as stalled.
pub(super) const APPLY_TICKS: u32 = 5;

/// Messages with their senders and receivers.
pub(super) type Network = VecDeque<(NodeId, NodeId, Message)>;

#[derive(Clone)]
pub(super) struct Member {
    pub(super) raft: RecordedRaft,
    pub(super) health: Health,
    pub(super) truth: Truth,
    options: Rc<NodeOptions>,
    /// What the health machine has last been told.
    role: (Role, Term, Option<NodeId>),
}

/// The real condition of a member. The properties never ask a health machine for it.
#[derive(Clone, Default, Hash)]
pub(super) struct Truth {
    pub(super) is_stopping: bool,
    pub(super) is_down: bool,
    pub(super) hang: Option<Stall>,
    /// The digest of the state, once the members compare them.
    pub(super) digest: Option<u64>,
    /// Whether the file of the mark exists.
    pub(super) is_marked: bool,
    /// Whether the state has entries of another leader of the same term.
    pub(super) is_forked: bool,
    /// The content of their file.
    pub(super) doubts: Doubts,
    wanted_digest: Index,
    /// Since when work has waited for the part that hangs.
    waits_since: Option<Instant>,
    unsynced: Option<Receipt>,
    applied: Index,
}

impl Truth {
    /// The right state is 0.
    pub(super) fn state(&self) -> u64 {
        self.digest.unwrap_or(0) + 10 * u64::from(self.is_forked)
    }

    pub(super) fn is_unfit(&self, now: Instant) -> bool {
        let is_disk = self.hang == Some(Stall::Disk);
        let timeout = if is_disk { TICK } else { TICK * APPLY_TICKS };
        let stalls = self.waits_since.is_some_and(|at| now.since(at) >= timeout);
        self.is_down || self.is_marked || self.doubts.is_own || stalls
    }

    pub(super) fn can_write(&self) -> bool {
        !self.is_down && self.hang != Some(Stall::Disk)
    }

    /// A member whose trouble has not shown yet is neither sound nor unfit.
    pub(super) fn is_sound(&self) -> bool {
        let is_right = self.state() == 0 && !self.doubts.is_own;
        !self.is_down && !self.is_marked && self.hang.is_none() && is_right
    }
}

impl Hash for Member {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&*self.raft, &self.health, &self.truth).hash(state);
    }
}

impl Member {
    pub(super) fn new(id: NodeId, has_delay: bool) -> Self {
        let mut config = Config::new(id, IDS);
        config.heartbeat_interval = TICK;
        config.stall_timeout = TICK;
        config.election_timeout = TICK * 2;
        config.election_delay = TICK * 4 * u32::from(has_delay);
        config.leases = false;
        let mut options = NodeOptions::new(config.clone());
        options.marks_diverged = true;
        let now = Instant::ORIGIN;
        let raft = Raft::new(
            config,
            Recovered::default(),
            quorate_raft_core::Identity::trusting_any_disk(),
            id.0,
            now,
        )
        .unwrap();
        let mut member = Self {
            role: (raft.role(), raft.term(), raft.leader()),
            raft: RecordedRaft::new(raft, 0),
            health: Health::default(),
            truth: Truth::default(),
            options: Rc::new(options),
        };
        member.start_health(now);
        member
    }

    /// The health machine begins with what its files have.
    pub(super) fn start_health(&mut self, now: Instant) {
        let mark = self.truth.is_marked.then_some(Index(1));
        let doubts = self.truth.doubts.clone();
        self.health = self.with_health(now, |_, facts| {
            Health::new(mark, None, facts).with_doubts(doubts, true, facts)
        });
    }

    pub(super) fn id(&self) -> NodeId {
        self.options.raft.id
    }

    pub(super) fn set_compares_responses(&mut self, compares: bool) {
        Rc::make_mut(&mut self.options).compares_responses = compares;
    }

    pub(super) fn has_delay(&self) -> bool {
        !self.options.raft.election_delay.is_zero()
    }

    pub(super) fn status(&mut self, now: Instant) -> NodeStatus {
        let mut status = Published::new(&self.raft, self.truth.applied, Index::ZERO).newest();
        self.with_health(now, |health, facts| health.describe(&mut status, facts));
        status
    }

    pub(super) fn receive(&mut self, from: NodeId, message: Message, now: Instant) {
        if let Message::Digest(note) = message {
            self.with_health(now, |health, facts| {
                health.handle_message(from, note, facts)
            });
        } else {
            self.raft.handle_message(from, message, now);
        }
    }

    /// Does what a driver does after an input.
    pub(super) fn turn(&mut self, network: &mut Network, now: Instant) {
        loop {
            self.run_workers(now);
            let has_handed_over = self.execute_health(network, now);
            while let Some(transmit) = self.raft.poll_transmit() {
                network.push_back((self.id(), transmit.to, transmit.message));
            }
            if !has_handed_over {
                return;
            }
        }
    }

    fn run_workers(&mut self, now: Instant) {
        let hang = self.truth.hang;
        if hang != Some(Stall::Disk) || self.truth.waits_since.is_none() {
            self.health.handle_disk_progress(now);
        }
        if hang != Some(Stall::StateMachine) || self.truth.waits_since.is_none() {
            self.health.handle_apply_progress(now);
        }
        self.health.watch_workers(StallTimeout::new(TICK), now);
        self.write(now);
        let role = (self.raft.role(), self.raft.term(), self.raft.leader());
        if role != self.role {
            let (was, ..) = mem::replace(&mut self.role, role);
            self.with_health(now, |health, facts| health.handle_new_role(was, facts));
        }
        self.apply(now);
        let waits = self.truth.unsynced.is_some() || self.truth.applied < self.raft.applied();
        self.truth.waits_since = waits.then(|| self.truth.waits_since.unwrap_or(now));
    }

    fn write(&mut self, now: Instant) {
        let works = self.truth.hang != Some(Stall::Disk);
        loop {
            while let Some(write) = self.raft.poll_write() {
                self.truth.unsynced = Some(write.receipt);
            }
            let Some(receipt) = self.truth.unsynced.take_if(|_| works) else {
                return;
            };
            self.raft.handle_written(receipt, now);
        }
    }

    fn apply(&mut self, now: Instant) {
        while let Some(event) = self.raft.poll_event() {
            if let Event::MembershipChanged { .. } = event {
                self.with_health(now, Health::handle_core_change);
            }
        }
        let works = self.truth.hang != Some(Stall::StateMachine);
        while works && self.truth.applied < self.raft.applied() {
            self.truth.applied = self.truth.applied.next();
            if self.truth.digest.is_some() || self.truth.applied == self.truth.wanted_digest {
                self.take_digest(now);
            }
        }
    }

    fn take_digest(&mut self, now: Instant) {
        let digest = self.truth.state();
        self.with_health(now, |health, facts| {
            health.handle_own_digest(facts.applied, digest, facts);
        });
    }

    /// Returns whether a hand-over has begun.
    fn execute_health(&mut self, network: &mut Network, now: Instant) -> bool {
        if !self.health.is_due(now) {
            return false;
        }
        let mut has_begun = false;
        for _ in 0..100 {
            match self.with_health(now, Health::poll) {
                None => return has_begun,
                Some(Action::Send(to, note)) => {
                    network.push_back((self.id(), to, Message::Digest(note)));
                }
                Some(Action::SaveMark(mark)) => self.truth.is_marked = mark.is_some(),
                Some(Action::SaveDoubts(doubts)) => {
                    self.truth.doubts = *doubts;
                    self.health.handle_saved_doubts(false, now);
                }
                Some(Action::TakeDigest(index)) => {
                    self.truth.wanted_digest = index;
                    if self.truth.applied == index && self.truth.hang != Some(Stall::StateMachine) {
                        self.take_digest(now);
                    }
                }
                Some(Action::SetHandicaps(handicaps)) => self.raft.set_handicaps(handicaps),
                Some(Action::HandOver(to)) => {
                    has_begun |= self.raft.transfer_leadership(to, now).is_ok();
                }
                Some(_) => {}
            }
        }
        panic!("the actions of {} do not end", self.id());
    }

    pub(super) fn with_health<R>(
        &mut self,
        now: Instant,
        call: impl FnOnce(&mut Health, Facts<'_>) -> R,
    ) -> R {
        let facts = Facts {
            raft: &self.raft,
            options: &self.options,
            applied: self.truth.applied,
            now,
        };
        call(&mut self.health, facts)
    }
}
