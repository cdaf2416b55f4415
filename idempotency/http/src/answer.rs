//! An answer of a handler, and what is recorded of it.

use std::sync::Once;
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Response, response};
use http_body::Body as _;
use quorate_idempotency::Class;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use crate::attempt::RecordedIn;
use crate::body::{Body, Buffer, End};
use crate::class::class_of;
use crate::problem::Problem;
use crate::stream::{Finish, Stream};
use crate::{IdempotencyLayer, grpc, recorded};

/// A body that takes longer is a stream, and is passed on as it comes.
pub(crate) const STREAM_AFTER: Duration = Duration::from_secs(1);

/// An answer whose client still waits for it, or for its end.
pub(crate) struct PendingResponse {
    pub(crate) response: Response<Body>,
    pub(crate) class: Class,
    pub(crate) record: Bytes,
    /// The record's share of the memory limit, held until the record is written.
    pub(crate) room: Option<OwnedSemaphorePermit>,
}

/// How far an answer was read.
pub(crate) enum Read {
    /// The outcome is known.
    Ended(PendingResponse),
    /// Send the response, then wait for the status of the gRPC stream.
    Begun(Response<Body>, Box<Stream>, Finish),
}

/// The parts of a body that decide its class and its record.
pub(crate) struct Ending<'a> {
    /// All data, or `None` if it is not kept.
    pub(crate) data: Option<&'a Bytes>,
    pub(crate) had_data: bool,
    pub(crate) trailers: Option<&'a HeaderMap>,
    pub(crate) is_broken: bool,
}

impl PendingResponse {
    /// Reads the body until it ends, or turns out to be long or slow. The response has all of it.
    pub(crate) async fn read(
        response: Response<Body>,
        layer: &IdempotencyLayer,
        is_grpc: bool,
    ) -> Read {
        // The handler's transaction has the real record. The record of a failure is stored only if
        // that transaction was not committed, and then it prevents a late commit.
        if response.extensions().get::<RecordedIn>().is_some() {
            let failed = Self::failed(is_grpc);
            return Read::Ended(Self { response, ..failed });
        }
        let (parts, mut body) = response.into_parts();
        if parts.headers.contains_key(CONTENT_ENCODING) {
            static WARNED: Once = Once::new();
            WARNED.call_once(|| {
                tracing::warn!(
                    "a recorded answer is compressed, and its retry may come from a client that \
                     cannot read it. Place the IdempotencyLayer inside of the compression"
                );
            });
        }
        let mut buffer = Buffer::default();
        let room = &layer.room;
        let kind = parts.headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
        let is_events = kind.is_some_and(|kind| kind.starts_with(b"text/event-stream"));
        let end = if is_events || body.size_hint().lower() > room.most as u64 {
            None
        } else {
            timeout(STREAM_AFTER, buffer.fill(&mut body, room))
                .await
                .ok()
        };
        let has_ended = matches!(end, Some(End::Complete | End::Broken)) || body.is_end_stream();
        // The outcome of gRPC comes last. Any other answer has its outcome in the head, which is
        // recorded before the client gets a byte. So neither a client that stops reading nor a
        // crash leaves finished work in doubt.
        if !has_ended && grpc::is_grpc(&parts.headers) {
            let (response, stream, finish) = Stream::begin(parts, buffer, body, room);
            return Read::Begun(response, Box::new(stream), finish);
        }
        let ending = Ending {
            data: (has_ended && buffer.is_within(room)).then_some(&buffer.data),
            had_data: !buffer.data.is_empty(),
            trailers: buffer.trailers.as_ref(),
            is_broken: buffer.is_broken(),
        };
        let (class, record) = ending.judge(&parts, layer, is_grpc);
        Read::Ended(Self {
            room: buffer.room.take(),
            response: Response::from_parts(parts, buffer.followed_by((!has_ended).then_some(body))),
            class,
            record,
        })
    }

    /// The answer for a handler that did not answer.
    pub(crate) fn failed(is_grpc: bool) -> Self {
        let (parts, body) = Problem::Failed.answer(is_grpc).into_parts();
        let data = body.is_end_stream().then(Bytes::new);
        Self {
            record: recorded::encode(&parts, data.as_ref(), None, &[]),
            response: Response::from_parts(parts, body),
            class: Class::Indeterminate,
            room: None,
        }
    }
}

impl Ending<'_> {
    /// The class and the record of the answer with this `head`.
    pub(crate) fn judge(
        &self,
        head: &response::Parts,
        layer: &IdempotencyLayer,
        is_grpc: bool,
    ) -> (Class, Bytes) {
        let lacks_code =
            grpc::is_grpc(&head.headers) && grpc::code_of(&head.headers, self.trailers).is_none();
        if self.is_broken || lacks_code {
            let PendingResponse { class, record, .. } = PendingResponse::failed(is_grpc);
            return (class, record);
        }
        if self.data.is_none() {
            tracing::info!("an answer is recorded without its body, which is large or incomplete");
        }
        let record = recorded::encode(head, self.data, self.trailers, &layer.own_headers);
        (class_of(head, self.trailers, self.had_data), record)
    }
}
