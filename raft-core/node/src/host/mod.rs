//! Many Raft groups in one process.
//!
//! One task has the cores of all groups in a [`MultiRaft`], and lends each to its driver when there
//! is work ([`task`]). The drivers are those of single nodes, with a shared log, shared threads and
//! a shared transport ([`switch`]).

mod budget;
#[cfg(all(test, not(loom)))]
mod crashes;
mod folders;
#[cfg(feature = "metrics")]
mod gauges;
mod options;
mod replay;
#[cfg(all(test, not(loom)))]
mod restarts;
mod spread;
mod switch;
mod task;
mod tombstones;

use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::multi::{GroupId, MultiConfig, MultiRaft, Parcel};
use quorate_raft_core::wire::entries_len;
use quorate_raft_core::{Entries, Index, Membership, Position, Snapshot};
use quorate_raft_log::{GroupLog, LogStore, SharedLog, StoreError};
use quorate_transport::Transport;
use tokio::sync::mpsc::{UnboundedSender, WeakUnboundedSender, unbounded_channel};
use tokio::sync::{oneshot, watch};

use crate::assemble::{Origin, assemble};
use crate::driver::Common;
use crate::env::{Env, System};
use crate::options::room_for_log;
use crate::snapshots::{SaveJob, first_after, save_first};
use crate::start::{may_repair, warn_of_repair};
use crate::work::{Pools, Threads};
use crate::{Fault, Node, NodeOptions, NodeStatus, RemoveFailed, Replicated, StartError};
use folders::Folders;
pub use options::HostOptions;
use switch::{GROUP_BYTES, Switch};
use task::{Request, Start, Task};

/// Threads that write the snapshots of all groups, and as many that transfer them.
const SNAPSHOT_THREADS: usize = 4;

/// Maximum number of bytes that the heartbeat of one group adds to a message.
const BEAT_BYTES: usize = 64;

#[doc = include_str!("host.md")]
#[derive(Clone)]
pub struct Host(Arc<Shared>);

struct Shared {
    id: NodeId,
    /// `None` after a shutdown. Groups start under the read lock, and are removed under the write
    /// lock.
    open: RwLock<Option<Open>>,
    /// For callers that must not wait for the lock.
    requests: WeakUnboundedSender<Request>,
    /// Closed when the task has ended.
    ended: watch::Receiver<()>,
}

struct Open {
    options: Arc<NodeOptions>,
    log: SharedLog,
    folders: Folders,
    pools: Arc<Pools>,
    /// The longest message of a group that the transport accepts.
    carried_bytes: usize,
    /// Whether this start has moved a damaged log aside.
    has_set_aside: bool,
    /// The bytes of entries that groups may still keep from their start. The others load theirs.
    tail_bytes: AtomicUsize,
    /// Once this is dropped, the task ends with its last group.
    requests: UnboundedSender<Request>,
}

impl Host {
    /// Opens the host in `directory`, and creates the directory if it does not exist. No group runs
    /// until you call [`group`](Self::group).
    ///
    /// `options` are the [`NodeId`] of this host, or [`HostOptions`]. Call it inside a tokio
    /// runtime with time enabled.
    pub fn open<T>(
        directory: &Path,
        options: impl Into<HostOptions>,
        transport: T,
    ) -> Result<Self, StartError>
    where
        T: Transport<Message = Parcel> + Send + 'static,
    {
        Self::open_in(System::current()?, directory, options.into(), transport)
    }

