//! The state machine that a node gets. It passes each call on to the user's instance on the
//! [board](super::board).
//!
//! Only the proxy touches the simulated disk, so the user's code never sees an injected error.

use std::io;
use std::path::Path;

use bytes::{Buf, Bytes};
use quorate_raft_core::{Index, Position, Term};
use quorate_raft_log::files::Mode;
use quorate_raft_node::env::Env;
use quorate_raft_node::{
    Batch, DurableStateMachine, Frozen, Pace, Rest, RestoreError, StateMachine, StoreError, tree,
};

use super::board::{Replica, attempt, with};
use super::files::Files;
use super::instance::{Response, apply};
use super::on_disk::check_copy;
use super::state::cannot_write;
use crate::real::Computer;

/// The states of the members are compared after each multiple of this index. The node ends a batch
/// there.
pub(super) const COMPARE_EVERY: u64 = 8;

/// A file with the position of a copy, beside the user's files.
const POSITION: &str = "position-of-the-trial";

/// Stands for the user's type. It is public only because [`Trial::app`](crate::Trial::app) needs
/// some state machine in its `impl`.
#[derive(Debug)]
pub struct Proxy(Computer);

impl Proxy {
    /// Creates a state in memory.
    pub(super) fn create(computer: &Computer) -> Result<Self, String> {
        attempt(|board| {
            let replica = Replica {
                machine: (board.create)()?,
                applied: Position::ZERO,
                directory: None,
            };
            board.replicas.insert(computer.id(), replica);
            Ok(Self(computer.clone()))
        })
    }

    /// Opens the state on disk that belongs to a simulated directory.
    ///
    /// A new directory is empty or has a copy from another member, and its files move to a real
    /// directory. A known directory is opened again after a crash, with the real files as they were
    /// then, or at the last sync.
    pub(super) fn open(computer: &Computer, directory: &Path) -> Result<Self, StoreError> {
        let id = computer.id();
        let is_here = |replica: &Replica| replica.directory.as_deref() == Some(directory);
        let (machine, applied) = if with(|board| board.replicas.get(&id).is_some_and(is_here)) {
            let is_power_cut = computer.below(2) == 0;
            if is_power_cut {
                computer.note(|| format!("the state of {id} is back at its last sync"));
            }
            let reopened = attempt(|board| board.replica(id).machine.crash(is_power_cut))?;
            reopened.expect("a state on disk outlives a crash")
        } else {
            let (position, files) = read_copy(computer, directory)?;
            attempt(|board| {
                let reopen = board.reopen.as_ref().expect("the state is on disk");
                let (machine, applied) = reopen(files)?;
                position.map_or(Ok(()), |position| check_copy(position, applied))?;
                Ok((machine, applied))
            })?
        };
        let replica = Replica {
            machine,
            applied,
            directory: Some(directory.to_owned()),
        };
        attempt(|board| {
            // Replacing the replica closes the previous state.
            board.replicas.insert(id, replica);
            Ok(())
        })?;
        Ok(Self(computer.clone()))
    }

    fn pass_on<R>(&self, act: impl FnOnce(&mut Replica) -> Result<R, String>) -> Result<R, String> {
        attempt(|board| act(board.replica(self.0.id())))
    }

    fn pass_batch(&self, batch: Batch<'_>) -> Result<Vec<Response>, String> {
        attempt(|board| {
            let replica = board.replica(self.0.id());
            let responses = apply(&mut replica.machine, batch)?;
            replica.applied = batch.last();
            if batch.last().index.0.is_multiple_of(COMPARE_EVERY) {
                board.show_state(self.0.id())?;
            }
            Ok(responses)
        })
    }

    /// Fixes the content of a snapshot. The result writes it later, and returns it with its encoded
    /// position.
    fn begin_snapshot(&self) -> impl FnOnce() -> Result<(Vec<u8>, Bytes), String> + Send + use<> {
        let begun = self.pass_on(|replica| Ok((replica.applied, replica.machine.freeze()?)));
        move || {
            let (Position { term, index }, frozen) = begun?;
            let snapshot = attempt(|_| frozen.into_bytes().map_err(cannot_write))?;
            Ok(([term.0, index.0].map(u64::to_le_bytes).concat(), snapshot))
        }
    }
}

/// The trial compares the digests itself, so the node gets none.
impl StateMachine for Proxy {
    type Response = Response;

    fn apply(&mut self, _: Index, _: &Bytes) -> Response {
        unreachable!("a node calls `apply_batch`")
    }

    fn snapshot(&self) -> Bytes {
        unreachable!("a node calls `freeze`")
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        let mut snapshot = data.clone();
        let position = take_position(&mut snapshot);
        let restored = self.pass_on(|replica| {
            replica.applied = position;
            replica.machine.restore(position, &snapshot)
        });
        restored.map_err(RestoreError::new)
    }

    fn apply_batch(&mut self, batch: Batch<'_>) -> Vec<Response> {
        // After an error, the run ends with this step.
        self.pass_batch(batch).unwrap_or_default()
    }

    fn freeze(&self) -> Frozen {
        let finish = self.begin_snapshot();
        Frozen::new(move |out| {
            let (position, snapshot) = finish().map_err(io::Error::other)?;
            out.write_all(&position)?;
            out.write_all(&snapshot)
        })
    }
}

impl DurableStateMachine for Proxy {
    type Response = Response;

    fn applied(&self) -> Result<Position, StoreError> {
        Ok(with(|board| board.replica(self.0.id()).applied))
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<Response>, StoreError> {
        Ok(self.pass_batch(batch)?)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(self.pass_on(|replica| replica.machine.sync())?)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        let computer = self.0.clone();
        let directory = directory.to_owned();
        let finish = self.begin_snapshot();
        Ok(Rest::new(move |pace| {
            let (position, snapshot) = finish()?;
            let Files(mut files) = Files::decode(&snapshot);
            files.push((POSITION.to_owned(), position));
            write_copy(&computer, &directory, Files(files), pace)
        }))
    }
}

/// Writes the files of a copy to a simulated directory.
pub(super) fn write_copy(
    computer: &Computer,
    directory: &Path,
    Files(files): Files,
    pace: &Pace,
) -> Result<(), StoreError> {
    for (name, content) in files {
        if tree::is_folder(&name) {
            computer.files().create_directory(&directory.join(name))?;
            continue;
        }
        let file = computer.files().open(&directory.join(name), Mode::Create)?;
        file.write_all_at(&content, 0)?;
        pace.wrote(content.len() as u64)?;
    }
    Ok(())
}

/// The user's files in a simulated directory, and the last entry that they must contain. A new
/// state has neither.
pub(super) fn read_copy(
    computer: &Computer,
    directory: &Path,
) -> io::Result<(Option<Position>, Files)> {
    let mut position = None;
    let mut files = Vec::new();
    for name in tree::walk(&**computer.files(), directory)? {
        if tree::is_folder(&name) {
            files.push((name, Vec::new()));
            continue;
        }
        let file = computer.files().open(&directory.join(&name), Mode::Read)?;
        let mut content = vec![0; file.size()? as usize];
        file.read_exact_at(&mut content, 0)?;
        if name == POSITION {
            position = Some(take_position(&mut content.into()));
        } else {
            files.push((name, content));
        }
    }
    Ok((position, Files(files)))
}

fn take_position(bytes: &mut Bytes) -> Position {
    Position {
        term: Term(bytes.get_u64_le()),
        index: Index(bytes.get_u64_le()),
    }
}
