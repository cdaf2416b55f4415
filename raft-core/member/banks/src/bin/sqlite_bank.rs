// A replicated bank in an SQLite database. Each account begins with 100.
use std::path::{Path, PathBuf};

use quorate_raft::{App, Error, Member, Note, Rest, Settings, StoreError, Stored};
use rusqlite::Connection;
use rusqlite::backup::{Backup, StepResult};

/// With these settings, a crash can lose the newest transactions. Then the member applies their
/// commands again.
const OPEN: &str = "
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS balances (name TEXT PRIMARY KEY, balance INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS notes (number INTEGER PRIMARY KEY, bytes BLOB NOT NULL);
";

/// A sync of this transaction makes all earlier ones durable. The level cannot change inside a
/// transaction.
const SYNC: &str = "
    PRAGMA synchronous = FULL;
    PRAGMA user_version = 1;
    PRAGMA synchronous = NORMAL;
";

struct Bank {
    database: Connection,
    path: PathBuf,
}

#[derive(serde::Deserialize, serde::Serialize)]
struct Transfer {
    from: String,
    to: String,
    amount: u64,
}

impl Bank {
    fn transaction(&self) -> rusqlite::Result<&Connection> {
        if self.database.is_autocommit() {
            self.database.execute_batch("BEGIN")?;
        }
        Ok(&self.database)
    }

    fn add(&self, name: &str, amount: i64) -> rusqlite::Result<i64> {
        let add = "INSERT INTO balances VALUES (?1, 100 + ?2) ON CONFLICT DO UPDATE SET balance = balance + ?2 RETURNING balance";
        self.transaction()?
            .query_row(add, (name, amount), |row| row.get(0))
    }
}

impl App for Bank {
    type Command = Transfer;
    type Response = Option<u64>;

    fn apply(&mut self, transfer: Transfer) -> Result<Option<u64>, StoreError> {
        let left = (self.add(&transfer.from, 0)? as u64).checked_sub(transfer.amount);
        if left.is_some() {
            self.add(&transfer.from, -(transfer.amount as i64))?;
            self.add(&transfer.to, transfer.amount as i64)?;
        }
        Ok(left)
    }
}

impl Stored for Bank {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let path = directory.join("bank.db");
        let database = Connection::open(&path)?;
        database.execute_batch(OPEN)?;
        Ok(Self { database, path })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        let mut select = self
            .database
            .prepare("SELECT bytes FROM notes ORDER BY number")?;
        let notes = select.query_map([], |row| row.get(0))?;
        Ok(notes.collect::<Result<_, _>>()?)
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        let transaction = self.transaction()?;
        if note.number == 0 {
            transaction.execute("DELETE FROM notes", [])?;
        }
        let row = (note.number as i64, note.bytes);
        transaction.execute("INSERT INTO notes VALUES (?1, ?2)", row)?;
        transaction.execute_batch("COMMIT")?;
        if note.must_sync {
            self.database.execute_batch(SYNC)?;
        }
        Ok(())
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        // From its first read on, this transaction sees no later changes.
        let view = Connection::open(&self.path)?;
        view.execute_batch("BEGIN; SELECT count(*) FROM notes;")?;
        let path = directory.join("bank.db");
        Ok(Rest::new(move |pace| {
            let mut copy = Connection::open(path)?;
            let backup = Backup::new(&view, &mut copy)?;
            while backup.step(256)? != StepResult::Done {
                pace.wrote(256 * 4_096)?;
            }
            Ok(())
        }))
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let bank = Member::<Bank>::start(Settings::from_env()?).await?;
    let (from, to, amount) = ("ann".into(), "bob".into(), 5);
    println!("{:?}", bank.write(Transfer { from, to, amount }).await?);
    bank.run_until(tokio::signal::ctrl_c()).await
}