    /// Like [`open`](Self::open), in another world.
    #[doc(hidden)]
    pub fn open_in<T>(
        env: Arc<dyn Env>,
        directory: &Path,
        mut options: HostOptions,
        mut transport: T,
    ) -> Result<Self, StartError>
    where
        T: Transport<Message = Parcel> + Send + 'static,
    {
        let carried_bytes = transport.max_message_bytes().saturating_sub(GROUP_BYTES);
        options.check(carried_bytes)?;
        let groups = options.groups.clone();
        let id = groups.raft.id;
        let mut config = MultiConfig::new(groups.raft.clone());
        // Idle groups still share one heartbeat. Sleeping ones would save only a few bytes more.
        config.hibernate_after = None;
        config.max_unknown = 0;
        config.max_groups = u32::MAX;
        config.max_beats = config.max_beats.min(carried_bytes / BEAT_BYTES);
        let cores = MultiRaft::new(config, groups.seed ^ env.files().random(), env.now())?;
        let open = || {
            let log = SharedLog::open_in(Arc::clone(env.files()), directory, options.log.clone())?;
            let folders = Folders::open(Arc::clone(&env), directory, &log);
            Ok((log, folders.map_err(StartError::Store)?))
        };
        let mut has_set_aside = false;
        let (log, folders) = match open() {
            Err(error) if is_damage(&error) && options.sets_damage_aside && may_repair(&groups) => {
                let kept_in = quorate_raft_log::set_aside(Arc::clone(env.files()), directory)?;
                tracing::warn!(
                    id = id.0,
                    %error,
                    kept_in = %kept_in.display(),
                    "the log was damaged, so the host starts empty. Check the disk"
                );
                has_set_aside = true;
                open()?
            }
            opened => opened?,
        };
        options.fit_log(room_for_log(&**env.files(), directory));
        let threads = Threads {
            has_disk: true,
            apply: options.apply_threads,
            snapshot: SNAPSHOT_THREADS,
        };
        let pools = Pools::start(&groups, &env, &threads)?;
        transport.accept_strangers();
        let groups = Arc::new(groups);
        let (requests, requested) = unbounded_channel();
        let (running, ended) = watch::channel(());
        let switch = Switch::new(transport, cores.config().groups.election_timeout);
        let common = Common::new(Arc::clone(&pools), Arc::clone(&groups), true);
        let task = Task::new(cores, switch, common, requested, &options, &log, directory);
        env.spawn(Box::pin(async move {
            task.run().await;
            drop(running);
        }));
        let weak = requests.downgrade();
        let open = RwLock::new(Some(Open {
            options: groups,
            log,
            folders,
            pools,
            carried_bytes,
            has_set_aside,
            tail_bytes: AtomicUsize::new(options.memory_bytes() / 4),
            requests,
        }));
        Ok(Self(Arc::new(Shared {
            id,
            open,
            requests: weak,
            ended,
        })))
    }

    /// The id of this host. It is also that of its member in each group.
    pub fn id(&self) -> NodeId {
        self.0.id
    }

    /// Starts this host's member of a group, like [`Node::open`]: for the first time, or with what
    /// the directory has of it.
    ///
    /// `founders` are all initial members of the group. Name none for a member that joins a running
    /// group. Later starts can name the same initial members, or none.
    ///
    /// `state` is the state before the first command. **It is not replicated**, so it must be the
    /// same on every member and at every start: usually it is empty. To begin with data, for
    /// example when you split a group, use [`found`](Self::found).
    ///
    /// A new member is durable after the next [`sync`](Self::sync), or before it votes. Until then,
    /// a crash can take it out of [`groups`](Self::groups).
    ///
    /// After [`remove`](Self::remove), bootstrapping the group here again fails
    /// with [`StartError::Removed`]: the group may live on other hosts.
    ///
    /// The call restores the state from the group's snapshot. The later commands are applied once
    /// the group has a leader: see [Restarts](Self#restarts). The member runs until you shut it
    /// down or drop its last handle.
    pub fn group<S: Replicated>(
        &self,
        group: GroupId,
        founders: impl IntoIterator<Item = NodeId>,
        state: S,
    ) -> Result<Node<S>, StartError> {
        let founders = Membership::of_voters(founders)?;
        self.with_open(|open| open.start(open.log.group(group)?, founders, state))?
    }

    /// Bootstraps a group with this host as its only member, and with `first` as its state. Then
    /// add the other members: each receives `first` as a snapshot, at any size. `state` is an empty
    /// state, as in [`group`](Self::group), which also starts the member from then on.
    ///
    /// For a [`Durable`](crate::Durable), `first` is a state that you have opened in a directory of
    /// your own. It gets one batch without commands, and is
    /// [copied](crate::DurableStateMachine::copy). Delete that directory afterwards.
    ///
    /// The call blocks until the group is durable. After a crash, the group is there completely or
    /// not at all. If this host has bootstrapped the group before, the call starts that member and
    /// drops `first`. Bootstrap each id on one host only.
    pub fn found<S: Replicated>(
        &self,
        group: GroupId,
        first: S::View,
        state: S,
    ) -> Result<Node<S>, StartError> {
        self.found_with(group, first, state, Bytes::new())
    }

    /// Like [`found`](Self::found), and saves the group's [`metadata`](Self::metadata) in the same
    /// step.
    #[doc(hidden)]
    pub fn found_with<S: Replicated>(
        &self,
        group: GroupId,
        first: S::View,
        state: S,
        metadata: Bytes,
    ) -> Result<Node<S>, StartError> {
        self.found_after(group, Index::ZERO, first, state, metadata)
    }

