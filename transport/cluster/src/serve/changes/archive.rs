//! Moves the values of older changes from memory to files, and reads them for watchers that are
//! behind.
//!
//! The files are never synced, and the next start removes them. While they cannot be written, the
//! values stay in memory. When the log needs their room, their changes are forgotten.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_raft_log::files::{FileSystem, Mode};
use quorate_raft_node::env::{Env, Run, Schedule};
use tokio::sync::oneshot;

use super::{Block, Changes, Next, Piece, Quiet, size};
use crate::serve::LOG_DIRECTORY;
use crate::sync::{Lock, lock};

/// In the data directory.
const DIRECTORY: &str = "watch-history";
const EXTENSION: &str = "values";
/// A change stays in memory for at least this long, so watchers that keep up read no file.
const ROUND: Duration = Duration::from_millis(100);
/// Nothing is written while new changes would replace all others within this many rounds. The files
/// would only slow down the node.
const BURST_ROUNDS: usize = 32;
/// A burst has ended after this time. A short pause of the writes would otherwise move all changes
/// to files, just before they are forgotten.
const BURST_PAUSE: Duration = Duration::from_secs(2);
/// The time until the next attempt after a failed write.
const RETRY: Duration = Duration::from_secs(10);

/// Why a watcher gets no changes.
#[derive(Debug, Eq, PartialEq)]
pub(in crate::serve) enum NoPiece {
    /// Some changes were forgotten, or their file cannot be read.
    Gone,
    /// The disk did not answer in time.
    Late,
}

/// The changes of a node, with their files.
pub(crate) struct Archive {
    changes: Arc<Lock<Changes>>,
    env: Arc<dyn Env>,
    directory: PathBuf,
    /// The files leave this much room for the log.
    reserved_bytes: u64,
    /// Does all work on files.
    thread: io::Result<Arc<dyn Schedule>>,
}

impl Archive {
    pub(in crate::serve) fn new(
        changes: Arc<Lock<Changes>>,
        env: Arc<dyn Env>,
        data: &Path,
    ) -> Self {
        Self {
            changes,
            directory: data.join(DIRECTORY),
            reserved_bytes: env.limits().reserved_bytes,
            thread: env.pool("quorate-history".into(), 1),
            env,
        }
    }

    /// See [`Quiet::begin`].
    pub(in crate::serve) fn quiet(&self, position: u64, prefix: &Arc<str>) -> Option<Quiet> {
        Quiet::begin(&self.changes, position, prefix)
    }

    /// The next changes after `position`, of keys that start with `prefix`. Waits at most
    /// `max_wait` for the disk.
    pub(in crate::serve) async fn after(
        &self,
        position: u64,
        prefix: &str,
        max_wait: Duration,
    ) -> Result<Piece, NoPiece> {
        let next = || {
            lock(&self.changes)
                .after(position, prefix)
                .ok_or(NoPiece::Gone)
        };
        let block = match next()? {
            Next::InMemory(piece) => return Ok(piece),
            Next::InBlock(block) => block,
        };
        let mut piece = Piece {
            position: block.last(),
            ..Piece::default()
        };
        let places = block.find(position, prefix);
        if places.is_empty() {
            return Ok(piece);
        }
        if let Some(changes) = block.in_memory(&places) {
            return Ok(Piece { changes, ..piece });
        }
        let path = self.path(block.last());
        let read = self.run(move |files| block.read(&places, &*files.open(&path, Mode::Read)?));
        let read = self.env.timeout(max_wait, read).await;
        match read.map_err(|_| NoPiece::Late)? {
            Ok(changes) => piece.changes = changes,
            Err(error) => {
                // The file of forgotten changes may be removed at any time.
                next()?;
                let file = self.path(piece.position);
                tracing::warn!(
                    %error,
                    file = %file.display(),
                    "cannot read older changes, so a watcher must list the keys again. Check the \
                     disk"
                );
                return Err(NoPiece::Gone);
            }
        }
        Ok(piece)
    }

    /// Waits until the thread has finished its earlier work.
    pub(in crate::serve) async fn wait_for_files(&self) {
        // Without a thread, there is no work.
        let _ = self.run(|_| Ok(())).await;
    }

