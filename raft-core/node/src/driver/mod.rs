//! The driver of a member. It moves data between the Raft core, the transport and the
//! [workers](crate::work).
//!
//! It works in turns. Each feeds the core what has arrived ([`inputs`]), drains it ([`outputs`]),
//! and updates the status ([`publish`]). The turns are the same for a [single node](crate::alone)
//! and for a group of a [host](crate::host). A turn never waits for the disk or the state machine:
//! it limits the jobs on their way there, and the rest stays in the core.

mod budget;
mod bundles;
mod callers;
mod changes;
mod commits;
mod common;
mod compaction;
mod copies;
mod due;
mod end;
#[cfg(all(test, not(loom)))]
mod full_disk;
mod health;
mod holds;
mod inputs;
mod jobs;
mod leaving;
mod links;
mod outputs;
mod proposals;
mod publish;
mod reads;
mod recovery;
mod removed;
mod rounds;
mod sizes;
mod slots;
mod snapshots;
mod transfers;
mod uncommitted;
mod upkeep;
mod witness;

use std::sync::Arc;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::recording::RecordedRaft;
use quorate_raft_core::{Entry, Index, Message, Raft};
use quorate_transport::{Received, Refused, Transmit};

use crate::addresses::Clue;
use crate::apply::ApplyJob;
use crate::disk::{DiskReport, Slot};
use crate::health::{Compared, Doubts, Facts, Health, Lag};
use crate::inbox::{Inbox, OwnInbox};
use crate::mailbox::Mailbox;
use crate::snapshots::Folder;
use crate::work::Worker;
use crate::{Counters, NodeOptions, Replicated};
use budget::Loads;
pub(crate) use budget::Usage;
use changes::Changes;
use commits::Commits;
pub(crate) use common::Common;
use end::Stop;
use holds::Holds;
use jobs::{ApplyJobs, DiskJobs};
use proposals::Proposals;
use publish::Publisher;
use reads::Reads;
use rounds::Rounds;
use snapshots::{Snapshots, Step};
use transfers::Transfers;
pub(crate) use upkeep::TEND_EVERY;
use upkeep::Upkeep;
pub(crate) use witness::Standing;

/// Where the messages of a member go.
pub(crate) trait Outlet {
    fn send(&mut self, transmit: Transmit<Message>, now: Instant) -> Result<(), Refused<Message>>;
    /// Informs the address book of the transport.
    fn note(&mut self, peer: NodeId, clue: Clue<'_>, now: Instant);
    fn has_expired_certificate(&self) -> bool;
    fn is_too_old(&self, peer: NodeId) -> bool;
    fn loses_large_packets(&self, peer: NodeId) -> bool;
}

/// An input that the task passes to a turn. Commands and the reports of the other workers are in
/// the member's [`Inbox`].
pub(crate) enum Input {
    Disk(DiskReport),
    Message(Received<Message>),
    /// A hint that this peer has stopped. A host handles those of its groups by itself.
    Stopped(NodeId),
    /// A hint that a message of this peer is arriving slowly. A host handles these by itself too.
    Arriving(NodeId),
    /// The host is drained, or its certificate has expired. So a leader looks for a successor.
    Review,
    /// The core's timeout may be due. A host handles those of its groups by itself.
    Time,
    /// The host has room for the load that this group wants.
    MayLoad,
    /// The host has read the first entries of that load, together with those of other groups.
    Swept(Vec<Entry>),
    /// The log of the host is over its budget.
    Cut,
}

/// The result of a turn.
#[derive(Clone, Copy)]
pub(crate) enum Next {
    Runs {
        /// The member needs a turn at this time even without an input, besides the timeouts of its
        /// core.
        due: Option<Instant>,
        now: Instant,
    },
    /// The member is stopping, and waits for its workers. Its core must get no further messages or
    /// timeouts.
    Stops,
    /// Call [`AnyMember::end`].
    HasStopped,
}

/// A [`MemberState`], whatever its state machine.
pub(crate) trait AnyMember: Send {
    /// Sets the mailbox of the task that runs this member.
    fn attach(&mut self, mailbox: &Arc<Mailbox>, slot: Slot);

