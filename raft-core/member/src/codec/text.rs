//! Encoded values as text that people can read, and that gives the same value again.
//!
//! The text is JSON, with these differences: a key can be any value, texts have the escapes of
//! Rust, and there are `NaN`, `inf`, `Some(null)`, `bytes(00ff)`, and `raw(d40100)` for all else.

use std::fmt::Write as _;

use super::decode::{Head, split_head};
use super::encode::write_head;
use super::walk::{Plain, Shape};
use super::{Encoding, MARK, MAX_DEPTH, read};

/// A value that does not fit gets a line for each part.
const COLUMNS: usize = 100;

pub(crate) enum Tree {
    /// Nil, a bool, a number or a text, as it is written.
    Leaf(String),
    Bytes(Vec<u8>),
    Some(Box<Self>),
    List(Vec<Self>),
    Map(Vec<(Self, Self)>),
}

impl Tree {
    /// The value in the result of an encoder, or of [`Parser::encoded`].
    pub(crate) fn of(bytes: &[u8]) -> Self {
        let mut value = bytes.strip_prefix(&[MARK]).unwrap_or(bytes);
        Self::take(&mut value).expect("the bytes are a whole value")
    }

    fn take(bytes: &mut &[u8]) -> Option<Self> {
        let (head, rest) = split_head(bytes).ok()?;
        let own = &bytes[..bytes.len() - rest.len()];
        *bytes = rest;
        Some(match head {
            Head::Mark => Self::Some(Box::new(Self::take(bytes)?)),
            Head::Bytes(content) => Self::Bytes(content.to_vec()),
            Head::List(length) => {
                let items = (0..length).map(|_| Self::take(bytes));
                Self::List(items.collect::<Option<_>>()?)
            }
            Head::Map(length) => {
                let entries = (0..length).map(|_| Some((Self::take(bytes)?, Self::take(bytes)?)));
                Self::Map(entries.collect::<Option<_>>()?)
            }
            _ => Self::Leaf(leaf(own)),
        })
    }

    /// `indent` is that of the current line. With `None`, the value takes no further line.
    pub(crate) fn text(&self, indent: Option<usize>) -> String {
        let inner = indent.map(|it| it + 2);
        let (open, parts, close) = match self {
            Self::Leaf(text) => return text.clone(),
            Self::Bytes(bytes) => return format!("bytes({})", hex(bytes)),
            Self::Some(content) => return format!("Some({})", content.text(None)),
            Self::List(items) => (
                '[',
                Vec::from_iter(items.iter().map(|it| it.text(inner))),
                ']',
            ),
            Self::Map(entries) => {
                let entry = |(key, value): &(Self, Self)| {
                    format!("{}: {}", key.text(None), value.text(inner))
                };
                ('{', entries.iter().map(entry).collect(), '}')
            }
        };
        let line = format!("{open}{}{close}", parts.join(", "));
        let Some(indent) = indent.filter(|it| it + line.len() > COLUMNS) else {
            return line;
        };
        let margin = " ".repeat(indent);
        let lines = parts.join(&format!(",\n{margin}  "));
        format!("{open}\n{margin}  {lines}\n{margin}{close}")
    }
}

fn leaf(bytes: &[u8]) -> String {
    let number = || read::<u64>(bytes).map(|it| it.to_string());
    let text = match bytes[0] {
        0xa0..=0xbf | 0xd9..=0xdb => read::<String>(bytes).map(|it| format!("{it:?}")),
        0xc0 => Ok("null".to_owned()),
        0xc2 | 0xc3 => read::<bool>(bytes).map(|it| it.to_string()),
        0xca | 0xcb => read::<f64>(bytes).map(|it| format!("{it:?}")),
        _ => number().or_else(|_| read::<i64>(bytes).map(|it| it.to_string())),
    };
    text.unwrap_or_else(|_| format!("raw({})", hex(bytes)))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Reads words and values. White space, and comments from `#` on, are between them. Each method
/// returns `None` for a mistake in the text.
pub(crate) struct Parser<'a> {
    pub(crate) rest: &'a str,
}

impl<'a> Parser<'a> {
    pub(crate) fn is_done(&mut self) -> bool {
        self.skip_space();
        self.rest.is_empty()
    }

    /// Consumes `text` if it is next.
    pub(crate) fn take(&mut self, text: &str) -> bool {
        self.skip_space();
        let rest = self.rest.strip_prefix(text);
        rest.inspect(|rest| self.rest = rest).is_some()
    }