    /// Writes and removes files. Runs forever.
    pub(in crate::serve) async fn maintain(&self) {
        let news = lock(&self.changes).news.clone();
        let mut written = VecDeque::new();
        let mut write_at = self.env.now();
        loop {
            let revision = lock(&self.changes).last;
            let before = lock(&self.changes).total_bytes;
            self.env.sleep(ROUND).await;
            if !written.is_empty() {
                self.make_room().await;
            }
            self.remove_forgotten(&mut written).await;
            if self.is_burst(before) {
                write_at = write_at.max(self.env.now() + BURST_PAUSE);
            }
            if self.env.now() < write_at {
                continue;
            }
            if let Err(error) = self.write_up_to(revision, &mut written).await {
                let directory = self.directory.display();
                tracing::warn!(
                    %error,
                    %directory,
                    "cannot write older changes for watchers, so they stay in memory. Check the \
                     disk"
                );
                write_at = self.env.now() + RETRY;
            } else {
                news.notified().await;
            }
        }
    }

    /// Forgets all changes that are in files, if the disk has less room than is reserved.
    async fn make_room(&self) {
        let directory = self.directory.clone();
        let free = self.run(move |files| files.free_bytes(&directory)).await;
        if let Some(free) = free.ok().filter(|free| *free < self.reserved_bytes) {
            tracing::warn!(
                free,
                "the disk is nearly full, so this node drops older changes for watchers. Enlarge \
                 the disk"
            );
            let mut changes = lock(&self.changes);
            while !changes.blocks.is_empty() {
                changes.forget_oldest();
            }
        }
    }

    /// `before` is [`Changes::total_bytes`] one round ago.
    fn is_burst(&self, before: u64) -> bool {
        let changes = lock(&self.changes);
        changes.total_bytes - before > (changes.limits.kept_bytes / BURST_ROUNDS) as u64
    }

    /// Adds the last revision of each new file to `written`.
    async fn write_up_to(&self, revision: u64, written: &mut VecDeque<u64>) -> io::Result<()> {
        loop {
            let Some(changes) = lock(&self.changes).full_block(revision) else {
                return Ok(());
            };
            let values = changes.iter().filter_map(|change| change.value.as_ref());
            let bytes: usize = values.map(|value| value.len()).sum();
            if bytes < changes.len() * lock(&self.changes).limits.small_bytes {
                let block = Block::new(&changes);
                lock(&self.changes).replace(block);
                continue;
            }
            let last = changes[changes.len() - 1].revision;
            let directory = self.directory.clone();
            let path = self.path(last);
            let reserved = self.reserved_bytes;
            let block = self.run(move |files| {
                if files.kind(&directory)?.is_none() {
                    files.create_directory(&directory)?;
                }
                // A node stops if its log cannot grow, but it can do without these files.
                let free = files.free_bytes(&directory)?;
                if free < reserved.saturating_add(changes.iter().map(size).sum::<usize>() as u64) {
                    let why =
                        format!("{free} bytes are free, and {reserved} are reserved for the log");
                    return Err(io::Error::new(io::ErrorKind::StorageFull, why));
                }
                let block = Block::write(&changes, &*files.open(&path, Mode::Create)?);
                // The log may need the room.
                block.inspect_err(|_| drop(files.remove(&path)))
            });
            let block = block.await?;
            written.push_back(last);
            lock(&self.changes).replace(block);
        }
    }

    async fn remove_forgotten(&self, written: &mut VecDeque<u64>) {
        let first_needed = lock(&self.changes).blocks.front().map(|block| block.last());
        let count = written.partition_point(|last| first_needed.is_none_or(|first| *last < first));
        for last in written.drain(..count) {
            let path = self.path(last);
            // If this fails, the next start removes the file.
            let _ = self.run(move |files| files.remove(&path)).await;
        }
    }

    /// The file of the block that ends with this revision.
    fn path(&self, last: u64) -> PathBuf {
        self.directory.join(format!("{last}.{EXTENSION}"))
    }

    /// Runs `work` on the thread. Skips it if the caller has stopped waiting before its turn.
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn FileSystem) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let thread = self.thread.as_ref();
        let thread =
            thread.map_err(|error| io::Error::other(format!("cannot start a thread: {error}")))?;
        let (answer, answered) = oneshot::channel();
        let files = self.env.files().clone();
        let job = move || {
            if !answer.is_closed() {
                let _ = answer.send(work(&*files));
            }
        };
        thread.schedule(Arc::new(Job(Lock::new(Some(job)))));
        answered.await.map_err(io::Error::other)?
    }
}

