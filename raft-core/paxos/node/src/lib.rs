//! [reference]: #who-counts
//!
#![doc = include_str!("../README.md")]
//!
//! # An exact counter
//!
//! A write can fail with [`Failed::Unknown`] merely because another node writes the same key. A
//! read with [`Read::Settled`] ends that write, but does not tell whether it has happened: another
//! node may have overwritten it. So the value must tell, as in this example.
//!
//! ```no_run
#![doc = include_str!("../examples/counter.rs")]
//! ```
//!
//! # Who counts
//!
//! Each disk and each cluster has a random id. For each voter, the members record one disk, which
//! is called its *seat*.
//!
//! 1. A node votes only on the disk that has its seat. A voter without a recorded disk counts as
//!    down.
//! 2. The initial members that run during the bootstrap get their seats at once, and so do new
//!    voters that run during `Node::change_members`. A late voter needs a quorum of the seated ones
//!    to take its seat, and answers no caller before. So **read a key on each new node** before you
//!    rely on it.
//! 3. A disk joins one cluster, once, and ignores all messages of other clusters. Its log and its
//!    errors name such a peer.
//!
//! | `Founding` | empty initial members bootstrap a cluster |
//! |---|---|
//! | `All`, the default | when all of them run, and all are empty |
//! | `Auto` | when they are a quorum, and the others have been silent for twice `Config::retry_interval`. It risks a split brain |
//! | `Never` | never. Use it after the first start of a sole initial member |
//!
//! If an initial member stops in the middle of the bootstrap, the others may wait for it. To begin
//! again, first stop all nodes of the earlier cluster. An empty node that meets one of them joins
//! that cluster or stops, and its directory must be emptied again.
//!
//! Only your transport knows addresses. A node never changes them, and may move to another address
//! with its directory.
//!
//! A member that has missed a membership change learns it from any member that runs. For that,
//! after their own start and after each change, the others send a small message to a member that is
//! down, once in each `Config::retry_interval`.
//!
//! # Lost and restored disks
//!
//! A node whose disk was lost or restored from a backup has forgotten its promises. If it voted
//! again, a key could get two owners. So the members remember each other's disks and starts. After
//! each start, a node waits to hear from all members, for at most twice `Config::retry_interval`. A
//! slower member counts as down.
//!
//! | the node starts with | result |
//! |---|---|
//! | an empty directory, or one without the file `disk` | it stops with `Fault::LostDisk` when it meets a member that knows its earlier disk |
//! | the directory of another cluster | the members ignore it |
//! | a directory whose seat a new disk has taken | it stops with `Fault::LostDisk` when it learns the members |
//! | an older `registers.redb` or none, beside the file `disk` | it stops at once with `Fault::Restored` |
//! | an older copy of the whole directory | if a member remembers a later start, the node runs but does not vote. Its log and its errors say so |
//!
//! **The only safe repair is a new id.** Start a new node with `Config::joining`, and replace the
//! old one with `Node::change_members`. Do not restore a member from a backup: the other members
//! are its backup. To move a node, stop it and move the whole directory.
//!
//! These cases cannot be detected:
//!
//! - A copy of the whole directory is restored, and the members that answer have met no later start
//!   of the node than that of the copy. The same holds if the node has started 64 times since they
//!   met it, or if its wall clock has gone back.
//! - Enough initial members are wiped to bootstrap a second cluster (split brain). By default,
//!   that takes all of them. With `Founding::Auto`, a quorum is enough while the others are down.
//!   The two clusters never mix, but the second one keeps serving, and its callers find no keys.
//!   Use `Node::reopen` for later starts.
//!
//! # Damaged and hanging disks
//!
//! One bad machine of three is like one that is down: the others keep reading and writing.
//!
//! | what happens | result |
//! |---|---|
//! | a file has changed bits or zeroed blocks, is cut, or is missing | unless the part is unused, `Node::open` fails, or the node stops with `Fault::Restored` or `Fault::LostDisk`. It does not vote. Replace it like a lost disk |
//! | the file is damaged while the node runs | the node votes from its memory. The next start finds the damage, unless it stops the node before |
//! | a file or the directory is deleted or moved while the node runs, or another file replaces the database | the node stops within a second, with `Fault::Disk`. It checks the name of the database after each commit, so it acknowledges no write into a file that has lost its name. Windows does not notice a replacement |
//! | an I/O error, such as a full disk | the node stops with `Fault::Disk`. Open it again when the cause is removed |
//! | the disk hangs | after 2 s, `Node::is_stalled`, the log and the errors say so. Calls keep their deadlines, but `open` and `shutdown` wait. The node votes again when the disk returns |
//!
//! At most 2,048 records and another 64 MiB of values wait for a disk, and redb keeps up to 64 MiB
//! of the file in memory. Deleted keys take room on all members until the bad one works again or is
//! replaced.
//!
//! After a crash or an I/O error, `Node::open` writes the whole file once more, because a failed
//! fsync can leave data only in the cache of the operating system. That fills the holes of the
//! file, as far as there is room.
//!
//! This damage can go unnoticed:
//!
//! - The power fails within a second after a commit, and that commit is damaged. It looks like an
//!   interrupted write, and redb drops it. On a slow disk, add the time of two syncs.
//! - In a file larger than redb's cache, a page of the index or of the known disks is damaged while
//!   the node runs, and a write copies it.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod callers;
mod cells;
mod directory;
mod disk;
mod driver;
mod error;
mod identity;
mod node;
mod start;
mod store;
mod sweep;
mod tables;

pub use bytes::Bytes;
pub use cells::PaxosCells;
pub use error::{ChangeFailed, Failed, Fault, OpenError};
pub use node::{Changed, Node};
pub use quorate_clocks::NodeId;
pub use quorate_paxos::{
    Cell, Config, Expected, Members, MembersRefused, Message, QuorumSet, Read, Refused, StartError,
    Version,
};
pub use quorate_raft_node::Founding;
/// [`Memory`] connects members in one process.
pub use quorate_transport::{Memory, Transport};
