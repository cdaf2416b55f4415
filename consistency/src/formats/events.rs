use alloc::collections::VecDeque;
use alloc::string::ToString;
use std::io::BufRead;

use super::clients::Clients;
use super::edn::{Edn, Parser};
use super::error::{FormatError, Place, meaningless};
use super::event::{Event, EventKind, Notation, function_of, kind_of};
use super::input::{Input, Unmarked};
use super::limits::ReadLimits;
use super::log::{Layout, next_in_log};
use super::moment::moment_of;
use super::timeline::{Timeline, When};

/// Reads the events of a file, except those of the nemesis.
pub(super) struct Events<'a, R> {
    /// Whether the model has the operation of an event.
    is_operation: &'a dyn Fn(&Event) -> bool,
    parser: Parser<R>,
    source: Source,
    limits: ReadLimits,
    pub(super) clients: Clients,
    pub(super) timeline: Timeline,
    /// The places of the events that are marked as final, in the order of the file.
    pub(super) finals: VecDeque<Place>,
}

/// The notation of a file, with what is known about its form.
pub(super) enum Source {
    Log(Layout),
    Maps(Frame),
}

impl Source {
    pub(super) const fn new(notation: Notation) -> Self {
        match notation {
            Notation::Log => Self::Log(Layout::Unknown),
            Notation::Edn => Self::Maps(Frame::Unknown),
        }
    }
}

/// Counts one more record. Fails if the limit is reached.
pub(super) const fn count_record(
    count: &mut usize,
    place: Place,
    limits: ReadLimits,
) -> Result<(), FormatError> {
    let limit = limits.records;
    if *count == limit {
        return Err(FormatError::TooMany { place, limit });
    }
    *count += 1;
    Ok(())
}

/// The brackets around all events of a file.
#[derive(Clone, Copy)]
pub(super) enum Frame {
    /// Not read yet.
    Unknown,
    /// No brackets.
    Bare,
    /// A list or vector that ends with this byte.
    Ends(u8),
    /// The closing bracket was read. Only comments may follow.
    Closed,
}

impl<'a, R: BufRead> Events<'a, Unmarked<R>> {
    pub(super) fn open(
        reader: R,
        notation: Notation,
        limits: ReadLimits,
        is_operation: &'a dyn Fn(&Event) -> bool,
    ) -> Result<Self, FormatError> {
        Ok(Self {
            is_operation,
            parser: Parser::new(Input::open(reader, limits.line_bytes)?, limits.depth),
            source: Source::new(notation),
            limits,
            clients: Clients::default(),
            timeline: Timeline::default(),
            finals: VecDeque::new(),
        })
    }
}

impl<R: BufRead> Events<'_, R> {
    /// Returns the next event; `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<Event>, FormatError> {
        let mut when = When::default();
        let mut is_final = false;
        let clients = &mut self.clients;
        let next = loop {
            let next = match &mut self.source {
                Source::Log(layout) => {
                    next_in_log(&mut self.parser.input, layout, self.limits, clients)?
                }
                Source::Maps(frame) => {
                    next_in_edn(&mut self.parser, frame, clients, &mut when, &mut is_final)?
                }
            };
            match &next {
                Some(event) if clients.dismisses(event.place, || (self.is_operation)(event))? => {
                    let time = moment_of(when.time.as_ref(), event.place).unwrap_or(None);
                    clients.note(format_args!(":{} {}", event.function, event.value), time);
                }
                _ => break next,
            }
        };
        if let Some(event) = &next {
            count_record(&mut clients.events, event.place, self.limits)?;
            self.timeline
                .add(event.place, event.process, event.kind, &when, clients)?;
            self.finals.extend(is_final.then_some(event.place));
        }
        Ok(next)
    }
}

/// What is wrong with an event without a type.
pub(super) const NO_TYPE: &str = "this event has no :type; write :invoke, :ok, :fail or :info";

/// Moves to the map of the next event, and returns its position; `None` at the end.
pub(super) fn next_map<R: BufRead>(
    parser: &mut Parser<R>,
    frame: &mut Frame,
) -> Result<Option<Place>, FormatError> {
    parser.input.begin();
    let mut tag = None;
    loop {
        let next = parser.skip()?;
        let place = tag.unwrap_or_else(|| parser.input.place());
        match (next, *frame) {
            (Some(bracket @ (b'[' | b'(')), Frame::Unknown) => {
                parser.input.advance(bracket)?;
                parser.input.begin();
                *frame = Frame::Ends(if bracket == b'[' { b']' } else { b')' });
            }
            // Jepsen's own records are maps with a tag.
            (Some(b'#' | b'/'), _) => tag = parser.skip_prefix()?.then_some(place),
            (Some(_), Frame::Closed) => return Err(parser.input.unexpected("the end of the file")),
            (Some(b'{'), _) => {
                if let Frame::Unknown = frame {
                    *frame = Frame::Bare;
                }
                return Ok(Some(place));
            }
            (None, Frame::Ends(_)) => {
                return Err(parser.input.unexpected("a value or a closing bracket"));
            }
            (None, _) => return Ok(None),
            (Some(byte), Frame::Ends(close)) if byte == close => {
                parser.input.advance(byte)?;
                *frame = Frame::Closed;
            }
            _ => {
                return Err(meaningless(
                    place,
                    "expected an event, such as `{:process 0, :type :invoke, :f :read}`",
                ));
            }
        }
    }
}

fn next_in_edn<R: BufRead>(
    parser: &mut Parser<R>,
    frame: &mut Frame,
    clients: &mut Clients,
    when: &mut When,
    is_final: &mut bool,
) -> Result<Option<Event>, FormatError> {
    loop {
        let Some(place) = next_map(parser, frame)? else {
            return Ok(None);
        };
        let mut map = parser.value()?.unwrap_or(Edn::Nil);
        let kind = map.get("type").ok_or_else(|| meaningless(place, NO_TYPE));
        let kind = kind.and_then(|kind| kind_of(kind, place));
        let is_note = matches!(kind, Ok(EventKind::Info) | Err(_));
        let process = match map.get("process") {
            Some(process) => match clients.number(process, is_note, place)? {
                Some(process) => Some(process),
                None => {
                    let [function, value] =
                        ["f", "value"].map(|it| map.get(it).unwrap_or(&Edn::Nil));
                    let time = moment_of(map.get("time"), place).unwrap_or(None);
                    clients.note(format_args!("{function} {value}"), time);
                    continue;
                }
            },
            None => None,
        };
        let used = || ["process", "f", "key", "value"].map(|field| map.get(field));
        parser.input.check_text(used)?;
        when.time = map.get("time").cloned();
        when.index = map.get("index").cloned();
        let mark = map.get("final?").or_else(|| map.get("final"));
        *is_final = !matches!(mark, None | Some(Edn::Nil | Edn::Bool(false)));
        return Ok(Some(Event {
            place,
            notation: Notation::Edn,
            process,
            kind: kind?,
            // Elle's examples have transactions only, and leave out `:f`.
            function: match map.get("f") {
                None | Some(Edn::Nil) => "txn".into(),
                Some(function) => function_of(function, place)?,
            },
            key: map.get("key").filter(|key| !key.is_nil()).cloned(),
            value: map.take("value").unwrap_or(Edn::Nil),
            error: map
                .get("error")
                .filter(|error| !error.is_nil())
                .map(ToString::to_string),
        }));
    }
}
