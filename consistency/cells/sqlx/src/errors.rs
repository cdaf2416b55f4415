//! Turns the errors of sqlx into those of cells.

use quorate_cells::CellError;
use sqlx::postgres::{PgDatabaseError, PgSeverity};

use crate::sql;

pub(crate) const LOCK_NOT_AVAILABLE: &str = "55P03";
pub(crate) const INSUFFICIENT_PRIVILEGE: &str = "42501";

pub(crate) fn not_done(error: sqlx::Error) -> CellError {
    let refusal = error.as_database_error();
    let said = refusal.and_then(|it| Some((it.code()?.into_owned(), it.message().to_owned())));
    let (sqlstate, message) = said.unwrap_or_default();
    sql::classify(CellError::NotDone(error.into()), &sqlstate, &message)
}

/// Whether a statement that failed may have been done.
///
/// An `ERROR` of the server rolls the statement back. Everything else ends the connection, and may
/// hide that the statement was committed before.
pub(crate) fn classify(error: sqlx::Error) -> CellError {
    /// The server says itself that it does not know.
    const STATEMENT_COMPLETION_UNKNOWN: &str = "40003";
    let rolled_back = error
        .as_database_error()
        .and_then(|error| error.try_downcast_ref::<PgDatabaseError>())
        .is_some_and(|error| {
            error.severity() == PgSeverity::Error && error.code() != STATEMENT_COMPLETION_UNKNOWN
        });
    if rolled_back {
        not_done(error)
    } else {
        CellError::Unknown(error.into())
    }
}
