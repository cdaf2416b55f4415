//! Creating a segment, and the steps in which its file grows.

use std::io;
use std::path::PathBuf;

use bytes::BytesMut;
use quorate_raft_core::{Entries, HardState, Position};

use crate::LogOptions;
use crate::disk::LockedDirectory;
use crate::files::OpenFile;
use crate::format::{SEGMENT_HEADER_BYTES, SegmentHeader, UNFINISHED_SUFFIX, segment_name};
use crate::record::Draft;

/// The file grows in steps of at most this many bytes, which are filled with zeros. A sync is
/// faster if the length of the file has not changed.
pub(crate) const ZERO_STEP_BYTES: u64 = 256 << 10;

/// A batch of this size grows the file only to the next page, because the next batch would use a
/// whole step up at once.
pub(crate) const LARGE_BATCH_BYTES: u64 = ZERO_STEP_BYTES / 2;

pub(crate) const PAGE_BYTES: u64 = 4 << 10;

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) salt: u64,
    /// Offset after the last durable record.
    pub(crate) end: u64,
}

impl Segment {
    /// The next write begins a new segment when this one has reached this size.
    pub(crate) fn full_bytes(&self, options: &LogOptions) -> u64 {
        options.segment_bytes - self.early_bytes(options)
    }

    /// The length to which the file grows, for records that reach to `end`.
    pub(crate) fn end_of_step(&self, end: u64, options: &LogOptions) -> u64 {
        let step = options.scaled(ZERO_STEP_BYTES);
        // The first step is whole, so that a new log has room for elections if the disk fills.
        if end <= step {
            return step;
        }
        let early = self.early_bytes(options);
        (end + early).next_multiple_of(step) - early
    }

    /// How much earlier the steps and the segment end: whole pages, and less than one step.
    ///
    /// A sync that grows or begins a file is slow, and all members write the same entries. The salt
    /// is random, so the members are slow at different entries, and a majority usually is not.
    fn early_bytes(&self, options: &LogOptions) -> u64 {
        let pages = options.scaled(ZERO_STEP_BYTES) / PAGE_BYTES;
        self.salt.checked_rem(pages).unwrap_or(0) * PAGE_BYTES
    }
}

/// The file of the last segment, which new records are written to.
#[derive(Debug)]
pub(crate) struct Active {
    pub(crate) file: Box<dyn OpenFile>,
    /// Each sync checks that this still leads to `file`.
    pub(crate) path: PathBuf,
    /// The length of the file.
    pub(crate) room: u64,
}

/// The first record of a new segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Opening {
    pub(crate) number: u64,
    /// The sequence number of the first record.
    pub(crate) sequence: u64,
    pub(crate) hard_state: HardState,
    /// The last entry of the log.
    pub(crate) last: Position,
}

/// Creates a segment, or reuses the file `spare`.
///
/// The segment gets its name when its header and first record are durable. So if these are
/// unreadable, the segment is damaged, not unfinished.
pub(crate) fn begin(
    disk: &LockedDirectory,
    opening: Opening,
    spare: Option<&str>,
) -> io::Result<(Segment, Active)> {
    let name = segment_name(opening.number);
    let spare = match spare {
        Some(spare) => open_spare(disk, spare)?.map(|file| (file, spare.to_owned())),
        None => None,
    };
    // The salt tells the records of this segment from earlier ones in the same file.
    let salt = disk.random();
    let header = SegmentHeader {
        number: opening.number,
        salt,
        first_sequence: opening.sequence,
        recycled: spare.is_some(),
        has_end: true,
    };
    let draft = Draft {
        hard_state: Some(opening.hard_state),
        opening: Some(opening.last),
        snapshot: None,
        previous: Position::ZERO,
        entries: &Entries::new(),
    };
    let mut bytes = BytesMut::with_capacity(SEGMENT_HEADER_BYTES + 256);
    bytes.extend_from_slice(&header.encode());
    draft.encode(salt, opening.sequence, opening.sequence, &mut bytes);
    let end = bytes.len() as u64;
    let (file, unfinished) = match spare {
        Some(spare) => spare,
        None => {
            let unfinished = format!("{name}{UNFINISHED_SUFFIX}");
            (disk.create(&unfinished)?, unfinished)
        }
    };
    file.write_all_at(&bytes, 0)?;
    file.sync()?;
    // In a Windows folder under WSL 2 or Docker Desktop, `fstat` fails on a file that was renamed
    // while it was open (microsoft/WSL#8443).
    drop(file);
    disk.rename(&unfinished, &name)?;
    disk.sync_names()?;
    let file = disk.open(&name)?;
    let room = file.size()?;
    let segment = Segment {
        number: opening.number,
        salt,
        end,
    };
    let path = disk.path(&name);
    Ok((segment, Active { file, path, room }))
}

/// `None` if the file cannot be reused. It is gone then.
fn open_spare(disk: &LockedDirectory, name: &str) -> io::Result<Option<Box<dyn OpenFile>>> {
    let opened = disk.open(name).and_then(|file| {
        if file.has_other_link()? {
            return disk.remove(name).map(|()| None);
        }
        Ok(Some(file))
    });
    match opened {
        // Spare files can be deleted at any time, to free disk space.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened,
    }
}
