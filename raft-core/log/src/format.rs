//! The layout of segments, and the names of files.
//!
//! All numbers are little-endian, and all checksums are CRC-32. A segment starts with a header:
//!
//! | bytes | field |
//! |---|---|
//! | 8 | `QRTLOG\r\n` |
//! | 4 | format version |
//! | 4 | flags; bit 0: the file was reused; bit 1: the directory has a file [`end`](crate::end) |
//! | 8 | number of the segment, as in the name |
//! | 8 | random salt |
//! | 8 | sequence number of the first record |
//! | 4 | zero |
//! | 4 | checksum of the fields above |
//!
//! The magic, the version and the checksum stay at these places in every version, so that a damaged
//! version is not taken for a newer one.
//!
//! Records follow, up to the first bytes that are not a record of this segment:
//!
//! | bytes | field |
//! |---|---|
//! | 4 | `QRec` |
//! | 4 | checksum of the rest of the header |
//! | 8 | salt of the segment, which tells its records from those of a reused file |
//! | 8 | sequence number, without gaps over all segments |
//! | 8 | batch: the sequence number of the first record in the same sync |
//! | 4 | length of the body |
//! | 4 | checksum of the body |
//! | 1 | body: flags for the fields below |
//! | 17 | bit 0, hard state: term 8, has a vote 1, vote 8 |
//! | 16 | bit 1, in the first record of a segment: the last entry before it, term 8, index 8 |
//! | 16 | bit 2, a snapshot that replaces the log: term 8, index 8 |
//! | 16 and entries | bit 3, the position before the first entry 16, and the entries [as on the wire](quorate_raft_core::wire) |
//!
//! The first record of a segment repeats the hard state, so that older segments can be removed. A
//! segment gets its name when its first record is durable.
//!
//! The batch distinguishes a torn end from damage. A batch is written only after the one before it
//! is durable. So if a record is unreadable and a record of a later batch follows, the unreadable
//! one was durable, and the log is damaged.

use bytes::{Buf, BufMut};

/// The format version of segments and snapshots.
pub(crate) const VERSION: u32 = 1;

const SEGMENT_MAGIC: &[u8; 8] = b"QRTLOG\r\n";
const RECORD_MAGIC: u32 = u32::from_le_bytes(*b"QRec");

pub(crate) const SEGMENT_HEADER_BYTES: usize = 48;
pub(crate) const RECORD_HEADER_BYTES: usize = 40;

/// The first byte of a record header.
pub(crate) const RECORD_FIRST_BYTE: u8 = b'Q';

/// The header of a segment. The [module docs](self) have its layout.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct SegmentHeader {
    /// Starts at 1, without gaps.
    pub(crate) number: u64,
    /// Repeated in each record of the segment, to recognise records from an earlier use of the
    /// file.
    pub(crate) salt: u64,
    pub(crate) first_sequence: u64,
    /// Whether the file was another segment before.
    pub(crate) recycled: bool,
    /// Whether the loss of the file `end` is damage.
    pub(crate) has_end: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum BadSegment {
    Version(u32),
    Damaged,
}

impl SegmentHeader {
    pub(crate) fn encode(self) -> [u8; SEGMENT_HEADER_BYTES] {
        let mut header = [0; SEGMENT_HEADER_BYTES];
        let mut out = &mut header[..];
        out.put_slice(SEGMENT_MAGIC);
        out.put_u32_le(VERSION);
        out.put_u32_le(u32::from(self.recycled) | u32::from(self.has_end) << 1);
        out.put_u64_le(self.number);
        out.put_u64_le(self.salt);
        out.put_u64_le(self.first_sequence);
        out.put_u32_le(0);
        let crc = crc32fast::hash(&header[..SEGMENT_HEADER_BYTES - 4]);
        header[SEGMENT_HEADER_BYTES - 4..].copy_from_slice(&crc.to_le_bytes());
        header
    }

    pub(crate) fn decode(header: &[u8; SEGMENT_HEADER_BYTES]) -> Result<Self, BadSegment> {
        let (checked, mut crc) = header.split_at(SEGMENT_HEADER_BYTES - 4);
        let Some(mut fields) = checked.strip_prefix(SEGMENT_MAGIC) else {
            return Err(BadSegment::Damaged);
        };
        if crc.get_u32_le() != crc32fast::hash(checked) {
            return Err(BadSegment::Damaged);
        }
        let version = fields.get_u32_le();
        if version != VERSION {
            return Err(BadSegment::Version(version));
        }
        let flags = fields.get_u32_le();
        Ok(Self {
            recycled: flags & 1 == 1,
            has_end: flags & 2 == 2,
            number: fields.get_u64_le(),
            salt: fields.get_u64_le(),
            first_sequence: fields.get_u64_le(),
        })
    }
}

