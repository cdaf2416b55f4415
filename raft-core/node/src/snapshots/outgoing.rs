//! A snapshot on its way to another member, as one sequence of bytes:
//!
//! | part | bytes |
//! |---|---|
//! | the files | variable |
//! | position: term, index | 8, 8 |
//! | the membership, as on the wire | variable |
//! | the data of the record in the log: [`SnapshotData`] | variable |
//! | length of the three fields above | 4 |
//!
//! The description comes last, so that a received file needs no copy: its end is cut off.

use std::io;
use std::path::PathBuf;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::codec::Reader;
use quorate_raft_core::wire::{decode_membership, encode_membership};
use quorate_raft_core::{Index, Position, Snapshot, Term};
use quorate_raft_log::files::{Mode, OpenFile};
use quorate_transport::bulk::{Manifest, TransferId};

use super::stored::{SnapshotData, without_folders};
use super::{FilesOf, Folder, about};

pub(super) const LENGTH_BYTES: u64 = 4;

/// Its folder must stay until this is dropped.
#[derive(Debug)]
pub(super) struct Outgoing {
    pub(super) files_of: FilesOf,
    pub(super) position: Position,
    folder: PathBuf,
    /// Where each file ends in the sequence, and its name.
    files: Vec<(u64, String)>,
    /// The file that was read last, and where it ends.
    open: Option<(u64, Box<dyn OpenFile>)>,
    description: Bytes,
    pub(super) manifest: Manifest,
}

impl Outgoing {
    /// Checks the files of a snapshot.
    pub(super) fn open(
        folder: &Folder,
        files_of: FilesOf,
        snapshot: &Snapshot,
    ) -> io::Result<Self> {
        let stored = SnapshotData::decode(&snapshot.data).map_err(io::Error::other)?;
        let SnapshotData::Files(listed) = stored else {
            return Err(io::Error::other("the state is in the log"));
        };
        let folder = folder.check_files(files_of, snapshot.position, &listed)?;
        let mut end = 0;
        let files = Vec::from_iter(without_folders(&listed).iter().map(|file| {
            end += file.bytes;
            (end, file.name.clone())
        }));
        let description = describe(snapshot);
        Ok(Self {
            files_of,
            position: snapshot.position,
            folder,
            files,
            open: None,
            manifest: Manifest {
                id: TransferId(snapshot.position.index.0),
                length: end + description.len() as u64,
                tag: crc32fast::hash(&description).into(),
            },
            description,
        })
    }

    /// Reads a part of the sequence.
    pub(super) fn read(
        &mut self,
        folder: &Folder,
        mut offset: u64,
        length: u32,
    ) -> io::Result<Bytes> {
        let mut bytes = BytesMut::zeroed(length as usize);
        let mut rest = &mut bytes[..];
        let passed = self.files.partition_point(|(end, _)| *end <= offset);
        let (before, files) = self.files.split_at(passed);
        let mut begin = before.last().map_or(0, |(end, _)| *end);
        for (end, name) in files {
            if rest.is_empty() {
                break;
            }
            if offset < *end {
                let file = match self.open.take().filter(|(of, _)| of == end) {
                    Some((_, file)) => file,
                    None => {
                        let path = self.folder.join(name);
                        (folder.files().open(&path, Mode::Read)).map_err(about(&path))?
                    }
                };
                let here = usize::try_from(*end - offset).unwrap_or(usize::MAX);
                let (part, after) = rest.split_at_mut(here.min(rest.len()));
                file.read_or_retry(part, offset - begin)?;
                self.open = Some((*end, file));
                offset += part.len() as u64;
                rest = after;
            }
            begin = *end;
        }
        let from = usize::try_from(offset - begin.min(offset)).unwrap_or(usize::MAX);
        let part = self.description.get(from..).unwrap_or_default();
        let part = part.get(..rest.len()).ok_or(io::ErrorKind::UnexpectedEof);
        if !rest.is_empty() {
            rest.copy_from_slice(part?);
        }
        Ok(bytes.freeze())
    }
}

fn describe(snapshot: &Snapshot) -> Bytes {
    let mut out = BytesMut::new();
    out.put_u64_le(snapshot.position.term.0);
    out.put_u64_le(snapshot.position.index.0);
    encode_membership(&snapshot.membership, &mut out);
    out.put_slice(&snapshot.data);
    // The names and lengths of the files, at most some MiB.
    out.put_u32_le(u32::try_from(out.len()).unwrap_or(u32::MAX));
    out.freeze()
}

/// Reads a description without its length.
pub(super) fn read_description(bytes: Vec<u8>) -> io::Result<Snapshot> {
    let bytes = Bytes::from(bytes);
    let mut reader = Reader::new(&bytes);
    let mut number = || reader.u64().map_err(io::Error::other);
    let position = Position {
        term: Term(number()?),
        index: Index(number()?),
    };
    let mut data = bytes.slice(reader.position()..);
    let membership = decode_membership(&mut data).map_err(io::Error::other)?;
    Ok(Snapshot {
        position,
        membership,
        data,
    })
}
