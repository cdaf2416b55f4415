//! The disk's part of a driver that calls the log and the Raft core on one thread.

use quorate_clocks::Instant;
use quorate_raft_core::{Config, Event, Identity, Raft};

use crate::{ClaimError, Log, ReadError, WriteError};

/// # Drive a Raft core
///
/// These calls wait for the disk. The [crate docs](crate) show them in a loop.
impl Log {
    /// Returns the argument for [`Raft::identify`]. The first call on a directory gives it a
    /// [`disk_record`](Self::disk_record), and [claims](Self::claim) it for this member.
    ///
    /// # Errors
    ///
    /// Fails if the log belongs to another member, if the cluster has other initial members, or if
    /// the disk fails.
    pub fn claim_identity(&mut self, config: &Config) -> Result<Identity, ClaimError> {
        // Check first, so that the directory of another member stays unchanged.
        self.founders(config.id, &config.founders)?;
        let record = self.disk_record()?;
        self.claim(config.id, &config.founders)?;
        Ok(Identity::new(record))
    }

    /// Makes all waiting writes of the core durable with one [`sync`](Self::sync), and confirms
    /// them. Returns whether there were any. If so, poll the core again.
    ///
    /// # Errors
    ///
    /// Those of [`write`](Self::write) and [`sync`](Self::sync). Stop the member, because the core
    /// does not repeat a write.
    pub fn save_writes(&mut self, raft: &mut Raft, now: Instant) -> Result<bool, WriteError> {
        let mut last = None;
        while let Some(write) = raft.poll_write() {
            self.write(&write.what)?;
            last = Some(write.receipt);
        }
        if let Some(receipt) = last {
            self.sync()?;
            raft.handle_written(receipt, now);
        }
        Ok(last.is_some())
    }

    /// Answers [`Event::Load`], [`Event::SnapshotWanted`] and [`Event::Remember`]. Pass every event
    /// to it before you handle the event yourself.
    ///
    /// For [`Event::Rejected`] it saves the newest record of the disk, so the member can stop
    /// immediately. It ignores all other events.
    ///
    /// # Errors
    ///
    /// If the disk fails or is damaged. Stop the member.
    pub fn answer_event(
        &mut self,
        raft: &mut Raft,
        event: &Event,
        now: Instant,
    ) -> Result<(), AnswerError> {
        match event {
            Event::Load {
                from,
                to,
                max_bytes,
            } => {
                let entries = self.entries(*from, *to, *max_bytes)?;
                raft.provide_entries(*from, entries.into(), now);
            }
            Event::SnapshotWanted { to } => {
                raft.provide_snapshot(*to, self.latest_snapshot()?, now);
            }
            Event::Remember { record, number } => {
                self.remember(record)?;
                raft.remembered(*number, now);
            }
            Event::Rejected(_) => {
                if let Some(record) = raft.disk_record() {
                    self.remember(record)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Why [`Log::answer_event`] failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum AnswerError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Write(#[from] WriteError),
}
