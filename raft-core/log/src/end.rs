//! The file `end`, which says how far the log was durable. Without it, damage at the end of the log
//! looks like a write that a crash has torn.
//!
//! It is overwritten *after* each sync of the log, so it is never ahead. That needs no sync of its
//! own: only a power failure can set it back. It is synced for a new term or vote, when the log is
//! opened or dropped, and in [`Log::tend`].
//!
//! It has the content of a [small file](crate::small_file) twice, within one sector. An interrupted
//! write or a flipped bit leaves one copy.
//!
//! | field | bytes |
//! |---|---|
//! | the sequence number of the next record | 8 |
//! | the last entry: term, index | 8, 8 |
//! | the current term | 8 |

use std::io;

use bytes::{Buf, BufMut};
use quorate_raft_core::{Index, Position, Term};

use crate::disk::LockedDirectory;
use crate::files::OpenFile;
use crate::format::segment_name;
use crate::small_file::{BadFile, FRAME_BYTES, SmallFile};
use crate::{Log, WriteError};

pub(crate) const FILE: SmallFile = SmallFile {
    name: "end",
    magic: *b"QRTEND\r\n",
    version: 1,
};

const COPY_BYTES: usize = FRAME_BYTES + 32;

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct End {
    pub(crate) sequence: u64,
    pub(crate) last: Position,
    pub(crate) term: Term,
}

impl End {
    pub(crate) fn read(disk: &LockedDirectory) -> Result<Self, BadFile> {
        let mut bytes = FILE.bytes(disk).map_err(BadFile::Io)?;
        bytes.resize(2 * COPY_BYTES, 0);
        let (first, second) = bytes.split_at(COPY_BYTES);
        let (_, mut fields) = FILE.check(first).or_else(|_| FILE.check(second))?;
        Ok(Self {
            sequence: fields.get_u64_le(),
            last: Position {
                term: Term(fields.get_u64_le()),
                index: Index(fields.get_u64_le()),
            },
            term: Term(fields.get_u64_le()),
        })
    }

    fn encode(self) -> [[u8; COPY_BYTES]; 2] {
        let mut copy = [0; COPY_BYTES];
        let mut out = &mut copy[..];
        out.put_slice(&FILE.magic);
        out.put_u32_le(FILE.version);
        for field in [
            self.sequence,
            self.last.term.0,
            self.last.index.0,
            self.term.0,
        ] {
            out.put_u64_le(field);
        }
        let (checked, mut crc) = copy.split_at_mut(COPY_BYTES - 4);
        crc.put_u32_le(crc32fast::hash(checked));
        [copy; 2]
    }
}

#[derive(Debug)]
pub(crate) struct EndFile {
    file: Box<dyn OpenFile>,
    end: End,
    is_synced: bool,
}

impl EndFile {
    /// Saves `end` durably. That needs no free space, unless a copy is missing.
    pub(crate) fn open(disk: &LockedDirectory, end: End) -> io::Result<Self> {
        let old = match FILE.bytes(disk) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            old => old?,
        };
        if old.len() != 2 * COPY_BYTES || old[..COPY_BYTES] != old[COPY_BYTES..] {
            disk.replace(FILE.name, end.encode().as_flattened())?;
        }
        let mut opened = Self {
            file: disk.open(FILE.name)?,
            end,
            is_synced: false,
        };
        opened.write(end)?;
        opened.sync()?;
        Ok(opened)
    }

    /// All records before `end` must be durable.
    pub(crate) fn write(&mut self, end: End) -> io::Result<()> {
        self.end = end;
        self.is_synced = false;
        self.file.write_all_at(end.encode().as_flattened(), 0)
    }

    pub(crate) fn sync(&mut self) -> io::Result<()> {
        if !std::mem::replace(&mut self.is_synced, true) {
            self.file.sync()?;
        }
        Ok(())
    }
}

impl Drop for EndFile {
    fn drop(&mut self) {
        // After a failure, the file only proves less.
        let _ = self.sync();
    }
}

/// # Periodic maintenance
impl Log {
    /// Makes it durable how far the log is synced, and checks that its segments still have names.
    /// Call it about once a second, as a node does.
    ///
    /// A log that is tended keeps up to 256 purged segments for reuse, instead of 4. This call
    /// removes them when the disk runs short of room. After 60 calls without a new segment, each
    /// call frees 1 MiB of them. It also removes the files of earlier [repairs](Self::repair) that
    /// the member no longer needs.
    ///
    /// # Errors
    ///
    /// If the disk fails, if a segment or the directory was deleted, or if another file has
    /// replaced the active segment. The log then refuses all further calls.
    pub fn tend(&mut self) -> Result<(), WriteError> {
        self.check_and_sync_end()?;
        self.tend_kept();
        self.tend_spares()
    }

    fn check_and_sync_end(&mut self) -> Result<(), WriteError> {
        self.check_health()?;
        // This needs no file descriptor, of which a busy program can be short.
        let is_gone = |name: &str| matches!(self.disk.files.kind(&self.disk.path(name)), Ok(None));
        let mut segments = self.segments.iter().map(|it| segment_name(it.number));
        if let Some(name) = segments.find(|name| is_gone(name)) {
            return self.miss_segment(&name);
        }
        let lacks_end = is_gone(FILE.name);
        self.check_active_name()?;
        let is_replaced =
            !lacks_end && matches!(self.end.file.is_at(&self.disk.path(FILE.name)), Ok(false));
        if is_replaced {
            self.done("move", FILE.name, self.disk.keep(&[FILE.name.to_owned()]))?;
        }
        if lacks_end || is_replaced {
            self.end = self.done("write", FILE.name, EndFile::open(&self.disk, self.end.end))?;
        }
        let synced = self.end.sync();
        self.done("sync", FILE.name, synced)
    }
}
