//! The state machine that a node runs: the application, and the [`ControlState`] that decides which
//! commands reach it.
//!
//! It is not generic, so a user's crate does not compile the node again. A snapshot of a state in
//! memory is:
//!
//! ```text
//! format u8 = 1 to 3, the writer's App::VERSION u32, length u64, the control state, the state; both as MessagePack
//! ```
//!
//! From format 2, the control state can have a [`Window`]. Format 3 has the count of the extra
//! commands in bundles.

mod apply;

use std::any::Any;
use std::cell::RefCell;
use std::path::Path;
use std::time::SystemTime;

use bytes::Bytes;
use quorate_clocks::codec::Reader;
use quorate_raft_node::{
    AnyState, Batch, Durable, DurableStateMachine, EitherKind, Frozen, Index, Position, ReadAt,
    Rest, RestoreError, StateMachine, StoreError,
};

use self::apply::Applying;
use crate::agreement::{Comparable, Hashes, Window};
use crate::answer::{Effect, Outcome};
use crate::app::WITHOUT_MIGRATION;
use crate::changes::Subscribers;
use crate::codec::Encoding;
use crate::control::ControlState;
use crate::entry::Command;
use crate::format::Format;
use crate::history::History;
use crate::notes::NoteLog;
use crate::snapshot::{CHANGED, ReadBack};
use crate::{Context, Handles, Note, Settings, Stored, codec};

const REPAIR_ADVICE: &str = "If the disk is sound, every member stops at this entry. Start them \
                             with a fixed program; no entry can be skipped";

/// Only a command that claims to suit this program's version gets that far. So the mistake can be
/// in this program, or in a newer one.
const UNREADABLE_ADVICE: &str = "If this program has removed or renamed a variant or a field, put \
    the name back, because the log still has it. If a newer program has written the command, run \
    that one here. In that case, next time raise `App::VERSION`, return it from `App::since` for \
    each command with a new variant or field, and give a new field `skip_serializing_if`";

/// A replica before its node has started.
pub(crate) type State = AnyState<Replica>;
/// The node of a member, whether its state is in memory or on disk.
pub(crate) type Node = quorate_raft_node::Node<State>;

pub(crate) fn new_state<A: Stored>(handles: &Handles) -> Result<State, StoreError> {
    let Some(memory) = A::IN_MEMORY else {
        let handles = handles.clone();
        let open = move |directory: &Path| Replica::open::<A>(directory, &handles);
        return Ok(State::OnDisk(Durable::new(open)));
    };
    let mut replica = Replica::first((memory.create)());
    replica.attach(handles)?;
    Ok(State::InMemory(replica))
}

/// Applies `max_read_back_bytes` to a state in memory, and `sync_every_bytes` to one on disk.
pub(crate) fn tuned(state: State, settings: &Settings) -> State {
    match state {
        State::InMemory(mut replica) => {
            replica.read_back.max_bytes = settings.max_read_back_bytes;
            State::InMemory(replica)
        }
        State::OnDisk(state) => State::OnDisk(state.sync_every_bytes(settings.sync_every_bytes)),
    }
}

/// Opens a state, and gives it the handles.
pub(crate) fn open<A: Stored>(directory: &Path, handles: &Handles) -> Result<A, StoreError> {
    let mut app = A::open_with(directory, handles)?;
    AnyApp::attach(&mut app, handles)?;
    Ok(app)
}

pub(crate) struct Replica {
    app: Box<dyn AnyApp>,
    /// For each state that replaces `app`.
    handles: Handles,
    pub(crate) control: ControlState,
    /// Only used on disk.
    pub(crate) notes: NoteLog,
    pub(crate) subscribers: Subscribers,
    pub(crate) history: RefCell<History>,
    pub(crate) hashes: Hashes,
    read_back: ReadBack,
}

impl Replica {
    /// A state that no entry has reached.
    pub(crate) fn first<A: Stored>(app: A) -> Self {
        Self {
            app: Box::new(app),
            handles: Handles::default(),
            control: ControlState::new(),
            notes: NoteLog::default(),
            subscribers: Subscribers::default(),
            history: RefCell::default(),
            hashes: Hashes::of::<A>(),
            read_back: ReadBack::default(),
        }
    }