    /// Handles `inputs`, the inbox, and all outputs for which there is room.
    fn turn(
        &mut self,
        raft: &mut RecordedRaft,
        outlet: &mut dyn Outlet,
        common: &mut Common,
        inputs: &mut dyn Iterator<Item = Input>,
    ) -> Next;

    /// Lets the next turn begin a shutdown.
    fn shut_down(&self);

    fn has_failed(&self) -> bool;

    /// Whether the member needs a turn now and then: to notice a stall, to act on its health, to
    /// retry a record, or to give a spare file back.
    fn needs_watching(&self) -> bool;

    /// The status after the last turn.
    fn status(&self) -> crate::NodeStatus;

    fn usage(&self) -> Usage;

    /// The first and the last entry of the load that waits for the host.
    fn wanted_entries(&self) -> Option<(Index, Index)>;

    /// The size of the state in the newest snapshot.
    fn state_bytes(&self) -> u64;

    /// Tells the handles that the member has stopped.
    fn end(self: Box<Self>);
}

/// What a member keeps between its turns. Each part belongs to the module of its type.
pub(crate) struct MemberState<S: Replicated> {
    id: NodeId,
    inbox: OwnInbox<S>,
    disk: DiskJobs,
    loads: Loads,
    apply: ApplyJobs<S>,
    standing: Standing,
    proposals: Proposals<S::Response>,
    reads: Reads<S::View>,
    changes: Changes,
    commits: Commits,
    rounds: Rounds,
    holds: Holds,
    snapshots: Snapshots,
    /// Most groups of a host never need these.
    transfers: Option<Box<Transfers>>,
    health: Health,
    lag: Lag,
    counters: Counters,
    publisher: Publisher,
    upkeep: Upkeep,
    stop: Stop,
}

/// The parts of a new [`MemberState`].
pub(crate) struct Parts<S: Replicated> {
    pub(crate) inbox: Arc<Inbox<S>>,
    pub(crate) apply: Worker<ApplyJob<S>>,
    pub(crate) folder: Folder,
    pub(crate) seed: u64,
    /// The last entry in the newest durable snapshot.
    pub(crate) snapshot: Index,
    pub(crate) state_bytes: u64,
    /// The last entry that the state contains.
    pub(crate) applied: Index,
    pub(crate) standing: Standing,
    /// The index at which the state was found to differ.
    pub(crate) mark: Option<Index>,
    pub(crate) tie: Option<Compared>,
    pub(crate) doubts: Doubts,
    pub(crate) is_on_disk: bool,
    /// Whether the members can compare their whole states.
    pub(crate) is_comparable: bool,
    pub(crate) has_repaired: bool,
}

/// A member during one turn.
struct Driver<'a, S: Replicated> {
    member: &'a mut MemberState<S>,
    raft: &'a mut RecordedRaft,
    outlet: &'a mut dyn Outlet,
    common: &'a mut Common,
    /// The start of this turn.
    now: Instant,
}

impl<S: Replicated> MemberState<S> {
    pub(crate) fn new(parts: Parts<S>, raft: &Raft, options: &NodeOptions) -> Box<Self> {
        let now = parts.folder.env().now();
        let facts = Facts {
            raft,
            options,
            applied: parts.applied,
            now,
        };
        let health = Health::new(parts.mark, parts.tie, facts);
        let mut member = Box::new(Self {
            id: raft.config().id,
            inbox: OwnInbox(parts.inbox),
            disk: DiskJobs::new(raft),
            loads: Loads::default(),
            apply: ApplyJobs::new(parts.apply, parts.applied, parts.is_on_disk),
            standing: parts.standing,
            proposals: Proposals::default(),
            reads: Reads::default(),
            changes: Changes::default(),
            commits: Commits::default(),
            rounds: Rounds::default(),
            holds: Holds::default(),
            snapshots: Snapshots::new(parts.folder, parts.snapshot, parts.seed, options)
                .sized(parts.state_bytes),
            transfers: None,
            health: health.with_doubts(parts.doubts, parts.is_comparable, facts),
            lag: Lag::default(),
            counters: Counters::default(),
            publisher: Publisher::new(raft, now),
            upkeep: Upkeep::default(),
            stop: Stop::default(),
        });
        member.snapshots.has_repaired = parts.has_repaired;
        // A client may come before the first turn.
        let published = &member.inbox.0.published;
        published.set_conditions(member.health.conditions(member.id, facts));
        published.update(|status| member.health.describe(status, facts));
        // Before the first local read, which does not pass the driver.
        member.settle_standing(raft, false);
        member
    }
}

