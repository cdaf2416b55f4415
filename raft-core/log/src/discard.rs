//! Emptying a log that has never taken part in a cluster.

use std::io;

use crate::disk::LockedDirectory;
use crate::format::{is_spare, segment_number};
use crate::{Log, end, own_disk, owner, snapshot};

/// While this file exists, the other files of the log do not count.
pub(crate) const MARK: &str = "log-is-discarded";

impl Log {
    /// Closes the log. The next open finds it empty, on a new disk.
    #[doc(hidden)]
    pub fn discard(self) -> io::Result<()> {
        self.disk.create(MARK).map(drop)
    }
}

/// Lists the directory, after removing a discarded log from it.
pub(crate) fn names(disk: &LockedDirectory) -> io::Result<Vec<String>> {
    let names = disk.names()?;
    if !names.iter().any(|name| name == MARK) {
        return Ok(names);
    }
    // The mark is durable before the first removal, and until after the last one.
    disk.sync_names()?;
    for name in &names {
        if [owner::FILE.name, own_disk::FILE.name, end::FILE.name].contains(&&**name)
            || segment_number(name).is_some()
            || snapshot::position(name).is_some()
            || is_spare(name)
        {
            disk.remove(name)?;
        }
    }
    disk.sync_names()?;
    disk.remove(MARK)?;
    disk.sync_names()?;
    disk.names()
}
