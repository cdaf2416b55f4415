//! How a cluster leaves format 1, in which 0.1.0 has written its data. It takes each step by an
//! [`Entry::Format`], after its members have answered.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::{ReadAt, ReadLevel};

use crate::Error;
use crate::any_node::on_node;
use crate::audience::Audience;
use crate::codec::Encoding;
use crate::entry::Entry;
use crate::error::list;
use crate::local::Local;
use crate::replica::Replica;
use crate::serve::Ask;
use crate::writer::{Missed, Retries};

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

impl Local {
    /// Whether this member has seen the format in its state. See [`learn`](Self::learn).
    pub(crate) fn knows(&self, format: Format) -> bool {
        self.format.load(Ordering::Relaxed) >= format as u8
    }

    pub(crate) async fn learn(&self, level: ReadLevel, patience: Duration) -> Result<(), Missed> {
        let view = Arc::new(|replica: &Replica, _| replica.control.format());
        let format = self
            .attempt_read(Audience::Maintenance, level, view, patience)
            .await;
        self.note_format(format.map_err(Missed::without_effect)?);
        Ok(())
    }

    pub(crate) fn note_format(&self, format: Format) {
        self.format.fetch_max(format as u8, Ordering::Relaxed);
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
        let view = Arc::new(|replica: &Replica, at: ReadAt| (replica.control.format(), at.applied));
        let (format, applied) = self
            .attempt_read(Audience::Maintenance, ReadLevel::Anywhere, view, patience)
            .await?;
        self.note_format(format);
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
            on_node!(&self.node, |node| node.request_snapshot());
            self.link.env.sleep(Duration::from_millis(200)).await;
        }
        Err(Missed::NotDone("its snapshot is not saved yet".to_owned()))
    }
}