/// The header of a record. The [module docs](self) have its layout.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct RecordHeader {
    pub(crate) salt: u64,
    /// Starts at 1, without gaps over all segments.
    pub(crate) sequence: u64,
    /// The sequence number of the first record in the same sync. All records before it were durable
    /// before this one was written.
    pub(crate) batch: u64,
    pub(crate) body_len: u32,
    pub(crate) body_crc: u32,
}

impl RecordHeader {
    pub(crate) fn encode(self) -> [u8; RECORD_HEADER_BYTES] {
        let mut header = [0; RECORD_HEADER_BYTES];
        let mut out = &mut header[8..];
        out.put_u64_le(self.salt);
        out.put_u64_le(self.sequence);
        out.put_u64_le(self.batch);
        out.put_u32_le(self.body_len);
        out.put_u32_le(self.body_crc);
        let crc = crc32fast::hash(&header[8..]);
        header[..4].copy_from_slice(&RECORD_MAGIC.to_le_bytes());
        header[4..8].copy_from_slice(&crc.to_le_bytes());
        header
    }

    /// Returns `None` if the bytes are not a valid header.
    pub(crate) fn decode(mut header: &[u8]) -> Option<Self> {
        if header.len() < RECORD_HEADER_BYTES || header.get_u32_le() != RECORD_MAGIC {
            return None;
        }
        let crc = header.get_u32_le();
        let mut fields = header.get(..RECORD_HEADER_BYTES - 8)?;
        if crc != crc32fast::hash(fields) {
            return None;
        }
        Some(Self {
            salt: fields.get_u64_le(),
            sequence: fields.get_u64_le(),
            batch: fields.get_u64_le(),
            body_len: fields.get_u32_le(),
            body_crc: fields.get_u32_le(),
        })
    }

    pub(crate) const fn record_len(self) -> u64 {
        RECORD_HEADER_BYTES as u64 + self.body_len as u64
    }
}

pub(crate) const SEGMENT_PREFIX: &str = "segment-";
const SEGMENT_SUFFIX: &str = ".log";
const SPARE_PREFIX: &str = "spare-";
pub(crate) const UNFINISHED_SUFFIX: &str = ".tmp";

pub(crate) fn segment_name(number: u64) -> String {
    format!("{SEGMENT_PREFIX}{number:020}{SEGMENT_SUFFIX}")
}

pub(crate) fn segment_number(name: &str) -> Option<u64> {
    let number = name
        .strip_prefix(SEGMENT_PREFIX)?
        .strip_suffix(SEGMENT_SUFFIX)?;
    number
        .parse()
        .ok()
        .filter(|&number| segment_name(number) == name)
}

/// The name of a purged segment that can be reused.
pub(crate) fn spare_name(number: u64) -> String {
    format!("{SPARE_PREFIX}{number:020}{SEGMENT_SUFFIX}")
}

pub(crate) fn is_spare(name: &str) -> bool {
    name.starts_with(SPARE_PREFIX) && name.ends_with(SEGMENT_SUFFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_decoded_and_every_changed_bit_is_detected() {
        let segment = SegmentHeader {
            number: 7,
            salt: 0x1234_5678_9abc_def0,
            first_sequence: 99,
            recycled: true,
            has_end: true,
        };
        let bytes = segment.encode();
        assert_eq!(SegmentHeader::decode(&bytes), Ok(segment));
        let record = RecordHeader {
            salt: 1,
            sequence: 2,
            batch: 2,
            body_len: 3,
            body_crc: 4,
        };
        let record_bytes = record.encode();
        assert_eq!(record_bytes[0], RECORD_FIRST_BYTE);
        assert_eq!(RecordHeader::decode(&record_bytes), Some(record));
        for bit in 0..SEGMENT_HEADER_BYTES * 8 {
            let mut bytes = bytes;
            bytes[bit / 8] ^= 1 << (bit % 8);
            let found = SegmentHeader::decode(&bytes);
            assert_eq!(found, Err(BadSegment::Damaged), "bit {bit}");
        }
        for bit in 0..RECORD_HEADER_BYTES * 8 {
            let mut bytes = record_bytes;
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(RecordHeader::decode(&bytes), None, "bit {bit}");
        }
    }

    #[test]
    fn only_names_of_segments_are_parsed() {
        assert_eq!(segment_number(&segment_name(42)), Some(42));
        for foreign in [
            "segment-42.log",
            "segment-+0000000000000000042.log",
            "lock",
            "",
        ] {
            assert_eq!(segment_number(foreign), None, "{foreign}");
        }
        assert!(is_spare(&spare_name(3)) && !is_spare(&segment_name(3)));
    }
}
