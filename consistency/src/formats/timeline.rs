//! Finds the order in which the events of a file happened.
//!
//! That is the order of the file, unless the `:time` or the `:index` of the events contradicts it.
//! Then the times decide, as in the concatenated files of several clients. If the times cannot
//! decide, the file is refused. An `:index` that rises with every event confirms the order of the
//! file, whatever the times say.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::clients::{Clients, Note};
use super::edn::Edn;
use super::error::{FormatError, Place, meaningless};
use super::event::EventKind;
use super::ignored::Ignored;
use super::moment::{Moment, moment_of};
use crate::linearizability::sorted;
use crate::{Fault, Operation, Outcome};

/// The fields of an event that say when it happened.
#[derive(Default)]
pub(super) struct When {
    pub(super) time: Option<Edn>,
    pub(super) index: Option<Edn>,
}

/// The order of events with the same time. Their operations overlap, unless they are of one
/// process.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Rank {
    Request,
    /// An answer and the next request of its process. If several processes have such events at one
    /// time, all get the same number, and the checkers keep the order of each process.
    Consecutive,
    Answer,
}

/// The times of the events of clients. Events are numbered from 0 in the order of the file.
#[derive(Default)]
pub(super) struct Timeline {
    /// The time of each event. Incomplete if `untimed` is set.
    times: Vec<SortKey>,
    /// The process that has consecutive events at a time; `None` if several have.
    consecutive: BTreeMap<Moment, Option<u64>>,
    /// The first event that needs a time and has none.
    untimed: Option<Place>,
    /// For each process, its last event with a time.
    last: BTreeMap<u64, TimedEvent>,
    latest: Option<(Moment, Place)>,
    latest_request: Option<Moment>,
    last_index: Option<i64>,
    /// Whether an event has no `:index`, or none above that of the event before it.
    is_unconfirmed: bool,
    /// The first reason why the times cannot decide. It counts once the order of the file is
    /// unconfirmed.
    refusal: Option<FormatError>,
    /// The first event that is out of order, and what to do about it.
    contradiction: Option<(Place, String)>,
    /// Whether a `:time` of a request, or an `:index`, is out of order.
    are_requests_mixed: bool,
    /// Whether any operation took time; `None` before the first answer to a request.
    has_durations: Option<bool>,
}

/// Orders events by time, and those with equal times by rank.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct SortKey {
    time: Moment,
    rank: Rank,
}

#[derive(Clone, Copy)]
struct TimedEvent {
    time: Moment,
    place: Place,
    kind: EventKind,
    number: usize,
}

impl Timeline {
    /// Adds the next event of the file.
    pub(super) fn add(
        &mut self,
        place: Place,
        process: Option<u64>,
        kind: EventKind,
        when: &When,
        clients: &Clients,
    ) -> Result<(), FormatError> {
        if let Some(Edn::Integer(index)) = when.index {
            self.add_index(index, place);
        } else {
            self.is_unconfirmed = true;
        }
        if kind == EventKind::Info {
            // The operation stays open for ever, so this time means nothing.
            self.push(self.latest.map_or(0, |(time, _)| time), kind);
        } else if let Some(time) = moment_of(when.time.as_ref(), place)? {
            let number = self.times.len();
            self.add_time(time, place, kind);
            if let Some(process) = process {
                self.follow(
                    process,
                    TimedEvent {
                        time,
                        place,
                        kind,
                        number,
                    },
                    clients,
                );
            }
        } else {
            self.untimed.get_or_insert(place);
        }
        if !self.is_unconfirmed {
            return Ok(());
        }
        if let Some(refusal) = self.refusal.take() {
            return Err(refusal);
        }
        match (&self.contradiction, self.untimed) {
            (Some((place, reason)), Some(_)) if self.latest.is_none() => {
                Err(meaningless(*place, reason))
            }
            (Some((place, reason)), Some(untimed)) => Err(meaningless(
                *place,
                format!(
                    "{reason}, or give every event a :time (line {} has none)",
                    untimed.line
                ),
            )),
            _ => Ok(()),
        }
    }

    fn add_index(&mut self, index: i64, place: Place) {
        self.is_unconfirmed |= self.last_index >= Some(index);
        if let Some(last) = self.last_index.replace(index).filter(|last| index < *last) {
            self.are_requests_mixed = true;
            self.contradiction.get_or_insert_with(|| {
                let reason = format!(
                    "the event with :index {index} stands after :index {last}; sort the events by \
                     :index"
                );
                (place, reason)
            });
        }
    }

