//! The newest changes of a member, for clients that follow them. A client only remembers an index,
//! so any member can continue its stream.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_raft_node::Index;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::answer::Outcome;

/// A member keeps this many bytes, or one larger change.
const MAX_BYTES: usize = 4 << 20;
/// The overhead of a change in bytes.
const CHANGE_BYTES: usize = 64;
/// Old changes go when this many bytes of them have gathered, or before a client could see them.
const SLACK_BYTES: usize = 16 << 10;

#[derive(Default)]
pub(crate) struct History {
    /// A host has many groups, so each keeps nothing until a client asks.
    pub(crate) is_on: bool,
    /// All changes after this entry are kept. `None` until the next change or question.
    since: Option<Index>,
    changes: VecDeque<KeptChange>,
    /// The commands and the outcomes.
    bytes: VecDeque<u8>,
    /// Dropping one wakes its caller.
    waiting: Vec<oneshot::Sender<()>>,
}

/// A change whose command and outcome are in `History::bytes`.
struct KeptChange {
    index: Index,
    command_bytes: usize,
    outcome_bytes: usize,
}

/// All commands that have run after a given entry, up to `last`.
#[derive(Deserialize, Serialize)]
pub(crate) struct Page {
    /// The index, the command and its outcome. A struct would add its field names to the message.
    pub(crate) changes: VecDeque<(Index, Bytes, Outcome)>,
    pub(crate) last: Index,
}

impl History {
    #[inline]
    pub(crate) fn push(&mut self, index: Index, command: &[u8], outcome: &Outcome) {
        if !self.is_on {
            return;
        }
        self.since.get_or_insert(Index(index.0 - 1));
        debug_assert!(self.changes.back().is_none_or(|last| last.index < index));
        let room = MAX_BYTES.saturating_sub(command.len() + outcome.0.len());
        if self.size() > room + SLACK_BYTES {
            self.trim(room, 0);
        }
        self.changes.push_back(KeptChange {
            index,
            command_bytes: command.len(),
            outcome_bytes: outcome.0.len(),
        });
        self.bytes.extend(command);
        self.bytes.extend(&outcome.0[..]);
        self.waiting.clear();
    }

    fn size(&self) -> usize {
        self.bytes.len() + CHANGE_BYTES * self.changes.len()
    }

    /// Removes the oldest changes until the rest fits into `max_bytes`, but keeps `min_changes`.
    fn trim(&mut self, max_bytes: usize, min_changes: usize) {
        let mut gone_bytes = 0;
        while self.size() - gone_bytes > max_bytes
            && self.changes.len() > min_changes
            && let Some(oldest) = self.changes.pop_front()
        {
            gone_bytes += oldest.command_bytes + oldest.outcome_bytes;
            self.since = Some(oldest.index);
        }
        self.bytes.drain(..gone_bytes);
        debug_assert!(!self.changes.is_empty() || self.bytes.is_empty());
    }

    /// Ends all streams: the state has changed without a command.
    pub(crate) fn cut(&mut self) {
        *self = Self {
            is_on: self.is_on,
            ..Self::default()
        };
    }

    pub(crate) fn page(&mut self, after: Index, last: Index) -> Result<Page, String> {
        self.is_on = true;
        self.trim(MAX_BYTES + CHANGE_BYTES, 1);
        let since = *self.since.get_or_insert(last);
        if after < since || after > last {
            return Err(format!(
                "the changes after entry {after} are not kept, only those from {since} to {last}. \
                 Begin again with `Client::changes`"
            ));
        }
        let first = self.changes.partition_point(|kept| kept.index <= after);
        let changes = self.changes.range(first..);
        let length: usize = changes
            .clone()
            .map(|kept| kept.command_bytes + kept.outcome_bytes)
            .sum();
        let mut bytes = Bytes::from_iter(self.bytes.range(self.bytes.len() - length..).copied());
        let changes = changes
            .map(|kept| {
                let command = bytes.split_to(kept.command_bytes);
                let outcome = Outcome(bytes.split_to(kept.outcome_bytes));
                (kept.index, command, outcome)
            })
            .collect();
        Ok(Page { changes, last })
    }

    /// Ends at the next change.
    pub(crate) fn wait(&mut self) -> oneshot::Receiver<()> {
        let (waiting, changed) = oneshot::channel();
        self.waiting.retain(|waiting| !waiting.is_closed());
        self.waiting.push(waiting);
        changed
    }
}
