//! Snapshot files. Each is written under a temporary name and then renamed, so that a file with its
//! final name is complete.
//!
//! | field | bytes |
//! |---|---|
//! | magic, version | 8, 4 |
//! | origin: 0 taken by this member, 1 installed from a leader | 4 |
//! | bytes in a chunk | 4 |
//! | position: term, index | 8, 8 |
//! | length of the data | 8 |
//! | length of the membership | 4 |
//! | CRC-32 of the fields above | 4 |
//! | the membership, as on the wire | variable |
//! | CRC-32 of the header's CRC-32 and the membership | 4 |
//! | for each chunk: the data | up to 256 KiB |
//! | CRC-32 of the header's CRC-32, the chunk's number and the data | 4 |
//!
//! The magic, the version and the header's checksum stay at these places in every version, so that
//! a damaged version is not taken for a newer one.

use std::io;
use std::path::PathBuf;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_raft_core::wire::{decode_membership, encode_membership, membership_len};
use quorate_raft_core::{Index, Membership, Position, Snapshot, Term};

use crate::ReadError;
use crate::disk::LockedDirectory;
use crate::files::OpenFile;
use crate::format::VERSION;

pub(crate) const PREFIX: &str = "snapshot-";
const MAGIC: &[u8; 8] = b"QRTSNAP\n";
const HEADER_BYTES: usize = 52;
const CHUNK_BYTES: usize = 256 << 10;
const CRC_BYTES: usize = 4;

/// Bytes between two syncs. The next sync of the log, on the same disk, has to wait for at most
/// this much.
const SYNC_BYTES: u64 = 4 << 20;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Origin {
    /// Taken by this member, of entries that were durable in its log.
    Own,
    /// Received from a leader, because the log lacked the entries.
    Installed,
}

#[derive(Debug)]
pub(crate) enum BadSnapshot {
    Io(io::Error),
    Version(u32),
    Damaged { offset: u64, what: String },
}

impl BadSnapshot {
    pub(crate) fn at(self, path: PathBuf) -> ReadError {
        let (offset, what) = match self {
            Self::Io(source) => {
                let doing = "read";
                return ReadError::Io {
                    doing,
                    path,
                    source,
                };
            }
            Self::Damaged { offset, what } => (offset, what),
            Self::Version(version) => (0, format!("it has the unknown format version {version}")),
        };
        ReadError::Corrupt { path, offset, what }
    }
}

