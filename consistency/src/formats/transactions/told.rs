//! Reads the actions of a transaction, and what they returned.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use std::io::BufRead;

use bytes::Bytes;

use crate::formats::FormatError;
use crate::formats::edn::{Edn, Parser};
use crate::formats::event::WRITES_NIL;
use crate::{Action, Seen};

/// The `:value` of an event, such as `[[:append 1 2] [:r 1 [2]]]`. It is reused for all events, and
/// holds the text of all keys and values in one piece, so that a long history needs few
/// allocations.
#[derive(Default)]
pub(super) struct Told {
    pub(super) text: Vec<u8>,
    /// Where the keys and values end in the text. Each begins where the one before ends.
    ends: Vec<u32>,
    micros: Vec<Micro>,
    /// The name of the last action.
    function: Vec<u8>,
    /// Why the value is no transaction.
    pub(super) problem: Option<String>,
    /// Whether an action was `:add`, or a read returned a set, such as `#{1 2}`.
    pub(super) has_sets: bool,
    /// Whether an action was `:append`, and whether a read returned a list of several values.
    has_appends: bool,
    has_orders: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Read,
    Write,
    Append,
}

/// One action. Its key comes first in the text, and then its values.
struct Micro {
    kind: Kind,
    key: usize,
    values: usize,
    /// Whether the value is a list.
    is_list: bool,
}

impl Told {
    pub(super) fn read<R: BufRead>(&mut self, parser: &mut Parser<R>) -> Result<(), FormatError> {
        self.clear();
        let close = match parser.skip()? {
            Some(b'[') => b']',
            Some(b'(') => b')',
            _ => {
                let value = parser.value()?.unwrap_or(Edn::Nil);
                self.expected(&value, "a transaction such as [[:append 1 2] [:r 1 nil]]");
                return Ok(());
            }
        };
        parser.input.next()?;
        loop {
            match parser.skip()? {
                Some(byte) if byte == close => {
                    parser.input.next()?;
                    return Ok(());
                }
                Some(b'[') => self.micro(parser, b']')?,
                Some(b'(') => self.micro(parser, b')')?,
                Some(_) => {
                    let value = parser.value()?.unwrap_or(Edn::Nil);
                    self.expected(&value, MICRO);
                }
                None => return Err(parser.input.unexpected("a value or a closing bracket")),
            }
        }
    }

    pub(super) fn clear(&mut self) {
        self.text.clear();
        self.ends.clear();
        self.micros.clear();
        self.problem = None;
    }

    /// Whether the value has at least one valid action.
    pub(super) fn has_actions(&self) -> bool {
        !self.micros.is_empty()
    }

    /// Whether the file has shown the order of a list.
    pub(super) const fn has_lists(&self) -> bool {
        self.has_appends && self.has_orders
    }

    fn expected(&mut self, found: &Edn, expected: &str) {
        self.problem
            .get_or_insert_with(|| format!("found {found}, expected {expected}"));
    }

    fn micro<R: BufRead>(&mut self, parser: &mut Parser<R>, close: u8) -> Result<(), FormatError> {
        parser.input.next()?;
        self.function.clear();
        let key = self.ends.len();
        if parser.skip()? == Some(close) {
            return self.other(parser, close, None, key);
        }
        let other = parser.name(&mut self.function)?;
        let kind = match &self.function[..] {
            b"r" | b"read" => Kind::Read,
            b"w" | b"write" => Kind::Write,
            b"append" | b"add" | b"inc" | b"increment" => Kind::Append,
            _ => return self.other(parser, close, other, key),
        };
        self.has_sets |= self.function == b"add";
        self.has_appends |= self.function == b"append";
        if parser.skip()? == Some(close) {
            return self.other(parser, close, None, key);
        }
        self.value(parser)?;
        let values = self.ends.len();
        let is_list = match parser.skip()? {
            Some(b'[') if kind == Kind::Read => self.list(parser, b']')?,
            Some(b'(') if kind == Kind::Read => self.list(parser, b')')?,
            Some(b'#') if kind == Kind::Read => {
                let value = parser.value()?.unwrap_or(Edn::Nil);
                self.has_sets |= matches!(value, Edn::Set(_));
                self.whole(&value)
            }
            // Elle takes `[:r key]` for `[:r key nil]`.
            Some(byte) if byte == close && kind == Kind::Read => self.whole(&Edn::Nil),
            Some(byte) if byte == close => {
                return self.other(parser, close, None, key);
            }
            _ => {
                self.value(parser)?;
                false
            }
        };
        if parser.skip()? != Some(close) {
            return self.other(parser, close, None, key);
        }
        parser.input.next()?;
        if kind == Kind::Write && self.text[self.span(values)] == *b"nil" {
            self.problem.get_or_insert_with(|| WRITES_NIL.into());
        }
        self.micros.push(Micro {
            kind,
            key,
            values,
            is_list,
        });
        Ok(())
    }

