//! The input of a decoder that has only a piece of its bytes in memory.

use quorate_raft_node::env::Draft;
use serde::de::{Error, Visitor};

use super::PIECE_BYTES;
use super::decode::{Head, split_head};

pub(super) struct Stream<'a> {
    source: &'a mut dyn Draft,
    /// The bytes of the source that have not reached the buffer.
    left: u64,
    /// A type can ignore an error that it would not get from a slice, so the stream remembers it.
    has_failed: bool,
    buffer: &'a mut Vec<u8>,
    /// The consumed bytes of the buffer.
    used: usize,
}

impl<'a> Stream<'a> {
    pub(super) fn new(source: &'a mut dyn Draft, start: u64, buffer: &'a mut Vec<u8>) -> Self {
        let mut stream = Self {
            left: source.size() - start,
            source,
            has_failed: false,
            buffer,
            used: 0,
        };
        stream.leave(0);
        stream
    }

    /// The next bytes. They begin with a whole head, unless the source has ended or failed.
    pub(super) fn ahead(&self) -> &[u8] {
        &self.buffer[self.used..]
    }

    pub(super) fn is_done(&self) -> bool {
        self.ahead().is_empty() && self.left == 0 && !self.has_failed
    }

    /// Consumes the next byte if it is `marker`.
    pub(super) fn take(&mut self, marker: u8) -> bool {
        let rest = self.ahead().strip_prefix(&[marker]).map(<[u8]>::len);
        rest.inspect(|rest| self.leave(*rest)).is_some()
    }

    /// Consumes the next head, unless it needs [`visit`](Self::visit).
    pub(super) fn head(&mut self) -> Head<'static> {
        let (head, rest) = match split_head(self.ahead()) {
            Ok((Head::Scalar(marker, bits), rest)) => (Head::Scalar(marker, bits), rest),
            Ok((Head::List(length), rest)) => (Head::List(length), rest),
            Ok((Head::Map(length), rest)) => (Head::Map(length), rest),
            Ok((Head::Mark, rest)) => (Head::Mark, rest),
            _ => return Head::InStream,
        };
        self.leave(rest.len());
        head
    }

    /// Consumes text or bytes.
    pub(super) fn visit<V: Visitor<'a>, E: Error>(&mut self, visitor: V) -> Result<V::Value, E> {
        let value = self.visit_next(visitor);
        self.has_failed |= value.is_err();
        value
    }

    fn visit_next<V: Visitor<'a>, E: Error>(&mut self, visitor: V) -> Result<V::Value, E> {
        let (value, rest) = match split_head(self.ahead()) {
            Ok((Head::Text(text), rest)) => {
                let text = str::from_utf8(text).map_err(E::custom)?;
                (visitor.visit_str(text), rest)
            }
            Ok((Head::Bytes(bytes), rest)) => (visitor.visit_bytes(bytes), rest),
            _ => return Err(E::custom("the stream has neither text nor bytes")),
        };
        self.leave(rest.len());
        value
    }

    /// Consumes the buffer except for its last `rest` bytes, and completes the next head.
    fn leave(&mut self, rest: usize) {
        self.used = self.buffer.len() - rest;
        while split_head(self.ahead()).is_err() && self.left > 0 && !self.has_failed {
            self.buffer.drain(..std::mem::take(&mut self.used));
            let more = self.left.min(PIECE_BYTES as u64);
            let kept = self.buffer.len();
            self.buffer.resize(kept + more as usize, 0);
            let at = self.source.size() - self.left;
            if self.source.read_at(&mut self.buffer[kept..], at).is_err() {
                self.has_failed = true;
                return self.buffer.truncate(kept);
            }
            self.left -= more;
        }
    }
}
