//! The node's task. It owns the Raft core and the transport, and moves data between them and the [workers](crate::work).
//!
//! Each turn feeds the core what has arrived ([`inputs`]) and then drains it ([`outputs`]). A single node makes its turns by itself
//! ([`alone`]), and a group gets them from its host ([`hosted`]). The task never waits for the disk or the state machine: it limits the jobs
//! on their way there, and the rest stays in the core.

mod alone;
mod changes;
mod compaction;
mod contacts;
mod copies;
mod digests;
mod due;
mod end;
mod hosted;
mod inputs;
mod jobs;
mod leaving;
mod outputs;
mod proposals;
mod publish;
mod reads;
mod recovery;
mod removed;
mod sizes;
mod snapshots;
mod transfers;
mod uncommitted;
mod witness;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Index, Message, Position, ProposeTicket, ReadTicket, Role, Term};
use quorate_transport::Transport;
use tokio::sync::watch;

use crate::apply::{ApplyJob, Read, Reply};
use crate::disk::DiskJob;
use crate::env::{Env, Limits};
use crate::inbox::Inbox;
use crate::node::End;
use crate::recorder::Core;
use crate::snapshots::{Pace, SaveJob};
use crate::work::Worker;
use crate::{Counters, Fault, NodeOptions, NodeStatus, Replicated, Times};
pub(crate) use changes::{ChangeReply, TransferReply};
use changes::{OpenChange, OpenTransfer};
use contacts::Contacts;
use copies::Copies;
use digests::Digests;
pub(crate) use hosted::{Hosted, Turn};
use jobs::{ApplyJobs, DiskJobs};
use leaving::Leaving;
use reads::WaitingRead;
pub(crate) use recovery::RecoverReply;
use sizes::Sizes;
use snapshots::{Snapshots, Step};
pub(crate) use transfers::Transfers;
use uncommitted::Uncommitted;
pub(crate) use witness::Standing;

pub(crate) struct Parts<S: Replicated, T> {
    pub(crate) raft: Core,
    pub(crate) transport: T,
    pub(crate) env: Arc<dyn Env>,
    pub(crate) options: Arc<NodeOptions>,
    pub(crate) seed: u64,
    /// The last entry in the newest durable snapshot.
    pub(crate) snapshot: Index,
    /// The last entry that the state contains.
    pub(crate) applied: Index,
    pub(crate) standing: Standing,
    pub(crate) inbox: Inbox<S>,
    pub(crate) disk: Worker<DiskJob>,
    pub(crate) apply: Worker<ApplyJob<S>>,
    pub(crate) save: Worker<SaveJob>,
    pub(crate) transfers: Transfers,
    /// Limits how fast snapshots are written.
    pub(crate) pace: Arc<Pace>,
    pub(crate) end: watch::Sender<End>,
}

pub(crate) struct Driver<S: Replicated, T> {
    raft: Core,
    transport: T,
    env: Arc<dyn Env>,
    limits: Limits,
    options: Arc<NodeOptions>,
    /// The start of this turn.
    now: Instant,
    leaving: Option<Leaving>,
    stopping: bool,
    fault: Option<Fault>,

    inbox: Inbox<S>,
    /// The names of the workers that have ended.
    ended: Vec<&'static str>,

    disk: DiskJobs,
    apply: ApplyJobs<S>,
    /// The last entry that the state contains, by its reports.
    applied: Index,
    standing: Standing,
    snapshots: Snapshots,
    transfers: Transfers,
    copies: Copies,
    digests: Digests,
    pace: PaceGuard,
    contacts: Contacts,

    /// Proposals without a result.
    open: BTreeMap<Position, Reply<S::Response>>,
    /// Proposals that the leader has not answered, while this node does not lead.
    asked: BTreeMap<ProposeTicket, Reply<S::Response>>,
    /// Reads that wait for a confirmation.
    reads: BTreeMap<ReadTicket, WaitingRead<S::View>>,
    /// Confirmed reads of entries that are not yet known to be committed here.
    reads_ahead: BTreeMap<(Index, ReadTicket), Read<S::View>>,
    /// Membership changes without a result. There can be several if this node has led before.
    changes: Vec<OpenChange>,
    transfer: Option<OpenTransfer>,
    /// A recovery that waits for the survivors.
    recovery: Option<RecoverReply>,

    /// The last published role, term and leader.
    published_role: (Role, Term, Option<NodeId>),
    counters: Counters,
    times: Times,
    uncommitted: Uncommitted,
    status: watch::Sender<NodeStatus>,
    published_at: Instant,
    publish_at: Option<Instant>,
    /// The time of the last warning about a message that the transport always refuses.
    warned_at: Option<Instant>,
    end: watch::Sender<End>,
}

/// Ends the writing of snapshots when the driver is dropped, also without a shutdown.
struct PaceGuard(Arc<Pace>);

impl Drop for PaceGuard {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl<S, T> Driver<S, T>
where
    S: Replicated,
    T: Transport<Message = Message>,
{
    pub(crate) fn new(parts: Parts<S, T>) -> (Self, watch::Receiver<NodeStatus>) {
        let Parts { raft, env, .. } = parts;
        let (now, limits) = (env.now(), *env.limits());
        let counters = Counters::default();
        let (status, published) = watch::channel(NodeStatus {
            raft: raft.status(),
            applied: parts.applied,
            snapshot: parts.snapshot,
            open_proposals: 0,
            open_reads: 0,
            diverged: Vec::new(),
            state_versions: Vec::new(),
            counters,
            times: Times::default(),
            stopped: false,
            disk: raft.disk_record().map(|own| (own.disk, own.state)),
        });
        let sizes = Sizes::new(parts.options.snapshot_every_bytes, limits.purge_step_bytes);
        let mut driver = Self {
            published_role: (raft.role(), raft.term(), raft.leader()),
            raft,
            transport: parts.transport,
            env,
            limits,
            now,
            leaving: None,
            stopping: false,
            fault: None,
            inbox: parts.inbox,
            ended: Vec::new(),
            disk: DiskJobs::new(parts.disk),
            apply: ApplyJobs::new(parts.apply),
            applied: parts.applied,
            standing: parts.standing,
            snapshots: Snapshots::new(parts.save, parts.snapshot, parts.seed, sizes),
            transfers: parts.transfers,
            copies: Copies::default(),
            digests: Digests::default(),
            pace: PaceGuard(parts.pace),
            contacts: Contacts::default(),
            options: parts.options,
            open: BTreeMap::new(),
            asked: BTreeMap::new(),
            reads: BTreeMap::new(),
            reads_ahead: BTreeMap::new(),
            changes: Vec::new(),
            transfer: None,
            recovery: None,
            counters,
            times: Times::default(),
            uncommitted: Uncommitted::default(),
            status,
            published_at: now,
            publish_at: None,
            warned_at: None,
            end: parts.end,
        };
        driver.settle_standing(false);
        (driver, published)
    }

    const fn has_to_stop(&self) -> bool {
        self.stopping || self.fault.is_some()
    }
}
