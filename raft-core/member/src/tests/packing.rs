//! A replica does not depend on how its writes are packed into entries.

use std::cell::RefCell;
use std::path::Path;
use std::time::{Duration, SystemTime};

use expect_test::expect;
use proptest::prelude::*;
use proptest::sample::Index as Pick;
use quorate_raft_node::{Batch, DurableStateMachine, Payload, Position, Rest, StateMachine};
use quorate_test_kit::scaled;

use super::format_2::{stamped, switch};
use super::formats::show;
use super::*;
use crate::control::WINDOW;
use crate::entry::{MAX_HEAD_BYTES, SessionLimits, commands_in, pack, split};
use crate::replica::Replica;
use crate::{Handles, Note, Stored, Term};

type Write = (Ticket, Command);

/// The command with which `apply` fails. Every other one is the length of its response.
const FAILS: u32 = u32::MAX;

/// What each command has seen.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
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

#[derive(Clone, Default)]
struct OnDisk {
    journal: Journal,
    notes: Vec<Vec<u8>>,
}

thread_local! {
    /// What the next `open` finds.
    static SAVED: RefCell<OnDisk> = RefCell::default();
}

impl App for OnDisk {
    type Command = u32;
    type Response = Bytes;

    fn apply_in(&mut self, length: u32, at: &Context) -> Result<Bytes, StoreError> {
        self.journal.apply_in(length, at)
    }
}

impl Stored for OnDisk {
    fn open(_: &Path) -> Result<Self, StoreError> {
        Ok(SAVED.take())
    }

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

/// A replica, and the end of its log.
struct Subject {
    replica: Replica,
    is_on_disk: bool,
    last: Index,
}

impl Subject {
    /// Has the sessions of [`session`].
    fn new(is_on_disk: bool, is_timed: bool) -> Self {
        let replica = if is_on_disk {
            Replica::first(OnDisk::default())
        } else {
            Replica::first(Journal::default())
        };
        let mut subject = Self {
            replica,
            is_on_disk,
            last: Index::ZERO,
        };
        let format = is_timed.then(|| switch(Encoding::Second));
        let rest = [lead(3), Entry::Open { key: 0 }, Entry::Open { key: 1 }];
        let entries = format.into_iter().chain(rest).map(|entry| entry.encode());
        subject.apply(entries.collect()).unwrap();
        subject
    }

    fn with_bundles(is_on_disk: bool) -> Self {
        let mut subject = Self::new(is_on_disk, true);
        subject.apply(vec![Entry::Bundles.encode()]).unwrap();
        subject
    }

    /// Applies one batch, and returns the effect of each write or other entry.
    fn apply(&mut self, entries: Vec<Bytes>) -> Result<Vec<Effect>, String> {
        let entries = Vec::from_iter(entries.into_iter().map(|bytes| {
            self.last = self.last.next();
            let position = Position {
                term: Term(1),
                index: self.last,
            };
            let payload = Payload::Command(bytes);
            quorate_raft_node::Entry { position, payload }
        }));
        let effects = if self.is_on_disk {
            DurableStateMachine::apply(&mut self.replica, Batch::new(&entries))
        } else {
            self.replica.try_apply_batch(Batch::new(&entries))
        };
        let effects = effects.map_err(|error| error.to_string())?.into_iter();
        let each = effects.flat_map(|effect| match effect {
            Effect::Bundle(each) => each,
            effect => vec![effect],
        });
        Ok(each.collect())
    }

    /// Continues from the notes, or from a snapshot.
    fn restart(&mut self) {
        if self.is_on_disk {
            SAVED.set(self.replica.app::<OnDisk>().clone());
            self.replica = Replica::open::<OnDisk>(Path::new(""), &Handles::default()).unwrap();
        } else {
            let snapshot = self.replica.snapshot();
            self.replica = Replica::first(Journal::default());
            self.replica.restore(&snapshot).unwrap();
        }
    }

    fn journal(&self) -> &Journal {
        if self.is_on_disk {
            &self.replica.app::<OnDisk>().journal
        } else {
            self.replica.app()
        }
    }

