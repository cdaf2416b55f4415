//! The folders of snapshots and of durable states: their names, and how they are moved and removed.

use std::cmp::Reverse;
use std::ffi::OsString;
use std::fmt;
use std::io::{self, BufReader};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use quorate_raft_core::{Index, Position, Snapshot, Term};
use quorate_raft_log::files::{FileSystem, Kind, Mode, OpenFile};

use super::incoming;
use super::source::{PIECE_BYTES, Source};
use super::stored::{SnapshotData, StateFile, is_plain};
use crate::env::Env;
use crate::work::lock;
use crate::{RestoreError, StateMachine};

const UNFINISHED: &str = "unfinished-";
const COPY: &str = "copy-";
const INCOMING: &str = "incoming-";

/// The folder with the files of large snapshots. The [module](super) lists their names.
#[derive(Clone)]
pub struct Folder {
    env: Arc<dyn Env>,
    path: Arc<Path>,
    /// The state and a transfer to a follower can need the same received snapshot at the same time.
    unpacking: Arc<Mutex<()>>,
    /// The snapshot whose files this start has checked already.
    checked: Option<Position>,
    _lock: Option<Arc<dyn Send + Sync>>,
}

/// Whether a folder holds a snapshot that the log names, or a copy of the state for followers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FilesOf {
    Snapshot,
    Copy,
}

impl fmt::Debug for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Folder").field(&self.path).finish()
    }
}

impl Folder {
    /// The folder in the directory of the log. It is created with the first file.
    pub(crate) fn in_directory(env: Arc<dyn Env>, log: &Path) -> Self {
        Self {
            env,
            path: log.join("snapshots").into(),
            unpacking: Arc::default(),
            checked: None,
            _lock: None,
        }
    }

    /// Keeps the lock of the directory until the last clone is dropped.
    pub(crate) fn locked_by(self, lock: Arc<dyn Send + Sync>) -> Self {
        let _lock = Some(lock);
        Self { _lock, ..self }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) const fn env(&self) -> &Arc<dyn Env> {
        &self.env
    }

    pub(crate) fn files(&self) -> &(dyn FileSystem + 'static) {
        &**self.env.files()
    }

    /// Says what is wrong with the files of the newest snapshot, if they are damaged or missing. If
    /// they are intact, they are not checked again until [`distrust`](Self::distrust).
    pub(crate) fn find_damage(&mut self, newest: Option<&Snapshot>) -> Option<String> {
        let position = newest?.position;
        let checked = match SnapshotData::decode(&newest?.data).ok()? {
            SnapshotData::Files(files)
                if !self.exists(&self.states().join(name(position))).ok()? =>
            {
                self.open(FilesOf::Snapshot, position, &files).map(drop)
            }
            // Only its engine can judge a durable state.
            _ => return None,
        };
        self.checked = checked.is_ok().then_some(position);
        checked
            .err()
            .filter(is_damage)
            .map(|error| error.to_string())
    }

    pub(crate) const fn distrust(&mut self) {
        self.checked = None;
    }

    /// Replaces the state by a snapshot, whose files are checked first.
    pub(crate) fn restore(
        &self,
        state: &mut impl StateMachine,
        snapshot: &Snapshot,
    ) -> Result<(), RestoreError> {
        let files = match SnapshotData::decode(&snapshot.data)? {
            SnapshotData::Inline(data) => return state.restore(&data),
            SnapshotData::Files(files) => files,
            SnapshotData::InEngine { .. } => {
                return Err(RestoreError::new(
                    "the state is on disk. Start the node with its `DurableStateMachine`",
                ));
            }
        };
        let opened = self.open(FilesOf::Snapshot, snapshot.position, &files)?;
        let ([file], [listed]) = (&opened[..], &files[..]) else {
            let what = format!(
                "it has {} files, but this kind of state has one",
                files.len()
            );
            return Err(RestoreError::new(what));
        };
        let source = Source::new(&**file, 0, listed.bytes)?;
        let piece_bytes = source.left().min(PIECE_BYTES as u64) as usize;
        state.restore_from(&mut BufReader::with_capacity(piece_bytes, source))
    }