impl<S: Replicated> AnyMember for MemberState<S> {
    fn attach(&mut self, mailbox: &Arc<Mailbox>, slot: Slot) {
        self.inbox.0.attach(mailbox, slot);
        self.disk.slot = slot;
    }

    fn turn(
        &mut self,
        raft: &mut RecordedRaft,
        outlet: &mut dyn Outlet,
        common: &mut Common,
        inputs: &mut dyn Iterator<Item = Input>,
    ) -> Next {
        // The time is read after all inputs have arrived. A follower's promise not to vote counts
        // from it.
        let arrived = self.inbox.0.take(self.holds.is_near(), &common.limits);
        let mut driver = Driver {
            now: common.env().now(),
            member: self,
            raft,
            outlet,
            common,
        };
        driver.time_holds(arrived.holds);
        driver.take_inputs(arrived, inputs);
        driver.drain_and_follow_up();
        driver.send_commits_when_due();
        driver.send_heartbeats_when_due();
        let next = if driver.has_to_stop() {
            let slot = driver.member.disk.slot;
            driver.common.space.forget(slot);
            driver.common.space.set_need_of_copy(slot, None);
            driver.continue_stopping()
        } else {
            driver.publish_when_due();
            let due = driver.due();
            let now = driver.now;
            Next::Runs { due, now }
        };
        driver.await_batches();
        next
    }

    fn shut_down(&self) {
        self.inbox.0.shut_down();
    }

    fn has_failed(&self) -> bool {
        self.stop.has_failed()
    }

    fn needs_watching(&self) -> bool {
        let batches = self.apply.batches();
        self.health.needs_turns()
            || self.snapshots.spare.is_some()
            || !self.disk.is_idle()
            || self.disk.has_postponed_record()
            || batches > 0 && batches > self.inbox.0.published.batches()
    }

    fn status(&self) -> crate::NodeStatus {
        self.inbox.0.published.newest()
    }

    fn usage(&self) -> Usage {
        let applying = self.loads.applying.min(self.apply.batches());
        Usage {
            loads: applying + usize::from(self.loads.is_reading),
            wants_load: self.loads.wanted.is_some(),
            is_saving: !self.snapshots.is_idle(),
        }
    }

    fn wanted_entries(&self) -> Option<(Index, Index)> {
        self.loads.wanted_entries()
    }

    fn state_bytes(&self) -> u64 {
        self.snapshots.state_bytes
    }

    fn end(self: Box<Self>) {
        self.announce_end();
    }
}

impl<S: Replicated> Driver<'_, S> {
    /// The next deadline besides those of the core.
    fn due(&self) -> Option<Instant> {
        let member = &self.member;
        let transfers = member.transfers.as_ref();
        let deadlines = [
            member.publisher.due(),
            member.stop.leaving.as_ref().map(|leaving| leaving.until),
            member.changes.handover_until(),
            member.commits.due(),
            member.rounds.due(),
            member.holds.due(),
            transfers.and_then(|transfers| transfers.due(self.now)),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Decides whether the state machine wakes the driver after its next batch. Usually the driver
    /// has nothing to do then, and skipping the wake-up saves one turn in four.
    fn await_batches(&self) {
        let member = &self.member;
        let inbox = &self.member.inbox.0;
        let batches = member.apply.batches();
        if batches == 0 {
            return;
        }
        let is_needed = self.has_to_stop()
            || member.loads.applying > 0
            || member.snapshots.check.is_due()
            || batches >= self.common.limits.max_batches
            || self.is_snapshot_due(self.raft.applied());
        let will_send = member.publisher.due().is_some();
        if inbox.published.await_batches(is_needed, will_send) {
            inbox.wake();
        }
    }
}