    /// Like [`found_with`](Self::found_with), with a log that begins after `last`. A durable state
    /// must have applied that entry.
    #[doc(hidden)]
    pub fn found_after<S: Replicated>(
        &self,
        group: GroupId,
        last: Index,
        first: S::View,
        state: S,
        metadata: Bytes,
    ) -> Result<Node<S>, StartError> {
        let founders = Membership::of_voters([self.id()])?;
        self.with_open(|open| {
            let mut log = open.log.group(group)?;
            let is_new = log.identity().map_err(StartError::Store)?.is_empty();
            // With a tombstone, the start fails.
            if is_new && !open.folders.has_tombstone(group) {
                let first = open.save_first::<S>(group, founders.clone(), last, first)?;
                log.found(self.id(), first, metadata);
            }
            // The start turns the snapshot into the directory of a state, which must not outlive
            // its record in a crash.
            open.log.sync().map_err(StartError::Store)?;
            open.start(log, founders, state)
        })?
    }

    /// Blocks until all groups that were started are durable: after a crash,
    /// [`groups`](Self::groups) lists them. It takes one sync for any number of groups. Call it
    /// before you tell another host that a member has started here.
    pub fn sync(&self) -> Result<(), StoreError> {
        self.with_open(|open| open.log.sync())?
    }

    /// Like [`sync`](Self::sync), but a failure also stops all groups. Succeeds after a shutdown.
    #[doc(hidden)]
    pub fn check_log(&self) -> Result<(), Fault> {
        let synced = self.with_open(|open| open.log.sync()).unwrap_or(Ok(()));
        let synced = synced.map_err(Fault::of_log("sync"));
        synced.inspect_err(|fault| self.request(Request::Fail(fault.clone())))
    }

    /// Passes the current status of each running group to `take`. No idle group wakes.
    #[doc(hidden)]
    pub async fn each_status(&self, mut take: impl FnMut(GroupId, NodeStatus)) {
        for part in 0.. {
            let (reply, answer) = oneshot::channel();
            self.request(Request::Statuses { part, reply });
            let Ok(Some(statuses)) = answer.await else {
                return;
            };
            statuses.into_iter().for_each(|(id, it)| take(id, it));
        }
    }

    /// Sets whether this host leads only the groups in which no other voter can.
    #[doc(hidden)]
    pub fn set_drained(&self, is_drained: bool) {
        self.request(Request::Drain(is_drained));
    }

    /// Does nothing after a shutdown.
    fn request(&self, request: Request) {
        if let Some(requests) = self.0.requests.upgrade() {
            let _ = requests.send(request);
        }
    }

    /// A few bytes that the program keeps with this host's member of a group. Empty if there are
    /// none.
    #[doc(hidden)]
    pub fn metadata(&self, group: GroupId) -> Result<Bytes, StartError> {
        self.with_open(|open| open.log.metadata(group))
    }

    /// Replaces the [`metadata`](Self::metadata), durably after the next [`sync`](Self::sync). A
    /// new group is then in [`groups`](Self::groups), as a member that joins.
    #[doc(hidden)]
    pub fn set_metadata(&self, group: GroupId, metadata: Bytes) -> Result<(), StartError> {
        self.with_open(|open| open.log.set_metadata(group, metadata))
    }

    /// Whether a member of the group was ever [removed](Self::remove) here.
    #[doc(hidden)]
    pub fn has_removed(&self, group: GroupId) -> Result<bool, StartError> {
        self.with_open(|open| open.folders.has_tombstone(group))
    }

    fn with_open<T>(&self, work: impl FnOnce(&Open) -> T) -> Result<T, StartError> {
        let open = self.0.open.read().unwrap_or_else(PoisonError::into_inner);
        open.as_ref().map(work).ok_or(StartError::HostStopped)
    }

    /// The groups that run here or have data in the directory, sorted by id. After a restart, call
    /// [`group`](Self::group) for each.
    pub fn groups(&self) -> Vec<GroupId> {
        self.with_open(|open| open.log.groups()).unwrap_or_default()
    }

    /// Deletes this host's member of a group: its log, its snapshots and its state on disk.
    /// Succeeds for an unknown group, too.
    ///
    /// First remove the member from its group with [`Node::change_membership`], unless you delete
    /// the group on all hosts. Then [shut it down](Node::shutdown). The call blocks until the files
    /// are gone. After a crash, the member is there completely or not at all.
    ///
    /// The host remembers the id for good, in 12 bytes. To return, the member must be added to the
    /// group again, and started without initial members.
    pub fn remove(&self, group: GroupId) -> Result<(), RemoveFailed> {
        self.delete(group, true)
    }

    /// Like [`remove`](Self::remove), but the host does not remember the id of a member that has
    /// never been admitted to its group. Such a member has no votes to forget.
    #[doc(hidden)]
    pub fn remove_unused(&self, group: GroupId) -> Result<(), RemoveFailed> {
        self.delete(group, false)
    }

