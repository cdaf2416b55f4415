//! The files of the log. A thread writes all waiting records with one sync.
//!
//! As in the log of `Member`, old files are overwritten, and new ones grow in steps of zeros. So
//! most syncs write no metadata. A batch of records is a [`frame`] whose salt is the file's number.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::pace::Pace;
use super::{Entry, LogId, Vote, frame};

const FILE_BYTES: usize = 8 << 20;
const GROWTH_BYTES: usize = 256 << 10;
const PAGE_BYTES: usize = 4 << 10;

#[derive(Clone, Deserialize, Serialize)]
pub enum Record {
    Entries(Vec<Entry>),
    Vote(Vote),
    TruncateAfter(Option<LogId>),
    /// Repeats the vote, whose file may be reused.
    Purge(LogId, Option<Vote>),
}

/// A record, and what to do when it is durable.
pub type Write = (Record, Box<dyn FnOnce() + Send>);

#[derive(Default)]
struct Files {
    folder: PathBuf,
    /// The number of each full file, and an index that none of its entries exceeds.
    full: VecDeque<(u32, u64)>,
    free: Vec<PathBuf>,
    highest: u64,
    pace: Arc<Pace>,
}

/// Replays the saved records, and starts the thread.
pub fn open(
    folder: PathBuf,
    pace: Arc<Pace>,
    mut replay: impl FnMut(Record),
) -> Result<Sender<Write>> {
    fs::create_dir_all(&folder)?;
    let mut files = Files {
        folder,
        pace,
        ..Files::default()
    };
    let mut numbers = BTreeSet::new();
    for file in files.folder.read_dir()? {
        let file = file?;
        if let Ok(number) = file.file_name().to_string_lossy().parse() {
            numbers.insert(number);
        } else {
            files.free.push(file.path());
        }
    }
    for number in numbers {
        let mut rest = &fs::read(files.path(number))?[..];
        while let Some(records) = frame::decode::<Vec<Record>>(number, &mut rest)? {
            files.note_highest(&records);
            records.into_iter().for_each(&mut replay);
        }
        files.full.push_back((number, files.highest));
    }
    let (sender, writes) = channel();
    std::thread::spawn(move || {
        while let Ok(first) = writes.recv() {
            files
                .fill_next(first, &writes)
                .expect("the log can be written");
        }
    });
    Ok(sender)
}

impl Files {
    fn path(&self, number: u32) -> PathBuf {
        self.folder.join(number.to_string())
    }

    fn note_highest(&mut self, records: &[Record]) {
        for record in records {
            if let Record::Entries(entries) = record
                && let Some(last) = entries.last()
            {
                self.highest = self.highest.max(last.log_id.index);
            }
        }
    }

    fn fill_next(&mut self, first: Write, writes: &Receiver<Write>) -> Result<()> {
        let number = self.full.back().map_or(1, |(last, _)| last + 1);
        if let Some(old) = self.free.pop() {
            fs::rename(old, self.path(number))?;
        }
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.path(number))?;
        File::open(&self.folder)?.sync_all()?;
        let mut length = file.metadata()?.len() as usize;
        let mut size = 0;
        let mut batch = Vec::new();
        for next in [first].into_iter().chain(writes) {
            let waiting = [next].into_iter().chain(writes.try_iter());
            let (records, callbacks): (Vec<_>, Vec<_>) = waiting.unzip();
            frame::encode(number, &records, &mut batch)?;
            let end = size + batch.len();
            // A large batch would use a step up at once. Zeros complete its last page, which the
            // kernel might otherwise have to read.
            let is_growing = end > length && batch.len() < GROWTH_BYTES / 2;
            let padded = end.next_multiple_of(if is_growing { GROWTH_BYTES } else { PAGE_BYTES });
            batch.resize(padded - size, 0);
            file.write_all_at(&batch, size as u64)?;
            file.sync_data()?;
            self.pace.note_log_sync(end - size);
            length = length.max(padded);
            size = end;
            callbacks.into_iter().for_each(|callback| callback());
            self.note_highest(&records);
            for record in records {
                if let Record::Purge(through, _) = record {
                    self.release(through.index)?;
                }
            }
            if size >= FILE_BYTES {
                break;
            }
        }
        self.full.push_back((number, self.highest));
        Ok(())
    }

    fn release(&mut self, through: u64) -> Result<()> {
        while let Some((number, _)) = self.full.pop_front_if(|(_, last)| *last <= through) {
            let free = self.path(number).with_extension("free");
            fs::rename(self.path(number), &free)?;
            self.free.push(free);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::log::tests::{entries, id};

    /// Also returns the indexes of the saved entries.
    fn reopen(folder: &Path) -> (Sender<Write>, Vec<u64>) {
        let mut indexes = Vec::new();
        let disk = open(folder.to_owned(), Arc::default(), |record| {
            if let Record::Entries(entries) = record {
                indexes.extend(entries.iter().map(|entry| entry.log_id.index));
            }
        });
        (disk.unwrap(), indexes)
    }

    fn write(disk: &Sender<Write>, record: Record) {
        let (sender, synced) = channel();
        disk.send((record, Box::new(move || _ = sender.send(()))))
            .unwrap();
        synced.recv().unwrap();
    }

    #[test]
    fn small_batches_leave_the_length_of_a_new_file_alone() {
        let folder = tempfile::tempdir().unwrap();
        let (disk, _) = reopen(folder.path());
        for index in 0..3 {
            write(&disk, entries(index..index + 1, 3_000));
            assert_eq!(
                fs::read(folder.path().join("1")).unwrap().len(),
                GROWTH_BYTES
            );
        }
        assert_eq!(reopen(folder.path()).1, [0, 1, 2]);
    }

    #[test]
    fn the_log_continues_after_a_torn_batch() {
        let folder = tempfile::tempdir().unwrap();
        let (disk, _) = reopen(folder.path());
        write(&disk, entries(0..1, 16));
        write(&disk, entries(1..3, 1_000));
        let file = File::options().write(true).open(folder.path().join("1"));
        file.unwrap().write_all_at(&[0; 512], 1_536).unwrap();
        let (disk, indexes) = reopen(folder.path());
        assert_eq!(indexes, [0]);
        write(&disk, entries(1..2, 16));
        assert_eq!(reopen(folder.path()).1, [0, 1]);
    }

    #[test]
    fn the_old_batches_of_a_reused_file_are_invalid() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        write(&reopen(folder).0, entries(0..9, 1_000));
        let (disk, _) = reopen(folder);
        write(&disk, Record::Purge(id(8), None));
        write(&disk, entries(9..10, 16));
        // A crash after a free file has got its new number.
        fs::copy(folder.join("1.free"), folder.join("3")).unwrap();
        write(&reopen(folder).0, entries(10..11, 16));
        assert!(!folder.join("1.free").exists());
        assert_eq!(reopen(folder).1, [9, 10]);
    }
}