    pub(crate) fn open<A: Stored>(directory: &Path, handles: &Handles) -> Result<Self, StoreError> {
        let app = open::<A>(directory, handles)?;
        let (notes, control) = NoteLog::read(app.notes()?)?;
        check_version(&control, A::VERSION)?;
        let mut hashes = Hashes::of::<A>();
        hashes.restore(notes.window);
        Ok(Self {
            hashes,
            control,
            notes,
            handles: handles.clone(),
            ..Self::first(app)
        })
    }

    /// Whether this is the `Default` of a state in memory.
    pub(crate) fn is_default(&self) -> bool {
        self.app.equal_default().is_some()
    }

    fn attach(&mut self, handles: &Handles) -> Result<(), StoreError> {
        self.handles = handles.clone();
        self.app.attach(handles)
    }

    /// Prepares a value of the program as the first state of a cluster at `version`. Its `Default`
    /// is a state of version 1, as in a cluster without a first state.
    pub(crate) fn become_first(
        &mut self,
        version: u32,
        handles: &Handles,
    ) -> Result<(), StoreError> {
        if version > 1
            && let Some(mut fresh) = self.app.equal_default()
        {
            // After a failure, the unchanged value serves the next attempt.
            fresh.attach(handles)?;
            upgrade(&mut *fresh, 1, version)?;
            self.app = fresh;
        }
        self.attach(handles)
    }

    /// Runs the migrations up to `version` on a state that no cluster has yet.
    pub(crate) fn upgrade_first(&mut self, version: u32) -> Result<(), StoreError> {
        upgrade(&mut *self.app, self.control.version(), version)
    }

    pub(crate) fn app<A: Stored>(&self) -> &A {
        let app: &dyn Any = &*self.app;
        app.downcast_ref().expect("a member has its own type")
    }

    /// The node counts entries, but a user compares `applied` with the indexes of commands.
    pub(crate) fn for_user(&self, mut at: ReadAt) -> ReadAt {
        at.applied = self.control.command_index(at.applied);
        at
    }

    pub(crate) fn query(&self, command: &[u8]) -> Result<Option<Outcome>, StoreError> {
        self.app.query(command, self.control.time())
    }

    /// Fails unless a difference from the whole state of another member would be a fault.
    pub(crate) fn check_comparable(&self) -> Result<(), String> {
        if !self.app.is_in_memory() {
            return Err("only states in memory are compared as a whole".to_owned());
        }
        if self.is_upgrading() {
            return Err(format!(
                "the program has `App::VERSION` {}, and the cluster has {}. Compare the states \
                 after the upgrade",
                self.app.version(),
                self.control.version()
            ));
        }
        Ok(())
    }

    fn is_upgrading(&self) -> bool {
        self.app.version() > self.control.version()
    }

    /// This state for [`Entry::Format`](crate::entry::Entry::Format).
    pub(crate) fn as_first(&self) -> Result<Bytes, String> {
        if !self.app.is_in_memory() {
            return Ok(Bytes::new());
        }
        let first = self.encode_first()?;
        self.app.check_first(&first[size_of::<u32>()..])?;
        Ok(first)
    }

    fn encode_first(&self) -> Result<Bytes, String> {
        let mut out = self.app.version().to_le_bytes().to_vec();
        self.app.write_first(&mut out).map(|()| out.into())
    }

    fn adopt(&mut self, first: &Bytes) -> Result<(), StoreError> {
        debug_assert!(self.control.token() == 0 && self.control.sessions() == 0);
        // An equal state stays, with the fields that serde skips.
        let is_equal = || self.encode_first().as_ref() == Ok(first);
        if first.is_empty() || !self.app.is_in_memory() || is_equal() {
            return Ok(());
        }
        let mut reader = Reader::new(first);
        self.read_state(reader.u32()?, reader.rest())
    }

    fn migrate(&mut self, from: u32) -> Result<(), StoreError> {
        debug_assert!(self.control.version() <= self.app.version().max(1));
        for to in from + 1..=self.control.version() {
            self.hashes.restart();
            let failed = |error| {
                format!("`App::upgrade` to version {to} has failed: {error}. {REPAIR_ADVICE}")
            };
            self.app.upgrade(to).map_err(failed)?;
            if WITHOUT_MIGRATION.take() != Some((*self.app).type_id()) {
                self.end_streams("a migration has changed the state");
            }
        }
        Ok(())
    }

    fn end_streams(&mut self, why: &'static str) {
        self.subscribers.end(why);
        self.history.get_mut().cut();
    }

