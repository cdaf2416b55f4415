//! Reads and writes the messages of calls.
//!
//! ```text
//!  0        4      12     13      17
//!  | length | call | kind | crc32 | body ...
//! ```
//!
//! All numbers are little-endian. `length` counts only the body. The checksum covers all bytes but
//! its own. Unlike a `FrameDecoder`, the reader returns the header first: a node decides by it
//! whether the body gets memory.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};
use quorate_transport::Pieces;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf};
use tokio::time::timeout;

use super::limits::{ANSWER_BYTES, REQUEST_BYTES};
use crate::liveness::{Activity, Dead, Noting};
use crate::stream::Stream;

/// The header without its checksum.
const FIELDS_BYTES: usize = 13;

/// This many bytes must move within the write timeout. So a peer cannot keep memory by moving a
/// byte now and then.
const STEP_BYTES: usize = 64 << 10;

const READ_BUFFER_BYTES: usize = 16 << 10;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    Request = 0,
    Answer = 1,
    /// The node has no room, and did not handle the request.
    Busy = 2,
    /// The node handled the request, but has no answer to send. The body is the reason, as text.
    Lost = 3,
    /// A probe of the caller, or an echo of the node. It has the number 0, and no body.
    Probe = 4,
}

impl Kind {
    const fn max_bytes(self) -> usize {
        match self {
            Self::Answer => ANSWER_BYTES,
            Self::Probe => 0,
            _ => REQUEST_BYTES,
        }
    }
}

pub(super) struct Header {
    pub(super) length: usize,
    /// The caller numbers the calls of a connection.
    pub(super) call: u64,
    pub(super) kind: Kind,
    fields: [u8; FIELDS_BYTES],
    checksum: u32,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum End {
    #[error("it was not used")]
    Idle,
    #[error("the peer closed it")]
    Closed,
    #[error(
        "the peer moved less than {STEP_BYTES} bytes in {0:?}; check the network, and whether the \
         peer is overloaded"
    )]
    Stuck(Duration),
    #[error("{0}")]
    Dead(Dead),
    #[error("the peer announced a message of {0} bytes, the limit is {1}")]
    TooLarge(usize, usize),
    #[error("the peer sent an unexpected message of kind {0}")]
    Unexpected(u8),
    #[error("a message was damaged on the way")]
    Damaged,
    #[error("{0}")]
    Broken(io::Error),
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::Closed,
            _ => Self::Broken(error),
        }
    }
}

/// The reader notes in `heard` when bytes arrive.
pub(super) fn split(stream: Stream, limit: Duration, heard: &Activity) -> (Reader<'_>, Writer) {
    let (reader, write) = tokio::io::split(stream);
    let reader = Reader {
        stream: BufReader::with_capacity(READ_BUFFER_BYTES, Noting { reader, heard }),
        limit,
    };
    let writer = Writer {
        stream: write,
        limit,
        batch: Pieces::new(),
    };
    (reader, writer)
}

pub(super) struct Reader<'a> {
    stream: BufReader<Noting<'a, ReadHalf<Stream>>>,
    limit: Duration,
}

impl Reader<'_> {
    /// Waits until the next message begins. Cancel-safe.
    pub(super) async fn arrival(&mut self) -> Result<(), End> {
        match self.stream.fill_buf().await? {
            [] => Err(End::Closed),
            _ => Ok(()),
        }
    }

    /// Call it after [`arrival`](Self::arrival), and call [`body`](Self::body) or
    /// [`skip`](Self::skip) next.
    pub(super) async fn header(&mut self) -> Result<Header, End> {
        let mut bytes = [0; FIELDS_BYTES + 4];
        within(self.limit, self.stream.read_exact(&mut bytes)).await?;
        let [fields @ .., c0, c1, c2, c3] = bytes;
        let mut rest = fields.as_slice();
        let length = rest.get_u32_le() as usize;
        let header = Header {
            length,
            call: rest.get_u64_le(),
            kind: match rest.get_u8() {
                0 => Kind::Request,
                1 => Kind::Answer,
                2 => Kind::Busy,
                3 => Kind::Lost,
                4 => Kind::Probe,
                kind => return Err(End::Unexpected(kind)),
            },
            fields,
            checksum: u32::from_le_bytes([c0, c1, c2, c3]),
        };
        if length > header.kind.max_bytes() {
            return Err(End::TooLarge(length, header.kind.max_bytes()));
        }
        Ok(header)
    }

    pub(super) async fn body(&mut self, header: &Header) -> Result<Bytes, End> {
        let mut body = vec![0; header.length];
        for step in body.chunks_mut(STEP_BYTES) {
            within(self.limit, self.stream.read_exact(step)).await?;
        }
        header.check(checksum(&header.fields, &body))?;
        Ok(body.into())
    }

    /// Drops the body. It still checks the checksum, because a damaged header may name another
    /// call.
    pub(super) async fn skip(&mut self, header: &Header) -> Result<(), End> {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&header.fields);
        let mut step = Vec::new();
        for start in (0..header.length).step_by(STEP_BYTES) {
            step.resize(STEP_BYTES.min(header.length - start), 0);
            within(self.limit, self.stream.read_exact(&mut step)).await?;
            hasher.update(&step);
        }
        header.check(hasher.finalize())
    }
}

impl Header {
    const fn check(&self, checksum: u32) -> Result<(), End> {
        if checksum == self.checksum {
            Ok(())
        } else {
            Err(End::Damaged)
        }
    }
}

pub(super) struct Writer {
    stream: WriteHalf<Stream>,
    limit: Duration,
    batch: Pieces,
}

impl Writer {
    /// Adds a message to the next write. `body` has at most [`Kind::max_bytes`].
    pub(super) fn put(&mut self, call: u64, kind: Kind, body: &Bytes) {
        debug_assert!(body.len() <= kind.max_bytes());
        let mut fields = [0; FIELDS_BYTES];
        let mut rest = fields.as_mut_slice();
        rest.put_u32_le(body.len() as u32);
        rest.put_u64_le(call);
        rest.put_u8(kind as u8);
        self.batch.buffer().put_slice(&fields);
        self.batch.buffer().put_u32_le(checksum(&fields, body));
        self.batch.put_shared(body);
    }

    pub(super) async fn probe(&mut self) -> Result<(), End> {
        self.put(0, Kind::Probe, &Bytes::new());
        self.write().await
    }

    /// Whether the next write has room for more messages.
    pub(super) fn has_room(&self) -> bool {
        self.batch.remaining() < STEP_BYTES
    }

    pub(super) async fn write(&mut self) -> Result<(), End> {
        while self.batch.has_remaining() {
            let mut step = Buf::take(&mut self.batch, STEP_BYTES);
            within(self.limit, self.stream.write_all_buf(&mut step)).await?;
        }
        // TLS may buffer encrypted data.
        within(self.limit, self.stream.flush()).await
    }
}

fn checksum(fields: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(fields);
    hasher.update(body);
    hasher.finalize()
}

async fn within<T>(limit: Duration, step: impl Future<Output = io::Result<T>>) -> Result<T, End> {
    let mut step = pin!(step);
    // It is usually ready at once. Then no timer is needed.
    if let Poll::Ready(done) = poll_fn(|cx| Poll::Ready(step.as_mut().poll(cx))).await {
        return Ok(done?);
    }
    Ok(timeout(limit, step).await.or(Err(End::Stuck(limit)))??)
}
