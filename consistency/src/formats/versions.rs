//! Recognizes values that carry a version.
//!
//! Some stores return a version with each value, and their tests record both, as `[version value]`.
//! A request cannot know the version, and has `[nil value]` or the value alone. A model compares
//! whole values, so it gets the value without the version.

use alloc::collections::VecDeque;
use std::io::BufRead;

use super::edn::Edn;
use super::error::FormatError;
use super::event::{Event, EventKind};
use super::events::Events;
use super::ignored::Ignored;

/// The maximum number of events that are read ahead to find an answered write.
const AHEAD: usize = 1_000;

/// Reads events, and removes the versions from their values.
pub(super) struct Unversioned<'a, R> {
    /// The events that were read ahead, and the error that ended them.
    first: VecDeque<Event>,
    error: Option<FormatError>,
    pub(super) rest: Events<'a, R>,
    versions: Option<Versions>,
}

impl<'a, R: BufRead> Unversioned<'a, R> {
    /// Reads up to an answered write, which tells whether the store returns versions.
    pub(super) fn open(rest: Events<'a, R>) -> Self {
        let mut events = Self {
            first: VecDeque::new(),
            error: None,
            rest,
            versions: None,
        };
        while events.first.len() < AHEAD {
            match events.rest.next() {
                Ok(Some(event)) => events.first.push_back(event),
                Ok(None) => break,
                Err(error) => {
                    events.error = Some(error);
                    break;
                }
            }
            if let Some((request, answer)) = last_write(&events.first) {
                events.versions = Versions::find(&request.value, &answer.value);
                if events.versions.is_some() || request.value == answer.value {
                    break;
                }
            }
        }
        events
    }

    /// Returns the next event; `None` at the end. Counts the versions.
    pub(super) fn next(&mut self, ignored: &mut Ignored) -> Result<Option<Event>, FormatError> {
        let next = match (self.first.pop_front(), self.error.take()) {
            (Some(event), error) => {
                self.error = error;
                Some(event)
            }
            (None, Some(error)) => return Err(error),
            (None, None) => self.rest.next()?,
        };
        let Some(mut event) = next else {
            return Ok(None);
        };
        if let Some(versions) = &self.versions {
            ignored.versions += usize::from(versions.remove(&mut event));
        }
        Ok(Some(event))
    }
}

/// Returns the last event and its request, if it answers a write.
fn last_write(events: &VecDeque<Event>) -> Option<(&Event, &Event)> {
    let answer = events.back().filter(|event| event.kind == EventKind::Ok)?;
    let is_request =
        |event: &&Event| event.kind == EventKind::Invoke && event.process == answer.process;
    let request = events.iter().rev().find(is_request)?;
    (request.function == "write").then_some((request, answer))
}

/// Where the value stands beside its version.
struct Versions {
    /// Whether the key comes first, as in `[key [version value]]`.
    has_key: bool,
    /// Whether requests have a place for the version, as in `[nil value]`.
    in_requests: bool,
    part: Part,
}

enum Part {
    Element { at: usize, of: usize },
    Field(Edn),
}

impl Versions {
    /// Compares an answered write with its request. Returns `None` if the answer has no version.
    fn find(request: &Edn, answer: &Edn) -> Option<Self> {
        if request == answer {
            return None;
        }
        let beside_key = match (request.elements(), answer.elements()) {
            (Some([key, request]), Some([same, answer])) if key == same && !key.is_nil() => {
                Some((request, answer))
            }
            _ => None,
        };
        let (request, answer) = beside_key.unwrap_or((request, answer));
        let own = only_value(request);
        Some(Self {
            has_key: beside_key.is_some(),
            in_requests: own.is_some(),
            part: Part::find(own.unwrap_or(request), answer)?,
        })
    }

    /// Removes the version from an event. Returns whether there was one.
    fn remove(&self, event: &mut Event) -> bool {
        if event.kind == EventKind::Invoke && !self.in_requests {
            return false;
        }
        let value = match &mut event.value {
            Edn::Vector(pair) | Edn::List(pair) if self.has_key => pair.get_mut(1),
            _ if self.has_key => None,
            value => Some(value),
        };
        let Some(value) = value else {
            return false;
        };
        match self.part.take(value) {
            Some(own) => {
                *value = own;
                event.kind == EventKind::Ok
            }
            None => false,
        }
    }
}

/// Returns the value of a request that leaves a place for the version, such as `[nil value]` or
/// `{:value 3}`.
fn only_value(request: &Edn) -> Option<&Edn> {
    match request {
        Edn::Vector(all) | Edn::List(all) if all.len() > 1 => {
            only(all.iter().filter(|value| !value.is_nil()))
        }
        Edn::Map(entries) => {
            let values = entries.iter().map(|(_, value)| value);
            only(values.filter(|value| !value.is_nil()))
        }
        _ => None,
    }
}

impl Part {
    fn find(value: &Edn, answer: &Edn) -> Option<Self> {
        match answer {
            Edn::Vector(all) | Edn::List(all) => {
                let same = all.iter().enumerate().filter(|(_, one)| *one == value);
                let (at, _) = only(same)?;
                Some(Self::Element { at, of: all.len() })
            }
            Edn::Map(entries) => {
                let (field, _) = only(entries.iter().filter(|(_, one)| one == value))?;
                Some(Self::Field(field.clone()))
            }
            _ => None,
        }
    }

    fn take(&self, from: &Edn) -> Option<Edn> {
        match (self, from) {
            (Self::Element { at, of }, Edn::Vector(all) | Edn::List(all)) if all.len() == *of => {
                all.get(*at).cloned()
            }
            (Self::Field(field), Edn::Map(entries)) => {
                let entry = entries.iter().find(|(key, _)| key == field);
                entry.map(|(_, value)| value.clone())
            }
            _ => None,
        }
    }
}

/// Returns the element of an iterator that has only one.
fn only<T>(mut all: impl Iterator<Item = T>) -> Option<T> {
    let first = all.next()?;
    all.next().is_none().then_some(first)
}
