//! Where the durable frames are in the files.
//!
//! A record has the frames of several groups, under one checksum. So each frame gets a checksum of
//! its own in memory, when its record is written or has passed its check. A group then reads only
//! the bytes of its own frames.

use std::collections::VecDeque;
use std::io::ErrorKind;

use bytes::Bytes;
use quorate_raft_core::wire::ENTRY_HEADER_BYTES;
use quorate_raft_core::{Entries, EntryRef, Index, Payload};

use super::content::Place;
use crate::ReadError;
use crate::disk::LockedDirectory;
use crate::files::OpenFile;
use crate::format::segment_name;
use crate::sync::MutexGuard;

/// Maximum size of one read of several frames.
const READ_BYTES: u64 = 64 << 10;

/// Where a frame is, and its checksum.
#[derive(Clone, Copy, Debug)]
pub(super) struct Location {
    place: Place,
    segment: u64,
    offset: u64,
    checksum: u32,
}

impl Location {
    /// Locates the frames of a record that ends at the offset `end`. They are its last bytes.
    pub(super) fn of_record(
        frames: &Entries,
        segment: u64,
        end: u64,
    ) -> impl Iterator<Item = Self> {
        let size = |frame: EntryRef<'_>| (ENTRY_HEADER_BYTES + frame.payload.len()) as u64;
        let mut next = end.saturating_sub(frames.iter().map(size).sum());
        frames.iter().map_while(move |frame| {
            let Payload::Command(bytes) = frame.payload else {
                return None;
            };
            let offset = next + ENTRY_HEADER_BYTES as u64;
            next += size(frame);
            Some(Self {
                place: frame.position.index,
                segment,
                offset,
                checksum: crc32fast::hash(bytes),
            })
        })
    }
}

/// The locations of all durable frames, in 8 bytes each.
#[derive(Debug, Default)]
pub(super) struct Places {
    /// Ascending, and without gaps.
    runs: VecDeque<Run>,
}

/// Consecutive frames in one segment.
#[derive(Debug)]
struct Run {
    first: Place,
    segment: u64,
    offset: u64,
    frames: Vec<Packed>,
}

#[derive(Debug)]
struct Packed {
    /// From the offset of the run.
    distance: u32,
    checksum: u32,
}

impl Places {
    /// Adds the next frame.
    pub(super) fn push(&mut self, location: Location) {
        let checksum = location.checksum;
        if let Some(run) = self.runs.back_mut() {
            debug_assert_eq!(run.first.0 + run.frames.len() as u64, location.place.0);
            if run.segment == location.segment
                && let Ok(distance) = u32::try_from(location.offset - run.offset)
            {
                return run.frames.push(Packed { distance, checksum });
            }
            run.frames.shrink_to_fit();
        }
        self.runs.push_back(Run {
            first: location.place,
            segment: location.segment,
            offset: location.offset,
            frames: vec![Packed {
                distance: 0,
                checksum,
            }],
        });
    }

    /// Forgets the frames of removed segments. The last of them is `through`.
    pub(super) fn forget(&mut self, through: Place) {
        self.runs.retain(|run| run.first > through);
    }

    fn find(&self, place: Place) -> Option<Location> {
        let after = self.runs.partition_point(|run| run.first <= place);
        let run = self.runs.get(after.checked_sub(1)?)?;
        let Index(first) = run.first;
        let frame = run.frames.get(usize::try_from(place.0 - first).ok()?)?;
        Some(Location {
            place,
            segment: run.segment,
            offset: run.offset + u64::from(frame.distance),
            checksum: frame.checksum,
        })
    }
}

/// A durable frame with its size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored {
    at: Location,
    bytes: usize,
}

impl Stored {
    const fn end(&self) -> u64 {
        self.at.offset + self.bytes as u64
    }
}

/// Reads durable frames. While it exists, no segment is removed.
pub(super) struct Reader<'a> {
    places: MutexGuard<'a, Places>,
    disk: &'a LockedDirectory,
    /// The segment of the last read.
    open: Option<(u64, Box<dyn OpenFile>)>,
}

impl<'a> Reader<'a> {
    pub(super) const fn new(places: MutexGuard<'a, Places>, disk: &'a LockedDirectory) -> Self {
        Self {
            places,
            disk,
            open: None,
        }
    }

    /// Finds a frame of `bytes`. `None` if it is not durable yet.
    pub(super) fn find(&self, place: Place, bytes: usize) -> Option<Stored> {
        self.places.find(place).map(|at| Stored { at, bytes })
    }

    pub(super) fn read(&mut self, frame: Stored) -> Result<Bytes, ReadError> {
        let bytes = self.read_bytes(frame.at, frame.end())?;
        self.check(frame.at, &bytes)?;
        Ok(bytes.into())
    }

    /// Reads frames in the given order. Neighbours in a file share a read, and no other frame is
    /// read.
    pub(super) fn read_all(&mut self, mut frames: &[Stored]) -> Result<Vec<Bytes>, ReadError> {
        let mut found = Vec::with_capacity(frames.len());
        while let Some(&first) = frames.first() {
            let joins = |[before, next]: &&[Stored; 2]| {
                next.at.place == before.at.place.next()
                    && next.at.segment == first.at.segment
                    && next.end() - first.at.offset <= READ_BYTES
            };
            let count = 1 + frames.array_windows().take_while(joins).count();
            let neighbours;
            (neighbours, frames) = frames.split_at(count);
            let [_, .., last] = neighbours else {
                found.push(self.read(first)?);
                continue;
            };
            let all = self.read_bytes(first.at, last.end())?;
            for frame in neighbours {
                let bytes = &all[(frame.at.offset - first.at.offset) as usize..][..frame.bytes];
                self.check(frame.at, bytes)?;
                // A slice would keep the frames of other groups in memory.
                found.push(Bytes::copy_from_slice(bytes));
            }
        }
        Ok(found)
    }

    fn read_bytes(&mut self, from: Location, end: u64) -> Result<Vec<u8>, ReadError> {
        let disk = self.disk;
        let failed = |doing, source| ReadError::Io {
            doing,
            path: disk.path(&segment_name(from.segment)),
            source,
        };
        let file = match &mut self.open {
            Some((segment, file)) if *segment == from.segment => file,
            open => {
                let file = disk.open(&segment_name(from.segment));
                let file = file.map_err(|source| failed("open", source))?;
                &mut open.insert((from.segment, file)).1
            }
        };
        let mut bytes = vec![0; (end - from.offset) as usize];
        match file.read_to_check(&mut bytes, from.offset) {
            Ok(()) => Ok(bytes),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Err(self.corrupt(from)),
            Err(source) => Err(failed("read", source)),
        }
    }

    fn check(&self, at: Location, bytes: &[u8]) -> Result<(), ReadError> {
        if crc32fast::hash(bytes) == at.checksum {
            Ok(())
        } else {
            Err(self.corrupt(at))
        }
    }

    fn corrupt(&self, at: Location) -> ReadError {
        ReadError::Corrupt {
            path: self.disk.path(&segment_name(at.segment)),
            offset: at.offset,
            what: "the record does not match its checksum".to_owned(),
        }
    }
}
