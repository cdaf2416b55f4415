//! Saves the changes of the peers, so that a restarted node knows them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use quorate_clocks::NodeId;

use crate::peers::{MAX_PEERS, PeerError, check};

/// The first line of the file, with the version of the format.
const TITLE: &str = "quorate-tcp peers 1";

/// Written in place of the address of a removed peer.
const REMOVED: &str = "-";

/// More than [`MAX_PEERS`] lines of the greatest length.
const MAX_BYTES: u64 = 4 << 20;

/// All changes since the file was created. `None` stands for a removed peer.
#[derive(Debug)]
pub(crate) struct PeersFile {
    path: PathBuf,
    changes: BTreeMap<NodeId, Option<String>>,
}

impl PeersFile {
    /// Reads the file. Creates it if it does not exist, to find out at the start whether it can be
    /// written.
    pub(crate) fn open(path: PathBuf) -> Result<Self, PeersFileError> {
        let text = match read(&path) {
            Ok(text) => Some(text),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(source) => return Err(PeersFileError::Read { path, source }),
        };
        let changes = match &text {
            Some(text) => parse(&path, text)?,
            None => BTreeMap::new(),
        };
        let file = Self { path, changes };
        if text.is_none() {
            file.write().map_err(|source| PeersFileError::Write {
                path: file.path.clone(),
                source,
            })?;
        }
        Ok(file)
    }

    /// Deletes the removed peers from `options`. Returns the peers that have a saved address.
    pub(crate) fn apply(&self, options: &mut BTreeMap<NodeId, String>) -> BTreeMap<NodeId, String> {
        let mut set = BTreeMap::new();
        for (peer, address) in &self.changes {
            match address {
                Some(address) => set.insert(*peer, address.clone()),
                None => options.remove(peer),
            };
        }
        set
    }

    /// Saves the address of a peer. If that fails, nothing changes.
    pub(crate) fn set(&mut self, peer: NodeId, address: &str) -> Result<(), PeerError> {
        let before = self.changes.insert(peer, Some(address.to_owned()));
        self.write().map_err(|error| {
            match before {
                Some(before) => self.changes.insert(peer, before),
                None => self.changes.remove(&peer),
            };
            PeerError::NotStored {
                peer,
                path: self.path.clone(),
                reason: error.kind(),
            }
        })
    }

    /// Saves that a peer was removed. If that fails, the next change saves it too.
    pub(crate) fn remove(&mut self, peer: NodeId) -> io::Result<()> {
        self.changes.insert(peer, None);
        // Limit the number of removed peers.
        let mut removed = self.changes.iter().filter(|(_, address)| address.is_none());
        let first = removed.next().map(|(peer, _)| *peer);
        if let Some(first) = first.filter(|_| removed.count() >= MAX_PEERS) {
            self.changes.remove(&first);
        }
        self.write()
    }

    /// Forgets the change of a peer, so that the options decide again. If that fails, the next
    /// change saves it too.
    pub(crate) fn forget(&mut self, peer: NodeId) -> io::Result<()> {
        self.changes.remove(&peer);
        self.write()
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Replaces the file atomically: after a crash, it has either the old or the new content.
    ///
    /// `FileSystem::replace` of `quorate-raft-log` has the same steps, but a transport must not
    /// depend on the Raft log.
    fn write(&self) -> io::Result<()> {
        let mut text = format!("{TITLE}\n");
        for (peer, address) in &self.changes {
            let address = address.as_deref().unwrap_or(REMOVED);
            text += &format!("{} {address}\n", peer.0);
        }
        let mut name = self.path.file_name().unwrap_or_default().to_owned();
        name.push(".new");
        let new = self.path.with_file_name(name);
        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        let mut file = options.write(true).create(true).truncate(true).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        drop(file);
        fs::rename(&new, &self.path)?;
        let directory = match self.path.parent() {
            Some(directory) if directory != Path::new("") => directory,
            _ => Path::new("."),
        };
        sync_directory(directory)
    }
}

#[cfg(not(windows))]
fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// A copy of `sync_directory` in `quorate-raft-log`, on which a transport must not depend. NTFS
/// syncs a directory. Other file systems may refuse, which is no error.
#[cfg(windows)]
fn sync_directory(path: &Path) -> io::Result<()> {
    use std::os::windows::fs::OpenOptionsExt;

    /// Lets `CreateFileW` open a directory.
    const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
    /// `ERROR_INVALID_FUNCTION`, `ERROR_ACCESS_DENIED`, `ERROR_NOT_SUPPORTED` and
    /// `ERROR_INVALID_PARAMETER`.
    const REFUSALS: [i32; 4] = [1, 5, 50, 87];

    let mut options = File::options();
    // A flush needs write access.
    options.write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    match options.open(path).and_then(|opened| opened.sync_all()) {
        Err(error) if REFUSALS.map(Some).contains(&error.raw_os_error()) => Ok(()),
        synced => synced,
    }
}

fn read(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    File::open(path)?
        .take(MAX_BYTES)
        .read_to_string(&mut text)?;
    Ok(text)
}

fn parse(path: &Path, text: &str) -> Result<BTreeMap<NodeId, Option<String>>, PeersFileError> {
    let malformed = |line| PeersFileError::Malformed {
        path: path.to_owned(),
        line,
    };
    // Without a newline at its end, the file was cut off and may lack peers.
    if !text.ends_with('\n') {
        return Err(malformed(text.lines().count().max(1)));
    }
    let mut lines = text.lines().zip(1..);
    if lines.next().is_none_or(|(title, _)| title != TITLE) {
        return Err(malformed(1));
    }
    let mut changes = BTreeMap::new();
    for (line, number) in lines {
        let (peer, address) = parse_line(line).ok_or_else(|| malformed(number))?;
        if changes.insert(peer, address).is_some() {
            return Err(malformed(number));
        }
    }
    Ok(changes)
}

fn parse_line(line: &str) -> Option<(NodeId, Option<String>)> {
    let (peer, address) = line.split_once(' ')?;
    let peer = NodeId(peer.parse().ok()?);
    if address == REMOVED {
        return Some((peer, None));
    }
    check(peer, address).ok()?;
    Some((peer, Some(address.to_owned())))
}

/// Why the [`peers_file`](crate::TcpOptions::peers_file) cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum PeersFileError {
    /// The file exists, but cannot be read.
    #[error("cannot read peers_file {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// The file does not exist, and cannot be created.
    #[error(
        "cannot create peers_file {}: {source}; its directory must exist and be writable",
        path.display()
    )]
    Write { path: PathBuf, source: io::Error },
    /// The file is damaged, or was edited.
    #[error(
        "line {line} of peers_file {} is invalid; correct it, or delete the file and set the \
         changed peers again",
        path.display()
    )]
    Malformed {
        path: PathBuf,
        /// The number of the line, from 1.
        line: usize,
    },
}
