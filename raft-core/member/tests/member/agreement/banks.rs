//! One program with several types of responses, in memory and on disk.

use std::collections::BTreeMap;
use std::fs;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use quorate_raft::{Note, Rest};
use serde::de::DeserializeOwned;

use super::*;

pub(super) trait Receipt: Serialize + DeserializeOwned + Send + 'static {
    fn of(sum: u64) -> Self;
}

impl Receipt for u64 {
    fn of(sum: u64) -> Self {
        sum
    }
}

#[derive(Default, Deserialize, Serialize)]
pub(super) struct InMemory(u64);

impl App for InMemory {
    type Command = u64;
    type Response = ();

    fn apply(&mut self, amount: u64) -> Result<(), StoreError> {
        self.0 += amount;
        Ok(())
    }
}

/// The sum and the notes are in one file.
pub(super) struct OnDisk<R> {
    directory: PathBuf,
    content: (u64, BTreeMap<u64, Vec<u8>>),
    receipt: PhantomData<R>,
}

impl<R: Receipt> App for OnDisk<R> {
    type Command = u64;
    type Response = R;

    fn apply(&mut self, amount: u64) -> Result<R, StoreError> {
        self.content.0 += amount;
        Ok(R::of(self.content.0))
    }
}

impl<R> OnDisk<R> {
    fn save_in(&self, directory: &Path) -> Result<(), StoreError> {
        fs::write(directory.join("new"), serde_json::to_vec(&self.content)?)?;
        Ok(fs::rename(directory.join("new"), directory.join("bank"))?)
    }
}

impl<R: Receipt> Stored for OnDisk<R> {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let saved = fs::read(directory.join("bank")).ok();
        let content = saved.map(|bytes| serde_json::from_slice(&bytes));
        Ok(Self {
            directory: directory.to_owned(),
            content: content.transpose()?.unwrap_or_default(),
            receipt: PhantomData,
        })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        Ok(self.content.1.values().cloned().collect())
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        let notes = &mut self.content.1;
        if note.number == 0 {
            notes.clear();
        }
        notes.insert(note.number, note.bytes.to_vec());
        if note.must_sync {
            self.save_in(&self.directory)?;
        }
        Ok(())
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        self.save_in(directory).map(|()| Rest::none())
    }
}
