//! Reading a file in pieces.

use std::io::{self, Read};

use bytes::Bytes;
use quorate_raft_log::files::OpenFile;

use super::stored::StateFile;

/// The size of reads and writes.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// A part of a file.
pub(super) struct Source<'a> {
    file: &'a dyn OpenFile,
    at: u64,
    end: u64,
}

impl<'a> Source<'a> {
    /// The `bytes` from `offset` on, or fewer if the file ends before.
    pub(super) fn new(file: &'a dyn OpenFile, offset: u64, bytes: u64) -> io::Result<Self> {
        let end = offset.saturating_add(bytes).min(file.size()?);
        let at = offset.min(end);
        Ok(Self { file, at, end })
    }

    /// The number of bytes that are not read yet.
    pub(super) const fn left(&self) -> u64 {
        self.end - self.at
    }

    /// Passes each piece to `take`.
    fn each_piece(mut self, mut take: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        let mut piece = vec![0; self.left().min(PIECE_BYTES as u64) as usize];
        while self.left() > 0 {
            let read = self.read(&mut piece)?;
            take(piece.split_at(read).0)?;
        }
        Ok(())
    }

    /// Writes the bytes to `file`, from `offset` on.
    pub(super) fn copy_to(self, file: &dyn OpenFile, mut offset: u64) -> io::Result<()> {
        self.each_piece(|piece| {
            file.write_all_at(piece, offset)?;
            offset += piece.len() as u64;
            Ok(())
        })
    }

    /// The CRC-32 of the bytes.
    pub(super) fn crc(self) -> io::Result<u32> {
        let mut crc = crc32fast::Hasher::new();
        self.each_piece(|piece| {
            crc.update(piece);
            Ok(())
        })?;
        Ok(crc.finalize())
    }
}

impl Read for Source<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = self.left().min(bytes.len() as u64);
        let piece = bytes.split_at_mut(count as usize).0;
        self.file.read_or_retry(piece, self.at)?;
        self.at += count;
        Ok(piece.len())
    }
}

/// A part of a file that a record lists with its checksum.
pub(super) struct Checked<'a> {
    source: Source<'a>,
    expected_crc: u32,
}

impl<'a> Checked<'a> {
    pub(super) fn new(file: &'a dyn OpenFile, offset: u64, listed: &StateFile) -> io::Result<Self> {
        let source = Source::new(file, offset, listed.bytes)?;
        let missing = listed.bytes - source.left();
        if missing > 0 {
            let what = format!("{missing} of {} bytes are missing", listed.bytes);
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        Ok(Self {
            source,
            expected_crc: listed.crc,
        })
    }

    /// Returns all bytes, if they are right.
    pub(super) fn read_all(mut self) -> io::Result<Bytes> {
        let length = usize::try_from(self.source.left()).map_err(io::Error::other)?;
        let mut bytes = vec![0; length];
        let mut crc = crc32fast::Hasher::new();
        // The checksum of a piece is computed while the processor's cache has it.
        for piece in bytes.chunks_mut(PIECE_BYTES) {
            self.source.read_exact(piece)?;
            crc.update(piece);
        }
        compare(crc.finalize(), self.expected_crc).map(|()| bytes.into())
    }

    /// Checks all bytes, and keeps none.
    pub(super) fn check(self) -> io::Result<()> {
        compare(self.source.crc()?, self.expected_crc)
    }
}

fn compare(crc: u32, expected: u32) -> io::Result<()> {
    if crc == expected {
        return Ok(());
    }
    let what = "the content does not match its checksum";
    Err(io::Error::new(io::ErrorKind::InvalidData, what))
}
