//! Applications of `quorate-raft`, in memory and on disk.

use std::cell::Cell;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use quorate_raft::{App, Context, Note, Rest, StoreError, Stored};
use quorate_raft_sim::model::{Counter, CounterInput, CounterOutput};
use quorate_raft_sim::{Outcome, Trial};
use quorate_test_kit::{bound, is_thorough, seeds};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    None,
    /// The sum depends on a number that all instances share.
    SharedNumber,
    /// A read uses a field that the snapshot lacks.
    SkippedField,
    /// Large sums differ between instances. Only a cluster runs long enough.
    LateDifference,
    LatePanic,
    /// The cheap copy lacks the sum.
    WrongCopy,
    WrongSum,
    /// The sum is saved before the note.
    TwoSteps,
    KeepsOldNotes,
    CopyWithoutNotes,
}

thread_local! {
    /// An `App` gets no arguments. With one type for all mistakes, the generic part of a trial is
    /// compiled once.
    static MISTAKE: Cell<Mistake> = const { Cell::new(Mistake::None) };
    static SHARED: Cell<i64> = const { Cell::new(0) };
    static HAS_SEEN_BUNDLE: Cell<bool> = const { Cell::new(false) };
}

/// More than the inputs of a trial without a cluster.
const LATE: u64 = 45;

#[derive(Default, Deserialize, Serialize)]
struct Account {
    sum: i64,
    deposits: u64,
    noise: i64,
    #[serde(skip)]
    cached: i64,
}

impl App for Account {
    type Command = i64;
    type Response = i64;

    fn cheap_copy(&self) -> Option<Self> {
        match MISTAKE.get() {
            Mistake::WrongCopy => Some(Self { sum: 0, ..*self }),
            _ => self.deposits.is_multiple_of(2).then_some(Self { ..*self }),
        }
    }

    fn apply_in(&mut self, deposit: i64, at: &Context) -> Result<i64, StoreError> {
        HAS_SEEN_BUNDLE.set(HAS_SEEN_BUNDLE.get() || at.index() > at.entry());
        let shared = SHARED.replace(SHARED.get() + 1);
        self.deposits += 1;
        self.sum += deposit;
        match MISTAKE.get() {
            Mistake::SharedNumber => self.sum += shared,
            Mistake::LateDifference if self.deposits > LATE => self.noise = shared,
            Mistake::LatePanic if self.deposits > LATE => panic!("too many deposits"),
            Mistake::WrongSum if deposit == 7 => self.sum += 1,
            _ => {}
        }
        self.cached = self.sum;
        Ok(self.sum)
    }
}

/// The sum and the notes in one file, which each commit replaces.
struct Saved<const VERSION: u32 = 1> {
    file: PathBuf,
    sum: i64,
    deposits: u64,
    notes: Vec<Vec<u8>>,
}

impl<const VERSION: u32> Saved<VERSION> {
    fn save(&self, file: &Path, notes: &[Vec<u8>]) -> Result<(), StoreError> {
        let mut bytes = [self.sum.to_le_bytes(), self.deposits.to_le_bytes()].concat();
        for note in notes {
            bytes.extend(note.len().to_le_bytes());
            bytes.extend(note);
        }
        fs::write(file.with_extension("new"), bytes)?;
        Ok(fs::rename(file.with_extension("new"), file)?)
    }
}

impl<const VERSION: u32> App for Saved<VERSION> {
    type Command = i64;
    type Response = i64;
    const VERSION: u32 = VERSION;

    fn since(_: &i64) -> u32 {
        1
    }

    fn upgrade(&mut self, _: u32) -> Result<(), StoreError> {
        self.sum *= 100;
        if MISTAKE.get() == Mistake::SharedNumber && self.deposits > 0 {
            self.sum += SHARED.replace(SHARED.get() + 1);
        }
        Ok(())
    }

    fn apply(&mut self, deposit: i64) -> Result<i64, StoreError> {
        self.deposits += 1;
        self.sum += deposit;
        if MISTAKE.get() == Mistake::LateDifference && self.deposits > LATE {
            self.sum += SHARED.replace(SHARED.get() + 1);
        }
        Ok(self.sum)
    }
}

impl<const VERSION: u32> Stored for Saved<VERSION> {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let file = directory.join("account");
        let bytes = fs::read(&file).unwrap_or_else(|_| vec![0; 16]);
        let (sum, rest) = bytes.split_first_chunk().ok_or("no sum")?;
        let (deposits, mut rest) = rest.split_first_chunk().ok_or("no count")?;
        let mut notes = Vec::new();
        while let Some((len, more)) = rest.split_first_chunk() {
            let (note, more) = more.split_at(usize::from_le_bytes(*len));
            notes.push(note.to_vec());
            rest = more;
        }
        Ok(Self {
            file,
            sum: i64::from_le_bytes(*sum),
            deposits: u64::from_le_bytes(*deposits),
            notes,
        })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        Ok(self.notes.clone())
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        if MISTAKE.get() == Mistake::TwoSteps {
            self.save(&self.file, &self.notes)?;
            // So that a kill hits this moment.
            thread::sleep(Duration::from_millis(1));
        }
        if note.number == 0 && MISTAKE.get() != Mistake::KeepsOldNotes {
            self.notes.clear();
        }
        self.notes.push(note.bytes.to_vec());
        self.save(&self.file, &self.notes)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        let has_notes = MISTAKE.get() != Mistake::CopyWithoutNotes;
        let notes = if has_notes { &self.notes[..] } else { &[] };
        self.save(&directory.join("account"), notes)?;
        Ok(Rest::none())
    }
}

