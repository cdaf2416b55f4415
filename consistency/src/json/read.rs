//! Reads history files.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use std::io::{self, BufRead, Cursor, Read};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{JsonModel, Line, Told, field};
use crate::formats::{Marks, is_comment, unmarked};
use crate::{Operation, Outcome, ReadLimits, Record, Recording};

const NO_OBJECT: &str =
    r#""ok" must be an object, such as {"ok":{}} for a write, or {"ok":{"value":"v"}} for a read"#;

/// Reads a history from a file with one JSON object per line. The objects may also have several
/// lines each, or stand in one array, as `jq` writes them.
///
/// Empty lines and comments are skipped. Any other line must be a record of the model, because the
/// verdict on a part of a history says nothing about the whole.
///
/// # Errors
///
/// Fails at the first line that is not a record of the model.
///
/// ```
/// use quorate_consistency::{
///     Budget, ReadLimits, Register, Verdict, check, linearizable, read_history,
/// };
///
/// let file = br#"
/// {"process":1,"call_ns":0,"return_ns":10,"op":{"write":{"value":"a"}},"result":{"ok":{}}}
/// {"process":2,"call_ns":5,"op":{"write":{"value":"b"}},"result":"unknown"}
/// {"process":1,"call_ns":20,"return_ns":30,"op":{"read":{}},"result":{"ok":{"value":"b"}}}
/// "#;
/// let records = read_history::<Register>(&file[..], ReadLimits::default())?;
/// let (history, _) = linearizable(&Register::new(), &records);
/// assert!(matches!(check(&Register::new(), &history, Budget::default()), Verdict::Holds(_)));
/// # Ok::<(), quorate_consistency::ReadHistoryError>(())
/// ```
pub fn read_history<M: JsonModel>(
    reader: impl BufRead,
    limits: ReadLimits,
) -> Result<Recording<M>, ReadHistoryError> {
    read_history_with_marks::<M>(reader, limits, &mut Vec::new(), &mut Marks::default())
}

/// Like [`read_history`]. Appends the first line of each record to `lines`, and fills the empty
/// `marks`.
#[doc(hidden)]
pub fn read_history_with_marks<M: JsonModel>(
    reader: impl BufRead,
    limits: ReadLimits,
    lines: &mut Vec<u64>,
    marks: &mut Marks,
) -> Result<Recording<M>, ReadHistoryError> {
    let mut records = Vec::new();
    read_lines(reader, limits, |at, line: Line<M::Op, Value>| {
        lines.push(at);
        if line.is_final == Some(true) {
            marks.finals.insert(records.len());
        }
        records.push(line.into_record(M::read_input, |input, mut answer| {
            if marks.allows_repeats {
                remove_repeats(&mut answer);
            }
            let is_object = answer.is_object();
            M::read_output(input, answer).map_err(|error| {
                if is_object {
                    without_line(&error)
                } else {
                    NO_OBJECT.into()
                }
            })
        })?);
        Ok(())
    })?;
    Ok(records)
}

/// Keeps the first of equal values in the read of a set. Invalid values stay, for their error.
fn remove_repeats(answer: &mut Value) {
    if let Some(Value::Array(values)) = answer.get_mut("values") {
        let mut seen = BTreeSet::new();
        values.retain(|value| match field::deserialize::<Bytes, _>(value) {
            Ok(bytes) => seen.insert(bytes),
            Err(_) => true,
        });
    }
}