/// Removes the files of an earlier start. Fails if a node runs on the data directory.
pub(in crate::serve) fn remove_history(files: &dyn FileSystem, data: &Path) -> io::Result<()> {
    let directory = data.join(DIRECTORY);
    let names = files.list(&directory)?;
    let _lock = files.lock(&data.join(LOG_DIRECTORY).join("lock"))?;
    let paths = names.into_iter().map(|name| directory.join(name));
    for path in paths.filter(|path| path.extension().is_some_and(|it| it == EXTENSION)) {
        // A file that remains is never read.
        let _ = files.remove(&path);
    }
    Ok(())
}

/// A worker that calls one function.
struct Job<F>(Lock<Option<F>>);

impl<F: FnOnce() + Send> Run for Job<F> {
    fn work(&self) {
        if let Some(job) = lock(&self.0).take() {
            job();
        }
    }

    fn finish(&self) -> bool {
        false
    }

    fn abandon(&self) {
        lock(&self.0).take();
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "damages real files")]
mod tests {
    use std::fs;

    use futures_util::FutureExt;
    use quorate_clocks::SplitMix64;
    use quorate_raft_node::env::System;
    use quorate_test_kit::eventually;
    use tempfile::{TempDir, tempdir};

    use super::super::tests::{SMALL, change};
    use super::*;
    use crate::api::KeyChange;

    fn archive() -> (Archive, TempDir) {
        let data = tempdir().unwrap();
        let changes = Arc::new(Lock::new(Changes::new(SMALL)));
        (
            Archive::new(changes, System::current().unwrap(), data.path()),
            data,
        )
    }

    fn push(archive: &Archive, revisions: impl IntoIterator<Item = u64>) {
        for revision in revisions {
            lock(&archive.changes).push(change(revision, "a", 2));
        }
    }

    async fn watch(archive: &Archive, mut position: u64, prefix: &str) -> Option<Vec<KeyChange>> {
        let mut seen = Vec::new();
        loop {
            let piece = match archive
                .after(position, prefix, Duration::from_secs(60))
                .await
            {
                Err(NoPiece::Gone) => return None,
                piece => piece.unwrap(),
            };
            seen.extend(piece.changes);
            if piece.is_last {
                return Some(seen);
            }
            position = piece.position;
        }
    }

    #[tokio::test]
    async fn watchers_see_the_same_as_without_files() {
        let (filed, _data) = archive();
        let (plain, _) = archive();
        let mut random = SplitMix64::new(1);
        let mut written = VecDeque::new();
        for revision in (2..600).step_by(2) {
            let key = ["a", "ab", "é"][random.below(3) as usize];
            let mut change = change(revision, key, [0, 1, 2, 9, 9, 60][random.below(6) as usize]);
            change.value.take_if(|_| random.below(5) == 0);
            let is_restored = random.below(40) == 0;
            for archive in [&filed, &plain] {
                if is_restored {
                    lock(&archive.changes).clear();
                }
                lock(&archive.changes).push(change.clone());
            }
            if random.below(3) == 0 {
                filed.write_up_to(revision, &mut written).await.unwrap();
                assert!(lock(&filed.changes).newest.len() < SMALL.piece);
                filed.remove_forgotten(&mut written).await;
                let files = fs::read_dir(&filed.directory).map_or(0, Iterator::count);
                let blocks = &lock(&filed.changes).blocks;
                let in_files = blocks.iter().filter(|block| block.in_memory(&[]).is_none());
                assert_eq!(files, in_files.count());
            }
            let position = revision.saturating_sub(random.below(20));
            for prefix in ["", "a"] {
                let expected = watch(&plain, position, prefix).await;
                assert_eq!(watch(&filed, position, prefix).await, expected);
            }
        }
    }

    #[tokio::test]
    async fn changes_may_be_forgotten_while_their_file_is_written() {
        for newest in 8..=12 {
            let (archive, _data) = archive();
            push(&archive, 1..=3);
            let changes = lock(&archive.changes).full_block(3).unwrap();
            fs::create_dir(&archive.directory).unwrap();
            let file = archive.env.files().open(&archive.path(3), Mode::Create);
            let block = Block::write(&changes, &*file.unwrap()).unwrap();
            push(&archive, 4..=newest);
            lock(&archive.changes).replace(block);
            push(&archive, [newest + 1]);
            assert_eq!(watch(&archive, newest - 8, "").await, None);
            assert_eq!(watch(&archive, newest - 7, "").await.unwrap().len(), 8);
        }
    }

