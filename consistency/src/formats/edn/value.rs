//! A value in EDN.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Write as _};

/// A value in [extensible data notation](https://github.com/edn-format/edn) (EDN). `Display` writes
/// it as in a file.
///
/// ```
/// use quorate_consistency::formats::Edn;
///
/// let pair = Edn::Vector(vec![Edn::Integer(2), Edn::Keyword("x".into())]);
/// assert_eq!(pair.to_string(), "[2 :x]");
/// ```
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Edn {
    /// `nil`.
    Nil,
    /// `true` or `false`.
    Bool(bool),
    /// An integer of up to 64 bits.
    Integer(i64),
    /// Any other number as text: a larger integer, a fraction or a ratio.
    Number(String),
    /// A keyword without its colon, such as `read` for `:read`.
    Keyword(String),
    /// A name without a colon.
    Symbol(String),
    /// A character as text, without its backslash.
    Character(String),
    /// `"text"`.
    Text(String),
    /// `(1 2)`.
    List(Vec<Self>),
    /// `[1 2]`.
    Vector(Vec<Self>),
    /// `{1 2}`, in the order of the file.
    Map(Vec<(Self, Self)>),
    /// `#{1 2}`, in the order of the file.
    Set(Vec<Self>),
    /// `#name value`.
    Tagged(String, Box<Self>),
}

impl Edn {
    /// Returns the value of a keyword in a map. In JSON, the keyword is a string.
    pub(crate) fn get(&self, keyword: &str) -> Option<&Self> {
        let Self::Map(entries) = self else {
            return None;
        };
        let has_key = |(key, _): &&(Self, Self)| key.keyword() == Some(keyword);
        entries.iter().find(has_key).map(|(_, value)| value)
    }

    /// Like [`get`](Self::get), but moves the value out of the map.
    pub(crate) fn take(&mut self, keyword: &str) -> Option<Self> {
        let Self::Map(entries) = self else {
            return None;
        };
        let has_key = |(key, _): &(Self, Self)| key.keyword() == Some(keyword);
        Some(entries.remove(entries.iter().position(has_key)?).1)
    }

    /// Returns the elements of a list, vector or set.
    pub(crate) fn elements(&self) -> Option<&[Self]> {
        match self {
            Self::List(elements) | Self::Vector(elements) | Self::Set(elements) => Some(elements),
            _ => None,
        }
    }

    /// Returns the name of a keyword. In JSON, it is a string.
    pub(crate) fn keyword(&self) -> Option<&str> {
        match self {
            Self::Keyword(name) | Self::Text(name) => Some(name),
            _ => None,
        }
    }

    pub(crate) const fn is_nil(&self) -> bool {
        matches!(self, Self::Nil)
    }
}

impl fmt::Display for Edn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nil => f.write_str("nil"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Integer(value) => write!(f, "{value}"),
            Self::Number(text) | Self::Symbol(text) => f.write_str(text),
            Self::Keyword(name) => write!(f, ":{name}"),
            Self::Character(name) => write!(f, "\\{name}"),
            Self::Text(text) => quoted(f, text),
            Self::List(elements) => listed(f, "(", elements, ")"),
            Self::Vector(elements) => listed(f, "[", elements, "]"),
            Self::Set(elements) => listed(f, "#{", elements, "}"),
            Self::Map(entries) => {
                f.write_char('{')?;
                for (number, (key, value)) in entries.iter().enumerate() {
                    let comma = if number > 0 { ", " } else { "" };
                    write!(f, "{comma}{key} {value}")?;
                }
                f.write_char('}')
            }
            Self::Tagged(tag, value) => write!(f, "#{tag} {value}"),
        }
    }
}

fn quoted(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_char('"')?;
    for character in text.chars() {
        match character {
            '"' => f.write_str("\\\"")?,
            '\\' => f.write_str("\\\\")?,
            '\n' => f.write_str("\\n")?,
            '\r' => f.write_str("\\r")?,
            '\t' => f.write_str("\\t")?,
            _ => f.write_char(character)?,
        }
    }
    f.write_char('"')
}

fn listed(f: &mut fmt::Formatter<'_>, open: &str, elements: &[Edn], close: &str) -> fmt::Result {
    f.write_str(open)?;
    for (number, element) in elements.iter().enumerate() {
        let space = if number > 0 { " " } else { "" };
        write!(f, "{space}{element}")?;
    }
    f.write_str(close)
}
