//! Replaces a damaged log by a shorter one, which replication then completes.
//!
//! | step | without it |
//! |---|---|
//! | 1. The disk's record gets the last position that the log had. Until the log reaches it again, the member votes as if it had that entry, and does not stand | the member helps to elect a leader that lacks committed entries |
//! | 2. A new segment gets the readable entries, and a term above all that the member has known | the member votes twice in a term. Or its leader commits by index, where a replaced entry has come back |
//! | 3. The old files move [aside](crate::aside) | |
//!
//! The new segment contradicts the old ones. So after a crash, the log is still damaged, and the
//! steps are repeated.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_raft_core::{DiskRecord, HardState, Index, Position};

use crate::directories::failed;
use crate::disk::LockedDirectory;
use crate::end::{End, EndFile};
use crate::files::{FileSystem, System};
use crate::format::{is_spare, segment_name, segment_number};
use crate::kept::Loss;
use crate::owner::{self, Owner, SHARED_LOG};
use crate::salvage::Wreck;
use crate::segment::Opening;
use crate::small_file::BadFile;
use crate::snapshot::{self, BadSnapshot};
use crate::{Log, LogOptions, OpenError, Opened, aside, own_disk};

/// The folder in which a node keeps the content of large snapshots.
const LARGE_SNAPSHOTS: &str = "snapshots";

/// What [`Log::repair`] or [`Log::salvage`] has done.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Repair {
    /// The first damage that was found, with its file.
    pub damage: String,
    /// The folder with the old files. It stays until there has been a later repair, and the member
    /// has got all lost entries back.
    pub kept_in: PathBuf,
    /// The last entry of the new log.
    pub intact: Position,
    /// The last entry that the old log is known to have had.
    pub lost: Position,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Way {
    Repair,
    Salvage,
    WithoutSnapshot,
}

/// # Repair a damaged log
impl Log {
    /// Like [`open`](Self::open), but replaces a damaged log by its readable part if the member has
    /// peers. Their leader sends the rest again. [`repaired`](Self::repaired) tells what was done.
    ///
    /// You must pass the [`disk_record`](Self::disk_record) to
    /// [`Raft::start`](quorate_raft_core::Raft::start), as a node does: it keeps the member
    /// from electing a leader that lacks the lost entries. The disk needs room for a copy of the
    /// entries after the snapshot.
    ///
    /// # Errors
    ///
    /// Those of `open`. Damage is one if the member has no peers, or if the file `end` or `disk` is
    /// lost.
    pub fn repair(directory: &Path, options: LogOptions) -> Result<(Self, Opened), OpenError> {
        Self::repair_in(Arc::new(System), directory, options)
    }

    /// Like [`repair`](Self::repair), but a member without peers keeps its readable part, too.
    /// **It loses all entries from the first damaged one on**, unless a snapshot has that one.
    pub fn salvage(directory: &Path, options: LogOptions) -> Result<(Self, Opened), OpenError> {
        Self::salvage_in(Arc::new(System), directory, options)
    }

    /// What was done to this log when it was opened. `None` if it was intact.
    pub const fn repaired(&self) -> Option<&Repair> {
        self.repaired.as_ref()
    }

    #[doc(hidden)]
    pub fn repair_in(
        files: Arc<dyn FileSystem>,
        directory: &Path,
        options: LogOptions,
    ) -> Result<(Self, Opened), OpenError> {
        open(files, directory, options, Way::Repair)
    }

    #[doc(hidden)]
    pub fn salvage_in(
        files: Arc<dyn FileSystem>,
        directory: &Path,
        options: LogOptions,
    ) -> Result<(Self, Opened), OpenError> {
        open(files, directory, options, Way::Salvage)
    }

    /// Repairs the log because the files that its snapshot names are damaged. `None` if the member
    /// has no peers.
    #[doc(hidden)]
    pub fn give_up_snapshot(&mut self, damage: String) -> Result<Option<Opened>, OpenError> {
        let disk = Arc::clone(&self.disk);
        let options = self.options.clone();
        let Some((log, opened)) = reopen(disk, options, Way::WithoutSnapshot, damage)? else {
            return Ok(None);
        };
        *self = log;
        Ok(Some(opened))
    }
}

fn open(
    files: Arc<dyn FileSystem>,
    directory: &Path,
    options: LogOptions,
    way: Way,
) -> Result<(Log, Opened), OpenError> {
    let disk = Log::lock(files, directory, &options)?;
    let (mut log, mut opened) = match Log::open_locked(Arc::clone(&disk), options.clone()) {
        Ok(opened) => opened,
        Err(error) => match error.damage() {
            Some(damage) => return reopen(disk, options, way, damage)?.ok_or(error),
            None => return Err(error),
        },
    };
    // The log does not need these, and the next snapshot would delete them.
    let damaged = log.snapshots.extract_if(.., |it| Some(*it) != log.snapshot);
    for (name, path) in damaged
        .map(snapshot::name)
        .zip(&mut opened.damaged_snapshots)
    {
        let kept_in = disk.keep(std::slice::from_ref(&name));
        let kept_in = kept_in.map_err(failed("move", path))?;
        if let Some(cluster) = log.disk_record.as_ref().and_then(DiskRecord::cluster) {
            let loss = Loss {
                cluster,
                index: Index::ZERO,
                group: None,
            };
            loss.note_in(&disk, &kept_in);
        }
        *path = kept_in.join(name);
    }
    Ok((log, opened))
}

