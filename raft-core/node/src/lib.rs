//! [`StateMachine`]: StateMachine
//! [reference]: #what-to-use
//!
#![doc = include_str!("../README.md")]
//!
//! # What to use
//!
//! | to | use |
//! |---|---|
//! | start a member, for the first time and again | [`Node::open`] |
//! | run a command, and get its response | [`Node::propose`] on the leader, [`Node::propose_anywhere`] on any member |
//! | run many commands in order, with one call | [`Node::propose_many`] |
//! | read the state, as current as you need it | [`Node::read`] with a [`ReadLevel`]; [`Node::read_inline`] for a quick view |
//! | read your own write on another member | [`Node::wait_applied`] |
//! | find the leader | [`Node::leader`], or the error of a proposal: [`ProposeFailed::leader`] |
//! | add, remove, promote and demote members | [`Node::change_membership`] |
//! | stop a member | [`Node::shutdown`]; a leader first hands over, so that writes go on |
//! | see why there is no leader, or why a commit waits | [`Node::explain`] |
//! | learn that the node has failed | [`Node::failed`] |
//! | monitor counts and durations | [`Node::status`], or the feature [`metrics`](#features) |
//! | carry messages over TCP | `quorate_tcp::TcpTransport` |
//! | take snapshots of gigabytes without a pause | [`StateMachine::freeze`] |
//! | keep the state in redb, SQLite or RocksDB | [`Durable`] |
//! | run thousands of groups in each process | [`Host`] |
//! | keep the log in another storage engine | [`Node::open_with_store`] |
//! | change the code of a state machine in a running cluster | the page [`changing_code`] |
//! | test your state machine while everything fails | `quorate_raft_sim::Trial` |
//!
//! # State
//!
//! | your state | implement |
//! |---|---|
//! | some megabytes in memory | the three required methods of [`StateMachine`] |
//! | gigabytes in memory | also [`freeze`](StateMachine::freeze) and [`restore_from`](StateMachine::restore_from) |
//! | on disk | [`DurableStateMachine`] |
//!
//! A state in memory is restored at each start, from the newest snapshot and the commands after it.
//! A state on disk is opened in place.
//!
//! A member that is too far behind receives the state as files, and continues after a broken
//! connection or a restart of either side. This takes little memory.
//! [`NodeOptions::snapshot_bytes_per_second`] limits the speed, so that the log's syncs stay short.
//!
//! # Proposals
//!
//! [`Node::propose`] returns the response of your state machine, or a [`ProposeFailed`]. Most
//! failures mean that the command did not run and never will. If
//! [`is_retryable`](ProposeFailed::is_retryable) is true, propose it again: to the
//! [leader](ProposeFailed::leader), or to another member if the leader is unknown.
//!
//! After [`Unknown`](ProposeFailed::Unknown), and after a timeout of your own, the command may have
//! run, or may run later. Propose it again only if the state machine recognises duplicates.
//! `quorate-idempotency` does that with a key for each command.
//!
//! A proposal waits until its result is known, which can take until a majority of the members is
//! back. Put a timeout around it.
//!
//! # Members
//!
//! [`Config::new`] lists the initial members (`founders`). Keep that list for every start, even if
//! the members change: use [`Node::change_membership`] for that, and [`Config::joining`] for a
//! member that was added later.
//!
//! The members recognise each other's cluster and disk before they exchange anything else. They end
//! a node with [`Fault::Rejected`] if
//!
//! * it is an initial member, and another one was started with another list: both would elect a
//!   leader;
//! * its directory is new, but the member has run before: it has forgotten its vote and the
//!   commands that it acknowledged;
//! * it was removed, and its leader has confirmed that.
//!
//! A cluster gets a random [id](Status::cluster) before its first election. An address that leads
//! to another cluster harms neither: the nodes ignore each other, and log it. In production, set
//! [`Founding::All`]. [`admission`](quorate_raft_core::admission) has the rules and their limits.
//!
//! To replace member 2, whose disk is lost, by member 4:
//!
//! 1. Start 4 on an empty directory with [`Config::joining`], and add it:
//!    `node.change().learner(NodeId(4)).at(NodeId(4), address)`.
//! 2. When it has caught up, exchange the two: `node.change().voter(NodeId(4)).remove(NodeId(2))`.
//!
//! To use the id 2 again, first remove it, then add it as a learner. If a majority is lost for
//! good, use [`Node::recover`].
//!
//! # Backups
//!
//! Back up the state, not the directory: export it in a [`Node::read`] with
//! [`ReadLevel::Linearizable`]. To restore it, bootstrap a new cluster on empty directories, and
//! propose the data to it. Give the new cluster another id in its transport, so that old members
//! cannot reach it.
//!
//! **Do not use copies of directories as backups.** A copy lacks the newest votes of its member,
//! and commands that the member has acknowledged. The others recognise only some copies, so a
//! member on a copy can make the cluster lose commands.
//!
//! If a tool backs up whole machines, exclude the file `disk`. The others then reject a member that
//! is restored by mistake. A [`Host`], a `SharedLog` and a node on another store, such as redb
//! ([`Node::open_with_store`]), have no such file. Their identity is inside their data, so exclude
//! all of it.
//!
//! # Upgrades
//!
//! Restart one member after another with the new version of your program. Before you change what a
//! command does, read [`changing_code`].
//!
//! Members of this release and of 0.1.4 understand each other, and `quorate-tcp` refuses earlier
//! ones. A new version opens the directories of all older ones. An old one may refuse the directory
//! of a newer one. To roll back then, replace the member.
//!
//! # Failures
//!
//! [`Node::shutdown`] hands over the leadership, answers all callers and unlocks the directory.
//! Dropping the last handle does the same in the background, but hands nothing over. A failing disk
//! or a panic in the state machine is a [`Fault`], which also ends the node. Then open proposals
//! fail with `Unknown`, and you can start the node again from its log.
//!
//! If the transport [reports](Transport::poll_stopped) that the leader's process has stopped, the
//! followers [replace it at once](quorate_raft_core::Raft::handle_stopped), unless it serves lease
//! reads. TCP reports that. A frozen leader or a dead machine takes an election timeout.
//!
//! In a partition, the side without a majority cannot commit proposals. Its linearizable and lease
//! reads fail, and local reads still work, with a bound on their age in [`ReadAt::staleness`].
//!
//! [`Node::open`] [repairs](Log::repair) a damaged log or snapshot from the other members. If no
//! running voter has all lost entries, the cluster waits for one, or for a recovery: learners and
//! witnesses do not help. A state on disk stays in use, and skips the entries that it has.
//!
//! Nothing searches for damage between two starts. A node that reads a damaged entry stops, and
//! repairs its log at the next start. It replaces a damaged snapshot of its own, and keeps the
//! damaged files; a shared log drops them with their segment. If your storage engine reports
//! damage, or a file cannot be read at all, replace the member.
//!
//! A node whose log is deleted stops within two seconds, and an idle host at its next write. A file
//! that is overwritten in place, or a replaced older segment, counts as damage. On a full disk, a
//! node or a host skips snapshots, and records the restarts of members once it has room again. It
//! stops when any other write fails. A start first removes spare files.
//!
//! A leader whose disk or state machine [stalls](NodeStatus::stall) hands over, if another member
//! does better.
//!
//! With a state in memory, a leader answers when a majority has synced, even if its own disk has
//! not. With a state on disk, it waits for its own sync, and hands over if its disk stays far
//! slower than another. Every node reports a [slow disk](NodeStatus::slow_sync).
//!
//! # Threads
//!
//! * A tokio task runs the Raft core and the transport. It never waits for the disk or for your
//!   code.
//! * A disk thread owns the log. It makes all waiting writes durable with one sync.
//! * One thread writes snapshots, and another one transfers them.
//! * An apply thread owns your state. It applies commands, runs the closures of reads, and freezes
//!   and restores the state. If your code is fast and never blocks,
//!   [`NodeOptions::apply_on_runtime`] saves this thread.
//!
//! The groups of a [`Host`] share one task and their threads.
//!
//! All queues between them are bounded. If the state machine is slow, committed entries stay in the
//! log. If too many callers wait, further proposals fail with
//! [`Overloaded`](ProposeFailed::Overloaded).
//!
//! # Features
//!
//! `serde` implements `Serialize` and `Deserialize` for `Index`, `Term`, `Position`, `GroupId` and
//! `NodeId`. It is off by default.
//!
//! `metrics` reports each published [`NodeStatus`] through the facade
//! [`metrics`](https://docs.rs/metrics/0.25), for example to Prometheus. It is off by default. The
//! exporter must use the same version of the facade, such as `metrics-exporter-prometheus` 0.19.
//! All metrics have the label `node` with the id of the node, so nodes with equal ids in one
//! process share them.
//!
//! | kind | metrics |
//! |---|---|
//! | gauges of the log, as indexes | `quorate_last_index`, `quorate_durable_index`, `quorate_commit_index`, `quorate_applied_index`, `quorate_snapshot_index` |
//! | gauges of lag | `quorate_apply_lag_entries`: committed, but not applied. `quorate_peer_lag_entries`, with the label `peer`: not acknowledged to this leader, or 0 on a former leader |
//! | gauges of the leader's [`Verdict`], 0 on other nodes | `quorate_failure_tolerance`, `quorate_needs_attention`, `quorate_voters`, `quorate_unpromoted_learners`. A host reports the worst of the groups that it leads, but the sum of the learners |
//! | gauges for alerts | `quorate_silent_voters`, `quorate_disk_stalled`, `quorate_disk_slow`, `quorate_disk_free_bytes`, `quorate_state_machine_stalled`, `quorate_healing`, `quorate_repaired`, `quorate_diverged_members`, `quorate_other_cluster_nodes`, `quorate_paused` |
//! | other gauges | `quorate_term`, `quorate_is_leader`, `quorate_has_leader`, `quorate_open_proposals`, `quorate_open_reads` |
//! | counters of commands | `quorate_proposals_total`, `quorate_proposals_refused_total`, `quorate_entries_applied_total`, `quorate_reads_confirmed_total`, `quorate_lease_fallbacks_total` |
//! | counters of the disk | `quorate_log_syncs_total`, `quorate_log_entries_total`, `quorate_log_bytes_total`, `quorate_snapshots_saved_total`, `quorate_snapshots_failed_total`, `quorate_snapshots_restored_total` |
//! | counters of digests | `quorate_digests_compared_total`, `quorate_digests_skipped_total` |
//! | counters of Raft | `quorate_elections_started_total`, `quorate_elections_won_total`, `quorate_resends_total`, `quorate_messages_sent_total`, `quorate_messages_refused_total`, `quorate_messages_received_total`, `quorate_raft_dropped_messages_total` |
//! | histograms, in seconds | `quorate_log_sync_duration_seconds`, `quorate_commit_duration_seconds`, `quorate_apply_duration_seconds`, `quorate_freeze_duration_seconds`, `quorate_snapshot_duration_seconds` |
//!
//! The values are those of [`NodeStatus`], [`Counters`] and [`Times`]. As in [`Histogram`],
//! durations are rounded up by at most an eighth.
//!
//! A [`Host`] reports sums over its groups, without the term, the indexes, the lag of peers and the
//! histograms. Its `quorate_has_leader` is 1 if all groups have a leader. It adds the gauges
//! `quorate_groups` and `quorate_groups_without_leader`, and looks at 1,024 groups in a second. It
//! reports the free space once, because its groups share a volume.
#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        clippy::disallowed_types,
        reason = "tests use real files and threads"
    )
)]