/// Parses each record, and passes it to `accept` with the number of its first line. `accept` fails
/// with the reason why the record is wrong.
pub(super) fn read_lines<T: DeserializeOwned>(
    reader: impl BufRead,
    limits: ReadLimits,
    mut accept: impl FnMut(u64, T) -> Result<(), String>,
) -> Result<(), ReadHistoryError> {
    let unmarked = unmarked(reader);
    let mut reader = unmarked.map_err(|error| ReadHistoryError::Io { line: 1, error })?;
    let mut records = 0;
    let mut bytes = Vec::new();
    let mut line = 0;
    loop {
        line += 1;
        bytes.clear();
        // An array may have all records on one line, which is longer than a line may be.
        if records == 0 && next_byte(&mut reader, line)? == Some(b'[') {
            // The same type of reader as below, so that the parser is compiled once for both.
            return read_spread(Cursor::new(bytes).chain(reader), line, limits, accept);
        }
        if !read_line(&mut reader, &mut bytes, line, limits.line_bytes)? {
            return Ok(());
        }
        let text = bytes.trim_ascii();
        if text.is_empty() || is_comment(text) {
            continue;
        }
        if records == 0 && text == b"{" {
            bytes.push(b'\n');
            return read_spread(Cursor::new(bytes).chain(reader), line, limits, accept);
        }
        if records == limits.records {
            return Err(ReadHistoryError::TooManyRecords {
                line,
                limit: limits.records,
            });
        }
        serde_json::from_slice(&bytes)
            .map_err(|error| without_line(&error))
            .and_then(|parsed| accept(line, parsed))
            .map_err(|reason| ReadHistoryError::Malformed { line, reason })?;
        records += 1;
    }
}

fn next_byte(reader: &mut impl BufRead, line: u64) -> Result<Option<u8>, ReadHistoryError> {
    loop {
        match reader.fill_buf() {
            Ok(bytes) => return Ok(bytes.first().copied()),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(ReadHistoryError::Io { line, error }),
        }
    }
}

/// Appends a line without its end to `bytes`. Returns `false` at the end of the file. Never reads
/// more than `limit` bytes of a line.
fn read_line(
    reader: &mut impl BufRead,
    bytes: &mut Vec<u8>,
    line: u64,
    limit: usize,
) -> Result<bool, ReadHistoryError> {
    let consume = |reader: &mut dyn BufRead, byte: u8| {
        let is_next = next_byte(&mut &mut *reader, line)? == Some(byte);
        reader.consume(usize::from(is_next));
        Ok(is_next)
    };
    while next_byte(reader, line)?.is_some() {
        let available = reader.fill_buf();
        let available = available.map_err(|error| ReadHistoryError::Io { line, error })?;
        let is_text = |byte: &&u8| !matches!(byte, b'\n' | b'\r');
        let len = available.iter().take_while(is_text).count();
        if bytes.len() + len > limit {
            return Err(ReadHistoryError::LineTooLong { line, limit });
        }
        bytes.extend_from_slice(&available[..len]);
        reader.consume(len);
        // A line ends with `\r`, `\n` or both.
        if consume(reader, b'\r')? | consume(reader, b'\n')? {
            return Ok(true);
        }
    }
    Ok(!bytes.is_empty())
}

/// Like [`read_lines`], from `line` on, for records in an array or with several lines each.
fn read_spread<T: DeserializeOwned>(
    reader: impl BufRead,
    line: u64,
    limits: ReadLimits,
    mut accept: impl FnMut(u64, T) -> Result<(), String>,
) -> Result<(), ReadHistoryError> {
    let mut source = Source {
        reader,
        line,
        left: 0,
    };
    let mut records = 0;
    let mut is_array = false;
    while let Some(byte) = source.skip()? {
        let line = source.line;
        let wrong = |reason: String| ReadHistoryError::Malformed { line, reason };
        match byte {
            b'[' if !is_array && records == 0 => {
                is_array = true;
                source.reader.consume(1);
                continue;
            }
            b']' if is_array => {
                source.reader.consume(1);
                return match source.skip()? {
                    None => Ok(()),
                    Some(_) => Err(ReadHistoryError::Malformed {
                        line: source.line,
                        reason: "found more text after the array".into(),
                    }),
                };
            }
            _ => {}
        }
        if records == limits.records {
            return Err(ReadHistoryError::TooManyRecords {
                line,
                limit: limits.records,
            });
        }
        source.left = limits.line_bytes;
        let mut parser = serde_json::Deserializer::from_reader(&mut source);
        let parsed = T::deserialize(&mut parser);
        let parsed = parsed.map_err(|error| match error.io_error_kind() {
            Some(_) => ReadHistoryError::Io {
                line,
                error: error.into(),
            },
            None => ReadHistoryError::Malformed {
                line: line + (error.line() as u64).saturating_sub(1),
                reason: without_line(&error),
            },
        })?;
        accept(line, parsed).map_err(wrong)?;
        records += 1;
    }
    if is_array {
        return Err(ReadHistoryError::Malformed {
            line: source.line,
            reason: "the array has no end".to_string(),
        });
    }
    Ok(())
}

