//! Chooses the operations that people see of a violation.
//!
//! The core is a proof, but a large one is bad evidence. If values repeat, it keeps old operations
//! that have no part in the fault, such as every release of a lock and no acquire. So an excerpt
//! begins at the blocked operation, and adds the core only if that is small.
//!
//! A *change* is an operation on the violated object that may have changed its state.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::fmt;

use super::Violation;
use crate::linearizability::sorted;
use crate::linearizability::ties::Ties;
use crate::{History, Model, Operation, Outcome};

/// The maximum number of operations of an excerpt.
const MAX_SHOWN: usize = 14;
/// The number of answered changes that are shown before the blocked operation.
const CHANGES_BEFORE: usize = 3;
/// A core with this many kept operations is always shown.
const TINY_CORE: usize = 4;
/// A core with this many is shown if at most [`FEW`] other operations may have taken effect. More
/// of those mean that values repeat.
const SMALL_CORE: usize = 8;
const FEW: usize = 3;
/// The maximum number of recent changes that are added to a core.
const MAX_CONTEXT: usize = 6;
/// The maximum number of reads that are shown of a large minimal core.
const MAX_READS: usize = 3;

/// The part of a history that shows a violation. Operations are positions in the history.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Excerpt {
    /// The operation that cannot be placed.
    pub blocked: Option<usize>,
    /// The operations by their return, or by their call if they have no answer. Each follows the
    /// changes that are left out before it.
    pub rows: Vec<(Gap, usize)>,
    /// The changes that are left out after the last row, and began before `blocked` returned.
    pub last_gap: Gap,
    /// Whether the rows include all kept operations of the core.
    pub has_core: bool,
}

impl Excerpt {
    /// The operations of the rows.
    pub fn operations(&self) -> Vec<usize> {
        self.rows.iter().map(|(_, at)| *at).collect()
    }
}

/// Consecutive changes that an [`Excerpt`] leaves out.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Gap {
    /// The number of changes.
    pub changes: usize,
    unanswered: usize,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let plural = if self.changes == 1 { "" } else { "s" };
        write!(f, "... {} other change{plural}", self.changes)?;
        if self.unanswered > 0 {
            write!(f, ", {} without an answer", self.unanswered)?;
        }
        Ok(())
    }
}

impl<K, O> Violation<K, O> {
    /// Chooses the operations to show, and adds those of `also`. `history` must be the history that
    /// was checked.
    #[doc(hidden)]
    pub fn excerpt<M>(&self, model: &M, history: &History<M::Input, O>, also: &[usize]) -> Excerpt
    where
        M: Model<Key = K, Output = O>,
        K: Clone + Ord,
    {
        let keys = self.keys(model, history);
        let is_change = |at: &usize| {
            let Operation { input, output, .. } = &history.operations[*at];
            let may_change = match output {
                Outcome::Ok(output) => !model.is_observation(input, output),
                Outcome::Unknown => !model.is_read(input),
                Outcome::Failed => false,
            };
            may_change && keys.contains(&model.key(input))
        };
        let mut also = also.to_vec();
        // Only the whole core shows how several objects contradict each other.
        if keys.len() > 1 && self.core.kept.len() <= MAX_SHOWN {
            also.extend(&self.core.kept);
        }
        let changes = (0..history.len()).filter(is_change).collect();
        self.excerpt_among(history, changes, &also)
    }

    /// Like [`excerpt`](Self::excerpt), without a model. The core stands in for the changes: it has
    /// all that can affect the blocked operation.
    pub(super) fn excerpt_of_core<I>(&self, history: &History<I, O>) -> Excerpt {
        let core = self.core.kept.iter().chain(&self.core.perhaps);
        let changes = core.copied().filter(|at| *at < history.len()).collect();
        self.excerpt_among(history, changes, &[])
    }

    fn excerpt_among<I>(
        &self,
        history: &History<I, O>,
        mut changes: Vec<usize>,
        also: &[usize],
    ) -> Excerpt {
        let operations = &history.operations;
        let Some(blocked) = self.first_blocked(history) else {
            return Excerpt::default();
        };
        let ties = Ties::of(history);
        let in_order = |positions: &[usize]| match &ties {
            Some(ties) => ties.sorted(positions, &|at| end(&operations[at])),
            None => by_end(history, positions),
        };
        let is_later = |at: usize| {
            operations[at].call > operations[blocked].ret
                || (ties.as_ref()).is_some_and(|ties| ties.is_before(blocked, at))
        };
        changes.retain(|&at| at != blocked && !is_later(at));
        let changes = in_order(&changes);
        let recent = recent_changes(history, &changes, blocked);

        let mut shown = BTreeSet::from([blocked]);
        let core = self.small_core(history);
        let limit = if let Some(core) = &core {
            shown.extend(core);
            MAX_SHOWN.min(shown.len() + MAX_CONTEXT)
        } else {
            let since = recent.iter().map(|&at| end(&operations[at])).min();
            let reads = self.last_reads(history, &changes, blocked).into_iter();
            shown.extend(reads.filter(|&at| Some(operations[at].ret) >= since));
            MAX_SHOWN
        };
        for at in recent {
            if shown.len() < limit {
                shown.insert(at);
            }
        }
        shown.extend(also.iter().filter(|at| **at < history.len()));

        let mut excerpt = Excerpt {
            blocked: Some(blocked),
            has_core: core.is_some(),
            ..Excerpt::default()
        };
        let mut all = changes;
        all.retain(|at| !shown.contains(at));
        all.extend(&shown);
        let mut gap = Gap::default();
        for at in in_order(&all) {
            if shown.contains(&at) {
                excerpt.rows.push((core::mem::take(&mut gap), at));
            } else {
                gap.changes += 1;
                gap.unanswered += usize::from(!is_answered(&operations[at]));
            }
        }
        excerpt.last_gap = gap;
        excerpt
    }