    fn last_command(&self) -> Index {
        self.replica.control.command_index(self.last)
    }

    /// The first call begins the history.
    fn changes_after(&self, after: Index) -> Result<Vec<(Index, Bytes, Outcome)>, String> {
        let mut history = self.replica.history.borrow_mut();
        let page = history.page(after, self.last_command())?;
        Ok(page.changes.into())
    }

    /// The saved control state up to its count, which is its last field.
    fn control_without_count(&self) -> Vec<u8> {
        let mut bytes = self.replica.control.save(Vec::new(), None);
        let count = bytes
            .array_windows()
            .rposition(|it| it == b"extra_commands");
        bytes.truncate(count.unwrap_or(bytes.len()));
        bytes
    }
}

fn lead(sessions: u64) -> Entry {
    let idle = Duration::from_secs(10);
    let limits = SessionLimits { sessions, idle };
    Entry::Lead { floor: 0, limits }
}

fn session(key: u64) -> Session {
    let mut ledger = Ledger::new();
    (0..=key).map(|key| ledger.open(key)).last().unwrap()
}

fn of_length(length: u32, like: &Command) -> Command {
    let command = Command::of::<Journal>(&length, Purpose::Write).unwrap();
    Command {
        bytes: command.bytes,
        ..like.clone()
    }
}

/// The writes of one session, numbered from 0.
fn consecutive(lengths: &[u32]) -> Vec<Write> {
    let session = session(0);
    let write = |(sequence, length): (u64, &u32)| {
        let ticket = Ticket {
            session,
            sequence,
            first_open: 0,
        };
        (ticket, of_length(*length, &stamped(15)))
    };
    (0..).zip(lengths).map(write).collect()
}

fn entries(writes: &[Write], max_bytes: usize) -> Vec<Bytes> {
    pack(&split(writes, max_bytes))
}

#[derive(Clone, Debug)]
enum Step {
    /// With the limit for the size of its bundles.
    Attempt(Vec<Write>, usize),
    Other(Entry),
    /// Ends a batch.
    Cut,
    /// Ends a batch, and restarts the replica with bundles.
    Restart,
}

/// One replica gets an entry for each write. The other one gets bundles from the switch on. Even
/// their indexes and seeds are equal, because the count makes up for the missing entries.
fn assert_packing_changes_nothing(steps: &[Step]) {
    for is_on_disk in [false, true] {
        let [mut single, mut packed] = [(); 2].map(|()| Subject::new(is_on_disk, true));
        let mut is_switched = false;
        for batch in steps.split_inclusive(|step| matches!(step, Step::Cut | Step::Restart)) {
            let mut of_single = Vec::new();
            let mut of_packed = Vec::new();
            for step in batch {
                match step {
                    Step::Attempt(writes, max_bytes) => {
                        of_single.extend(entries(writes, 0));
                        of_packed.extend(entries(writes, if is_switched { *max_bytes } else { 0 }));
                    }
                    Step::Other(entry) => {
                        is_switched |= *entry == Entry::Bundles;
                        of_single.push(entry.encode());
                        of_packed.push(entry.encode());
                    }
                    Step::Cut | Step::Restart => {}
                }
            }
            if of_single.is_empty() {
                continue;
            }
            let before = single.last;
            for subject in [&single, &packed] {
                subject.changes_after(before).unwrap();
            }
            let effects = single.apply(of_single).unwrap();
            assert!(packed.apply(of_packed).unwrap() == effects, "other effects");
            assert_eq!(packed.last_command(), single.last);
            let changes = single.changes_after(before);
            assert!(packed.changes_after(before) == changes, "other changes");
            if matches!(batch, [.., Step::Restart]) {
                packed.restart();
            }
            assert_eq!(packed.last_command(), single.last);
            assert_eq!(packed.journal(), single.journal());
            let control = single.control_without_count();
            assert!(packed.control_without_count() == control, "other sessions");
            // The windows of the digests count entries, so only the first one has equal commands.
            if single.last <= Index(1_024) {
                assert_eq!(packed.replica.hashes.saved(), single.replica.hashes.saved());
            }
        }
    }
}

/// The numbers overlap with those of other attempts, have gaps, grow by a byte, and pass the end of
/// the window. Most writes share the version and the token of the first one.
fn attempt() -> impl Strategy<Value = Vec<Write>> {
    let first = prop_oneof![0..40_u64, 110..135_u64, WINDOW - 20..WINDOW + 5];
    let first_open = prop_oneof![4 => Just(0), 1 => 0..135_u64];
    let terms = || {
        let since = prop_oneof![9 => Just(1), 1 => Just(2)];
        (since, prop::option::weighted(0.2, 1..3_u64))
    };
    let write = (
        prop_oneof![9 => Just(1), 1 => 0..4_u64],
        prop::option::weighted(0.15, terms()),
        prop::option::weighted(0.1, (0..2_u64, 0..4_u64, 0..2_u128)),
        0..4_u32,
    );
    let writes = prop::collection::vec(write, 1..24);
    let parts = (0..2_u64, first, first_open, terms(), writes);
    parts.prop_map(|(key, first, first_open, usual, writes)| {
        let mut ticket = Ticket {
            session: session(key),
            sequence: first,
            first_open: first_open.min(first),
        };
        let writes = writes.into_iter().map(|(step, terms, number, length)| {
            let (since, token) = terms.unwrap_or(usual);
            let like = number.map_or_else(plain, |(writer, it, print)| numbered(writer, it, print));
            let command = Command {
                since,
                token,
                ..of_length(length, &like)
            };
            let write = (ticket, command);
            ticket.sequence += step;
            write
        });
        writes.collect()
    })
}

/// Each attempt sends some or all writes of one of a few calls, so most are retries.
fn steps() -> impl Strategy<Value = Vec<Step>> {
    let tick = |seconds| Entry::Tick {
        elapsed: Duration::from_secs(seconds),
    };
    let other = prop_oneof![
        4 => (0..8_u64).prop_map(tick).prop_map(Step::Other),
        1 => (1..4_u64).prop_map(lead).prop_map(Step::Other),
        1 => Just(Step::Other(Entry::Open { key: 7 })),
        1 => Just(Step::Other(Entry::Bundles)),
        6 => Just(Step::Cut),
        8 => Just(Step::Restart),
    ];
    let sent = (
        any::<Pick>(),
        prop_oneof![Just(u32::MAX), any::<u32>()],
        prop_oneof![0..3_u64, any::<u32>().prop_map(u64::from)],
        prop_oneof![Just(usize::MAX), 0..150_usize],
    );
    let rounds = prop::collection::vec((sent, prop::option::weighted(0.7, other)), 2..14);
    let calls = prop::collection::vec(attempt(), 1..5);
    (calls, rounds, any::<Pick>()).prop_map(|(calls, rounds, switch)| {
        let mut steps = Vec::new();
        for ((call, mask, stamp, max_bytes), other) in rounds {
            let open = call.get(&calls).iter().enumerate();
            let open = open.filter(|(at, _)| mask >> at & 1 == 1);
            let mut writes = Vec::from_iter(open.map(|(_, write)| write.clone()));
            (writes.iter_mut()).for_each(|(_, command)| command.stamp = Some(stamp));
            steps.push(Step::Attempt(writes, max_bytes));
            steps.extend(other);
        }
        steps.insert(switch.index(steps.len()) / 2, Step::Other(Entry::Bundles));
        steps
    })
}

fn stamp_all(mut writes: Vec<Write>) -> Vec<Write> {
    (writes.iter_mut()).for_each(|(_, command)| command.stamp = Some(15));
    writes
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(200)))]

    #[test]
    fn responses_and_states_do_not_depend_on_the_bundles(steps in steps()) {
        assert_packing_changes_nothing(&steps);
    }

    #[test]
    fn no_bundle_exceeds_its_limit(writes in attempt().prop_map(stamp_all), limit in 0..300_usize) {
        let entries = entries(&writes, limit);
        let counts = entries.iter().map(|entry| commands_in(entry));
        prop_assert_eq!(counts.sum::<u64>(), writes.len() as u64);
        for entry in entries {
            prop_assert!(entry.len() <= limit || commands_in(&entry) == 1);
            prop_assert_eq!(Entry::decode(&entry).unwrap().encode(), entry);
        }
    }

    #[test]
    fn a_damaged_bundle_is_refused_or_applied_whole(
        writes in attempt().prop_map(stamp_all),
        edits in prop::collection::vec((any::<Pick>(), prop_oneof![0..3_u8, any::<u8>()]), 1..4),
    ) {
        let mut bytes = entries(&writes, usize::MAX)[0].to_vec();
        for (place, byte) in edits {
            *place.get_mut(&mut bytes[2..]) = byte;
        }
        let count = commands_in(&bytes);
        if let Some(entry @ Entry::Bundle(_)) = Entry::decode(&bytes.into()) {
            let mut ledger = Ledger::new();
            ledger.apply(&switch(Encoding::Second));
            ledger.open(0);
            let effect = ledger.apply(&entry);
            prop_assert!(matches!(effect, Effect::Bundle(each) if each.len() as u64 == count));
        }
    }
}

