//! A snapshot that is arriving from another member. The module [`outgoing`](super::outgoing) describes its bytes.
//!
//! All of it goes to one file. When the log has the record of the snapshot, this file becomes the first one of the snapshot.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use quorate_raft_core::{Index, Position, Snapshot};
use quorate_raft_log::files::{Mode, OpenFile};
use quorate_transport::bulk::Manifest;

use super::Folder;
use super::folder::check;
use super::outgoing::{LENGTH_BYTES, read_description};
use super::source::Source;
use super::stored::{StateFile, Stored};

/// The file with everything that has arrived. The backslash makes it different from all files of a state.
pub(super) const RECEIVED: &str = "received\\";

#[derive(Debug)]
pub(super) struct Incoming {
    file: Box<dyn OpenFile>,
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
        let file = folder.files().open(&path.join(RECEIVED), Mode::Continue)?;
        folder.files().sync_directory(&path)?;
        let incoming = Self {
            file,
            path,
            unsynced: 0,
        };
        let length = incoming.file.size()?;
        let have = if length == manifest.length && incoming.finish().is_ok() {
            length
        } else {
            length.min(manifest.length).saturating_sub(window)
        };
        Ok((incoming, have))
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.unsynced += bytes.len() as u64;
        self.file.write_all_at(bytes, offset)
    }

    /// The number of bytes since the last sync.
    pub(super) const fn unsynced(&self) -> u64 {
        self.unsynced
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.unsynced = 0;
        self.file.sync()
    }

    /// Checks everything, and returns the record for the log.
    pub(super) fn finish(&self) -> io::Result<Snapshot> {
        let (snapshot, files) = describe(&*self.file)?;
        let mut offset = 0;
        for expected in &files {
            check(&*self.file, offset, expected)?;
            offset += expected.bytes;
        }
        Ok(snapshot)
    }

    pub(super) fn remove(self, folder: &Folder) -> io::Result<()> {
        folder.remove(&self.path)
    }
}

/// Reads the description at the end of a received file.
fn describe(file: &dyn OpenFile) -> io::Result<(Snapshot, Vec<StateFile>)> {
    let damaged = || io::Error::new(io::ErrorKind::InvalidData, "the description is damaged");
    let end = file.size()?;
    let end = end.checked_sub(LENGTH_BYTES).ok_or_else(damaged)?;
    let mut length = [0; LENGTH_BYTES as usize];
    file.read_exact_at(&mut length, end)?;
    let length = u32::from_le_bytes(length);
    let begin = end.checked_sub(length.into()).ok_or_else(damaged)?;
    let mut description = Vec::new();
    Source::new(file, begin, length.into())?.read_to_end(&mut description)?;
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
        let received = folder.files().open(&arrived.join(RECEIVED), Mode::Read)?;
        let is_wanted = |(found, listed): &(Snapshot, Vec<StateFile>)| {
            found.position == position && *listed == files
        };
        if describe(&*received).as_ref().is_ok_and(is_wanted) {
            copy_all_but_first(folder, &*received, files, &arrived)?;
            return folder.finish(&arrived, position);
        }
    }
    let what = format!("there are no files of the snapshot at {position}");
    Err(io::Error::new(io::ErrorKind::NotFound, what))
}

fn copy_all_but_first(
    folder: &Folder,
    received: &dyn OpenFile,
    files: &[StateFile],
    to: &Path,
) -> io::Result<()> {
    let mut offset = files.first().map_or(0, |first| first.bytes);
    for file in files.iter().skip(1) {
        let copy = folder.files().open(&to.join(&file.name), Mode::Create)?;
        let mut copied = 0;
        Source::new(received, offset, file.bytes)?.each_piece(|piece| {
            copy.write_all_at(piece, copied)?;
            copied += piece.len() as u64;
            Ok(())
        })?;
        copy.sync()?;
        offset += file.bytes;
    }
    Ok(())
}

/// Turns the received file in `path` into the first file of the snapshot. Until then, a crash loses nothing.
pub(super) fn cut(folder: &Folder, path: &Path, first: &StateFile) -> io::Result<()> {
    let received = path.join(RECEIVED);
    let place = path.join(&first.name);
    if folder.exists(&place)? || !folder.exists(&received)? {
        return Ok(());
    }
    let file = folder.files().open(&received, Mode::Write)?;
    file.set_size(first.bytes)?;
    file.sync()?;
    folder.files().rename(&received, &place)?;
    folder.files().sync_directory(path)
}
