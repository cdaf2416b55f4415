//! Small files that are replaced as a whole.
//!
//! | field | bytes |
//! |---|---|
//! | magic, version | 8, 4 |
//! | the content | variable |
//! | CRC-32 of the fields above | 4 |
//!
//! Every version has these fields, so that a damaged version is not taken for a newer one.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::disk::LockedDirectory;

/// Maximum size of a file. Even 1,024 members in nested groups need less.
const MAX_BYTES: u64 = 1 << 20;

/// The size of a file without content.
pub(crate) const FRAME_BYTES: usize = 16;

/// The name and the kind of a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SmallFile {
    pub(crate) name: &'static str,
    pub(crate) magic: [u8; 8],
    /// The newest version. All older ones can be read.
    pub(crate) version: u32,
}

#[derive(Debug)]
pub(crate) enum BadFile {
    Io(io::Error),
    Version(u32),
    Damaged(String),
}

impl SmallFile {
    /// The file is durable when this returns. A crash leaves the old or the new content.
    pub(crate) fn write(
        self,
        disk: &LockedDirectory,
        content: impl FnOnce(&mut BytesMut),
    ) -> io::Result<()> {
        let mut bytes = BytesMut::from(&self.magic[..]);
        bytes.put_u32_le(self.version);
        content(&mut bytes);
        bytes.put_u32_le(crc32fast::hash(&bytes));
        disk.replace(self.name, &bytes)
    }

    /// Returns the version and the content.
    pub(crate) fn read(self, disk: &LockedDirectory) -> Result<(u32, Bytes), BadFile> {
        self.check(&self.bytes(disk).map_err(BadFile::Io)?)
    }

    pub(crate) fn bytes(self, disk: &LockedDirectory) -> io::Result<Vec<u8>> {
        let file = disk.open(self.name)?;
        let mut bytes = vec![0; usize::try_from(file.size()?.min(MAX_BYTES)).unwrap_or(0)];
        file.read_to_check(&mut bytes, 0)?;
        Ok(bytes)
    }

    pub(crate) fn check(self, bytes: &[u8]) -> Result<(u32, Bytes), BadFile> {
        let damaged = BadFile::Damaged;
        let mut version = bytes
            .strip_prefix(&self.magic)
            .filter(|rest| rest.len() >= 8)
            .ok_or_else(|| damaged(format!("this is not a file `{}` of a log", self.name)))?;
        let (checked, mut crc) = bytes.split_at(bytes.len() - 4);
        if crc.get_u32_le() != crc32fast::hash(checked) {
            return Err(damaged("it does not match its checksum".to_owned()));
        }
        let version = version.get_u32_le();
        if !(1..=self.version).contains(&version) {
            return Err(BadFile::Version(version));
        }
        Ok((
            version,
            Bytes::copy_from_slice(checked).split_off(self.magic.len() + 4),
        ))
    }
}