/// The same bundle before and after a restart, as after a lost answer.
fn retried(lengths: &[u32]) -> [Step; 5] {
    let attempt = Step::Attempt(consecutive(lengths), usize::MAX);
    let switch = Step::Other(Entry::Bundles);
    [switch, attempt.clone(), Step::Restart, attempt, Step::Cut]
}

#[test]
fn a_bundle_can_exceed_the_window_of_its_session() {
    let mut writes = consecutive(&[1; WINDOW as usize + 9]);
    let late = Step::Attempt(writes.split_off(4_000), usize::MAX);
    let early = Step::Attempt(writes, usize::MAX);
    let switch = Step::Other(Entry::Bundles);
    assert_packing_changes_nothing(&[switch, early, late.clone(), Step::Restart, late]);
}

#[test]
fn the_responses_of_a_bundle_can_exceed_the_room_of_their_session() {
    let lengths = [1, 3 << 20, 2, 3 << 20, 3 << 20, 3, 9 << 20, 4, 5];
    assert_packing_changes_nothing(&retried(&lengths));
}

#[test]
fn a_failure_names_its_command_and_commits_no_part_of_the_bundle() {
    let mut subject = Subject::with_bundles(true);
    let writes = consecutive(&[1, 2, 3, 4, FAILS, 5]);
    subject.apply(entries(&writes[..3], usize::MAX)).unwrap();
    let notes = subject.replica.app::<OnDisk>().notes.clone();
    let why = subject
        .apply(entries(&writes[3..], usize::MAX))
        .unwrap_err();
    let expected = "at entry 7, in the command with the index 10: the command fails";
    assert!(why.starts_with(expected), "{why}");
    assert_eq!(subject.journal().0.len(), 5);
    assert_eq!(subject.replica.app::<OnDisk>().notes, notes);
}

