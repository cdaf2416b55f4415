//! A replicated key-value and lock service, built from the crates of Quorate, and the `quorate`
//! command that runs and tests it.
//!
//! A request that gets no answer may not have arrived, may have run, or may run later. So a client
//! cannot tell whether a retry is safe, or whether it still holds its lock. This service shows how
//! to solve that: writes with idempotency keys run once, writes with fencing tokens fail after
//! another client got the lock, and each read says how stale it may be.
//!
//! ```toml
//! [dependencies] # Rust 1.100 or newer
//! quorate = { git = "file:///path/to/quorate" }
//! tempfile = "3"
//! tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
//! ```
//!
//! This program runs a cluster of one node. A program that only sends requests needs just the
//! crate `quorate-client`.
//!
//! ```rust
//! use quorate::client::{Client, Level, Route, WriteOptions};
//! use quorate::serve::{ServeOptions, Server};
//! use std::time::Duration;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let data = tempfile::tempdir()?;
//!     let server = Server::start(ServeOptions::new(1, data.path())).await?;
//!     server.node().leader().await?;
//!
//!     let mut client = Client::new([server.http_address().to_string()], Duration::from_secs(5));
//!     let write = WriteOptions::default().idempotency_key("order-17"); // safe to retry
//!     assert!(client.put("colour", "blue", &write).await.ok().is_some());
//!     let read = client.get("colour", Level::Linearizable, Route::Leader).await;
//!     assert_eq!(read.ok().and_then(|read| read.found).unwrap().value, "blue");
//!     server.shutdown().await?;
//!     Ok(())
//! }
//! ```
//!
//! | to | use |
//! |---|---|
//! | run a node | `quorate serve`, or [`Server`](serve::Server) in your own program |
//! | add, replace and remove nodes | `quorate serve --join` and `quorate members`, see [`members`] |
//! | save the data of a running cluster, and begin a new one with it | `quorate backup` and `quorate restore`, see [`backup`] |
//! | send requests from a terminal or a script | `quorate kv`, `quorate lease` and `quorate status`, see [`commands`] |
//! | send requests from Rust | [`Client`](client::Client) |
//! | send requests from other languages | the HTTP [`api`] |
//! | attack a cluster, and check what its clients saw | `quorate demo`, see [`demo`] |
//! | check a recorded history of any store, or the isolation of its transactions | `quorate check`, see [`check`] |
//! | run simulated clusters with random faults | `quorate sim`, see [`sim`] |
//! | simulate this service with its files, and cut the power inside any file operation | `quorate sim --real`, see [`sim`] |
//! | repeat the last steps of a node that failed | `quorate replay`, see [`replay`] |
//! | replicate a state machine of your own | the crate `quorate-raft` |
//!
//! `docs/command.md` introduces the command, and `--help` lists its exit codes. Programs use only
//! [`api`], [`client`] and [`serve`]. The other modules are pages about the command.
//!
//! # Limits
//!
//! - The state is kept in memory. [`service`] lists its limits.
//! - There are bearer tokens for data, for administration and for metrics, but no users.
//! - It runs on Unix systems only, and its build needs a C compiler.
// why: this package is a driver. It opens sockets and files, reads the clock and starts processes.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

pub mod cli;
pub mod commands;
pub mod serve;
pub mod service;

mod interrupts;
mod numbers;
mod sync;
mod terminal;
mod tools;

#[doc(inline)]
pub use quorate_client::{self as client, api};
pub use tools::{check, demo, replay, sim};

/// For the binary and the tests. It can change in any version.
#[doc(hidden)]
pub mod seam {
    pub use crate::cli::Cli;
    pub use crate::cli::run::main;
    pub use crate::service::command::{Command, Operation};
    pub use crate::service::limits::Limits;
    pub use crate::service::state::RETENTION;
}

