//! Outputs of the Raft core: writes, messages and events.

use std::mem;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::wire::ENTRY_HEADER_BYTES;
use quorate_raft_core::{Entries, Event, Fate, LogRegression, Membership, Message, Position, Save};
use quorate_transport::{Lane, Refused, Transmit};

use super::Driver;
use super::snapshots::Snapshots;
use crate::addresses::{Clue, Source};
use crate::apply::ApplyJob;
use crate::batch::command;
use crate::disk::{DiskJob, Load};
use crate::durable::is_ahead_of;
use crate::health::Health;
use crate::{Fault, ProposeFailed, Replicated};

/// The shortest time between two warnings about messages that the transport always refuses.
const WARN_EVERY: Duration = Duration::from_secs(10);
/// With this many peers that the transport does not know, the warning comes at once.
const MAX_UNKNOWN_PEERS: usize = 64;

impl<S: Replicated> Driver<'_, S> {
    /// Takes all outputs for which there is room. Repeats, because each kind can cause others.
    pub(super) fn drain(&mut self) {
        while self.drain_writes() | self.drain_transmits() | self.drain_all_events() {}
    }

    /// Like [`drain`](Self::drain), and calls `follow_up` after the inputs and after any events.
    /// That cannot wait for the next turn, because an idle group gets none.
    pub(super) fn drain_and_follow_up(&mut self) {
        let mut is_due = true;
        while !self.has_to_stop() {
            let moved = self.drain_writes() | self.drain_transmits();
            is_due |= self.drain_all_events();
            if mem::take(&mut is_due) {
                self.follow_up();
            } else if !moved {
                return;
            }
        }
    }

    /// Handles the events of the core and of the transfers.
    fn drain_all_events(&mut self) -> bool {
        self.drain_events() | self.drain_transfers()
    }

    fn drain_writes(&mut self) -> bool {
        let mut moved = false;
        // The core combines the remaining entries into larger writes.
        while self.member.disk.writes() < self.common.limits.max_writes
            && let Some(write) = self.raft.poll_write()
        {
            if let Save::Log(persist) = &write.what {
                if let Some(snapshot) = &persist.snapshot {
                    self.member.snapshots.newest =
                        self.member.snapshots.newest.max(snapshot.position.index);
                }
            } else {
                self.note_record();
            }
            self.ask_disk(DiskJob::Write(write));
            moved = true;
        }
        moved
    }

    fn drain_transmits(&mut self) -> bool {
        let mut moved = false;
        while let Some(transmit) = self.raft.poll_transmit() {
            moved = true;
            if transmit.message.name() == "heartbeat" {
                self.send_heartbeat(transmit);
            } else {
                self.send_or_hold(transmit);
            }
        }
        moved
    }

    #[inline]
    pub(super) fn send_now(&mut self, transmit: Transmit<Message>) {
        match self.outlet.send(transmit, self.now) {
            Ok(()) => self.member.counters.messages_sent += 1,
            Err(refused) => self.take_refusal(refused),
        }
    }

    /// Tells the core to stop streaming to a peer. Raft resends lost messages.
    fn take_refusal(&mut self, refused: Refused<Message>) {
        self.member.counters.messages_refused += 1;
        match &refused {
            Refused::Unreachable(transmit) => {
                self.raft.handle_unreachable(transmit.to, self.now);
                self.peer_is_unreachable(transmit.to);
                if self.outlet.is_too_old(transmit.to) {
                    self.raft.handle_too_old(transmit.to, self.now);
                }
            }
            // An append is lost, so the follower would refuse the following ones.
            Refused::Full(transmit) if transmit.lane == Lane::Log => {
                self.raft.handle_full(transmit.to, self.now)
            }
            Refused::Full(_) | Refused::Unsupported(_) => {}
            Refused::UnknownPeer(transmit) if self.may_learn_address(transmit.to) => {
                tracing::debug!(
                    id = self.member.id.0,
                    peer = transmit.to.0,
                    "no address yet"
                );
            }
            _ => {
                let quiet_until = self.common.warned_at.map(|at| at + WARN_EVERY);
                if quiet_until.is_none_or(|until| self.now >= until) {
                    self.common.warned_at = Some(self.now);
                    let id = self.member.id.0;
                    tracing::warn!(id, %refused, "the transport will never accept this message");
                }
            }
        }
        self.refuse_unsent(refused.into_transmit());
    }

    /// Whether the transport has lacked this peer only briefly. During a join, the first message to
    /// a peer can precede its address.
    fn may_learn_address(&mut self, peer: NodeId) -> bool {
        let now = self.now;
        let patience = self.raft.config().election_timeout.saturating_mul(2);
        let memory = WARN_EVERY.max(patience.saturating_mul(4));
        let unknown = &mut self.common.unknown_since;
        unknown.retain(|_, since| now.since(*since) < memory);
        unknown.len() < MAX_UNKNOWN_PEERS
            && now.since(*unknown.get_or_insert_with(peer, || now)) < patience
    }

    pub(super) fn drain_events(&mut self) -> bool {
        let mut moved = false;
        while let Some(event) = self.next_event() {
            moved = true;
            self.take_event(event);
        }
        moved
    }

    /// If the queue of the state machine is full, committed entries stay in the core, and only
    /// other events are returned.
    fn next_event(&mut self) -> Option<Event> {
        if self.member.apply.batches() >= self.common.limits.max_batches {
            return self.raft.poll_notice();
        }
        let event = self.raft.poll_event();
        // After a crash, a state on disk must not be ahead of the log. A state in memory starts
        // from its snapshot, whose record waits for the entries.
        if event.is_some()
            || self.member.apply.is_on_disk
            || self.raft.commit() <= self.raft.durable()
        {
            return event;
        }
        self.raft.poll_unsynced()
    }

    fn take_event(&mut self, event: Event) {
        match event {
            Event::Committed { entries } => self.apply_entries(entries),
            Event::Restore { snapshot } => {
                self.settle_covered_changes(&snapshot);
                // A state that is ahead of the snapshot stays, and skips the entries that it has.
                let ahead = self.raft.state_ahead();
                let ahead = ahead.filter(|applied| is_ahead_of(*applied, snapshot.position));
                self.raft.set_state_ahead(ahead);
                self.restore(snapshot);
            }
            Event::Load {
                from,
                to,
                max_bytes,
            } => self.want_load(Load::Entries {
                from,
                to,
                max_bytes,
            }),
            Event::SnapshotWanted { to } => self.ask_snapshot_for(to),
            Event::ProposalLost { position, fate } => {
                if let Some(reply) = self.member.proposals.placed.remove(position) {
                    reply.send(Err(match fate {
                        Fate::Replaced => ProposeFailed::Lost,
                        Fate::Unknown | Fate::InSnapshot => ProposeFailed::Unknown,
                    }));
                } else {
                    self.change_lost(position, fate);
                }
            }
            Event::ProposalPlaced { ticket, position } => self.proposal_placed(ticket, position),
            Event::ProposalRefused { ticket } => self.proposal_refused(ticket),
            Event::ProposalUnanswered { ticket } => self.proposal_unanswered(ticket),
            Event::MembershipChanged { index, membership } => {
                let id = self.member.id.0;
                tracing::info!(id, index = index.0, %membership, "the members changed");
                self.connect_members(&membership);
                self.tell_health(Health::handle_core_change);
                self.publish();
            }
            Event::LogRegressed { held, last } => {
                self.tell_health(Health::handle_core_change);
                let halts = self.raft.config().log_regression == LogRegression::Halt;
                let id = self.member.id.0;
                tracing::error!(
                    id,
                    "this disk lost acknowledged entries: the log ends at {last}, but entry \
                     {held} was acknowledged. {}",
                    if halts {
                        "The node stops"
                    } else {
                        "The leader will resend them; check the disk"
                    }
                );
                if halts {
                    self.fail(Fault::LogRegressed { held, last });
                }
            }
            Event::LogsDiverged {
                leader,
                committed,
                theirs,
            } => {
                let id = self.member.id.0;
                tracing::error!(
                    id,
                    %leader,
                    %committed,
                    %theirs,
                    "the leader contradicts a committed entry: there are two clusters, or a member \
                     has run on an older copy of its disk"
                );
                self.fail(Fault::LogsDiverged {
                    leader,
                    committed,
                    theirs,
                });
            }
            Event::PeerAddress { peer, address } => self.offer(peer, Source::Hearsay, &address),
            Event::Conflict(conflict) => {
                let id = self.member.id.0;
                tracing::error!(id, "{conflict}");
                if conflict.peer() == self.member.id {
                    self.tell_health(Health::handle_core_change);
                    self.publish();
                }
            }
            Event::Rejected(cause) => self.fail(Fault::Rejected(cause)),
            Event::Recovering(recovery) => self.recovery_began(*recovery),
            Event::NotRecovered(error) => self.recovery_refused(error),
            Event::TransferFailed { to, cause } => self.handover_failed(to, cause),
            Event::ReadReady { ticket, index } => self.read_ready(ticket, index),
            Event::ReadLost { ticket, .. } => self.read_lost(ticket),
            // Changes of the role are published after each input, when the cause is known.
            _ => {}
        }
    }

    fn apply_entries(&mut self, mut entries: Entries) {
        debug_assert!(
            !self.member.apply.is_on_disk || self.raft.applied() <= self.raft.durable(),
            "a state on disk gets only durable entries"
        );
        self.settle_changes(&entries);
        let member = &mut *self.member;
        let Snapshots { sizes, bundles, .. } = &mut member.snapshots;
        let options = &self.common.options;
        for entry in &entries {
            let index = entry.position.index;
            sizes.note(index, (ENTRY_HEADER_BYTES + entry.payload.len()) as u64);
            if let Some(extra @ 1..) = command(entry.payload).map(|it| options.extra_commands(it)) {
                bundles.note(index, extra, sizes.start(), options);
            }
        }
        if let Some(ahead) = self.raft.state_ahead() {
            let is_other =
                |it: Position| it.term > ahead.term || it.index == ahead.index && it != ahead;
            let (old, new): (Vec<_>, Vec<_>) = entries
                .iter()
                .partition(|it| it.position.index <= ahead.index);
            if old.last().is_some_and(|entry| is_other(entry.position)) {
                let why = format!(
                    "it has entries up to {ahead}, which a recovery has dropped. Replace this \
                     member"
                );
                return self.fail(Fault::of_state("apply commands")(why.into()));
            }
            entries = new.into_iter().map(|entry| entry.to_owned()).collect();
            if entries.is_empty() || member.stop.has_failed() {
                return;
            }
            self.raft.set_state_ahead(None);
        }
        let callers = member.proposals.placed.take_for(&entries);
        if member.state_gets(self.raft, &entries) {
            member.apply.ask(ApplyJob::Apply(entries, callers));
        }
    }

    pub(super) fn connect_members(&mut self, membership: &Membership) {
        for id in membership.members() {
            self.common.links.add(*id);
        }
        for (id, contact) in membership.contacts() {
            self.offer(*id, Source::Hearsay, &contact.address);
        }
    }

    pub(super) fn offer(&mut self, peer: NodeId, source: Source, address: &str) {
        if peer != self.member.id {
            self.outlet
                .note(peer, Clue::Address(source, address), self.now);
        }
    }

    pub(super) fn ask_snapshot_for(&mut self, to: NodeId) {
        if self.withholds_snapshot_from(to) {
            return;
        }
        self.member.snapshots.followers.insert(to);
        // The core repeats its request during a long transfer. Ignore the repetitions.
        if (self.member.transfers.as_ref()).is_some_and(|transfers| transfers.serves(to)) {
            return;
        }
        // A durable state has no snapshot to send. A damaged snapshot is only replaced after the
        // next commit, which may need this follower. So both send a copy of the state.
        if self.member.apply.is_on_disk || self.member.snapshots.is_damaged {
            self.copy_for(to);
        } else if self.member.snapshots.loading_for.insert(to) {
            self.ask_disk(DiskJob::Load(Load::Snapshot { to }));
        }
    }
}
