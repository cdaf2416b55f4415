//! Copies of directories, to simulate crashes and to send states to other members.
#![allow(
    clippy::disallowed_methods,
    reason = "a durable state machine has files"
)]

use std::path::Path;
use std::{fs, io};

use bytes::{Buf, BufMut, Bytes};
use quorate_raft_node::tree;

/// All files and folders below a directory, with names as in a [`tree`].
#[derive(Clone, Debug, Default)]
pub(super) struct Files(pub(super) Vec<(String, Vec<u8>)>);

impl Files {
    /// Reads the state of an engine, which need not keep to the limits of a copy.
    pub(super) fn read(directory: &Path) -> io::Result<Self> {
        let mut files = Vec::new();
        let mut folders = vec![String::new()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(directory.join(&folder))? {
                let entry = entry?;
                let name = format!("{folder}{}", entry.file_name().display());
                if entry.path().is_dir() {
                    files.push((format!("{name}/"), Vec::new()));
                    folders.push(format!("{name}/"));
                } else {
                    files.push((name, fs::read(entry.path())?));
                }
            }
        }
        files.sort();
        Ok(Self(files))
    }

    pub(super) fn write(&self, directory: &Path) -> io::Result<()> {
        for (name, content) in &self.0 {
            let path = directory.join(name);
            if tree::is_folder(name) {
                fs::create_dir(path)?;
            } else {
                fs::write(path, content)?;
            }
        }
        Ok(())
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        for part in self
            .0
            .iter()
            .flat_map(|(name, content)| [name.as_bytes(), content])
        {
            bytes.put_u64_le(part.len() as u64);
            bytes.put_slice(part);
        }
        bytes.into()
    }

    /// Reads the result of [`encode`](Self::encode).
    pub(super) fn decode(bytes: &Bytes) -> Self {
        let mut rest = bytes.clone();
        let mut files = Vec::new();
        while rest.has_remaining() {
            let name = String::from_utf8_lossy(&part(&mut rest)).into_owned();
            files.push((name, part(&mut rest).to_vec()));
        }
        Self(files)
    }
}

fn part(rest: &mut Bytes) -> Bytes {
    let len = rest.get_u64_le();
    rest.split_to(len as usize)
}
