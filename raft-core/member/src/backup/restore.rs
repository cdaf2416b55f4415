//! Turns a backup into the first state of a new cluster.

use quorate_raft_node::{Index, StateMachine, StoreError};

use super::Scratch;
pub(crate) use super::format::Saved;
use crate::agreement::Window;
use crate::notes::NoteLog;
use crate::replica::{Replica, open};
use crate::settings::RAISE_VERSION;
use crate::{Handles, Stored};

/// The number after which the fencing tokens of a restored cluster continue. It is an error if it
/// is below `newest`, the largest number in the backup. `after` is the operator's minimum.
///
/// The old cluster kept running after the backup, and so did every cluster that was restored
/// before. The file cannot tell which numbers they used. But a cluster uses fewer than a million
/// numbers per second, so the wall clock time in microseconds is beyond all of them. Nothing is
/// added to the time: a later restore would fall behind a cluster whose numbers are ahead of the
/// clock.
pub fn continue_after(newest: u64, micros: u64, after: Option<u64>) -> Result<u64, u64> {
    let start = micros.max(after.unwrap_or(0));
    if start < newest {
        Err(start)
    } else {
        Ok(start)
    }
}

impl Saved {
    /// Opens the state. A state on disk lives in `folder`.
    pub(crate) fn load<A: Stored>(
        &self,
        folder: &Scratch,
        handles: &Handles,
    ) -> Result<Replica, StoreError> {
        if !self.has_kind_of::<A>() {
            let kind = if self.head.is_in_memory {
                "in memory"
            } else {
                "on disk"
            };
            Err(format!(
                "it has a state {kind}, unlike this program. Convert it with `Member::found_from`"
            ))?;
        }
        if self.head.is_in_memory {
            let mut replica = Replica::open::<A>(&folder.path, handles)?;
            replica.restore(&self.snapshot()?)?;
            return Ok(replica);
        }
        self.unpack(&*folder.files, &folder.path)?;
        let replica = Replica::open::<A>(&folder.path, handles)?;
        let found = replica.control.command_index(replica.notes.applied.index);
        let index = self.head.backup.index;
        if found < index {
            Err(format!(
                "it reaches index {index}, but `Stored::open` finds a state at index {found}. Use \
                 the program that saved it, and check its `Stored::copy`"
            ))?;
        }
        Ok(replica)
    }

    /// Like [`load`](Self::load), for a backup of the type `Old`.
    pub(crate) fn convert<Old: Stored, A: Stored>(
        &self,
        folder: &Scratch,
        handles: &Handles,
        convert: impl FnOnce(&Old, &mut A) -> Result<(), StoreError>,
    ) -> Result<Replica, StoreError> {
        if self.has_kind_of::<A>() && !self.has_kind_of::<Old>() {
            return self.load::<A>(folder, handles);
        }
        let old = self.load::<Old>(folder, handles)?;
        // The old state can have a file or a folder of any fixed name.
        let name = format!("converted-{}", folder.files.random());
        let directory = folder.path.join(name);
        folder.files.create_directory(&directory)?;
        let mut app = open::<A>(&directory, handles)?;
        convert(old.app(), &mut app)?;
        let mut new = Replica::first(app);
        new.control = old.control;
        Ok(new)
    }

    /// Separates the state of this backup from its old cluster.
    pub(crate) fn renew(
        &self,
        replica: &mut Replica,
        micros: u64,
        after: Option<u64>,
    ) -> Result<(), StoreError> {
        let newest = replica.control.token().max(self.head.saved_at);
        let token = continue_after(newest, micros, after).map_err(|start| {
            format!(
                "its fencing tokens can reach {newest}, but new ones would continue after {start}. \
                 They follow the wall clock in microseconds. Correct the clock, or set \
                 `restore_after` (QUORATE_RESTORE_AFTER) above all tokens that were ever given \
                 out"
            )
        })?;
        replica.control.restore(token);
        // All members begin here, so they can compare their first responses.
        replica.hashes.restore(Some(Window::default()));
        // The next note replaces all others, and has the new control state.
        replica.notes = NoteLog::default();
        // The state may contain indexes as ids, so those of new commands continue after the backup.
        let extra = replica.control.extra_commands();
        replica.notes.applied.index = Index(self.head.backup.index.0.saturating_sub(extra));
        Ok(())
    }

    const fn has_kind_of<A: Stored>(&self) -> bool {
        self.head.is_in_memory == A::IN_MEMORY.is_some()
    }

    pub(crate) fn check_version(&self, own: u32) -> Result<(), String> {
        let version = self.head.backup.version;
        if version > own {
            Err(format!(
                "it has version {version}, but this program announces `App::VERSION` {own}. \
                 {RAISE_VERSION}"
            ))?;
        }
        Ok(())
    }
}
