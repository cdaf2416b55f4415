//! The list of all commands, in memory or on the simulated disk.

use std::cell::Cell;
use std::path::{Path, PathBuf};

use quorate_raft::{App, Context, Handles, Index, Note, Rest, StoreError, Stored};
use quorate_raft_log::files::Mode;
use quorate_raft_node::env::Env;
use quorate_raft_sim::real::Computer;
use quorate_swarm::{Applied, Listing};
use serde::{Deserialize, Serialize};

const FILE: &str = "commands";

#[derive(Deserialize, Serialize)]
pub(crate) struct Command {
    pub(crate) number: u64,
    pub(crate) padding: String,
}

/// The members compare their responses, so a wrong state must show in them.
#[derive(Deserialize, Serialize)]
pub(crate) struct Response {
    pub(crate) index: Index,
    flaw: u64,
}

pub(crate) trait List: Stored<Command = Command, Response = Response> {
    const IS_IN_MEMORY: bool;

    fn list(&self) -> &InMemory;
}

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct InMemory {
    commands: Vec<(Index, u64)>,
    /// 0 in a sound state.
    pub(crate) flaw: Cell<u64>,
}

impl InMemory {
    pub(crate) fn listing(&self) -> Listing {
        let commands = self
            .commands
            .iter()
            .map(|&(index, command)| Applied { index, command });
        Listing {
            commands: commands.collect(),
            is_wrong: self.flaw.get() != 0,
        }
    }
}

impl List for InMemory {
    const IS_IN_MEMORY: bool = true;

    fn list(&self) -> &Self {
        self
    }
}

impl App for InMemory {
    type Command = Command;
    type Response = Response;

    fn apply(&mut self, _: Command) -> Result<Response, StoreError> {
        unreachable!("a member calls `apply_in`")
    }

    fn apply_in(&mut self, command: Command, at: &Context) -> Result<Response, StoreError> {
        self.commands.push((at.index(), command.number));
        Ok(Response {
            index: at.index(),
            flaw: self.flaw.get(),
        })
    }
}

/// One file has the whole state. Each sync replaces it, and so do some other commits.
pub(crate) struct OnDisk {
    list: InMemory,
    notes: Vec<Vec<u8>>,
    computer: Computer,
    directory: PathBuf,
}

impl OnDisk {
    fn write(&self, path: &Path) -> Result<(), StoreError> {
        let mut bytes = Vec::new();
        for part in [&serde_json::to_vec(&self.list)?]
            .into_iter()
            .chain(&self.notes)
        {
            bytes.extend(part.len().to_le_bytes());
            bytes.extend(part);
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
        let mut rest = &bytes[..];
        while let Some((length, more)) = rest.split_first_chunk() {
            let (part, more) = more.split_at(usize::from_le_bytes(*length));
            self.notes.push(part.to_vec());
            rest = more;
        }
        self.list = serde_json::from_slice(&self.notes.remove(0))?;
        Ok(())
    }
}

impl List for OnDisk {
    const IS_IN_MEMORY: bool = false;

    fn list(&self) -> &InMemory {
        &self.list
    }
}

impl App for OnDisk {
    type Command = Command;
    type Response = Response;

    fn apply(&mut self, _: Command) -> Result<Response, StoreError> {
        unreachable!("a member calls `apply_in`")
    }

    fn apply_in(&mut self, command: Command, at: &Context) -> Result<Response, StoreError> {
        self.list.apply_in(command, at)
    }
}

impl Stored for OnDisk {
    fn open_with(directory: &Path, handles: &Handles) -> Result<Self, StoreError> {
        let mut state = Self {
            list: InMemory::default(),
            notes: Vec::new(),
            computer: handles.get::<Computer>()?.clone(),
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
        let files = self.computer.files();
        if note.must_sync || self.computer.below(4) == 0 {
            let next = self.directory.join("next");
            self.write(&next)?;
            files.rename(&next, &self.directory.join(FILE))?;
        }
        if note.must_sync {
            files.sync_directory(&self.directory)?;
        }
        Ok(())
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        self.write(&directory.join(FILE))?;
        Ok(Rest::none())
    }
}
