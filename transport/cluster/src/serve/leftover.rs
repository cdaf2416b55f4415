//! Receives the rest of a request body that nobody has read.
//!
//! So the client can use its connection for the next request. After a larger body, the connection
//! ends: see [`linger`](super::socket::linger).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::header;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame, SizeHint};

use super::app::App;
use crate::sync::{Lock, lock};

/// Maximum number of bytes that are received and discarded.
const MAX_BYTES: usize = 8 << 20;
/// How long the answer may wait for the rest of the body.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// Gets the body of a request when its handler drops it before its end.
pub(super) struct Leftover(Arc<Lock<Option<Body>>>);

impl Leftover {
    /// Returns `None` if the request has no body.
    pub(super) fn of(request: &mut Request) -> Option<Self> {
        if request.body().is_end_stream() {
            return None;
        }
        // Such a client sends its body only after it is told to continue, which happens when the
        // body is read.
        let expects_continue = request.headers().contains_key(header::EXPECT);
        let rest = Arc::default();
        *request.body_mut() = Body::new(ReturnedOnDrop {
            body: std::mem::take(request.body_mut()),
            was_read: !expects_continue,
            rest: Arc::clone(&rest),
        });
        Some(Self(rest))
    }

    /// Delays an answer until the client has sent its whole body.
    pub(super) async fn receive(self, app: &App) {
        let rest = lock(&self.0).take();
        if let Some(rest) = rest {
            let _ = app.env.timeout(MAX_WAIT, discard(rest)).await;
        }
    }
}

async fn discard(mut body: Body) {
    let mut seen = 0_usize;
    while let Some(Ok(frame)) = body.frame().await {
        seen = seen.saturating_add(frame.data_ref().map_or(0, Bytes::len));
        if seen > MAX_BYTES {
            return;
        }
    }
}

/// A body that is given back when it is dropped.
struct ReturnedOnDrop {
    body: Body,
    was_read: bool,
    rest: Arc<Lock<Option<Body>>>,
}

impl HttpBody for ReturnedOnDrop {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        self.was_read = true;
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for ReturnedOnDrop {
    fn drop(&mut self) {
        if self.was_read && !self.body.is_end_stream() {
            *lock(&self.rest) = Some(std::mem::take(&mut self.body));
        }
    }
}
