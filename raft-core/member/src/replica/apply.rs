//! Applies committed entries to a replica.
//!
//! The entries of a bundle form a [run](RunHead). Only its first write is decoded and checked. Each
//! command still has its own index, seed and outcome.

use std::iter::Peekable;

use bytes::Bytes;
use quorate_raft_node::{Batch, Index, StoreError};

use super::{AnyApp, Replica, check_version};
use crate::Context;
use crate::agreement::{Hashes, MARKER};
use crate::answer::{Effect, Outcome};
use crate::changes::Subscribers;
use crate::codec::Encoding;
use crate::control::ControlState;
use crate::entry::{Entry, RunHead};
use crate::format::Format;
use crate::history::History;
use crate::notes::NoteLog;

impl Replica {
    /// If `is_noted`, each entry also goes into the next note of a state on disk.
    pub(super) fn apply_all(
        &mut self,
        batch: Batch<'_>,
        is_noted: bool,
    ) -> Result<Vec<Effect>, StoreError> {
        let mut entries = batch.commands().peekable();
        let first = entries.peek().map(|(index, _)| *index);
        (self.history.get_mut()).begin_after(first.map_or_else(|| batch.last().index, Index::prev));
        let mut effects = Vec::with_capacity(entries.size_hint().1.unwrap_or(0));
        while let Some((index, bytes)) = entries.next() {
            let applied = self.apply_entry(index, bytes, is_noted);
            let (effect, head) = applied.map_err(|error| failed_at(index, &error))?;
            effects.push(effect);
            if let Some(head) = head
                && let Some((_, next)) = entries.peek()
                && (head.command(next, head.ticket.sequence.wrapping_add(1))).is_some()
            {
                self.continue_run(head, &mut entries, &mut effects, is_noted)?;
            }
        }
        self.hashes.reach(batch.last().index);
        Ok(effects)
    }

    /// Also returns the head of a write whose command has run, if a run can follow it.
    pub(super) fn apply_entry<'a>(
        &mut self,
        index: Index,
        bytes: &'a Bytes,
        is_noted: bool,
    ) -> Result<(Effect, Option<RunHead<'a>>), StoreError> {
        let entry = Entry::decode(bytes).ok_or(
            "it is from another program, or from a newer quorate-raft. Upgrade this member",
        )?;
        let format = self.control.format();
        let version = self.control.version();
        let encoding = self.control.encoding();
        self.hashes.reach(index);
        // No command has run yet.
        if self.control.token() == 0 && self.control.sessions() == 0 {
            self.hashes.restart();
        }
        let mut has_run = false;
        let mut noted = None;
        let (control, mut runner, _) = self.split();
        let effect = control.apply(&entry, |command, time, key| {
            let outcome = runner.run(command, &Context::at(index, time, key))?;
            has_run = true;
            noted = is_noted.then(|| outcome.clone());
            Ok(outcome)
        })?;
        check_version(&self.control, self.app.version())?;
        // No entry undoes an upgrade.
        debug_assert!(self.control.version() >= version);
        debug_assert!(self.control.encoding() >= encoding);
        debug_assert!(!has_run || matches!(effect, Effect::Settled(_)));
        match &entry {
            Entry::Format { first, .. } if format == Format::Unset => self.adopt(first)?,
            Entry::Format { .. } if format == Format::Released => self.hashes.restart(),
            // In format 1, 0.1.0 may have applied this entry to some states, without a migration.
            Entry::Versions(_) if format >= Format::Timed => self.migrate(version)?,
            Entry::Tick { .. } if entry == MARKER => self.hashes.markers.reach(index, &*self.app),
            _ => {}
        }
        if is_noted {
            let head = &bytes[..bytes.len() - entry.command_bytes()];
            debug_assert!(Entry::decode(&bytes.slice_ref(head)).is_some());
            self.notes.add(head, noted.as_ref());
        }
        Ok((effect, RunHead::of(&entry, bytes).filter(|_| has_run)))
    }

    /// Takes the entries that continue a run, as far as the sessions have room for them.
    fn continue_run<'a>(
        &mut self,
        head: RunHead<'_>,
        entries: &mut Peekable<impl Iterator<Item = (Index, &'a Bytes)>>,
        effects: &mut Vec<Effect>,
        is_noted: bool,
    ) -> Result<(), StoreError> {
        let (control, mut runner, notes) = self.split();
        let time = control.time();
        control.continue_run(&head.ticket, |sequence| {
            let &(index, bytes) = entries.peek()?;
            let command = head.command(bytes, sequence)?;
            entries.next();
            runner.hashes.reach(index);
            let context = Context::at(index, time, head.ticket.session.key);
            let outcome = match runner.run(command, &context) {
                Ok(outcome) => outcome,
                Err(error) => return Some(Err(failed_at(index, &error))),
            };
            if is_noted {
                notes.add(&bytes[..bytes.len() - command.len()], Some(&outcome));
            }
            effects.push(Effect::Settled(outcome.clone()));
            Some(Ok(outcome))
        })
    }

    fn split(&mut self) -> (&mut ControlState, Runner<'_>, &mut NoteLog) {
        let runner = Runner {
            encoding: self.control.encoding(),
            is_upgrading: self.is_upgrading(),
            app: &mut *self.app,
            hashes: &mut self.hashes,
            subscribers: &mut self.subscribers,
            history: self.history.get_mut(),
        };
        (&mut self.control, runner, &mut self.notes)
    }
}

#[cold]
fn failed_at(index: Index, error: &StoreError) -> StoreError {
    format!("at entry {index}: {error}").into()
}

/// The parts of a replica that a command changes.
struct Runner<'a> {
    encoding: Encoding,
    is_upgrading: bool,
    app: &'a mut dyn AnyApp,
    hashes: &'a mut Hashes,
    subscribers: &'a mut Subscribers,
    history: &'a mut History,
}

impl Runner<'_> {
    #[inline(always)]
    fn run(&mut self, command: &[u8], context: &Context) -> Result<Outcome, StoreError> {
        let of_type = &mut self.hashes.of_type;
        let (outcome, hash) = self.app.apply(command, context, self.encoding, of_type)?;
        self.hashes.add((!self.is_upgrading).then_some(hash));
        self.subscribers.publish(context.index(), command, &outcome);
        self.history.push(context.index(), command, &outcome);
        Ok(outcome)
    }
}
