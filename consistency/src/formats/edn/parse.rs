//! Parses EDN.

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use std::io::BufRead;

use super::Edn;
use crate::formats::error::FormatError;
use crate::formats::input::{Input, is_comment, whole_number};

pub(in crate::formats) struct Parser<R> {
    pub(in crate::formats) input: Input<R>,
    depth: usize,
}

enum Token {
    Value(Edn),
    Close(u8),
    End,
}

impl<R: BufRead> Parser<R> {
    pub(in crate::formats) const fn new(input: Input<R>, depth: usize) -> Self {
        Self { input, depth }
    }

    /// Parses the next value; `None` at the end of the file.
    pub(in crate::formats) fn value(&mut self) -> Result<Option<Edn>, FormatError> {
        match self.token(0)? {
            Token::Value(value) => Ok(Some(value)),
            Token::End => Ok(None),
            Token::Close(_) => Err(self.input.unexpected("a value")),
        }
    }

    /// Parses the next value in a collection that ends with `close`; `None` at its end.
    pub(in crate::formats) fn element(&mut self, close: u8) -> Result<Option<Edn>, FormatError> {
        match self.token(1)? {
            Token::Value(value) => Ok(Some(value)),
            Token::Close(found) if found == close => {
                self.input.advance(found)?;
                Ok(None)
            }
            Token::Close(_) => Err(self.input.unexpected("a value or the matching bracket")),
            Token::End => Err(self.input.unexpected("a value or a closing bracket")),
        }
    }

    /// Skips white space, commas and comments. Returns the next byte.
    pub(in crate::formats) fn skip(&mut self) -> Result<Option<u8>, FormatError> {
        loop {
            match self.input.peek()? {
                Some(byte) if byte.is_ascii_whitespace() || byte == b',' => {
                    self.input.advance(byte)?;
                }
                Some(b';') => self.skip_line()?,
                other => return Ok(other),
            }
        }
    }

    fn skip_line(&mut self) -> Result<(), FormatError> {
        while !matches!(self.input.next()?, None | Some(b'\n' | b'\r')) {}
        Ok(())
    }

    fn token(&mut self, depth: usize) -> Result<Token, FormatError> {
        if depth > self.depth {
            return Err(FormatError::TooDeep {
                place: self.input.place(),
                limit: self.depth,
            });
        }
        loop {
            let Some(byte) = self.skip()? else {
                return Ok(Token::End);
            };
            let value = match byte {
                b')' | b']' | b'}' => return Ok(Token::Close(byte)),
                b'(' => Edn::List(self.collection(b')', depth)?),
                b'[' => Edn::Vector(self.collection(b']', depth)?),
                b'{' => self.map(depth)?,
                b'"' => Edn::Text(self.text()?),
                b'\\' => Edn::Character(self.character()?),
                b'#' => match self.dispatch(depth)? {
                    Some(value) => value,
                    // `#_` discards the next value.
                    None => continue,
                },
                _ => self.atom()?,
            };
            return Ok(Token::Value(value));
        }
    }

    fn collection(&mut self, close: u8, depth: usize) -> Result<Vec<Edn>, FormatError> {
        self.input.next()?;
        let mut elements = Vec::new();
        loop {
            match self.token(depth + 1)? {
                Token::Value(value) => {
                    let is_text = matches!(value, Edn::Text(_));
                    elements.push(value);
                    let is_key = close == b'}' && elements.len() % 2 == 1;
                    if is_text && is_key {
                        elements.extend(self.colon()?);
                    }
                    self.more_integers(&mut elements)?;
                }
                Token::Close(found) if found == close => {
                    self.input.advance(found)?;
                    return Ok(elements);
                }
                Token::Close(_) => {
                    return Err(self.input.unexpected("a value or the matching bracket"));
                }
                Token::End => return Err(self.input.unexpected("a value or a closing bracket")),
            }
        }
    }

    /// Skips the colon that JSON has after a key. Returns the keyword if the colon belongs to one,
    /// as in `{"n1" :down}`.
    fn colon(&mut self) -> Result<Option<Edn>, FormatError> {
        let is_attached = self.input.peek()? == Some(b':');
        if self.skip()? != Some(b':') {
            return Ok(None);
        }
        self.input.next()?;
        let next = self.input.peek()?;
        let begins_keyword = next.is_some_and(|byte| byte.is_ascii_alphabetic() || byte == b'_');
        if is_attached || !begins_keyword {
            return Ok(None);
        }
        Ok(Some(Edn::Keyword(self.word()?)))
    }

