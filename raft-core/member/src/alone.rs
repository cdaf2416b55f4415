//! An application without a cluster and without sessions, so that the simulator can examine it
//! alone.
//!
//! [`Replica`](crate::replica::Replica) cannot do this: it erases the application's type, and its
//! entries need a session.

use std::path::Path;

use bytes::Bytes;
use quorate_raft_node::{
    Batch, DurableStateMachine, Frozen, Index, Position, ReadLevel, Rest, RestoreError,
    StateMachine, StoreError,
};

use crate::audience::Audience;
use crate::codec::Encoding;
use crate::control::ControlState;
use crate::entry::{Command, Purpose};
use crate::notes::NoteLog;
use crate::snapshot::ReadBack;
use crate::{Changes, Context, Handles, Member, Stored, codec};

/// The time of a command is this many seconds after 1970, plus one for each entry.
const FIRST_SECOND: u64 = 1_800_000_000;

/// A state machine whose commands are those of `A`. Commands, responses, snapshots and notes are
/// encoded as in a member.
pub struct Alone<A> {
    /// The state.
    pub app: A,
    notes: NoteLog,
    handles: Handles,
}

impl<A: Stored> Alone<A> {
    /// The first state in memory, after all migrations.
    pub fn first(handles: &Handles) -> Result<Self, StoreError> {
        let mut first = Self {
            app: (A::IN_MEMORY.ok_or("the state is on disk")?.create)(),
            notes: NoteLog::default(),
            handles: handles.clone(),
        };
        first.app.attach(handles)?;
        first.migrate().map(|()| first)
    }

    /// Opens a state on disk.
    pub fn open(directory: &Path, handles: &Handles) -> Result<Self, StoreError> {
        let app = crate::replica::open::<A>(directory, handles)?;
        let (mut notes, _) = NoteLog::read(app.notes()?)?;
        notes.replaces_early = true;
        Ok(Self {
            app,
            notes,
            handles: handles.clone(),
        })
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
        codec::write_readable(Encoding::Second, &mut bytes, response).map(|()| bytes)
    }

    /// The response of a member that runs `Sender`, as a caller of `A` gets it.
    pub fn receive<Sender: Stored>(response: &Sender::Response) -> Result<A::Response, String> {
        let sent = Alone::<Sender>::response_bytes(response).and_then(|bytes| codec::read(&bytes));
        sent.map_err(|error| format!("a caller cannot read the response: {error}"))
    }

    /// Passes a member's state to `view` if the cluster has reached the version of `A`. Returns
    /// whether it did.
    pub async fn view_upgraded(
        member: &Member<A>,
        view: impl FnOnce(&A, Index) + Send + 'static,
    ) -> bool {
        let read = member.local().read_once(ReadLevel::Local, |replica, at| {
            (replica.control.version() >= A::VERSION).then(|| view(replica.app(), at.applied))
        });
        read.await == Ok(Some(()))
    }

    /// Like [`Member::changes`], but also while the member is marked as diverged.
    pub async fn changes_of(member: &Member<A>) -> Option<Changes<A>> {
        let subscribed = member
            .local()
            .subscribe(Audience::Maintenance, |_| (), member.timeout());
        subscribed.await.ok().map(|((), changes)| changes)
    }

    /// The hash of a state in memory, as in [`Member::verify`].
    pub fn hash_of(app: &A) -> Option<u64> {
        (A::IN_MEMORY?.hash)(app).ok()
    }

    /// The snapshot of a state in memory.
    pub fn snapshot_of(app: &A) -> Result<Bytes, String> {
        let mut bytes = Vec::new();
        (A::IN_MEMORY.ok_or("the state is on disk")?.write)(Encoding::Second, &mut bytes, app)
            .map(|()| bytes.into())
    }

    fn migrate(&mut self) -> Result<(), StoreError> {
        (2..=A::VERSION).try_for_each(|to| self.app.upgrade(to))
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
        let apply = |(index, command): (Index, &Bytes)| {
            let context = Context::of(index, (FIRST_SECOND + index.0) * 1_000_000, 0);
            let response = self.app.apply_in(Self::decode(command)?, &context)?;
            Ok(Self::receive::<A>(&response)?)
        };
        batch.commands().map(apply).collect()
    }

    fn digest(&self) -> Option<u64> {
        Self::hash_of(&self.app)
    }

    fn snapshot(&self) -> Bytes {
        unreachable!("the simulator calls `freeze`")
    }

    fn freeze(&self) -> Frozen {
        let memory = A::IN_MEMORY.expect("only a state in memory is frozen");
        // The simulator restores the snapshot itself, and explains a failure.
        let mut read_back = ReadBack::default();
        read_back.max_bytes = Some(0);
        read_back.accepts_changes = true;
        (memory.freeze)(&self.app, Encoding::Second, Vec::new(), read_back)
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        let memory = A::IN_MEMORY.ok_or_else(|| RestoreError::new("the state is on disk"))?;
        self.app = (memory.read)(data, A::VERSION).map_err(RestoreError::new)?;
        let attached = self.app.attach(&self.handles);
        attached.map_err(|error| RestoreError::new(error.to_string()))
    }
}

impl<A: Stored> DurableStateMachine for Alone<A> {
    type Response = A::Response;

    fn applied(&self) -> Result<Position, StoreError> {
        Ok(self.notes.applied)
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<A::Response>, StoreError> {
        if self.notes.applied == Position::ZERO {
            self.migrate()?;
        }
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
