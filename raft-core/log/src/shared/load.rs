//! Opening a shared log. The scan that checks the files also rebuilds all groups, so the files are
//! read once.

use std::ops::Range;
use std::sync::Arc;

use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{Entries, Membership, Snapshot};

use super::content::Place;
use super::error::{LoadError, Malformed};
use super::frame::Frame;
use super::places::{Location, Places};
use super::slots::Slots;
use super::{decode_heads, frame_of, preloaded};
use crate::disk::LockedDirectory;
use crate::owner::SHARED_LOG;
use crate::{Log, LogOptions, OpenError, snapshot};

/// What the frames so far have shown.
#[derive(Default)]
pub(super) struct Loaded {
    pub(super) groups: Slots,
    pub(super) places: Places,
    /// The oldest frame that the heads need, and its group.
    needed: Option<(Place, GroupId)>,
    /// The first frame, and the one after the last.
    seen: Option<Range<Place>>,
    /// The bytes that one group may preload, and those that are left for all groups.
    max_bytes: u64,
    room: u64,
}

pub(super) fn open(
    disk: &Arc<LockedDirectory>,
    options: &LogOptions,
) -> Result<(Log, Loaded), OpenError> {
    // The frames are replayed on top of the heads, but only the finished scan decides which
    // snapshot has the heads. That is the newest intact one, unless a read has failed only once.
    let mut heads = newest_snapshot(disk);
    loop {
        // An error in the content waits for the end of the scan: damage, or the owner of the log,
        // would explain it better.
        let mut loaded = Loaded::new(heads.as_ref(), options);
        let mut visit = |frames: &Entries, segment, end| {
            if let Ok(so_far) = &mut loaded
                && let Err(error) = so_far.add_record(frames, segment, end)
            {
                loaded = Err(error);
            }
        };
        let (mut log, opened) = Log::open_visiting(Arc::clone(disk), options.clone(), &mut visit)?;
        if opened.snapshot == heads {
            let loaded = finish(&mut log, loaded);
            let loaded = loaded.map_err(|error| error.in_directory(log.directory()))?;
            return Ok((log, loaded));
        }
        heads = opened.snapshot;
    }
}

/// The scan reports the errors that this ignores.
fn newest_snapshot(disk: &LockedDirectory) -> Option<Snapshot> {
    let names = disk.names().ok()?;
    let mut positions = Vec::from_iter(names.iter().filter_map(|name| snapshot::position(name)));
    positions.sort_unstable_by_key(|position| position.index);
    let mut newest_first = positions.into_iter().rev();
    newest_first.find_map(|position| snapshot::read(disk, position).ok())
}

fn finish(log: &mut Log, loaded: Result<Loaded, Malformed>) -> Result<Loaded, LoadError> {
    log.claim(SHARED_LOG, &Membership::default())?;
    let loaded = loaded?;
    let first = log.start().index.next();
    if let Some((_, group)) = loaded.needed.filter(|(needed, _)| *needed < first) {
        return Err(Malformed::MissingStart(group).into());
    }
    if loaded.seen.clone().unwrap_or(first..first) != (first..log.last().index.next()) {
        return Err(Malformed::MissingEntry(first).into());
    }
    Ok(loaded)
}

impl Loaded {
    /// Starts from the heads. All remaining frames follow, also those older than the heads. An old
    /// frame can set an old hard state, but every later frame follows and corrects it.
    fn new(heads: Option<&Snapshot>, options: &LogOptions) -> Result<Self, Malformed> {
        let heads = heads.map(|heads| decode_heads(heads.data.clone()));
        let (groups, needed) = heads.transpose()?.unwrap_or_default();
        let max_bytes = options.scaled(preloaded::MAX_BYTES);
        Ok(Self {
            groups,
            needed,
            max_bytes,
            room: preloaded::MAX_GROUPS * max_bytes,
            ..Self::default()
        })
    }

    fn add_record(&mut self, frames: &Entries, segment: u64, end: u64) -> Result<(), Malformed> {
        for frame in frames {
            let place = frame.position.index;
            let encoded = frame_of(frame)?;
            // A shared log never replaces its frames.
            let seen = self.seen.get_or_insert(place..place);
            if place != seen.end {
                return Err(Malformed::NoFrame(place));
            }
            seen.end = place.next();
            let (group, frame) = Frame::decode(encoded.clone())?;
            let key = self.groups.find_or_add(group);
            let slot = &mut self.groups[key];
            slot.content.add(&frame, place, encoded.len());
            (slot.preloaded).add(&frame, place, encoded, self.max_bytes, &mut self.room);
            if frame.is_removed {
                self.room += slot.preloaded.bytes();
                self.groups.remove(group);
            }
        }
        Location::of_record(frames, segment, end).for_each(|it| self.places.push(it));
        Ok(())
    }
}