    fn map(&mut self, depth: usize) -> Result<Edn, FormatError> {
        let mut elements = self.collection(b'}', depth)?.into_iter();
        let mut entries = Vec::new();
        while let Some(key) = elements.next() {
            let Some(value) = elements.next() else {
                return Err(self.input.unexpected("a value for the last key of the map"));
            };
            entries.push((key, value));
        }
        Ok(Edn::Map(entries))
    }

    fn dispatch(&mut self, depth: usize) -> Result<Option<Edn>, FormatError> {
        self.input.next()?;
        match self.input.peek()? {
            Some(b'{') => Ok(Some(Edn::Set(self.collection(b'}', depth)?))),
            Some(b'_') => {
                self.input.next()?;
                match self.token(depth + 1)? {
                    Token::Value(_) => Ok(None),
                    _ => Err(self.input.unexpected("a value after `#_`")),
                }
            }
            // `##Inf`, `##-Inf` and `##NaN`.
            Some(b'#') => {
                self.input.next()?;
                let name = self.word()?;
                Ok(Some(Edn::Number(alloc::format!("##{name}"))))
            }
            Some(b':') => self.namespaced(depth).map(Some),
            Some(byte) if byte.is_ascii_alphabetic() => {
                let tag = self.word()?;
                match self.token(depth + 1)? {
                    Token::Value(value) => Ok(Some(Edn::Tagged(tag, Box::new(value)))),
                    _ => Err(self.input.unexpected("a value after the tag")),
                }
            }
            _ => Err(self.input.unexpected("`{`, `_` or a tag after `#`")),
        }
    }

    /// Parses `#:name{:key 1}`, which is short for `{:name/key 1}`.
    fn namespaced(&mut self, depth: usize) -> Result<Edn, FormatError> {
        self.input.next()?;
        let namespace = self.word()?;
        if namespace.is_empty() || self.skip()? != Some(b'{') {
            return Err(self
                .input
                .unexpected("a map with a namespace, such as `#:name{:key 1}`"));
        }
        let mut map = self.map(depth)?;
        if let Edn::Map(entries) = &mut map {
            for (key, _) in entries {
                if let Edn::Keyword(name) | Edn::Symbol(name) = key {
                    match name.strip_prefix("_/") {
                        Some(bare) => *name = bare.into(),
                        None if name.contains('/') => {}
                        None => *name = alloc::format!("{namespace}/{name}"),
                    }
                }
            }
        }
        Ok(map)
    }

    fn text(&mut self) -> Result<String, FormatError> {
        self.input.next()?;
        let place = self.input.place();
        let mut bytes = Vec::new();
        loop {
            let is_plain = |byte| !matches!(byte, b'"' | b'\\' | b'\n' | b'\r');
            self.input.take_while(&mut bytes, is_plain)?;
            match self.input.next()? {
                None => return Err(self.input.unexpected("the closing quote of the string")),
                Some(b'"') => break,
                Some(b'\\') => {
                    let escaped = match self.input.peek()? {
                        Some(b'n') => '\n',
                        Some(b't') => '\t',
                        Some(b'r') => '\r',
                        Some(b'b') => '\u{8}',
                        Some(b'f') => '\u{c}',
                        Some(b'"') => '"',
                        Some(b'/') => '/',
                        Some(b'\\') => '\\',
                        Some(b'u') => {
                            self.input.next()?;
                            let character = self.unicode()?;
                            bytes.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
                            continue;
                        }
                        _ => {
                            return Err(self.input.unexpected(
                                "`n`, `t`, `r`, `b`, `f`, `u`, a slash, a quote or a backslash \
                                 after the backslash",
                            ));
                        }
                    };
                    self.input.next()?;
                    bytes.extend_from_slice(escaped.encode_utf8(&mut [0; 4]).as_bytes());
                }
                Some(byte) => bytes.push(byte),
            }
        }
        Ok(self.input.decode(bytes, place))
    }

