//! Finds and ends the sessions that hold a fence for an older token.
//!
//! The server's tables of locks need a global permission, and cannot tell a fenced transaction from
//! a backup. So a fenced transaction *marks* its session: it takes a user-level lock whose name is
//! made from the database, the fence, the token in the fence's row, and the id of the session. The
//! row cannot change while the transaction is open, so the mark proves which token it holds.
//!
//! A session could end its transaction and return to its pool between a successor's look at the
//! mark and the `kill`. So the successor takes a second lock first, the session's *warrant*. A
//! holder removes its mark, then looks for a warrant, and closes its connection if there is one.

use std::fmt::Display;
use std::time::Duration;

use crate::connection::{Lent, literal, number};

const UNKNOWN_SESSION: u16 = 1094;
const MAY_NOT_KILL: u16 = 1095;
const KILL_PERMISSION: &str = "`CONNECTION_ADMIN` (on MariaDB, `CONNECTION ADMIN`)";

/// An expression that marks this session. It belongs into the statement that locks the fence's row.
pub(crate) fn take_mark(resource: &str) -> String {
    let mark = mark(resource, "newest", "connection_id()");
    format!("get_lock({mark}, 0)")
}

/// A condition that removes the mark of this session, and holds if the session can be used again.
pub(crate) fn remove_mark(resource: &str, token: i64) -> String {
    let mark = mark(resource, token, "connection_id()");
    let warrant = warrant("connection_id()");
    format!("if(release_lock({mark}), is_free_lock({warrant}), 0)")
}

/// Whether the server has refused a mark. Some versions and settings of Galera have no user-level
/// locks.
pub(crate) fn is_unsupported(error: &sqlx::Error) -> bool {
    matches!(number(error), Some(1105 | 1235))
}

/// Ends the sessions that hold the fence for `token`. Returns whether it has found one.
pub(crate) async fn end(lent: &mut Lent, resource: &str, token: i64) -> sqlx::Result<bool> {
    // Without the permission `PROCESS`, this table has only the sessions of the same user.
    let find = format!(
        "select cast(id as signed) from information_schema.processlist where is_used_lock({}) = \
         id limit 1000",
        mark(resource, token, "id")
    );
    let sessions: Vec<(i64,)> = lent.transact(&find).await?;
    for &(session,) in &sessions {
        let mark = mark(resource, token, session);
        let warrant = warrant(session);
        // No session has the id 0.
        let kill = format!(
            "set @quorate = if(get_lock({warrant}, 0), coalesce(is_used_lock({mark}), 0), 0); kill \
             connection @quorate"
        );
        // After an error, the connection is closed, which also frees the warrant.
        if let Err(error) = lent.transact::<()>(&kill).await {
            match number(&error) {
                Some(UNKNOWN_SESSION) => {}
                Some(MAY_NOT_KILL) => return Err(may_not_end(resource, token, session)),
                _ => return Err(error),
            }
        }
        let free = format!("do release_lock({warrant})");
        lent.transact::<()>(&free).await?;
    }
    Ok(!sessions.is_empty())
}

fn may_not_end(resource: &str, token: i64, session: i64) -> sqlx::Error {
    let text = format!(
        "cannot raise the fence of {resource:?}: session {session} of another user still holds it \
         for the older token {token}. To let this user end such sessions, grant {KILL_PERMISSION}"
    );
    sqlx::Error::Configuration(text.into())
}

/// The error of a raise that stays blocked although no session has a mark.
pub(crate) fn not_found(resource: &str, ttl: Duration) -> sqlx::Error {
    let text = format!(
        "cannot raise the fence of {resource:?}: its row is still locked after {ttl:?}, and this \
         user sees no fenced transaction of an older holder. If holders log in as another user, \
         grant `PROCESS` and {KILL_PERMISSION}. Otherwise, find the session in \
         `information_schema.innodb_trx`, and end it"
    );
    sqlx::Error::Configuration(text.into())
}

/// The names of user-level locks are global to the server, and have at most 64 characters.
fn mark(resource: &str, token: impl Display, session: impl Display) -> String {
    let resource = literal(resource);
    format!(
        "concat('quorate ', left(sha2(concat(cast(database() as binary), x'00', {resource}, \
         x'00', {token}), 256), 32), ' ', {session})"
    )
}

fn warrant(session: impl Display) -> String {
    format!("concat('quorate ends ', {session})")
}