    pub(crate) fn word(&mut self) -> &'a str {
        self.skip_space();
        let is_part = |it: char| it.is_ascii_alphanumeric() || "+-.".contains(it);
        let rest = self.rest.trim_start_matches(is_part);
        let word = &self.rest[..self.rest.len() - rest.len()];
        self.rest = rest;
        word
    }

    /// The bytes of the next value.
    pub(crate) fn encoded(&mut self, encoding: Encoding) -> Option<Vec<u8>> {
        let mut out = Vec::from_iter((encoding == Encoding::Second).then_some(MARK));
        self.value(&mut out, MAX_DEPTH).map(|()| out)
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_start();
        while self.rest.starts_with('#') {
            let next_line = self.rest.split_once('\n').map_or("", |(_, rest)| rest);
            self.rest = next_line.trim_start();
        }
    }

    fn expect(&mut self, text: &str) -> Option<()> {
        self.take(text).then_some(())
    }

    fn value(&mut self, out: &mut Vec<u8>, levels: usize) -> Option<()> {
        let levels = levels.checked_sub(1)?;
        let mut plain = |value: Plain<'_>| rmp_serde::encode::write(out, &value).ok();
        if self.take("\"") {
            plain(Plain::Text(&self.text()?))
        } else if self.take("bytes(") {
            plain(Plain::Bytes(&self.bytes()?))
        } else if self.take("raw(") {
            let raw = self.bytes()?;
            out.extend(&raw);
            matches!(
                split_head(&raw),
                Ok((Head::Extension(_) | Head::Text(_), []))
            )
            .then_some(())
        } else if self.take("Some(") {
            out.push(MARK);
            self.value(out, levels)?;
            self.expect(")")
        } else if self.take("[") {
            self.parts(out, Shape::List, "]", levels)
        } else if self.take("{") {
            self.parts(out, Shape::Map, "}", levels)
        } else {
            let word = self.word();
            let value = (word == "null").then_some(Plain::Nil);
            let value = (value.or_else(|| word.parse().ok().map(Plain::Bool)))
                .or_else(|| word.parse().ok().map(Plain::Unsigned))
                .or_else(|| word.parse().ok().map(Plain::Negative))
                .or_else(|| word.parse().ok().map(Plain::F64));
            plain(value?)
        }
    }

    fn parts(&mut self, out: &mut Vec<u8>, shape: Shape, end: &str, levels: usize) -> Option<()> {
        let mut parts = Vec::new();
        let mut length = 0;
        while !self.take(end) {
            if length > 0 {
                self.expect(",")?;
            }
            self.value(&mut parts, levels)?;
            if shape == Shape::Map {
                self.expect(":")?;
                self.value(&mut parts, levels)?;
            }
            length += 1;
        }
        write_head(out, shape, length).ok()?;
        out.extend(parts);
        Some(())
    }

    fn bytes(&mut self) -> Option<Vec<u8>> {
        let digits = self.word();
        self.expect(")")?;
        let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
        (0..digits.len()).step_by(2).map(byte).collect()
    }

    fn text(&mut self) -> Option<String> {
        let mut text = String::new();
        let mut chars = self.rest.chars();
        loop {
            text.push(match chars.next()? {
                '"' => break,
                '\\' => match chars.next()? {
                    '0' => '\0',
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    'u' => {
                        let (digits, rest) = chars.as_str().strip_prefix('{')?.split_once('}')?;
                        chars = rest.chars();
                        char::from_u32(u32::from_str_radix(digits, 16).ok()?)?
                    }
                    other => other,
                },
                other => other,
            });
        }
        self.rest = chars.as_str();
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::codec::write_unchecked;

    type Value = (
        BTreeMap<(i64, bool), Vec<Option<Option<String>>>>,
        Vec<(u64, f64, u128, char)>,
    );

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(8))]

        #[test]
        fn the_text_of_a_value_gives_its_bytes(value: Value, data: Vec<u8>) {
            let limits = [f64::INFINITY, f64::NEG_INFINITY, f64::NAN, -0.0, 1e300];
            let value = (value, Bytes::from(data), limits);
            for encoding in [Encoding::First, Encoding::Second] {
                let mut bytes = Vec::new();
                write_unchecked(encoding, &mut bytes, &value).unwrap();
                let text = Tree::of(&bytes).text(Some(0));
                let mut parser = Parser { rest: &text };
                prop_assert_eq!(parser.encoded(encoding), Some(bytes));
                prop_assert!(parser.is_done());
            }
        }
    }

    #[test]
    fn an_extension_keeps_its_bytes_and_a_mistake_is_refused() {
        let parse = |rest| Parser { rest }.encoded(Encoding::First);
        let extension = vec![0xd4, 1, 7];
        assert_eq!(Tree::of(&extension).text(None), "raw(d40107)");
        assert_eq!(parse("raw(d40107)"), Some(extension));
        for wrong in [
            "", "[1 2]", "{1}", "\"a", "bytes(1)", "raw(91)", "nil", "[1",
        ] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