    /// Checks that a process does one thing after the other.
    fn follow(&mut self, process: u64, event: TimedEvent, clients: &Clients) {
        let TimedEvent {
            time,
            place,
            kind,
            number,
        } = event;
        let Some(previous) = self.last.insert(process, event) else {
            return;
        };
        if time < previous.time && self.refusal.is_none() {
            self.refusal = Some(meaningless(
                place,
                format!(
                    "process {} goes back in time: this :time is before that in line {}; give \
                     each client its own :process, and read all times from one monotonic clock",
                    clients.name(process),
                    previous.place.line
                ),
            ));
        }
        let follows_answer = previous.kind != EventKind::Invoke && kind == EventKind::Invoke;
        if follows_answer && time == previous.time && self.untimed.is_none() {
            self.times[previous.number].rank = Rank::Consecutive;
            self.times[number].rank = Rank::Consecutive;
            let only = self.consecutive.entry(time).or_insert(Some(process));
            *only = only.filter(|only| *only == process);
        }
        if previous.kind == EventKind::Invoke && kind != EventKind::Invoke {
            *self.has_durations.get_or_insert(false) |= time > previous.time;
        }
    }

    fn add_time(&mut self, time: Moment, place: Place, kind: EventKind) {
        if kind == EventKind::Invoke {
            self.are_requests_mixed |= self.latest_request.replace(time) > Some(time);
        }
        match self.latest {
            Some((latest, other)) if time < latest => {
                self.contradiction.get_or_insert_with(|| {
                    let reason = format!(
                        "this :time is before that in line {}; sort the events by :time",
                        other.line
                    );
                    (place, reason)
                });
            }
            _ => self.latest = Some((time, place)),
        }
        self.push(time, kind);
    }

    fn push(&mut self, time: Moment, kind: EventKind) {
        if self.untimed.is_none() {
            let rank = match kind {
                EventKind::Invoke => Rank::Request,
                _ => Rank::Answer,
            };
            self.times.push(SortKey { time, rank });
        }
    }

    /// Replaces the numbers of events in `operations` by their numbers in time. Notes the faults,
    /// and which order was ignored.
    pub(super) fn apply<I, O>(
        self,
        operations: &mut [Operation<I, O>],
        faults: &[Note],
        ignored: &mut Ignored,
    ) -> Result<(), FormatError> {
        let fault = |note: &Note| Fault {
            time: note.events_before as u64,
            text: note.text.clone(),
        };
        ignored.faults = faults.iter().map(fault).collect();
        let Some((place, reason)) = self.contradiction else {
            return Ok(());
        };
        if !self.is_unconfirmed {
            ignored.time.get_or_insert(place);
            return Ok(());
        }
        // Some recorders copy the time of a request into its answer. Only the file says when such
        // an answer arrived.
        if self.has_durations == Some(false) {
            if !self.are_requests_mixed {
                return Ok(());
            }
            let reason = format!("{reason}, or give each answer the :time at which it arrived");
            return Err(meaningless(place, reason));
        }
        let by_time = sorted::indexes(&self.times);
        let mut numbers = alloc::vec![0; by_time.len()];
        let mut number = 0;
        for equal in by_time.chunk_by(|a, b| self.times[*a] == self.times[*b]) {
            let SortKey { time, rank } = self.times[equal[0]];
            let is_shared = rank == Rank::Consecutive && self.consecutive[&time].is_none();
            for (offset, &event) in (0..).zip(equal) {
                numbers[event] = if is_shared { number } else { number + offset };
            }
            number += equal.len() as u64;
        }
        for (fault, note) in ignored.faults.iter_mut().zip(faults) {
            fault.time = match (note.time, note.events_before.checked_sub(1)) {
                (Some(time), _) => by_time.partition_point(|it| self.times[*it].time < time) as u64,
                (None, Some(last)) => numbers[last] + 1,
                (None, None) => 0,
            };
        }
        for operation in operations {
            operation.call = numbers[operation.call as usize];
            if !matches!(operation.output, Outcome::Unknown) {
                operation.ret = numbers[operation.ret as usize];
            }
        }
        ignored.order = true;
        Ok(())
    }
}
