//! A set that is read as a whole.
//!
//! The sizes of the reads give their order, and each value is added between the last read without
//! it and the first read with it. The rule places everything in that order, as early as possible.
//! A value that any operation removes takes no part in that. It is checked alone, as a register.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{Asked, Quick, Timed, violated};
use crate::quick::RegisterAction;
use crate::{SetInput as In, SetOutput as Out};

/// A time, and the positions of the operations that show why nothing can happen earlier.
type Bound = (u64, [Option<usize>; 2]);
/// Positions with their times. Equal times keep their order.
type Schedule = Vec<Moment>;

/// The positions of the operations that contradict each other.
struct Suspects(Vec<Option<usize>>);

/// A time, and the position of the operation that happens then.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Moment {
    time: u64,
    position: usize,
}

#[derive(Default)]
struct Element {
    /// The time and the position of the addition that was called first.
    added: Option<Moment>,
    /// The last call that did not find the value.
    absent: Bound,
    /// The answered operations after which the set has the value.
    present: Vec<Timed<()>>,
}

pub(crate) fn set<V: Ord>(operations: &[Asked<'_, In<V>, Out<V>>]) -> Quick {
    if let Some(violation) = refute_removed(operations) {
        return violation;
    }
    match schedule(operations) {
        Ok(mut order) => {
            order.sort_by_key(|moment| moment.time);
            Quick::Holds(order.into_iter().map(|moment| moment.position).collect())
        }
        Err(Suspects(suspects)) => violated(suspects.into_iter().flatten()),
    }
}

/// Of the reads of the whole set, a value gets only those where it comes or goes, and the first one
/// after each of its operations. All of them would take quadratic time.
fn refute_removed<V: Ord>(operations: &[Asked<'_, In<V>, Out<V>>]) -> Option<Quick> {
    let mut registers = BTreeMap::new();
    let mut reads = Vec::new();
    for operation in operations {
        match operation.action {
            (In::Remove(value), _) => registers.extend([(value, Vec::new())]),
            (In::ReadAll, Some(Out::All(all))) => reads.push(operation.with(all)),
            _ => {}
        }
    }
    registers.first_key_value()?;
    reads.sort_by_key(|read| read.call);
    let mut add = |value, own, reads: &[Timed<&BTreeSet<V>>]| {
        if let Some(register) = registers.get_mut(value) {
            let found = |read: &Timed<&BTreeSet<V>>| Some(read.action.contains(value));
            register.extend(
                reads
                    .iter()
                    .map(|it| it.with(RegisterAction::Read(found(it))))
                    .chain(own),
            );
        }
    };
    for pair in reads.windows(2) {
        let changed = pair[0].action.symmetric_difference(pair[1].action);
        changed.for_each(|value| add(value, None, pair));
    }
    for operation in operations {
        let (value, action) = match operation.action {
            (In::Add(value), _) => (value, RegisterAction::Write(true)),
            (In::Remove(value), _) => (value, RegisterAction::Write(false)),
            (In::Contains(value), Some(&Out::Contains(is_in))) => {
                (value, RegisterAction::Read(Some(is_in)))
            }
            _ => continue,
        };
        let next = reads.partition_point(|read| Some(read.call) <= operation.ret);
        add(
            value,
            Some(operation.with(action)),
            reads.get(next..=next).unwrap_or(&[]),
        );
    }
    let mut answers = registers
        .into_values()
        .map(|it| super::register(it, Some(false), |value| value));
    answers.find(|answer| *answer != Quick::Unsuited)
}

fn schedule<V: Ord>(operations: &[Asked<'_, In<V>, Out<V>>]) -> Result<Schedule, Suspects> {
    let mut elements = BTreeMap::<&V, Element>::new();
    let mut removed = BTreeSet::new();
    let mut reads = Vec::new();
    let mut order = Vec::new();
    for operation in operations {
        let called = Moment {
            time: operation.call,
            position: operation.position,
        };
        match operation.action {
            (In::Remove(value), _) => removed.extend([value]),
            (In::ReadAll, Some(Out::All(all))) => reads.push(operation.with(all)),
            (In::Contains(value), Some(Out::Contains(false))) => {
                let element = elements.entry(value).or_default();
                element.absent = element
                    .absent
                    .max((called.time, [Some(called.position), None]));
                order.push(called);
            }
            (input @ (In::Add(value) | In::Contains(value)), answer) => {
                let element = elements.entry(value).or_default();
                element.present.extend(answer.map(|_| operation.with(())));
                if matches!(input, In::Add(_)) {
                    element.added = Some(element.added.map_or(called, |it| it.min(called)));
                }
            }
            (In::ReadAll, _) => {}
        }
    }
    let stays = |value: &&V| !removed.contains(value);
    let size = |all: &BTreeSet<V>| all.iter().filter(stays).count();
    reads.sort_by_cached_key(|read| (size(read.action), read.call));
    let mut now = Bound::default();
    let mut before = &BTreeSet::new();
    let mut earlier = None;
    for read in reads {
        let floor = now;
        let this = Some(read.position);
        if before.difference(read.action).any(|value| stays(&value)) {
            return Err(Suspects([earlier, this].into()));
        }
        for value in read.action.difference(before).filter(stays) {
            let element = elements.remove(value).filter(|it| it.added.is_some());
            let (time, [cause, _]) = element
                .ok_or_else(|| Suspects([this].into()))?
                .place(floor, &mut order)?;
            if time > now.0 {
                now = (time, [cause, this]);
            }
        }
        if read.ret < Some(now.0) {
            return Err(Suspects([&now.1[..], &[this]].concat()));
        }
        now = now.max((read.call, [this, None]));
        order.push(Moment {
            time: now.0,
            position: read.position,
        });
        before = read.action;
        earlier = this;
    }
    for (value, element) in elements {
        if stays(&value) && !element.present.is_empty() {
            element.place(now, &mut order)?;
        }
    }
    Ok(order)
}

impl Element {
    /// Adds the value as early as possible, and returns that time.
    fn place(self, floor: Bound, order: &mut Schedule) -> Result<Bound, Suspects> {
        let first = self.present.iter().min_by_key(|it| it.ret);
        let proof = [first.map(|it| it.position)];
        let Moment {
            time: call,
            position: addition,
        } = self.added.ok_or_else(|| Suspects(proof.into()))?;
        let (time, causes) = floor.max(self.absent).max((call, [Some(addition), None]));
        if first.is_some_and(|first| first.ret < Some(time)) {
            return Err(Suspects([&causes[..], &proof].concat()));
        }
        order.push(Moment {
            time,
            position: addition,
        });
        let others = self.present.iter().filter(|it| it.position != addition);
        order.extend(others.map(|it| Moment {
            time: it.call.max(time),
            position: it.position,
        }));
        Ok((time, causes))
    }
}
