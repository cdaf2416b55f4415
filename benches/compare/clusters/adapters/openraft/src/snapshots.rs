//! The two files of the snapshots. Each snapshot overwrites the older file, so the file system
//! neither allocates nor frees blocks.
//!
//! A file has a page with its [`Head`], and then the encoded map. The head is written when the map
//! is durable. So after a crash, the valid head with the highest number has a complete map.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};

use super::pace::{Pace, PacedWriter};
use super::{Meta, Snapshot, frame};

const HEAD_BYTES: u64 = 4 << 10;
const SALT: u32 = 1;

#[derive(Deserialize, Serialize)]
struct Head {
    number: u64,
    meta: Meta,
    map_bytes: u64,
}

struct Saved {
    head: Head,
    file: File,
}

pub struct Snapshots {
    folder: PathBuf,
    pace: Arc<Pace>,
    newest: Mutex<Option<Arc<Saved>>>,
    /// The previous snapshot, which can still have readers. Locked while a snapshot is written.
    older: Mutex<Option<Arc<Saved>>>,
}

impl Snapshots {
    pub fn open(folder: &Path, pace: Arc<Pace>) -> io::Result<Self> {
        let mut found = Vec::new();
        for number in 0..2 {
            let file = open_file(folder, number)?;
            let mut page = Vec::new();
            (&file).take(HEAD_BYTES).read_to_end(&mut page)?;
            if let Some(head) = frame::decode(SALT, &mut &page[..])? {
                found.push(Arc::new(Saved { head, file }));
            }
        }
        let newest = found.into_iter().max_by_key(|saved| saved.head.number);
        Ok(Self {
            folder: folder.to_owned(),
            pace,
            newest: Mutex::new(newest),
            older: Mutex::default(),
        })
    }

    pub fn newest(&self) -> Option<Snapshot> {
        self.newest_saved().map(Saved::snapshot)
    }

    pub fn newest_bytes(&self) -> u64 {
        self.newest_saved().map_or(0, |saved| saved.head.map_bytes)
    }

    /// Calls `copy` when all earlier snapshots are saved, so an older state never replaces a newer.
    pub fn save<M: Serialize>(&self, copy: impl FnOnce() -> (Meta, M)) -> io::Result<Snapshot> {
        let mut older = self.older.lock().unwrap();
        let number = self.newest_saved().map_or(0, |saved| saved.head.number + 1);
        if older.take().is_some_and(|old| Arc::strong_count(&old) > 1) {
            // The snapshot is being sent. Its reader keeps the open file.
            fs::remove_file(path(&self.folder, number))?;
        }
        let file = open_file(&self.folder, number)?;
        let (meta, map) = copy();
        let mut writer = PacedWriter::new(&file, HEAD_BYTES, &self.pace);
        rmp_serde::encode::write(&mut writer, &map).map_err(io::Error::other)?;
        drop(map);
        let map_bytes = writer.finish()? - HEAD_BYTES;

        let head = Head {
            number,
            meta,
            map_bytes,
        };
        let mut page = Vec::new();
        frame::encode(SALT, &head, &mut page)?;
        assert!(page.len() as u64 <= HEAD_BYTES, "three members fit a page");
        file.write_all_at(&page, 0)?;
        file.sync_data()?;

        let saved = Arc::new(Saved { head, file });
        *older = self.newest.lock().unwrap().replace(Arc::clone(&saved));
        Ok(saved.snapshot())
    }

    fn newest_saved(&self) -> Option<Arc<Saved>> {
        self.newest.lock().unwrap().clone()
    }
}

fn path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("snapshot-{}", number % 2))
}

fn open_file(folder: &Path, number: u64) -> io::Result<File> {
    let path = path(folder, number);
    if !path.try_exists()? {
        File::create_new(&path)?;
        File::open(folder)?.sync_all()?;
    }
    File::options().read(true).write(true).open(path)
}

impl Saved {
    fn snapshot(self: Arc<Self>) -> Snapshot {
        let reader = Reader {
            saved: Arc::clone(&self),
            offset: HEAD_BYTES,
        };
        Snapshot {
            meta: self.head.meta.clone(),
            snapshot: Box::new(reader.take(self.head.map_bytes)),
        }
    }
}

struct Reader {
    saved: Arc<Saved>,
    offset: u64,
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.saved.file.read_at(buffer, self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(folder: impl AsRef<Path>) -> Snapshots {
        Snapshots::open(folder.as_ref(), Arc::default()).unwrap()
    }

    fn save(snapshots: &Snapshots, text: &str) -> Snapshot {
        snapshots.save(|| (Meta::default(), text)).unwrap()
    }

    fn text(Snapshot { mut snapshot, .. }: Snapshot) -> String {
        let text = rmp_serde::from_read(&mut snapshot).unwrap();
        assert_eq!(snapshot.read(&mut [0]).unwrap(), 0);
        text
    }

    fn several_steps() -> String {
        "0123456789".repeat(60_000)
    }

    #[test]
    fn a_shorter_snapshot_reuses_the_file_of_a_longer_one() {
        let folder = tempfile::tempdir().unwrap();
        let snapshots = open(&folder);
        assert!(snapshots.newest().is_none());
        for state in [&several_steps(), "second", "third"] {
            save(&snapshots, state);
            assert_eq!(text(open(&folder).newest().unwrap()), state);
        }
        assert!(fs::read(path(folder.path(), 2)).unwrap().len() > several_steps().len());
    }

    #[test]
    fn a_snapshot_that_is_being_sent_is_not_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let snapshots = open(&folder);
        let sent = save(&snapshots, "first");
        save(&snapshots, "second");
        save(&snapshots, "third");
        assert_eq!(text(sent), "first");
        assert_eq!(text(open(&folder).newest().unwrap()), "third");
    }

    #[test]
    fn an_unfinished_map_leaves_the_previous_snapshot() {
        struct Crash;

        impl Serialize for Crash {
            fn serialize<S: serde::Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
                Err(serde::ser::Error::custom("crash"))
            }
        }

        let folder = tempfile::tempdir().unwrap();
        for state in ["first", "second"] {
            save(&open(&folder), state);
            let unfinished = || (Meta::default(), (several_steps(), Crash));
            assert!(open(&folder).save(unfinished).is_err());
            assert_eq!(text(open(&folder).newest().unwrap()), state);
        }
    }

    #[test]
    fn a_torn_head_leaves_the_previous_snapshot() {
        let folder = tempfile::tempdir().unwrap();
        save(&open(&folder), "first");
        save(&open(&folder), "second");
        let file = open_file(folder.path(), 1).unwrap();
        file.write_all_at(&[0; 100], 10).unwrap();
        assert_eq!(text(open(&folder).newest().unwrap()), "first");
    }
}