    /// Opens and checks the files of a snapshot.
    pub(super) fn open(
        &self,
        files_of: FilesOf,
        position: Position,
        files: &[StateFile],
    ) -> io::Result<Vec<Box<dyn OpenFile>>> {
        let folder = match files_of {
            FilesOf::Snapshot => self.unpack(position, files)?,
            FilesOf::Copy => self.copy(position),
        };
        let open = |expected: &StateFile| {
            let path = folder.join(&expected.name);
            let file = self.files().open(&path, Mode::Read).and_then(|file| {
                if self.checked != Some(position) {
                    check(&*file, 0, expected)?;
                }
                Ok(file)
            });
            file.map_err(about(&path))
        };
        files.iter().map(open).collect()
    }

    /// Returns the folder of a snapshot that the log names. A received snapshot is unpacked first.
    fn unpack(&self, position: Position, files: &[StateFile]) -> io::Result<PathBuf> {
        let _alone = lock(&self.unpacking);
        let folder = self.of(position);
        if !self.exists(&folder)? {
            incoming::unpack(self, position, files)?;
        }
        incoming::cut(self, &folder, files.first())?;
        Ok(folder)
    }

    /// The directories of durable state machines. Each is named after the snapshot from which its
    /// state began.
    pub(crate) fn states(&self) -> PathBuf {
        self.path.with_file_name("states")
    }

    /// The directory of a state that began empty.
    pub(crate) fn new_state(&self) -> io::Result<PathBuf> {
        let place = self.states().join(name(Position::ZERO));
        self.files().establish(&place)?;
        Ok(place)
    }

    /// About how much a follower receives in place of the entries up to this snapshot.
    pub(crate) fn state_bytes(&self, snapshot: &Snapshot) -> Option<u64> {
        match SnapshotData::decode(&snapshot.data).ok()? {
            SnapshotData::InEngine { origin } => self.bytes_in(&self.states().join(name(origin))),
            stored => Some(stored.bytes()),
        }
    }

    /// Leaves out the files that a storage engine removes meanwhile.
    fn bytes_in(&self, path: &Path) -> Option<u64> {
        if self.files().kind(path).ok()?? != Kind::Directory {
            return self.files().size(path).ok();
        }
        let names = self.files().list(path).ok()?.into_iter();
        Some(names.filter_map(|it| self.bytes_in(&path.join(it))).sum())
    }

    /// The directory of a state that began from the snapshot at `origin`.
    pub(crate) fn state(&self, origin: Position) -> io::Result<PathBuf> {
        let place = self.states().join(name(origin));
        if self.files().kind(&place)? == Some(Kind::Directory) {
            return Ok(place);
        }
        let what = format!(
            "{} is missing. Check that the right volume is mounted. If the data is lost, replace this member",
            place.display()
        );
        Err(io::Error::new(io::ErrorKind::NotFound, what))
    }

    /// Turns the files of a snapshot into the directory of a state, unless that has happened.
    pub(crate) fn adopt(&self, position: Position, files: &[StateFile]) -> io::Result<PathBuf> {
        let place = self.states().join(name(position));
        self.files().establish(&self.states())?;
        if !self.exists(&place)? {
            self.open(FilesOf::Snapshot, position, files)?;
            // Nothing repeats the unpacking after the move, so its last rename must be durable
            // first.
            self.files().sync_directory(&self.of(position))?;
            self.files().rename(&self.of(position), &place)?;
        }
        // Also if an earlier process has moved the folder, because it may have ended before the
        // sync.
        self.files().sync_directory(&self.states())?;
        if self.exists(&self.path)? {
            // On some file systems, a crash can leave both names until the old parent is synced.
            // Syncing the old parent first could leave neither name.
            self.files().sync_directory(&self.path)?;
        }
        Ok(place)
    }

    pub(crate) fn remove_other_states(&self, origin: Position) -> io::Result<()> {
        let kept = name(origin);
        for name in self.files().list(&self.states())? {
            if name != kept.as_str() {
                self.remove(&self.states().join(name))?;
            }
        }
        Ok(())
    }

    pub(super) fn of(&self, position: Position) -> PathBuf {
        self.path.join(name(position))
    }

    fn unfinished(&self, position: Position) -> PathBuf {
        self.path.join(format!("{UNFINISHED}{}", name(position)))
    }

