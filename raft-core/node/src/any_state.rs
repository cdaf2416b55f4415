//! One type for a state in memory and a state on disk, so that a library that offers both compiles
//! the node only once.

use std::io;

use bytes::Bytes;
use quorate_raft_core::{Position, Snapshot};

use crate::replicated::Started;
use crate::snapshots::{Folder, SnapshotJob};
use crate::{Durable, DurableStateMachine, Replicated, StartError, StateMachine, StoreError};

/// A state machine whose values can be of either kind.
pub trait EitherKind:
    StateMachine + DurableStateMachine<Response = <Self as StateMachine>::Response>
{
    /// Whether this value runs as a [`StateMachine`].
    fn is_in_memory(&self) -> bool;
}

/// The state of a node, of the kind that the program chooses while it runs.
#[derive(Debug)]
#[allow(missing_docs)]
pub enum AnyState<S> {
    InMemory(S),
    OnDisk(Durable<S>),
}

impl<S: EitherKind> Replicated for AnyState<S> {
    type Response = <S as StateMachine>::Response;
    type View = S;

    fn start(self, folder: &Folder, newest: Option<&Snapshot>) -> Result<Started<S>, StartError> {
        match self {
            Self::InMemory(state) => state.start(folder, newest),
            Self::OnDisk(state) => state.start(folder, newest),
        }
    }

    fn restore_early(&mut self, read: &mut dyn FnMut() -> io::Result<Bytes>) -> io::Result<bool> {
        match self {
            Self::InMemory(state) => state.restore_early(read),
            Self::OnDisk(state) => state.restore_early(read),
        }
    }

    fn initial_snapshot(
        state: &mut S,
        folder: &Folder,
    ) -> Result<(Position, SnapshotJob), StoreError> {
        if state.is_in_memory() {
            S::initial_snapshot(state, folder)
        } else {
            Durable::<S>::initial_snapshot(state, folder)
        }
    }
}
