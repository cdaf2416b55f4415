//! Selects the operations to draw: by object, and those close to a violation.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::bars::{Bar, Bars, Role};
use super::text::label;
use super::{Labels, Picture, Status};
use crate::linearizability::{answer_of, sorted};
use crate::{Model, Operation, Outcome, Verdict, Violation};

pub(super) struct Object<'a, M: Model> {
    /// One key, or all of a violation that needs several.
    pub(super) keys: BTreeSet<M::Key>,
    /// Indexes in the history, ordered by call.
    pub(super) operations: Vec<usize>,
    pub(super) finding: Finding<'a, M>,
}

pub(super) enum Finding<'a, M: Model> {
    Violated(&'a Violation<M::Key, M::Output>, Evidence),
    /// A linearization of the operations.
    Ordered(&'a [usize]),
    Undecided,
}

/// What the page shows of a violation.
pub(super) struct Evidence {
    operations: BTreeSet<usize>,
    blocked: Option<usize>,
    /// Whether the core is drawn. A part of it would point at operations that are not at fault.
    pub(super) has_core: bool,
    /// The order that is numbered. Empty unless all of it is drawn: a part is no valid order.
    /// Also empty if it ignores an answer, because it may contradict that answer.
    pub(super) order: Vec<usize>,
    /// The number of changes between or beside the drawn operations that are left out.
    pub(super) skipped: usize,
}

impl Evidence {
    fn new<M: Model>(picture: &Picture<'_, M>, violation: &Violation<M::Key, M::Output>) -> Self {
        let excerpt = violation.excerpt(picture.model, picture.history, picture.writers);
        let mut wanted = excerpt.operations();
        wanted.extend(excerpt.blocked);
        let mut operations = BTreeSet::new();
        for at in wanted.into_iter().rev() {
            if operations.len() < picture.operations {
                operations.insert(at);
            }
        }
        let are_drawn = |all: &[usize]| all.iter().all(|at| operations.contains(at));
        let has_core = excerpt.has_core && are_drawn(&violation.core.kept);
        let is_ignored = |at: &usize| {
            let answer = picture.history.operations.get(*at).and_then(answer_of);
            answer.is_some() && !violation.core.kept.contains(at)
        };
        let is_true = !violation.prefix.iter().any(is_ignored);
        let order = if has_core && is_true && are_drawn(&violation.prefix) {
            violation.prefix.clone()
        } else {
            Vec::new()
        };
        let between = excerpt.rows.iter().skip(1).map(|(gap, _)| gap.changes);
        Self {
            blocked: excerpt.blocked,
            has_core,
            order,
            skipped: between.sum::<usize>() + excerpt.last_gap.changes,
            operations,
        }
    }
}

/// The objects of a history. The violated one comes first, then the others by key.
pub(super) fn objects<'a, M: Model>(picture: &Picture<'a, M>) -> Vec<Object<'a, M>> {
    let mut grouped: BTreeMap<M::Key, Vec<usize>> = BTreeMap::new();
    let violated = match picture.status {
        Status::Verdict(Verdict::Violated(violation)) => Some((
            &violation.key,
            violation.keys(picture.model, picture.history),
        )),
        _ => None,
    };
    let violated_with = |key: &M::Key| violated.as_ref().filter(|(_, keys)| keys.contains(key));
    for (at, operation) in picture.history.operations.iter().enumerate() {
        let key = picture.model.key(&operation.input);
        let key = violated_with(&key).map_or(key, |(first, _)| (*first).clone());
        grouped.entry(key).or_default().push(at);
    }
    let call = |at: usize| {
        let operation = picture.history.operations.get(at);
        operation.map_or(0, |operation| operation.call)
    };
    let mut orders = BTreeMap::new();
    if let Status::Verdict(Verdict::Holds(order)) = picture.status {
        for one in order {
            orders.insert(&one.key, one.operations.as_slice());
        }
    }
    let mut objects: Vec<_> = grouped
        .into_iter()
        .map(|(key, operations)| {
            let operations = sorted::by_time(&operations, call);
            let finding = match picture.status {
                Status::Verdict(Verdict::Violated(violation)) if violation.key == key => {
                    Finding::Violated(violation, Evidence::new(picture, violation))
                }
                _ => orders
                    .get(&key)
                    .map_or(Finding::Undecided, |order| Finding::Ordered(order)),
            };
            Object {
                keys: violated_with(&key).map_or_else(|| [key].into(), |(_, keys)| keys.clone()),
                operations,
                finding,
            }
        })
        .collect();
    let is_violated = |object: &Object<'a, M>| matches!(object.finding, Finding::Violated(..));
    if let Some(at) = objects.iter().position(is_violated) {
        let violated = objects.remove(at);
        objects.insert(0, violated);
    }
    objects
}

