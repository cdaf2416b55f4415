//! A snapshot that is arriving from another member. The module [`outgoing`](super::outgoing) describes its bytes.
//!
//! All of it goes to one file. When the log has the record of the snapshot, this file becomes the first one of the snapshot.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use quorate_raft_core::{Index, Position, Snapshot};
use quorate_raft_log::files::{read_exact_at, sync_directory, write_all_at};
use quorate_transport::bulk::Manifest;

use super::Folder;
use super::folder::{check, remove};
use super::outgoing::{LENGTH_BYTES, read_description};
use super::stored::{StateFile, Stored};

/// The file with everything that has arrived. The backslash makes it different from all files of a state.
pub(super) const RECEIVED: &str = "received\\";

#[derive(Debug)]
pub(super) struct Incoming {
    file: File,
    /// The folder of the file.
    path: PathBuf,
    unsynced: u64,
}

impl Incoming {
    /// Begins to receive, or continues an earlier attempt. Also returns the number of bytes that are durable from it.
    ///
    /// Chunks arrive in any order, but none is more than `window` bytes after the first one that is not durable.
    pub(super) fn begin(
        folder: &Folder,
        manifest: Manifest,
        window: u64,
    ) -> io::Result<(Self, u64)> {
        let path = folder.incoming(Index(manifest.id.0), manifest.tag)?;
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path.join(RECEIVED))?;
        sync_directory(&path)?;
        let incoming = Self {
            file,
            path,
            unsynced: 0,
        };
        let length = incoming.file.metadata()?.len();
        let have = if length == manifest.length && incoming.finish().is_ok() {
            length
        } else {
            length.min(manifest.length).saturating_sub(window)
        };
        Ok((incoming, have))
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.unsynced += bytes.len() as u64;
        write_all_at(&self.file, bytes, offset)
    }

    /// The number of bytes since the last sync.
    pub(super) const fn unsynced(&self) -> u64 {
        self.unsynced
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.unsynced = 0;
        self.file.sync_data()
    }

    /// Checks everything, and returns the record for the log.
    pub(super) fn finish(&self) -> io::Result<Snapshot> {
        let mut file = &self.file;
        let (snapshot, files) = describe(file)?;
        file.seek(SeekFrom::Start(0))?;
        for expected in &files {
            check(file, expected)?;
        }
        Ok(snapshot)
    }

    pub(super) fn remove(self) -> io::Result<()> {
        remove(&self.path)
    }
}

/// Reads the description at the end of a received file.
fn describe(mut file: &File) -> io::Result<(Snapshot, Vec<StateFile>)> {
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, "the description is damaged");
    let end = file.metadata()?.len();
    let end = end.checked_sub(LENGTH_BYTES).ok_or_else(damaged)?;
    let mut length = [0; LENGTH_BYTES as usize];
    read_exact_at(file, &mut length, end)?;
    let length = u32::from_le_bytes(length);
    let begin = end.checked_sub(length.into()).ok_or_else(damaged)?;
    file.seek(SeekFrom::Start(begin))?;
    let mut description = Vec::new();
    file.take(length.into()).read_to_end(&mut description)?;
    let snapshot = read_description(description)?;
    let Stored::Files(files) = Stored::decode(&snapshot.data).map_err(io::Error::other)? else {
        return Err(damaged());
    };
    let bytes = files.iter().map(|file| file.bytes);
    let bytes = bytes.reduce(u64::saturating_add).unwrap_or(0);
    if bytes == begin {
        Ok((snapshot, files))
    } else {
        Err(damaged())
    }
}

/// Moves a received snapshot to its final place. The log has its record, so it was checked.
pub(super) fn unpack(folder: &Folder, position: Position, files: &[StateFile]) -> io::Result<()> {
    for arrived in folder.all_incoming(position.index)? {
        let received = File::open(arrived.join(RECEIVED))?;
        let is_wanted = |(found, listed): &(Snapshot, Vec<StateFile>)| {
            found.position == position && *listed == files
        };
        if describe(&received).as_ref().is_ok_and(is_wanted) {
            copy_all_but_first(&received, files, &arrived)?;
            return folder.finish(&arrived, position);
        }
    }
    let what = format!("there are no files of the snapshot at {position}");
    Err(io::Error::new(io::ErrorKind::NotFound, what))
}

fn copy_all_but_first(mut received: &File, files: &[StateFile], folder: &Path) -> io::Result<()> {
    let first = files.first().map_or(0, |first| first.bytes);
    received.seek(SeekFrom::Start(first))?;
    for file in files.iter().skip(1) {
        let mut copy = File::create(folder.join(&file.name))?;
        io::copy(&mut received.take(file.bytes), &mut copy)?;
        copy.sync_all()?;
    }
    Ok(())
}

/// Turns the received file into the first file of the snapshot. Until then, a crash loses nothing.
pub(super) fn cut(folder: &Path, first: &StateFile) -> io::Result<()> {
    let received = folder.join(RECEIVED);
    let place = folder.join(&first.name);
    if place.exists() || !received.exists() {
        return Ok(());
    }
    let file = OpenOptions::new().write(true).open(&received)?;
    file.set_len(first.bytes)?;
    file.sync_all()?;
    fs::rename(&received, &place)?;
    sync_directory(folder)
}
