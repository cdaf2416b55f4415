//! Loading entries from the driver's log when they are no longer in memory.

use quorate_clocks::Instant;

use crate::{Entries, Event, Index, Raft};

/// The first and the last entry of an [`Event::Load`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct LoadRange {
    pub(crate) from: Index,
    pub(crate) to: Index,
}

crate::saved::saved!(struct LoadRange {
    from, to
});

/// # Loading older entries
impl Raft {
    /// Provides the entries that [`Event::Load`] asked for, starting at `from`.
    ///
    /// Pass no entries if the log no longer has them. A follower that needs them then gets a
    /// snapshot.
    pub fn provide_entries(&mut self, from: Index, entries: Entries, now: Instant) {
        self.advance(now);
        if self.loading.is_none_or(|loading| loading.from != from) {
            return;
        }
        self.loading = None;
        self.disk_watch.end_load();
        let are_gone = entries.is_empty();
        let first = entries.first().map(|entry| entry.position.index);
        if first != Some(from) || !self.log.keep_loaded(entries) {
            self.load_again_at = self.now + self.config.heartbeat_interval;
        }
        if are_gone {
            self.entries_are_gone(from);
        }
    }

    /// Requests entries that are not in memory. Only one request is open at a time.
    ///
    /// Followers and the application take turns along the log: the next request is the first one
    /// after the entries that were loaded last. If the oldest request always won, a follower that
    /// is far behind would delay those that a commit needs.
    pub(crate) fn want_load(&mut self, from: Index, to: Index) {
        let next = self.log.loaded_through().next();
        let turn = |from: Index| (from <= next, from);
        let is_first = self
            .load_wanted
            .is_none_or(|wanted| turn(from) < turn(wanted.from));
        if is_first && self.loading.is_none() && self.now >= self.load_again_at {
            self.load_wanted = Some(LoadRange { from, to });
        }
    }

    pub(crate) fn next_load(&mut self) -> Option<Event> {
        let LoadRange { from, to } = self.load_wanted.take()?;
        let to = to.min(self.gate.durable_index());
        if self.loading.is_some() || from > to {
            return None;
        }
        self.loading = Some(LoadRange { from, to });
        self.disk_watch.begin_load(self.now);
        let config = &self.config;
        Some(Event::Load {
            from,
            to,
            max_bytes: config.max_append_bytes.max(config.max_committed_bytes),
        })
    }
}
