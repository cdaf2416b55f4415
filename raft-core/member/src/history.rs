//! The newest changes of a member, for clients that follow them. A client only remembers an index,
//! so any member can continue its stream. All indexes count [commands](crate::Context::index).

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_raft_node::Index;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::answer::Outcome;

pub(crate) const DEFAULT_HISTORY_BYTES: usize = 4 << 20;
/// A page has at most this many bytes, or one larger change.
const PAGE_BYTES: usize = 4 << 20;
/// The overhead of a change in bytes.
const CHANGE_BYTES: usize = 64;
/// Old changes go when this many bytes of them have gathered, or before a client could see them.
const SLACK_BYTES: usize = 16 << 10;

#[derive(Default)]
pub(crate) struct History {
    /// It keeps this many bytes, or one larger change. `None` keeps nothing: a host has many
    /// groups, so each waits until a client asks.
    pub(crate) max_bytes: Option<usize>,
    /// All changes after this index are kept. `None` until the next batch or question.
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

impl KeptChange {
    const fn bytes(&self) -> usize {
        self.command_bytes + self.outcome_bytes
    }
}

/// All commands that have run after a given index, up to `last`.
#[derive(Deserialize, Serialize)]
pub(crate) struct Page {
    /// The index, the command and its outcome. A struct would add its field names to the message.
    pub(crate) changes: VecDeque<(Index, Bytes, Outcome)>,
    pub(crate) last: Index,
}

impl History {
    /// Notes that the state has reached `index`. A stream that has begun at another member can then
    /// go on from there, also if the next change comes many entries later.
    #[inline]
    pub(crate) fn begin_after(&mut self, index: Index) {
        self.since.get_or_insert(index);
    }

    #[inline]
    pub(crate) fn push(&mut self, index: Index, command: &[u8], outcome: &Outcome) {
        let Some(max_bytes) = self.max_bytes else {
            self.since = Some(index);
            return;
        };
        self.begin_after(index.prev());
        debug_assert!(self.changes.back().is_none_or(|last| last.index < index));
        let room = max_bytes.saturating_sub(command.len() + outcome.0.len());
        if self.size() > room.saturating_add(SLACK_BYTES) {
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
            gone_bytes += oldest.bytes();
            self.since = Some(oldest.index);
        }
        self.bytes.drain(..gone_bytes);
        debug_assert!(!self.changes.is_empty() || self.bytes.is_empty());
    }

    /// Ends all streams: the state has changed without a command.
    pub(crate) fn cut(&mut self) {
        *self = Self {
            max_bytes: self.max_bytes,
            ..Self::default()
        };
    }

    pub(crate) fn page(&mut self, after: Index, last: Index) -> Result<Page, String> {
        let max_bytes = *self.max_bytes.get_or_insert(DEFAULT_HISTORY_BYTES);
        self.trim(max_bytes.saturating_add(CHANGE_BYTES), 1);
        let since = *self.since.get_or_insert(last);
        if after < since || after > last {
            return Err(format!(
                "the changes after index {after} are not kept, only those from {since} to {last}. \
                 Begin again with `Client::changes`. If a burst was too large, raise \
                 `Settings::history_bytes`"
            ));
        }
        let first = self.changes.partition_point(|kept| kept.index <= after);
        let later = self.changes.range(first..);
        let start = self.bytes.len() - later.clone().map(KeptChange::bytes).sum::<usize>();
        let mut size = 0;
        let fitting = later.clone().take_while(|kept| {
            size += kept.bytes() + CHANGE_BYTES;
            size <= PAGE_BYTES
        });
        let count = fitting.count().max(1);
        let last = if count < later.len() {
            self.changes[first + count - 1].index
        } else {
            last
        };
        let changes = later.take(count);
        let length: usize = changes.clone().map(KeptChange::bytes).sum();
        let mut bytes = Bytes::from_iter(self.bytes.range(start..start + length).copied());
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
