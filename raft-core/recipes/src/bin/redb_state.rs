//! A replicated state machine that keeps its data in a [redb](https://docs.rs/redb) database.
//!
//! Run it with `cargo run -p quorate-raft-recipes --bin quorate-redb-state`.

use std::fs::{self, File};
use std::path::Path;

use quorate_raft_node::{
    Batch, Durable, DurableStateMachine, Index, Position, Rest, StoreError, Term,
};
use quorate_raft_recipes::tour;
use redb::{Builder, Database, Durability, ReadableDatabase, ReadableTable, TableDefinition};

/// How often each word was proposed.
const COUNTS: TableDefinition<&[u8], u64> = TableDefinition::new("counts");
/// The term and the index of the last entry that the counts contain.
const APPLIED: TableDefinition<(), (u64, u64)> = TableDefinition::new("applied");

struct Counts(Database);

impl Counts {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let path = directory.join("counts.redb");
        if !path.exists() {
            // redb cannot open a file if a crash has interrupted its creation. So the file gets its
            // name when it is complete.
            let new = directory.join("new");
            File::create(&new)?;
            let database = Database::create(&new)?;
            let transaction = database.begin_write()?;
            transaction.open_table(COUNTS)?;
            transaction.open_table(APPLIED)?;
            transaction.commit()?;
            drop(database);
            fs::rename(&new, &path)?;
        }
        // Without the check, redb trusts a file that was closed in order, and a changed bit can
        // make this member differ from the others. The check reads the whole file.
        // After a failed sync, restart the machine before you open the file again: Linux keeps the
        // lost pages in its cache.
        let mut builder = Builder::new();
        Ok(Self(builder.set_check_integrity_on_open(true).open(path)?))
    }

    fn count(&self, word: &str) -> Result<u64, StoreError> {
        let counts = self.0.begin_read()?.open_table(COUNTS)?;
        Ok(counts
            .get(word.as_bytes())?
            .map_or(0, |count| count.value()))
    }
}

impl DurableStateMachine for Counts {
    type Response = u64;

    fn applied(&self) -> Result<Position, StoreError> {
        let applied = self.0.begin_read()?.open_table(APPLIED)?;
        let (term, index) = applied.get(())?.map_or((0, 0), |applied| applied.value());
        Ok(Position {
            term: Term(term),
            index: Index(index),
        })
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<u64>, StoreError> {
        let mut transaction = self.0.begin_write()?;
        // A crash can lose this transaction. Then the node applies the commands again.
        transaction.set_durability(Durability::None)?;
        let mut responses = Vec::new();
        let mut counts = transaction.open_table(COUNTS)?;
        for (_, word) in batch.commands() {
            let count = counts.get(&**word)?.map_or(0, |count| count.value()) + 1;
            counts.insert(&**word, count)?;
            responses.push(count);
        }
        drop(counts);
        let Position { term, index } = batch.last();
        let mut applied = transaction.open_table(APPLIED)?;
        applied.insert((), (term.0, index.0))?;
        drop(applied);
        transaction.commit()?;
        Ok(responses)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        // A durable transaction also makes those before it durable.
        Ok(self.0.begin_write()?.commit()?)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        // This transaction does not see the commands that are applied while the copy is written.
        let view = self.0.begin_read()?;
        let directory = directory.to_owned();
        Ok(Rest::new(move |pace| {
            let copy = Self::open(&directory)?;
            let transaction = copy.0.begin_write()?;
            let mut counts = transaction.open_table(COUNTS)?;
            for row in view.open_table(COUNTS)?.iter()? {
                let (word, count) = row?;
                counts.insert(word.value(), count.value())?;
                pace.wrote(word.value().len() as u64 + 8)?;
            }
            drop(counts);
            if let Some(applied) = view.open_table(APPLIED)?.get(())? {
                transaction
                    .open_table(APPLIED)?
                    .insert((), applied.value())?;
            }
            Ok(transaction.commit()?)
        }))
    }
}

#[tokio::main]
async fn main() -> Result<(), StoreError> {
    // A sync writes a page for each changed word, and commands wait meanwhile.
    let state = || Durable::new(Counts::open).sync_every_bytes(128 << 10);
    tour::run(state, Counts::count).await
}

#[test]
fn a_changed_bit_is_refused() -> Result<(), StoreError> {
    let directory = tempfile::tempdir()?;
    let counts = Counts::open(directory.path())?;
    let transaction = counts.0.begin_write()?;
    transaction.open_table(COUNTS)?.insert(&b"apple"[..], 1)?;
    transaction.commit()?;
    drop(counts);
    let path = directory.path().join("counts.redb");
    let mut bytes = fs::read(&path)?;
    let at = bytes.windows(5).position(|found| found == b"apple");
    bytes[at.ok_or("the word is not in the file")?] ^= 1;
    fs::write(&path, bytes)?;
    assert!(Counts::open(directory.path()).is_err());
    Ok(())
}
