//! Removes the older folders `damaged-<number>`, once the member has got back all that they had.
//!
//! The file `loss` in such a folder says what that takes. Its line is `cluster=` and the id of the
//! cluster in hex, `index=` and the last index that was lost, and for a shared log `group=` and the
//! id of the group. A recovery gives lost entries up, and changes the id of the cluster. So their
//! folder stays, as does one without an intact note, and the newest one.

use std::io;
use std::path::Path;

use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{ClusterId, DiskRecord, DiskState, Index};

use crate::Log;
use crate::aside::folder_number;
use crate::disk::LockedDirectory;
use crate::files::Mode;

const NOTE: &str = "loss";
const MAX_NOTE_BYTES: u64 = 256;

/// What a member has lost with the files in one folder.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Loss {
    pub(crate) cluster: ClusterId,
    pub(crate) index: Index,
    pub(crate) group: Option<GroupId>,
}

impl Loss {
    /// A failure only keeps the folder for good.
    pub(crate) fn note_in(self, disk: &LockedDirectory, folder: &Path) {
        let mut line = format!("cluster={:032x} index={}", self.cluster.0, self.index.0);
        line.extend(self.group.map(|group| format!(" group={}", group.0)));
        line.push('\n');
        let _ = (disk.files).replace(folder, "loss.tmp", NOTE, line.as_bytes());
    }

    fn read(disk: &LockedDirectory, folder: &str) -> Option<Self> {
        let file = (disk.files.open(&disk.path(folder).join(NOTE), Mode::Read)).ok()?;
        let mut bytes = vec![0; file.size().ok()?.min(MAX_NOTE_BYTES) as usize];
        file.read_exact_at(&mut bytes, 0).ok()?;
        Self::parse(str::from_utf8(&bytes).ok()?)
    }

    fn parse(text: &str) -> Option<Self> {
        let mut fields = text.strip_suffix('\n')?.split(' ');
        let cluster = u128::from_str_radix(fields.next()?.strip_prefix("cluster=")?, 16).ok()?;
        let index = fields.next()?.strip_prefix("index=")?.parse().ok()?;
        let group = match fields.next() {
            Some(field) => Some(GroupId(field.strip_prefix("group=")?.parse().ok()?)),
            None => None,
        };
        Some(Self {
            cluster: ClusterId(cluster),
            index: Index(index),
            group,
        })
    }

    /// Whether a log that is durable up to `last` has all committed entries that were lost. On a
    /// new disk, they precede the membership that has admitted it.
    pub(crate) fn is_made_good(self, record: &DiskRecord, last: Index) -> bool {
        let is_admitted = matches!(record.state, DiskState::Admitted { since } if since <= last);
        is_admitted
            && record.lost().is_none()
            && record.cluster() == Some(self.cluster)
            && self.index <= last
    }
}

/// The folders with damaged files.
#[derive(Debug, Default)]
pub(crate) struct Kept {
    /// Whether there was any at the start.
    has_any: bool,
    /// Those that may be removed, with their names.
    older: Vec<(String, Loss)>,
}

impl Kept {
    pub(crate) fn find(disk: &LockedDirectory, names: &[String]) -> Self {
        let newest = names.iter().filter_map(|name| folder_number(name)).max();
        let is_older = |name: &&String| folder_number(name).is_some_and(|it| Some(it) != newest);
        let with_loss = |name: &String| Some((name.clone(), Loss::read(disk, name)?));
        Self {
            has_any: newest.is_some(),
            older: Vec::from_iter(names.iter().filter(is_older).filter_map(with_loss)),
        }
    }

    pub(crate) const fn has_older(&self) -> bool {
        !self.older.is_empty()
    }

    /// Removes at most one folder, because the log waits meanwhile.
    pub(crate) fn remove_one(
        &mut self,
        disk: &LockedDirectory,
        is_made_good: impl Fn(Loss) -> bool,
    ) {
        if let Some(at) = self.older.iter().position(|(_, loss)| is_made_good(*loss)) {
            // After a failure, the next start tries again.
            let _: io::Result<()> = disk.remove(&self.older.remove(at).0);
        }
    }
}

impl Log {
    /// Whether this log was repaired when it was opened, or is empty in the place of a damaged one.
    #[doc(hidden)]
    pub fn has_replaced_files(&self) -> bool {
        self.repaired.is_some() || self.kept.has_any && self.last().index == Index::ZERO
    }

    pub(crate) fn tend_kept(&mut self) {
        // Entries in the buffer are not durable yet.
        if let Some(record) = self.disk_record.as_ref().filter(|_| self.buffer.is_empty()) {
            let last = self.index.last().index;
            (self.kept).remove_one(&self.disk, |loss| loss.is_made_good(record, last));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_read_only_if_it_is_whole() {
        let line = "cluster=000000000000000000000000000000ff index=60 group=7\n";
        let loss = Loss {
            cluster: ClusterId(255),
            index: Index(60),
            group: Some(GroupId(7)),
        };
        assert_eq!(Loss::parse(line), Some(loss));
        for length in 0..line.len() {
            assert_eq!(Loss::parse(&line[..length]), None);
        }
    }
}