    fn delete(&self, group: GroupId, remembers_unused: bool) -> Result<(), RemoveFailed> {
        let mut open = self.0.open.write().unwrap_or_else(PoisonError::into_inner);
        let open = open.as_mut().ok_or(RemoveFailed::HostStopped)?;
        let has_run = has_run(open.log.group(group)?, remembers_unused);
        let removed = has_run.and_then(|has_run| open.folders.remove(group, has_run, &open.log));
        removed.map_err(|error| RemoveFailed::Disk { group, error })
    }

    /// [Shuts down](Node::shutdown) all groups at the same time, closes the transport and unlocks
    /// the directory.
    ///
    /// The leaders hand over first, which takes at most an election timeout for all of them.
    /// [`Node::failed`] tells whether a group had a fault.
    pub async fn shutdown(&self) {
        let open = self
            .0
            .open
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        if let Some(open) = open {
            // Fails if the runtime has dropped the task.
            let _ = open.requests.send(Request::Shutdown);
        }
        // The task never sends, so this ends with an error.
        let _ = self.0.ended.clone().changed().await;
    }
}

impl Open {
    fn save_first<S: Replicated>(
        &self,
        group: GroupId,
        membership: Membership,
        last: Index,
        mut first: S::View,
    ) -> Result<Snapshot, StartError> {
        let folder = self.folders.of(group).map_err(StartError::Store)?;
        let saved = S::initial_snapshot(&mut first, &folder).and_then(|(position, what)| {
            let job = SaveJob {
                position: position.max(first_after(last)),
                membership,
                what,
            };
            Ok(save_first(&folder, &self.pools.pace.share(), job)?)
        });
        saved.map_err(|error| {
            folder.remove_snapshots();
            StartError::FirstState { group, error }
        })
    }

    fn start<S: Replicated>(
        &self,
        log: GroupLog,
        founders: Membership,
        mut state: S,
    ) -> Result<Node<S>, StartError> {
        let group = log.id();
        let mut log: Box<dyn LogStore> = Box::new(log);
        let mut folder = self.folders.of(group).map_err(StartError::Store)?;
        // A crash just after the tombstone leaves the member complete. It may start, so also check
        // that its log is empty.
        if !founders.members().is_empty()
            && self.folders.has_tombstone(group)
            && log.identity().map_err(StartError::Store)?.is_empty()
        {
            let id = self.options.raft.id;
            let directory = log.location();
            return Err(StartError::Removed { id, directory });
        }
        let mut opened = log.recover().map_err(StartError::Store)?;
        if may_repair(&self.options)
            && let Some(damage) = folder.find_damage(opened.snapshot.as_ref(), &mut state)
        {
            drop(log);
            let old = &opened.recovered;
            let last = Position {
                index: old.last,
                ..*old.runs.last().unwrap_or(&old.start)
            };
            let repair = self
                .log
                .give_up_snapshot(group, last, folder.path(), damage);
            warn_of_repair(
                self.options.raft.id,
                repair.map_err(StartError::Store)?.as_ref(),
            );
            log = Box::new(self.log.group(group)?);
            opened = log.recover().map_err(StartError::Store)?;
        }
        let take = |left: usize| left.checked_sub(entries_len(&opened.recovered.tail));
        if (self.tail_bytes.try_update(Relaxed, Relaxed, take)).is_err() {
            opened.recovered.tail = Entries::new();
        }
        let unread = Index(opened.recovered.last.0 - opened.recovered.tail.len() as u64);
        let mut config = self.options.raft.clone();
        config.founders = founders;
        let origin = Origin {
            options: &self.options,
            config,
            opened,
            log,
            folder,
            max_message_bytes: self.carried_bytes,
            has_repaired: self.has_set_aside,
        };
        let parts = assemble(origin, &self.pools, state)?;
        let start = Request::Start(Box::new(Start {
            group,
            raft: parts.raft,
            member: parts.member,
            log: parts.log,
            unread,
        }));
        let sent = self.requests.send(start);
        sent.map_err(|_| StartError::HostStopped)?;
        Ok(Node::new(parts.handle))
    }
}

/// Whether a member has started. One that is not admitted counts only if it `counts_unused`.
fn has_run(mut log: GroupLog, counts_unused: bool) -> Result<bool, StoreError> {
    if log.identity()?.is_empty() {
        return Ok(false);
    }
    let log: &mut dyn LogStore = &mut log;
    Ok(counts_unused || log.was_admitted()?)
}

fn is_damage(error: &StartError) -> bool {
    match error {
        StartError::Log(error) => error.is_damage(),
        StartError::Store(error) => error.io_kind() == Some(std::io::ErrorKind::InvalidData),
        _ => false,
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Host")
            .field("id", &self.0.id)
            .finish_non_exhaustive()
    }
}
