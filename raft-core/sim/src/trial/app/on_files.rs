//! Runs a [`Stored`] state in a real temporary directory, which stands in for its directory on the
//! simulated disk.

use core::borrow::Borrow;
use std::path::{Path, PathBuf};

use quorate_clocks::NodeId;
use quorate_raft::{App, Context, Handles, Note, Rest, StoreError, Stored};
use quorate_raft_node::Pace;
use tempfile::TempDir;

use crate::real::Computer;
use crate::trial::board::with;
use crate::trial::files::Files;
use crate::trial::on_disk::new_directory;
use crate::trial::proxy::{read_copy, write_copy};

/// The data directory of a member. Its name tells [`Place::open`] the computer.
pub(super) fn directory(id: NodeId) -> PathBuf {
    format!("/data/{id}").into()
}

pub(super) struct OnFiles<A> {
    app: A,
    /// Removed after the state is closed.
    place: Place,
}

struct Place {
    computer: Computer,
    simulated: PathBuf,
    real: TempDir,
}

impl<A> Borrow<A> for OnFiles<A> {
    fn borrow(&self) -> &A {
        &self.app
    }
}

impl<A: Stored> App for OnFiles<A> {
    type Command = A::Command;
    type Response = A::Response;
    const VERSION: u32 = A::VERSION;

    fn apply(&mut self, command: A::Command) -> Result<A::Response, StoreError> {
        self.app.apply(command)
    }

    fn apply_in(
        &mut self,
        command: A::Command,
        context: &Context,
    ) -> Result<A::Response, StoreError> {
        self.app.apply_in(command, context)
    }

    fn upgrade(&mut self, to: u32) -> Result<(), StoreError> {
        self.app.upgrade(to)
    }

    fn attach(&mut self, handles: &Handles) -> Result<(), StoreError> {
        self.app.attach(handles)
    }

    fn check(command: &A::Command) -> Result<(), String> {
        A::check(command)
    }

    fn since(command: &A::Command) -> u32 {
        A::since(command)
    }

    fn number(command: &A::Command) -> Option<(u64, u64)> {
        A::number(command)
    }
}

impl<A: Stored> Stored for OnFiles<A> {
    fn open_with(directory: &Path, handles: &Handles) -> Result<Self, StoreError> {
        let place = Place::open(directory)?;
        let app = A::open_with(place.real.path(), handles)?;
        Ok(Self { app, place })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        self.app.notes()
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        self.app.commit(note)?;
        self.place.keep(note.must_sync)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        let real = new_directory()?;
        let rest = self.app.copy(real.path())?;
        Ok(self.place.finish_copy(rest, real, directory.to_owned()))
    }
}

impl Place {
    /// A known directory gets the files that a crash has left. A new one is empty, or has a copy
    /// from another member.
    fn open(simulated: &Path) -> Result<Self, StoreError> {
        let is_meant = |computer: &&Computer| simulated.starts_with(directory(computer.id()));
        let computer = with(|board| board.computers.values().find(is_meant).cloned());
        let computer = computer.expect("a state is in the directory of its member");
        let files = match with(|board| board.kept.get(simulated).cloned()) {
            Some(files) => files,
            None => read_copy(&computer, simulated)?.1,
        };
        let real = new_directory()?;
        files.write(real.path())?;
        Ok(Self {
            computer,
            simulated: simulated.to_owned(),
            real,
        })
    }

    /// Chooses what the next crash leaves: the last sync, or a later transaction.
    fn keep(&self, is_synced: bool) -> Result<(), StoreError> {
        if !self.computer.is_dead() && (is_synced || self.computer.below(4) == 0) {
            let files = Files::read(self.real.path())?;
            with(|board| board.kept.insert(self.simulated.clone(), files));
        }
        Ok(())
    }

    /// Completes a copy in the directory `real`, and moves its files to the simulated disk.
    fn finish_copy(&self, rest: Rest, real: TempDir, simulated: PathBuf) -> Rest {
        let computer = self.computer.clone();
        Rest::new(move |pace| {
            rest.finish(&Pace::new(0))?;
            write_copy(&computer, &simulated, Files::read(real.path())?, pace)
        })
    }
}