/// `quorate backup` and `quorate restore`: saves the keys and counters of a running cluster, and
/// begins a new cluster with them.
///
/// `docs/recovery.md` has the usual steps. This page has the rare cases.
///
/// # Replacing a file
///
/// A backup replaces an older file, also behind a link, only when it is complete and checked. The
/// command refuses to replace a file that it cannot read, or that is neither empty nor the
/// beginning of a backup of the same kind. If the cluster is at an earlier revision than the old
/// file, that file is kept as `FILE.revision-N`, or with `--raft` as `FILE.index-N`. With `--raft`,
/// repeat the backup if the sending member fails.
///
/// A stale backup records its age, and `quorate restore` repeats it. It never replaces a file with
/// a later revision of the same cluster.
///
/// # Restoring with `quorate init`
///
/// `init --from` refuses an incomplete or changed file, and restores nothing if a seed still has a
/// cluster. If a volume is lost before two nodes vote, begin again. A running client stays with the
/// cluster that it knows, and needs a restart.
///
/// # After a restore
///
/// | | in the new cluster |
/// |---|---|
/// | keys, counters and limits | as in the backup, with their revisions |
/// | revisions of new writes | larger than all earlier ones, so `If-Match` never confuses a lost write with a new one |
/// | leases | nobody holds one |
/// | fencing tokens | larger than all earlier ones, which are refused |
/// | session tokens | keep working |
/// | idempotency keys of writes | as in the backup, with their answers and remaining lifetimes |
/// | idempotency keys of requests for leases, and of writes that a fence refused | forgotten, so a retry runs again |
/// | watchers | get 410, and list the keys again |
///
/// # Backups without idempotency keys
///
/// 0.1.4 cannot restore idempotency keys. So a node sends them only if every other member has told
/// it a newer version. It asks at their HTTP addresses every 10 s, and before each backup. A member
/// that does not answer within 1 s counts with its last answer. It counts as 0.1.4 if it has not
/// answered since the node's start. `quorate backup` says if the keys are missing. After a restore
/// of such a backup, the retry of an earlier write runs again.
///
/// # The wall clock
///
/// After a restore, revisions and fencing tokens continue at the wall clock in microseconds. With a
/// correct clock, they exceed those of the old cluster, and of every earlier restore of any backup.
///
/// The fencing tokens of a new cluster start at the wall clock, too. Its first leader writes that
/// floor to the log.
///
/// A restore fails if the clock is behind the numbers in the backup. Correct the clock. If the
/// numbers are ahead because an earlier clock was wrong, add `--after N`, with a number above all
/// that the old cluster has given out, also after the backup. While `N` is ahead of the clock, each
/// later restore needs a larger one, also from an older backup. `N` is at most 9 × 10¹⁵, so that
/// the numbers stay below 2⁵³.
///
/// # Restoring into a directory
///
/// `quorate restore` writes the directory of a cluster with one node, while that node is stopped.
/// Restore the file once, and start the other nodes with empty directories. All need `--join`. None
/// may have `--peer`, `--founder` or their variables: nodes with such a list bootstrap an **empty**
/// cluster.
///
/// - The file may be a pipe, or `-` for standard input. An incomplete, damaged or compressed file
///   is refused, as is one with changed line endings.
/// - The directory may exist, and may be a link or a mount point. It must not have the `identity`
///   or the `log` of a node. If root restores, the files get the owner of the directory.
/// - After an interrupted restore, no node starts on the directory. Run the command again.
/// - Without `--cluster`, the command adds a random suffix to the old name. All nodes need the new
///   name.
/// - With `--accept-data-loss`, the source is the damaged directory of a node. No revision or
///   fencing token repeats. The source stays unchanged, and the command needs room for a copy of
///   its log.
pub mod backup {}

