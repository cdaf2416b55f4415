//! A replica does not depend on where its batches, and so its runs, are cut.

use std::path::Path;
use std::time::{Duration, SystemTime};

use proptest::prelude::*;
use quorate_raft_node::{Batch, DurableStateMachine, Payload, Position, Rest, StateMachine};
use quorate_test_kit::scaled;

use super::*;
use crate::control::WINDOW;
use crate::entry::SessionLimits;
use crate::notes::NoteLog;
use crate::replica::Replica;
use crate::{Context, Index, Note, Stored, Term};

/// The command with which `apply` fails. Every other one is the length of its response.
const FAILS: u32 = u32::MAX;

/// What each command has seen.
#[derive(Debug, Default, Deserialize, PartialEq, Serialize)]
struct Journal(Vec<(u32, u64, SystemTime, u64)>);

impl App for Journal {
    type Command = u32;
    type Response = Bytes;

    fn apply_in(&mut self, length: u32, at: &Context) -> Result<Bytes, StoreError> {
        self.0.push((length, at.index().0, at.time(), at.seed()));
        if length == FAILS {
            Err("the command fails")?;
        }
        Ok(vec![self.0.len() as u8; length as usize].into())
    }
}

#[derive(Default)]
struct OnDisk {
    journal: Journal,
    notes: Vec<Vec<u8>>,
}

impl App for OnDisk {
    type Command = u32;
    type Response = Bytes;

    fn apply_in(&mut self, length: u32, at: &Context) -> Result<Bytes, StoreError> {
        self.journal.apply_in(length, at)
    }
}

impl Stored for OnDisk {
    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        Ok(self.notes.clone())
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        self.notes.truncate(note.number as usize);
        self.notes.push(note.bytes.to_vec());
        Ok(())
    }

    fn copy(&mut self, _: &Path) -> Result<Rest, StoreError> {
        Err("no test copies this state".into())
    }
}

fn writes(first: Ticket, like: &Command, lengths: impl IntoIterator<Item = u32>) -> Vec<Entry> {
    let write = |(length, sequence)| {
        let command = Command {
            bytes: Command::of::<Journal>(&length, Purpose::Write)
                .unwrap()
                .bytes,
            ..like.clone()
        };
        Entry::Write(Ticket { sequence, ..first }, command)
    };
    let numbered = lengths.into_iter().zip(first.sequence..);
    numbered.map(write).collect()
}

fn lead(sessions: u64) -> Entry {
    let idle = Duration::from_secs(10);
    let limits = SessionLimits { sessions, idle };
    Entry::Lead { floor: 0, limits }
}

/// The first entries of each log. They open the sessions of [`session`].
fn beginning(is_timed: bool) -> Vec<Entry> {
    let format = is_timed.then_some(Entry::Format {
        encoding: Encoding::Second,
        stamp: 1,
        first: Bytes::new(),
    });
    let rest = [lead(3), Entry::Open { key: 0 }, Entry::Open { key: 1 }];
    format.into_iter().chain(rest).collect()
}

fn session(key: u64) -> Session {
    let mut ledger = Ledger::new();
    (0..=key).map(|key| ledger.open(key)).last().unwrap()
}

/// The numbers repeat, overlap, come out of order, grow by a byte, and pass the end of the window.
fn bundle() -> impl Strategy<Value = Vec<Entry>> {
    let first = prop_oneof![0..40_u64, 110..135_u64, WINDOW - 20..WINDOW + 5];
    let first_open = prop_oneof![4 => Just(0), 1 => 0..135_u64];
    let ticket = (0..2_u64, first, first_open).prop_map(|(key, sequence, first_open)| Ticket {
        session: session(key),
        sequence,
        first_open: first_open.min(sequence),
    });
    let command = (
        prop_oneof![9 => Just(1), 1 => Just(2)],
        prop::option::weighted(0.2, 1..3_u64),
        prop::option::weighted(0.1, 0..3_u64),
        prop::option::weighted(0.9, prop_oneof![0..3_u64, any::<u32>().prop_map(u64::from)]),
    );
    let command = command.prop_map(|(since, token, number, stamp)| Command {
        since,
        token,
        stamp,
        ..number.map_or_else(plain, |number| numbered(1, number, 0))
    });
    let length = prop_oneof![300 => 0..4_u32, 1 => Just(FAILS)];
    let lengths = prop::collection::vec(length, 1..24);
    (ticket, command, lengths).prop_map(|(first, like, lengths)| writes(first, &like, lengths))
}