impl<M: Model> Object<'_, M> {
    /// The bars of the evidence alone, or with the operations around it.
    pub(super) fn bars(
        &self,
        picture: &Picture<'_, M>,
        labels: &impl Labels<M>,
        with_others: bool,
    ) -> Bars {
        let operations = &picture.history.operations;
        let proof = match &self.finding {
            Finding::Violated(_, evidence) => evidence.operations.clone(),
            _ => BTreeSet::new(),
        };
        let mut chosen = proof.clone();
        if with_others {
            chosen.extend(self.nearest(picture, &proof));
        }
        let mut drawn = Bars::default();
        let places: BTreeMap<usize, usize> = match &self.finding {
            Finding::Violated(_, evidence) => {
                drawn.is_proof = chosen == proof;
                placed(&evidence.order, &chosen)
            }
            Finding::Ordered(order) => placed(order, &chosen),
            Finding::Undecided => BTreeMap::new(),
        };
        for &at in &self.operations {
            let Some(operation) = operations.get(at) else {
                continue;
            };
            if !chosen.contains(&at) {
                drawn.left_out.push(operation.call);
                continue;
            }
            let mut bar = Bar::new(picture, labels, at, operation);
            if self.keys.len() > 1 {
                let key = label(|to| labels.object(&picture.model.key(&operation.input), to));
                bar.input = alloc::format!("{key}: {}", bar.input);
            }
            bar.place = places.get(&at).copied();
            if let Finding::Violated(violation, evidence) = &self.finding {
                let is_in = |all: &[usize]| evidence.has_core && all.binary_search(&at).is_ok();
                if is_in(&violation.core.kept) {
                    bar.role = Role::Kept;
                } else if is_in(&violation.core.perhaps) {
                    bar.role = Role::Perhaps;
                }
                if evidence.blocked == Some(at) {
                    bar.role = Role::Blocked;
                    let blocked = violation.blocked.iter().find(|one| one.operation == at);
                    let allowed = blocked.and_then(|blocked| blocked.allowed.as_ref());
                    bar.allowed = allowed.map(|allowed| label(|to| labels.output(allowed, to)));
                }
            }
            drawn.bars.push(bar);
        }
        drawn
    }

    /// The operations that fill up the limit: those closest to the chosen ones, or else the first.
    fn nearest(&self, picture: &Picture<'_, M>, chosen: &BTreeSet<usize>) -> Vec<usize> {
        let operation = |at: &usize| picture.history.operations.get(*at);
        let spans: Vec<_> = chosen.iter().filter_map(operation).map(span).collect();
        let mut others: Vec<_> = self
            .operations
            .iter()
            .filter(|at| !chosen.contains(at))
            .filter_map(|at| Some((distance(span(operation(at)?), &spans), *at)))
            .collect();
        others.sort_by_cached_key(|(distance, _)| *distance);
        others.truncate(picture.operations - chosen.len());
        others.into_iter().map(|(_, at)| at).collect()
    }
}

/// The position in an order of each operation that is drawn.
fn placed(order: &[usize], chosen: &BTreeSet<usize>) -> BTreeMap<usize, usize> {
    let places = order.iter().enumerate();
    places
        .filter(|(_, at)| chosen.contains(at))
        .map(|(place, at)| (*at, place))
        .collect()
}

/// When an operation certainly ran.
#[derive(Clone, Copy)]
struct Span {
    call: u64,
    ret: u64,
}

fn span<I, O>(operation: &Operation<I, O>) -> Span {
    let call = operation.call;
    let ret = match operation.output {
        Outcome::Unknown => call,
        _ => operation.ret.max(call),
    };
    Span { call, ret }
}

/// The time between an operation and the nearest of `others`.
fn distance(Span { call, ret }: Span, others: &[Span]) -> u64 {
    let to = |other: &Span| {
        other
            .call
            .saturating_sub(ret)
            .max(call.saturating_sub(other.ret))
    };
    others.iter().map(to).min().unwrap_or(0)
}
