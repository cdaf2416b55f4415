//! Changes the members without a quorum, and without the checks of a recovery. The tests of the
//! simulator use this file too.

use quorate_raft_core::{Entry, HardState, Membership, Payload, Persist, Position};
use quorate_raft_log::Log;

/// Appends a membership to the log of a stopped member, in a term of its own.
pub(crate) fn force_membership(mut log: Log, members: Membership) {
    let term = log.hard_state().term.next();
    let index = log.last().index.next();
    let entry = Entry {
        position: Position { term, index },
        payload: Payload::Membership(members),
    };
    let write = Persist {
        hard_state: Some(HardState { term, vote: None }),
        snapshot: None,
        entries: vec![entry].into(),
    };
    log.write(&write).unwrap();
    log.sync().unwrap();
}
