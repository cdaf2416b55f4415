//! Reads the events of a file of transactions.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use std::io::BufRead;

use super::told::Told;
use crate::formats::ReadLimits;
use crate::formats::clients::Clients;
use crate::formats::edn::{Edn, Parser};
use crate::formats::error::{FormatError, Place, meaningless};
use crate::formats::event::{EventKind, Notation, OnlyKey, function_of, kind_of};
use crate::formats::events::{NO_TYPE, Source, next_map};
use crate::formats::input::{Input, Unmarked};
use crate::formats::log::next_in_log;
use crate::formats::timeline::When;

/// The events of a file, except those of the nemesis.
pub(super) struct Transacted<R> {
    parser: Parser<R>,
    source: Source,
    limits: ReadLimits,
    /// The value of the last event.
    pub(super) told: Told,
    pub(super) clients: Clients,
    /// The name of the last field of an event.
    field: Vec<u8>,
    only_key: OnlyKey,
}

/// What an event says besides its value.
pub(super) struct Event {
    pub(super) place: Place,
    /// `None` if the event has no `:process`.
    pub(super) process: Option<u64>,
    pub(super) kind: EventKind,
    /// The `:f`, unless it is `:txn` or missing.
    pub(super) function: Option<String>,
    pub(super) when: When,
}

/// The fields of a map besides its value, as the file has them.
#[derive(Default)]
struct Fields {
    process: Option<Edn>,
    kind: Option<Result<EventKind, FormatError>>,
    function: Option<Edn>,
    key: Option<Edn>,
    when: When,
}

impl<R: BufRead> Transacted<Unmarked<R>> {
    pub(super) fn open(
        reader: R,
        notation: Notation,
        limits: ReadLimits,
    ) -> Result<Self, FormatError> {
        Ok(Self {
            parser: Parser::new(Input::open(reader, limits.line_bytes)?, limits.depth),
            source: Source::new(notation),
            limits,
            told: Told::default(),
            clients: Clients::default(),
            field: Vec::new(),
            only_key: OnlyKey::default(),
        })
    }
}

impl<R: BufRead> Transacted<R> {
    /// Reads the next event; `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<Event>, FormatError> {
        loop {
            let place = match &mut self.source {
                Source::Maps(frame) => next_map(&mut self.parser, frame)?,
                Source::Log(layout) => {
                    let input = &mut self.parser.input;
                    let event = next_in_log(input, layout, self.limits, &mut self.clients)?;
                    match event.map(|event| self.logged(event)).transpose()? {
                        Some(event) if self.dismisses(event.place, event.function.is_some())? => {
                            continue;
                        }
                        event => return Ok(event),
                    }
                }
            };
            let Some(place) = place else {
                return Ok(None);
            };
            let fields = self.fields(place)?;
            let kind = fields
                .kind
                .unwrap_or_else(|| Err(meaningless(place, NO_TYPE)));
            let is_note = matches!(kind, Ok(EventKind::Info) | Err(_)) && !self.told.has_actions();
            let process = match &fields.process {
                Some(process) => match self.clients.number(process, is_note, place)? {
                    Some(process) => Some(process),
                    None => continue,
                },
                None => None,
            };
            if self.dismisses(place, fields.function.is_some())? {
                continue;
            }
            let value = || String::from_utf8_lossy(&self.told.text);
            let used = || (&fields.process, &fields.key, value());
            self.parser.input.check_text(used)?;
            let function = fields.function.map(|name| function_of(&name, place));
            // The error for a single operation comes first, as it says more.
            if self.told.problem.is_none() {
                self.only_key.check(fields.key.as_ref(), place)?;
            }
            return Ok(Some(Event {
                place,
                process,
                kind: kind?,
                function: function.transpose()?,
                when: fields.when,
            }));
        }
    }

    /// Returns whether the last event is a note. With `:txn` or without an `:f`, it is a
    /// transaction even if it is invalid.
    fn dismisses(&mut self, place: Place, has_other_function: bool) -> Result<bool, FormatError> {
        let told = &self.told;
        let is_transaction = || !has_other_function || told.has_actions() || told.problem.is_none();
        self.clients.dismisses(place, is_transaction)
    }

    /// Reads the map that begins with the next byte. Builds no values, as files have millions.
    fn fields(&mut self, place: Place) -> Result<Fields, FormatError> {
        let parser = &mut self.parser;
        let name = &mut self.field;
        let mut fields = Fields::default();
        let mut has_value = false;
        parser.input.next()?;
        self.told.clear();
        while parser.skip()? != Some(b'}') {
            parser.key(name)?;
            let field = match &name[..] {
                b"value" => {
                    self.told.read(parser)?;
                    has_value = true;
                    continue;
                }
                b"type" | b"f" => {
                    let is_type = name == b"type";
                    let other = parser.name(name)?;
                    let keyword = || Edn::Keyword(String::from_utf8_lossy(name).into_owned());
                    let value = || other.unwrap_or_else(keyword);
                    match &name[..] {
                        b"txn" if !is_type => {}
                        b"invoke" if is_type => fields.kind = Some(Ok(EventKind::Invoke)),
                        b"ok" if is_type => fields.kind = Some(Ok(EventKind::Ok)),
                        _ if is_type => fields.kind = Some(kind_of(&value(), place)),
                        _ => fields.function = Some(value()).filter(|value| !value.is_nil()),
                    }
                    continue;
                }
                b"process" => &mut fields.process,
                b"key" => &mut fields.key,
                b"time" => &mut fields.when.time,
                b"index" => &mut fields.when.index,
                _ => &mut None,
            };
            *field = parser.value()?;
            if field.is_none() {
                return Err(parser
                    .input
                    .unexpected("a value for the last key of the map"));
            }
        }
        parser.input.next()?;
        if !has_value {
            self.told.problem =
                Some("this event has no :value; write its transaction there".into());
        }
        Ok(fields)
    }

    fn logged(&mut self, event: crate::formats::Event) -> Result<Event, FormatError> {
        let value = format!("{}", event.value);
        let input = Input::new(value.as_bytes(), usize::MAX);
        self.told.read(&mut Parser::new(input, self.limits.depth))?;
        Ok(Event {
            place: event.place,
            process: event.process,
            kind: event.kind,
            function: Some(event.function).filter(|function| function != "txn"),
            when: When::default(),
        })
    }
}
