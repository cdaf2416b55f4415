//! Reads events as operations of a model.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use std::io::BufRead;

use bytes::Bytes;

use super::drain::Drains;
use super::edn::Edn;
use super::error::{FormatError, meaningless};
use super::event::{Event, EventKind, Notation, OnlyKey};
use super::events::Events;
use super::ignored::{Ignored, denies};
use super::limits::ReadLimits;
use super::models::{bytes_of, names_an_operation};
use super::versions::Unversioned;
use crate::{History, Model, Operation, Outcome};

const NO_KEY: &str = "this request has no key; give each a :key, or the :value [key value]";

/// A model that can read operations from the events of Jepsen's tests.
///
/// All models of this crate except [`FencedLease`](crate::FencedLease) implement this trait.
/// Implement it for your own model to read its histories:
///
/// ```
/// use quorate_consistency::formats::{Edn, Event, EventModel, Notation, read_events};
/// use quorate_consistency::{
///     Budget, Model, Outcome, ReadLimits, Register, RegisterInput, RegisterOutput, check,
/// };
///
/// /// A flag that is raised once and never lowered.
/// struct Flag;
///
/// impl Model for Flag {
///     type Key = ();
///     type State = bool;
///     type Input = bool; // raise it, or ask
///     type Output = bool;
///     fn key(&self, _: &bool) {}
///     fn initial(&self) -> bool { false }
///     fn step(&self, up: &bool, raise: &bool, told: Option<&bool>) -> Option<bool> {
///         let next = *up || *raise;
///         told.is_none_or(|told| *told == next).then_some(next)
///     }
/// }
///
/// impl EventModel for Flag {
///     fn read_input(&self, event: &Event) -> Result<bool, String> {
///         Ok(event.function == "raise")
///     }
///     fn read_answer(&self, _: &bool, event: &Event) -> Result<Outcome<bool>, String> {
///         Ok(Outcome::Ok(event.value == Edn::Bool(true)))
///     }
/// }
///
/// let file = "
///     {:process 0, :type :invoke, :f :raise, :value nil}
///     {:process 0, :type :ok, :f :raise, :value true}
///     {:process 1, :type :invoke, :f :ask, :value nil}
///     {:process 1, :type :ok, :f :ask, :value false}";
/// let history = read_events(&Flag, file.as_bytes(), Notation::Edn, ReadLimits::default())?;
/// assert!(check(&Flag, &history, Budget::default()).violation().is_some());
/// # Ok::<(), quorate_consistency::formats::FormatError>(())
/// ```
pub trait EventModel: Model {
    /// Reads the input of an [invocation](EventKind::Invoke).
    ///
    /// # Errors
    ///
    fn read_input(&self, event: &Event) -> Result<Self::Input, String>;

    /// Reads the answer of an operation that [succeeded](EventKind::Ok). Return
    /// [`Outcome::Unknown`] if the event does not contain the answer.
    ///
    /// # Errors
    ///
    fn read_answer(
        &self,
        input: &Self::Input,
        event: &Event,
    ) -> Result<Outcome<Self::Output>, String>;

    /// Reads the answer of an operation that [failed](EventKind::Fail).
    /// Default: [`Outcome::Failed`], as it had no effect.
    ///
    /// # Errors
    ///
    fn read_failure(
        &self,
        input: &Self::Input,
        event: &Event,
    ) -> Result<Outcome<Self::Output>, String> {
        let _ = (input, event);
        Ok(Outcome::Failed)
    }

    /// Returns whether [`read_answer`](Self::read_answer) uses the value of the answer. Otherwise
    /// the value can only confirm the request, and anything else that it says is [`Ignored`].
    /// Default: `true`.
    fn uses_answer(&self, input: &Self::Input, event: &Event) -> bool {
        let _ = (input, event);
        true
    }

    /// Returns whether the model uses [`Event::key`]. Otherwise a file with several keys is
    /// refused. Default: `true`.
    fn uses_key(&self) -> bool {
        true
    }
}

