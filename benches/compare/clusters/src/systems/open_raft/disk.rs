//! The files of the log. A thread writes all waiting records with one sync.
//!
//! Old files are overwritten, so that a sync writes no metadata. A batch has its length, a checksum
//! and its records. The checksum begins with the number of the file, so old batches are invalid.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, Sender, channel};

use anyhow::Result;
use bytes::Buf;
use serde::{Deserialize, Serialize};

use super::{Entry, LogId, Vote};

const FILE_BYTES: usize = 8 << 20;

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
}

/// Replays the saved records, and starts the thread.
pub fn open(folder: PathBuf, mut replay: impl FnMut(Record)) -> Result<Sender<Write>> {
    fs::create_dir_all(&folder)?;
    let mut files = Files {
        folder,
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
        while let Some(batch) = next_batch(number, &mut rest) {
            let records: Vec<Record> = rmp_serde::from_slice(batch)?;
            files.note_highest(&records);
            records.into_iter().for_each(&mut replay);
        }
        files.full.push_back((number, files.highest));
    }
    let (sender, writes) = channel();
    std::thread::spawn(move || {
        loop {
            files.fill_next(&writes).expect("the log can be written");
        }
    });
    Ok(sender)
}

fn checksum(file: u32, batch: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(file);
    hasher.update(batch);
    hasher.finalize()
}

fn next_batch<'a>(file: u32, rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = rest.try_get_u32().ok()?;
    let sum = rest.try_get_u32().ok()?;
    rest.split_off(..length as usize)
        .filter(|batch| checksum(file, batch) == sum)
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

    fn fill_next(&mut self, writes: &Receiver<Write>) -> Result<()> {
        let number = self.full.back().map_or(1, |(last, _)| last + 1);
        if let Some(old) = self.free.pop() {
            fs::rename(old, self.path(number))?;
        }
        let mut file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.path(number))?;
        File::open(&self.folder)?.sync_all()?;
        let mut size = 0;
        let mut batch = Vec::new();
        while size < FILE_BYTES {
            let waiting = [writes.recv()?].into_iter().chain(writes.try_iter());
            let (records, callbacks): (Vec<_>, Vec<_>) = waiting.unzip();
            batch.resize(8, 0);
            rmp_serde::encode::write(&mut batch, &records)?;
            let head = [batch.len() as u32 - 8, checksum(number, &batch[8..])];
            batch[..8].copy_from_slice(head.map(u32::to_be_bytes).as_flattened());
            file.write_all(&batch)?;
            file.sync_data()?;
            size += batch.len();
            callbacks.into_iter().for_each(|callback| callback());
            self.note_highest(&records);
            for record in records {
                if let Record::Purge(through, _) = record {
                    self.release(through.index)?;
                }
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
