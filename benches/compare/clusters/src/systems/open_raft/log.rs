//! The log. Reads come from memory, where the entries share their values with the state.

use std::collections::VecDeque;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::PathBuf;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, RaftLogReader};
use tokio::sync::oneshot;

use super::disk::{self, Record};
use super::{Entry, LogId, Types, Vote};

#[derive(Default)]
struct Content {
    vote: Option<Vote>,
    purged: Option<LogId>,
    entries: VecDeque<Entry>,
}

impl Content {
    /// Returns how many of `entries` have a lower index.
    fn before(&self, index: u64) -> usize {
        let first = self.entries.front().map_or(0, |first| first.log_id.index);
        (index.saturating_sub(first) as usize).min(self.entries.len())
    }

    fn change(&mut self, record: Record) {
        match record {
            Record::Entries(entries) => self.entries.extend(entries),
            Record::Vote(vote) => self.vote = Some(vote),
            Record::TruncateAfter(last) => {
                self.entries
                    .truncate(last.map_or(0, |last| self.before(last.index + 1)));
            }
            Record::Purge(through, vote) => {
                self.entries.drain(..self.before(through.index + 1));
                self.purged = Some(through);
                self.vote = vote;
            }
        }
    }
}

/// The default is only in memory.
#[derive(Clone, Default)]
pub struct Log {
    content: Arc<Mutex<Content>>,
    disk: Option<Sender<disk::Write>>,
}

impl Log {
    pub fn open(folder: PathBuf) -> anyhow::Result<Self> {
        let mut content = Content::default();
        let disk = disk::open(folder, |record| content.change(record))?;
        let content = Arc::new(Mutex::new(content));
        Ok(Self {
            content,
            disk: Some(disk),
        })
    }

    fn write(&self, record: Record, synced: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let Some(disk) = &self.disk else {
            self.content.lock().unwrap().change(record);
            synced();
            return Ok(());
        };
        self.content.lock().unwrap().change(record.clone());
        let ended = |_| io::Error::other("the log's thread has ended");
        disk.send((record, Box::new(synced))).map_err(ended)
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let log = self.content.lock().unwrap();
        let from = match range.start_bound() {
            Bound::Included(&index) => log.before(index),
            Bound::Excluded(&index) => log.before(index + 1),
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(&index) => log.before(index + 1),
            Bound::Excluded(&index) => log.before(index),
            Bound::Unbounded => log.entries.len(),
        };
        Ok(log.entries.range(from..to.max(from)).cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.content.lock().unwrap().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let log = self.content.lock().unwrap();
        let last = log.entries.back().map(|entry| entry.log_id);
        Ok(LogState {
            last_purged_log_id: log.purged,
            last_log_id: last.or(log.purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (sender, synced) = oneshot::channel();
        self.write(Record::Vote(*vote), || _ = sender.send(()))?;
        synced.await.map_err(io::Error::other)
    }

    async fn append<I>(&mut self, entries: I, synced: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let record = Record::Entries(entries.into_iter().collect());
        self.write(record, || synced.io_completed(Ok(())))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.write(Record::TruncateAfter(last), || ())
    }

    async fn purge(&mut self, through: LogId) -> io::Result<()> {
        let vote = self.read_vote().await?;
        self.write(Record::Purge(through, vote), || ())
    }
}
