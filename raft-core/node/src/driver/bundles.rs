//! Counts the commands in a part of the log, when some entries are bundles of several.

use std::collections::VecDeque;

use quorate_raft_core::Index;

use crate::NodeOptions;

/// Counts are exact to one *grain*, which is this part of the larger limit of the log.
const GRAINS: u64 = 1_024;
/// A mark needs 16 bytes of memory.
const MAX_GRAIN: u64 = 256;

/// The *extra* commands in the entries that were handed to the state machine. A bundle of `n`
/// commands has `n - 1`. A member without bundles needs no memory for them.
#[derive(Default)]
pub(super) struct Bundles(Option<Box<Counted>>);

struct Counted {
    /// The last entry from before this start.
    start: Index,
    /// The newest bundle.
    last: Mark,
    /// Ascending, and never empty.
    marks: VecDeque<Mark>,
    grain: u64,
}

/// The extra commands from the start up to an entry.
#[derive(Clone, Copy)]
struct Mark {
    index: Index,
    extra: u64,
}

impl Bundles {
    /// Adds the next bundle. `start` is the last entry from before this start.
    pub(super) fn note(&mut self, index: Index, extra: u64, start: Index, options: &NodeOptions) {
        let counted = self.0.get_or_insert_with(|| {
            let first = Mark {
                index: start,
                extra: 0,
            };
            let limit = options.snapshot_every.max(options.keep_entries);
            Box::new(Counted {
                start,
                last: first,
                marks: [first].into(),
                grain: (limit / GRAINS).clamp(1, MAX_GRAIN),
            })
        });
        let extra = counted.last.extra + extra;
        counted.last = Mark { index, extra };
        if extra - counted.marks[counted.marks.len() - 1].extra >= counted.grain {
            counted.marks.push_back(counted.last);
        }
    }

    /// The extra commands in the entries after `after`, up to `through`.
    #[inline]
    pub(super) fn extra_between(&self, after: Index, through: Index) -> u64 {
        (self.0.as_ref()).map_or(0, |it| it.extra(through) - it.extra(after))
    }

    /// The last index that has `commands` between itself and `end`. Like each limit of the log, it
    /// counts an entry without a command as one.
    pub(super) fn before(&self, end: Index, commands: u64) -> Index {
        let Some(counted) = &self.0 else {
            return Index(end.0.saturating_sub(commands));
        };
        let marks = &counted.marks;
        let number = |mark: &Mark| mark.index.0 + mark.extra;
        let end_number = end.0 + counted.extra(end);
        let next =
            marks.partition_point(|mark| number(mark) + commands.min(end_number) <= end_number);
        let Some(mark) = next.checked_sub(1).map(|at| marks[at]) else {
            // The entries from before this start were not counted, so they get the average.
            let entries = counted.last.index.0.max(end.0) - counted.start.0;
            let average = 1 + counted.last.extra / entries;
            let missing = commands - end_number.saturating_sub(number(&marks[0])).min(commands);
            return Index(marks[0].index.0.saturating_sub(missing.div_ceil(average))).min(end);
        };
        let index = Index((end_number - mark.extra).saturating_sub(commands)).min(end);
        // A bundle stays whole.
        (marks.get(next)).map_or(index, |next| index.min(next.index.prev()))
    }

    /// Forgets the entries up to `through`.
    pub(super) fn forget(&mut self, through: Index) {
        if let Some(Counted { marks, .. }) = self.0.as_deref_mut() {
            let later = marks.partition_point(|mark| mark.index <= through);
            marks.drain(..later.saturating_sub(1));
            marks.shrink_to(2 * marks.len());
        }
    }
}

impl Counted {
    /// A lower bound for the extra commands up to `index`.
    fn extra(&self, index: Index) -> u64 {
        if index >= self.last.index {
            return self.last.extra;
        }
        let later = self.marks.partition_point(|mark| mark.index <= index);
        self.marks[later.saturating_sub(1)].extra
    }
}
