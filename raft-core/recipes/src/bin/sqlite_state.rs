//! A replicated state machine that keeps its data in an SQLite database.
//!
//! Run it with `cargo run -p quorate-raft-recipes --bin quorate-sqlite-state`.

use std::path::Path;

use quorate_raft_node::{
    Batch, Durable, DurableStateMachine, Index, Position, Rest, StoreError, Term,
};
use quorate_raft_recipes::{sqlite::Database, tour};

/// `counts` has how often each word was proposed, and `applied` the term and the index of the last
/// entry that the counts contain.
const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS counts (word BLOB PRIMARY KEY, count INTEGER NOT NULL) WITHOUT ROWID;
    CREATE TABLE IF NOT EXISTS applied (id INTEGER PRIMARY KEY, term INTEGER, entry INTEGER);
    INSERT OR IGNORE INTO applied VALUES (1, 0, 0);
";

/// The commands are words, and not SQL, because every member must get the same result. `random()`
/// differs on each member, and `COMMIT` would end the transaction of a batch too early.
const APPLY: &str = "
    INSERT INTO counts VALUES (?1, 1) ON CONFLICT DO UPDATE SET count = count + 1 RETURNING count
";

struct Counts(Database);

impl Counts {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        Database::open(directory.join("counts.db"), SCHEMA).map(Self)
    }

    fn count(&self, word: &str) -> Result<u64, StoreError> {
        self.number("SELECT count FROM counts WHERE word = ?1", word.as_bytes())
    }

    fn number(&self, sql: &str, word: &[u8]) -> Result<u64, StoreError> {
        let mut statement = self.0.connection.prepare_cached(sql)?;
        Ok(statement.query_row([word], |row| row.get::<_, i64>(0))? as u64)
    }
}

impl DurableStateMachine for Counts {
    type Response = u64;

    fn applied(&self) -> Result<Position, StoreError> {
        let select = "SELECT term, entry FROM applied";
        let applied = self.0.connection.query_row(select, [], |row| {
            let (term, index): (i64, i64) = row.try_into()?;
            Ok(Position {
                term: Term(term as u64),
                index: Index(index as u64),
            })
        });
        Ok(applied?)
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<u64>, StoreError> {
        let transaction = self.0.transaction()?;
        let counts = batch.commands().map(|(_, word)| self.number(APPLY, word));
        let responses = counts.collect::<Result<_, _>>()?;
        let Position { term, index } = batch.last();
        let applied = [term.0 as i64, index.0 as i64];
        transaction.execute("UPDATE applied SET term = ?1, entry = ?2", applied)?;
        self.0.end_transaction()?;
        Ok(responses)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.0.sync()
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        self.0.copy(directory)
    }
}

#[tokio::main]
async fn main() -> Result<(), StoreError> {
    tour::run(|| Durable::new(Counts::open), Counts::count).await
}