impl From<io::Error> for BadSnapshot {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// The index comes first, so that names sort by position.
pub(crate) fn name(position: Position) -> String {
    let Position { term, index } = position;
    format!("{PREFIX}{:020}-{:020}.snapshot", index.0, term.0)
}

/// Parses the result of [`name`].
pub(crate) fn position(file: &str) -> Option<Position> {
    let (index, term) = file
        .strip_prefix(PREFIX)?
        .strip_suffix(".snapshot")?
        .split_once('-')?;
    let position = Position {
        term: Term(term.parse().ok()?),
        index: Index(index.parse().ok()?),
    };
    (name(position) == file).then_some(position)
}

/// Writes and syncs a snapshot under a temporary name.
pub(crate) fn write(
    disk: &LockedDirectory,
    unfinished: &str,
    snapshot: &Snapshot,
    origin: Origin,
) -> io::Result<()> {
    let file = disk.create(unfinished)?;
    let header = header(snapshot, origin);
    let mut start = BytesMut::from(&header[..]);
    encode_membership(&snapshot.membership, &mut start);
    start.put_u32_le(membership_crc(&header, &start[HEADER_BYTES..]));
    file.write_all_at(&start, 0)?;
    let mut offset = start.len() as u64;
    let mut sync_at = SYNC_BYTES;
    let mut piece = Vec::new();
    for (number, chunk) in (0_u64..).zip(snapshot.data.chunks(CHUNK_BYTES)) {
        piece.clear();
        piece.put_slice(chunk);
        piece.put_u32_le(chunk_crc(&header, number, chunk));
        file.write_all_at(&piece, offset)?;
        offset += piece.len() as u64;
        if offset >= sync_at {
            file.sync()?;
            sync_at = offset + SYNC_BYTES;
        }
    }
    file.sync()
}

/// Durably renames a file that [`write()`] has written to its final name.
pub(crate) fn finish(
    disk: &LockedDirectory,
    unfinished: &str,
    position: Position,
) -> io::Result<()> {
    disk.rename(unfinished, &name(position))?;
    disk.sync_names()
}

/// Reads and checks the snapshot at `position`.
pub(crate) fn read(disk: &LockedDirectory, position: Position) -> Result<Snapshot, BadSnapshot> {
    read_file(&*disk.open(&name(position))?, position)
}

/// Like [`read`], for an open file.
pub(crate) fn read_file(file: &dyn OpenFile, position: Position) -> Result<Snapshot, BadSnapshot> {
    let header = read_header(file, position)?;
    let crcs = header
        .data_len
        .div_ceil(header.chunk_bytes)
        .saturating_mul(CRC_BYTES as u64);
    let announced = header
        .data_len
        .saturating_add(crcs)
        .saturating_add(header.data_at());
    // Check this before allocating memory for the data.
    let len = file.size()?;
    if announced != len {
        let what = format!("the file has {len} bytes, but its header says {announced}");
        return Err(damaged(0, &what));
    }
    let membership = read_membership(file, &header)?;
    let data = read_chunks(file, &header)?;
    Ok(Snapshot {
        position,
        membership,
        data,
    })
}

/// Reads only the header of the snapshot at `position`.
pub(crate) fn origin(disk: &LockedDirectory, position: Position) -> Result<Origin, BadSnapshot> {
    let file = disk.open(&name(position))?;
    Ok(read_header(&*file, position)?.origin)
}

struct Header {
    bytes: [u8; HEADER_BYTES],
    origin: Origin,
    chunk_bytes: u64,
    data_len: u64,
    membership_len: u32,
}

impl Header {
    /// Offset of the first chunk.
    const fn data_at(&self) -> u64 {
        (HEADER_BYTES + CRC_BYTES) as u64 + self.membership_len as u64
    }
}

fn read_header(file: &dyn OpenFile, position: Position) -> Result<Header, BadSnapshot> {
    if file.size()? < HEADER_BYTES as u64 {
        return Err(damaged(0, "the file is shorter than its header"));
    }
    let mut bytes = [0; HEADER_BYTES];
    file.read_to_check(&mut bytes, 0)?;
    let (checked, mut crc) = bytes.split_at(HEADER_BYTES - CRC_BYTES);
    let Some(mut fields) = checked.strip_prefix(MAGIC) else {
        return Err(damaged(0, "this is not a snapshot file"));
    };
    if crc.get_u32_le() != crc32fast::hash(checked) {
        return Err(damaged(0, "the header does not match its checksum"));
    }
    let version = fields.get_u32_le();
    if version != VERSION {
        return Err(BadSnapshot::Version(version));
    }
    let origin = match fields.get_u32_le() {
        0 => Origin::Own,
        1 => Origin::Installed,
        other => {
            return Err(damaged(
                0,
                &format!("the origin is {other}; it can be 0 or 1"),
            ));
        }
    };
    let chunk_bytes = u64::from(fields.get_u32_le()).max(1);
    let found = Position {
        term: Term(fields.get_u64_le()),
        index: Index(fields.get_u64_le()),
    };
    if found != position {
        return Err(damaged(
            0,
            &format!("the file contains the snapshot at {found}"),
        ));
    }
    let data_len = fields.get_u64_le();
    let membership_len = fields.get_u32_le();
    Ok(Header {
        bytes,
        origin,
        chunk_bytes,
        data_len,
        membership_len,
    })
}

/// The caller has checked the header against the length of the file.
fn read_membership(file: &dyn OpenFile, header: &Header) -> Result<Membership, BadSnapshot> {
    let at = HEADER_BYTES as u64;
    let mut bytes = vec![0; header.membership_len as usize + CRC_BYTES];
    file.read_to_check(&mut bytes, at)?;
    let crc = bytes.split_off(header.membership_len as usize);
    if crc.as_slice().get_u32_le() != membership_crc(&header.bytes, &bytes) {
        return Err(damaged(at, "the membership does not match its checksum"));
    }
    let mut bytes = Bytes::from(bytes);
    let membership =
        decode_membership(&mut bytes).map_err(|error| damaged(at, &error.to_string()))?;
    if bytes.is_empty() {
        Ok(membership)
    } else {
        Err(damaged(at, "the membership has bytes after its end"))
    }
}

fn read_chunks(file: &dyn OpenFile, header: &Header) -> Result<Bytes, BadSnapshot> {
    let too_long = |_| damaged(0, "the snapshot does not fit into memory");
    let mut data = vec![0; usize::try_from(header.data_len).map_err(too_long)?];
    let chunk_len = usize::try_from(header.chunk_bytes).map_err(too_long)?;
    let mut offset = header.data_at();
    for (number, chunk) in (0_u64..).zip(data.chunks_mut(chunk_len)) {
        file.read_to_check(chunk, offset)?;
        let mut crc = [0; CRC_BYTES];
        file.read_to_check(&mut crc, offset + chunk.len() as u64)?;
        if u32::from_le_bytes(crc) != chunk_crc(&header.bytes, number, chunk) {
            let what = format!("chunk {number} does not match its checksum");
            return Err(damaged(offset, &what));
        }
        offset += (chunk.len() + CRC_BYTES) as u64;
    }
    Ok(data.into())
}

fn header(snapshot: &Snapshot, origin: Origin) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    let mut out = &mut header[..];
    out.put_slice(MAGIC);
    out.put_u32_le(VERSION);
    out.put_u32_le(match origin {
        Origin::Own => 0,
        Origin::Installed => 1,
    });
    out.put_u32_le(CHUNK_BYTES as u32);
    out.put_u64_le(snapshot.position.term.0);
    out.put_u64_le(snapshot.position.index.0);
    out.put_u64_le(snapshot.data.len() as u64);
    // A membership has at most 1,024 members, so its length fits.
    out.put_u32_le(membership_len(&snapshot.membership) as u32);
    let crc = crc32fast::hash(&header[..HEADER_BYTES - CRC_BYTES]);
    header[HEADER_BYTES - CRC_BYTES..].copy_from_slice(&crc.to_le_bytes());
    header
}

/// The checksum includes the header, so that the membership of another file does not match.
fn membership_crc(header: &[u8; HEADER_BYTES], membership: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&header[HEADER_BYTES - CRC_BYTES..]);
    hasher.update(membership);
    hasher.finalize()
}

/// The checksum includes the header and the number, so that a chunk from another place does not
/// match.
fn chunk_crc(header: &[u8; HEADER_BYTES], number: u64, chunk: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&header[HEADER_BYTES - CRC_BYTES..]);
    hasher.update(&number.to_le_bytes());
    hasher.update(chunk);
    hasher.finalize()
}

fn damaged(offset: u64, what: &str) -> BadSnapshot {
    BadSnapshot::Damaged {
        offset,
        what: what.to_owned(),
    }
}
