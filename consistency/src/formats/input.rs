//! Reads the bytes of a file.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Debug;
use std::io::{self, BufRead, Chain, Cursor, Read};

use super::error::{FormatError, Place};

/// A reader without the byte order mark.
pub(crate) type Unmarked<R> = Chain<Cursor<Vec<u8>>, R>;

/// Skips a byte order mark. Refuses files that are UTF-16 or compressed.
pub(crate) fn unmarked<R: BufRead>(mut reader: R) -> io::Result<Unmarked<R>> {
    let mut first = Vec::with_capacity(3);
    reader.by_ref().take(3).read_to_end(&mut first)?;
    let refused = match first[..] {
        [0xEF, 0xBB, 0xBF] => {
            first.clear();
            None
        }
        [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] => {
            Some("the file is UTF-16; convert it with `iconv -f UTF-16 -t UTF-8`")
        }
        [0x1F, 0x8B, ..] => Some("the file is compressed with gzip; unpack it first"),
        _ => None,
    };
    match refused {
        Some(why) => Err(io::Error::new(io::ErrorKind::InvalidData, why)),
        None => Ok(Cursor::new(first).chain(reader)),
    }
}

/// Whether a line is a comment. In EDN, `#` also begins tags, sets and maps.
pub(crate) fn is_comment(line: &[u8]) -> bool {
    match line.trim_ascii_start() {
        [b'#', next, ..] => !next.is_ascii_alphabetic() && !b"_:{".contains(next),
        [b'#'] | [b';', ..] | [b'/', b'/', ..] => true,
        _ => false,
    }
}

/// Reads an integer in any spelling, such as `+7`, `7.0` or `0.7e1`.
pub(super) fn whole_number(text: &str) -> Option<i64> {
    // With at most 15 digits, floating point rounds no other number to an integer.
    let is_short = text.bytes().filter(u8::is_ascii_digit).count() <= 15;
    let is_whole = |number: &f64| is_short && number.fract() == 0.0 && number.abs() < 1e15;
    let rounded = || {
        text.parse()
            .ok()
            .filter(is_whole)
            .map(|number| number as i64)
    };
    text.parse().ok().or_else(rounded)
}

/// The maximum number of bytes that are taken from a reader at once.
const BUFFER: usize = 1 << 16;

/// Reads the bytes of a file one at a time, and counts lines and columns.
pub(super) struct Input<R> {
    reader: R,
    buffer: Vec<u8>,
    /// The position of the next byte in the buffer.
    at: usize,
    place: Place,
    /// The position after the last `\r`. A `\n` there ends no further line.
    after_return: Option<Place>,
    /// The number of bytes since the last [`begin`](Self::begin), and their limit.
    used: usize,
    limit: usize,
    /// The first byte of the current event that is not UTF-8.
    damage: Option<(Place, u8)>,
}

impl<R: BufRead> Input<Unmarked<R>> {
    pub(super) fn open(reader: R, limit: usize) -> Result<Self, FormatError> {
        let place = Place { line: 1, column: 1 };
        match unmarked(reader) {
            Ok(reader) => Ok(Self::new(reader, limit)),
            Err(error) => Err(FormatError::Io { place, error }),
        }
    }
}

impl<R: BufRead> Input<R> {
    pub(super) const fn new(reader: R, limit: usize) -> Self {
        Self {
            reader,
            buffer: Vec::new(),
            at: 0,
            place: Place { line: 1, column: 1 },
            after_return: None,
            used: 0,
            limit,
            damage: None,
        }
    }

    /// Returns the position of the next byte.
    pub(super) const fn place(&self) -> Place {
        self.place
    }

    /// Starts a new event, for the limit of its length.
    pub(super) const fn begin(&mut self) {
        self.used = 0;
        self.damage = None;
    }

    /// Returns the next byte without taking it; `None` at the end.
    pub(super) fn peek(&mut self) -> Result<Option<u8>, FormatError> {
        match self.buffer.get(self.at) {
            Some(&byte) => Ok(Some(byte)),
            None => Ok(self.fill()?.first().copied()),
        }
    }

