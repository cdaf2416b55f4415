//! The file of a backup. Numbers are little-endian.
//!
//! ```text
//! "QRTBACK\n", format u32 = 1 or 2, length u32, the head as MessagePack, the parts, CRC-32 of all that
//! ```
//!
//! The parts of a state on disk are the files of its copy. A state in memory has one part, its
//! snapshot. A copy with subfolders has format 2, whose parts have the names of a [`tree`]. Its
//! folders are parts without bytes.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_clocks::codec::Reader;
use quorate_raft_log::files::{FileSystem, Mode, OpenFile};
use quorate_raft_node::{StoreError, tree};
use serde::{Deserialize, Serialize};

use super::Backup;
use super::files::chunks;
use crate::codec;

pub(super) const MAGIC: &[u8] = b"QRTBACK\n";
const FLAT: u32 = 1;
const NESTED: u32 = 2;
/// Enough for the names of about 100,000 files.
const MAX_HEAD_BYTES: usize = 4 << 20;
/// The CRC-32 of any bytes that end with their own CRC-32.
const RESIDUE: u32 = 0x2144_df1c;
const DAMAGED: &str = "it is incomplete or damaged. Copy it again, or use another backup";

#[derive(Deserialize, Serialize)]
pub(super) struct Head {
    pub(super) backup: Backup,
    /// The member's wall clock, in µs since 1970.
    pub(super) saved_at: u64,
    pub(super) is_in_memory: bool,
    /// The name and the length of each part.
    pub(super) parts: Vec<(String, u64)>,
}

impl Head {
    /// The bytes before the parts.
    pub(super) fn encode(&self) -> Result<Bytes, StoreError> {
        let head = rmp_serde::to_vec_named(self)?;
        let length = u32::try_from(head.len())?.to_le_bytes();
        let bytes = [MAGIC, &self.format().to_le_bytes(), &length, &head].concat();
        if bytes.len() > MAX_HEAD_BYTES {
            Err(format!(
                "the list of its {} files has {} bytes, and the limit is {MAX_HEAD_BYTES}. Let the \
                 engine write larger files",
                self.parts.len(),
                bytes.len()
            ))?;
        }
        Ok(bytes.into())
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().map(|(name, _)| &**name)
    }

    fn format(&self) -> u32 {
        if self.names().any(tree::is_folder) {
            NESTED
        } else {
            FLAT
        }
    }

    /// Whether no part leads out of the folder in which it is unpacked.
    fn has_valid_names(&self) -> bool {
        if self.format() == FLAT {
            return self.names().all(tree::stays_inside);
        }
        let is_valid = |(name, bytes): &(String, u64)| *bytes == 0 || !tree::is_folder(name);
        self.parts.iter().all(is_valid) && tree::check(self.names()).is_ok()
    }

    /// Reads only the beginning of a file, so the backup may be damaged.
    pub(super) fn peek(files: &dyn FileSystem, path: &Path) -> Option<Self> {
        let file = files.open(path, Mode::Read).ok()?;
        let mut beginning = vec![0; file.size().ok()?.min(MAX_HEAD_BYTES as u64) as usize];
        file.read_exact_at(&mut beginning, 0).ok()?;
        Self::decode(&mut Reader::new(&beginning)).ok()
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, String> {
        if reader.bytes(MAGIC.len() as u64).ok() != Some(MAGIC) {
            Err("it is not a backup of quorate-raft")?;
        }
        let format = reader.u32().map_err(|_| DAMAGED)?;
        if !matches!(format, FLAT | NESTED) {
            Err(format!(
                "it has format {format}, which needs a newer quorate-raft"
            ))?;
        }
        let head = reader.u32().and_then(|length| reader.bytes(length.into()));
        let head: Self = codec::read_own(head.map_err(|_| DAMAGED)?).map_err(|_| DAMAGED)?;
        if head.format() != format || !head.has_valid_names() {
            Err(DAMAGED)?;
        }
        Ok(head)
    }
}

/// Checks a backup while its chunks pass.
#[derive(Debug, Default)]
pub struct BackupCheck {
    beginning: Vec<u8>,
    bytes: u64,
    crc: crc32fast::Hasher,
}

impl BackupCheck {
    /// Takes the next bytes of the file.
    pub fn add(&mut self, chunk: &[u8]) {
        let kept = chunk.len().min(MAX_HEAD_BYTES - self.beginning.len());
        self.beginning.extend_from_slice(&chunk[..kept]);
        self.bytes += chunk.len() as u64;
        self.crc.update(chunk);
    }

    /// Fails unless the chunks were one whole backup.
    pub fn finish(self) -> Result<Backup, String> {
        Ok(self.head()?.0.backup)
    }

    /// Also returns where the parts begin.
    fn head(self) -> Result<(Head, u64), String> {
        if self.beginning.starts_with(b"{\"backup\":") {
            Err("it is a backup of the service. Use `quorate restore`")?;
        }
        let mut reader = Reader::new(&self.beginning);
        let head = Head::decode(&mut reader)?;
        if self.crc.finalize() != RESIDUE {
            Err(DAMAGED)?;
        }
        let parts_at = reader.position() as u64;
        let end = (head.parts.iter()).try_fold(parts_at, |at, (_, bytes)| at.checked_add(*bytes));
        if end != Some(self.bytes - 4) {
            Err(DAMAGED)?;
        }
        Ok((head, parts_at))
    }
}

/// A file that was checked.
pub(crate) struct Saved {
    pub(super) head: Head,
    pub(crate) checksum: u32,
    file: Arc<dyn OpenFile>,
    parts_at: u64,
}

impl Saved {
    pub(crate) fn open(files: &dyn FileSystem, path: &Path) -> Result<Self, StoreError> {
        let file: Arc<dyn OpenFile> = files.open(path, Mode::Read)?.into();
        let size = file.size()?;
        let mut check = BackupCheck::default();
        for chunk in chunks(Arc::clone(&file), 0..size) {
            check.add(&chunk?);
        }
        let (head, parts_at) = check.head()?;
        let mut checksum = [0; 4];
        file.read_exact_at(&mut checksum, size - 4)?;
        let checksum = u32::from_le_bytes(checksum);
        Ok(Self {
            head,
            checksum,
            file,
            parts_at,
        })
    }

    /// The snapshot of a state in memory.
    pub(super) fn snapshot(&self) -> Result<Bytes, StoreError> {
        let (_, bytes) = self.head.parts.first().ok_or(DAMAGED)?;
        let mut snapshot = vec![0; usize::try_from(*bytes)?];
        self.file.read_exact_at(&mut snapshot, self.parts_at)?;
        Ok(snapshot.into())
    }

    /// Writes the files of a state on disk.
    pub(super) fn unpack(&self, files: &dyn FileSystem, folder: &Path) -> Result<(), StoreError> {
        let mut at = self.parts_at;
        tree::create_folders(files, folder, self.head.names())?;
        let is_file = |(name, _): &&(String, u64)| !tree::is_folder(name);
        for (name, bytes) in self.head.parts.iter().filter(is_file) {
            let file = files.open(&folder.join(name), Mode::Create)?;
            for chunk in chunks(Arc::clone(&self.file), at..at + bytes) {
                file.write_all_at(&chunk?, file.size()?)?;
            }
            // Only a sync reports a failed write of the cache.
            file.sync()?;
            at += bytes;
        }
        Ok(())
    }
}
