//! The control state of a state on disk.

use std::time::Duration;

use super::*;
use crate::entry::SessionLimits;
use crate::notes::NoteLog;
use crate::{Index, NodeId, Term, codec};

/// Saves one note for each entry.
pub(super) struct Disk {
    pub(super) ledger: Ledger,
    notes: NoteLog,
    pub(super) saved: Vec<Vec<u8>>,
}

impl Disk {
    pub(super) fn new() -> Self {
        Self {
            ledger: Ledger::new(),
            notes: NoteLog::default(),
            saved: Vec::new(),
        }
    }

    pub(super) fn apply(&mut self, entry: &Entry) -> Effect {
        let runs = self.ledger.runs;
        let answer = self.ledger.apply(entry);
        let ran = Vec::from_iter((runs + 1..=self.ledger.runs).map(|run| outcome(&run)));
        self.notes.add(entry, &entry.encode(), &ran);
        self.notes.applied.term = Term(1);
        self.notes.applied.index = Index(self.notes.applied.index.0 + 1);
        let committed = self.notes.commit(&self.ledger.control, false, |note| {
            self.saved.truncate(note.number as usize);
            self.saved.push(note.bytes.to_vec());
            Ok(())
        });
        committed.unwrap();
        answer
    }

    pub(super) fn restart(&mut self) {
        let (notes, control) = NoteLog::read(self.saved.clone()).unwrap();
        let bytes = |control: &ControlState| codec::write_own(Vec::new(), control);
        assert_eq!(bytes(&control), bytes(&self.ledger.control));
        assert_eq!(notes.applied, self.notes.applied);
        self.notes = notes;
        self.ledger.control = control;
    }
}

#[test]
fn sessions_commit_with_the_state_so_a_retry_after_a_restart_does_not_run() {
    let mut disk = Disk::new();
    let session = disk.ledger.open(1);
    for sequence in 0..3 {
        let entry = write(session, sequence, plain());
        disk.apply(&entry);
        disk.restart();
        assert_eq!(disk.apply(&entry), response(sequence + 1));
    }
}

#[test]
fn notes_replay_to_the_same_book_and_are_replaced_when_they_outgrow_it() {
    let mut disk = Disk::new();
    let session = disk.ledger.open(1);
    let limits = SessionLimits::default();
    let elapsed = Duration::from_secs(50);
    for step in 0..1_500 {
        disk.apply(&match step % 7 {
            0 => Entry::Open { key: step },
            1 => Entry::Lead { floor: 9, limits },
            2 => Entry::Tick { elapsed },
            3 => Entry::Versions(vec![(NodeId(1), 2), (NodeId(2), (step / 700) as u32)]),
            4 => write(session, step, plain()),
            _ => write(session, step, numbered(1, step / 14, 0)),
        });
        if step % 100 == 0 {
            disk.restart();
        }
    }
    disk.restart();
    assert!(disk.saved.len() < 1_000, "{}", disk.saved.len());
}

#[test]
fn missing_or_reordered_notes_are_an_error_that_names_the_rule() {
    let mut disk = Disk::new();
    for key in 0..3 {
        disk.apply(&Entry::Open { key });
    }
    for (order, expected) in [
        (&[1, 2][..], "note 0: it has the number 1"),
        (&[0, 2], "note 1: it has the number 2"),
        (&[0, 2, 1], "note 1: it has the number 2"),
        (&[0, 1, 1], "note 2: it has the number 1"),
    ] {
        let saved = order.iter().map(|at: &usize| disk.saved[*at].clone());
        let why = NoteLog::read(saved.collect()).err().unwrap().to_string();
        assert!(why.contains(expected), "{why}");
        assert!(why.contains("`Stored::notes` must return all"), "{why}");
    }
}

#[test]
fn only_the_window_of_the_last_note_counts() {
    let mut disk = Disk::new();
    for window in [Some((1, 7).into()), Some((1, 8).into()), None] {
        disk.notes.window = window;
        disk.apply(&Entry::Open { key: 1 });
        disk.restart();
        assert_eq!(disk.notes.window, window);
    }
    assert!(disk.saved[0].ends_with(b"\xa6window\x92\x01\x07"));
    assert!(disk.saved[1].ends_with(&[0, 3, 0x92, 1, 8, 0, 1, 0xc0]));
}
