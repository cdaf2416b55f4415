//! Why a session got no connection.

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
    /// The primary did not answer, or a statement failed. The HTTP status is 503. The cause is
    /// logged, and the client does not see it.
    #[error("a request to the database failed")]
    Database(#[from] sqlx::Error),
    /// An extractor ran without the layer. The HTTP status is 500.
    #[error("this route has no session. Add `PgReplicas::layer` after the route")]
    NoLayer,
}
