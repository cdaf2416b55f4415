//! Turns the errors of sqlx into those of cells.

use std::borrow::Cow;
use std::error::Error;

use quorate_cells::CellError;
use quorate_cells::driver::Forgetful;
use sqlx::error::{DatabaseError, ErrorKind};
use sqlx::postgres::{PgDatabaseError, PgSeverity};

use crate::sql;

pub(crate) const LOCK_NOT_AVAILABLE: &str = "55P03";
pub(crate) const INSUFFICIENT_PRIVILEGE: &str = "42501";

pub(crate) fn not_done(error: sqlx::Error) -> CellError {
    if let Some(refusal) = Forgetful::behind(&error) {
        return refusal;
    }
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

/// The error that the PL/pgSQL function has caught. `failure` is its SQLSTATE and its message.
pub(crate) fn caught(failure: &str) -> sqlx::Error {
    let (sqlstate, message) = failure.split_once(' ').unwrap_or((failure, ""));
    sqlx::Error::Database(Box::new(Caught {
        sqlstate: sqlstate.into(),
        message: message.into(),
    }))
}

/// Callers find its code like that of any other error of the server.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct Caught {
    sqlstate: String,
    message: String,
}

impl DatabaseError for Caught {
    fn message(&self) -> &str {
        &self.message
    }

    fn code(&self) -> Option<Cow<'_, str>> {
        Some(Cow::Borrowed(&self.sqlstate))
    }

    fn as_error(&self) -> &(dyn Error + Send + Sync + 'static) {
        self
    }

    fn as_error_mut(&mut self) -> &mut (dyn Error + Send + Sync + 'static) {
        self
    }

    fn into_error(self: Box<Self>) -> Box<dyn Error + Send + Sync> {
        self
    }

    fn kind(&self) -> ErrorKind {
        ErrorKind::Other
    }
}
