//! Reading the entries of many groups together, in the order of the files.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};

use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{Entry, EntryRef, Index};

use super::content::Span;
use super::frame::Frame;
use super::places::{Reader, Stored};
use super::{Front, Shared, SharedLog};
use crate::StoreError;

/// Reads a [`SharedLog`] for the groups of a host that has started. It never waits for a sync, and
/// does not keep the log open.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Sweep {
    shared: Weak<Shared>,
}

/// The entries that one group needs next.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Wanted {
    pub group: GroupId,
    pub from: Index,
    pub to: Index,
}

/// What a step of a [`Sweep`] has for one group.
#[doc(hidden)]
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Swept {
    /// The first of the wanted entries, or all.
    Entries(Vec<Entry>),
    /// The step has ended before the first wanted entry.
    Later,
    /// The entries are purged, not durable, or unreadable. The log of the group tells which.
    Unavailable,
}

/// The wanted entries in one frame, for the group at `at` among those that want some.
struct Part {
    at: usize,
    indexes: RangeInclusive<Index>,
}

impl Sweep {
    pub fn new(log: &SharedLog) -> Self {
        let shared = Arc::downgrade(&log.0);
        Self { shared }
    }

    /// Reads the oldest frames with wanted entries, and returns an answer for each group.
    ///
    /// The step ends before a frame that would take one group above `group_bytes`, or all above
    /// `max_bytes`. It reads at least one frame. So if all groups then want their next entries, the
    /// next step goes on where this one has ended.
    pub fn step(&self, wanted: &[Wanted], group_bytes: usize, max_bytes: usize) -> Vec<Swept> {
        let shared = self.shared.upgrade();
        let swept = shared.and_then(|shared| shared.sweep(wanted, group_bytes, max_bytes).ok());
        swept.unwrap_or_else(|| vec![Swept::Unavailable; wanted.len()])
    }
}

impl Shared {
    pub(super) fn sweep(
        &self,
        wanted: &[Wanted],
        group_bytes: usize,
        max_bytes: usize,
    ) -> Result<Vec<Swept>, StoreError> {
        let mut reader = self.reader();
        let mut swept = vec![Swept::Later; wanted.len()];
        let front = self.front();
        let (frames, parts) = plan(&front, &reader, wanted, group_bytes, max_bytes, &mut swept);
        drop(front);
        for (frame, Part { at, indexes }) in reader.read_all(&frames)?.into_iter().zip(parts) {
            let (_, frame) = Frame::decode(frame)?;
            let is_wanted = |entry: &EntryRef<'_>| indexes.contains(&entry.position.index);
            let entries = frame.entries.iter().filter(is_wanted);
            let entries = entries.map(EntryRef::to_owned);
            match &mut swept[at] {
                Swept::Entries(found) => found.extend(entries),
                first => *first = Swept::Entries(entries.collect()),
            }
        }
        Ok(swept)
    }
}

/// Chooses the frames of a step, in ascending order. Marks the groups that no step can serve.
fn plan(
    front: &Front,
    reader: &Reader<'_>,
    wanted: &[Wanted],
    group_bytes: usize,
    max_bytes: usize,
    swept: &mut [Swept],
) -> (Vec<Stored>, Vec<Part>) {
    /// The next frame of a group, and the size of its earlier frames in this step.
    struct Cursor<I> {
        span: Span,
        frame: Stored,
        later: I,
        bytes: usize,
    }
    let begin = |wanted: &Wanted| {
        let content = &front.groups.get(wanted.group)?.content;
        let mut later = content.spans_from(wanted.from).copied();
        let span = later.next();
        let span = span.filter(|span| span.first <= wanted.from && content.purged < wanted.from)?;
        Some(Cursor {
            span,
            frame: reader.find(span.place, span.bytes)?,
            later,
            bytes: 0,
        })
    };
    let mut cursors = Vec::from_iter(wanted.iter().map(begin));
    let mut oldest = BinaryHeap::new();
    for (at, cursor) in cursors.iter().enumerate() {
        match cursor {
            Some(cursor) => oldest.push(Reverse((cursor.span.place, at))),
            None => swept[at] = Swept::Unavailable,
        }
    }
    let mut frames = Vec::new();
    let mut parts = Vec::new();
    let mut all_bytes = 0;
    while let Some(Reverse((place, at))) = oldest.pop()
        && let Some(cursor) = &mut cursors[at]
    {
        let span = cursor.span;
        let fits = |bytes, limit| bytes == 0 || bytes + span.bytes <= limit;
        if !fits(all_bytes, max_bytes) || !fits(cursor.bytes, group_bytes) {
            break;
        }
        all_bytes += span.bytes;
        cursor.bytes += span.bytes;
        frames.push(cursor.frame);
        let Wanted { from, to, .. } = wanted[at];
        let indexes = span.first.max(from)..=span.last.min(to);
        parts.push(Part { at, indexes });
        // After a compaction, later entries can be in an older frame. The next step goes back.
        if let Some(next) = cursor.later.next()
            && next.first <= to
            && next.place > place
            && let Some(frame) = reader.find(next.place, next.bytes)
        {
            cursor.span = next;
            cursor.frame = frame;
            oldest.push(Reverse((next.place, at)));
        }
    }
    (frames, parts)
}
