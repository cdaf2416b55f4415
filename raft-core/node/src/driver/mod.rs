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
mod leaving;
mod outputs;
mod proposals;
mod publish;
mod reads;
mod removed;
mod sizes;
mod transfers;
mod uncommitted;
mod witness;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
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
use due::Due;
pub(crate) use hosted::{Hosted, Turn};
use leaving::Leaving;
use reads::WaitingRead;
use sizes::Sizes;
pub(crate) use transfers::Transfers;
use uncommitted::Uncommitted;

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

    disk: DiskSide,
    apply: ApplySide<S>,
    snapshots: Snapshots,
    transfers: Transfers,
    copies: Copies,
    digests: Digests,
    pace: Arc<Pace>,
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

/// The worker with the log, and the number of jobs on their way to it.
struct DiskSide {
    jobs: Worker<DiskJob>,
    writes: usize,
    others: usize,
    /// One of the others is a [`DiskJob::FreeSpace`].
    is_freeing: bool,
    /// Followers for which the newest snapshot is being read.
    snapshots_for: BTreeSet<NodeId>,
}

/// The worker with the state machine, and the number of batches on their way to it.
struct ApplySide<S: Replicated> {
    jobs: Worker<ApplyJob<S>>,
    batches: usize,
    applied: Index,
}

/// The progress of this node's snapshots.
struct Snapshots {
    save: Worker<SaveJob>,
    /// The last entry in the newest snapshot, durable or not.
    newest: Index,
    /// The last entry in the newest durable snapshot.
    durable: Index,
    /// The size of the last state that this node wrote.
    state_bytes: u64,
    /// Whether a snapshot is being taken or saved, or the log purged.
    busy: bool,
    /// When the last snapshot began to be written.
    begun_at: Instant,
    /// Whether the newest snapshot is damaged and must be replaced.
    has_decayed: bool,
    due: Due,
    /// Followers that received a snapshot, and may not have caught up since.
    followers: BTreeSet<NodeId>,
    /// The log is kept from here on only because of these followers.
    kept_until_passed: Option<Index>,
    sizes: Sizes,
    /// The remaining steps in which the log removes old entries.
    purges: VecDeque<Index>,
}

/// States above this size are saved less often.
const LARGE_STATE_BYTES: u64 = 64 << 20;

impl Snapshots {
    /// The bytes that the log must have grown by before another snapshot is worth its cost.
    const fn worth_bytes(&self) -> u64 {
        if self.state_bytes > LARGE_STATE_BYTES {
            self.state_bytes / 4
        } else {
            0
        }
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
        });
        let driver = Self {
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
            disk: DiskSide {
                jobs: parts.disk,
                writes: 0,
                others: 0,
                is_freeing: false,
                snapshots_for: BTreeSet::new(),
            },
            apply: ApplySide {
                jobs: parts.apply,
                batches: 0,
                applied: parts.applied,
            },
            snapshots: Snapshots {
                save: parts.save,
                newest: parts.snapshot,
                durable: parts.snapshot,
                state_bytes: 0,
                busy: false,
                begun_at: now,
                has_decayed: false,
                due: Due::new(parts.seed),
                followers: BTreeSet::new(),
                kept_until_passed: None,
                sizes: Sizes::new(parts.options.snapshot_every_bytes, limits.purge_step_bytes),
                purges: VecDeque::new(),
            },
            transfers: parts.transfers,
            copies: Copies::default(),
            digests: Digests::default(),
            pace: parts.pace,
            contacts: Contacts::default(),
            options: parts.options,
            open: BTreeMap::new(),
            asked: BTreeMap::new(),
            reads: BTreeMap::new(),
            reads_ahead: BTreeMap::new(),
            changes: Vec::new(),
            transfer: None,
            counters,
            times: Times::default(),
            uncommitted: Uncommitted::default(),
            status,
            published_at: now,
            publish_at: None,
            warned_at: None,
            end: parts.end,
        };
        (driver, published)
    }

    const fn has_to_stop(&self) -> bool {
        self.stopping || self.fault.is_some()
    }
}
