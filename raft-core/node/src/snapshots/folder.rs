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

use super::mark::{DOUBTS, MARK, TIE};
use super::save::STATE;
use super::source::{Checked, PIECE_BYTES, Source};
use super::stored::{SnapshotData, StateFile, is_plain, names, without_folders};
use super::tree::BadCopy;
use super::{incoming, tree};
use crate::env::Env;
use crate::work::lock;
use crate::{Replicated, RestoreError, StateMachine};

const SNAPSHOTS: &str = "snapshots";
const STATES: &str = "states";
const UNFINISHED: &str = "unfinished-";
const DAMAGED: &str = "damaged-";
const COPY: &str = "copy-";
const INCOMING: &str = "incoming-";
/// The folder beside the log for intact data that the node cannot use, and must not delete.
pub(crate) const SET_ASIDE: &str = "set-aside";
/// The spares of many groups could fill the disk together. So they leave this many times the usual
/// reserve, which is 1 GiB.
const HOST_RESERVES: u64 = 16;

/// The folder with the files of large snapshots. The [module](super) lists their names.
#[derive(Clone)]
pub struct Folder {
    env: Arc<dyn Env>,
    path: Arc<Path>,
    /// The directory of the host, if the folder belongs to a group.
    host: Option<Arc<Path>>,
    /// The state and a transfer to a follower can need the same received snapshot at the same time.
    /// Two workers also move the spare.
    moving: Arc<Mutex<()>>,
    /// The snapshot whose files this start has checked already.
    checked: Option<Position>,
    /// Whether the state was restored during that check.
    is_restored: bool,
    has_lost: bool,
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
            path: log.join(SNAPSHOTS).into(),
            host: None,
            moving: Arc::default(),
            checked: None,
            is_restored: false,
            has_lost: false,
            _lock: None,
        }
    }

    /// Sets data aside in the directory of a host, where it outlives the removal of the group.
    pub(crate) fn on_host(self, directory: Arc<Path>) -> Self {
        let host = Some(directory);
        Self { host, ..self }
    }

    /// Keeps the lock of the directory until the last clone is dropped.
    pub(crate) fn locked_by(self, lock: Arc<dyn Send + Sync>) -> Self {
        let _lock = Some(lock);
        Self { _lock, ..self }
    }

    pub(crate) fn with_loss(self, has_lost: bool) -> Self {
        Self { has_lost, ..self }
    }

    /// Whether the log lacked entries at the start, because of a repair.
    pub(crate) const fn has_lost(&self) -> bool {
        self.has_lost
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

    /// Closes what a node has beside its log to other users. A host does that for all its groups.
    pub(crate) fn make_private(&self) {
        let is_ours =
            |name: &str| [SNAPSHOTS, STATES, SET_ASIDE, MARK, TIE, DOUBTS].contains(&name);
        self.files()
            .make_private(&self.path.with_file_name("."), &is_ours);
    }

    /// Says what is wrong with the files of the newest snapshot, if they are damaged or missing. If
    /// they are intact, they are not checked again until [`distrust`](Self::distrust).
    ///
    /// A state that can do so is restored in the same pass: see
    /// [`has_restored`](Self::has_restored).
    pub(crate) fn find_damage(
        &mut self,
        newest: Option<&Snapshot>,
        state: &mut impl Replicated,
    ) -> Option<String> {
        let position = newest?.position;
        let checked = match SnapshotData::decode(&newest?.data).ok()? {
            SnapshotData::Files(files) if !self.has_state(position).ok()? => match &files[..] {
                [file] if !tree::is_folder(&file.name) => self.check_with(position, file, state),
                _ => self
                    .check_files(FilesOf::Snapshot, position, &files)
                    .map(|_| false),
            },
            // Only its engine can judge a durable state.
            _ => return None,
        };
        match checked {
            Ok(is_restored) => {
                self.checked = Some(position);
                self.is_restored = is_restored;
                None
            }
            Err(error) => is_damage(&error).then(|| error.to_string()),
        }
    }

    pub(crate) fn has_restored(&self, position: Position) -> bool {
        self.is_restored && self.checked == Some(position)
    }

    pub(crate) const fn distrust(&mut self) {
        self.checked = None;
    }

    /// Checks the only file of a snapshot. Returns whether the state was restored from the same
    /// bytes.
    fn check_with(
        &self,
        position: Position,
        listed: &StateFile,
        state: &mut impl Replicated,
    ) -> io::Result<bool> {
        let folder = self.unpack(position, std::slice::from_ref(listed))?;
        let path = folder.join(&listed.name);
        let checked = self.files().open(&path, Mode::Read).and_then(|file| {
            let read = &mut || Checked::new(&*file, 0, listed)?.read_all();
            if state.restore_early(read)? {
                return Ok(true);
            }
            check(&*file, 0, listed).map(|()| false)
        });
        checked.map_err(about(&path))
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
        let [listed] = &files[..] else {
            let what = format!(
                "it has {} files, but this kind of state has one",
                files.len()
            );
            return Err(RestoreError::new(what));
        };
        let folder = self.unpack(snapshot.position, &files)?;
        let file = self.open_file(&folder, snapshot.position, listed)?;
        let source = Source::new(&*file, 0, listed.bytes)?;
        let piece_bytes = source.left().min(PIECE_BYTES as u64) as usize;
        state.restore_from(&mut BufReader::with_capacity(piece_bytes, source))
    }

    /// Checks the files of a snapshot, and returns their folder. It opens one at a time, because a
    /// state can have more files than a process may open.
    pub(super) fn check_files(
        &self,
        files_of: FilesOf,
        position: Position,
        files: &[StateFile],
    ) -> io::Result<PathBuf> {
        let folder = match files_of {
            FilesOf::Snapshot => self.unpack(position, files)?,
            FilesOf::Copy => self.copy(position),
        };
        for file in without_folders(files) {
            self.open_file(&folder, position, file)?;
        }
        Ok(folder)
    }

    fn open_file(
        &self,
        folder: &Path,
        position: Position,
        expected: &StateFile,
    ) -> io::Result<Box<dyn OpenFile>> {
        let path = folder.join(&expected.name);
        let file = self.files().open(&path, Mode::Read).and_then(|file| {
            if self.checked != Some(position) {
                check(&*file, 0, expected)?;
            }
            Ok(file)
        });
        file.map_err(about(&path))
    }

    /// Returns the folder of a snapshot that the log names. A received snapshot is unpacked first.
    fn unpack(&self, position: Position, files: &[StateFile]) -> io::Result<PathBuf> {
        let _alone = lock(&self.moving);
        let folder = self.of(position);
        if !self.exists(&folder)? {
            incoming::unpack(self, position, files)?;
        }
        incoming::cut(self, &folder, without_folders(files).first())?;
        Ok(folder)
    }

    /// The directories of durable state machines. Each is named after the snapshot from which its
    /// state began.
    pub(crate) fn states(&self) -> PathBuf {
        self.path.with_file_name(STATES)
    }

    /// The origins of all states, oldest first.
    fn origins(&self) -> io::Result<Vec<Position>> {
        let names = self.names_in(&self.states())?;
        Ok(names.iter().filter_map(|name| position(name)).collect())
    }

    /// The origin of the state that began with the newest snapshot.
    pub(crate) fn newest_state(&self) -> io::Result<Option<Position>> {
        Ok(self.origins()?.pop())
    }

    pub(crate) fn has_state(&self, origin: Position) -> io::Result<bool> {
        self.exists(&self.states().join(name(origin)))
    }

    /// Like [`state`](Self::state), but creates the directory if needed, and makes it durable.
    pub(crate) fn establish_state(&self, origin: Position) -> io::Result<PathBuf> {
        let place = self.states().join(name(origin));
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

    /// The size of the newest state on disk.
    pub(super) fn durable_bytes(&self) -> Option<u64> {
        self.bytes_in(&self.states().join(name(self.newest_state().ok()??)))
    }

    /// The free space that must remain for the log beside `bytes` for or from another member. A
    /// small snapshot needs a smaller reserve.
    pub(super) fn reserve_beside(&self, bytes: u64) -> u64 {
        let most = self.env.limits().reserved_bytes;
        bytes.clamp(most / 8, most)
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
            "{} is missing. Check that the right volume is mounted",
            place.display()
        );
        Err(io::Error::new(io::ErrorKind::NotFound, what))
    }

    /// Turns the files of a snapshot into the directory of a state, unless that has happened.
    pub(crate) fn adopt(&self, position: Position, files: &[StateFile]) -> io::Result<PathBuf> {
        let place = self.states().join(name(position));
        self.files().establish(&self.states())?;
        if !self.exists(&place)? {
            let unpacked = self.check_files(FilesOf::Snapshot, position, files)?;
            // Nothing repeats the unpacking after the move, so its last rename must be durable
            // first.
            tree::sync_folders(self.files(), &unpacked, names(files))?;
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

    /// Keeps the files of a received snapshot that the state does not need. The log names them, so
    /// a start looks for them until the next snapshot.
    pub(crate) fn keep_unused(&self, position: Position, files: &[StateFile]) -> io::Result<()> {
        if !self.has_state(position)? {
            self.unpack(position, files)?;
        }
        Ok(())
    }

    /// Leaves only the state with the origin `kept`. Deletes those with an earlier origin if they
    /// `are_redundant`, and sets all others aside.
    pub(crate) fn drop_other_states(&self, kept: Position, are_redundant: bool) -> io::Result<()> {
        for origin in self.origins()?.into_iter().filter(|origin| *origin != kept) {
            if are_redundant && origin.index < kept.index {
                self.remove(&self.states().join(name(origin)))?;
            } else {
                self.set_aside(&self.states(), origin)?;
            }
        }
        Ok(())
    }

    pub(crate) fn set_states_aside(&self) -> io::Result<()> {
        let mut origins = self.origins()?.into_iter();
        origins.try_for_each(|origin| self.set_aside(&self.states(), origin))
    }

    /// Durably moves a state or a snapshot from `parent` to a free name in [`SET_ASIDE`].
    fn set_aside(&self, parent: &Path, position: Position) -> io::Result<()> {
        let group = self.path.parent().and_then(Path::file_name);
        let folder = match self.host.as_ref().zip(group) {
            Some((host, group)) => host.join(SET_ASIDE).join(group),
            None => self.path.with_file_name(SET_ASIDE),
        };
        self.files().establish(&folder)?;
        let mut kept_in = folder.join(name(position));
        while self.exists(&kept_in)? {
            kept_in.as_mut_os_string().push("+");
        }
        let old = parent.join(name(position));
        self.files().rename(&old, &kept_in).map_err(about(&old))?;
        // The new name first, so that a crash leaves at least one.
        self.files().sync_directory(&folder)?;
        self.files().sync_directory(parent)?;
        tracing::warn!(
            from = %old.display(),
            kept_in = %kept_in.display(),
            "set data aside that may have commands which the cluster lacks. Delete it if you do \
             not need them"
        );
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

    /// Like [`begin`](Self::begin), but the folder can have the file of an old snapshot.
    pub(super) fn begin_with_spare(&self, position: Position) -> io::Result<PathBuf> {
        let folder = self.unfinished(position);
        let alone = lock(&self.moving);
        if !self.has_spare() {
            drop(alone);
            return self.begin(position);
        }
        self.remove(&folder)?;
        self.files().rename(&self.spare(), &folder)?;
        Ok(folder)
    }

    /// An old snapshot that the next one overwrites, which is faster than allocating a file. It
    /// has the name of an unfinished snapshot.
    fn spare(&self) -> PathBuf {
        self.unfinished(Position::ZERO)
    }

    pub(crate) fn has_spare(&self) -> bool {
        self.exists(&self.spare()).unwrap_or(false)
    }

    /// Makes a snapshot before `newest` the spare, if the disk has room for two more like it.
    /// Nobody must read its file.
    pub(super) fn keep_spare(&self, newest: Index, damaged: Option<Position>) -> io::Result<()> {
        let _alone = lock(&self.moving);
        let names = self.names()?;
        let mut snapshots = names.iter().filter_map(|name| position(name));
        let Some(old) = snapshots.rfind(|it| it.index < newest && Some(*it) != damaged) else {
            return Ok(());
        };
        let needed = self.files().size(&self.of(old).join(STATE));
        if self.has_spare() || !needed.is_ok_and(|bytes| bytes <= self.room_for_spare() / 2) {
            return Ok(());
        }
        // The last rename of a received snapshot may not be durable. If a crash undid it, the old
        // file would later be unpacked over the new one.
        self.files().sync_directory(&self.of(old))?;
        self.files().rename(&self.of(old), &self.spare())
    }

    /// Removes the spare if it is larger than the free room.
    pub(crate) fn yield_spare(&self) -> io::Result<()> {
        let Ok(bytes) = self.files().size(&self.spare().join(STATE)) else {
            return Ok(());
        };
        if self.room_for_spare() < bytes {
            self.remove_spare()?;
        }
        Ok(())
    }

    /// Frees a part of the spare, or all of it if the disk is short of room. Returns whether some
    /// of it is left.
    pub(super) fn shrink_spare(&self) -> io::Result<bool> {
        self.yield_spare()?;
        let _alone = lock(&self.moving);
        let file = self.files().open(&self.spare().join(STATE), Mode::Write);
        if file.and_then(|file| file.shrink()).unwrap_or(false) {
            return Ok(true);
        }
        self.remove(&self.spare()).map(|()| false)
    }

    /// The free space, if `error` or one of its causes says that the disk is full.
    pub(super) fn free_bytes_if_full(&self, error: &io::Error) -> Option<u64> {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        let mut causes = std::iter::successors(Some(error), |it| it.get_ref()?.downcast_ref());
        let is_full = causes.any(|it| matches!(it.kind(), StorageFull | QuotaExceeded));
        is_full.then(|| crate::options::free_bytes(self.files(), &self.path))
    }

    fn room_for_spare(&self) -> u64 {
        let free = self.files().free_bytes(&self.path).unwrap_or(u64::MAX);
        match self.host {
            Some(_) => free.saturating_sub(HOST_RESERVES * self.env.limits().reserved_bytes),
            None => free,
        }
    }

    pub(super) fn remove_spare(&self) -> io::Result<()> {
        let _alone = lock(&self.moving);
        self.remove(&self.spare())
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

    /// Lists the files and the subfolders of a copy, and syncs them.
    pub(super) fn finish_copy(&self, position: Position) -> io::Result<Vec<StateFile>> {
        let copy = self.copy(position);
        // The state's engine has created these files, with modes of its own choice.
        self.files().make_private(&copy, &|_| true);
        let mut files = Vec::new();
        let mut folders = Vec::new();
        for name in tree::walk(self.files(), &copy)? {
            let path = copy.join(&name);
            if tree::is_folder(&name) {
                folders.push(StateFile {
                    name,
                    bytes: 0,
                    crc: 0,
                });
                continue;
            }
            if !name.split('/').all(is_plain) {
                let what = format!("{} {}", path.display(), tree::IS_NOT_PLAIN);
                return Err(BadCopy(what).into());
            }
            let file = self.files().open(&path, Mode::Read)?;
            // Only a sync reports a failed write of the cache. The checksum would otherwise cover
            // the damage.
            file.sync()?;
            let source = Source::new(&*file, 0, u64::MAX)?;
            files.push(StateFile {
                name,
                bytes: source.left(),
                crc: source.crc()?,
            });
        }
        // Largest first: the receiver has to copy all files but the first.
        files.sort_unstable_by_key(|file| Reverse(file.bytes));
        // The first state of a cluster is a copy that a record names.
        tree::sync_folders(self.files(), &copy, names(&folders))?;
        files.append(&mut folders);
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

    /// Removes everything that is older than the newest durable snapshot, and is not `in_use`. A
    /// `damaged` snapshot is renamed instead. If that fails, it stays for the next call.
    pub(crate) fn clean(
        &self,
        newest: Index,
        in_use: &[Position],
        damaged: &mut Option<Position>,
    ) -> io::Result<()> {
        self.remove_if(|_, of| match of {
            Content::Whole(at) | Content::Copy(at) if in_use.contains(&at) => false,
            Content::Whole(position) if Some(position) == *damaged => false,
            Content::Whole(position) | Content::Unfinished(position) | Content::Copy(position) => {
                position.index < newest
            }
            Content::Incoming(index) => index <= newest,
            Content::Spare => false,
        })?;
        if let Some(position) = damaged.filter(|it| it.index < newest) {
            if self.exists(&self.of(position))? {
                // The newest snapshot has all that the earlier ones had.
                for earlier in self.names()?.iter().filter(|it| it.starts_with(DAMAGED)) {
                    self.remove(&self.path.join(earlier))?;
                }
                let kept = self.path.join(format!("{DAMAGED}{}", name(position)));
                self.files().rename(&self.of(position), &kept)?;
            }
            self.files().sync_directory(&self.path)?;
            *damaged = None;
        }
        Ok(())
    }

    pub(super) fn remove_copies(&self, in_use: &[Position]) -> io::Result<()> {
        self.remove_if(|_, of| matches!(of, Content::Copy(at) if !in_use.contains(&at)))
    }

    /// Removes everything that no record of the log names. Transfers can go on.
    ///
    /// An intact log has the entries of a later snapshot, or has never acknowledged them. A
    /// repaired log may have lost the record, so such a snapshot is set aside.
    pub(crate) fn clean_at_start(&self, newest: Position) -> io::Result<()> {
        if self.has_lost {
            let names = self.names()?;
            let snapshots = names.iter().filter_map(|name| position(name));
            for later in snapshots.filter(|found| found.index > newest.index) {
                self.set_aside(&self.path, later)?;
            }
        }
        // The node may have ended before the received file was unpacked.
        let is_unpacked = self.exists(&self.of(newest))?;
        self.remove_if(|_, of| match of {
            Content::Whole(position) => position != newest,
            Content::Unfinished(_) | Content::Copy(_) => true,
            Content::Spare => !is_unpacked,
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
        self.names_in(&self.path)
    }

    /// Sorted. A missing folder has no names.
    fn names_in(&self, folder: &Path) -> io::Result<Vec<String>> {
        let names = match self.files().list(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            names => names.map_err(about(folder))?,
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
    Spare,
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
            Some(name) if position(name) == Some(Position::ZERO) => Some(Self::Spare),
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
    Checked::new(file, offset, expected)?.check()
}

/// Adds the path to an error.
pub(crate) fn about(path: &Path) -> impl Fn(io::Error) -> io::Error + use<'_> {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