/// Reads a history from the events of a Jepsen test, in either [`Notation`].
///
/// The time of an event in the history is its number in
/// [the order of the events](super#fields-of-an-event). An
/// operation that ends with `:info`, or has no end, is [`Outcome::Unknown`]: it may take effect at
/// any later time. Events of the nemesis are no operations; [`read_events_with_marks`] returns them
/// as [faults](Ignored::faults).
///
/// # Errors
///
/// Fails at the first event that is invalid, with its position.
///
/// ```
/// use quorate_consistency::formats::{Notation, read_events};
/// use quorate_consistency::{Budget, ReadLimits, Register, check};
///
/// let log = "\
/// INFO  jepsen.util - 1 :invoke :write 4
/// INFO  jepsen.util - 1 :info   :write :timed-out
/// INFO  jepsen.util - 2 :invoke :read  nil
/// INFO  jepsen.util - 2 :ok     :read  4
/// INFO  jepsen.util - 3 :invoke :read  nil
/// INFO  jepsen.util - 3 :ok     :read  nil
/// ";
/// let register = Register::new();
/// let history = read_events(&register, log.as_bytes(), Notation::Log, ReadLimits::default())?;
/// assert_eq!(history.len(), 3);
/// // After the write was read, the register cannot be empty.
/// assert!(check(&register, &history, Budget::default()).violation().is_some());
/// # Ok::<(), quorate_consistency::formats::FormatError>(())
/// ```
pub fn read_events<M: EventModel>(
    model: &M,
    reader: impl BufRead,
    notation: Notation,
    limits: ReadLimits,
) -> Result<History<M::Input, M::Output>, FormatError> {
    let ignored = &mut Ignored::default();
    let origins = &mut Origins::default();
    let marks = &mut Marks::default();
    read_events_with_marks(model, reader, notation, limits, ignored, origins, marks)
}

/// Where each operation of a history comes from.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Origins {
    /// The number of its request. The dequeues of a drain share one.
    pub numbers: Vec<usize>,
    /// The line of its answer, or else of its request.
    pub lines: Vec<u64>,
    /// The key of each request. Pass `Some` to read a file of independent objects.
    pub keys: Option<Vec<Bytes>>,
    /// The numbers of the drains.
    pub drains: Vec<usize>,
    /// Whether the file was read as one object, but each answer looks like `[key value]`.
    pub has_only_pairs: bool,
    /// Whether the file was read as one object, but a `:cas` looks like `[key [old new]]`.
    pub has_keyed_cas: bool,
}

/// What a check of eventual consistency needs of a file.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Marks {
    /// The numbers of the operations that the file marks as final.
    pub finals: BTreeSet<usize>,
    /// Pass `true` to count an element once if the read of a set repeats it. Otherwise such a file
    /// is refused.
    pub allows_repeats: bool,
}

