//! The first snapshot of an initial member that starts alone, with a state from elsewhere.
//!
//! The log begins after the snapshot. So every later member receives the snapshot, whatever state
//! it was started with.

use std::io;
use std::sync::Arc;

use quorate_clocks::NodeId;
use quorate_raft_core::{
    Config, DiskRecord, HardState, Index, Membership, Persist, Position, Snapshot, Term,
};
use quorate_raft_log::{Log, Opened, StoreError, has_damaged_files};

use super::save::save;
use super::{Folder, Pace, SaveJob, SnapshotJob};
use crate::env::{Env, System};
use crate::{Frozen, Replicated, RestoreError, StateMachine};

/// Begins an empty log for the only initial member `id`, durably. Its snapshot has `state`, and an
/// index above `last`.
pub fn found_log(log: &mut Log, id: NodeId, last: Index, state: Frozen) -> Result<(), StoreError> {
    let folder = Folder::in_directory(System::without_runtime(), &log.directory());
    let job = SaveJob {
        position: first_after(last),
        membership: Membership::of_voters([id])?,
        what: SnapshotJob::State(state),
    };
    let first = save_first(&folder, &Pace::new(0), job)?;
    let disk = log.disk_record()?.disk;
    log.claim(id, &first.membership)?;
    // Mark the disk as admitted. A new disk would be rejected when a node of the state's original
    // cluster connects.
    log.remember(&DiskRecord::of_member(disk))?;
    write_first(log, first)
}

/// Like [`found_log`], for one of the initial members in `config`. Its disk stays new, so it
/// bootstraps the cluster only when [`Config::founding`] allows that. A durable state must have
/// applied `last`.
pub fn prepare_log<S: Replicated>(
    env: &Arc<dyn Env>,
    log: &mut Log,
    config: &Config,
    last: Index,
    state: &mut S::View,
) -> Result<(), StoreError> {
    log.disk_record()?;
    log.claim(config.id, &config.founders)?;
    let folder = Folder::in_directory(Arc::clone(env), &log.directory());
    // These states have lost their log. The first state does not have their commands, and
    // `discard_prepared` deletes all states.
    folder.set_states_aside()?;
    let (position, what) = S::initial_snapshot(state, &folder)?;
    let job = SaveJob {
        position: position.max(first_after(last)),
        membership: Membership::of_voters([config.id])?,
        what,
    };
    write_first(log, save_first(&folder, &Pace::new(0), job)?)
}

/// Whether the log of a new disk has nothing but the snapshot of [`prepare_log`], and maybe the
/// entry of an interrupted bootstrap.
pub fn is_prepared(id: NodeId, opened: &Opened) -> bool {
    opened.snapshot.as_ref().is_some_and(|first| {
        first.membership.members() == [id]
            && first.membership.contacts().is_empty()
            && opened.recovered.last <= first.position.index.next()
            && opened.recovered.hard_state.vote.is_none()
    })
}

/// Undoes [`prepare_log`], or the claim of a log without entries.
pub fn discard_prepared(env: &Arc<dyn Env>, log: Log) -> io::Result<()> {
    let folder = Folder::in_directory(Arc::clone(env), &log.directory());
    if log.start().index == Index::ZERO {
        // Without a snapshot in the log, nothing shows where the other files are from.
        folder.set_states_aside()?;
        return log.discard();
    }
    // A salvaged log can look prepared, although its state has later commands.
    if has_damaged_files(folder.files(), &log.directory())? {
        folder.set_states_aside()?;
    }
    // The next first state may have the same position, and must not be mistaken for this one.
    folder.remove(&folder.states())?;
    folder.remove(folder.path())?;
    folder.files().sync_directory(&log.directory())?;
    log.discard()
}

fn write_first(log: &mut Log, first: Snapshot) -> Result<(), StoreError> {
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
    let is_copy = matches!(job.what, SnapshotJob::Copy(_));
    let first = save(folder, pace, job)?;
    if is_copy {
        // The start takes the copy for a snapshot from a leader, and opens it as the state.
        folder.finish(&folder.copy(position), position)?;
    }
    Ok(first)
}
