//! The data of a snapshot in the log: a small state itself, or where to find a large one.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::codec::{Reader, Truncated};
use quorate_raft_core::{Index, Position, Term};

use super::tree;
use crate::RestoreError;

const MAGIC: &[u8; 8] = b"QRTSTATE";
/// The version of all records without folders.
const FLAT: u32 = 1;
const NESTED: u32 = 2;
const MAX_NAME_BYTES: usize = 255;

/// The file that collects the bytes of an incoming snapshot. [`is_plain`] refuses this name for the
/// files of a state. Windows allows no backslash in a name.
pub(super) const RECEIVED: &str = if cfg!(windows) {
    "received.quorate"
} else {
    "received\\"
};

/// Where the state of a snapshot is. This is the data of its record in the log.
///
/// The data is the state itself, unless it begins with these fields:
///
/// | field | bytes |
/// |---|---|
/// | magic, version | 8, 4 |
/// | kind: 1 files, 2 alive | 1 |
/// | kind 1: for each file its length, its CRC-32, the length of its name, its name | 8, 4, 2, variable |
/// | kind 2: the origin: term, index | 8, 8 |
/// | CRC-32 of the fields above | 4 |
///
/// Version 2 is a list with the names of a [`tree`]. Its folders have no bytes, and follow the
/// files.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum SnapshotData {
    /// In the record itself.
    Inline(Bytes),
    /// In the folder of the snapshot.
    Files(Vec<StateFile>),
    /// In the directory of a durable state machine, which began from the snapshot at `origin`, or
    /// empty.
    InEngine { origin: Position },
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct StateFile {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    pub(crate) crc: u32,
}

/// The names of the files and the folders.
pub(super) fn names(listed: &[StateFile]) -> impl Iterator<Item = &str> {
    listed.iter().map(|it| &*it.name)
}

/// The list without the folders at its end.
pub(super) fn without_folders(listed: &[StateFile]) -> &[StateFile] {
    &listed[..listed.partition_point(|it| !tree::is_folder(&it.name))]
}

const FILES: u8 = 1;
const IN_ENGINE: u8 = 2;

impl SnapshotData {
    /// Whether a state with these first bytes can be in the record itself.
    pub(super) fn fits_inline(state: &[u8]) -> bool {
        !state.starts_with(MAGIC)
    }

    /// How much was written for this snapshot.
    pub(crate) fn bytes(&self) -> u64 {
        match self {
            Self::Inline(state) => state.len() as u64,
            Self::Files(files) => files.iter().map(|file| file.bytes).sum(),
            Self::InEngine { .. } => 0,
        }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::from(&MAGIC[..]);
        let is_nested = matches!(self, Self::Files(listed) if names(listed).any(tree::is_folder));
        out.put_u32_le(if is_nested { NESTED } else { FLAT });
        match self {
            Self::Inline(state) => return state.clone(),
            Self::Files(files) => {
                out.put_u8(FILES);
                for file in files {
                    out.put_u64_le(file.bytes);
                    out.put_u32_le(file.crc);
                    // A name has a few parts of at most 255 bytes.
                    out.put_u16_le(u16::try_from(file.name.len()).unwrap_or(u16::MAX));
                    out.put_slice(file.name.as_bytes());
                }
            }
            Self::InEngine { origin } => {
                out.put_u8(IN_ENGINE);
                out.put_u64_le(origin.term.0);
                out.put_u64_le(origin.index.0);
            }
        }
        out.put_u32_le(crc32fast::hash(&out));
        out.freeze()
    }

    pub(crate) fn decode(data: &Bytes) -> Result<Self, BadRecord> {
        if !data.starts_with(MAGIC) {
            return Ok(Self::Inline(data.clone()));
        }
        let (checked, crc) = data.split_at(data.len() - 4);
        let mut reader = Reader::new(checked.get(MAGIC.len()..).unwrap_or_default());
        let version = reader.u32().map_err(|_| BadRecord::Damaged)?;
        if crc != crc32fast::hash(checked).to_le_bytes() {
            return Err(BadRecord::Damaged);
        }
        if !matches!(version, FLAT | NESTED) {
            return Err(BadRecord::Newer { version });
        }
        let decoded = Self::decode_fields(&mut reader)?;
        let is_valid = match &decoded {
            Self::Files(listed) if version == NESTED => is_tree(listed),
            Self::Files(listed) => names(listed).all(is_plain),
            _ => version == FLAT,
        };
        is_valid.then_some(decoded).ok_or(BadRecord::Damaged)
    }

    fn decode_fields(reader: &mut Reader<'_>) -> Result<Self, BadRecord> {
        let kind = reader.u8()?;
        if kind == IN_ENGINE {
            let origin = Position {
                term: Term(reader.u64()?),
                index: Index(reader.u64()?),
            };
            return Ok(Self::InEngine { origin });
        }
        if kind != FILES {
            return Err(BadRecord::Damaged);
        }
        let mut files = Vec::new();
        while !reader.rest().is_empty() {
            let bytes = reader.u64()?;
            let crc = reader.u32()?;
            let name_bytes = reader.u16()?;
            let name = str::from_utf8(reader.bytes(name_bytes.into())?);
            files.push(StateFile {
                name: name.map_err(|_| BadRecord::Damaged)?.to_owned(),
                bytes,
                crc,
            });
        }
        Ok(Self::Files(files))
    }
}

