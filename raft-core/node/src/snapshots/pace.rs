use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::Instant;

use super::Folder;
use crate::env::{Env, Stop, System};
use crate::work::lock;

/// Not round, so that it differs from the values that programs choose.
pub(crate) const DEFAULT_BYTES_PER_SECOND: u64 = 100_000_007;
/// With the default limit, each byte of the log lets a snapshot write this many further ones. The
/// values that commands replace during a snapshot stay in memory until its end.
const BYTES_PER_LOG_BYTE: u64 = 8;
/// A snapshot may write this many times the log's last batch between two syncs.
const BATCHES: u64 = 32;

/// Limits how fast a node writes snapshots, so that the log's syncs on the same disk stay short.
/// See [`NodeOptions::snapshot_bytes_per_second`](crate::NodeOptions::snapshot_bytes_per_second).
#[derive(Debug)]
pub struct Pace {
    limit: Arc<Limit>,
    stop: Arc<Stop>,
    /// Only for a copy for another member.
    reserve: Option<Box<Reserve>>,
}

/// Ends a copy before it takes the space that the log and the state need.
#[derive(Debug)]
struct Reserve {
    folder: AssertUnwindSafe<Folder>,
    written_bytes: AtomicU64,
    is_reached: AtomicBool,
}

impl Reserve {
    fn check(&self, bytes: u64) -> io::Result<()> {
        let before = self.written_bytes.fetch_add(bytes, Ordering::Relaxed);
        let written = before.saturating_add(bytes);
        let reserved = self.folder.reserve_beside(written);
        // An engine may report each row, and a measurement is a system call.
        let step = (self.folder.reserve_beside(0) / 32).max(1);
        if before.div_ceil(step) == written.div_ceil(step) {
            return Ok(());
        }
        let free = self.folder.files().free_bytes(self.folder.path());
        match free {
            Ok(free) if free < reserved => {
                self.is_reached.store(true, Ordering::Relaxed);
                let what = format!(
                    "the copy for another member has {written} bytes, and the {free} free ones are \
                     reserved for the log and the state"
                );
                Err(io::Error::new(io::ErrorKind::StorageFull, what))
            }
            _ => Ok(()),
        }
    }
}

/// The groups of a host share it.
#[derive(Debug)]
struct Limit {
    env: AssertUnwindSafe<Arc<dyn Env>>,
    rate: Rate,
    /// When everything that was written so far would be written at the limit.
    free_at: Mutex<Instant>,
    fastest_sync: Mutex<Option<Duration>>,
    /// What the log has earned since a snapshot last wrote.
    credit_bytes: AtomicU64,
    /// The size of the last batch that the log has synced.
    log_batch_bytes: AtomicU64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Rate {
    Unlimited,
    /// The program has set no limit. A busy log raises the default one.
    Adaptive,
    Fixed {
        bytes_per_second: u64,
    },
}

impl Rate {
    /// The public setting is a plain number, and another type would break programs. So its default
    /// value stands for "unset".
    const fn of(bytes_per_second: u64) -> Self {
        match bytes_per_second {
            0 => Self::Unlimited,
            DEFAULT_BYTES_PER_SECOND => Self::Adaptive,
            _ => Self::Fixed { bytes_per_second },
        }
    }

    const fn bytes_per_second(self) -> Option<u64> {
        match self {
            Self::Unlimited => None,
            Self::Adaptive => Some(DEFAULT_BYTES_PER_SECOND),
            Self::Fixed { bytes_per_second } => Some(bytes_per_second),
        }
    }
}

impl Pace {
    /// A limit for tests of your state machine. 0 is none.
    pub fn new(bytes_per_second: u64) -> Self {
        Self::new_in(System::without_runtime(), bytes_per_second)
    }

    #[doc(hidden)]
    pub fn new_in(env: Arc<dyn Env>, bytes_per_second: u64) -> Self {
        Self {
            limit: Arc::new(Limit {
                rate: Rate::of(bytes_per_second),
                free_at: Mutex::new(env.now()),
                env: AssertUnwindSafe(env),
                fastest_sync: Mutex::new(None),
                credit_bytes: AtomicU64::new(0),
                log_batch_bytes: AtomicU64::new(0),
            }),
            stop: Arc::default(),
            reserve: None,
        }
    }