#[doc = include_str!("changing_code.md")]
pub mod changing_code {}

mod addresses;
mod alone;
mod any_state;
mod anywhere;
mod apply;
mod assemble;
mod batch;
mod command;
mod confirmation;
mod contacts;
mod disk;
mod driver;
mod durable;
#[doc(hidden)]
pub mod env;
mod error;
mod frozen;
mod group_commit;
#[doc(hidden)]
pub mod health;
mod histogram;
mod host;
mod inbox;
mod leadership;
mod machine;
mod mailbox;
mod many;
mod membership;
#[doc(hidden)]
pub mod metrics;
mod node;
mod options;
mod published;
mod read;
mod recorder;
mod relay;
mod replicated;
mod report;
#[doc(hidden)]
pub mod small;
mod snapshots;
mod staleness;
mod start;
mod status;
mod sync;
mod work;

#[doc(hidden)]
pub use any_state::{AnyState, EitherKind};
pub use batch::Batch;
/// Commands, responses and snapshots are bytes.
pub use bytes::Bytes;
pub use durable::{Durable, DurableStateMachine, Rest};
pub use error::{
    ChangeFailed, Fault, ProposeFailed, ReadFailed, RecoverFailed, RemoveFailed, StartError,
    Stopped, TransferFailed,
};
pub use frozen::Frozen;
#[doc(inline)]
pub use health::Verdict;
pub use histogram::Histogram;
pub use host::{Host, HostOptions};
pub use machine::{RestoreError, StateMachine};
pub use node::{Applied, Node};
pub use options::NodeOptions;
pub use quorate_clocks::NodeId;
/// The id of a group of a [`Host`], and the messages between hosts.
pub use quorate_raft_core::multi::{GroupId, Parcel};
/// Types from the Raft core, so that you need not depend on it.
pub use quorate_raft_core::{
    ChangeError, ClusterId, Config, Conflict, Contact, DiskId, Entry, Explanation, Founding, Index,
    LogRegression, Membership, MembershipChange, MembershipError, Message, Payload, Position,
    QuorumSet, RecoverError, Recovery, Rejection, Role, Status, Term, TransferError, Transition,
};
#[doc(hidden)]
pub use quorate_raft_core::{DiskState, Leadership, PeerState};
/// For [`Node::start`] on a log with your own settings, and for [`Node::open_with_store`].
pub use quorate_raft_log::{
    ClaimError, GroupInUse, Log, LogOptions, LogStore, MemoryLog, OpenError, Opened, Repair,
    StoreError,
};
/// [`Memory`] connects members in one process.
pub use quorate_transport::{Memory, Transport};
#[doc(hidden)]
pub use read::Thread;
pub use read::{ReadAt, ReadLevel};
pub use recorder::FlightRecorder;
pub use replicated::Replicated;
pub use snapshots::Pace;
#[doc(hidden)]
pub use snapshots::{
    discard_prepared, found_log, is_prepared, prepare_log, restore_snapshot, tree,
};
pub use status::{Counters, NodeStatus, Stall, Times};