/// Counts lines, and limits the length of a record.
struct Source<R> {
    reader: R,
    line: u64,
    /// The number of bytes that the record may still have.
    left: usize,
}

impl<R: BufRead> Source<R> {
    /// Skips white space and commas. Returns the next byte; `None` at the end.
    fn skip(&mut self) -> Result<Option<u8>, ReadHistoryError> {
        loop {
            match next_byte(&mut self.reader, self.line)? {
                Some(byte) if byte.is_ascii_whitespace() || byte == b',' => {
                    self.line += u64::from(byte == b'\n');
                    self.reader.consume(1);
                }
                next => return Ok(next),
            }
        }
    }
}

impl<R: BufRead> Read for Source<R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the record is too long; record shorter values and lists",
            ));
        }
        let len = to.len().min(self.left);
        let read = self.reader.read(to.get_mut(..len).unwrap_or_default())?;
        let read_bytes = to.get(..read).unwrap_or_default();
        self.line += read_bytes.iter().filter(|byte| **byte == b'\n').count() as u64;
        self.left -= read;
        Ok(read)
    }
}

impl<Op, Answer> Line<Op, Answer> {
    /// Fails if the answer does not fit the operation, or the times are impossible.
    pub(super) fn into_record<I, O>(
        self,
        read_input: impl FnOnce(Op) -> I,
        read_output: impl FnOnce(&I, Answer) -> Result<O, String>,
    ) -> Result<Record<I, O>, String> {
        let input = read_input(self.op);
        let output = match self.result {
            Told::Ok(answer) => Outcome::Ok(
                read_output(&input, answer).map_err(|reason| format!("in \"result\": {reason}"))?,
            ),
            Told::Failed => Outcome::Failed,
            Told::Unknown => Outcome::Unknown,
        };
        let ret = match (self.return_ns, &output) {
            (_, Outcome::Unknown) => u64::MAX,
            (Some(ret), _) if ret < self.call_ns => {
                return Err(format!(
                    "\"return_ns\" is {ret}, but \"call_ns\" is {}; an operation returns after \
                     its call",
                    self.call_ns
                ));
            }
            (Some(ret), _) => ret,
            (None, _) => {
                return Err(
                    "\"return_ns\" is missing; it is optional only if \"result\" is \"unknown\""
                        .into(),
                );
            }
        };
        Ok(Record {
            operation: Operation {
                process: self.process,
                input,
                output,
                call: self.call_ns,
                ret,
            },
            level: self.level,
            session: self.session,
        })
    }
}

/// The parser's message with its column only. The parser sees one line at a time, so its line
/// number is always 1.
pub(super) fn without_line(error: &serde_json::Error) -> String {
    let message = error.to_string();
    match message.rsplit_once(" at line ") {
        Some((reason, _)) if error.column() > 0 => format!("{reason} at column {}", error.column()),
        Some((reason, _)) => reason.into(),
        None => message,
    }
}

/// Why a file is not a history. Lines are counted from 1.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum ReadHistoryError {
    /// The reader failed.
    #[error("cannot read line {line}: {error}")]
    Io {
        line: u64,
        #[source]
        error: io::Error,
    },
    /// A line is longer than [`ReadLimits::line_bytes`].
    #[error("line {line} is longer than {limit} bytes; record shorter values and lists")]
    LineTooLong { line: u64, limit: usize },
    /// A line is not a record of the model.
    #[error("line {line} is not an operation of this model: {reason}")]
    Malformed { line: u64, reason: String },
    /// There are more records than [`ReadLimits::records`].
    #[error("line {line} exceeds the limit of {limit} records; check the history in parts")]
    TooManyRecords { line: u64, limit: usize },
    /// Two transactions of one process overlap, so they have no order in their session.
    #[error(
        "line {line}: process {process} starts a transaction before that in line {other} has \
         ended; give each client its own \"process\""
    )]
    Overlap { line: u64, process: u64, other: u64 },
}
