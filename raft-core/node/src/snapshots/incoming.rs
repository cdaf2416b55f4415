//! A snapshot that is arriving from another member. The module [`outgoing`](super::outgoing)
//! describes its bytes.
//!
//! All of it goes to one file. The other files of the snapshot are copied out of it before the log
//! gets the record. Afterwards, the received file is truncated to become the first file, which
//! needs no free space.

use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use quorate_raft_core::{Index, Position, Snapshot};
use quorate_raft_log::files::{Mode, OpenFile};
use quorate_transport::bulk::Manifest;

use super::folder::check;
use super::outgoing::{LENGTH_BYTES, read_description};
use super::source::Source;
use super::stored::{RECEIVED, SnapshotData, StateFile, names, without_folders};
use super::{Folder, tree};

#[derive(Debug)]
pub(super) struct Incoming {
    file: Box<dyn OpenFile>,
    /// The folder of the file.
    path: PathBuf,
    /// The checksum of the description, from the sender.
    tag: u64,
    unsynced: u64,
}

impl Incoming {
    /// Begins to receive, or continues an earlier attempt. Also returns the number of bytes that
    /// need no new transfer.
    ///
    /// Chunks arrive in any order, but none is more than `window` bytes after the first one that is
    /// not durable.
    pub(super) fn begin(
        folder: &Folder,
        manifest: Manifest,
        window: u64,
        installed: &RangeInclusive<Index>,
    ) -> io::Result<(Self, u64)> {
        let path = folder.incoming(Index(manifest.id.0), manifest.tag, installed)?;
        let file = folder.files().open(&path.join(RECEIVED), Mode::Continue)?;
        let incoming = Self {
            file,
            path,
            tag: manifest.tag,
            unsynced: 0,
        };
        let length = incoming.file.size()?;
        // Everything up to one window before the end of the file was synced. The last window may
        // have holes.
        let durable = length.min(manifest.length).saturating_sub(window);
        if length != manifest.length || incoming.check().is_err() {
            return Ok((incoming, durable));
        }
        // After a failed sync, reads can return chunks that the disk does not have. Only a new
        // write lets the next sync save them.
        Source::new(&*incoming.file, durable, window)?.copy_to(&*incoming.file, durable)?;
        Ok((incoming, length))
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

    /// Fails unless the disk has room to unpack the snapshot. Removes the copies of an earlier
    /// attempt.
    pub(super) fn check_room(&self, folder: &Folder) -> io::Result<()> {
        let (_, files, _) = describe(&*self.file)?;
        let others = without_folders(&files).get(1..).unwrap_or_default();
        for file in others {
            folder.remove(&self.path.join(&file.name))?;
        }
        match others.iter().map(|file| file.bytes).sum() {
            0 => Ok(()),
            bytes => check_room(folder, bytes),
        }
    }

    /// Checks everything, and makes all files of the snapshot durable. Returns the record for the
    /// log.
    pub(super) fn finish(&self, folder: &Folder) -> io::Result<Snapshot> {
        let (snapshot, files) = self.check()?;
        // The last chunks may be from an attempt that has ended before their sync.
        self.file.sync()?;
        // Copy before the log is replaced. If the disk is full now, the member still has its old
        // log and state.
        copy_all_but_first(folder, &*self.file, &files, &self.path)?;
        folder.files().sync_directory(&self.path)?;
        Ok(snapshot)
    }

    fn check(&self) -> io::Result<(Snapshot, Vec<StateFile>)> {
        let (snapshot, files, tag) = describe(&*self.file)?;
        // After a power failure, a description can be readable and still have another position or
        // other members.
        if tag != self.tag {
            return Err(damaged());
        }
        let mut offset = 0;
        for expected in &files {
            check(&*self.file, offset, expected)?;
            offset += expected.bytes;
        }
        Ok((snapshot, files))
    }

    pub(super) fn remove(self, folder: &Folder) -> io::Result<()> {
        folder.remove(&self.path)
    }
}

/// Fails unless the disk has room for `bytes` of a snapshot, and for the log.
pub(super) fn check_room(folder: &Folder, bytes: u64) -> io::Result<()> {
    let free = folder.files().free_bytes(folder.path())?;
    let reserved = folder.reserve_beside(bytes);
    if bytes.saturating_add(reserved) <= free {
        return Ok(());
    }
    let what = format!(
        "a snapshot from the leader needs {bytes} more bytes, and {free} are free, of which \
         {reserved} are for the log"
    );
    Err(io::Error::new(io::ErrorKind::StorageFull, what))
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the description is damaged")
}

/// Reads the description at the end of a received file. Also returns its checksum, as in
/// [`Manifest::tag`].
fn describe(file: &dyn OpenFile) -> io::Result<(Snapshot, Vec<StateFile>, u64)> {
    let end = file.size()?;
    let end = end.checked_sub(LENGTH_BYTES).ok_or_else(damaged)?;
    let mut length = [0; LENGTH_BYTES as usize];
    file.read_or_retry(&mut length, end)?;
    let length = u32::from_le_bytes(length);
    let begin = end.checked_sub(length.into()).ok_or_else(damaged)?;
    let mut description = Vec::new();
    Source::new(file, begin, length.into())?.read_to_end(&mut description)?;
    let mut tag = crc32fast::Hasher::new();
    tag.update(&description);
    tag.update(&length.to_le_bytes());
    let snapshot = read_description(description).map_err(|_| damaged())?;
    let SnapshotData::Files(files) = SnapshotData::decode(&snapshot.data)
        .map_err(|bad| io::Error::new(io::ErrorKind::InvalidData, bad))?
    else {
        return Err(damaged());
    };
    let bytes = files.iter().map(|file| file.bytes);
    let bytes = bytes.reduce(u64::saturating_add).unwrap_or(0);
    if bytes == begin {
        Ok((snapshot, files, tag.finalize().into()))
    } else {
        Err(damaged())
    }
}

/// Moves a received snapshot to its final place. The log has its record, so it was checked.
pub(super) fn unpack(folder: &Folder, position: Position, files: &[StateFile]) -> io::Result<()> {
    for arrived in folder.all_incoming(position.index)? {
        let path = arrived.join(RECEIVED);
        // A transfer may have ended before it had a file.
        if !folder.exists(&path)? {
            continue;
        }
        let received = folder.files().open(&path, Mode::Read)?;
        match describe(&*received) {
            Ok((found, listed, _)) if found.position == position && listed == files => {
                // The copies usually exist. But an older version may have installed this snapshot
                // without them.
                copy_all_but_first(folder, &*received, files, &arrived)?;
                drop(received);
                return folder.finish(&arrived, position);
            }
            Err(error) if error.kind() != io::ErrorKind::InvalidData => return Err(error),
            // Another transfer of the same index.
            Ok(_) | Err(_) => {}
        }
    }
    let what = format!("there are no files of the snapshot at {position}");
    Err(io::Error::new(io::ErrorKind::NotFound, what))
}

/// Extracts all files but the first from the received one, and syncs them and their subfolders.
/// Complete copies from an earlier attempt are kept.
fn copy_all_but_first(
    folder: &Folder,
    received: &dyn OpenFile,
    files: &[StateFile],
    to: &Path,
) -> io::Result<()> {
    let mut offset = files.first().map_or(0, |first| first.bytes);
    tree::create_folders(folder.files(), to, names(files))?;
    for file in without_folders(files).iter().skip(1) {
        let copy = folder.files().open(&to.join(&file.name), Mode::Continue)?;
        if check(&*copy, 0, file).is_err() {
            Source::new(received, offset, file.bytes)?.copy_to(&*copy, 0)?;
        }
        copy.sync()?;
        offset += file.bytes;
    }
    tree::sync_folders(folder.files(), to, names(files))
}

/// Turns the received file in `path` into the first file of the snapshot, by cutting off everything
/// after that file. Can be repeated after a crash.
pub(super) fn cut(folder: &Folder, path: &Path, first: Option<&StateFile>) -> io::Result<()> {
    let received = path.join(RECEIVED);
    if !folder.exists(&received)? {
        return Ok(());
    }
    // `unpack` recognises a received file by the description that is cut off below. So the move of
    // its folder must be durable first, and an earlier process may have died before that sync.
    folder.files().sync_directory(folder.path())?;
    let Some(first) = first else {
        return folder.remove(&received);
    };
    let file = folder.files().open(&received, Mode::Write)?;
    // Truncate durably, then rename. As long as the file has its old name, the next call repeats
    // both steps.
    file.set_size(first.bytes)?;
    file.sync()?;
    drop(file);
    folder.files().rename(&received, &path.join(&first.name))
}
