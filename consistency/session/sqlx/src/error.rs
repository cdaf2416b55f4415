//! Why a session got no connection.

use sqlx::postgres::{PgDatabaseError, PgSeverity};

use crate::status::Loss;

/// Why a session got no connection. A handler of axum can return it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SessionError {
    /// The primary lacks a part of the log that the session had reached. That part can also consist
    /// of other users' changes. The session's next call works. The HTTP status is 409.
    #[error("the database lost changes from the time of your last ones. Check them, then retry")]
    Lost,
    /// The primary cannot tell whether it has the session's changes, or the token is invalid. The
    /// session's next call works. The HTTP status is 409.
    #[error("the database has possibly lost your last changes. Check them, then retry")]
    PossiblyLost,
    /// The pool of the primary leads to a standby. The HTTP status is 503.
    #[error("the primary's address leads to a standby. Retry after the failover")]
    NoPrimary,
    /// The primary did not answer, or a statement failed. The HTTP status is 503 if a retry can
    /// succeed: after an error of the connection or the pool, on a server that stops or lacks
    /// resources, and after a serialization failure, a deadlock or a conflict with a standby's
    /// recovery. Otherwise it is 500. The cause is logged, and the client does not see it.
    #[error("a request to the database failed")]
    Database(#[from] sqlx::Error),
    /// An extractor ran without the layer. The HTTP status is 500.
    #[error("this route has no session. Add `PgReplicas::layer` after the route")]
    NoLayer,
    /// The database refuses the functions that tell the position of its log. The HTTP status is
    /// 500. [`PgReplicas::check`](crate::PgReplicas::check) finds this at the start.
    #[error(
        "the database does not tell the position of its log, so sessions cannot work. They need \
         PostgreSQL with physical replication, which Aurora lacks, and a role that may call the \
         status functions, such as `pg_control_system`"
    )]
    Unsupported(#[source] sqlx::Error),
}

impl SessionError {
    /// Converts an error of a connection that was asked for its status.
    pub(crate) fn of_status(error: sqlx::Error) -> Self {
        // No permission, an unsupported feature, a wrong `wal_level`, an unknown function or view.
        const REFUSALS: [&str; 5] = ["42501", "0A000", "55000", "42883", "42P01"];
        let is_refusal = |it: &PgDatabaseError| {
            REFUSALS.contains(&it.code()) && it.severity() == PgSeverity::Error
        };
        if of_server(&error).is_some_and(is_refusal) {
            Self::Unsupported(error)
        } else {
            Self::Database(error)
        }
    }
}

impl From<Loss> for SessionError {
    fn from(loss: Loss) -> Self {
        match loss {
            Loss::Certain => Self::Lost,
            Loss::Possible => Self::PossiblyLost,
        }
    }
}

/// Whether the same request can succeed later.
pub(crate) fn is_temporary(error: &sqlx::Error) -> bool {
    use sqlx::Error::{Io, PoolClosed, PoolTimedOut, Tls};
    let Some(error) = of_server(error) else {
        return matches!(error, Io(_) | Tls(_) | PoolTimedOut | PoolClosed);
    };
    match error.code() {
        // A pooler ends a connection with this code. A server answers wrong parameters with it.
        "08P01" => error.severity() == PgSeverity::Fatal,
        // A serialization failure and a deadlock. A standby cancels a read with either code when
        // the read conflicts with its recovery.
        "40001" | "40P01" => true,
        // The classes of connections and of resources, and a server that stops or starts.
        code => ["08", "53", "57P"].iter().any(|it| code.starts_with(it)),
    }
}

fn of_server(error: &sqlx::Error) -> Option<&PgDatabaseError> {
    error.as_database_error()?.try_downcast_ref()
}