/// Like [`read_events`], and reports what else the file says. Adds what the history does not
/// contain to `ignored`, and fills the empty `origins` and `marks`.
///
/// # Errors
///
/// Fails like [`read_events`].
pub fn read_events_with_marks<M: EventModel>(
    model: &M,
    reader: impl BufRead,
    notation: Notation,
    limits: ReadLimits,
    ignored: &mut Ignored,
    origins: &mut Origins,
    marks: &mut Marks,
) -> Result<History<M::Input, M::Output>, FormatError> {
    // An operation with a wrong value is still one, and is refused below.
    let is_operation = |event: &Event| names_an_operation(event) || model.read_input(event).is_ok();
    let mut events = Unversioned::open(Events::open(reader, notation, limits, &is_operation)?);
    let mut history = History::new();
    // For each process, the position and the event of its open operation.
    let mut open: BTreeMap<u64, (usize, Event)> = BTreeMap::new();
    let mut time = 0;
    let mut drains = Drains::default();
    let mut has_pairs = false;
    origins.has_only_pairs = origins.keys.is_none() && !model.uses_key();
    let mut only_key = OnlyKey::default();
    while let Some(mut event) = events.next(ignored)? {
        let place = event.place;
        let wrong = |reason: String| meaningless(place, reason);
        let Some(process) = event.process else {
            return Err(wrong(
                "this event has no :process; write the number of its client".into(),
            ));
        };
        if events.rest.finals.front() == Some(&place) {
            events.rest.finals.pop_front();
            let request = open.get(&process).map_or(history.len(), |(at, _)| *at);
            marks.finals.insert(request);
        }
        let name = || events.rest.clients.name(process);
        if let Some(keys) = &mut origins.keys {
            if event.kind == EventKind::Invoke {
                has_pairs = event.split_key();
                let key = event.key.as_ref().ok_or_else(|| wrong(NO_KEY.into()))?;
                keys.push(bytes_of(key));
            } else if has_pairs && (event.kind == EventKind::Ok || event.function == "drain") {
                event.split_key();
            }
        } else if !model.uses_key() {
            only_key.check(event.key.as_ref(), place)?;
            let parts = event
                .pair()
                .map(|[key, value]| (key.elements(), value.elements()));
            origins.has_only_pairs &= parts.is_some() || event.kind != EventKind::Ok;
            origins.has_keyed_cas |=
                event.function == "cas" && matches!(parts, Some((None, Some([_, _]))));
        }
        if event.kind == EventKind::Invoke {
            let input = drains.read_input(model, &event, history.len());
            let input = input.map_err(wrong)?;
            origins.numbers.push(history.len());
            origins.lines.push(place.line);
            if open.insert(process, (history.len(), event)).is_some() {
                return Err(wrong(format!(
                    "process {} starts an operation before its last one has ended; give each \
                     client its own :process",
                    name()
                )));
            }
            history.push(Operation::unknown(process, input, time));
        } else {
            let Some((at, asked)) = open.remove(&process) else {
                return Err(wrong(format!(
                    "process {} ends an operation that it has not started",
                    name()
                )));
            };
            if asked.function != event.function {
                return Err(wrong(format!(
                    "process {} started :{}, but this event ends :{}",
                    name(),
                    asked.function,
                    event.function
                )));
            }
            match (&asked.key, &event.key) {
                (Some(asked), Some(key)) if asked != key => {
                    return Err(wrong(format!(
                        "the answer has the :key {key}, but its request has the :key {asked}"
                    )));
                }
                _ => event.key = asked.key.clone().or(event.key),
            }
            let Some(operation) = history.operations.get_mut(at) else {
                continue;
            };
            origins.lines[at] = place.line;
            drains.take_values(at, &mut event).map_err(wrong)?;
            if event.kind == EventKind::Ok && !model.uses_answer(&operation.input, &event) {
                if denies(&asked.value, &event.value) {
                    return Err(wrong(format!(
                        "the answer to :{} is {}, but its :type is :ok; end an operation that had \
                         no effect with :fail",
                        event.function, event.value
                    )));
                }
                ignored.compare(&asked.value, &event);
            }
            operation.output = match event.kind {
                EventKind::Ok => {
                    let mut answer = model.read_answer(&operation.input, &event);
                    if answer.is_err() && marks.allows_repeats {
                        remove_repeats(&mut event.value);
                        answer = model.read_answer(&operation.input, &event).or(answer);
                    }
                    answer.map_err(wrong)?
                }
                EventKind::Fail => model
                    .read_failure(&operation.input, &event)
                    .map_err(wrong)?,
                EventKind::Info | EventKind::Invoke => Outcome::Unknown,
            };
            if !matches!(operation.output, Outcome::Unknown) {
                operation.ret = time;
            }
        }
        time += 1;
    }
    let Events {
        clients, timeline, ..
    } = events.rest;
    timeline.apply(&mut history.operations, &clients.notes, ignored)?;
    clients.apply(&mut history.operations, ignored);
    drains.expand(model, &mut history, origins, ignored, time)?;
    Ok(history)
}

/// Keeps the first of equal elements in a collection.
fn remove_repeats(value: &mut Edn) {
    if let Edn::List(all) | Edn::Vector(all) | Edn::Set(all) = value {
        let mut seen = BTreeSet::new();
        all.retain(|element| seen.insert(bytes_of(element)));
    }
}