fn is_tree(listed: &[StateFile]) -> bool {
    let mut folders = listed.iter().skip_while(|it| !tree::is_folder(&it.name));
    folders.all(|it| tree::is_folder(&it.name) && it.bytes == 0)
        && tree::check(names(listed)).is_ok()
}

/// Why a record cannot be read.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub(crate) enum BadRecord {
    #[error("the record of the snapshot in the log is damaged")]
    Damaged,
    #[error(
        "the record of the snapshot in the log has version {version}, and this program reads \
         up to version {NESTED}. Start the newer program that wrote it"
    )]
    Newer { version: u32 },
}

impl From<Truncated> for BadRecord {
    fn from(_: Truncated) -> Self {
        Self::Damaged
    }
}

impl From<BadRecord> for RestoreError {
    fn from(bad: BadRecord) -> Self {
        Self::new(bad.to_string())
    }
}

/// Whether a file of a state can have this name. It must stay within its folder on every system.
pub(super) fn is_plain(name: &str) -> bool {
    tree::stays_inside(name)
        && name != RECEIVED
        && name.len() <= MAX_NAME_BYTES
        && !name.contains(['\\', '\0'])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(names: &[&str]) -> SnapshotData {
        let file = |name: &&str| StateFile {
            name: (*name).to_owned(),
            bytes: 0x0102,
            crc: 7,
        };
        SnapshotData::Files(names.iter().map(file).collect())
    }

    #[test]
    fn a_list_of_files_has_these_bytes() {
        let encoded = files(&["a"]).encode();
        let hex: String = encoded.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            hex,
            "51525453544154450100000001020100000000000007000000010061c1ad65ac"
        );
        assert_eq!(SnapshotData::decode(&encoded), Ok(files(&["a"])));
        let alive = SnapshotData::InEngine {
            origin: Position {
                term: Term(3),
                index: Index(7),
            },
        };
        assert_eq!(SnapshotData::decode(&alive.encode()), Ok(alive));
    }

    fn nested(names: &[&str]) -> SnapshotData {
        let file = |name: &&str| StateFile {
            name: (*name).to_owned(),
            bytes: (!tree::is_folder(name)).into(),
            crc: 0,
        };
        SnapshotData::Files(names.iter().map(file).collect())
    }

    #[test]
    fn a_list_with_folders_has_these_bytes() {
        let encoded = nested(&["t/a", "t/"]).encode();
        let hex: String = encoded.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            hex,
            "515254535441544502000000010100000000000000000000000300742f61\
             0000000000000000000000000200742f95b4192f"
        );
        assert_eq!(SnapshotData::decode(&encoded), Ok(nested(&["t/a", "t/"])));
        let version = |record: &[u8]| record[MAGIC.len()];
        assert_eq!(version(&encoded), 2);
        assert_eq!(version(&files(&["a"]).encode()), 1);
        for bad in [&["t/../../a", "t/"][..], &["../"], &["t/", "t/a"]] {
            let decoded = SnapshotData::decode(&nested(bad).encode());
            assert_eq!(decoded, Err(BadRecord::Damaged), "{bad:?}");
        }
    }

    #[test]
    fn a_state_of_a_program_is_not_a_list() {
        for state in ["", "QRTSTAT", "anything"] {
            let state = Bytes::from(state);
            assert!(SnapshotData::fits_inline(&state));
            assert_eq!(
                SnapshotData::decode(&state),
                Ok(SnapshotData::Inline(state))
            );
        }
        assert!(!SnapshotData::fits_inline(b"QRTSTATE and more"));
    }

    #[test]
    fn a_damaged_list_is_refused() {
        let encoded = files(&["a", "b"]).encode();
        let bad = Err(BadRecord::Damaged);
        for at in MAGIC.len()..encoded.len() {
            let mut damaged = encoded.to_vec();
            damaged[at] ^= 1;
            assert_eq!(SnapshotData::decode(&damaged.into()), bad, "byte {at}");
            assert_eq!(
                SnapshotData::decode(&encoded.slice(..at)),
                bad,
                "{at} bytes"
            );
        }
        let mut newer = encoded[..encoded.len() - 4].to_vec();
        newer[8] = 3;
        newer.put_u32_le(crc32fast::hash(&newer));
        let newer = SnapshotData::decode(&newer.into());
        assert_eq!(newer, Err(BadRecord::Newer { version: 3 }));
    }

    #[test]
    fn files_outside_of_the_folder_are_refused() {
        for name in ["..", ".", "", "/etc/passwd", "a/b", "a\\b", "a\0"] {
            assert!(
                SnapshotData::decode(&files(&[name]).encode()).is_err(),
                "{name}"
            );
        }
        assert!(SnapshotData::decode(&files(&["000012.sst", "..a"]).encode()).is_ok());
    }
}