    /// The blocked operation that returned first. The others may only be waiting for it.
    fn first_blocked<I>(&self, history: &History<I, O>) -> Option<usize> {
        let ret = |at: usize| Some((history.operations.get(at)?.ret, at));
        let first = self.blocked.iter().filter_map(|it| ret(it.operation)).min();
        let last_kept = || self.core.kept.iter().filter_map(|at| ret(*at)).max();
        first.or_else(last_kept).map(|(_, at)| at)
    }

    /// The kept operations, with the others that their order needs if those are few. `None` if the
    /// core is too large to show.
    fn small_core<I>(&self, history: &History<I, O>) -> Option<Vec<usize>> {
        let kept = &self.core.kept;
        let is_small = kept.len() <= SMALL_CORE && self.core.perhaps.len() <= FEW;
        if kept.len() > TINY_CORE && !is_small {
            return None;
        }
        let mut core = self.prefix.clone();
        core.retain(|at| kept.binary_search(at).is_err());
        if core.len() > FEW {
            core.clear();
        }
        // The order takes any old operation that helps, even against its ignored answer. So one
        // from before the kept operations is shown only if it timed out after all ignored ones.
        let operation = |at: &usize| history.operations.get(*at);
        let first_kept = kept.iter().filter_map(operation).map(|it| it.call).min();
        let others = self.core.perhaps.iter().filter_map(operation);
        let last_ignored = others.filter(|it| is_answered(it)).map(|it| it.call).max();
        core.retain(|at| {
            operation(at).is_some_and(|it| {
                Some(it.call) >= first_kept || !is_answered(it) && Some(it.call) >= last_ignored
            })
        });
        core.extend(kept);
        core.retain(|at| *at < history.len());
        Some(core)
    }

    /// The last kept operations that changed nothing. They show which changes had taken effect.
    fn last_reads<I>(
        &self,
        history: &History<I, O>,
        changes: &[usize],
        blocked: usize,
    ) -> Vec<usize> {
        let changes = BTreeSet::from_iter(changes);
        let returned = history.operations[blocked].ret;
        let mut reads = self.core.kept.clone();
        reads.retain(|at| {
            let operation = history.operations.get(*at);
            let is_earlier = operation.is_some_and(|it| it.ret <= returned);
            is_earlier && *at != blocked && !changes.contains(at)
        });
        // A core that is not minimal has reads that do not matter.
        let count = if self.core.is_minimal { MAX_READS } else { 1 };
        let latest_first = by_end(history, &reads).into_iter().rev();
        latest_first.take(count).collect()
    }
}

/// The last changes before the blocked operation, and those that overlap it. `changes` are ordered
/// [by their end](by_end).
///
/// The most useful come first: answered ones before the others, earlier ones before overlapping
/// ones, and then those that end closest to the blocked operation.
fn recent_changes<I, O>(history: &History<I, O>, changes: &[usize], blocked: usize) -> Vec<usize> {
    let operations = &history.operations;
    let position = blocked;
    let blocked = &operations[position];
    let before = changes.partition_point(|&at| end(&operations[at]) < blocked.call);
    let mut answered_before = (0..before).filter(|&it| is_answered(&operations[changes[it]]));
    let first = answered_before.nth_back(CHANGES_BEFORE - 1).unwrap_or(0);
    let mut recent = changes[first..].to_vec();
    recent.sort_by_cached_key(|&at| {
        let change = &operations[at];
        let overlaps = !is_answered(change) || change.ret >= blocked.call;
        let distance = end(change).abs_diff(blocked.ret);
        // A coarse clock gives many changes the same time.
        let in_history = (distance == 0).then(|| at.abs_diff(position));
        (!is_answered(change), overlaps, distance, in_history)
    });
    recent
}

fn by_end<I, O>(history: &History<I, O>, positions: &[usize]) -> Vec<usize> {
    sorted::by_time(positions, |at| end(&history.operations[at]))
}

/// The last time that is known of an operation.
const fn end<I, O>(operation: &Operation<I, O>) -> u64 {
    if is_answered(operation) {
        operation.ret
    } else {
        operation.call
    }
}

const fn is_answered<I, O>(operation: &Operation<I, O>) -> bool {
    matches!(operation.output, Outcome::Ok(_))
}
