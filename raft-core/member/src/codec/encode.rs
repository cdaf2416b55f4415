//! Writes the second encoding.

use std::io::Write;
use std::ops::Range;

use serde::ser::Error;
use serde::{Serialize, Serializer};

use super::hasher::walk_and_fingerprint;
use super::walk::{Done, Name, Plain, Shape, Sink, walk};
use super::{Encoding, MARK, NIL, PIECE_BYTES, fingerprint};

/// Only a stream fails with this, because it cannot correct a head that it has written.
pub(crate) const WRONG_LENGTH: &str = "a `Serialize` has announced a wrong length";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Marks {
    Write,
    /// For a field whose `deserialize_with` adds the outer `Some` itself. That is the usual way to
    /// keep a `Some(None)` in JSON.
    Omit,
}

/// Returns how many `Some`s it has marked.
pub(super) fn write(
    out: &mut Vec<u8>,
    value: &impl Serialize,
    marks: Marks,
) -> Result<usize, String> {
    let mut encoder = Encoder::begin(out, None, marks);
    walk(&mut encoder, value).map(|()| encoder.marked)
}

/// What the check of a written state compares.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Written {
    /// `None` if only the first encoding can write the state.
    pub(crate) fingerprint: Option<u64>,
    /// Whether it has a marked `Some`, which not every type can read.
    pub(crate) has_marks: bool,
}

/// Appends a state to `out`.
pub(crate) fn write_state(
    encoding: Encoding,
    out: &mut Vec<u8>,
    value: &impl Serialize,
) -> Result<Written, String> {
    if encoding == Encoding::First {
        return write_stream(encoding, out, value);
    }
    Encoder::begin(out, None, Marks::Write).write_state(value)
}

/// Like [`write_state`], with only a piece of the bytes in memory. A list or a map that announces
/// no length stays in memory until its end.
pub(crate) fn write_stream(
    encoding: Encoding,
    mut stream: &mut dyn Write,
    value: &impl Serialize,
) -> Result<Written, String> {
    if encoding == Encoding::First {
        super::write(&mut stream, value)?;
        return Ok(Written {
            fingerprint: fingerprint(value).ok(),
            has_marks: false,
        });
    }
    let mut rest = Vec::new();
    let written = Encoder::begin(&mut rest, Some(stream), Marks::Write).write_state(value)?;
    stream.write_all(&rest).map_err(|error| error.to_string())?;
    Ok(written)
}

impl<'a> Encoder<'a> {
    #[inline]
    fn begin(out: &'a mut Vec<u8>, stream: Option<&'a mut dyn Write>, marks: Marks) -> Self {
        out.push(MARK);
        Self {
            out,
            stream,
            pieces: 0,
            without_length: 0,
            marks,
            marked: 0,
        }
    }

    fn write_state(mut self, value: &impl Serialize) -> Result<Written, String> {
        Ok(Written {
            fingerprint: Some(walk_and_fingerprint(&mut self, value)?),
            has_marks: self.marked > 0,
        })
    }
}

struct Encoder<'a> {
    out: &'a mut Vec<u8>,
    stream: Option<&'a mut dyn Write>,
    /// How often `out` was moved to the stream.
    pieces: usize,
    /// The open values that have announced no length. Their heads must stay in `out`.
    without_length: usize,
    marks: Marks,
    marked: usize,
}

struct Open {
    shape: Shape,
    /// The piece that has the head.
    piece: usize,
    head: Range<usize>,
    /// The length in the head.
    guess: usize,
    parts: usize,
}

#[inline]
pub(super) fn write_head(out: &mut Vec<u8>, shape: Shape, length: usize) -> Done {
    let mut out = rmp_serde::Serializer::new(out);
    match shape {
        Shape::Some => Ok(()),
        Shape::Tuple | Shape::List => out.serialize_tuple_struct("", length).map(drop),
        Shape::Map => out.serialize_map(Some(length)).map(drop),
    }
}

impl Sink for Encoder<'_> {
    type Open = Open;

    #[inline]
    fn plain(&mut self, value: Plain<'_>) -> Done {
        rmp_serde::encode::write(self.out, &value)
    }

    fn variant(&mut self, name: Name) -> Done {
        write_head(self.out, Shape::Map, 1)?;
        self.field(name)
    }

    fn field(&mut self, name: Name) -> Done {
        rmp_serde::encode::write(self.out, name)
    }

    fn open(&mut self, shape: Shape, guess: usize) -> Done<Open> {
        let start = self.out.len();
        write_head(self.out, shape, guess)?;
        self.without_length += usize::from(guess == 0);
        Ok(Open {
            shape,
            piece: self.pieces,
            head: start..self.out.len(),
            guess,
            parts: 0,
        })
    }

    #[inline]
    fn end_part(&mut self, open: &mut Open) -> Done {
        open.parts += 1;
        // A piece ends only inside a list or a map, so no `Some` around that place needs a mark.
        if let Some(stream) = &mut self.stream
            && self.out.len() >= PIECE_BYTES
            && self.without_length == 0
            && open.shape != Shape::Some
        {
            self.pieces += 1;
            return (stream.write_all(self.out.drain(..).as_slice())).map_err(Error::custom);
        }
        Ok(())
    }

    fn close(&mut self, open: Open) -> Done {
        self.without_length -= usize::from(open.guess == 0);
        if open.piece != self.pieces {
            let wrong = || Error::custom(WRONG_LENGTH);
            return (open.parts == open.guess).then_some(()).ok_or_else(wrong);
        }
        let may_mark = open.shape == Shape::Some && self.marks == Marks::Write;
        if may_mark && matches!(self.out[open.head.end..], [NIL | MARK, ..]) {
            self.out.insert(open.head.end, MARK);
            self.marked += 1;
        } else if open.parts != open.guess {
            let mut head = Vec::new();
            write_head(&mut head, open.shape, open.parts)?;
            self.out.splice(open.head, head);
        }
        Ok(())
    }
}