#[test]
fn the_windows_of_digests_count_entries() {
    let mut subject = Subject::with_bundles(false);
    let bundle = entries(&consecutive(&[0; 2_000]), usize::MAX);
    subject.apply(bundle).unwrap();
    assert_eq!(subject.last_command(), Index(2_005));
    let (number, _) = subject.replica.hashes.saved().unwrap().into();
    assert_eq!(number, 1);
}

#[test]
fn format_1_keeps_single_entries() {
    let mut subject = Subject::new(false, false);
    let before = subject.replica.snapshot();
    let mut log = vec![Entry::Bundles.encode()];
    log.extend(entries(&consecutive(&[1, 2]), usize::MAX));
    let effects = subject.apply(log).unwrap();
    assert_eq!(effects, [Effect::Number(0), Effect::Busy, Effect::Busy]);
    assert_eq!(subject.replica.snapshot(), before);

    let mut writes = consecutive(&[1, 2]);
    (writes.iter_mut()).for_each(|(_, command)| command.stamp = None);
    assert_eq!(entries(&writes, usize::MAX).len(), 2);
}

#[test]
fn a_large_command_gets_an_entry_of_its_own_between_bundles() {
    let mut writes = consecutive(&[1; 5]);
    writes[2].1.bytes = vec![0; 1_100].into();
    let entries = entries(&writes, 1_000 + MAX_HEAD_BYTES);
    let counts = Vec::from_iter(entries.iter().map(|entry| commands_in(entry)));
    assert_eq!(counts, [2, 1, 2]);
    let (ticket, command) = writes.swap_remove(2);
    assert_eq!(entries[1], Entry::Write(ticket, command).encode());
}