fn log() -> impl Strategy<Value = Vec<Entry>> {
    let tick = |seconds| Entry::Tick {
        elapsed: Duration::from_secs(seconds),
    };
    let other = prop_oneof![
        4 => (0..8_u64).prop_map(tick),
        1 => (1..4_u64).prop_map(lead),
        1 => Just(Entry::Open { key: 7 }),
    ];
    let parts = prop_oneof![4 => bundle(), 1 => other.prop_map(|entry| vec![entry])];
    let parts = prop::collection::vec(parts, 1..12);
    (any::<bool>(), parts)
        .prop_map(|(is_timed, parts)| [beginning(is_timed), parts.concat()].concat())
}

/// Applies a log to a state in memory and to one on disk, in batches of these sizes. Beside each,
/// a replica applies one entry at a time, so that it sees no run.
fn assert_cuts_change_nothing(log: &[Entry], sizes: &[usize]) {
    // A window of the digests ends early in the log.
    let entries = Vec::from_iter(log.iter().zip(1_000..).map(|(entry, index)| {
        let position = Position {
            term: Term(1),
            index: Index(index),
        };
        let payload = Payload::Command(entry.encode());
        quorate_raft_node::Entry { position, payload }
    }));
    for is_on_disk in [false, true] {
        let [mut cut, mut single] = [(); 2].map(|()| {
            let replica = if is_on_disk {
                Replica::first(OnDisk::default())
            } else {
                Replica::first(Journal::default())
            };
            let turned_on = replica.history.borrow_mut().page(Index(999), Index(999));
            turned_on.unwrap();
            replica
        });
        let apply = |replica: &mut Replica, entries| {
            let applied = if is_on_disk {
                DurableStateMachine::apply(replica, Batch::new(entries))
            } else {
                replica.try_apply_batch(Batch::new(entries))
            };
            applied.map_err(|error| error.to_string())
        };
        let mut rest = &entries[..];
        for size in sizes.iter().cycle() {
            let Some(batch) = rest
                .split_off(..rest.len().min(*size))
                .filter(|it| !it.is_empty())
            else {
                break;
            };
            let each = batch.chunks(1).map(|entry| apply(&mut single, entry));
            let expected = each.collect::<Result<Vec<_>, _>>().map(|it| it.concat());
            assert!(apply(&mut cut, batch) == expected, "the effects differ");
            let last = batch[batch.len() - 1].position.index;
            assert_equal(&cut, &single, last, is_on_disk);
            if expected.is_err() {
                break;
            }
            if is_on_disk {
                let (_, replayed) = NoteLog::read(cut.app::<OnDisk>().notes.clone()).unwrap();
                assert!(
                    saved(&replayed) == saved(&single.control),
                    "the notes differ"
                );
            }
        }
    }
}

fn saved(control: &ControlState) -> Vec<u8> {
    control.save(Vec::new(), None)
}

fn assert_equal(cut: &Replica, single: &Replica, last: Index, is_on_disk: bool) {
    assert_eq!(cut.hashes.saved(), single.hashes.saved());
    assert!(
        saved(&cut.control) == saved(&single.control),
        "the sessions differ"
    );
    let changes = |replica: &Replica| {
        let page = replica.history.borrow_mut().page(Index(999), last);
        page.map(|page| page.changes)
    };
    assert!(changes(cut) == changes(single), "the changes differ");
    if is_on_disk {
        assert_eq!(cut.app::<OnDisk>().journal, single.app::<OnDisk>().journal);
    } else {
        assert!(cut.snapshot() == single.snapshot(), "the snapshots differ");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(200)))]

    #[test]
    fn any_cuts_give_the_same_replica(
        log in log(),
        sizes in prop::collection::vec(1..60_usize, 1..5),
    ) {
        assert_cuts_change_nothing(&log, &sizes);
    }
}

/// The same bundle twice, as after a lost answer.
fn retried(lengths: &[u32]) -> Vec<Entry> {
    let first = Ticket {
        session: session(0),
        sequence: 0,
        first_open: 0,
    };
    let stamped = Command {
        stamp: Some(5),
        ..plain()
    };
    let bundle = writes(first, &stamped, lengths.iter().copied());
    [beginning(true), bundle.clone(), bundle].concat()
}

#[test]
fn a_run_that_exceeds_the_window_of_its_session_gives_the_same_replica() {
    assert_cuts_change_nothing(&retried(&[1; WINDOW as usize + 9]), &[5_000]);
}

#[test]
fn a_run_whose_responses_exceed_their_session_gives_the_same_replica() {
    let lengths = [1, 3 << 20, 2, 3 << 20, 3 << 20, 3, 9 << 20, 4, 5];
    assert_cuts_change_nothing(&retried(&lengths), &[100]);
}

#[test]
fn a_run_stops_at_the_command_that_fails() {
    let log = retried(&[1, 2, FAILS, 3]);
    assert_cuts_change_nothing(&log, &[100]);
}
