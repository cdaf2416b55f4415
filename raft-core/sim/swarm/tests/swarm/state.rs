//! The list of all commands, in memory or on the simulated disk.

use std::cell::Cell;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use quorate_raft::{App, Context, Handles, Note, Rest, StoreError, Stored};
use quorate_raft_log::files::Mode;
use quorate_raft_node::env::Env;
use quorate_raft_sim::real::Computer;
use quorate_swarm::{Applied, Listing, Observer, Place, SOUND};
use serde::{Deserialize, Serialize};

use crate::releases::{Command, First, Response, Types};

const FILE: &str = "commands";

pub(crate) trait List: Stored<Command: From<Command>, Response: Into<Response>> {
    const IS_IN_MEMORY: bool;

    /// The same state in another release.
    type With<T: Types>: List;

    fn listing(&self) -> Listing;

    fn corrupt(&self, flaw: u64);
}

#[derive(Deserialize, Serialize)]
#[serde(bound = "")]
pub(crate) struct InMemory<T: Types = First> {
    commands: T::Commands,
    flaw: Cell<u64>,
    #[serde(skip)]
    observer: Option<Observer>,
}

impl<T: Types> Default for InMemory<T> {
    fn default() -> Self {
        Self {
            commands: T::Commands::default(),
            flaw: Cell::new(SOUND),
            observer: None,
        }
    }
}

impl<T: Types> InMemory<T> {
    fn applied(&self) -> impl Iterator<Item = Applied> {
        let commands = self.commands.as_ref().iter();
        commands.map(|&((index, entry), command)| Applied {
            at: Place { index, entry },
            command,
        })
    }

    fn report(&self) {
        let observer = self.observer.as_ref().expect("the state is attached");
        observer.report(self.applied(), self.flaw.get());
    }
}

impl<T: Types> List for InMemory<T> {
    const IS_IN_MEMORY: bool = true;

    type With<U: Types> = InMemory<U>;

    fn listing(&self) -> Listing {
        Listing {
            commands: self.applied().collect(),
            is_wrong: self.flaw.get() != SOUND,
        }
    }

    fn corrupt(&self, flaw: u64) {
        self.flaw.set(flaw);
        self.report();
    }
}

impl<T: Types> App for InMemory<T> {
    type Command = T::Command;
    type Response = T::Response;

    const VERSION: u32 = T::VERSION;

    fn since(_: &T::Command) -> u32 {
        1
    }

    fn attach(&mut self, handles: &Handles) -> Result<(), StoreError> {
        self.observer = Some(handles.get::<Observer>()?.clone());
        self.report();
        Ok(())
    }

    fn apply_in(&mut self, command: T::Command, at: &Context) -> Result<T::Response, StoreError> {
        let Command { number, .. } = command.into();
        let at = (at.index(), at.entry());
        self.commands.as_mut().push((at, number));
        self.report();
        let flaw = self.flaw.get();
        Ok(Response { at, flaw }.into())
    }
}

/// One file has the whole state. Each sync replaces it, and so do some other commits. Its format is
/// the business of the engine, and the same in all releases.
pub(crate) struct OnDisk<T = First> {
    list: InMemory,
    types: PhantomData<T>,
    notes: Vec<Vec<u8>>,
    computer: Computer,
    directory: PathBuf,
}

impl<T> OnDisk<T> {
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

impl<T: Types> List for OnDisk<T> {
    const IS_IN_MEMORY: bool = false;

    type With<U: Types> = OnDisk<U>;

    fn listing(&self) -> Listing {
        self.list.listing()
    }

    fn corrupt(&self, flaw: u64) {
        self.list.corrupt(flaw);
    }
}

impl<T: Types> App for OnDisk<T> {
    type Command = T::Command;
    type Response = T::Response;

    const VERSION: u32 = T::VERSION;

    fn since(_: &T::Command) -> u32 {
        1
    }

    fn attach(&mut self, handles: &Handles) -> Result<(), StoreError> {
        self.list.attach(handles)
    }

    fn apply_in(&mut self, command: T::Command, at: &Context) -> Result<T::Response, StoreError> {
        Ok(self.list.apply_in(command.into(), at)?.into())
    }
}

impl<T: Types> Stored for OnDisk<T> {
    fn open_with(directory: &Path, handles: &Handles) -> Result<Self, StoreError> {
        let mut state = Self {
            list: InMemory::default(),
            types: PhantomData,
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
