//! Two small files beside the database, which show whether the database has gone back.
//!
//! | file | numbers of 8 bytes, little-endian | written |
//! |---|---|---|
//! | `disk` | the id of the disk, the last incarnations from the oldest on, a checksum | at each start, durably |
//! | `commits` | the id of the disk, the number of commits of the database, a checksum; all three twice | at each start, durably; after each commit, with a sync within a second |
//!
//! Both are written after the commit that they describe, so they are never ahead of an intact
//! database. An interrupted write of `commits` leaves one valid copy. 0.1.0 writes a single copy,
//! and ignores a file with two.

use std::io;
use std::path::Path;

use quorate_clocks::{Incarnation, SplitMix64};
use quorate_paxos::DiskRecord;
use quorate_raft_log::files::{FileSystem, Mode, OpenFile};

use crate::directory::REPLACE;

pub(crate) const DISK: &str = "disk";
pub(crate) const COMMITS: &str = "commits";

/// The content of the file `disk`.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    /// Random.
    pub(crate) disk: u64,
    /// Oldest first.
    pub(crate) incarnations: Vec<Incarnation>,
}

impl Identity {
    pub(crate) fn new(files: &dyn FileSystem) -> Self {
        Self {
            disk: files.random(),
            incarnations: Vec::new(),
        }
    }

    /// `None` if the file does not exist.
    pub(crate) fn read(files: &dyn FileSystem, directory: &Path) -> io::Result<Option<Self>> {
        let Some(bytes) = read(files, &directory.join(DISK))? else {
            return Ok(None);
        };
        match decode(&bytes).as_deref() {
            Some([disk, incarnations @ ..]) => Ok(Some(Self {
                disk: *disk,
                incarnations: incarnations.iter().copied().map(Incarnation).collect(),
            })),
            _ => Err(damaged()),
        }
    }

    /// The newest incarnation.
    pub(crate) fn incarnation(&self) -> Incarnation {
        self.incarnations.last().copied().unwrap_or_default()
    }

    /// Adds an incarnation, and replaces the file durably.
    pub(crate) fn begin_incarnation(
        &mut self,
        incarnation: Incarnation,
        files: &dyn FileSystem,
        directory: &Path,
    ) -> io::Result<()> {
        self.incarnations.push(incarnation);
        self.incarnations.drain(
            ..self
                .incarnations
                .len()
                .saturating_sub(DiskRecord::MAX_LIVES),
        );
        let mut numbers = vec![self.disk];
        numbers.extend(self.incarnations.iter().map(|incarnation| incarnation.0));
        files.replace(directory, "unfinished", DISK, &encode(&numbers))
    }
}

/// The file `commits`. It reveals a copy of the database that was taken in the node's last
/// incarnation. It also reveals damage in the newest commit, which redb drops like a torn write.
pub(crate) struct Commits {
    file: Box<dyn OpenFile>,
    disk: u64,
    is_synced: bool,
}

impl Commits {
    /// The database of `disk` has had at least this many commits. `None` if the file is missing or
    /// invalid.
    pub(crate) fn read(files: &dyn FileSystem, path: &Path, disk: u64) -> io::Result<Option<u64>> {
        let bytes = read(files, path)?.unwrap_or_default();
        let mut copies = bytes.as_chunks::<24>().0.iter();
        let valid = copies.find_map(|copy| decode(copy));
        Ok(valid.map(|numbers| if numbers[0] == disk { numbers[1] } else { 0 }))
    }

    /// Replaces the file durably.
    pub(crate) fn create(
        files: &dyn FileSystem,
        directory: &Path,
        disk: u64,
        count: u64,
    ) -> io::Result<Self> {
        let content = encode(&[disk, count]).repeat(2);
        files.replace(directory, "unfinished", COMMITS, &content)?;
        let file = files.open(&directory.join(COMMITS), Mode::Write)?;
        Ok(Self {
            file,
            disk,
            is_synced: true,
        })
    }

    pub(crate) fn write(&mut self, count: u64) -> io::Result<()> {
        self.is_synced = false;
        self.file
            .write_all_at(&encode(&[self.disk, count]).repeat(2), 0)
    }

    pub(crate) fn sync(&mut self) -> io::Result<()> {
        if !self.is_synced {
            self.file.sync()?;
            self.is_synced = true;
        }
        Ok(())
    }
}

pub(crate) fn damaged() -> io::Error {
    let what = format!("the file is damaged. {REPLACE}");
    io::Error::new(io::ErrorKind::InvalidData, what)
}

fn read(files: &dyn FileSystem, path: &Path) -> io::Result<Option<Vec<u8>>> {
    if files.kind(path)?.is_none() {
        return Ok(None);
    }
    let file = files.open(path, Mode::Read)?;
    // A longer file is damaged, and fails its checksum.
    let mut bytes = vec![0; file.size()?.min(8 * (DiskRecord::MAX_LIVES as u64 + 2)) as usize];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(Some(bytes))
}

fn encode(numbers: &[u64]) -> Vec<u8> {
    let mix = |sum: u64, number: &u64| SplitMix64::new(sum ^ number).next_u64();
    let checksum = numbers.iter().fold(0, mix);
    let all = numbers.iter().chain([&checksum]);
    all.flat_map(|number| number.to_le_bytes()).collect()
}

/// `None` if the checksum is wrong.
fn decode(bytes: &[u8]) -> Option<Vec<u64>> {
    let (_checksum, numbers) = bytes.as_chunks().0.split_last()?;
    let numbers: Vec<_> = numbers.iter().copied().map(u64::from_le_bytes).collect();
    (encode(&numbers) == bytes).then_some(numbers)
}