    /// Returns the bytes that were read and not taken. Reads more if there are none.
    pub(super) fn fill(&mut self) -> Result<&[u8], FormatError> {
        while self.at == self.buffer.len() {
            match self.reader.fill_buf() {
                Ok(available) => {
                    let len = available.len().min(BUFFER);
                    self.buffer.clear();
                    self.buffer
                        .extend_from_slice(available.get(..len).unwrap_or_default());
                    self.at = 0;
                    self.reader.consume(len);
                    if len == 0 {
                        break;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    let place = self.place;
                    return Err(FormatError::Io { place, error });
                }
            }
        }
        Ok(self.buffer.get(self.at..).unwrap_or_default())
    }

    /// Takes the byte that [`peek`](Self::peek) returned.
    pub(super) fn advance(&mut self, peeked: u8) -> Result<(), FormatError> {
        if self.used == self.limit {
            return Err(FormatError::TooLong {
                place: self.place,
                limit: self.limit,
            });
        }
        self.used += 1;
        self.at += 1;
        match peeked {
            b'\n' if self.after_return.take() == Some(self.place) => {}
            b'\n' | b'\r' => {
                self.place.line += 1;
                self.place.column = 1;
                self.after_return = (peeked == b'\r').then_some(self.place);
            }
            _ => self.place.column += 1,
        }
        Ok(())
    }

    /// Takes some of the bytes that [`fill`](Self::fill) returned. There must be no end of a line
    /// among them.
    pub(super) fn advance_by(&mut self, taken: usize) -> Result<(), FormatError> {
        let left = self.limit - self.used;
        if taken > left {
            let place = Place {
                column: self.place.column + left as u64,
                ..self.place
            };
            return Err(FormatError::TooLong {
                place,
                limit: self.limit,
            });
        }
        self.at += taken;
        self.used += taken;
        self.place.column += taken as u64;
        Ok(())
    }

    /// Takes the next byte; `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<u8>, FormatError> {
        let peeked = self.peek()?;
        if let Some(byte) = peeked {
            self.advance(byte)?;
        }
        Ok(peeked)
    }

    /// Takes bytes up to the first one that `belongs` refuses. It must refuse the ends of lines.
    pub(super) fn take_while(
        &mut self,
        bytes: &mut Vec<u8>,
        belongs: impl Fn(u8) -> bool,
    ) -> Result<(), FormatError> {
        loop {
            let available = self.fill()?;
            let end = available.iter().position(|&byte| !belongs(byte));
            let part = available.get(..end.unwrap_or(available.len()));
            let part = part.unwrap_or_default();
            bytes.extend_from_slice(part);
            let taken = part.len();
            self.advance_by(taken)?;
            if end.is_some() || taken == 0 {
                return Ok(());
            }
        }
    }

    pub(super) fn unexpected(&mut self, expected: &'static str) -> FormatError {
        let place = self.place;
        let found = match self.peek() {
            Ok(Some(byte)) => shown(byte),
            Ok(None) => "the end of the file".into(),
            Err(error) => return error,
        };
        FormatError::Syntax {
            place,
            found,
            expected,
        }
    }

    /// Takes a line without its end; `None` at the end of the file. Lines end with `\n`, `\r\n` or
    /// `\r`.
    pub(super) fn line(&mut self) -> Result<Option<(Place, String)>, FormatError> {
        if self.peek()?.is_none() {
            return Ok(None);
        }
        let place = self.place;
        let mut bytes = Vec::new();
        self.begin();
        self.take_while(&mut bytes, |byte| !matches!(byte, b'\n' | b'\r'))?;
        if self.peek()?.is_some() {
            self.end_line()?;
        }
        Ok(Some((place, self.decode(bytes, place))))
    }

    /// Replaces bytes that are not UTF-8. [`check_text`](Self::check_text) refuses them if they are
    /// used.
    pub(super) fn decode(&mut self, bytes: Vec<u8>, mut place: Place) -> String {
        String::from_utf8(bytes).unwrap_or_else(|error| {
            let valid = error.utf8_error().valid_up_to();
            place.column += valid as u64;
            self.damage.get_or_insert((place, error.as_bytes()[valid]));
            String::from_utf8_lossy(error.as_bytes()).into_owned()
        })
    }

    /// Fails if a byte was replaced in the parts of the current event that a verdict depends on.
    pub(super) fn check_text<T: Debug>(&self, used: impl Fn() -> T) -> Result<(), FormatError> {
        let is_used = || alloc::format!("{:?}", used()).contains(char::REPLACEMENT_CHARACTER);
        match self.damage {
            Some((place, byte)) if is_used() => Err(FormatError::Syntax {
                place,
                found: shown(byte),
                expected: "UTF-8",
            }),
            _ => Ok(()),
        }
    }

    /// Takes the end of a line.
    fn end_line(&mut self) -> Result<(), FormatError> {
        let first = self.peek()?;
        self.at += 1;
        if first == Some(b'\r') && self.peek()? == Some(b'\n') {
            self.at += 1;
        }
        self.place = Place {
            line: self.place.line + 1,
            column: 1,
        };
        Ok(())
    }
}

/// Describes a byte for an error message.
pub(super) fn shown(byte: u8) -> String {
    if byte.is_ascii_graphic() {
        alloc::format!("`{}`", char::from(byte))
    } else {
        match byte {
            b'\n' => "the end of the line".into(),
            b' ' => "a space".into(),
            b'\t' => "a tab".into(),
            _ => alloc::format!("the byte {byte:#04x}"),
        }
    }
}
