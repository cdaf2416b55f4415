//! A state on disk, and what a crash leaves of it.

use std::any::Any;
use std::fmt::Display;
use std::path::Path;
use std::rc::Rc;
use std::{env, io};

use bytes::Bytes;
use quorate_raft_core::Position;
use quorate_raft_log::files::System;
use quorate_raft_node::{Batch, DurableStateMachine, Frozen, Pace, StoreError, tree};
use tempfile::TempDir;

use super::files::Files;
use super::instance::{Instance, Machine, Response, erase};

/// Where to create directories, for a process that is killed.
pub(super) const PLACE: &str = "QUORATE_TRIAL_DIRECTORY";
/// A directory in memory, where a sync takes no time. Crashes are simulated, so nothing needs to be
/// durable.
const MEMORY: &str = "/dev/shm";

/// Advice for the error message about a state that is behind its position.
const SAVES_POSITION: &str =
    "`apply` saves the position of each batch, also of one without commands.";

pub(super) type Open<D> = dyn Fn(&Path) -> Result<D, StoreError>;

/// An open state in a directory of its own.
pub(super) struct OnDisk<D> {
    state: D,
    directory: TempDir,
    open: Rc<Open<D>>,
    applied: Position,
    /// The files at the last sync, and the last entry that they contain.
    synced: (Files, Position),
}

impl<D: DurableStateMachine> OnDisk<D> {
    /// Opens these files.
    pub(super) fn open(open: &Rc<Open<D>>, files: Files) -> Result<Self, String> {
        let directory = new_directory()?;
        let written = files.write(directory.path());
        written.map_err(failed("write files"))?;
        let state = open(directory.path()).map_err(failed("open the state"))?;
        let applied = state.applied().map_err(failed("read the position"))?;
        Ok(Self {
            state,
            directory,
            open: Rc::clone(open),
            applied,
            synced: (files, applied),
        })
    }

    pub(super) const fn applied(&self) -> Position {
        self.applied
    }

    fn files(&self) -> Result<Files, String> {
        Files::read(self.directory.path()).map_err(failed("read files"))
    }
}

impl<D: DurableStateMachine> Instance for OnDisk<D> {
    fn view(&self) -> &dyn Any {
        &self.state
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<Response>, String> {
        let responses = self.state.apply(batch).map_err(failed("apply a batch"))?;
        self.applied = batch.last();
        Ok(erase(responses))
    }

    fn digest(&self) -> Option<u64> {
        self.state.digest()
    }

    fn freeze(&mut self) -> Result<Frozen, String> {
        let directory = new_directory()?;
        let rest = self.state.copy(directory.path());
        let rest = rest.map_err(failed("copy the state"))?;
        Ok(Frozen::new(move |out| {
            let finished = rest.finish(&Pace::new(0));
            finished.map_err(|error| io::Error::other(error.to_string()))?;
            check_names(directory.path())?;
            out.write_all(&Files::read(directory.path())?.encode())
        }))
    }

    fn restore(&mut self, position: Position, snapshot: &Bytes) -> Result<(), String> {
        *self = Self::open(&self.open, Files::decode(snapshot))?;
        check_copy(position, self.applied)
    }

    fn sync(&mut self) -> Result<(), String> {
        self.state.sync().map_err(failed("sync the state"))?;
        self.synced = (self.files()?, self.applied);
        Ok(())
    }

    fn crash(&self, is_power_cut: bool) -> Result<Option<(Machine, Position)>, String> {
        let (files, synced) = &self.synced;
        let files = if is_power_cut {
            files.clone()
        } else {
            self.files()?
        };
        let reopened = Self::open(&self.open, files)?;
        let applied = reopened.applied;
        if applied < *synced {
            return Err(format!(
                "position: a state was synced up to {synced}, but says {applied} after a crash. \
                 `sync` must make all applied batches durable. If it does, check that \
                 {SAVES_POSITION}"
            ));
        }
        if applied > self.applied {
            return Err(format!(
                "position: a state has applied everything up to {}, but says {applied} after a \
                 crash. `applied` must return `Batch::last` of the last batch that was saved.",
                self.applied
            ));
        }
        Ok(Some((Box::new(reopened), applied)))
    }
}

#[allow(
    clippy::disallowed_methods,
    reason = "a process that is killed is told the place"
)]
pub(super) fn new_directory() -> Result<TempDir, String> {
    let place = env::var_os(PLACE).unwrap_or_else(|| MEMORY.into());
    let directory = tempfile::tempdir_in(place).or_else(|_| tempfile::tempdir());
    directory.map_err(failed("create a directory"))
}

/// Checks the position that an opened copy says it has.
pub(super) fn check_copy(expected: Position, found: Position) -> Result<(), String> {
    if found == expected {
        return Ok(());
    }
    Err(format!(
        "position: a copy contains everything up to {expected}, but says {found}. `copy` must \
         write the whole state with its position, as they are during the call. If it does, check \
         that {SAVES_POSITION}"
    ))
}

/// Fails for a copy that a node would refuse to send.
fn check_names(copy: &Path) -> io::Result<()> {
    let names = tree::walk(&System, copy)?;
    match names.iter().find(|name| name.contains('\\')) {
        Some(name) => Err(io::Error::other(format!(
            "`copy` has created {name:?}. A name in a copy can have no backslash"
        ))),
        None => Ok(()),
    }
}

fn failed<E: Display>(to: &'static str) -> impl FnOnce(E) -> String {
    move |error| format!("disk: cannot {to}: {error}")
}
