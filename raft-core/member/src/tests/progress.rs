//! When a client leaves a member that has not answered its bundle.

use std::future::pending;
use std::time::Duration;

use quorate_raft_node::env::Limits;
use tokio::time::Instant;

use super::*;
use crate::calls::{Request, answer, reply};
use crate::client::client;
use crate::serve::{Ask, Reply};
use crate::{Error, Index, NodeId};

const TIMEOUT_MILLIS: u64 = 30_000;

/// The answer of n1 to a ping, by the milliseconds since the start. `None` is silence.
type Pongs = fn(u64) -> Option<Reply>;

/// n1 never answers a bundle. n2 refuses it, which ends the write.
struct Members {
    began: Instant,
    pongs: Pongs,
    /// `None` if it runs 0.1.3.
    index_of_n2: Option<u64>,
}

impl Calls for Members {
    fn call<'a>(&'a self, to: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        let handle = async move |request: Request| {
            let Ask::Pinned(_, ask) = request.body()? else {
                panic!("the request has no pin");
            };
            let answer = match (*ask, to) {
                (Ask::Members, _) => Some(Reply::Members(Vec::new())),
                (Ask::Open { .. }, _) => Some(Reply::Answer(Effect::Number(1))),
                (Ask::Ping, "n1:1") => (self.pongs)(self.began.elapsed().as_millis() as u64),
                (Ask::Ping, _) if self.index_of_n2.is_none() => Some(Reply::Pong),
                (Ask::Ping, _) => self
                    .index_of_n2
                    .map(|it| Reply::Applying(NodeId(2), Index(it))),
                (_, "n1:1") => None,
                _ => Some(Reply::Refused("n2 has got the bundle".to_owned())),
            };
            match answer {
                Some(answer) => reply(&answer),
                None => pending().await,
            }
        };
        Box::pin(async move { Ok(answer(quorate_tcp::Origin::Client, request, handle).await) })
    }
}

/// The milliseconds after which the write ends, rounded down to hundreds.
async fn time_at_n1(pongs: Pongs, index_of_n2: impl Into<Option<u64>>) -> u64 {
    let began = Instant::now();
    let link = Link {
        env: paused::env(Limits::REAL),
        calls: Arc::new(Members {
            began,
            pongs,
            index_of_n2: index_of_n2.into(),
        }),
        group: None,
        timeout: Duration::from_millis(TIMEOUT_MILLIS),
    };
    let client = client::<Counter>(["n1:1", "n2:1"].map(String::from).into(), link);
    let result = client.write(1).await;
    assert!(matches!(result, Err(Error::Unknown(_))), "{result:?}");
    began.elapsed().as_millis() as u64 / 100 * 100
}

const fn applying(index: u64) -> Option<Reply> {
    Some(Reply::Applying(NodeId(1), Index(index)))
}

#[tokio::test(start_paused = true)]
async fn a_member_without_progress_is_left_after_two_seconds() {
    assert_eq!(time_at_n1(|_| None, 0).await, 2_000);
    assert_eq!(time_at_n1(|_| applying(7), 0).await, 2_000);
    assert_eq!(time_at_n1(|_| Some(Reply::Pong), 0).await, 2_000);
}

#[tokio::test(start_paused = true)]
async fn a_member_is_left_two_seconds_after_its_last_progress() {
    let stalls = |now: u64| applying(now.min(5_000));
    let dies = |now| applying(now).filter(|_| now < 5_100);
    assert_eq!(time_at_n1(stalls, 0).await, 7_000);
    assert_eq!(time_at_n1(dies, 0).await, 7_000);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_applies_commands_has_until_the_deadline() {
    assert_eq!(time_at_n1(applying, 1_000).await, TIMEOUT_MILLIS);
    let slowly = |now| applying(now / 1_400);
    assert_eq!(time_at_n1(slowly, 1).await, TIMEOUT_MILLIS);
}

#[tokio::test(start_paused = true)]
async fn a_lagging_member_is_left_unless_it_catches_up_in_time() {
    assert_eq!(time_at_n1(applying, 60_000).await, 2_000);
    assert_eq!(time_at_n1(applying, None).await, 2_000);
    assert_eq!(time_at_n1(applying, 5_000).await, TIMEOUT_MILLIS);
}
