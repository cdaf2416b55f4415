//! Lets a raise of a fence go before fenced transactions, also those of other processes.
//!
//! SQLite has no queue for its write lock, so one transaction after the other can keep a raise out.
//! A raise that waits cannot write to the database either. So it says that it waits by an empty
//! file beside the database. Safety does not depend on this file, so its errors are ignored.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "uses a file"
)]

use std::fs::{self, File};
use std::pin::pin;
use std::time::Duration;

use sqlx::query_scalar;
use sqlx_sqlite::SqliteConnection;
use tokio::time::{sleep, timeout};

/// How often a notice is renewed, or looked at.
const PERIOD: Duration = Duration::from_millis(20);
/// An older notice belongs to a dead or frozen process. Some file systems count whole seconds.
const VALID_FOR: Duration = Duration::from_secs(2);

/// The path of the file. A database in memory has none.
#[derive(Clone, Debug)]
pub(crate) struct Notice(Option<String>);

impl Notice {
    pub(crate) async fn of(connection: &mut SqliteConnection) -> sqlx::Result<Self> {
        let path =
            "select nullif(file, '') || '-quorate-raise' from pragma_database_list where seq = 0";
        query_scalar(path).fetch_one(connection).await.map(Self)
    }

    /// Runs `raise`, and shows the notice while it waits.
    pub(crate) async fn show_during<T>(&self, raise: impl Future<Output = T>) -> T {
        let mut raise = pin!(raise);
        let mut shown = None;
        loop {
            if let Ok(raised) = timeout(PERIOD, &mut raise).await {
                return raised;
            }
            drop(shown);
            shown = self.0.as_deref().map(Shown::new);
        }
    }

    pub(crate) fn is_shown(&self) -> bool {
        let age = |path| fs::metadata(path).ok()?.modified().ok()?.elapsed().ok();
        self.0
            .as_ref()
            .and_then(age)
            .is_some_and(|age| age < VALID_FOR)
    }

    pub(crate) async fn gone(&self) {
        while self.is_shown() {
            sleep(PERIOD).await;
        }
    }
}

/// Removes the file when it is dropped, also one that another process has left.
struct Shown<'a>(&'a str);

impl<'a> Shown<'a> {
    fn new(path: &'a str) -> Self {
        let mut options = File::options();
        // The processes of other users only look at the file's time, which needs no permission.
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let _ = options.write(true).create_new(true).open(path);
        Self(path)
    }
}

impl Drop for Shown<'_> {
    fn drop(&mut self) {
        let _ = fs::remove_file(self.0);
    }
}

#[cfg(all(test, unix))]
mod tests {
    use quorate_test_kit::{share, shared_in};

    use super::*;

    #[test]
    fn a_notice_is_private() {
        let directory = tempfile::tempdir().unwrap();
        share(directory.path());
        let path = directory.path().join("notice");
        let _shown = Shown::new(path.to_str().unwrap());
        assert!(path.exists());
        assert_eq!(shared_in(directory.path()), [""; 0]);
    }
}
