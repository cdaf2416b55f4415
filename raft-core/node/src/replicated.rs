//! What the node does with a state, in memory or on disk.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_core::{Index, Position, Snapshot};

use crate::env::Env;
use crate::snapshots::{Folder, SnapshotJob, first_after};
use crate::{Batch, Fault, StartError, StateMachine, StoreError};

/// The state of a [`Node`](crate::Node): every [`StateMachine`], and every
/// [`Durable`](crate::Durable) one. You never implement it.
pub trait Replicated: Send + Sized + 'static {
    /// The result of a command, for the caller who proposed it.
    type Response: Send + 'static;
    /// What [`Node::read`](crate::Node::read) passes to its closure: the state machine.
    type View: 'static;

    /// Restores the state from the newest snapshot. A witness has none.
    #[doc(hidden)]
    fn start(self, folder: &Folder, newest: Option<&Snapshot>)
    -> Result<Started<Self>, StartError>;

    /// Restores a state that [wants all bytes at once](StateMachine::restores_from_memory), and
    /// returns whether it has succeeded. `read` returns the checked bytes.
    #[doc(hidden)]
    fn restore_early(&mut self, read: &mut dyn FnMut() -> io::Result<Bytes>) -> io::Result<bool> {
        let _ = read;
        Ok(false)
    }

    /// Prepares the first snapshot of a cluster that begins with `state`.
    #[doc(hidden)]
    fn initial_snapshot(
        state: &mut Self::View,
        folder: &Folder,
    ) -> Result<(Position, SnapshotJob), StoreError>;
}

/// The [`Running`] state of an `S`.
pub(crate) type Started<S> =
    Box<dyn Running<Response = <S as Replicated>::Response, View = <S as Replicated>::View>>;

/// A state that applies commands.
#[doc(hidden)]
pub trait Running: Send + 'static {
    type Response;
    type View;

    /// Whether the state is on disk. Then it is not restored at each start, and snapshots are taken
    /// only for other members.
    fn is_on_disk(&self) -> bool;
    /// The last entry that the state contains.
    fn applied(&self) -> Position;
    /// Notes that the log has that entry, too.
    fn confirm(&mut self) {}
    /// See [`StateMachine::is_checked_at_start`].
    fn is_checked_at_start(&self, _snapshot_bytes: u64) -> bool {
        false
    }
    fn view(&mut self) -> &mut Self::View;
    /// Applies at least one entry, and returns how many, with the responses to their commands.
    fn apply(&mut self, batch: Batch<'_>) -> Result<(usize, Vec<Self::Response>), Fault>;
    /// Makes the state durable, or a view of it that can be written on another thread.
    fn save(&mut self) -> Result<SnapshotJob, Fault>;
    /// Copies the state for another member.
    fn copy(&mut self, folder: &Folder) -> SnapshotJob;
    fn restore(&mut self, folder: &Folder, snapshot: &Snapshot) -> Result<(), Fault>;
    fn digest(&self) -> Option<u64>;
}

impl<S: StateMachine> Replicated for S {
    type Response = <S as StateMachine>::Response;
    type View = S;

    fn start(
        mut self,
        folder: &Folder,
        newest: Option<&Snapshot>,
    ) -> Result<Started<S>, StartError> {
        let applied = newest.map_or(Position::ZERO, |snapshot| snapshot.position);
        if let Some(snapshot) = newest.filter(|it| !folder.has_restored(it.position)) {
            let position = snapshot.position;
            folder
                .restore(&mut self, snapshot)
                .map_err(|source| StartError::Restore { position, source })?;
        }
        Ok(Box::new(Volatile {
            state: self,
            applied,
            at_once: 1,
            env: Arc::clone(folder.env()),
        }))
    }

    fn restore_early(&mut self, read: &mut dyn FnMut() -> io::Result<Bytes>) -> io::Result<bool> {
        // After a failure, `start` tries again, and reports the error.
        Ok(self.restores_from_memory() && self.restore(&read()?).is_ok())
    }

    fn initial_snapshot(state: &mut S, _: &Folder) -> Result<(Position, SnapshotJob), StoreError> {
        Ok((first_after(Index::ZERO), SnapshotJob::State(state.freeze())))
    }
}

/// A batch should take about this long. Callers get no response before its end.
const BATCH_TIME: Duration = Duration::from_micros(100);

/// A state in memory.
struct Volatile<S> {
    state: S,
    applied: Position,
    /// The number of entries in the next batch.
    at_once: usize,
    env: Arc<dyn Env>,
}

impl<S: StateMachine> Running for Volatile<S> {
    type Response = <S as StateMachine>::Response;
    type View = S;

    fn is_on_disk(&self) -> bool {
        false
    }

    fn applied(&self) -> Position {
        self.applied
    }

    fn is_checked_at_start(&self, snapshot_bytes: u64) -> bool {
        self.state.is_checked_at_start(snapshot_bytes)
    }

    fn view(&mut self) -> &mut S {
        &mut self.state
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<(usize, Vec<Self::Response>), Fault> {
        let batch = batch.first(self.at_once);
        let begin = self.env.now();
        let responses = self.state.try_apply_batch(batch);
        let responses = responses.map_err(Fault::of_state("apply commands"))?;
        if self.env.now().since(begin) < BATCH_TIME {
            self.at_once = self.at_once.saturating_mul(2);
        } else {
            self.at_once = (batch.len() / 2).max(1);
        }
        self.applied = batch.last();
        Ok((batch.len(), responses))
    }

    fn save(&mut self) -> Result<SnapshotJob, Fault> {
        Ok(SnapshotJob::State(self.state.freeze()))
    }

    fn copy(&mut self, folder: &Folder) -> SnapshotJob {
        SnapshotJob::copy_of(self.state.freeze(), folder, self.applied)
    }

    fn restore(&mut self, folder: &Folder, snapshot: &Snapshot) -> Result<(), Fault> {
        let position = snapshot.position;
        folder
            .restore(&mut self.state, snapshot)
            .map_err(|source| Fault::Restore { position, source })?;
        self.applied = position;
        Ok(())
    }

    fn digest(&self) -> Option<u64> {
        self.state.digest()
    }
}
