// A replicated bank in an SQLite database. Each account begins with 100.
use std::path::Path;

use quorate_raft::{App, Error, Member, Note, Rest, Settings, StoreError, Stored};
use quorate_raft_recipes::sqlite::Database;

const SCHEMA: &str =
    "CREATE TABLE IF NOT EXISTS balances (name TEXT PRIMARY KEY, balance INTEGER NOT NULL)";

struct Bank(Database);

#[derive(serde::Deserialize, serde::Serialize)]
struct Transfer {
    from: String,
    to: String,
    amount: u64,
}

impl Bank {
    fn add(&self, name: &str, amount: i64) -> rusqlite::Result<i64> {
        let add = "INSERT INTO balances VALUES (?1, 100 + ?2) ON CONFLICT DO UPDATE SET balance = \
                   balance + ?2 RETURNING balance";
        self.0
            .transaction()?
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
        Database::open(directory.join("bank.db"), SCHEMA).map(Self)
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        self.0.notes()
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        self.0.commit(note)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        self.0.copy(directory)
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let bank = Member::<Bank>::start(Settings::from_env()?).await?;
    let from = "ann".into();
    let to = "bob".into();
    let amount = 5;
    println!("{:?}", bank.write(Transfer { from, to, amount }).await?);
    bank.run_until(tokio::signal::ctrl_c()).await
}
