//! Writes the second encoding.

use std::ops::Range;

use serde::{Serialize, Serializer};

use super::walk::{Done, Name, Plain, Shape, Sink, walk};
use super::{MARK, NIL};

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
    out.push(MARK);
    let mut encoder = Encoder {
        out,
        marks,
        marked: 0,
    };
    walk(&mut encoder, value).map(|()| encoder.marked)
}

struct Encoder<'a> {
    out: &'a mut Vec<u8>,
    marks: Marks,
    marked: usize,
}

struct Open {
    shape: Shape,
    head: Range<usize>,
    /// The length in the head.
    guess: usize,
    parts: usize,
}

#[inline]
fn write_head(out: &mut Vec<u8>, shape: Shape, length: usize) -> Done {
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
        Ok(Open {
            shape,
            head: start..self.out.len(),
            guess,
            parts: 0,
        })
    }

    fn end_part(&mut self, open: &mut Open) {
        open.parts += 1;
    }

    fn close(&mut self, open: Open) -> Done {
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
