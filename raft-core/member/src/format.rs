//! How a cluster leaves format 1, in which 0.1.0 has written its data. It takes each step by an
//! [`Entry::Format`], after its members have answered. In format 2, its leader [switches](switch)
//! to bundles once all members are [`readers`] of them.

mod readers;
mod switch;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_raft_node::{ReadAt, ReadLevel};

pub(crate) use self::readers::{Readers, Rounds, reads_bundles, refuse_old_release};
use crate::Error;
use crate::audience::Audience;
use crate::codec::Encoding;
use crate::control::ControlState;
use crate::entry::Entry;
use crate::error::list;
use crate::local::Local;
use crate::replica::Replica;
use crate::serve::Ask;
use crate::writer::{Missed, Retries};

/// How often a member that writes looks for the switch to bundles in its state.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The rules of a cluster. It only moves down this list.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Format {
    /// No entry has reached the state, so the first leader can still replace it.
    Unset,
    /// Format 1, in which 0.1.0 has bootstrapped its clusters.
    Released,
    /// Format 2: commands have stamps, migrations run, and the session that was used last stays.
    Timed,
    /// Format 2 with [`Encoding::Second`].
    Exact,
}

/// What a state says about the entries that it reads.
#[derive(Clone, Copy)]
pub(crate) struct Rules {
    format: Format,
    has_bundles: bool,
}

impl Rules {
    pub(crate) fn of(control: &ControlState) -> Self {
        Self {
            format: control.format(),
            has_bundles: control.has_bundles(),
        }
    }
}

/// The newest [`Rules`] that a member has read from its state.
#[derive(Default)]
pub(crate) struct Seen {
    format: AtomicU8,
    has_bundles: AtomicBool,
    /// The next look for bundles, in ns of the monotonic clock.
    look_at: AtomicU64,
}

impl Local {
    /// Whether this member has seen the format in its state. See [`learn`](Self::learn).
    pub(crate) fn knows(&self, format: Format) -> bool {
        self.format.format.load(Ordering::Relaxed) >= format as u8
    }

    /// Whether this member has seen the switch in its state. Each entry that it proposes then
    /// follows the switch in the log.
    pub(crate) fn knows_bundles(&self) -> bool {
        self.format.has_bundles.load(Ordering::Relaxed)
    }

    /// Keeps [`knows_bundles`](Self::knows_bundles) current while this member writes. So an idle
    /// member has no work for it.
    pub(crate) async fn look_for_bundles(&self, deadline: Instant) {
        if self.knows_bundles() || !self.knows(Format::Timed) {
            return;
        }
        let now = self.link.env.now();
        let next = now.saturating_add(LOOK_EVERY);
        let claim = |due| (due <= now.as_nanos()).then_some(next.as_nanos());
        let look_at = &self.format.look_at;
        if (look_at.try_update(Ordering::Relaxed, Ordering::Relaxed, claim)).is_ok() {
            // Single entries work too, so a busy state must not use up the time of the write.
            let patience = LOOK_EVERY.min(deadline.since(now) / 8);
            let _ = Box::pin(self.learn(ReadLevel::Local, patience)).await;
        }
    }

    pub(crate) async fn learn(&self, level: ReadLevel, patience: Duration) -> Result<(), Missed> {
        let view = Arc::new(|replica: &Replica, _| Rules::of(&replica.control));
        let rules = self
            .attempt_read(Audience::Maintenance, level, view, patience)
            .await;
        self.note_rules(rules.map_err(Missed::without_effect)?);
        Ok(())
    }

    pub(crate) fn note_rules(&self, rules: Rules) {
        let seen = &self.format;
        seen.format.fetch_max(rules.format as u8, Ordering::Relaxed);
        (seen.has_bundles).fetch_or(rules.has_bundles, Ordering::Relaxed);
    }

    /// The entry for a step, if the members answer. A new cluster has a `first` state, and does
    /// not wait for silent initial members.
    pub(crate) async fn format_entry(
        &self,
        encoding: Encoding,
        first: Option<Bytes>,
    ) -> Result<Entry, Missed> {
        let (survey, members) = self.survey(|_, _| false).await;
        let mut silent = members.members().to_vec();
        silent.retain(|id| !survey.clocks.contains_key(id));
        if !(silent.is_empty() || first.is_some() && survey.has_quorum(&members)) {
            let why = format!(
                "no answer came from {}. Start or remove them",
                list(&silent)
            );
            return Err(Missed::NotDone(why));
        }
        Ok(Entry::Format {
            encoding,
            stamp: survey.median(&members).unwrap_or(0),
            first: first.unwrap_or_default(),
        })
    }

    pub(crate) async fn upgrade_encoding(&self, timeout: Duration) -> Result<(), Error> {
        let deadline = self.link.env.now().saturating_add(timeout);
        let mut retries = Retries::within(&self.link, timeout);
        let learn = |patience| self.learn(ReadLevel::Anywhere, patience);
        retries.repeat(learn).await?;
        let entry = retries.repeat(|_| self.format_entry(Encoding::Second, None));
        let entry = &entry.await?;
        let switched = retries.repeat(|patience| async move {
            if !self.knows(Format::Exact) {
                self.propose(entry, patience).await?;
            }
            // A restart from an older snapshot would still change values.
            self.ask_all(Ask::Snapshot, deadline.since(self.link.env.now()))
                .await
        });
        match switched.await {
            Ok(_) => Ok(()),
            Err(Error::NotDone(why)) => Err(Error::Unknown(why)),
            Err(error) => Err(Error::Unknown(error.to_string())),
        }
    }

    /// Saves the current state, and returns its index.
    pub(crate) async fn snapshot(&self, patience: Duration) -> Result<u64, Missed> {
        let view =
            Arc::new(|replica: &Replica, at: ReadAt| (Rules::of(&replica.control), at.applied));
        let (rules, applied) = self
            .attempt_read(Audience::Maintenance, ReadLevel::Anywhere, view, patience)
            .await?;
        self.note_rules(rules);
        let failed = self.roster.status().counters.snapshots_failed;
        let began = self.link.env.now();
        while self.link.env.now().since(began) < patience {
            let status = self.roster.status();
            if status.snapshot >= applied {
                return Ok(status.snapshot.0);
            }
            if status.stopped || status.counters.snapshots_failed > failed {
                return Err(Missed::NotDone(
                    "its snapshot has failed. See its log".to_owned(),
                ));
            }
            self.node.request_snapshot();
            self.link.env.sleep(Duration::from_millis(200)).await;
        }
        Err(Missed::NotDone("its snapshot is not saved yet".to_owned()))
    }
}
