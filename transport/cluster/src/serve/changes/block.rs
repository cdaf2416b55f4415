//! Consecutive changes whose values are in a file, or packed in memory.
//!
//! The names stay in memory, so a watcher of other keys reads no file. The file has each value,
//! followed by one byte. That byte tells an empty value from a deletion, which takes no bytes.

use std::io::{self, ErrorKind};
use std::ops::Range;

use bytes::Bytes;
use quorate_raft_log::files::OpenFile;

use crate::api::KeyChange;

/// Has at least one change.
#[derive(Debug)]
pub(super) struct Block {
    entries: Vec<Entry>,
    /// The names of all changes, one after the other.
    names: String,
    /// The CRC-32 of the file.
    checksum: u32,
    /// The content of the file, until it is written.
    values: Option<Bytes>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Entry {
    revision: u64,
    /// An offset in [`Block::names`].
    name_end: u32,
    /// An offset in the file.
    value_end: u32,
}

impl Block {
    pub(super) fn new(changes: &[KeyChange]) -> Self {
        let name_bytes = changes.iter().map(|change| change.key.len()).sum();
        let all_bytes: usize = changes.iter().map(super::size).sum();
        let mut names = String::with_capacity(name_bytes);
        let mut values = Vec::with_capacity(all_bytes - name_bytes + changes.len());
        let mut entries = Vec::with_capacity(changes.len());
        for change in changes {
            names.push_str(&change.key);
            if let Some(value) = &change.value {
                values.extend_from_slice(value);
                values.push(0);
            }
            // A block has at most about 1 MiB, the size of the largest value.
            entries.push(Entry {
                revision: change.revision,
                name_end: names.len() as u32,
                value_end: values.len() as u32,
            });
        }
        Self {
            entries,
            names,
            checksum: crc32fast::hash(&values),
            values: Some(values.into()),
        }
    }

    pub(super) fn write(changes: &[KeyChange], file: &dyn OpenFile) -> io::Result<Self> {
        let mut block = Self::new(changes);
        file.write_all_at(&block.values.take().unwrap_or_default(), 0)?;
        Ok(block)
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The revision of the last change.
    pub(super) fn last(&self) -> u64 {
        self.entries[self.len() - 1].revision
    }

    pub(super) fn revision_and_size(&self, at: usize) -> (u64, usize) {
        let (name, value) = self.name_and_value(at);
        let bytes = name.len() + value.map_or(0, |value| value.len());
        (self.entries[at].revision, bytes)
    }

    /// The places of the changes after `position`, of keys that start with `prefix`.
    pub(super) fn find(&self, position: u64, prefix: &str) -> Vec<usize> {
        let seen = self
            .entries
            .partition_point(|entry| entry.revision <= position);
        let matches = |at: &usize| self.name_and_value(*at).0.starts_with(prefix);
        (seen..self.len()).filter(matches).collect()
    }

    /// The changes at these places.
    pub(super) fn read(&self, places: &[usize], file: &dyn OpenFile) -> io::Result<Vec<KeyChange>> {
        let mut values = vec![0; self.entries[self.len() - 1].value_end as usize];
        file.read_exact_at(&mut values, 0)?;
        if crc32fast::hash(&values) != self.checksum {
            let why = "the file does not match its checksum";
            return Err(io::Error::new(ErrorKind::InvalidData, why));
        }
        Ok(self.changes(places, &values.into()))
    }

    /// Like [`read`](Self::read). Returns `None` if the values are in a file.
    pub(super) fn in_memory(&self, places: &[usize]) -> Option<Vec<KeyChange>> {
        Some(self.changes(places, self.values.as_ref()?))
    }

    fn changes(&self, places: &[usize], values: &Bytes) -> Vec<KeyChange> {
        let change = |&at: &usize| {
            let (name, value) = self.name_and_value(at);
            KeyChange::new(
                name,
                self.entries[at].revision,
                value.map(|value| values.slice(value)),
            )
        };
        places.iter().map(change).collect()
    }

    /// The value is a range of the file, or `None` for a deletion.
    fn name_and_value(&self, at: usize) -> (&str, Option<Range<usize>>) {
        let before = at.checked_sub(1).map(|before| self.entries[before]);
        let before = before.unwrap_or_default();
        let entry = self.entries[at];
        let name = &self.names[before.name_end as usize..entry.name_end as usize];
        let start = before.value_end as usize;
        let end = entry.value_end as usize;
        (name, (start < end).then(|| start..end - 1))
    }
}
