//! The events of Jepsen's tests.

use alloc::format;
use alloc::string::String;

use super::edn::Edn;
use super::error::{FormatError, Place, meaningless};

/// An event of a Jepsen test: a line of a log, or a map of an EDN history.
#[derive(Clone, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
pub struct Event {
    /// The position in the file.
    pub place: Place,
    /// The notation of the file.
    pub notation: Notation,
    /// The client; `None` if the event does not name it. Clients with names have numbers from 2⁶³
    /// on.
    pub process: Option<u64>,
    pub kind: EventKind,
    /// The name of the operation, such as `read`.
    pub function: String,
    /// The `:key`, if there is one.
    pub key: Option<Edn>,
    /// The `:value`: the arguments of an invocation, or the answer.
    pub value: Edn,
    /// The reason of a failure, as text.
    pub error: Option<String>,
}

impl Event {
    /// The parts of a value that can be a `[key value]` of Jepsen's `independent` tests.
    pub(super) fn pair(&self) -> Option<&[Edn; 2]> {
        let (None, Edn::Vector(pair) | Edn::List(pair)) = (&self.key, &self.value) else {
            return None;
        };
        let is_action =
            |it: &Edn| matches!(it.elements(), Some([f, _, _]) if f.keyword().is_some());
        let pair: &[Edn; 2] = pair[..].try_into().ok()?;
        (!pair[0].is_nil() && !pair.iter().all(is_action)).then_some(pair)
    }

    /// Moves the key out of such a value. Returns whether it did.
    pub(super) fn split_key(&mut self) -> bool {
        let is_pair = self.pair().is_some();
        if is_pair && let Edn::Vector(pair) | Edn::List(pair) = &mut self.value {
            self.key = Some(pair.remove(0));
            self.value = pair.remove(0);
        }
        is_pair
    }
}

/// The kind of an [`Event`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum EventKind {
    /// `:invoke`: the client sent the request.
    Invoke,
    /// `:ok`: the operation succeeded.
    Ok,
    /// `:fail`: the operation had no effect, and never will.
    Fail,
    /// `:info`: the outcome is unknown.
    Info,
}

/// The notation of an [`Event`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Notation {
    /// A log of a Jepsen test of any version, such as `INFO  jepsen.util - 0 :invoke :read nil`,
    /// or its `history.txt`.
    Log,
    /// Maps in EDN or JSON.
    Edn,
}

/// What is wrong with an event that stores `nil`.
pub(super) const WRITES_NIL: &str =
    "this event has the value nil, which a read cannot tell from no value; record another value";

pub(super) fn kind_of(kind: &Edn, place: Place) -> Result<EventKind, FormatError> {
    match kind.keyword() {
        Some("invoke") => Ok(EventKind::Invoke),
        Some("ok") => Ok(EventKind::Ok),
        Some("fail") => Ok(EventKind::Fail),
        Some("info") => Ok(EventKind::Info),
        _ => Err(meaningless(
            place,
            format!("found the type {kind}, expected :invoke, :ok, :fail or :info"),
        )),
    }
}

pub(super) fn function_of(function: &Edn, place: Place) -> Result<String, FormatError> {
    match function {
        Edn::Keyword(name) | Edn::Text(name) | Edn::Symbol(name) => Ok(name.clone()),
        other => Err(meaningless(
            place,
            format!("found the function {other}, expected a keyword such as :read"),
        )),
    }
}

/// The `:key` of a file whose reader has no place for several.
#[derive(Default)]
pub(super) struct OnlyKey(Option<(Edn, Place)>);

impl OnlyKey {
    /// Fails if an earlier event had another key.
    pub(super) fn check(&mut self, key: Option<&Edn>, place: Place) -> Result<(), FormatError> {
        let Some(key) = key.filter(|key| !key.is_nil()) else {
            return Ok(());
        };
        let (first, other) = self.0.get_or_insert_with(|| (key.clone(), place));
        if first == key {
            return Ok(());
        }
        let reason = format!(
            "found the :key {key} after the :key {first} in line {}, but this check would mix \
             them up; write a file for each :key",
            other.line
        );
        Err(meaningless(place, reason))
    }
}
