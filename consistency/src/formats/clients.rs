//! Tells the clients of a test from its other processes, and numbers the clients that have names.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Display;

use quorate_clocks::internal::excerpt;

use super::edn::Edn;
use super::error::{FormatError, Place, meaningless};
use super::ignored::Ignored;
use super::moment::Moment;
use crate::Operation;

/// While a file is read, clients with names have numbers from here on. No number in a file is as
/// large.
const FIRST_NAMED: u64 = 1 << 63;

/// The maximum number of notes that are kept, and of characters of each.
const MAX_NOTES: usize = 100_000;
const NOTE_CHARACTERS: usize = 200;

/// An event of a process that is no client, such as the nemesis.
pub(super) struct Note {
    pub(super) text: String,
    pub(super) time: Option<Moment>,
    /// The number of events of clients that stand before it in the file.
    pub(super) events_before: usize,
}

#[derive(Default)]
pub(super) struct Clients {
    numbers: BTreeMap<String, u64>,
    /// The names, in the order of their first events.
    names: Vec<String>,
    /// Whether the last event has made its process a client.
    is_new: bool,
    /// The first event of each process that was dismissed.
    dismissed: BTreeMap<String, Place>,
    /// The number of events of processes that are no clients.
    pub(super) others: usize,
    pub(super) notes: Vec<Note>,
    /// The number of events of clients so far.
    pub(super) events: usize,
}

impl Clients {
    /// Keeps what a process that is no client did.
    pub(super) fn note(&mut self, what: impl Display, time: Option<Moment>) {
        if self.notes.len() < MAX_NOTES {
            self.notes.push(Note {
                text: excerpt(NOTE_CHARACTERS, |_| 1, |to| write!(to, "{what}")),
                time,
                events_before: self.events,
            });
        }
    }

    /// Returns the number of the client that an event names; `None` for a process that does not use
    /// the store.
    ///
    /// That is the nemesis, and every process with a name whose events have all been notes. A note
    /// is an `:info`, or has no valid `:type`.
    pub(super) fn number(
        &mut self,
        process: &Edn,
        is_note: bool,
        place: Place,
    ) -> Result<Option<u64>, FormatError> {
        let name = match process {
            Edn::Integer(number) => {
                return u64::try_from(*number).map(Some).map_err(|_| {
                    let reason =
                        format!("the process {number} is negative; number the processes from 0");
                    meaningless(place, reason)
                });
            }
            Edn::Keyword(name) | Edn::Text(name) => name,
            other => {
                let expected = "a number, or a keyword such as :nemesis";
                let reason = format!("found the process {other}, expected {expected}");
                return Err(meaningless(place, reason));
            }
        };
        // Some tools write numbers as strings.
        let number = name.parse().ok().filter(|number| *number < FIRST_NAMED);
        if let Some(number) = number.or_else(|| self.numbers.get(name).copied()) {
            return Ok(Some(number));
        }
        if is_note || name.contains("nemesis") {
            self.others += 1;
            return Ok(None);
        }
        let number = FIRST_NAMED + self.names.len() as u64;
        self.numbers.insert(name.clone(), number);
        self.names.push(name.clone());
        self.is_new = true;
        Ok(Some(number))
    }

    /// Returns whether the event that was numbered last is a note after all: its process has a
    /// name, and no operation so far.
    ///
    /// Fails at the first operation of such a process, because the history of that client would be
    /// incomplete.
    pub(super) fn dismisses(
        &mut self,
        place: Place,
        is_operation: impl FnOnce() -> bool,
    ) -> Result<bool, FormatError> {
        let is_new = core::mem::take(&mut self.is_new);
        let Some(name) = self.names.last().filter(|_| is_new) else {
            return Ok(false);
        };
        if is_operation() {
            return self.dismissed.get(name).map_or(Ok(false), |other| {
                let reason = format!(
                    "process {name} is a client, but its event in line {} is no operation; remove \
                     that event, or give it another :process",
                    other.line
                );
                Err(meaningless(place, reason))
            });
        }
        self.numbers.remove(name);
        self.dismissed.entry(name.clone()).or_insert(place);
        self.names.pop();
        self.others += 1;
        Ok(true)
    }

    /// Returns a process as the file writes it.
    pub(super) fn name(&self, process: u64) -> String {
        let name = self.named(process).map(|at| self.names[at].clone());
        name.unwrap_or_else(|| process.to_string())
    }

    fn named(&self, process: u64) -> Option<usize> {
        let at = usize::try_from(process.checked_sub(FIRST_NAMED)?).ok()?;
        (at < self.names.len()).then_some(at)
    }

    /// Assigns a small number to each named client, and notes the names. `c7` gets the number 7 if
    /// that is free.
    pub(super) fn apply<I, O>(self, operations: &mut [Operation<I, O>], ignored: &mut Ignored) {
        ignored.others += self.others;
        if self.names.is_empty() {
            return;
        }
        let mut taken: BTreeSet<u64> = operations.iter().map(|one| one.process).collect();
        let mut free = 0;
        let mut number_of = |name: &String| {
            let digits = name.rsplit(|c: char| !c.is_ascii_digit()).next();
            let own = digits.and_then(|digits| digits.parse::<u32>().ok());
            let mut number = own.map_or(free, u64::from);
            while !taken.insert(number) {
                number = free;
                free += 1;
            }
            number
        };
        let numbers: Vec<u64> = self.names.iter().map(&mut number_of).collect();
        for operation in operations {
            if let Some(at) = self.named(operation.process) {
                operation.process = numbers[at];
            }
        }
        ignored.names.extend(self.names.into_iter().zip(numbers));
    }
}
