//! Passes a long or slow answer of gRPC on as it comes, and finds out its status.
//!
//! The task of the attempt reads the handler's body and sends its data to the client's body. The
//! trailers are held back until the outcome is recorded, so a client that has seen the status finds
//! the record when it retries.

use std::future::poll_fn;
use std::ops::ControlFlow;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Response, response};
use http_body::Frame;
use http_body_util::BodyExt as _;
use quorate_clocks::internal::catch_panic;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::answer::{Ending, PendingResponse, STREAM_AFTER};
use crate::body::{Body, Buffer, Room, boxed};
use crate::{BoxError, IdempotencyLayer};

/// An answer whose head is sent, and whose outcome is open.
pub(crate) struct Stream {
    head: response::Parts,
    body: Body,
    /// The data so far, for the record. `None` if there is too much.
    kept: Option<Buffer>,
    /// The bytes that were read of the body.
    read: u64,
    client: mpsc::Sender<Bytes>,
}

/// Takes the response that [`Stream::pass_on`] returned. Any other response breaks the client's
/// stream.
pub(crate) type Finish = oneshot::Sender<Response<Body>>;

/// Marks the response whose body is the end of a stream.
#[derive(Clone, Copy)]
struct Tail;

impl Stream {
    /// Returns the response for the client, too. `start` is the part of the body that was read.
    pub(crate) fn begin(
        head: response::Parts,
        start: Buffer,
        body: Body,
        room: &Room,
    ) -> (Response<Body>, Self, Finish) {
        let read = start.data.len() as u64;
        let (client, data) = mpsc::channel(1);
        let (finish, end) = oneshot::channel();
        let passed = Passed {
            start: start.data.clone(),
            data,
            end,
            tail: None,
        };
        let response = Response::from_parts(head.clone(), boxed(passed));
        let stream = Self {
            head,
            body,
            kept: (start.is_within(room) && room.is_half_free()).then_some(start),
            read,
            client,
        };
        (response, stream, finish)
    }

    /// Runs until the body ends or the client hangs up. The response of the result is for the
    /// [`Finish`].
    pub(crate) async fn pass_on(
        mut self,
        layer: &IdempotencyLayer,
        is_grpc: bool,
    ) -> PendingResponse {
        let room = &layer.room;
        let reading = async {
            match self.forward(room).await {
                Some(last) => Some(last),
                None => timeout(STREAM_AFTER, self.discard(room)).await.ok()?,
            }
        };
        let last = catch_panic(reading).await;
        let last = last.unwrap_or_else(|_| Some(Buffer::broken("the answer panicked".into())));
        let mut kept = self.kept.filter(|_| last.is_some());
        let last = last.unwrap_or_default();
        let ending = Ending {
            data: kept.as_ref().map(|kept| &kept.data),
            had_data: self.read > 0,
            trailers: last.trailers.as_ref(),
            is_broken: last.is_broken(),
        };
        let (class, record) = ending.judge(&self.head, layer, is_grpc);
        let mut response = Response::new(last.followed_by(None));
        response.extensions_mut().insert(Tail);
        PendingResponse {
            response,
            class,
            record,
            room: kept.as_mut().and_then(|kept| kept.room.take()),
        }
    }

    /// Sends the data to the client, and returns the last frame. `None` if the client hangs up.
    async fn forward(&mut self, room: &Room) -> Option<Buffer> {
        let client = self.client.clone();
        let mut hung_up = pin!(client.closed());
        loop {
            let mut next = pin!(self.next(room));
            let next = poll_fn(|context| match hung_up.as_mut().poll(context) {
                Poll::Ready(()) => Poll::Ready(None),
                Poll::Pending => next.as_mut().poll(context).map(Some),
            });
            match next.await? {
                ControlFlow::Continue(data) => client.send(data).await.ok()?,
                ControlFlow::Break(last) => return Some(last),
            }
        }
    }

    /// Reads on without a client, since the end may be near. `None` if more than the limit of a
    /// body follows.
    async fn discard(&mut self, room: &Room) -> Option<Buffer> {
        let most = self.read.saturating_add(room.most as u64);
        while self.read <= most {
            if let ControlFlow::Break(last) = self.next(room).await {
                return Some(last);
            }
        }
        None
    }

    /// Reads one frame. Breaks with the frame that ends the answer.
    async fn next(&mut self, room: &Room) -> ControlFlow<Buffer, Bytes> {
        let data = match self
            .body
            .frame()
            .await
            .map(|frame| frame.map(Frame::into_data))
        {
            Some(Ok(Ok(data))) => data,
            Some(Ok(Err(other))) => {
                return ControlFlow::Break(Buffer::whole(Bytes::new(), other.into_trailers().ok()));
            }
            Some(Err(error)) => return ControlFlow::Break(Buffer::broken(error)),
            None => return ControlFlow::Break(Buffer::default()),
        };
        self.read += data.len() as u64;
        // Streams can stay open for long, so they leave half of the room to requests.
        self.kept
            .take_if(|kept| !room.is_half_free() || kept.append(data.clone(), room).is_some());
        ControlFlow::Continue(data)
    }
}

/// The body that the client reads: `start`, then `data`, then the body that arrives at `end`.
struct Passed {
    start: Bytes,
    data: mpsc::Receiver<Bytes>,
    end: oneshot::Receiver<Response<Body>>,
    tail: Option<Body>,
}

impl http_body::Body for Passed {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = &mut *self;
        if !this.start.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut this.start)))));
        }
        if let Some(data) = ready!(this.data.poll_recv(cx)) {
            return Poll::Ready(Some(Ok(Frame::data(data))));
        }
        let tail = match &mut this.tail {
            Some(tail) => tail,
            none => none.insert(match ready!(Pin::new(&mut this.end).poll(cx)) {
                Ok(end) if end.extensions().get::<Tail>().is_some() => end.into_body(),
                _ => {
                    let error = "this attempt was replaced or stopped; send the request again";
                    Buffer::broken(error.into()).followed_by(None)
                }
            }),
        };
        Pin::new(tail).poll_frame(cx)
    }
}
