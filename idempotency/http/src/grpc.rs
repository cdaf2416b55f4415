//! What the layer knows about gRPC: its content types, its standard services, and where its
//! messages end.
//!
//! The protocol is described in <https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md>.

use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Response};
use http_body_util::BodyExt as _;
use tokio::time::timeout;

use crate::body::{Body, Buffer, End, Room};

pub(crate) const KIND: HeaderValue = HeaderValue::from_static("application/grpc");
pub(crate) const STATUS: &str = "grpc-status";
pub(crate) const UNIMPLEMENTED: &[u8] = b"12";

/// Each message starts with a flag for compression and its length, a big-endian `u32`.
const PREFIX_BYTES: usize = 5;
/// A unary client ends its request right after its message, and flow control does not delay that
/// end.
const PAUSE_AFTER_MESSAGE: Duration = Duration::from_secs(3);
/// Flow control can delay the first byte of a unary call while other calls use the connection.
const PAUSE_BEFORE_FIRST_BYTE: Duration = Duration::from_secs(30);

/// Whether these are the headers of a request or an answer of gRPC, including gRPC-Web.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    has_kind(headers, b"application/grpc")
}

pub(crate) fn is_web(headers: &HeaderMap) -> bool {
    has_kind(headers, b"application/grpc-web")
}

fn has_kind(headers: &HeaderMap, prefix: &[u8]) -> bool {
    let kind = headers.get(CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(prefix))
}

/// Health checks and reflection have no effects, and the tools that call them send no keys.
pub(crate) fn is_standard_service(path: &str) -> bool {
    path.starts_with("/grpc.health.") || path.starts_with("/grpc.reflection.")
}

/// The code of an answer. It is in the trailers, or in the headers if there is no message.
pub(crate) fn code_of<'a>(
    headers: &'a HeaderMap,
    trailers: Option<&'a HeaderMap>,
) -> Option<&'a [u8]> {
    let code = trailers.and_then(|trailers| trailers.get(STATUS));
    Some(code.or_else(|| headers.get(STATUS))?.as_bytes())
}

/// Like [`Buffer::fill`], but returns `None` if the client pauses between messages, as it does when
/// it waits for an answer in a bidirectional call. A pause inside of a message only shows a slow
/// client, so it may take any time.
pub(crate) async fn fill_unless_paused(
    buffer: &mut Buffer,
    body: &mut Body,
    room: &Room,
) -> Option<End> {
    let mut next_message = 0;
    loop {
        let unseen = buffer.data.get(next_message..);
        if let Some(&[_, a, b, c, d, ..]) = unseen {
            let bytes = u32::from_be_bytes([a, b, c, d]) as usize;
            next_message = bytes.saturating_add(next_message + PREFIX_BYTES);
            continue;
        }
        let frame = if buffer.data.is_empty() {
            timeout(PAUSE_BEFORE_FIRST_BYTE, body.frame()).await.ok()?
        } else if next_message == buffer.data.len() {
            timeout(PAUSE_AFTER_MESSAGE, body.frame()).await.ok()?
        } else {
            body.frame().await
        };
        if let Some(end) = buffer.add(frame, room) {
            return Some(end);
        }
    }
}

/// The body with one message that is not compressed. `None` if the message is too large for gRPC.
pub(crate) fn body_of(message: &[u8]) -> Option<Bytes> {
    let bytes = u32::try_from(message.len()).ok()?;
    let mut body = BytesMut::with_capacity(PREFIX_BYTES + message.len());
    body.put_u8(0);
    body.put_u32(bytes);
    body.put_slice(message);
    Some(body.freeze())
}

/// An answer without a message. `message` is printable ASCII.
pub(crate) fn status(code: u16, message: &str) -> Response<Body> {
    let mut answer = Response::new(Body::default());
    set_status(answer.headers_mut(), code, message);
    answer
}

/// Makes these the headers of a retry whose call has run, and whose messages are not kept.
///
/// The code is not OK, since OK without a message is a protocol error in a unary call, and a wrong
/// result in a stream.
pub(crate) fn set_not_kept(headers: &mut HeaderMap) {
    const ALREADY_EXISTS: u16 = 6;
    let message = if code_of(headers, None) == Some(b"0") {
        "the request has succeeded, and its answer is not kept"
    } else {
        "the request has run, and its answer is not kept"
    };
    set_status(headers, ALREADY_EXISTS, message);
}

fn set_status(headers: &mut HeaderMap, code: u16, message: &str) {
    headers.insert(CONTENT_TYPE, KIND);
    headers.insert(STATUS, code.into());
    if let Ok(message) = message.replace('%', "%25").try_into() {
        headers.insert("grpc-message", message);
    }
}
