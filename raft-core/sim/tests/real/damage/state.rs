//! The list of all commands as the state of a `Node` or a `Member`, in memory or on disk.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use quorate_clocks::NodeId;
use quorate_raft::{App, Context, Note, Rest, StoreError, Stored};
use quorate_raft_log::files::Mode;
use quorate_raft_node::env::Env;
use quorate_raft_node::{
    Batch, Bytes, DurableStateMachine, Index, Position, RestoreError, StateMachine, Term,
};
use quorate_raft_sim::real::Computer;
use serde::{Deserialize, Serialize};

const FILE: &str = "commands";

thread_local! {
    /// The newest process for each data directory. [`Stored::open`] gets only a path.
    pub(super) static PROCESSES: RefCell<BTreeMap<PathBuf, Computer>> = RefCell::default();
}

pub(super) fn directory(id: NodeId) -> PathBuf {
    format!("/data/{id}").into()
}

/// The padding spreads a log over several segments, so that damage often spares a part of it.
pub(super) fn command(number: u64) -> Bytes {
    [&number.to_le_bytes()[..], &[1; 300]].concat().into()
}

/// The response to a command.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) struct Applied {
    /// The number of commands before it.
    pub(super) place: usize,
    pub(super) index: Index,
}

pub(super) trait Commands {
    fn commands(&self) -> Vec<u64>;
}

#[derive(Default, Deserialize, Serialize)]
pub(super) struct InMemory(Vec<u64>);

impl InMemory {
    fn push(&mut self, index: Index, mut command: Bytes) -> Applied {
        let place = self.0.len();
        self.0.push(command.get_u64_le());
        Applied { place, index }
    }
}

impl Commands for InMemory {
    fn commands(&self) -> Vec<u64> {
        self.0.clone()
    }
}

impl App for InMemory {
    type Command = Bytes;
    type Response = Applied;

    fn apply(&mut self, _: Bytes) -> Result<Applied, StoreError> {
        unreachable!("a member calls `apply_in`")
    }

    fn apply_in(&mut self, command: Bytes, context: &Context) -> Result<Applied, StoreError> {
        Ok(self.push(context.index(), command))
    }
}

impl StateMachine for InMemory {
    type Response = Applied;

    fn apply(&mut self, index: Index, command: &Bytes) -> Applied {
        self.push(index, command.clone())
    }

    fn snapshot(&self) -> Bytes {
        self.0.iter().flat_map(|it| it.to_le_bytes()).collect()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.0 = data.chunks(8).map(|mut bytes| bytes.get_u64_le()).collect();
        Ok(())
    }
}

/// One file has the whole state. Each sync replaces it, and so do some other batches.
pub(super) struct OnDisk {
    list: InMemory,
    /// Only a `Node` uses it.
    position: Position,
    /// Only a `Member` uses them.
    notes: Vec<Vec<u8>>,
    computer: Computer,
    directory: PathBuf,
}

impl OnDisk {
    fn write(&self, path: &Path) -> Result<(), StoreError> {
        let mut bytes = Vec::new();
        bytes.put_u64_le(self.position.term.0);
        bytes.put_u64_le(self.position.index.0);
        let list = self.list.snapshot().to_vec();
        for part in [&list].into_iter().chain(&self.notes) {
            bytes.put_u64_le(part.len() as u64);
            bytes.put_slice(part);
        }
        let file = self.computer.files().open(path, Mode::Continue)?;
        file.set_size(0)?;
        file.write_all_at(&bytes, 0)?;
        Ok(file.sync()?)
    }

    fn read(&mut self, path: &Path) -> Result<(), StoreError> {
        let file = self.computer.files().open(path, Mode::Read)?;
        let mut bytes = vec![0; file.size()? as usize];
        file.read_exact_at(&mut bytes, 0)?;
        let mut bytes = Bytes::from(bytes);
        self.position.term = Term(bytes.try_get_u64_le()?);
        self.position.index = Index(bytes.try_get_u64_le()?);
        while let Ok(length) = bytes.try_get_u64_le() {
            self.notes.push(bytes.split_to(length as usize).to_vec());
        }
        Ok(self.list.restore(&self.notes.remove(0).into())?)
    }

    fn save(&self, must_sync: bool) -> Result<(), StoreError> {
        let files = self.computer.files();
        if must_sync || self.computer.below(4) == 0 {
            let next = self.directory.join("next");
            self.write(&next)?;
            files.rename(&next, &self.directory.join(FILE))?;
        }
        if must_sync {
            files.sync_directory(&self.directory)?;
        }
        Ok(())
    }
}

impl Commands for OnDisk {
    fn commands(&self) -> Vec<u64> {
        self.list.commands()
    }
}

impl App for OnDisk {
    type Command = Bytes;
    type Response = Applied;

    fn apply(&mut self, _: Bytes) -> Result<Applied, StoreError> {
        unreachable!("a member calls `apply_in`")
    }

    fn apply_in(&mut self, command: Bytes, context: &Context) -> Result<Applied, StoreError> {
        self.list.apply_in(command, context)
    }
}

impl Stored for OnDisk {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let computer =
            PROCESSES.with_borrow(|all| directory.ancestors().find_map(|it| all.get(it)).cloned());
        let mut state = Self {
            list: InMemory::default(),
            position: Position::ZERO,
            notes: Vec::new(),
            computer: computer.expect("a state is in the directory of its member"),
            directory: directory.to_owned(),
        };
        let path = directory.join(FILE);
        if state.computer.files().kind(&path)?.is_some() {
            state.read(&path)?;
        }
        Ok(state)
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        Ok(self.notes.clone())
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        self.notes.truncate(note.number as usize);
        self.notes.push(note.bytes.to_vec());
        self.save(note.must_sync)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        self.write(&directory.join(FILE))?;
        Ok(Rest::none())
    }
}

impl DurableStateMachine for OnDisk {
    type Response = Applied;

    fn applied(&self) -> Result<Position, StoreError> {
        Ok(self.position)
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<Applied>, StoreError> {
        let apply = |(index, command)| StateMachine::apply(&mut self.list, index, command);
        let responses = batch.commands().map(apply).collect();
        self.position = batch.last();
        self.save(false)?;
        Ok(responses)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.save(true)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        Stored::copy(self, directory)
    }
}
