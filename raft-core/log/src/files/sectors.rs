//! Reads that treat an unreadable sector as damage. A disk reports one with EIO, and so do ZFS and
//! btrfs for data that fails their checksums.

use std::io;

use super::OpenFile;

/// The unit in which the operating system reads.
const SECTOR_BYTES: u64 = 4 << 10;
/// Stands for an unreadable byte. Zeros would pass for the unused end of a segment.
const UNREADABLE: u8 = 0xDD;
/// `ERROR_CRC` on Windows, and `EIO` elsewhere.
pub(super) const BAD_SECTOR: i32 = if cfg!(windows) { 23 } else { 5 };

fn is_bad_sector(error: &io::Error) -> bool {
    error.raw_os_error() == Some(BAD_SECTOR)
}

impl dyn OpenFile + '_ {
    /// Like [`read_exact_at`](OpenFile::read_exact_at), but retries a bad sector. If it stays
    /// unreadable, the error is [`io::ErrorKind::InvalidData`].
    pub fn read_or_retry(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_sectors(bytes, offset, |_, at, error| {
            let what = format!("the sector at byte {at} stays unreadable: {error}");
            Err(io::Error::new(io::ErrorKind::InvalidData, what))
        })
    }

    /// Like [`read_or_retry`](Self::read_or_retry), but returns wrong bytes for an unreadable
    /// sector, so that the sectors around it can be used. **The caller must verify a checksum.**
    pub fn read_to_check(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_sectors(bytes, offset, |sector, _, _| {
            sector.fill(UNREADABLE);
            Ok(())
        })
    }

    fn read_sectors(
        &self,
        mut bytes: &mut [u8],
        mut offset: u64,
        unreadable: fn(&mut [u8], u64, io::Error) -> io::Result<()>,
    ) -> io::Result<()> {
        match self.read_exact_at(bytes, offset) {
            Err(error) if is_bad_sector(&error) => {}
            read => return read,
        }
        while !bytes.is_empty() {
            let count = (SECTOR_BYTES - offset % SECTOR_BYTES) as usize;
            let (sector, rest) = bytes.split_at_mut(count.min(bytes.len()));
            // The first read may have ended before this sector, so it gets two attempts of its own.
            let first = self.read_exact_at(sector, offset);
            match first.or_else(|_| self.read_exact_at(sector, offset)) {
                Err(error) if is_bad_sector(&error) => unreadable(sector, offset, error)?,
                read => read?,
            }
            offset += sector.len() as u64;
            bytes = rest;
        }
        Ok(())
    }
}