    fn window(&self) -> Option<Window> {
        let is_saved = self.control.format() >= Format::Timed;
        self.hashes.saved().filter(|_| is_saved)
    }

    fn commit(&mut self, must_sync: bool) -> Result<(), StoreError> {
        self.notes.window = self.window();
        self.notes
            .commit(&self.control, must_sync, |note| self.app.commit(note))
    }

    fn read_snapshot(&mut self, data: &[u8]) -> Result<(), StoreError> {
        let mut reader = Reader::new(data);
        if !matches!(reader.u8()?, 1..=3) {
            Err("it is from another program, or from a newer quorate-raft")?;
        }
        let written_by = reader.u32()?;
        let length = reader.u64()?;
        let (control, window) = ControlState::load(reader.bytes(length)?)?;
        check_version(&control, self.app.version())?;
        self.read_state(written_by, reader.rest())?;
        self.control = control;
        self.hashes.restore(window);
        self.end_streams("the member has caught up from a snapshot");
        Ok(())
    }

    fn read_state(&mut self, written_by: u32, state: &[u8]) -> Result<(), StoreError> {
        self.app.read(state, written_by).map_err(|error| {
            format!("{error}. The type of the state has changed: see the section Upgrades of `App`")
        })?;
        self.app.attach(&self.handles)
    }
}

fn upgrade(app: &mut dyn AnyApp, from: u32, version: u32) -> Result<(), StoreError> {
    for to in from + 1..=version {
        let failed = |error| format!("`App::upgrade` to version {to} has failed: {error}");
        app.upgrade(to).map_err(failed)?;
    }
    Ok(())
}

fn check_version(control: &ControlState, own: u32) -> Result<(), StoreError> {
    if control.version() > own.max(1) {
        Err(format!(
            "the cluster has reached version {}, but this program has `App::VERSION` {own}. \
             Upgrade this member",
            control.version()
        ))?;
    }
    Ok(())
}

impl EitherKind for Replica {
    fn is_in_memory(&self) -> bool {
        self.app.is_in_memory()
    }
}

/// The node calls only `try_apply_batch`, `freeze` and `restore`, which can report errors.
impl StateMachine for Replica {
    type Response = Effect;

    fn digest(&self) -> Option<u64> {
        self.hashes.digest()
    }

    fn apply(&mut self, index: Index, command: &Bytes) -> Effect {
        let answer = self.apply_entry(index, command, &mut Applying::new(Batch::new(&[]), false));
        answer.expect("the entry can be applied")
    }

    fn try_apply_batch(&mut self, batch: Batch<'_>) -> Result<Vec<Effect>, StoreError> {
        self.apply_all(batch, false)
    }

    fn snapshot(&self) -> Bytes {
        self.freeze().into_bytes().expect("the state is readable")
    }

    fn freeze(&self) -> Frozen {
        let control = self.control.save(Vec::new(), self.window());
        let mut head = vec![self.control.format_number()];
        head.extend(self.app.version().to_le_bytes());
        head.extend((control.len() as u64).to_le_bytes());
        head.extend(control);
        // The check at the start can precede the entry that gives a new cluster its encoding.
        let encoding = match self.control.format() {
            Format::Unset => Encoding::Second,
            _ => self.control.encoding(),
        };
        self.app.freeze(encoding, head, self.read_back.clone())
    }

    fn restores_from_memory(&self) -> bool {
        true
    }

    fn is_checked_at_start(&self, snapshot_bytes: u64) -> bool {
        (self.read_back.max_bytes).is_none_or(|most| snapshot_bytes <= most && most > 0)
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.read_snapshot(data)
            .map_err(|error| RestoreError::new(error.to_string()))
    }
}

impl DurableStateMachine for Replica {
    type Response = Effect;

    fn digest(&self) -> Option<u64> {
        self.hashes.digest()
    }

