//! An application without a cluster and without sessions, so that the simulator can examine it
//! alone.
//!
//! [`Replica`](crate::replica::Replica) cannot do this: it erases the application's type, and its
//! entries need a session.

use std::io;
use std::path::Path;

use bytes::Bytes;
use quorate_raft_node::{
    Batch, DurableStateMachine, Frozen, Index, Position, Rest, RestoreError, StateMachine,
    StoreError,
};

use crate::app::Unknown;
use crate::codec::Encoding;
use crate::control::ControlState;
use crate::entry::{Command, Purpose};
use crate::notes::NoteLog;
use crate::{Stored, codec};

/// A state machine whose commands are those of `A`. Commands, responses, snapshots and notes are
/// encoded as in a member.
pub struct Alone<A> {
    /// The state.
    pub app: A,
    notes: NoteLog,
}

impl<A: Stored> Alone<A> {
    /// The first state. Panics unless it lives in memory.
    pub fn first() -> Self {
        Self {
            app: (A::IN_MEMORY.expect("the state is in memory").create)(),
            notes: NoteLog::default(),
        }
    }

    /// Opens a state on disk.
    pub fn open(directory: &Path) -> Result<Self, StoreError> {
        let app = A::open(directory)?;
        let (mut notes, _) = NoteLog::read(app.notes()?)?;
        notes.replaces_early = true;
        Ok(Self { app, notes })
    }

    /// Fails for a command that a member refuses.
    pub fn encode(command: &A::Command) -> Result<Bytes, String> {
        Ok(Command::of::<A>(command, Purpose::Write)?.bytes)
    }

    /// Reads the result of [`encode`](Self::encode).
    pub fn decode(command: &[u8]) -> Result<A::Command, String> {
        Command::read::<A>(command)
    }

    /// A response as a member sends it.
    pub fn response_bytes(response: &A::Response) -> Result<Vec<u8>, String> {
        let mut bytes = Vec::new();
        codec::write(&mut bytes, response).map(|()| bytes)
    }

    /// The snapshot of a state in memory.
    pub fn snapshot_of(app: &A) -> Result<Bytes, String> {
        let mut bytes = Vec::new();
        (A::IN_MEMORY.ok_or("the state is on disk")?.write)(Encoding::Second, &mut bytes, app)
            .map(|()| bytes.into())
    }

    fn commit(&mut self, must_sync: bool) -> Result<(), StoreError> {
        self.notes.commit(&ControlState::new(), must_sync, |note| {
            self.app.commit(note)
        })
    }
}

impl<A: Stored> StateMachine for Alone<A> {
    type Response = A::Response;

    fn apply(&mut self, _: Index, _: &Bytes) -> A::Response {
        unreachable!("the simulator calls `try_apply_batch`")
    }

    fn try_apply_batch(&mut self, batch: Batch<'_>) -> Result<Vec<A::Response>, StoreError> {
        let apply = |(_, command): (Index, &Bytes)| {
            let response = self.app.apply(Self::decode(command)?)?;
            let sent = Self::response_bytes(&response).and_then(|bytes| codec::read(&bytes));
            Ok(sent.map_err(|error| format!("a caller cannot read the response: {error}"))?)
        };
        batch.commands().map(apply).collect()
    }

    fn snapshot(&self) -> Bytes {
        unreachable!("the simulator calls `freeze`")
    }

    fn freeze(&self) -> Frozen {
        match Self::snapshot_of(&self.app) {
            Ok(bytes) => bytes.into(),
            Err(error) => Frozen::new(|_| Err(io::Error::other(error))),
        }
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        let memory = A::IN_MEMORY.ok_or_else(|| RestoreError::new("the state is on disk"))?;
        self.app = (memory.read)(data, Unknown::Refuse).map_err(RestoreError::new)?;
        Ok(())
    }
}

impl<A: Stored> DurableStateMachine for Alone<A> {
    type Response = A::Response;

    fn applied(&self) -> Result<Position, StoreError> {
        Ok(self.notes.applied)
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<A::Response>, StoreError> {
        let responses = self.try_apply_batch(batch)?;
        self.notes.applied = batch.last();
        self.commit(false)?;
        Ok(responses)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.commit(true)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        self.app.copy(directory)
    }
}

impl<A> std::fmt::Debug for Alone<A> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Alone").finish_non_exhaustive()
    }
}
