//! The disk's part of a driver that calls the log and the Raft core on one thread.

use quorate_clocks::Instant;
use quorate_raft_core::{Config, Event, Identity, Position, Raft, Recovered, Save};

use crate::{ClaimError, Log, ReadError, WriteError};

/// # Drive a Raft core
///
/// These calls wait for the disk. The [crate docs](crate) show them in a loop.
impl Log {
    /// Returns the identity for [`Raft::start`]. The first call on a directory gives it a
    /// [`disk_record`](Self::disk_record), and [claims](Self::claim) it for this member.
    ///
    /// # Errors
    ///
    /// Fails if the log belongs to another member, if the cluster has other initial members, if no
    /// member can start with these settings, or if the disk fails.
    pub fn claim_identity(&mut self, config: &Config) -> Result<Identity, ClaimError> {
        // Check first, so that the directory of another member stays unchanged.
        self.founders(config.id, &config.founders)?;
        // The owner cannot be changed, so a mistake in the settings must not claim the directory.
        if self.last() == Position::ZERO {
            Raft::check_start(config, &Recovered::default())?;
        }
        let record = self.disk_record()?;
        self.claim(config.id, &config.founders)?;
        Ok(Identity::new(record))
    }

    /// Makes all waiting writes of the core durable, and confirms them. Consecutive changes of the
    /// log share one [`sync`](Self::sync). After a snapshot from [`Raft::save_snapshot`], it
    /// [purges](Self::purge) the log. Returns whether there were any writes. If so, poll the core
    /// again.
    ///
    /// # Errors
    ///
    /// Those of [`write`](Self::write) and [`sync`](Self::sync). Stop the member, because the core
    /// does not repeat a write.
    pub fn save_writes(&mut self, raft: &mut Raft, now: Instant) -> Result<bool, WriteError> {
        let mut last = None;
        while let Some(write) = raft.poll_write() {
            match write.what {
                Save::Log(persist) => self.write(&persist)?,
                Save::Record(record) => {
                    // The record has a file of its own, and must not overtake the log.
                    self.sync()?;
                    self.remember(&record)?;
                }
                Save::Snapshot(snapshot) => {
                    self.save_snapshot(&snapshot)?;
                    self.purge(snapshot.position.index)?;
                }
            }
            last = Some(write.receipt);
        }
        if let Some(receipt) = last {
            self.sync()?;
            raft.handle_written(receipt, now);
        }
        Ok(last.is_some())
    }

    /// Answers [`Event::Load`] and [`Event::SnapshotWanted`], and ignores all other events. Pass
    /// every event to it before you handle the event yourself.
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
