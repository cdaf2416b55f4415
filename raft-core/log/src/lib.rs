//! [reference]: #what-to-use
//!
#![doc = include_str!("../README.md")]
//!
//! # What to use
//!
//! | to | use |
//! |---|---|
//! | serve a Raft core on the same thread | [`Log::claim_identity`], [`Log::save_writes`], [`Log::answer_event`] |
//! | write entries and votes, and make them durable | [`Log::write`], then [`Log::sync`] for all of them |
//! | read entries for a slow follower | [`Log::entries`] |
//! | save a small snapshot | [`Log::save_snapshot`] |
//! | save a large snapshot without blocking the log | [`Log::snapshot_writer`], [`Log::save_prepared`] |
//! | let the other members repair a damaged log | [`Log::repair`] in place of `open`, and [`Log::tend`] each second |
//! | keep the intact part of the only member's log | [`Log::salvage`] |
//! | remove old entries | [`Log::purge`] |
//! | refuse to start a member on another member's directory | [`Log::claim`] |
//! | let the other members notice a lost disk | [`Log::disk_record`], [`Log::remember`] |
//! | keep the logs of many groups in one place, with one sync | [`SharedLog`] |
//! | keep the log in another storage engine | [`LogStore`], and [`contract`] to test it |
//! | test without files | [`MemoryLog`] |
//! | refuse to start on an empty directory, because a volume is not mounted | [`LogOptions::must_exist`] |
//!
//! # Guarantees
//!
//! * After a crash, each [`Persist`](quorate_raft_core::Persist) is there completely or not at all.
//! * [`Log::sync`] uses one `fdatasync` for everything written since the last call, and a second
//!   one for a new term or vote.
//! * After a failed write or sync, the log refuses all calls until it is opened again. The
//!   operating system may have dropped the data, and could report success for a second sync.
//! * [`Log::open`] removes a torn end, which was never acknowledged. It refuses a damaged log,
//!   names the file and the byte, and changes nothing. The file `end` tells the two apart.
//!   After a power failure, damage to the last second or two of fsynced writes can pass for a torn
//!   end. The log then drops those writes.
//!   A sector that stays unreadable after a retry counts as one with wrong bytes.
//! * [`Log::purge`] never removes entries that the newest durable snapshot does not contain.
//!
//! # Another storage engine
//!
//! To keep the log in a database that you already operate, implement [`LogStore`]. Its docs list
//! the rules that Raft relies on, and [`contract`] tests them: it makes random calls, and kills a
//! process that writes. `raft-core/recipes/src/redb_log.rs` is a complete example in one file.
//!
//! # Files
//!
//! | name | content |
//! |---|---|
//! | `lock` | empty; locked with `flock` while the log is open |
//! | `owner` | the member's id and the initial members of its cluster |
//! | `disk` | a random id of the disk, whether the member may vote on it, the disks of the other members, and in version 2 the id of the cluster. It also has counts of starts, which reveal an older copy of the directory |
//! | `segment-<number>.log` | records; the numbers have no gaps |
//! | `end` | how far the segments were durable |
//! | `damaged-<number>/` | the files that a repair has replaced. Its file `loss` has a line with the cluster and the last lost index. [`Log::tend`] removes an older folder once the log has reached that index in that cluster; the newest one stays |
//! | `spare-<number>.log` | a purged segment to be reused; at most four, or 256 while the log is [tended](Log::tend). A quiet log frees those gradually. They can be deleted at any time |
//! | `snapshot-<index>-<term>.snapshot` | a snapshot; only the newest is kept |
//! | `*.tmp` | unfinished; removed when the log is opened |
//!
//! On Unix, new files have mode 0600, and new directories 0700. Opening the log also closes its
//! existing files to other users, where it may. An existing directory keeps its own mode.
//!
//! **Do not use copies of the directory as backups.** A copy lacks the newest votes and
//! acknowledged entries, so a member on it can make the cluster lose entries. If a tool backs up
//! whole machines, exclude the file `disk`: the other members then reject a restored copy. A
//! [`SharedLog`], which a `Host` uses, and other stores, such as redb, have no such file. Their
//! identity is inside their data, so exclude all of it.
//!
//! Each file has a format version. This version reads all of them:
//!
//! | file | version | difference |
//! |---|---|---|
//! | segments, snapshots, `disk`, `end` | 1 | version 0.1.0 ignores `end`, so damage to its writes can pass for a torn write until this version opens the log |
//! | `disk` | 2 | has the id of the cluster |
//! | `disk` | 3 | records how the cluster was bootstrapped, or that the member still lacks entries after a repair |
//! | `owner` | 1 | written before there was a file `disk` |
//! | `owner` | 2 | the directory has a file `disk`; version 1 becomes version 2 at the next start |
//! | snapshot of a [`SharedLog`] | 1 | no group has metadata |
//! | snapshot of a [`SharedLog`] | 2 | a group has metadata, such as the record of `Groups` in `quorate-raft`; the entries can have it too |
//!
//! In both versions, a group's part of that snapshot can end with the oldest entry that the group
//! needs. 0.1.0 skips it. So a shared log notices the loss of its oldest segment, unless 0.1.0 has
//! made its last compaction.
//!
//! A [`SharedLog`] has the same files, except `disk`. Each of its entries contains a write of one
//! group, and its snapshot what the groups need besides. It belongs to the highest id, so no single
//! member starts on it.
// This crate does I/O on files.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

// The reference page of `Log` follows the order of the modules.
mod log;
mod read;

mod aside;
pub mod contract;
mod directories;
mod discard;
mod disk;
mod end;
mod error;
#[doc(hidden)]
pub mod files;
mod format;
mod identity;
mod index;
mod kept;
mod memory;
mod options;
mod own_disk;
mod owner;
mod prepared;
mod record;
mod recovered;
mod recovery;
mod repair;
mod replay;
mod salvage;
mod scan;
mod segment;
mod shared;
mod small_file;
mod snapshot;
mod spares;
mod stats;
mod store;
mod sync;
mod tail;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use aside::{has_damaged_files, last_members, members_set_aside, set_aside};
pub use error::{OpenError, ReadError, StoreError, WriteError};
#[doc(inline)]
pub use files::sync_directory;
pub use log::drive::AnswerError;
pub use log::{Log, Opened};
pub use memory::{MemoryDisk, MemoryLog};
pub use options::LogOptions;
pub use owner::ClaimError;
pub use prepared::{PreparedSnapshot, SnapshotFile, SnapshotWriter};
pub use repair::Repair;
pub use shared::{Gauge, GroupInUse, GroupLog, RemoveError, SharedLog, Sweep, Swept, Wanted};
pub use stats::LogStats;
pub use store::LogStore;
