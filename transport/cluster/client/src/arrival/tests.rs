//! Answers that arrive byte by byte, in paused time.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};
use hyper::{Request, Response};
use tokio::time::{Instant, Interval, interval_at, sleep};

use crate::api::header::REVISION;
use crate::env::{Body, Env, Pending};
use crate::{Client, Failure, Level, Outcome, Route, WriteOptions};

/// Serves as a value, and as the answer to a write.
const ANSWER: &str = r#"{"revision":1234567}"#;

struct Trickle {
    rest: Bytes,
    ticks: Interval,
    stalls: bool,
}

impl hyper::body::Body for Trickle {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        if self.rest.is_empty() {
            return Poll::Ready(None);
        }
        if self.stalls && self.rest.len() == ANSWER.len() / 2 {
            return Poll::Pending;
        }
        ready!(self.ticks.poll_tick(context));
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(1)))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}

/// The port of a node is the number of seconds that its whole answer needs. The host `stalls` sends
/// only the first half.
#[derive(Debug)]
struct Links(Instant);

impl Env for Links {
    fn now(&self) -> Duration {
        self.0.elapsed()
    }

    fn sleep(&self, span: Duration) -> Pending<'_, ()> {
        Box::pin(sleep(span))
    }

    fn send(
        &self,
        _: String,
        request: Request<Bytes>,
    ) -> Pending<'_, Result<Response<Body>, Failure>> {
        let seconds = request.uri().port_u16().unwrap();
        let pause = Duration::from_secs(seconds.into()) / ANSWER.len() as u32;
        let body = Trickle {
            rest: ANSWER.into(),
            ticks: interval_at(Instant::now() + pause, pause),
            stalls: request.uri().host() == Some("stalls"),
        };
        let response = Response::builder().header(REVISION, 7).body(body.boxed());
        Box::pin(async { Ok(response.unwrap()) })
    }
}

fn library(nodes: &[&str]) -> Client {
    let mut client = Client::new(nodes.to_vec(), Duration::from_secs(3));
    client.env = Arc::new(Links(Instant::now()));
    client.with_retries(Duration::from_secs(10))
}

fn command(nodes: &[&str]) -> Client {
    let mut client = library(nodes);
    client.finishes_downloads = true;
    client
}

/// The second in which a read succeeds or fails.
async fn get(mut client: Client) -> Result<u64, u64> {
    let read = client.get("k", Level::Eventual, Route::Leader).await;
    let second = client.env.now().as_secs();
    assert_eq!(read.ok().ok_or(second)?.found.unwrap().value, ANSWER);
    Ok(second)
}

#[tokio::test(start_paused = true)]
async fn an_arriving_answer_is_not_abandoned_for_a_retry() {
    assert_eq!(get(library(&["a:9"])).await, Ok(9));
    assert_eq!(get(library(&["a:9", "b:9"])).await, Ok(9));
}

#[tokio::test(start_paused = true)]
async fn only_the_command_reads_beyond_the_deadline() {
    assert_eq!(get(command(&["a:40", "b:40"])).await, Ok(3 + 40));
    assert_eq!(get(command(&["a:40"])).await, Ok(40));
    assert_eq!(get(library(&["a:40"])).await, Err(10));
    let mut without_retries = library(&["a:9"]);
    without_retries.patience = None;
    assert_eq!(get(without_retries).await, Err(3));
}

#[tokio::test(start_paused = true)]
async fn a_write_ends_at_its_deadline() {
    let mut client = command(&["a:40"]);
    let once = WriteOptions::default().idempotency_key("once");
    let outcome = client.put("k", "v", &once).await;
    assert!(matches!(outcome, Outcome::Unknown(Failure::Timeout(_))));
    assert_eq!(client.env.now().as_secs(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_too_slow_for_the_deadline_is_left() {
    assert_eq!(get(library(&["a:40", "b:1"])).await, Ok(3 + 1));
    assert_eq!(get(command(&["a:40", "b:1"])).await, Ok(3 + 1));
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_is_left_after_one_timeout() {
    assert_eq!(get(command(&["a:9999", "b:1"])).await, Ok(3 + 1));
    assert_eq!(get(library(&["stalls:2", "b:1"])).await, Ok(1 + 3 + 1));
    let second_stalls = command(&["a:40", "stalls:40", "b:1"]);
    assert_eq!(get(second_stalls).await, Ok(3 + 20 + 3 + 1));
    assert!(get(command(&["stalls:40"])).await.is_err());
}