/// `quorate members`: lists and changes the members of a running cluster.
///
/// `docs/operations.md` and `docs/recovery.md` have the usual steps. This page has the rare cases.
///
/// A node votes as soon as it has joined and caught up, so `replace` accepts a voter as the new
/// node. It refuses an initial member, and does not remove one of three working voters.
///
/// `--raft` operates a program on `quorate-raft`. A host of `Groups` also needs `--group`. The
/// `--listen` port of the service refuses it, because its commands go through `--http` and its
/// tokens.
///
/// # Initial members
///
/// After `quorate init`, writes begin when the second node votes.
///
/// Without `QUORATE_INIT=manual`, the initial members must run the same version. They bootstrap
/// when all of them run and are empty, and `QUORATE_FOUND=never` only joins. With `auto`, an empty
/// majority is enough, which risks a split brain. The absent member then cannot vote until a leader
/// has seen it once, and `quorate status` warns of that. So if node 1 fails before node 3 has ever
/// started, nodes 2 and 3 need node 1 or a recovery.
///
/// # Moving nodes
///
/// A copy of a directory refuses to start only while the original runs at its address. If all nodes
/// move at once, the seeds must lead to their new addresses.
///
/// # Read replicas
///
/// All members that have ever taken part must be up when the first read replica joins. On
/// Kubernetes, run read replicas as a second `StatefulSet` with other ids (`ordinals.start`).
/// Another `app` label keeps them out of the voters' disruption budget.
///
/// # Different data
///
/// The leader of the service compares the states after every 4,096 entries. A node that differs
/// from a majority records on its disk that it has diverged, so `quorate status` and
/// `quorate_diverged_members` report it through restarts. It hands over the leadership if another
/// voter can take it, and sends no snapshot or backup. It still votes, but is not ready, and
/// answers no request from its state. So the cluster refuses to remove or demote the last voter
/// that has not diverged. `quorate restore` accepts the directory of a diverged node with
/// `--accept-data-loss` and `--force`.
///
/// Without a majority for one state, the comparison is a tie, which is reported through elections
/// and restarts until a majority agrees in a later one. `clear-diverged` makes one node forget it.
/// In a program on `quorate-raft`, a tie of responses ends when later responses agree, even if the
/// states still differ.
///
/// # Older copies
///
/// Nodes remember how often each other node has started. So they recognise a copy of a directory
/// from before a restart. These copies are **not recognised**, and can lose acknowledged writes:
///
/// - A copy or a volume's snapshot that was made after the node's last start, or while it ran a
///   version before 0.1.3.
/// - Any copy of the only node of a cluster. The service then repeats fencing tokens, and warns
///   only if `log/disk` is missing. Pass such a directory to `quorate restore` instead.
/// - A copy whose later start no other node has recorded. A node with a full disk saves its record
///   of starts only when it has room again. Until then, it also tells no peer of its own start.
///
/// While all nodes that have seen the later start are down, the copy can help to elect a leader
/// that lacks acknowledged writes. When those nodes return, their logs are overwritten too. The
/// copy then logs an error, and `quorate status` warns that writes may be lost.
///
/// If only copies without the file `disk` are left, start them without `QUORATE_REPLACES_ITSELF`,
/// and run `recover` without `--lost`.
///
/// # The checks of a recovery
///
/// Without `--accept-data-loss`, `recover` prints its plan, also with `--json`. A recovery keeps
/// the members that answer with their data. Without `--lost`, all others count as lost. The
/// recovery changes nothing, and says what to do, if
///
/// - a majority answers and can vote, also while it elects a leader;
/// - a member that would count as lost answers from its recorded disk, even if only over HTTP, or
///   while it loads its data. Wait for it, repair the link to it, or stop it;
/// - a cluster that an earlier recovery has made from this one has a leader;
/// - damage has left no entries on the remaining nodes. Restore a backup;
/// - another remaining node has newer writes, or none can lead;
/// - the longest log is on a diverged node, and the others would need its snapshot;
/// - `--lost` does not name exactly the silent members;
/// - the node's wall clock is behind its fencing tokens. New tokens continue at that clock.
///
/// The plan chooses the node with the longest log that has all entries which a remaining node knows
/// as committed. Among equal logs, it prefers a node that has not diverged, and then a voter. If
/// the node with the longest log has lost its file `disk`, a recovery on another node drops the
/// extra entries, or is refused. To keep them, ask that node for the plan, and stop the nodes that
/// its refusal names.
///
/// The plan finds the nodes that the logs and the seeds of the survivors name. A node that joined
/// while all other survivors were cut off may be in neither, so add its address to `--server` or
/// `--raft`.
///
/// The command and the node both ask all recorded HTTP addresses, and the node also those of
/// `--join`. They send their token only to an address that names this cluster on `/healthz`. A
/// damaged log may have lost the addresses: then name the other nodes in `--server` for the plan.
///
/// A recovery that has begun goes on if you interrupt the command, and `quorate members` shows the
/// result. If a remaining node has forked or damaged entries, the command names those that it
/// drops.
///
/// # Lost nodes that come back
///
/// Each node asks its seeds and the recorded addresses of the members for their cluster: at its
/// start, and then about every 3 s, or more often without a leader. The service asks `/healthz`
/// without a token, and needs `--http-ca` for a private CA. A node stops if the other cluster has a
/// leader, was recovered directly from its own one, and has not kept its disk. It keeps its data,
/// and refuses each start until `undo-recovery` has run on its directory.
///
/// A start does not wait for the answers. An answer after a second recovery stops no node.
///
/// # Clients after a recovery
///
/// | | after a recovery |
/// |---|---|
/// | watchers | list the keys again, or they miss changes without notice |
/// | `If-Match` | read the key again, because its revision may belong to another write |
/// | `Session-Token` | send none with the first request, because a node may wait for a lost write |
/// | leases | stop the programs that held one, because it can be granted again at once. New fencing tokens exceed the lost ones |
/// | `--cluster-id` | set the new id. The old one works until the next recovery, and running clients follow by themselves |
pub mod members {}