    pub(super) fn copy(&self, position: Position) -> PathBuf {
        self.path.join(format!("{COPY}{}", name(position)))
    }

    /// Creates an empty folder for the files of a snapshot.
    pub(super) fn begin(&self, position: Position) -> io::Result<PathBuf> {
        self.renew(self.unfinished(position))
    }

    /// Creates an empty folder for a copy of the state.
    pub(crate) fn begin_copy(&self, position: Position) -> io::Result<PathBuf> {
        self.renew(self.copy(position))
    }

    fn renew(&self, folder: PathBuf) -> io::Result<PathBuf> {
        self.remove(&folder)?;
        self.files().establish(&folder)?;
        Ok(folder)
    }

    /// Durably moves a folder to the place of the snapshot at `position`. The caller has synced its
    /// files.
    pub(super) fn finish(&self, unfinished: &Path, position: Position) -> io::Result<()> {
        // Sync the names inside first, so that the move cannot become durable without them.
        self.files().sync_directory(unfinished)?;
        let place = self.of(position);
        self.remove(&place)?;
        self.files().rename(unfinished, &place)?;
        self.files().sync_directory(&self.path)
    }

    /// Lists the files of a copy. No record names them, so their names need not be durable.
    pub(super) fn finish_copy(&self, position: Position) -> io::Result<Vec<StateFile>> {
        let copy = self.copy(position);
        let mut files = Vec::new();
        for name in self.files().list(&copy)? {
            let path = copy.join(&name);
            let is_file = self.files().kind(&path)? == Some(Kind::File);
            let Some(name) = name.to_str().filter(|name| is_file && is_plain(name)) else {
                let what = format!(
                    "{} is not a file with a name in UTF-8 without backslashes. A copy can contain nothing else",
                    path.display()
                );
                return Err(io::Error::other(what));
            };
            let file = self.files().open(&path, Mode::Read)?;
            // Only a sync reports a failed write of the cache. The checksum would otherwise cover
            // the damage.
            file.sync()?;
            let source = Source::new(&*file, 0, u64::MAX)?;
            files.push(StateFile {
                name: name.to_owned(),
                bytes: source.left(),
                crc: source.crc()?,
            });
        }
        // Largest first: the receiver has to copy all files but the first.
        files.sort_unstable_by_key(|file| Reverse(file.bytes));
        Ok(files)
    }

    /// Removes what was written since [`begin`](Self::begin) or [`begin_copy`](Self::begin_copy).
    pub(super) fn abandon(&self, files_of: FilesOf, position: Position) {
        // If this fails, the next start removes it.
        let _ = self.remove(&match files_of {
            FilesOf::Snapshot => self.unfinished(position),
            FilesOf::Copy => self.copy(position),
        });
    }

    /// Removes all snapshots, after a group's first snapshot could not be saved.
    pub(crate) fn remove_snapshots(&self) {
        // If this fails, the next start removes it.
        let _ = self.remove(&self.path);
    }

    /// Creates the folder of a transfer, if it does not exist. Removes those of other transfers to
    /// make room, except those of snapshots that may be `installed` and not yet unpacked.
    pub(super) fn incoming(
        &self,
        index: Index,
        checksum: u64,
        installed: &RangeInclusive<Index>,
    ) -> io::Result<PathBuf> {
        let own = format!("{INCOMING}{:020}-{checksum:08x}", index.0);
        self.remove_if(|name, content| {
            matches!(content, Content::Incoming(index) if !installed.contains(&index))
                && name != own
        })?;
        let folder = self.path.join(own);
        self.files().establish(&folder)?;
        Ok(folder)
    }

    /// The folders of all transfers of a snapshot at `index`.
    pub(super) fn all_incoming(&self, index: Index) -> io::Result<Vec<PathBuf>> {
        let begin = format!("{INCOMING}{:020}-", index.0);
        let mut names = self.names()?;
        names.retain(|name| name.starts_with(&begin));
        Ok(names.iter().map(|name| self.path.join(name)).collect())
    }