fn run<A>(mistake: Mistake, seeds: Range<u64>, read: fn(&A) -> i64) -> Outcome
where
    A: Stored<Command = i64, Response = i64>,
{
    MISTAKE.set(mistake);
    Trial::app::<A>(Counter::new())
        .input(|random| match random.below(12) as i64 {
            0..3 => CounterInput::Read,
            deposit => CounterInput::AddAndGet(deposit),
        })
        .command(|input| match input {
            CounterInput::AddAndGet(deposit) => Some(*deposit),
            _ => None,
        })
        .output(|sum, _| CounterOutput::Value(sum))
        .read(move |app, _| CounterOutput::Value(read(app)))
        .seeds(seeds)
}

fn in_memory(mistake: Mistake, seeds: Range<u64>) -> Outcome {
    run(mistake, seeds, |account: &Account| match MISTAKE.get() {
        Mistake::SkippedField => account.cached,
        _ => account.sum,
    })
}

fn on_disk(mistake: Mistake, seeds: Range<u64>) -> Outcome {
    run(mistake, seeds, |saved: &Saved| saved.sum)
}

fn assert_was_tried(outcome: &Outcome) {
    if is_thorough() {
        let has_faults = outcome.stats.restarts > 5 && outcome.restored > 2;
        assert!(has_faults && outcome.reads > 50, "{outcome}");
    }
}

#[test]
fn a_correct_app_passes() {
    assert_was_tried(&in_memory(Mistake::None, seeds(0..bound(2, 48))));
}

#[test]
fn a_correct_stored_state_passes() {
    assert_was_tried(&on_disk(Mistake::None, seeds(0..bound(2, 24))));
}

fn upgrade_on_disk(mistake: Mistake, seeds: Range<u64>) {
    MISTAKE.set(mistake);
    let trial = Trial::commands::<Saved<2>>(|random| random.below(9) as i64);
    trial.upgraded_from::<Saved>().seeds(seeds);
}

#[test]
fn a_correct_migration_on_disk_passes() {
    upgrade_on_disk(Mistake::None, seeds(1..bound(2, 4)));
}

#[test]
#[should_panic(expected = "`App::upgrade` must set each new field")]
fn a_migration_on_disk_that_differs_is_found() {
    upgrade_on_disk(Mistake::SharedNumber, 1..4);
}

#[test]
#[should_panic(expected = "NoApply` has no `App::apply`")]
fn a_missing_apply_is_named() {
    #[derive(Default, Deserialize, Serialize)]
    struct NoApply;

    impl App for NoApply {
        type Command = i64;
        type Response = i64;
    }

    Trial::commands::<NoApply>(|_| 1).seeds(0..1);
}

#[test]
fn a_seed_repeats_its_run() {
    assert_eq!(
        in_memory(Mistake::None, 0..2),
        in_memory(Mistake::None, 0..2)
    );
}

#[test]
#[should_panic(expected = "determinism: ")]
fn shared_data_is_named() {
    in_memory(Mistake::SharedNumber, 0..1);
}

#[test]
#[should_panic(expected = "`cheap_copy`")]
fn a_wrong_cheap_copy_is_named() {
    in_memory(Mistake::WrongCopy, 0..20);
}

#[test]
#[should_panic(expected = "look for `#[serde(skip)]`")]
fn a_field_that_the_snapshot_lacks_is_named() {
    in_memory(Mistake::SkippedField, 0..20);
}

#[test]
#[should_panic(expected = "have different states after entry ")]
fn states_that_differ_after_a_while_are_found() {
    in_memory(Mistake::LateDifference, 0..20);
}

#[test]
#[should_panic(expected = "gave different responses to command ")]
fn stored_states_that_differ_after_a_while_are_found() {
    on_disk(Mistake::LateDifference, 0..20);
}

#[test]
#[should_panic(expected = "the apply thread panicked: too many deposits")]
fn a_panic_in_a_member_is_named() {
    in_memory(Mistake::LatePanic, 0..20);
}

#[test]
#[should_panic(expected = "linearizability: ")]
fn a_response_that_contradicts_the_model_is_found() {
    in_memory(Mistake::WrongSum, 0..20);
}

#[test]
#[should_panic(expected = "`commit` must save each note in the transaction of its commands")]
fn a_note_in_another_transaction_is_found() {
    on_disk(Mistake::TwoSteps, 0..1);
}

#[test]
#[should_panic(
    expected = "`Stored::notes` must return all notes since the last one with the number 0"
)]
fn notes_that_are_never_deleted_are_found() {
    on_disk(Mistake::KeepsOldNotes, 0..20);
}

#[test]
#[should_panic(expected = "`copy` must include the notes")]
fn a_copy_without_notes_is_named() {
    on_disk(Mistake::CopyWithoutNotes, 0..20);
}

#[test]
fn the_members_of_a_trial_apply_bundles() {
    let mut seeds = 0..10;
    while !HAS_SEEN_BUNDLE.get() {
        let seed = seeds.next().expect("no run has a bundle");
        run(Mistake::None, seed..seed + 1, |account: &Account| {
            account.sum
        });
    }
}
