//! Makes the writes of this crate durable, and refuses a database where that is impossible.

use std::ops::{Deref, DerefMut};

use quorate_cells::driver::Forgetful;
use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, Row, raw_sql};
use sqlx_sqlite::{Sqlite, SqliteConnection};

use crate::SqliteCells;

/// A `select` from the tables `pragma_*` would begin a read. After that, a write in the caller's
/// plain transaction would fail instead of waiting for another writer.
const SETTINGS: &str = "pragma synchronous; pragma journal_mode";

/// The levels of `synchronous` at which a commit survives a power cut. Without a write-ahead log,
/// only `EXTRA` syncs the deletion of the journal.
const FULL: u8 = 2;
const EXTRA: u8 = 3;

const ADVICE: &str = "Use a file with `journal_mode` WAL, or call \
    `SqliteCells::accept_lost_writes()` if work may run twice";

/// The level of `synchronous` that a connection has, and the higher one that a write needs.
pub(crate) struct Levels {
    own: u8,
    needed: u8,
}

impl SqliteCells {
    /// Returns the levels if the connection syncs too little. Fails with [`Forgetful`] if no level
    /// helps. Does neither if the user has accepted lost writes.
    pub(crate) async fn check_settings(
        &self,
        connection: &mut SqliteConnection,
    ) -> sqlx::Result<Option<Levels>> {
        if self.accepts_lost_writes {
            return Ok(None);
        }
        let rows = raw_sql(SETTINGS).fetch_all(&mut *connection).await?;
        let [own, journal] = &rows[..] else {
            return Err(sqlx::Error::RowNotFound);
        };
        let own: u8 = own.try_get(0)?;
        let journal: &str = journal.try_get(0)?;
        let refuse = |cause| {
            let advice = ADVICE;
            let refusal = Forgetful { cause, advice };
            Err(sqlx::Error::Configuration(refusal.into()))
        };
        // SQLite gives a write-ahead log only to a database with a file.
        if journal != "wal" && !has_file(connection).await? {
            return refuse("the database has no file, so a restart loses keys and leases".into());
        }
        if ["off", "memory"].contains(&journal) {
            return refuse(format!(
                "`journal_mode` is {journal}, so a crash can damage the file and lose keys and \
                 leases"
            ));
        }
        let needed = if journal == "wal" { FULL } else { EXTRA };
        Ok((own < needed).then_some(Levels { own, needed }))
    }

    /// Makes the commits of `connection` durable. It must have no transaction.
    pub(crate) async fn writer(&self, connection: PoolConnection<Sqlite>) -> sqlx::Result<Writer> {
        let mut writer = Writer {
            connection,
            own_level: None,
        };
        if let Some(Levels { own, needed }) = self.check_settings(&mut writer).await? {
            writer.own_level = Some(own);
            writer.set_level(needed).await?;
        }
        Ok(writer)
    }
}

async fn has_file(connection: &mut SqliteConnection) -> sqlx::Result<bool> {
    let databases = raw_sql("pragma database_list")
        .fetch_all(connection)
        .await?;
    let main = databases.first().ok_or(sqlx::Error::RowNotFound)?;
    Ok(!main.try_get::<&[u8], _>("file")?.is_empty())
}

/// A connection whose commits are durable. If its level was raised and is not
/// [restored](Self::restore), it is closed, so the user never gets a changed connection.
pub(crate) struct Writer {
    connection: PoolConnection<Sqlite>,
    own_level: Option<u8>,
}

impl Writer {
    pub(crate) async fn restore(mut self) {
        if let Some(own) = self.own_level
            && self.set_level(own).await.is_ok()
        {
            self.own_level = None;
        }
    }

    async fn set_level(&mut self, level: u8) -> sqlx::Result<()> {
        let pragma = AssertSqlSafe(format!("pragma synchronous = {level}"));
        raw_sql(pragma).execute(&mut **self).await.map(drop)
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if self.own_level.is_some() {
            self.connection.close_on_drop();
        }
    }
}

impl Deref for Writer {
    type Target = SqliteConnection;

    fn deref(&self) -> &SqliteConnection {
        &self.connection
    }
}

impl DerefMut for Writer {
    fn deref_mut(&mut self) -> &mut SqliteConnection {
        &mut self.connection
    }
}
