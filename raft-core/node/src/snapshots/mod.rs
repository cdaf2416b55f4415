//! Snapshots of any size, in the folder `snapshots` beside the log.
//!
//! The log keeps each snapshot as a short record ([`SnapshotData`]). A small state is in the
//! record itself, a large one in files:
//!
//! | name | content |
//! |---|---|
//! | `<index>-<term>/` | the files of a snapshot |
//! | `unfinished-<index>-<term>/` | a snapshot that is being written |
//! | the same with zeros | an old snapshot, whose file the next one overwrites; a quiet minute removes it |
//! | `copy-<index>-<term>/` | a copy of the state for other members; it is removed after its last transfer |
//! | `incoming-<index>-<checksum>/` | a snapshot that is arriving from another member |
//! | `damaged-<index>-<term>/` | the last damaged snapshot that a running node has replaced; nothing reads it |
//!
//! A snapshot counts once the log has its record, and its files are durable before that.
//! [`Folder::clean`] removes the files of older ones.
//!
//! Two more folders are beside the log:
//!
//! | name | content |
//! |---|---|
//! | `states/<index>-<term>/` | a state on disk, named after its *origin*: the snapshot from which it began |
//! | `set-aside/<index>-<term>/` | a state or a snapshot that may have commands which the cluster lacks; nothing reads or removes it |

mod check;
#[cfg(test)]
pub(crate) mod crashes;
mod first;
mod folder;
mod incoming;
mod mark;
mod outgoing;
mod pace;
mod save;
mod slots;
mod source;
mod stored;
#[cfg(test)]
mod tests;
mod transfer;
pub mod tree;

pub(crate) use check::check_state;
pub use first::{discard_prepared, found_log, is_prepared, prepare_log, restore_snapshot};
pub(crate) use first::{first_after, save_first};
pub(crate) use folder::{FilesOf, Folder, SET_ASIDE, about};
pub(crate) use pace::DEFAULT_BYTES_PER_SECOND;
pub use pace::Pace;
pub(crate) use save::{Save, SaveJob, SaveReport, SnapshotJob};
pub(crate) use slots::{TransferSlot, TransferSlots};
pub(crate) use stored::SnapshotData;
pub(crate) use transfer::{TransferFiles, TransferJob, TransferReport};