    /// Parses the four hexadecimal digits after `\u`, and a second escape if the character needs
    /// two.
    fn unicode(&mut self) -> Result<char, FormatError> {
        let high = self.hexadecimal()?;
        if let Some(character) = char::from_u32(high) {
            return Ok(character);
        }
        // Java writes characters above 16 bits as a surrogate pair.
        for expected in *br"\u" {
            if self.input.peek()? != Some(expected) {
                return Err(self.input.unexpected("the second half of a surrogate pair"));
            }
            self.input.next()?;
        }
        let low = self.hexadecimal()?;
        char::decode_utf16([high as u16, low as u16])
            .next()
            .and_then(Result::ok)
            .ok_or_else(|| self.input.unexpected("a valid surrogate pair before this"))
    }

    fn hexadecimal(&mut self) -> Result<u32, FormatError> {
        let mut number = 0;
        for _ in 0..4 {
            let digit = self.input.peek()?.map(char::from);
            let Some(digit) = digit.and_then(|digit| digit.to_digit(16)) else {
                return Err(self.input.unexpected("four hexadecimal digits"));
            };
            self.input.next()?;
            number = number * 16 + digit;
        }
        Ok(number)
    }

    fn character(&mut self) -> Result<String, FormatError> {
        self.input.next()?;
        // The first character may be any, as in `\(`.
        let mut bytes = Vec::new();
        match self.input.next()? {
            None => return Err(self.input.unexpected("a character")),
            Some(byte) => bytes.push(byte),
        }
        self.word_into(bytes)
    }

    fn word(&mut self) -> Result<String, FormatError> {
        self.word_into(Vec::new())
    }

    /// Appends the bytes up to the end of the word.
    fn word_into(&mut self, mut bytes: Vec<u8>) -> Result<String, FormatError> {
        let place = self.input.place();
        self.input.take_while(&mut bytes, |byte| !ends_word(byte))?;
        Ok(self.input.decode(bytes, place))
    }

    /// Skips a tag, a value that `#_` discards, or a comment. The next byte is `#` or `/`. Returns
    /// whether it was a tag.
    pub(in crate::formats) fn skip_prefix(&mut self) -> Result<bool, FormatError> {
        let first = self.input.next()?.unwrap_or(0);
        match (first, self.input.peek()?.unwrap_or(b'\n')) {
            (b'#', b'_') => {
                self.input.next()?;
                match self.token(1)? {
                    Token::Value(_) => Ok(false),
                    _ => Err(self.input.unexpected("a value after `#_`")),
                }
            }
            (b'#', byte) if byte.is_ascii_alphabetic() => self.word().map(|_| true),
            (_, byte) if is_comment(&[first, byte]) => self.skip_line().map(|()| false),
            _ => Err(self.input.unexpected("an event")),
        }
    }

    /// Reads a keyword or a string into `name`. Returns any other value.
    pub(in crate::formats) fn name(
        &mut self,
        name: &mut Vec<u8>,
    ) -> Result<Option<Edn>, FormatError> {
        name.clear();
        match self.skip()? {
            Some(b':') => {
                self.input.next()?;
                self.input.take_while(name, |byte| !ends_word(byte))?;
            }
            Some(b'"') => {
                name.extend_from_slice(self.text()?.as_bytes());
            }
            _ => return self.value(),
        }
        Ok(None)
    }

    /// Reads a key of a map into `name`, and skips the colon of JSON after it. Keys that are no
    /// names are skipped.
    pub(in crate::formats) fn key(&mut self, name: &mut Vec<u8>) -> Result<(), FormatError> {
        let is_text = self.skip()? == Some(b'"');
        self.name(name)?;
        let is_attached = self.input.peek()? == Some(b':');
        if is_text && self.skip()? == Some(b':') {
            // In EDN, a colon after a space begins a keyword.
            let next = self.input.fill()?.get(1);
            if is_attached || !next.is_some_and(u8::is_ascii_alphabetic) {
                self.input.next()?;
            }
        }
        Ok(())
    }

