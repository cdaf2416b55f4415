//! [reference]: #what-to-use
//! [providers]: quorate_tcp#the-provider-of-rustls
//! [Other sizes]: #sizes-and-counts
//! [`App`]: App
//! [`Settings`]: Settings
//! [`Member`]: Member
//! [`Client`]: Client
//! [`Admin`]: Admin
//! [`Stored`]: Stored
//! [`quorate-raft-node`]: quorate_raft_node
//!
#![doc = include_str!("../README.md")]
//!
//! # What to use
//!
//! | to | use |
//! |---|---|
//! | start or restart a member, join, or replace one | [`Member::start`] with [`Settings`] |
//! | bootstrap a cluster, once | [`Admin::init`], or `quorate init` |
//! | run a command exactly once | [`Member::write`], or [`Client::write`] in another process |
//! | repeat a command safely after its caller has restarted | [`App::number`] |
//! | read the state | [`Member::read`], or [`Client::read`] in another process |
//! | keep the state in a storage engine | [`Stored`] |
//! | test your `Stored` with one call | [`check_stored`] |
//! | await an async engine, or query without delaying writes | [`Stored`](Stored#async-engines-and-long-queries) |
//! | pass a configuration, a cache or a runtime to the state | [`Handles`] |
//! | share the port, the TLS and the discovery of your program | [`Settings::connections`] |
//! | add a member that serves reads and never votes | [`Settings::read_replica`] |
//! | let keys expire | [`App::query_in`], through [`Member::query`] or [`Client::read`] |
//! | run a task on the leader | [`Member::while_leading`] |
//! | await a change of the leader or the members | [`Roster::wait_for`] |
//! | follow the applied commands | [`Member::changes`], or [`Client::changes`] |
//! | use the time or random numbers in a command | [`App::apply_in`] |
//! | refuse bad input before the log | [`App::check`] |
//! | find members whose states differ | [`Member::verify`] |
//! | back up and restore | [`Member::backup`] and [`Init::from`] |
//! | bootstrap a cluster with existing data | [`Member::found`] |
//! | move a state from memory to disk | [`Member::found_from`] |
//! | change the time of a failover | `raft.election_timeout` in [`Settings::tune`]. With lease reads, also [`Settings::read_leases`] |
//! | start a member for a unit test | [`Member::for_test`] |
//! | change the commands or the state in a rolling upgrade | [`App::VERSION`](App#upgrades) |
//! | test that a new version allows an upgrade and a rollback | [`check_upgrades`] |
//! | remove a member, recover, or stop | the methods of [`Roster`], which every `Member` has. From outside: [`Admin`], or the command `quorate` |
//! | run many groups in one process | [`Groups`] |
//! | test your type while everything fails | `quorate_raft_sim::Trial::app` |
//!
//! # Exactly once
//!
//! Each member and each client has a session, and numbers its writes. The sessions are part of the
//! replicated state, and remember each response until its caller has it. So a call can retry
//! through elections, lost answers and restarts of members. The promise ends with the call: after
//! [`Error::Unknown`] or a crash of the caller, the command runs at most once.
//!
//! # Bundles
//!
//! The commands of one [`write_many`](Member::write_many), and those of concurrent writes, travel
//! in a bundle, which takes one entry of the log. Each command keeps its own result and its own
//! [index](Context::index). An entry is applied whole, so no read or snapshot shows a part of one.
//!
//! So there are two kinds of indexes. [`Context::index`], [`Change::index`], [`Backup::index`] and
//! the [`ReadAt::applied`] of a read count commands. A status, a report and its metrics count
//! entries, and so have lower numbers. Compare only indexes of one kind.
//!
//! Quorate 0.1.4 cannot read bundles, so the leader switches them on by an entry of the log. It
//! waits until every member, learner and initial member has said that it reads them, and while one
//! has a [`Settings::hold_version`] below its [`App::VERSION`]. A silent member counts as old. The
//! leader logs "the switch to bundles waits" with their ids, and later "the switch to bundles is
//! on". Until then, each command takes an entry. From then on, the leader refuses a member of
//! 0.1.4.
//!
//! # Sizes and counts
//!
//! | what | limit | at the limit |
//! |---|---|---|
//! | a command | 1 MiB, or `raft.max_command_bytes` in [`Settings::tune`], which must stay 1 KiB below 16 MiB | [`Error::Refused`] |
//! | a response for a client | 32 MiB | `Refused` for a read, [`Error::ResponseLost`] for a write |
//! | open writes of a member or a client | 4,096 | [`Error::NotDone`] at once |
//! | open writes of all clients at one member | 16,384 | the client retries at the next member |
//! | writes in one bundle | 1,024 or 1 MiB | the rest takes further bundles |
//! | a bundle in one entry | `raft.max_append_bytes`, which is 256 KiB, and the limit of a command | the rest takes further entries |
//! | responses in one answer to a client | 8 MiB, or a single one | the client fetches the rest, of which a member keeps 256 MiB for 10 minutes, or for 30 s if it needs the room |
//! | sessions up to which clients move to the leader | 300 | they keep writing through their member |
//! | open reads of a member | 65,536 | `NotDone` at once |
//! | connections and open calls of clients | [`Settings::max_client_connections`], and see `quorate_tcp::TcpCalls` | the member refuses at once, and the client retries until its timeout |
//! | sessions | 65,536, each for about 10 minutes after its last write | those that have been idle longest end, and their callers open new ones. A write that has lost an answer is `Unknown` |
//! | responses that are kept for retries | 8 MiB for a session, 256 MiB in all. [`Client::close`] frees them | a write that has lost an answer is `Unknown` |
//! | writers with [numbers](App::number) | 16,384 | `Refused` |
//! | subscribers of a member | 1,024, each with 16 MiB of changes | `NotDone`; a full stream ends |
//! | changes that are kept for clients | [`Settings::history_bytes`] | the stream of a client that is further behind ends |
//! | sets of variants and field names that an [old member has accepted](App#upgrades) | 1,024 in each process | the oldest one is forgotten |
//!
//! # Bad machines
//!
//! A leader whose disk or `apply` hangs hands over, and a [`Client`] turns to another member. Calls
//! on the stalled [`Member`] itself time out, so let your readiness probe call
//! [`ready`](Roster::ready). [`NodeStatus::stall`] names the cause.
//!
//! With a state in memory, a leader answers when a majority has fsynced, so the other voters can
//! commit without its own slow disk. It hands over if that disk falls 32 MiB behind, or if its
//! state is on disk. A member with a slow disk logs a warning, and sets `NodeStatus::slow_sync`.
//!
//! A member with a damaged log or snapshot repairs it from its peers when it starts. It logs that,
//! and keeps the old files in `damaged-<number>` in its directory. After the repair, it deletes all
//! such folders but the newest. If a snapshot replaces its state on disk meanwhile, the old state
//! can move to the folder `set-aside`. Delete that folder, unless the cluster was recovered.
//!
//! A state on disk can have commands that all logs have lost. [`recover`](Roster::recover) refuses
//! while such a member runs. Save that state with `quorate backup --allow-stale`, and restore it.
//! To give up those commands, stop the member, and recover without it.
//!
//! A member cannot repair a damaged state on disk, because the error of an engine can also be a bug
//! of the program. Its start fails. Empty its whole directory, and let it replace itself.
//!
//! The only member of a cluster has no peers to repair from, so it refuses to start. To go on with
//! the commands before the damage, call `quorate_raft_log::Log::salvage` on its directory. That
//! does not help if a state on disk has later commands: such a member refuses to start. If the
//! member has `replaces_itself` and lists other initial members, it moves all its files to
//! `damaged-<number>`, and waits. Stop it, and put those files in place of the new ones before you
//! salvage.
//!
//! # Formats
//!
//! A member's directory is that of a node of `quorate-raft-node`. Its entries, snapshots and notes
//! have a format of this crate. A member refuses a newer one by name, and data that this crate did
//! not write. A new cluster or group has format 2, which adds the [time](Context::time) and
//! [migrations](App::upgrade) to format 1. For a cluster in format 1, see
//! [`Member::upgrade_encoding`].
//!
//! Only a cluster or group in format 2 switches [bundles](#bundles) on. Its snapshots and notes
//! then have format 3, which adds the count of the bundled commands. Quorate 0.1.4 refuses them,
//! and so cannot restore a backup of that cluster.
//!
//! The member that creates a cluster has a file `bootstrap` until a second member votes. Its line
//! is `nodes=` and their number. A member or group that has [diverged](Member::verify) has a file
//! `diverged`, whose line is `index=` and an index. The membership in the log records the read
//! replicas.
//!
//! A member or group that knows of a [tie](Member::verify) has a file `tie`. Its line is `states=`,
//! or `digests=` for responses, and the index of the comparison.
//!
//! A member or group has a file `unverified` after an older copy of a disk has returned. Its line
//! has `self` until a comparison shows that the state is right, and `ID:DISK` for each member that
//! this former copy has yet to warn.
//!
//! A member that a [recovery](Roster::recover) has given up has the empty file `superseded`. It
//! does not start until `quorate members undo-recovery DIR` removes the file. A host of groups has
//! a file `superseded-ID` for each such copy. The command refuses to choose among several, so
//! delete the right ones yourself.
//!
//! A node that has asked for the place of a running member has the empty file `duplicate-ID`. It
//! joins only after you have removed that member, or deleted the file. A host of groups with the
//! file starts, but replaces no copy.
//!
//! The directory of [`Groups`] is that of a `Host`, with version 2 of the shared log. It also has a
//! record of each group, in format 1. The file of a backup has format 1.
//!
//! If a [copy](Stored::copy) has subfolders, its backup has format 2, and its record in the log has
//! version 2.
//!
//! # Features
//!
//! `tls`, `tls-aws-lc-rs` and `tls-no-provider` enable certificates, and
//! [choose the provider of rustls](quorate_tcp#the-provider-of-rustls). The default is `tls`.
//!
//! `metrics` reports each member's status through the `metrics` facade, as `quorate-raft-node`
//! describes, also as sums for [`Groups`]. It reports the [certificates](quorate_tcp#metrics) of
//! each member and host. A member outside of [`Groups`] also has these gauges, with the label
//! `node`:
//!
//! | gauge | meaning |
//! |---|---|
//! | `quorate_program_version` | [`App::VERSION`] of this program |
//! | `quorate_cluster_version` | the version that the cluster has reached |
//! | `quorate_sessions` | the sessions of writers that the cluster remembers |
#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests use real files")
)]

