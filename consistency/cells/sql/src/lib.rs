// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]

#[doc(hidden)]
pub mod call;
mod schema;

use std::time::Duration;

use bytes::Bytes;
use quorate_cells::rows::NOT_UNDERSTOOD;
use quorate_cells::{CellError, Entry, Page, Seen, Swap, Swapped, Version};
use quorate_clocks::WallTime;
use thiserror::Error;

pub use crate::schema::{Schema, SchemaError};

/// Creates the tables `quorate_cell` and `quorate_fence`, unless the `search_path` finds them. It
/// is a single `do` statement. Several clients may run it at the same time, and again later. It
/// never locks or alters a table that exists.
///
/// If the role owns `quorate_cell` or is a member of its owner, it also creates the function
/// `quorate_cell_2` for that owner. The function makes `quorate-cells-sqlx` faster.
///
/// The file `schema.sql` of this package has the same text, for migration tools.
pub const CREATE_TABLES: &str = call::CREATE_TABLES;

/// Adds the columns that [`raise_fence_for`] needs to a table that lacks them. Clients that raise
/// fences without grants keep working.
///
/// It waits for all open fenced transactions and blocks new ones meanwhile, so set a
/// `lock_timeout`.
pub const ADD_GRANT_COLUMNS: &str = "\
alter table quorate_fence add column if not exists grant_id uuid, add column if not exists \
                                     grant_token bigint";

/// Deletes up to 1,000 expired cells. Repeat it until no row is affected.
pub const DELETE_EXPIRED: &str = call::DELETE_EXPIRED;

const CHECK_LOGIN: &str = "Check the user, the password and the name of the database";

/// Deletes up to 1,000 fences whose names begin with `prefix`, and whose tokens were granted longer
/// than `age` ago. Raises still refuse those tokens afterwards. The answer has one row, with the
/// number of deleted fences as text. Repeat the statement until that is 0.
pub fn delete_fences(prefix: &str, age: Duration) -> String {
    Schema::default().delete_fences(prefix, age)
}

/// Finds the reasons why a crash of the server would lose committed cells or fences: `fsync` is
/// off, or a table is unlogged. The answer has one row of text for each. Refuse a server that
/// answers with any.
pub fn check_durability() -> String {
    Schema::default().check_durability()
}

/// Reads a cell. The answer has one row.
pub fn load(key: &[u8]) -> String {
    Schema::default().load(key)
}

/// Writes a cell if it has the expected version. The answer has one row if the write is done, and
/// none after a conflict.
///
/// Send it outside of a transaction. If there is no row, load the cell and call [`after_conflict`].
///
/// The commit waits for the disk, also if `synchronous_commit` is `off`. One of 32 writes that
/// create a cell also deletes up to 128 expired ones.
pub fn swap(swap: &Swap) -> String {
    Schema::default().swap(swap)
}

/// Like [`swap`], but fails with SQLSTATE 55P03 after waiting 25 ms for a lock. Pass its errors to
/// [`classify`].
pub fn swap_unless_locked(swap: &Swap) -> String {
    Schema::default().swap_unless_locked(swap)
}

/// Marks `error` as [permanent](CellError::is_permanent) or [locked](CellError::is_locked), if the
/// server's `sqlstate` and `message` say so.
pub fn classify(error: CellError, sqlstate: &str, message: &str) -> CellError {
    const UNSUPPORTED: [&str; 3] = ["unimplemented", "unsupported", "not supported"];
    let advice = match sqlstate {
        "55P03" => None,
        "42P01" | "3F000" => Some("Call `create_tables`, or check the schema"),
        "42501" => {
            Some("Grant `usage` on the schema, and `select`, `insert`, `update` and `delete`")
        }
        // The syntax, a type, or an unknown column, setting or function.
        "42601" | "42703" | "42704" | "42725" | "42804" | "42846" | "42883" => Some(NOT_UNDERSTOOD),
        // A standby has this code too, for each statement at SERIALIZABLE.
        "0A000" if UNSUPPORTED.iter().any(|word| message.contains(word)) => Some(NOT_UNDERSTOOD),
        // Cloud services check tokens with PAM, and the program may be renewing its token.
        _ if message.starts_with("PAM ") => return error,
        "28000" | "28P01" | "3D000" => Some(CHECK_LOGIN),
        // PgBouncer has one code for all its errors.
        "08P01"
            if message.starts_with("no such ") || message.ends_with("authentication failed") =>
        {
            Some(CHECK_LOGIN)
        }
        _ => return error,
    };
    let (CellError::NotDone(cause) | CellError::Unknown(cause)) = error else {
        return error;
    };
    match advice {
        Some(advice) => CellError::permanent(cause, advice),
        None => CellError::locked(cause),
    }
}

/// The answer to a write for which [`swap`] had no row. `seen` was loaded after that, in a
/// statement of its own: within one statement, PostgreSQL shows the cell as it was before the other
/// writer.
pub fn after_conflict(swap: &Swap, seen: Seen) -> Swapped {
    quorate_cells::rows::outcome(swap, seen)
}

/// Like [`swap`], in a transaction of your own. It fails with SQLSTATE 25P01 if no transaction is
/// open. At SERIALIZABLE, it does not conflict with writes of other keys. Pass the first row of the
/// answer to [`parse_swap_in`].
pub fn swap_in(swap: &Swap) -> String {
    Schema::default().swap_in(swap)
}