    fn applied(&self) -> Result<Position, StoreError> {
        Ok(self.notes.applied)
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<Effect>, StoreError> {
        let answers = self.apply_all(batch, true)?;
        self.notes.applied = batch.last();
        self.commit(false)?;
        Ok(answers)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.commit(true)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        self.app.copy(directory)
    }
}

/// A [`Stored`] with bytes in place of its types.
trait AnyApp: Any + Comparable + Send {
    fn version(&self) -> u32;
    fn is_in_memory(&self) -> bool;
    /// Also returns a hash of the response and its index.
    fn apply(
        &mut self,
        command: &[u8],
        context: &Context,
        encoding: Encoding,
        of_type: &mut codec::Type,
    ) -> Result<(Outcome, u64), StoreError>;
    fn upgrade(&mut self, to: u32) -> Result<(), StoreError>;
    fn hash(&self) -> Result<u64, String>;
    /// A new `Default`, if this state is in memory and equals it.
    fn equal_default(&self) -> Option<Box<dyn AnyApp>>;
    fn attach(&mut self, handles: &Handles) -> Result<(), StoreError>;
    fn query(&self, command: &[u8], time: SystemTime) -> Result<Option<Outcome>, StoreError>;
    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError>;
    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError>;
    fn write_first(&self, out: &mut Vec<u8>) -> Result<(), String>;
    /// Fails unless the other members get this state from the bytes.
    fn check_first(&self, bytes: &[u8]) -> Result<(), String>;
    fn read(&mut self, bytes: &[u8], written_by: u32) -> Result<(), String>;
    fn freeze(&self, encoding: Encoding, head: Vec<u8>, read_back: ReadBack) -> Frozen;
}

const IS_ON_DISK: &str = "a state on disk has no snapshots in memory";

impl<A: Stored> AnyApp for A {
    fn version(&self) -> u32 {
        A::VERSION
    }

    fn is_in_memory(&self) -> bool {
        A::IN_MEMORY.is_some()
    }

    fn apply(
        &mut self,
        command: &[u8],
        context: &Context,
        encoding: Encoding,
        of_type: &mut codec::Type,
    ) -> Result<(Outcome, u64), StoreError> {
        let command = Command::read::<A>(command);
        let command = command.map_err(|error| format!("{error}. {UNREADABLE_ADVICE}"))?;
        let response = self.apply_in(command, context).map_err(|error| {
            format!(
                "{error}. {REPAIR_ADVICE}. `App::apply` must answer bad input with a response, \
                 and `App::check` can refuse it before the log"
            )
        })?;
        let hash = of_type.hash(&(context.index().0, &response)).unwrap_or(0);
        Ok((Outcome::of(&response, encoding), hash))
    }

    fn upgrade(&mut self, to: u32) -> Result<(), StoreError> {
        crate::App::upgrade(self, to)
    }

    fn hash(&self) -> Result<u64, String> {
        (A::IN_MEMORY.ok_or(IS_ON_DISK)?.hash)(self)
    }

    fn equal_default(&self) -> Option<Box<dyn AnyApp>> {
        let default = (A::IN_MEMORY?.create)();
        (AnyApp::hash(&default).ok()? == AnyApp::hash(self).ok()?).then(|| Box::new(default) as _)
    }

    fn attach(&mut self, handles: &Handles) -> Result<(), StoreError> {
        let attached = crate::App::attach(self, handles);
        attached.map_err(|error| format!("`App::attach` has failed: {error}").into())
    }

    fn query(&self, command: &[u8], time: SystemTime) -> Result<Option<Outcome>, StoreError> {
        let response = self.query_in(&Command::read::<A>(command)?, time)?;
        Ok(response.map(|response| Outcome::of(&response, Encoding::Second)))
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        Stored::commit(self, note)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        Stored::copy(self, directory)
    }

    fn write_first(&self, out: &mut Vec<u8>) -> Result<(), String> {
        (A::IN_MEMORY.ok_or(IS_ON_DISK)?.write)(Encoding::Second, out, self)
    }

    fn check_first(&self, bytes: &[u8]) -> Result<(), String> {
        let back = (A::IN_MEMORY.ok_or(IS_ON_DISK)?.read)(bytes, A::VERSION)?;
        let is_kept = A::SNAPSHOTS_MAY_CHANGE_STATE || AnyApp::hash(&back) == AnyApp::hash(self);
        is_kept.then_some(()).ok_or_else(|| CHANGED.to_owned())
    }

    fn read(&mut self, bytes: &[u8], written_by: u32) -> Result<(), String> {
        let memory = A::IN_MEMORY.ok_or(IS_ON_DISK)?;
        // Free the old state first. An error stops the member, so nobody reads the empty one.
        *self = (memory.create)();
        *self = (memory.read)(bytes, written_by)?;
        Ok(())
    }

    fn freeze(&self, encoding: Encoding, head: Vec<u8>, read_back: ReadBack) -> Frozen {
        (A::IN_MEMORY.expect(IS_ON_DISK).freeze)(self, encoding, head, read_back)
    }
}
