//! State machines that keep their state on disk.

use std::fs::{self, File};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::thread;
use std::time::Duration;

use quorate_raft_node::{
    Batch, Bytes, DurableStateMachine, Index, Position, Rest, StateMachine, StoreError, Term,
};
use quorate_raft_sim::{Outcome, Trial};
use quorate_test_kit::{bound, is_thorough, seeds};

use super::{Key, Map, checksum, with_map};

#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    None,
    /// The position is saved after the data.
    TwoSteps,
    /// A sync saves the newest position, but not the newest data.
    EarlyPosition,
    /// A batch without commands is not saved.
    SkipsEmptyBatches,
    /// Only a sync should save the state, and it does nothing.
    EmptySync,
    EmptyCopy,
    /// A copy has more levels of folders than a node sends.
    DeepCopy,
    /// After 50 entries, the digest contains the path of the file.
    OwnDigest,
}

/// A map in a file that each batch replaces. The first line has the position, and the number of
/// syncs, which differs between members.
struct Store {
    file: PathBuf,
    at: Position,
    syncs: u64,
    map: Map,
    /// What the next sync saves, for [`Mistake::EarlyPosition`].
    older: Map,
    mistake: Mistake,
}

const FILE: &str = "tables/state";
const EMPTY: &str = "journals";

fn create_folders(directory: &Path) -> std::io::Result<()> {
    fs::create_dir_all(directory.join("tables"))?;
    fs::create_dir_all(directory.join(EMPTY))
}

impl Store {
    fn open(directory: &Path, mistake: Mistake) -> Result<Self, StoreError> {
        let file = directory.join(FILE);
        if file.exists() {
            fs::read_dir(directory.join(EMPTY))?;
        }
        create_folders(directory)?;
        let content = fs::read_to_string(&file).unwrap_or_else(|_| "0 0 0\n".to_owned());
        let (first, lines) = content.split_once('\n').ok_or("no position")?;
        let numbers: Result<Vec<u64>, _> = first.split(' ').map(str::parse).collect();
        let [term, index, syncs] = numbers?[..] else {
            return Err("no position".into());
        };
        let at = Position {
            term: Term(term),
            index: Index(index),
        };
        let mut map = Map::default();
        map.restore(&Bytes::copy_from_slice(lines.as_bytes()))?;
        Ok(Self {
            file,
            at,
            syncs,
            older: map.clone(),
            map,
            mistake,
        })
    }

    fn content(&self, map: &Map) -> Vec<u8> {
        let term = self.at.term.0;
        let index = self.at.index.0;
        let first = format!("{term} {index} {}\n", self.syncs);
        [first.as_bytes(), &map.snapshot()].concat()
    }

    fn save(&self, map: &Map) -> Result<(), StoreError> {
        let new = self.file.with_extension("new");
        fs::write(&new, self.content(map))?;
        Ok(fs::rename(&new, &self.file)?)
    }
}

impl DurableStateMachine for Store {
    type Response = Option<String>;

    fn applied(&self) -> Result<Position, StoreError> {
        Ok(self.at)
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<Option<String>>, StoreError> {
        self.older = self.map.clone();
        let apply = |(index, command)| self.map.apply(index, command);
        let responses: Vec<_> = batch.commands().map(apply).collect();
        if self.mistake == Mistake::TwoSteps {
            self.save(&self.map)?;
            // So that a kill hits this moment.
            thread::sleep(Duration::from_millis(1));
        }
        if self.mistake == Mistake::SkipsEmptyBatches && responses.is_empty() {
            return Ok(responses);
        }
        self.at = batch.last();
        if !matches!(self.mistake, Mistake::EarlyPosition | Mistake::EmptySync) {
            self.save(&self.map)?;
        }
        Ok(responses)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        if self.mistake == Mistake::EmptySync {
            return Ok(());
        }
        self.syncs += 1;
        if self.mistake == Mistake::EarlyPosition {
            self.save(&self.older)?;
        } else {
            self.save(&self.map)?;
        }
        Ok(File::open(&self.file)?.sync_all()?)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        if self.mistake == Mistake::EmptyCopy {
            return Ok(Rest::none());
        }
        if self.mistake == Mistake::DeepCopy {
            fs::create_dir_all(directory.join("d/".repeat(9)))?;
        }
        create_folders(directory)?;
        let file = directory.join(FILE);
        let content = self.content(&self.map);
        Ok(Rest::new(move |pace| {
            fs::write(file, &content)?;
            Ok(pace.wrote(content.len() as u64)?)
        }))
    }

    fn digest(&self) -> Option<u64> {
        let is_own = self.mistake == Mistake::OwnDigest && self.at.index > Index(50);
        Some(checksum((&self.map.0, is_own.then_some(&self.file))))
    }
}

fn run(mistake: Mistake, seeds: Range<u64>) -> Outcome {
    // The closure need not be `Send`.
    let mistake = Rc::new(mistake);
    let trial = Trial::durable(move |directory| Store::open(directory, *mistake), Key);
    let trial = with_map(trial, |store: &Store, key| store.map.get(key));
    trial.seeds(seeds)
}

#[test]
fn a_correct_state_on_disk_passes() {
    let outcome = run(Mistake::None, seeds(0..bound(3, 50)));
    if is_thorough() {
        assert!(
            outcome.stats.restarts > 20 && outcome.restored > 10,
            "{outcome}"
        );
    }
}

#[test]
#[should_panic(expected = "position: after a crash, ")]
fn a_position_in_another_transaction_is_found() {
    run(Mistake::TwoSteps, 0..1);
}

#[test]
#[should_panic(expected = "position: after a crash, ")]
fn a_position_that_is_saved_early_is_found() {
    run(Mistake::EarlyPosition, 0..20);
}

#[test]
#[should_panic(expected = "position: a copy contains everything up to ")]
fn a_position_that_skips_empty_batches_is_found() {
    run(Mistake::SkipsEmptyBatches, 0..20);
}

#[test]
#[should_panic(expected = "after a crash. `sync` must make all applied batches durable")]
fn a_sync_that_saves_nothing_is_named() {
    run(Mistake::EmptySync, 0..20);
}

#[test]
#[should_panic(expected = "but says 0/t0. `copy` must write the whole state")]
fn an_empty_copy_is_named() {
    run(Mistake::EmptyCopy, 0..20);
}

#[test]
#[should_panic(expected = "is more than 8 levels deep")]
fn a_copy_that_a_node_refuses_is_named() {
    run(Mistake::DeepCopy, 0..1);
}

#[test]
#[should_panic(expected = "members: ")]
fn digests_that_differ_after_a_while_are_found() {
    run(Mistake::OwnDigest, 0..20);
}