#[test]
fn a_bundle_has_at_most_4_096_writes() {
    let entries = entries(&consecutive(&[1; 4_099]), usize::MAX);
    let counts = Vec::from_iter(entries.iter().map(|entry| commands_in(entry)));
    assert_eq!(counts, [4_096, 3]);
}

/// Two plain writes, one after a gap, one with a number, and a plain one.
fn mixed() -> Bytes {
    let mut writes = consecutive(&[0, 1, 2, 3, 4, 5]);
    writes[4].1.numbered = numbered(2, 3, 4).numbered;
    writes.remove(2);
    entries(&writes, usize::MAX).remove(0)
}

#[test]
fn only_whole_bundles_are_read() {
    let whole = mixed();
    for end in 0..whole.len() {
        assert_eq!(Entry::decode(&whole.slice(..end)), None);
    }
    let (stamp, writes) = whole[3..].split_at(8);
    let bundle = |count: &[u8], writes: &[u8]| {
        Entry::decode(&[&[1, 8], count, stamp, writes].concat().into())
    };
    assert!(bundle(&[5], writes).is_some());
    let huge = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
    for count in [&[0][..], &[4], &[6], &huge] {
        assert_eq!(bundle(count, writes), None);
    }
    // The first write has no head.
    assert_eq!(bundle(&[2], &[0, 0, 0, 0]), None);
    // No number follows that of the first write.
    let last = [&[1, 1][..], &[0; 8], &huge, &[0, 1, 0, 0, 0]].concat();
    assert!(bundle(&[2], &last.repeat(2)).is_some());
    assert_eq!(bundle(&[2], &[&last[..], &[0, 0]].concat()), None);
    assert_eq!(bundle(&[1], &last), None);
}

#[test]
fn entries_and_notes_with_bundles_keep_their_bytes() {
    expect![[r#"
        0107
        0108050f00000000000000010100000000000000000000010000010000010101010000000000000000030001000001030101000000000000000004000100010203040000000000000000000000000000000104000105
    "#]]
    .assert_eq(&show([Entry::Bundles.encode(), mixed()]));
    let mut subject = Subject::with_bundles(true);
    subject.apply(vec![mixed()]).unwrap();
    let notes = &subject.replica.app::<OnDisk>().notes;
    expect![[r#"
        0301010502010700000b9201cf862db719000000000001c0
        03020106 51 0108050f0000000000000001010000000000000000000001000000000001010000000000000000030001000000010100000000000000000400010001020304000000000000000000000000000000000000260400c1c4000500c1c401020700c1c4030303030800c1c404040404040900c1c4050505050505000b9201cf862db719601521bf0001c0
    "#]]
    .assert_eq(&show(&notes[1..]));
}

/// 0.1.4 refuses each number above 2, but would skip an unknown field.
#[test]
fn only_a_state_with_the_switch_has_format_3() {
    let saved = |subject: &Subject| {
        if subject.is_on_disk {
            subject.replica.app::<OnDisk>().notes.last().unwrap()[0]
        } else {
            subject.replica.snapshot()[0]
        }
    };
    for is_on_disk in [false, true] {
        assert_eq!(saved(&Subject::new(is_on_disk, true)), 2);
        assert_eq!(saved(&Subject::with_bundles(is_on_disk)), 3);
    }
    let before = Subject::new(false, true);
    assert_eq!(
        before.control_without_count(),
        before.replica.control.save(Vec::new(), None)
    );
}