    /// A pace that counts towards the same limit, and can be stopped by itself.
    pub(crate) fn share(&self) -> Self {
        Self {
            limit: Arc::clone(&self.limit),
            stop: Arc::default(),
            reserve: None,
        }
    }

    /// This pace for one copy in `folder`.
    pub(super) fn for_copy(&self, folder: &Folder) -> Self {
        Self {
            limit: Arc::clone(&self.limit),
            stop: Arc::clone(&self.stop),
            reserve: Some(Box::new(Reserve {
                folder: AssertUnwindSafe(folder.clone()),
                written_bytes: AtomicU64::new(0),
                is_reached: AtomicBool::new(false),
            })),
        }
    }

    /// An engine may wrap the error of [`wrote`](Self::wrote) in its own.
    pub(super) fn has_reached_reserve(&self) -> bool {
        (self.reserve.as_ref()).is_some_and(|it| it.is_reached.load(Ordering::Relaxed))
    }

    /// Waits after `bytes` were written. Fails if the node stops.
    ///
    /// In a copy for another member, it also fails before the disk is full: a copy must leave as
    /// much free space as it has written, but at least 8 MiB and at most 64 MiB.
    pub fn wrote(&self, bytes: u64) -> io::Result<()> {
        if let Some(reserve) = &self.reserve {
            reserve.check(bytes)?;
        }
        let credit = self.limit.credit_bytes.swap(0, Ordering::Relaxed);
        let until = self.count(bytes.saturating_sub(credit));
        self.limit.env.wait(until, &self.stop);
        if self.is_stopped() {
            // `Write::write_all` would try again after `ErrorKind::Interrupted`.
            return Err(io::Error::other("the node is stopping"));
        }
        Ok(())
    }

    /// The bytes to write between two syncs, from 64 KiB to 4 MiB.
    ///
    /// A sync of the log on the same disk may have to wait for all these bytes. So they are only
    /// what the rate limit allows in 2.5 ms. On a slow disk, that time is twice its fastest sync,
    /// or the disk could not reach the rate. Beside large batches of the log, larger steps delay
    /// callers no more in proportion, and save syncs.
    pub(super) fn sync_bytes(&self) -> usize {
        let fewest = self.limit.env.limits().sync_step_bytes;
        let most = 64 * fewest;
        let fastest = lock(&self.limit.fastest_sync).unwrap_or_default();
        let time = (2 * fastest).max(Duration::from_micros(2_500));
        let bytes = match self.limit.rate.bytes_per_second() {
            None => most,
            Some(limit) => (limit as f64 * time.as_secs_f64()) as u64,
        };
        let batch_bytes = self.limit.log_batch_bytes.load(Ordering::Relaxed);
        let bytes = bytes.max(batch_bytes.saturating_mul(BATCHES));
        // Whole pages, so that none is written twice.
        bytes.clamp(fewest, most).next_multiple_of(fewest) as usize
    }

    pub(crate) fn note_log_sync(&self, bytes: u64) {
        self.limit.log_batch_bytes.store(bytes, Ordering::Relaxed);
        if self.limit.rate == Rate::Adaptive {
            let credit = bytes.saturating_mul(BYTES_PER_LOG_BYTE);
            self.limit.credit_bytes.fetch_add(credit, Ordering::Relaxed);
        }
    }

    /// Runs a sync, and notes its time for [`sync_bytes`](Self::sync_bytes).
    pub(super) fn time_sync(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let begin = self.limit.env.now();
        sync()?;
        let took = self.limit.env.now().since(begin);
        let mut fastest = lock(&self.limit.fastest_sync);
        *fastest = Some(fastest.map_or(took, |fastest| fastest.min(took)));
        Ok(())
    }