fn reopen(
    disk: Arc<LockedDirectory>,
    options: LogOptions,
    way: Way,
    damage: String,
) -> Result<Option<(Log, Opened)>, OpenError> {
    let rebuilt = rebuild(&disk, way).map_err(failed("repair the log in", &disk.path("")))?;
    let Some((kept_in, lost)) = rebuilt else {
        return Ok(None);
    };
    let (mut log, opened) = Log::open_locked(disk, options)?;
    log.repaired = Some(Repair {
        damage,
        kept_in,
        intact: log.last(),
        lost,
    });
    Ok(Some((log, opened)))
}

/// Returns the folder with the old files, and their last entry. `None` if no repair is safe.
/// Nothing has changed then.
fn rebuild(disk: &LockedDirectory, way: Way) -> io::Result<Option<(PathBuf, Position)>> {
    let names = disk.names()?;
    let has = |name: &str| names.iter().any(|found| found == name);
    let numbers = names.iter().filter_map(|it| segment_number(it)).collect();
    let wreck = Wreck { disk, numbers };
    let saved = intact(End::read(disk))?;
    let owner = intact(Owner::read(disk))?;
    let mut end = saved.unwrap_or_default();
    let is_known = wreck.extend(&mut end)? && saved.is_some();
    let record = intact(own_disk::read(disk))?;
    let is_possible = match &record {
        Some(record) if record.has_peers() => is_known,
        Some(_) => way == Way::Salvage,
        None => way == Way::Salvage && !has(own_disk::FILE.name),
    };
    let is_shared = owner.as_ref().is_some_and(|owner| owner.id == SHARED_LOG);
    if !is_possible || is_shared || has(aside::UNFINISHED) {
        return Ok(None);
    }
    for spare in names.iter().filter(|name| is_spare(name)) {
        disk.remove(spare)?;
    }
    let record = record.filter(DiskRecord::has_peers);
    let cluster = record.as_ref().and_then(DiskRecord::cluster);
    if let Some(mut record) = record {
        record.note_loss(end.last);
        own_disk::write(disk, &record)?;
    }
    let (start, mut old) = choose_snapshot(disk, &names, way)?;
    end.term = end.term.max(start.term).max(end.last.term).next();
    let number = wreck.numbers.last().map_or(1, |it| it.saturating_add(1));
    let copied = wreck.copy_entries(Opening {
        number,
        sequence: end.sequence.max(1),
        hard_state: HardState {
            term: end.term,
            vote: None,
        },
        last: start,
    });
    // Otherwise each attempt would fill a short disk further.
    copied.inspect_err(|_| drop(disk.remove(&segment_name(number))))?;
    EndFile::open(disk, end)?;
    // The start names the owner again, with the initial members from the record of the disk.
    let others = [
        (owner::FILE.name, owner.is_none()),
        (LARGE_SNAPSHOTS, start == Position::ZERO),
    ];
    old.extend(
        others
            .iter()
            .filter(|(name, is_old)| *is_old && has(name))
            .map(|it| it.0.to_owned()),
    );
    old.extend(wreck.numbers.into_iter().map(segment_name));
    let kept_in = disk.keep(&old)?;
    if let Some(cluster) = cluster {
        let loss = Loss {
            cluster,
            index: end.last.index,
            group: None,
        };
        loss.note_in(disk, &kept_in);
    }
    Ok(Some((kept_in, end.last)))
}

/// Returns the position of the newest intact snapshot or zero, and the names of the newer ones.
fn choose_snapshot(
    disk: &LockedDirectory,
    names: &[String],
    way: Way,
) -> io::Result<(Position, Vec<String>)> {
    let mut newer = Vec::new();
    for position in names.iter().rev().filter_map(|it| snapshot::position(it)) {
        match snapshot::read(disk, position) {
            Ok(_) if way != Way::WithoutSnapshot => return Ok((position, newer)),
            Err(BadSnapshot::Io(error)) => return Err(error),
            _ => newer.push(snapshot::name(position)),
        }
    }
    Ok((Position::ZERO, newer))
}

fn intact<T>(read: Result<T, BadFile>) -> io::Result<Option<T>> {
    match read {
        Err(BadFile::Io(error)) if error.kind() != io::ErrorKind::NotFound => Err(error),
        read => Ok(read.ok()),
    }
}