    /// Appends the text of integers that follow each other, as long as they are complete and in
    /// their shortest form.
    pub(in crate::formats) fn integers(
        &mut self,
        text: &mut Vec<u8>,
        ends: &mut Vec<u32>,
    ) -> Result<(), FormatError> {
        let available = self.input.fill()?;
        let mut taken = 0;
        while let Some(rest) = available.get(taken..) {
            let len = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
            let is_short = (1..19).contains(&len) && (len == 1 || rest.first() != Some(&b'0'));
            let next = rest.get(len);
            if !is_short || !matches!(next, Some(b' ' | b']')) {
                break;
            }
            text.extend_from_slice(rest.get(..len).unwrap_or_default());
            ends.push(text.len() as u32);
            taken += len + usize::from(next == Some(&b' '));
        }
        self.input.advance_by(taken)
    }

    /// Appends the text of the next value, as `Display` writes it.
    pub(in crate::formats) fn text_of(&mut self, text: &mut Vec<u8>) -> Result<(), FormatError> {
        self.skip()?;
        let available = self.input.fill()?;
        let end = available.iter().position(|byte| ends_word(*byte));
        let word = available.get(..end.unwrap_or(0)).unwrap_or_default();
        let digits = word.strip_prefix(b"-").unwrap_or(word);
        let is_integer = match digits {
            [b'0'] => digits.len() == word.len(),
            [b'1'..=b'9', ..] => digits.len() < 19 && digits.iter().all(u8::is_ascii_digit),
            _ => false,
        };
        if is_integer {
            text.extend_from_slice(word);
            let len = word.len();
            return self.input.advance_by(len);
        }
        match self.value()? {
            Some(value) => {
                text.extend_from_slice(value.to_string().as_bytes());
                Ok(())
            }
            None => Err(self.input.unexpected("a value")),
        }
    }

    /// Parses the integers that follow an element, faster than one token at a time.
    fn more_integers(&mut self, elements: &mut Vec<Edn>) -> Result<(), FormatError> {
        let available = self.input.fill()?;
        let mut rest = available;
        while let [b',', b' ', next @ ..] | [b' ' | b',', next @ ..] = rest
            && let Some((number, len)) = integer(next)
        {
            elements.push(Edn::Integer(number));
            rest = &next[len..];
        }
        let taken = available.len() - rest.len();
        self.input.advance_by(taken)
    }

    /// Parses a number, a keyword, a symbol, `nil`, `true` or `false`.
    fn atom(&mut self) -> Result<Edn, FormatError> {
        if let Some((number, len)) = integer(self.input.fill()?) {
            self.input.advance_by(len)?;
            return Ok(Edn::Integer(number));
        }
        let place = self.input.place();
        let word = self.word()?;
        let mut bytes = word.bytes();
        let first = bytes.next();
        let second = bytes.next();
        let is_number = match first {
            Some(b'+' | b'-') => second.is_some_and(|byte| byte.is_ascii_digit()),
            first => first.is_some_and(|byte| byte.is_ascii_digit()),
        };
        Ok(match word.as_str() {
            "nil" | "null" => Edn::Nil,
            "true" => Edn::Bool(true),
            "false" => Edn::Bool(false),
            _ if is_number => {
                // The suffix `N` marks an integer of any length. Some programs write the integer 1
                // as 1.0.
                let digits = match word.split_once('.') {
                    Some((whole, rest)) if !rest.is_empty() && rest.bytes().all(|b| b == b'0') => {
                        whole
                    }
                    _ => word.strip_suffix('N').unwrap_or(&word),
                };
                whole_number(digits).map_or(Edn::Number(word), Edn::Integer)
            }
            _ => match word.strip_prefix(':') {
                Some("") => {
                    return Err(FormatError::Syntax {
                        place,
                        found: "a colon alone".into(),
                        expected: "a keyword",
                    });
                }
                Some(keyword) => Edn::Keyword(keyword.into()),
                None => Edn::Symbol(word),
            },
        })
    }
}

/// Parses a short integer whose end is in `text`, and also returns its length.
#[inline]
fn integer(text: &[u8]) -> Option<(i64, usize)> {
    let mut number = 0;
    for (len, &byte) in text.iter().take(18).enumerate() {
        if !byte.is_ascii_digit() {
            return (len > 0 && ends_word(byte)).then_some((number, len));
        }
        number = number * 10 + i64::from(byte - b'0');
    }
    None
}

const fn ends_word(byte: u8) -> bool {
    let is_sign = matches!(
        byte,
        b',' | b';' | b'(' | b')' | b'[' | b']' | b'{' | b'}' | b'"' | b'\\'
    );
    is_sign || byte.is_ascii_whitespace()
}
