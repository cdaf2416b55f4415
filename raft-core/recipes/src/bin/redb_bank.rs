// A replicated bank in a redb database. Each account begins with 100.
use quorate_raft::{App, Error, Member, Note, Rest, Settings, StoreError, Stored};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use std::{fs, path::Path};

const BALANCES: TableDefinition<&str, u64> = TableDefinition::new("balances");
const NOTES: TableDefinition<u64, &[u8]> = TableDefinition::new("notes");

/// The open transaction, and the database.
struct Bank(Option<WriteTransaction>, Database);

#[derive(serde::Deserialize, serde::Serialize)]
struct Transfer {
    from: String,
    to: String,
    amount: u64,
}

impl App for Bank {
    type Command = Transfer;
    type Response = Option<u64>;

    fn apply(&mut self, transfer: Transfer) -> Result<Option<u64>, StoreError> {
        let open = self.0.take().map_or_else(|| self.1.begin_write(), Ok)?;
        let mut balances = self.0.insert(open).open_table(BALANCES)?;
        let balance = balances.get(&*transfer.from)?.map_or(100, |b| b.value());
        if let Some(left) = balance.checked_sub(transfer.amount) {
            balances.insert(&*transfer.from, left)?;
            let other = balances.get(&*transfer.to)?.map_or(100, |b| b.value());
            balances.insert(&*transfer.to, other + transfer.amount)?;
        }
        Ok(balance.checked_sub(transfer.amount))
    }
}

impl Stored for Bank {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let path = directory.join("bank.redb");
        let new = directory.join("new");
        if !path.exists() {
            // redb cannot open a half-created file, so the file gets its name when it is complete.
            fs::File::create(&new)?;
            Database::create(&new)?;
            fs::rename(&new, &path)?;
        }
        // After a failed sync, restart the machine before you open the file again: Linux keeps the
        // lost pages in its cache.
        let mut builder = Database::builder();
        let database = builder.set_check_integrity_on_open(true).open(path)?;
        let open = database.begin_write()?;
        drop((open.open_table(BALANCES)?, open.open_table(NOTES)?));
        open.commit()?;
        Ok(Self(None, database))
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        let notes = self.1.begin_read()?.open_table(NOTES)?;
        notes.iter()?.map(|n| Ok(n?.1.value().to_vec())).collect()
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        let mut open = self.0.take().map_or_else(|| self.1.begin_write(), Ok)?;
        if note.number == 0 {
            open.delete_table(NOTES)?;
        }
        open.open_table(NOTES)?.insert(note.number, note.bytes)?;
        if !note.must_sync {
            open.set_durability(redb::Durability::None)?;
        }
        Ok(open.commit()?)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        let view = self.1.begin_read()?;
        let copy = Self::open(directory)?.1;
        Ok(Rest::new(move |pace| {
            let open = copy.begin_write()?;
            for row in view.open_table(BALANCES)?.iter()? {
                let (k, v) = row?;
                open.open_table(BALANCES)?.insert(k.value(), v.value())?;
                pace.wrote(k.value().len() as u64 + 8)?;
            }
            for row in view.open_table(NOTES)?.iter()? {
                let (k, v) = row?;
                open.open_table(NOTES)?.insert(k.value(), v.value())?;
            }
            Ok(open.commit()?)
        }))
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
