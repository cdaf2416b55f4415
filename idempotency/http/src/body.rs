//! Buffers bodies in memory, within a limit for each body and one for all.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::BoxError;

/// The body of the requests and the answers that pass the layer.
pub type Body = UnsyncBoxBody<Bytes, BoxError>;

/// Boxes a body of another type.
pub(crate) fn boxed<B>(body: B) -> Body
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    body.map_err(Into::into).boxed_unsync()
}

/// The minimum size of the shared memory pool. A small limit for one body must not limit how many
/// requests run.
const MIN_POOL_BYTES: usize = 64 << 20;

/// The memory limits: the maximum size of one body, and a pool of bytes that all bodies share.
#[derive(Clone, Debug)]
pub(crate) struct Room {
    pub(crate) most: usize,
    all: Arc<Semaphore>,
    half: usize,
}

impl Room {
    pub(crate) fn new(most: usize) -> Self {
        let all = most.saturating_mul(64).max(MIN_POOL_BYTES);
        let all = all.min(Semaphore::MAX_PERMITS);
        Self {
            most,
            all: Arc::new(Semaphore::new(all)),
            half: all / 2,
        }
    }

    pub(crate) fn is_half_free(&self) -> bool {
        self.all.available_permits() >= self.half
    }

    pub(crate) fn take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let bytes = u32::try_from(bytes).ok()?;
        self.all.clone().try_acquire_many_owned(bytes).ok()
    }
}

/// What was read of a body.
#[derive(Debug, Default)]
pub(crate) struct Buffer {
    pub(crate) data: Bytes,
    pub(crate) trailers: Option<HeaderMap>,
    error: Option<BoxError>,
    /// The data's share of the pool.
    pub(crate) room: Option<OwnedSemaphorePermit>,
}

/// Why reading a body stopped.
#[derive(Debug, Eq, PartialEq)]
pub(crate) enum End {
    Complete,
    /// The body is larger than [`Room::most`].
    TooLarge,
    /// Other bodies have used up the pool.
    NoRoom,
    /// The sender broke off.
    Broken,
}

impl Buffer {
    pub(crate) fn whole(data: Bytes, trailers: Option<HeaderMap>) -> Self {
        Self {
            data,
            trailers,
            ..Self::default()
        }
    }

    pub(crate) fn broken(error: BoxError) -> Self {
        Self {
            error: Some(error),
            ..Self::default()
        }
    }

    pub(crate) fn is_broken(&self) -> bool {
        self.error.is_some()
    }

    /// Whether the data is within the limit of one body, and has its share of the room.
    pub(crate) fn is_within(&self, room: &Room) -> bool {
        let taken = self.room.as_ref().map_or(0, |taken| taken.num_permits());
        self.data.len() <= taken.min(room.most)
    }

    /// Reads until the end of the body or of the room. What was read stays in the buffer, also if
    /// the future is dropped.
    pub(crate) async fn fill(&mut self, body: &mut Body, room: &Room) -> End {
        loop {
            if let Some(end) = self.add(body.frame().await, room) {
                return end;
            }
        }
    }

    /// Adds the result of polling a body. Returns `None` if reading can go on.
    pub(crate) fn add(
        &mut self,
        frame: Option<Result<Frame<Bytes>, BoxError>>,
        room: &Room,
    ) -> Option<End> {
        match frame.map(|frame| frame.map(Frame::into_data)) {
            Some(Ok(Ok(data))) => self.append(data, room),
            // Trailers end a body. tonic's body can stay pending after them.
            Some(Ok(Err(other))) => {
                self.trailers = other.into_trailers().ok();
                Some(End::Complete)
            }
            Some(Err(error)) => {
                self.error = Some(error);
                Some(End::Broken)
            }
            None => Some(End::Complete),
        }
    }

    /// Adds data. Returns `None` if it fits.
    pub(crate) fn append(&mut self, data: Bytes, room: &Room) -> Option<End> {
        let bytes = data.len();
        if self.data.is_empty() {
            self.data = data;
        } else {
            let mut all = BytesMut::from(std::mem::take(&mut self.data));
            all.extend_from_slice(&data);
            self.data = all.freeze();
        }
        if self.data.len() > room.most {
            return Some(End::TooLarge);
        }
        let Some(more) = room.take(bytes) else {
            return Some(End::NoRoom);
        };
        match &mut self.room {
            Some(room) => room.merge(more),
            none => *none = Some(more),
        }
        None
    }

    /// A body that yields the buffered data, and then `rest`.
    pub(crate) fn followed_by(self, rest: Option<Body>) -> Body {
        boxed(Replayed { read: self, rest })
    }
}

struct Replayed {
    read: Buffer,
    rest: Option<Body>,
}

impl http_body::Body for Replayed {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if !self.read.data.is_empty() {
            let data = std::mem::take(&mut self.read.data);
            return Poll::Ready(Some(Ok(Frame::data(data))));
        }
        if let Some(rest) = &mut self.rest {
            return Pin::new(rest).poll_frame(cx);
        }
        let trailers = self.read.trailers.take().map(Frame::trailers).map(Ok);
        let last = trailers.or_else(|| self.read.error.take().map(Err));
        Poll::Ready(last)
    }

    fn is_end_stream(&self) -> bool {
        let Buffer {
            data,
            trailers,
            error,
            ..
        } = &self.read;
        let is_read = data.is_empty() && trailers.is_none() && error.is_none();
        is_read && self.rest.as_ref().is_none_or(|rest| rest.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        let mut hint = self
            .rest
            .as_ref()
            .map_or_else(|| SizeHint::with_exact(0), |rest| rest.size_hint());
        let read = self.read.data.len() as u64;
        // Without an exact length, HTTP/1 can send trailers.
        let is_exact = self.read.trailers.is_none() && self.read.error.is_none();
        let upper = hint.upper().filter(|_| is_exact);
        let lower = hint.lower() + read;
        let upper = upper.map(|upper| upper + read);
        hint = SizeHint::new();
        hint.set_lower(lower);
        if let Some(upper) = upper {
            hint.set_upper(upper);
        }
        hint
    }
}
