//! The log. Reads come from memory, where the entries share their values with the state.

use std::collections::{VecDeque, vec_deque};
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::PathBuf;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, RaftLogReader};
use tokio::sync::oneshot;

use super::disk::{self, Record};
use super::pace::Pace;
use super::{Entry, LogId, Types, Vote, value_bytes};

/// A message to a follower ends with the entry at which its values reach this size.
const MESSAGE_BYTES: usize = 1 << 20;

#[derive(Default)]
struct Content {
    vote: Option<Vote>,
    purged: Option<LogId>,
    /// Can begin with purged entries. Each append frees a few, because freeing all at once would
    /// block openraft's core.
    entries: VecDeque<Entry>,
}

impl Content {
    /// Returns how many of `entries` have a lower index.
    fn before(&self, index: u64) -> usize {
        let first = self.entries.front().map_or(0, |first| first.log_id.index);
        (index.saturating_sub(first) as usize).min(self.entries.len())
    }

    fn purged_count(&self) -> usize {
        self.purged.map_or(0, |last| self.before(last.index + 1))
    }

    fn range(&self, range: impl RangeBounds<u64>) -> vec_deque::Iter<'_, Entry> {
        let start = match range.start_bound() {
            Bound::Included(&index) => self.before(index),
            Bound::Excluded(&index) => self.before(index + 1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&index) => self.before(index + 1),
            Bound::Excluded(&index) => self.before(index),
            Bound::Unbounded => self.entries.len(),
        };
        let start = start.max(self.purged_count());
        self.entries.range(start..end.max(start))
    }

    fn change(&mut self, record: Record) {
        match record {
            Record::Entries(entries) => {
                let freed = self.purged_count().min(2 * entries.len());
                self.entries.drain(..freed);
                self.entries.extend(entries);
            }
            Record::Vote(vote) => self.vote = Some(vote),
            Record::TruncateAfter(last) => {
                self.entries
                    .truncate(last.map_or(0, |last| self.before(last.index + 1)));
            }
            Record::Purge(through, vote) => {
                self.purged = Some(through);
                self.vote = vote;
                // After a snapshot from the leader, the next entry may not follow the last one.
                if self.purged_count() == self.entries.len() {
                    self.entries.clear();
                }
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
    pub fn open(folder: PathBuf, pace: Arc<Pace>) -> anyhow::Result<Self> {
        let mut content = Content::default();
        let disk = disk::open(folder, pace, |record| content.change(record))?;
        let content = Arc::new(Mutex::new(content));
        Ok(Self {
            content,
            disk: Some(disk),
        })
    }

    /// Returns the index to purge through, so that at most `max_bytes` of values stay up to `last`.
    pub fn last_beyond(&self, last: u64, max_bytes: usize) -> Option<u64> {
        let log = self.content.lock().unwrap();
        let mut bytes = 0;
        let found = log.range(..=last).rfind(|entry| {
            bytes += value_bytes(entry);
            bytes > max_bytes
        });
        found.map(|entry| entry.log_id.index)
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
        Ok(log.range(range).cloned().collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let log = self.content.lock().unwrap();
        let mut bytes = 0;
        let last = log.range(start..end).position(|entry| {
            bytes += value_bytes(entry);
            bytes >= MESSAGE_BYTES
        });
        let count = last.map_or(usize::MAX, |last| last + 1);
        Ok(log.range(start..end).take(count).cloned().collect())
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

#[cfg(test)]
pub mod tests {
    use std::ops::Range;

    use openraft::EntryPayload;

    use super::*;
    use crate::Put;

    pub fn id(index: u64) -> LogId {
        openraft::testing::log_id::<Types>(1, 1, index)
    }

    pub fn entries(indexes: Range<u64>, value_bytes: usize) -> Record {
        let entry = |index| Entry {
            log_id: id(index),
            payload: EntryPayload::Normal(Put(index, vec![1; value_bytes].into())),
        };
        Record::Entries(indexes.map(entry).collect())
    }

    #[tokio::test]
    async fn readers_see_no_purged_entries() {
        let mut log = Log::default();
        for (record, expected) in [
            (entries(0..20, 1), 0..20),
            (Record::Purge(id(15), None), 16..20),
            (entries(20..21, 1), 16..21),
            (Record::TruncateAfter(Some(id(15))), 16..16),
            (entries(16..17, 1), 16..17),
            (Record::Purge(id(30), None), 31..31),
            (entries(31..33, 1), 31..33),
        ] {
            log.write(record, || ()).unwrap();
            let state = log.get_log_state().await.unwrap();
            assert_eq!(state.last_log_id, Some(id(expected.end - 1)));
            let found = log.try_get_log_entries(..).await.unwrap();
            assert!(found.iter().map(|entry| entry.log_id.index).eq(expected));
        }
    }

    #[tokio::test]
    async fn messages_and_kept_entries_are_limited_in_bytes() {
        let mut log = Log::default();
        log.write(entries(0..5, MESSAGE_BYTES / 2), || ()).unwrap();
        assert_eq!(log.limited_get_log_entries(1, 5).await.unwrap().len(), 2);
        assert_eq!(log.last_beyond(3, MESSAGE_BYTES), Some(1));
        assert_eq!(log.last_beyond(1, MESSAGE_BYTES), None);
    }
}