/// Reads one page of the cells whose keys begin with `prefix`. Pass all rows of the answer to
/// [`parse_page`].
pub fn list(prefix: &[u8], cursor: Option<&[u8]>) -> String {
    Schema::default().list(prefix, cursor)
}

/// Refuses all older tokens from now on, and other grants with the same token. Waits until their
/// transactions have ended. Run it outside of a transaction. The answer has one row if the fence
/// belongs to this grant, and none if it refuses the grant.
pub fn raise_fence_for(resource: &str, token: u64, grant: u128) -> String {
    Schema::default().raise_fence_for(resource, token, grant)
}

/// Ends the sessions that hold the fence for a token older than `token`. Send it outside of a
/// transaction, when a raise has waited for one time to live, and then repeat the raise. Each row
/// of the answer begins with the process id of such a session, as text.
///
/// It fails with SQLSTATE 42501 if the role may not end a session.
pub fn end_older_holders(resource: &str, token: u64) -> String {
    Schema::default().end_older_holders(resource, token)
}

/// Checks a grant in the transaction that it protects, before any other statement. The answer has
/// one row if the fence belongs to this grant. If it has none, roll back. A newer token can only be
/// raised when the transaction has ended.
pub fn check_fence_for(resource: &str, token: u64, grant: u128) -> String {
    Schema::default().check_fence_for(resource, token, grant)
}

/// An answer that cannot be used.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ParseError {
    /// The server is a standby, which may be behind.
    #[error("this server is a standby and may be behind; connect to the primary")]
    Standby,
    /// The text is not an answer to a statement of this crate.
    #[error("expected the time and content of a cell, found {0:?}")]
    Malformed(String),
}

/// Reads the answer to [`load`] or [`swap`]. That to `swap` only contains the time.
///
/// # Errors
///
/// Fails if the server is a standby, or if the text has another form.
pub fn parse(answer: &str) -> Result<Seen, ParseError> {
    let mut fields = answer.splitn(3, ' ');
    let time = fields.next().unwrap_or_default();
    if time == "standby" {
        return Err(ParseError::Standby);
    }
    let malformed = || malformed(answer);
    let micros: u64 = time.parse().map_err(|_| malformed())?;
    let entry = match (fields.next(), fields.next()) {
        (None, None) => None,
        (Some(version), Some(value)) => {
            let version = u128::from_str_radix(&version.replace('-', ""), 16);
            let value = hex::decode(value).map_err(|_| malformed())?;
            Some(Entry {
                version: Version(version.map_err(|_| malformed())?),
                value: Bytes::from(value),
            })
        }
        _ => return Err(malformed()),
    };
    Ok(Seen {
        entry,
        time: Some(WallTime::from_nanos(micros.saturating_mul(1_000))),
    })
}

/// Reads the answer to [`swap_in`]. `row` is its first row, if it has one.
///
/// # Errors
///
/// Fails if the text has another form.
pub fn parse_swap_in(swap: &Swap, row: Option<&str>) -> Result<Swapped, ParseError> {
    Ok(match row {
        None | Some(call::MISSING) => Swapped::Conflict(None),
        Some(time) => Swapped::Done {
            version: Version(swap.write.0),
            time: parse(time)?.time,
        },
    })
}

/// Reads the answer to [`list`].
///
/// # Errors
///
/// Fails if a row has another form.
pub fn parse_page(rows: impl IntoIterator<Item: AsRef<str>>) -> Result<Page, ParseError> {
    let cells = rows.into_iter().map(|row| {
        let row = row.as_ref();
        let decode = |digits| hex::decode(digits).map_err(|_| malformed(row));
        Ok(match row.split_once(' ') {
            Some((key, value)) => (decode(key)?.into(), Some(decode(value)?.into())),
            None => (decode(row)?.into(), None),
        })
    });
    cells.collect::<Result<_, _>>().map(Page::sorted)
}

fn malformed(answer: &str) -> ParseError {
    ParseError::Malformed(answer.chars().take(80).collect())
}

/// A literal that does not depend on the settings of the connection.
pub(crate) fn bytes(bytes: &[u8]) -> String {
    [r"E'\\x", &digits(bytes), "'"].concat()
}

pub(crate) fn digits(bytes: &[u8]) -> String {
    // `hex::encode` is slower: it appends one character at a time.
    let mut digits = vec![0; 2 * bytes.len()];
    hex::encode_to_slice(bytes, &mut digits).expect("there are two digits for each byte");
    String::from_utf8(digits).expect("digits are ASCII")
}

/// The result of `convert_from` has the collation "C", with which a comparison cannot use the index
/// of a column.
pub(crate) fn text(text: &str) -> String {
    let bytes = bytes(text.as_bytes());
    format!("convert_from({bytes}, 'UTF8') collate \"default\"")
}

pub(crate) fn uuid(number: u128) -> String {
    format!("'{number:032x}'")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_for_migration_tools_has_the_same_schema() {
        assert_eq!(include_str!("../schema.sql").trim_end(), CREATE_TABLES);
    }

    #[test]
    fn answers_of_another_form_are_refused() {
        assert_eq!(parse("standby"), Err(ParseError::Standby));
        for answer in ["", "x", "1 2", "1 x 00", "1 2 0", "1 2 00 00", "-1"] {
            let refused = Err(ParseError::Malformed(answer.to_owned()));
            assert_eq!(parse(answer), refused);
        }
    }
}