// Rustdoc lists the methods of `Member` in the order of their modules, so these two come first.
mod member;

mod start;

mod address;
mod admin;
mod agreement;
mod alone;
mod answer;
mod app;
mod audience;
mod backup;
mod calls;
mod changes;
mod client;
mod codec;
mod conformance;
mod context;
mod control;
mod discovery;
mod entry;
mod erased;
mod error;
mod format;
#[cfg(feature = "metrics")]
mod gauges;
mod groups;
mod handles;
mod history;
mod init;
mod leading;
mod local;
mod notes;
mod packed;
mod raft_thread;
mod recovery;
mod replica;
mod roster;
mod samples;
mod serve;
mod settings;
mod snapshot;
mod standby;
mod survey;
mod tcp;
#[cfg(test)]
mod tests;
mod variables;
mod writer;

use quorate_clocks::internal::lock;

pub use admin::{Admin, GroupReport, HostReport, Report, Seat, Summary};
pub use app::{App, Note, Stored};
pub use backup::Backup;
pub use changes::{Change, Changes};
pub use client::{Client, ClientSettings};
pub use conformance::{check_stored, check_stored_with};
pub use context::Context;
pub use error::Error;
pub use groups::Groups;
pub use handles::Handles;
pub use init::{Init, InitMode, Initialized};
pub use member::Member;
// Types of the node, so that a program need not depend on `quorate-raft-node`.
pub use quorate_raft_node::{
    ClusterId, Config, Fault, Founding, GroupId, Index, Membership, NodeId, NodeOptions,
    NodeStatus, Position, ReadAt, ReadLevel, Recovery, Rejection, Rest, Role, Stall, Status,
    StoreError, Term, Verdict,
};
#[doc(no_inline)]
pub use quorate_raft_node::{Contact, Counters, FlightRecorder, Histogram, Pace, Times};
#[cfg(feature = "tls-no-provider")]
pub use quorate_tcp::TlsOptions;
pub use quorate_tcp::{Connections, Origin};
pub use recovery::RecoveryPlan;
pub use roster::Roster;
pub use samples::check_upgrades;
pub use settings::Settings;