    #[tokio::test]
    async fn a_damaged_file_is_a_gap_for_the_watchers_of_its_keys() {
        let (archive, _data) = archive();
        push(&archive, 1..=4);
        archive.write_up_to(4, &mut VecDeque::new()).await.unwrap();
        fs::write(archive.path(3), [7; 9]).unwrap();
        assert_eq!(watch(&archive, 0, "").await, None);
        assert_eq!(watch(&archive, 0, "b").await, Some(vec![]));
        assert_eq!(watch(&archive, 3, "").await, Some(vec![change(4, "a", 2)]));
        fs::write(archive.path(3), [1]).unwrap();
        assert_eq!(watch(&archive, 0, "").await, None);
        fs::remove_file(archive.path(3)).unwrap();
        assert_eq!(watch(&archive, 0, "").await, None);
    }

    #[tokio::test]
    async fn a_disk_that_hangs_is_no_gap_and_cancelled_work_is_skipped() {
        let (archive, _data) = archive();
        push(&archive, 1..=4);
        archive.write_up_to(4, &mut VecDeque::new()).await.unwrap();
        let (resume, resumed) = std::sync::mpsc::channel::<()>();
        let mut hanging = Box::pin(archive.run(move |_| Ok(resumed.recv())));
        assert!((&mut hanging).now_or_never().is_none());
        let path = archive.path(3);
        let cancelled = archive.run(move |files| files.remove(&path)).now_or_never();
        assert!(cancelled.is_none());
        assert_eq!(
            archive.after(0, "", Duration::ZERO).await,
            Err(NoPiece::Late)
        );
        assert!(archive.wait_for_files().now_or_never().is_none());
        drop(resume);
        assert_eq!(watch(&archive, 0, "").await.unwrap().len(), 4);
    }

    #[tokio::test]
    async fn small_values_need_no_file() {
        let (archive, _data) = archive();
        let changes = [1, 2, 3].map(|revision| change(revision, "a", 1));
        for change in &changes {
            lock(&archive.changes).push(change.clone());
        }
        archive.write_up_to(3, &mut VecDeque::new()).await.unwrap();
        assert!(lock(&archive.changes).newest.is_empty() && !archive.directory.exists());
        assert_eq!(watch(&archive, 0, "").await.unwrap(), changes);
    }

    #[tokio::test]
    async fn a_burst_moves_to_files_only_after_its_end() {
        let (archive, _data) = archive();
        let burst = async {
            let begin = archive.env.now();
            push(&archive, 1..=4);
            eventually("a file", async || archive.path(3).exists().then_some(())).await;
            assert!(archive.env.now() >= begin + BURST_PAUSE);
        };
        tokio::select! {
            biased;
            () = archive.maintain() => unreachable!(),
            () = burst => {}
        }
    }

    #[tokio::test]
    async fn files_leave_room_for_the_log() {
        let (mut archive, _data) = archive();
        archive.reserved_bytes = u64::MAX;
        push(&archive, 1..=4);
        let written = archive.write_up_to(4, &mut VecDeque::new()).await;
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert!(!archive.path(3).exists());
        assert_eq!(watch(&archive, 0, "").await.unwrap().len(), 4);
    }

    #[tokio::test]
    async fn files_are_given_up_when_the_log_needs_their_room() {
        let (mut archive, _data) = archive();
        let mut written = VecDeque::new();
        push(&archive, 1..=4);
        archive.write_up_to(4, &mut written).await.unwrap();
        for (reserved, is_kept) in [(0, true), (u64::MAX, false)] {
            archive.reserved_bytes = reserved;
            archive.make_room().await;
            archive.remove_forgotten(&mut written).await;
            assert_eq!(archive.path(3).exists(), is_kept);
            assert_eq!(watch(&archive, 0, "").await.is_some(), is_kept);
            assert_eq!(watch(&archive, 3, "").await, Some(vec![change(4, "a", 2)]));
        }
    }

    #[tokio::test]
    async fn values_stay_in_memory_if_no_file_can_be_written() {
        let (archive, _data) = archive();
        fs::write(&archive.directory, "").unwrap();
        push(&archive, 1..=4);
        archive
            .write_up_to(4, &mut VecDeque::new())
            .await
            .unwrap_err();
        assert_eq!(watch(&archive, 0, "").await.unwrap().len(), 4);
    }
}