    /// Reads the rest of something that is no action. It begins with `first` or the last function,
    /// and the values from `key` on.
    fn other<R: BufRead>(
        &mut self,
        parser: &mut Parser<R>,
        close: u8,
        first: Option<Edn>,
        key: usize,
    ) -> Result<(), FormatError> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let function = (!self.function.is_empty()).then(|| Edn::Keyword(text(&self.function)));
        let mut parts = Vec::from_iter(first.or(function));
        let read = (key..self.ends.len()).map(|number| text(&self.text[self.span(number)]));
        parts.extend(read.map(Edn::Symbol));
        while let Some(part) = parser.element(close)? {
            parts.push(part);
        }
        self.expected(&Edn::Vector(parts), MICRO);
        Ok(())
    }

    fn value<R: BufRead>(&mut self, parser: &mut Parser<R>) -> Result<(), FormatError> {
        parser.text_of(&mut self.text)?;
        self.ends.push(self.text.len() as u32);
        Ok(())
    }

    fn list<R: BufRead>(&mut self, parser: &mut Parser<R>, close: u8) -> Result<bool, FormatError> {
        parser.input.next()?;
        let first = self.ends.len();
        loop {
            parser.integers(&mut self.text, &mut self.ends)?;
            if parser.skip()? == Some(close) {
                break;
            }
            self.value(parser)?;
        }
        self.has_orders |= self.ends.len() > first + 1;
        parser.input.next()?;
        Ok(true)
    }

    /// Adds a value that was parsed. Returns whether it is a list.
    fn whole(&mut self, value: &Edn) -> bool {
        let elements = value.elements();
        for value in elements.unwrap_or_else(|| core::slice::from_ref(value)) {
            self.text.extend_from_slice(format!("{value}").as_bytes());
            self.ends.push(self.text.len() as u32);
        }
        elements.is_some()
    }

    /// Returns the actions.
    pub(super) fn actions(&self) -> Vec<Action> {
        let text = Bytes::copy_from_slice(&self.text);
        let part = |number: usize| text.slice(self.span(number));
        let action = |micro: &Micro| {
            let key = part(micro.key);
            match micro.kind {
                Kind::Read => Action::Read { key },
                Kind::Write => Action::Write {
                    key,
                    value: part(micro.values),
                },
                Kind::Append => Action::Append {
                    key,
                    value: part(micro.values),
                },
            }
        };
        self.micros.iter().map(action).collect()
    }

    /// Returns what the actions returned.
    pub(super) fn seen(&self) -> Vec<Seen> {
        let text = Bytes::copy_from_slice(&self.text);
        let part = |number: usize| text.slice(self.span(number));
        let ends = self.micros.iter().skip(1).map(|micro| micro.key);
        let seen = |(micro, end): (&Micro, usize)| match micro.kind {
            Kind::Write | Kind::Append => Seen::Done,
            Kind::Read if micro.is_list => Seen::List((micro.values..end).map(part).collect()),
            Kind::Read => {
                let value = part(micro.values);
                Seen::Value((value != "nil").then_some(value))
            }
        };
        let ends = ends.chain([self.ends.len()]);
        self.micros.iter().zip(ends).map(seen).collect()
    }

    /// Whether the answer is for a transaction with these actions.
    pub(super) fn answers(&self, actions: &[Action]) -> bool {
        let part = |number: usize| self.text.get(self.span(number)).unwrap_or_default();
        let is_same = |(micro, action): (&Micro, &Action)| {
            let has_value = match (action, micro.kind) {
                (Action::Read { .. }, Kind::Read) => true,
                (Action::Write { value, .. }, Kind::Write)
                | (Action::Append { value, .. }, Kind::Append) => value == part(micro.values),
                _ => false,
            };
            has_value && action.key() == part(micro.key)
        };
        self.micros.len() == actions.len() && self.micros.iter().zip(actions).all(is_same)
    }

    fn span(&self, number: usize) -> core::ops::Range<usize> {
        let from = number
            .checked_sub(1)
            .and_then(|before| self.ends.get(before));
        let to = self.ends.get(number).copied().unwrap_or(0) as usize;
        from.copied().unwrap_or(0) as usize..to
    }
}

const MICRO: &str = "[:r key value], [:w key value] or [:append key value]";
