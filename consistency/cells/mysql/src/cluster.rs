//! Makes a fence hold where several servers write: Galera, and Group Replication.
//!
//! Their locks are local to a server, and between servers only written rows conflict. So a server
//! that has not applied a raise yet would let an old holder commit. Therefore each fence has a
//! second row, its *witness*. A holder writes the witness after its raise, and before each commit.
//! An old holder's commit is then either visible to the successor, or conflicts and fails.
//!
//! Writing the fence's own row would not do: transactions that share its lock would deadlock, and
//! a busy old holder would make each raise fail.

use crate::connection::{literal, number};
use crate::settings::Settings;

/// The statement that writes the witness of `resource`, or `None` if only one server can write.
pub(crate) fn witness(settings: &Settings, resource: &str) -> Option<String> {
    if !settings.has("wsrep_on", "ON")
        && !settings.has("group_replication_single_primary_mode", "OFF")
    {
        return None;
    }
    // Other transactions of the holder may have written the witness since the snapshot.
    let newest_row = if settings.has("innodb_snapshot_isolation", "ON") {
        "set statement innodb_snapshot_isolation = 0 for"
    } else {
        ""
    };
    // Names of fences are UTF-8, which never contains the byte ff.
    Some(format!(
        "{newest_row} insert into quorate_fence (resource, newest, grant_id) \
         values (concat(x'ff', unhex(sha2({}, 256))), 0, x'00') \
         on duplicate key update newest = newest + 1",
        literal(resource)
    ))
}

/// Whether a write on another server came first. Galera reports that as a deadlock.
pub(crate) fn is_conflict(error: &sqlx::Error) -> bool {
    matches!(number(error), Some(1180 | 1213 | 3101))
}