/// What the simulator and the service `quorate` share with this crate.
#[doc(hidden)]
pub mod seam {
    pub use quorate_tcp::{CallError, Origin};

    pub use crate::address::{cluster_number, host_and_port, ipv4_fallback, within_limit};
    pub use crate::admin::{AddressCheck, Download, Expiring, Explained, HealthReport};
    pub use crate::alone::Alone;
    pub use crate::backup::{BackupCheck, continue_after};
    pub use crate::calls::{Answerer, Boxed, Calls, Link};
    pub use crate::client::client;
    pub use crate::entry::SessionLimits;
    pub use crate::groups::simulated::open_groups;
    pub use crate::member::answerer;
    pub use crate::raft_thread::RaftThread;
    pub use crate::roster::{handle, refusal_of, replicas, steps};
    pub use crate::start::{Unstarted, World, bootstrap_in_format_1};

    /// The machine that decides a start, and what its drivers share.
    pub mod start {
        pub use crate::backup::blocking;
        pub use crate::init::initialize;
        pub use crate::roster::Gate;
        pub use crate::start::machine::*;
        pub use crate::start::peers::{FormerMembers, Peers};
        pub use crate::start::{Desk, begin_bootstrap, duplicate, end_bootstrap, superseded};
    }
    pub use crate::variables::{NO_SECRETS, Unsupported, Variables};

    /// The plan of a recovery, and its guards.
    pub mod recovery {
        pub use crate::recovery::{
            Answer, Details, Failed, Listed, PATIENCE, Refusal, Sighting, Survey, check_clock, run,
        };
    }
}
