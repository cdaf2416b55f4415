//! Writes a snapshot in small synced steps, because a sync of the log can wait for a whole step.
//!
//! The rule and its numbers are those of `Member`, in `raft-core/node/src/snapshots/pace.rs`.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const BYTES_PER_SECOND: f64 = 100e6;
/// Each byte of the log lets a snapshot write this many bytes beyond the limit.
const BYTES_PER_LOG_BYTE: usize = 8;
const LOG_BATCHES_PER_STEP: usize = 32;
const MIN_STEP_BYTES: usize = 256 << 10;
const MAX_STEP_BYTES: usize = 4 << 20;
const STEP_UNIT_BYTES: usize = 64 << 10;

/// Tells the writer of snapshots how busy the log is.
#[derive(Default)]
pub struct Pace {
    credit_bytes: AtomicUsize,
    log_batch_bytes: AtomicUsize,
}

impl Pace {
    pub fn note_log_sync(&self, bytes: usize) {
        self.log_batch_bytes.store(bytes, Ordering::Relaxed);
        self.credit_bytes
            .fetch_add(bytes * BYTES_PER_LOG_BYTE, Ordering::Relaxed);
    }

    fn step_bytes(&self, fastest_sync: Duration) -> usize {
        let for_disk = (2.0 * fastest_sync.as_secs_f64() * BYTES_PER_SECOND) as usize;
        let for_log = LOG_BATCHES_PER_STEP * self.log_batch_bytes.load(Ordering::Relaxed);
        for_disk
            .max(for_log)
            .clamp(MIN_STEP_BYTES, MAX_STEP_BYTES)
            .next_multiple_of(STEP_UNIT_BYTES)
    }

    fn time_for(&self, bytes: usize) -> Duration {
        let credit = self.credit_bytes.swap(0, Ordering::Relaxed);
        Duration::from_secs_f64(bytes.saturating_sub(credit) as f64 / BYTES_PER_SECOND)
    }
}

pub struct PacedWriter<'a> {
    file: &'a File,
    offset: u64,
    pace: &'a Pace,
    step: Vec<u8>,
    step_bytes: usize,
    step_began: Instant,
    fastest_sync: Duration,
}

impl<'a> PacedWriter<'a> {
    pub fn new(file: &'a File, offset: u64, pace: &'a Pace) -> Self {
        Self {
            file,
            offset,
            pace,
            step: Vec::new(),
            step_bytes: MIN_STEP_BYTES,
            step_began: Instant::now(),
            fastest_sync: Duration::MAX,
        }
    }

    /// Makes all bytes durable, and returns the offset after them.
    pub fn finish(mut self) -> io::Result<u64> {
        self.flush()?;
        Ok(self.offset)
    }
}

impl Write for PacedWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.step.len() == self.step_bytes {
            self.flush()?;
            let time = self.pace.time_for(self.step_bytes);
            std::thread::sleep(time.saturating_sub(self.step_began.elapsed()));
            self.step_bytes = self.pace.step_bytes(self.fastest_sync);
            self.step_began = Instant::now();
        }
        let count = bytes.len().min(self.step_bytes - self.step.len());
        self.step.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.write_all_at(&self.step, self.offset)?;
        let began = Instant::now();
        self.file.sync_data()?;
        self.fastest_sync = self.fastest_sync.min(began.elapsed());
        self.offset += self.step.len() as u64;
        self.step.clear();
        Ok(())
    }
}
