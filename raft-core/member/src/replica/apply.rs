//! Applies committed entries to a replica.
//!
//! An entry is applied whole, also if it is a [bundle](crate::entry::Bundle). Reads, snapshots and
//! commits happen only between two calls, and a failure stops the member before the next one.

use bytes::Bytes;
use quorate_raft_node::{Batch, Index, StoreError};

use super::{Replica, check_version};
use crate::Context;
use crate::agreement::MARKER;
use crate::answer::{Effect, Outcome};
use crate::entry::Entry;
use crate::format::Format;

/// What the entries of one batch share.
pub(super) struct Applying<'a> {
    /// Learns which command has begun, for clients that wait and for the report of a panic.
    batch: Batch<'a>,
    /// For a state on disk: the outcomes of the current entry's commands that have run.
    noted: Option<Vec<Outcome>>,
}

impl<'a> Applying<'a> {
    /// If `is_noted`, each entry also goes into the next note of a state on disk.
    pub(super) fn new(batch: Batch<'a>, is_noted: bool) -> Self {
        let noted = is_noted.then(Vec::new);
        Self { batch, noted }
    }
}

impl Replica {
    pub(super) fn apply_all(
        &mut self,
        batch: Batch<'_>,
        is_noted: bool,
    ) -> Result<Vec<Effect>, StoreError> {
        let mut entries = batch.commands().peekable();
        let first = entries.peek().map(|(index, _)| *index);
        let before = first.map_or_else(|| batch.last().index, Index::prev);
        (self.history.get_mut()).begin_after(self.control.command_index(before));
        let mut applying = Applying::new(batch, is_noted);
        let mut effects = Vec::with_capacity(entries.size_hint().1.unwrap_or(0));
        for (index, bytes) in entries {
            effects.push(self.apply_entry(index, bytes, &mut applying)?);
        }
        self.hashes.reach(batch.last().index);
        Ok(effects)
    }

    pub(super) fn apply_entry(
        &mut self,
        index: Index,
        bytes: &Bytes,
        applying: &mut Applying<'_>,
    ) -> Result<Effect, StoreError> {
        let failed = |error: StoreError| format!("at entry {index}: {error}");
        let entry = Entry::decode(bytes).ok_or_else(|| {
            let why =
                "it is from another program, or from a newer quorate-raft. Upgrade this member";
            failed(why.into())
        })?;
        let format = self.control.format();
        let version = self.control.version();
        let encoding = self.control.encoding();
        self.hashes.reach(index);
        // No command has run yet.
        if self.control.token() == 0 && self.control.sessions() == 0 {
            self.hashes.restart();
        }
        let effect = self.run_commands(index, &entry, applying)?;
        check_version(&self.control, self.app.version()).map_err(failed)?;
        // No entry undoes an upgrade.
        debug_assert!(self.control.version() >= version);
        debug_assert!(self.control.encoding() >= encoding);
        match &entry {
            Entry::Format { first, .. } if format == Format::Unset => {
                self.adopt(first).map_err(failed)?;
            }
            Entry::Format { .. } if format == Format::Released => self.hashes.restart(),
            // In format 1, 0.1.0 may have applied this entry to some states, without a migration.
            Entry::Versions(_) if format >= Format::Timed => {
                self.migrate(version).map_err(failed)?;
            }
            Entry::Tick { .. } if entry == MARKER => self.hashes.markers.reach(index, &*self.app),
            _ => {}
        }
        if let Some(ran) = &mut applying.noted {
            self.notes.add(&entry, bytes, ran);
            ran.clear();
        }
        Ok(effect)
    }

    /// Applies the entry to the control state, and runs the commands that it lets pass.
    fn run_commands(
        &mut self,
        index: Index,
        entry: &Entry,
        applying: &mut Applying<'_>,
    ) -> Result<Effect, StoreError> {
        let encoding = self.control.encoding();
        let is_upgrading = self.is_upgrading();
        let history = self.history.get_mut();
        applying.batch.note_begun(self.control.command_index(index));
        self.control.apply(index, entry, |command, context| {
            let context = &context.in_entry(index);
            applying.batch.note_begun(context.index());
            let of_type = &mut self.hashes.of_type;
            let applied = self.app.apply(command, context, encoding, of_type);
            let (outcome, hash) = applied.map_err(|it| failed_in(index, entry, context, &it))?;
            self.hashes.add((!is_upgrading).then_some(hash));
            self.subscribers.publish(context.index(), command, &outcome);
            history.push(context.index(), command, &outcome);
            if let Some(ran) = &mut applying.noted {
                ran.push(outcome.clone());
            }
            Ok(outcome)
        })
    }
}

#[cold]
fn failed_in(index: Index, entry: &Entry, context: &Context, error: &StoreError) -> StoreError {
    let command = context.index();
    if command == index && !matches!(entry, Entry::Bundle(_)) {
        return format!("at entry {index}: {error}").into();
    }
    format!("at entry {index}, in the command with the index {command}: {error}").into()
}