    /// Counts bytes without waiting. Returns when they would be written at the limit.
    pub(crate) fn count(&self, bytes: u64) -> Instant {
        let nanos = u128::from(bytes) * 1_000_000_000;
        let limit = self.limit.rate.bytes_per_second();
        let nanos = limit.map_or(0, |limit| nanos / u128::from(limit));
        let took = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        let mut free_at = lock(&self.limit.free_at);
        let now = self.limit.env.now();
        // The time that the writing took counts towards the wait.
        let begin = now.saturating_sub(took);
        *free_at = (*free_at).max(begin).saturating_add(took);
        *free_at
    }

    /// Whether the counted bytes are more than a second ahead of the limit.
    pub(crate) fn is_ahead(&self) -> bool {
        self.count(0) > self.limit.env.now() + Duration::from_secs(1)
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stop.is_set()
    }

    /// Ends all writing, so that a shutdown does not wait for it.
    #[doc(hidden)]
    pub fn stop(&self) {
        self.stop.set();
    }
}

#[cfg(test)]
mod tests {
    use std::thread;
    use std::time::Instant;

    use super::*;

    #[test]
    fn writing_takes_at_least_its_time() {
        let begin = Instant::now();
        let pace = Pace::new(1_000_000);
        for _ in 0..5 {
            pace.wrote(4_000).unwrap();
        }
        assert!(begin.elapsed() >= Duration::from_millis(20));
        Pace::new(0).wrote(u64::MAX).unwrap();
    }

    #[test]
    fn a_lower_limit_syncs_smaller_pieces() {
        let limits = [1, 100_000_000, 400_000_000, u64::MAX, 0];
        let kib = limits.map(|limit| Pace::new(limit).sync_bytes() >> 10);
        assert_eq!(kib, [64, 256, 1_024, 4_096, 4_096]);
    }

    #[test]
    fn only_a_disk_whose_syncs_are_all_slow_gets_larger_pieces() {
        let pace = Pace::new(100_000_000);
        let slow = || {
            thread::sleep(Duration::from_millis(10));
            Ok(())
        };
        pace.time_sync(slow).unwrap();
        assert!(pace.sync_bytes() >= 2_000_000);
        while pace.sync_bytes() > 256 << 10 {
            pace.time_sync(|| Ok(())).unwrap();
        }
        pace.time_sync(slow).unwrap();
        assert_eq!(pace.sync_bytes(), 256 << 10);
    }

    #[test]
    fn large_batches_of_the_log_allow_larger_pieces() {
        let pace = Pace::new(100_000_000);
        let kib = [1_000, 64 << 10, u64::MAX, 0].map(|bytes| {
            pace.note_log_sync(bytes);
            pace.sync_bytes() >> 10
        });
        assert_eq!(kib, [256, 2_048, 4_096, 256]);
    }

    #[test]
    fn a_busy_log_raises_only_the_default_limit() {
        for (limit, is_raised) in [(DEFAULT_BYTES_PER_SECOND, true), (100_000_000, false)] {
            let pace = Pace::new(limit);
            pace.stop();
            pace.note_log_sync(1 << 40);
            pace.wrote(1 << 40).unwrap_err();
            assert_eq!(pace.is_ahead(), !is_raised);
        }
    }

    #[test]
    fn a_slow_write_is_not_delayed_further() {
        let pace = Pace::new(1_000_000);
        thread::sleep(Duration::from_millis(10));
        assert!(pace.count(10_000) <= pace.limit.env.now());
    }

    #[test]
    fn groups_share_the_limit_and_stop_by_themselves() {
        let begin = Instant::now();
        let pace = Pace::new(1_000_000);
        let [stopped, other] = [pace.share(), pace.share()];
        stopped.stop();
        assert!(stopped.wrote(20_000).is_err());
        other.wrote(1).unwrap();
        assert!(begin.elapsed() >= Duration::from_millis(20));
    }

    #[test]
    fn a_stop_ends_the_wait() {
        let pace = Arc::new(Pace::new(1));
        let slow = Arc::clone(&pace);
        let writing = thread::spawn(move || slow.wrote(u64::MAX));
        pace.stop();
        assert!(writing.join().unwrap().is_err());
        assert!(pace.wrote(0).is_err());
    }
}
