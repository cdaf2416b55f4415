//! The first snapshot of a founder that starts alone, with a state from elsewhere.
//!
//! The log begins after the snapshot. So every later member receives the snapshot, whatever state
//! it was started with.

use std::io;

use quorate_clocks::NodeId;
use quorate_raft_core::{
    DiskRecord, HardState, Index, Membership, Persist, Position, Snapshot, Term,
};
use quorate_raft_log::{Log, StoreError};

use super::save::save;
use super::{Folder, Pace, SaveJob, SaveWhat};
use crate::env::System;
use crate::{Frozen, RestoreError, StateMachine};

/// Begins an empty log for the only founder `id`, durably. Its snapshot has `state`, and an index
/// above `last`.
pub fn found_log(log: &mut Log, id: NodeId, last: Index, state: Frozen) -> Result<(), StoreError> {
    let folder = Folder::in_directory(System::without_runtime(), &log.directory());
    let job = SaveJob {
        position: first_after(last),
        membership: Membership::of_voters([id])?,
        what: SaveWhat::State(state),
    };
    let first = save_first(&folder, &Pace::new(0), job)?;
    let disk = log.disk_record()?.disk;
    log.claim(id, &first.membership)?;
    // Mark the disk as admitted. A new disk would be rejected when a node of the state's original
    // cluster connects.
    log.remember(&DiskRecord::of_member(disk))?;
    let term = first.position.term;
    log.write(&Persist {
        hard_state: Some(HardState { term, vote: None }),
        snapshot: Some(first),
        ..Persist::default()
    })?;
    Ok(log.sync()?)
}

/// Restores a snapshot of this log without a node.
pub fn restore_snapshot(
    log: &Log,
    snapshot: &Snapshot,
    state: &mut impl StateMachine,
) -> Result<(), RestoreError> {
    Folder::in_directory(System::without_runtime(), &log.directory()).restore(state, snapshot)
}

pub(crate) const fn first_after(last: Index) -> Position {
    Position {
        term: Term(1),
        index: last.next(),
    }
}

/// Makes the files of a first snapshot durable, and returns its record for the log.
pub(crate) fn save_first(folder: &Folder, pace: &Pace, job: SaveJob) -> io::Result<Snapshot> {
    let position = job.position;
    let is_copy = matches!(job.what, SaveWhat::Copy(_));
    let first = save(folder, pace, job)?;
    if is_copy {
        // The start takes the copy for a snapshot from a leader, and opens it as the state.
        folder.finish(&folder.copy(position), position)?;
    }
    Ok(first)
}