    /// Removes everything that is older than the newest durable snapshot. A `damaged` snapshot is
    /// renamed instead. If that fails, it stays for the next call.
    pub(crate) fn clean(&self, newest: Index, damaged: &mut Option<Position>) -> io::Result<()> {
        self.remove_if(|_, of| match of {
            Content::Whole(position) if Some(position) == *damaged => false,
            Content::Whole(position) | Content::Unfinished(position) | Content::Copy(position) => {
                position.index < newest
            }
            Content::Incoming(index) => index <= newest,
        })?;
        if let Some(position) = damaged.filter(|it| it.index < newest) {
            if self.exists(&self.of(position))? {
                let kept = self.path.join(format!("damaged-{}", name(position)));
                self.files().rename(&self.of(position), &kept)?;
            }
            self.files().sync_directory(&self.path)?;
            *damaged = None;
        }
        Ok(())
    }

    pub(super) fn remove_copies(&self) -> io::Result<()> {
        self.remove_if(|_, of| matches!(of, Content::Copy(_)))
    }

    /// Removes everything that no record of the log names. Transfers can go on.
    pub(crate) fn clean_at_start(&self, newest: Position) -> io::Result<()> {
        // The node may have ended before the received file was unpacked.
        let is_unpacked = self.exists(&self.of(newest))?;
        self.remove_if(|_, of| match of {
            Content::Whole(position) => position != newest,
            Content::Unfinished(_) | Content::Copy(_) => true,
            Content::Incoming(index) => {
                index < newest.index || index == newest.index && is_unpacked
            }
        })
    }

    fn remove_if(&self, is_obsolete: impl Fn(&str, Content) -> bool) -> io::Result<()> {
        for name in self.names()? {
            if Content::of(&name).is_some_and(|content| is_obsolete(&name, content)) {
                self.remove(&self.path.join(name))?;
            }
        }
        Ok(())
    }

    fn names(&self) -> io::Result<Vec<String>> {
        let names = match self.files().list(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            names => names.map_err(about(&self.path))?,
        };
        // All names are in UTF-8.
        Ok(names.into_iter().flat_map(OsString::into_string).collect())
    }

    pub(super) fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(self.files().kind(path).map_err(about(path))?.is_some())
    }

    /// Removes a file or a folder, if it exists.
    pub(super) fn remove(&self, path: &Path) -> io::Result<()> {
        match self.files().remove(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(about(path)),
        }
    }
}

/// Whether a file of a snapshot has wrong bytes, or is missing.
pub(super) fn is_damage(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::NotFound
    )
}

/// A parsed name in the folder.
enum Content {
    Whole(Position),
    Unfinished(Position),
    Copy(Position),
    Incoming(Index),
}

impl Content {
    fn of(name: &str) -> Option<Self> {
        if let Some(rest) = name.strip_prefix(INCOMING) {
            let (index, _) = rest.split_once('-')?;
            return Some(Self::Incoming(Index(index.parse().ok()?)));
        }
        if let Some(name) = name.strip_prefix(COPY) {
            return position(name).map(Self::Copy);
        }
        match name.strip_prefix(UNFINISHED) {
            Some(name) => position(name).map(Self::Unfinished),
            None => position(name).map(Self::Whole),
        }
    }
}

fn name(position: Position) -> String {
    format!("{:020}-{:020}", position.index.0, position.term.0)
}

fn position(name: &str) -> Option<Position> {
    let (index, term) = name.split_once('-')?;
    Some(Position {
        term: Term(term.parse().ok()?),
        index: Index(index.parse().ok()?),
    })
}

/// Fails if the bytes of `file` from `offset` on are not what the record says.
pub(super) fn check(file: &dyn OpenFile, offset: u64, expected: &StateFile) -> io::Result<()> {
    let source = Source::new(file, offset, expected.bytes)?;
    let what = if source.left() < expected.bytes {
        let (missing, bytes) = (expected.bytes - source.left(), expected.bytes);
        format!("{missing} of {bytes} bytes are missing")
    } else if source.crc()? != expected.crc {
        "the content does not match its checksum".to_owned()
    } else {
        return Ok(());
    };
    Err(io::Error::new(io::ErrorKind::InvalidData, what))
}

/// Adds the path to an error.
pub(crate) fn about(path: &Path) -> impl Fn(io::Error) -> io::Error + use<'_> {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
