//! Saves the [`ControlState`] of a state on disk in the state's own transactions.
//!
//! Note 0 has the whole control state. Each further note has the entries of one batch, without
//! their commands, and with the outcomes of those that ran. A start applies them to the control
//! state again.
//!
//! ```text
//! note   format u8 = 1 to 3, number, term, index (varints), then the control state as MessagePack if the number is 0, or else items
//! item   length, entry without its commands, length, outcome or nothing
//! ```
//!
//! From format 2, a note can have a [`Window`]: in the control state, or as an item without an
//! entry. A second such item with nil follows, because 0.1.4 takes the last one.
//!
//! Format 3 has bundles. In place of one outcome, their items have a length and an outcome for each
//! command that ran.

use bytes::Bytes;
use quorate_clocks::codec::{Reader, put_varint};
use quorate_raft_node::{Index, Position, StoreError, Term};

use crate::agreement::Window;
use crate::answer::Outcome;
use crate::control::ControlState;
use crate::entry::Entry;
use crate::packed::{put, take, with_length};
use crate::{Note, codec};

/// Fewer bytes of notes are never replaced.
const MIN_REPLACED_BYTES: usize = 16 << 10;
const DAMAGED: &str = "it is damaged";

/// Writes the notes of one state.
#[derive(Default)]
pub(crate) struct NoteLog {
    /// The last entry that the state contains.
    pub(crate) applied: Position,
    /// The hashes up to that entry.
    pub(crate) window: Option<Window>,
    /// Ignores [`MIN_REPLACED_BYTES`], so that a short simulation replaces notes too.
    pub(crate) replaces_early: bool,
    /// The number of saved notes.
    count: u64,
    first_bytes: usize,
    later_bytes: usize,
    /// The items of the running batch.
    items: Vec<u8>,
}

impl NoteLog {
    pub(crate) fn read(saved: Vec<Vec<u8>>) -> Result<(Self, ControlState), StoreError> {
        let mut notes = Self::default();
        let mut control = ControlState::new();
        for bytes in saved {
            let count = notes.count;
            notes.replay(&bytes.into(), &mut control).map_err(|error| {
                format!(
                    "cannot read note {count}: {error}. `Stored::notes` must return all notes \
                     since the last one with the number 0, in order"
                )
            })?;
        }
        Ok((notes, control))
    }

    fn replay(&mut self, note: &Bytes, control: &mut ControlState) -> Result<(), StoreError> {
        let mut reader = Reader::new(note);
        let format = reader.u8()?;
        if !matches!(format, 1..=3) {
            Err(format!(
                "it has format {format}, which needs a newer quorate-raft"
            ))?;
        }
        let number = varint(&mut reader)?;
        if number != self.count {
            Err(format!("it has the number {number}"))?;
        }
        self.applied = Position {
            term: Term(varint(&mut reader)?),
            index: Index(varint(&mut reader)?),
        };
        self.count_note(number, note.len());
        if number == 0 {
            (*control, self.window) = ControlState::load(reader.rest())?;
            return Ok(());
        }
        self.window = None;
        while !reader.rest().is_empty() {
            let entry = take(&mut reader).ok_or(DAMAGED)?;
            let outcomes = take(&mut reader).ok_or(DAMAGED)?;
            if entry.is_empty() {
                self.window = self.window.or(codec::read_own(outcomes)?);
                continue;
            }
            let entry = Entry::decode(&note.slice_ref(entry));
            let entry = entry.ok_or("an entry needs a newer quorate-raft")?;
            let mut listed = Reader::new(outcomes);
            // No command runs, so the index does not matter.
            control.apply(Index::ZERO, &entry, |_, _| {
                let outcome = match entry {
                    Entry::Bundle(_) => take(&mut listed).ok_or(DAMAGED)?,
                    _ => outcomes,
                };
                // A slice would keep the whole note in the sessions.
                Ok(Outcome(Bytes::copy_from_slice(outcome)))
            })?;
        }
        Ok(())
    }

    /// Adds an entry to the next note. `bytes` is its encoding, and `ran` has the outcomes of those
    /// of its commands that have run.
    pub(crate) fn add(&mut self, entry: &Entry, bytes: &[u8], ran: &[Outcome]) {
        match entry {
            Entry::Write(_, command) => {
                let head = &bytes[..bytes.len() - command.bytes.len()];
                self.add_item([head, ran.first().map_or(&[], |outcome| &outcome.0)]);
            }
            Entry::Bundle(bundle) => {
                put(&bundle.without_commands(), &mut self.items);
                let lengths = ran.iter().map(|outcome| with_length(&outcome.0) as u64);
                put_varint(lengths.sum(), &mut self.items);
                for outcome in ran {
                    put(&outcome.0, &mut self.items);
                }
            }
            _ => self.add_item([bytes, &[]]),
        }
    }

    fn add_item(&mut self, parts: [&[u8]; 2]) {
        for part in parts {
            put(part, &mut self.items);
        }
    }

    /// Passes the next note to `commit`. The control state must contain all entries up to
    /// [`applied`](Self::applied).
    pub(crate) fn commit(
        &mut self,
        control: &ControlState,
        must_sync: bool,
        commit: impl FnOnce(Note<'_>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        // The control state is written again only when the later notes have outgrown it, so an
        // entry costs constant time on average.
        let is_outgrown = self.later_bytes > self.first_bytes
            && (self.later_bytes > MIN_REPLACED_BYTES || self.replaces_early);
        let number = if is_outgrown { 0 } else { self.count };
        let mut bytes = vec![control.format_number()];
        for value in [number, self.applied.term.0, self.applied.index.0] {
            put_varint(value, &mut bytes);
        }
        if let Some(window) = self.window {
            self.add_item([&[], &codec::write_own(Vec::new(), &window)]);
            self.add_item([&[], &[codec::NIL]]);
        }
        let items = std::mem::take(&mut self.items);
        if number == 0 {
            bytes = control.save(bytes, self.window);
        } else {
            bytes.extend(items);
        }
        self.count_note(number, bytes.len());
        commit(Note {
            number,
            bytes: &bytes,
            must_sync,
        })
    }

    fn count_note(&mut self, number: u64, bytes: usize) {
        debug_assert!(number == 0 || number == self.count, "notes have no gaps");
        self.count = number + 1;
        if number == 0 {
            self.first_bytes = bytes;
            self.later_bytes = 0;
        } else {
            self.later_bytes += bytes;
        }
    }
}

fn varint(reader: &mut Reader<'_>) -> Result<u64, &'static str> {
    reader.varint().map_err(|_| DAMAGED)
}
