//! The settings of the server that decide whether it keeps its writes, and how a fence works.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_cells::driver::Forgetful;
use quorate_clocks::internal::lock;
use sqlx::MySqlConnection;
use tokio::time::Instant;

use crate::MySqlCells;
use crate::connection::fetch;

/// Unlike `select`, `show` accepts variables that a server lacks or hides. It takes no `limit`.
/// The session's limit only grows, because it is not restored if `show` fails.
const SHOW: &str = "set @quorate_limit = @@sql_select_limit, \
    sql_select_limit = @@sql_select_limit | 63; \
    show variables where variable_name in ('innodb_flush_log_at_trx_commit', 'log_bin', \
    'sync_binlog', 'wsrep_on', 'innodb_snapshot_isolation', 'group_replication_group_name', \
    'group_replication_single_primary_mode', 'group_replication_consistency'); \
    set sql_select_limit = @quorate_limit";
/// How long the answer is used. `show` costs the server more than a write.
const VALID_FOR: Duration = Duration::from_secs(5);

const ADVICE: &str = "Change that setting of the server, or call \
    `MySqlCells::accept_lost_writes()` if work may run twice";

/// The names and values of the settings that the server shows.
#[derive(Clone, Debug)]
pub(crate) struct Settings(Arc<[(String, Option<String>)]>);

/// The last answer of the server, and its time.
pub(crate) type LastSettings = Arc<Mutex<Option<(Instant, Settings)>>>;

impl MySqlCells {
    /// The settings of the server. Fails with [`Forgetful`] if the server may lose writes, unless
    /// the user has accepted that.
    pub(crate) async fn check_settings(
        &self,
        connection: &mut MySqlConnection,
    ) -> sqlx::Result<Settings> {
        let last = || lock(&self.settings);
        let risk = |settings: &Settings| settings.risk().filter(|_| !self.accepts_lost_writes);
        // A refusal always asks the server, so that a corrected setting counts at once.
        if let Some((read_at, settings)) = &*last()
            && read_at.elapsed() < VALID_FOR
            && risk(settings).is_none()
        {
            return Ok(settings.clone());
        }
        let settings = Settings(fetch(connection, SHOW).await?.into());
        *last() = Some((Instant::now(), settings.clone()));
        match risk(&settings) {
            Some(cause) => {
                let advice = ADVICE;
                let refusal = Forgetful { cause, advice };
                Err(sqlx::Error::Configuration(refusal.into()))
            }
            None => Ok(settings),
        }
    }
}

impl Settings {
    pub(crate) fn has(&self, name: &str, value: &str) -> bool {
        self.get(name) == Some(value)
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|it| it.0 == name)?.1.as_deref()
    }

    /// Why the server may lose an acknowledged write. A hidden setting counts as safe.
    fn risk(&self) -> Option<String> {
        // MariaDB's 3 flushes more often than 1.
        let flush = self.get("innodb_flush_log_at_trx_commit");
        if let Some(flush) = flush.filter(|flush| !["1", "3"].contains(flush)) {
            return Some(format!(
                "`innodb_flush_log_at_trx_commit` is {flush} instead of 1, so a crash can lose \
                 keys and leases"
            ));
        }
        // A recovery rolls back each transaction that is missing from the binary log.
        if self.has("log_bin", "ON")
            && let Some(sync) = self.get("sync_binlog").filter(|sync| *sync != "1")
        {
            return Some(format!(
                "`sync_binlog` is {sync} instead of 1, so a power cut can lose keys and leases"
            ));
        }
        // With several primaries, a write on a server that is behind conflicts instead.
        let group = self.get("group_replication_group_name");
        let may_go_back = group.is_some_and(|name| !name.is_empty())
            && self.has("group_replication_single_primary_mode", "ON")
            && self.has("group_replication_consistency", "EVENTUAL");
        may_go_back.then(|| {
            "`group_replication_consistency` is EVENTUAL instead of BEFORE_ON_PRIMARY_FAILOVER, so \
             a new primary can answer with old cells and fences"
                .into()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn risk(shown: &[(&str, &str)]) -> Option<String> {
        let shown = shown.iter().map(|it| (it.0.into(), Some(it.1.into())));
        Settings(shown.collect()).risk()
    }

    #[test]
    fn a_server_is_judged_by_the_settings_that_it_shows() {
        let flush = "innodb_flush_log_at_trx_commit";
        assert_eq!(risk(&[]), None);
        assert_eq!(risk(&[(flush, "3"), ("log_bin", "ON")]), None);
        assert_eq!(risk(&[("log_bin", "OFF"), ("sync_binlog", "0")]), None);
        assert!(risk(&[(flush, "2")]).is_some());
        assert!(risk(&[("log_bin", "ON"), ("sync_binlog", "0")]).is_some());
    }

    #[test]
    fn a_single_primary_must_apply_its_backlog_before_it_answers() {
        let group = |name, single_primary, consistency| {
            risk(&[
                ("group_replication_group_name", name),
                ("group_replication_single_primary_mode", single_primary),
                ("group_replication_consistency", consistency),
            ])
        };
        let refusal = group("shop", "ON", "EVENTUAL").unwrap();
        assert!(refusal.contains("BEFORE_ON_PRIMARY_FAILOVER"), "{refusal}");
        assert_eq!(group("shop", "ON", "BEFORE_ON_PRIMARY_FAILOVER"), None);
        assert_eq!(group("shop", "ON", "BEFORE"), None);
        assert_eq!(group("shop", "OFF", "EVENTUAL"), None);
        assert_eq!(group("", "ON", "EVENTUAL"), None);
    }
}
