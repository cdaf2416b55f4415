//! The file `tombstones`: the groups that were removed from this host, and must not be bootstrapped
//! here again.
//!
//! | field | bytes |
//! |---|---|
//! | `QRTTOMBS`, version 1 | 8, 4 |
//! | for each group, its id and the CRC-32 of the id | 8, 4 |
//!
//! Each record is durable before the next is written, so only the last one can be torn. Its group
//! has lost nothing yet.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_raft_core::multi::GroupId;
use quorate_raft_log::files::{FileSystem, Mode, OpenFile};

use crate::snapshots::about;

pub(super) const TOMBSTONES: &str = "tombstones";

const RECORD_BYTES: usize = 12;
const HEADER: [u8; RECORD_BYTES] = *b"QRTTOMBS\x01\0\0\0";

pub(super) struct Tombstones {
    files: Arc<dyn FileSystem>,
    directory: PathBuf,
    /// The last id of each range of removed groups, by its first id.
    ranges: BTreeMap<u64, u64>,
    /// The end of the last whole record.
    end: u64,
}

impl Tombstones {
    pub(super) fn open(files: Arc<dyn FileSystem>, directory: &Path) -> io::Result<Self> {
        let mut tombstones = Self {
            files,
            directory: directory.to_owned(),
            ranges: BTreeMap::new(),
            end: 0,
        };
        let path = tombstones.path();
        match tombstones.files.open(&path, Mode::Write) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            file => file
                .and_then(|file| tombstones.read(&*file))
                .map_err(about(&path))?,
        }
        Ok(tombstones)
    }

    pub(super) fn contains(&self, GroupId(id): GroupId) -> bool {
        let before = self.ranges.range(..=id).next_back();
        before.is_some_and(|(_, last)| id <= *last)
    }

    /// The tombstone is durable when this returns.
    pub(super) fn add(&mut self, group: GroupId) -> io::Result<()> {
        if self.contains(group) {
            return Ok(());
        }
        let header = if self.end == 0 { &HEADER[..] } else { &[] };
        let bytes = [header, &record(group.0)].concat();
        let path = self.path();
        let file = self.files.open(&path, Mode::Continue);
        file.and_then(|file| self.write(&*file, &bytes, self.end))
            .map_err(about(&path))?;
        self.end += bytes.len() as u64;
        self.insert(group.0);
        Ok(())
    }

    fn path(&self) -> PathBuf {
        self.directory.join(TOMBSTONES)
    }

    fn write(&self, file: &dyn OpenFile, bytes: &[u8], offset: u64) -> io::Result<()> {
        file.write_all_at(bytes, offset)?;
        file.sync()?;
        // The first record may have come with a new file.
        if offset == 0 {
            self.files.sync_directory(&self.directory)?;
        }
        Ok(())
    }

    fn read(&mut self, file: &dyn OpenFile) -> io::Result<()> {
        let mut bytes = vec![0; usize::try_from(file.size()?).map_err(io::Error::other)?];
        file.read_or_retry(&mut bytes, 0)?;
        let (records, _) = bytes.as_chunks::<RECORD_BYTES>();
        let ids = records.iter().skip(1).map_while(id_in);
        let whole = if records.first() == Some(&HEADER) {
            ids.clone().count()
        } else {
            0
        };
        let is_newer = bytes.starts_with(&HEADER[..8]) && bytes.get(8) > HEADER.get(8);
        if is_newer || bytes.len() > (whole + 2) * RECORD_BYTES {
            return Err(io::Error::new(
                if is_newer {
                    ErrorKind::Unsupported
                } else {
                    ErrorKind::InvalidData
                },
                "a newer version has written it, or it is damaged. Start that version, or replace \
                 the members of this host",
            ));
        }
        if whole == 0 {
            return Ok(());
        }
        ids.for_each(|id| self.insert(id));
        self.end = ((whole + 1) * RECORD_BYTES) as u64;
        // An earlier process may have ended before its last record was durable, and a failed sync
        // may have dropped it.
        let last = if whole == 1 { 0 } else { whole * RECORD_BYTES };
        self.write(file, &bytes[last..self.end as usize], last as u64)
    }

    fn insert(&mut self, id: u64) {
        let after = id.checked_add(1).and_then(|next| self.ranges.remove(&next));
        let last = after.unwrap_or(id);
        match self.ranges.range_mut(..=id).next_back() {
            Some((_, end)) if end.saturating_add(1) >= id => *end = last.max(*end),
            _ => drop(self.ranges.insert(id, last)),
        }
    }
}

fn record(id: u64) -> Vec<u8> {
    let id = id.to_le_bytes();
    [&id[..], &crc32fast::hash(&id).to_le_bytes()].concat()
}

fn id_in(bytes: &[u8; RECORD_BYTES]) -> Option<u64> {
    let id = u64::from_le_bytes(*bytes.first_chunk()?);
    (record(id) == bytes).then_some(id)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quorate_raft_log::files::System;

    use super::*;

    fn open(directory: &Path) -> io::Result<Tombstones> {
        Tombstones::open(Arc::new(System), directory)
    }

    #[test]
    fn exactly_the_removed_groups_have_a_tombstone() {
        let directory = tempfile::tempdir().unwrap();
        let removed = [5, 7, 6, 6, u64::MAX, 0, 9, 4, u64::MAX - 1];
        let mut tombstones = open(directory.path()).unwrap();
        for id in removed {
            tombstones.add(GroupId(id)).unwrap();
        }
        for tombstones in [tombstones, open(directory.path()).unwrap()] {
            for id in (0..12).chain(u64::MAX - 3..=u64::MAX) {
                assert_eq!(
                    tombstones.contains(GroupId(id)),
                    removed.contains(&id),
                    "{id}"
                );
            }
            assert_eq!((tombstones.ranges.len(), tombstones.end), (4, 9 * 12));
        }
    }

    #[test]
    fn the_file_has_a_fixed_format_and_only_its_last_record_may_be_torn() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tombstones");
        let whole = *b"QRTTOMBS\x01\0\0\0\x07\0\0\0\0\0\0\0\x70\xd6\xe7\x6f\
            \x08\0\0\0\0\0\0\0\xdc\xc4\xc7\xb6";
        for cut in 0..=whole.len() {
            fs::write(&path, &whole[..cut]).unwrap();
            let mut tombstones = open(directory.path()).unwrap();
            assert_eq!(
                [7, 8].map(|id| tombstones.contains(GroupId(id))),
                [cut >= 24, cut == 36]
            );
            for id in [7, 8] {
                tombstones.add(GroupId(id)).unwrap();
            }
            assert_eq!(fs::read(&path).unwrap(), whole);
        }
        for (at, len) in [(0, 36), (13, 36), (8, 24)] {
            let mut changed = whole[..len].to_vec();
            changed[at] += 1;
            fs::write(&path, changed).unwrap();
            let error = open(directory.path()).err().unwrap().to_string();
            assert!(error.contains("tombstones: a newer version"), "{error}");
        }
    }
}
