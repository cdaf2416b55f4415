//! When a client leaves a member that has not answered its bundle.

use std::future::{pending, poll_fn};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll};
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
    index_of_n2: u64,
    /// How often the call with the bundle was polled.
    polls: AtomicU64,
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
                (Ask::Ping, "dead:1" | "dead:2") => None,
                (Ask::Ping, "lagging:1") => Some(Reply::Applying(NodeId(3), Index(0))),
                (Ask::Ping, _) => Some(Reply::Applying(NodeId(2), Index(self.index_of_n2))),
                (_, "n1:1") => {
                    let count = |_: &mut Context<'_>| {
                        self.polls.fetch_add(1, Relaxed);
                        Poll::Pending
                    };
                    poll_fn(count).await
                }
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

impl Members {
    fn new(pongs: Pongs, index_of_n2: u64) -> Arc<Self> {
        Arc::new(Self {
            began: Instant::now(),
            pongs,
            index_of_n2,
            polls: AtomicU64::new(0),
        })
    }

    /// The milliseconds after which a write ends, rounded down to hundreds.
    async fn write(self: &Arc<Self>, addresses: &[&str], timeout_millis: u64) -> u64 {
        let link = Link {
            env: paused::env(Limits::REAL),
            calls: Arc::<Self>::clone(self),
            group: None,
            timeout: Duration::from_millis(timeout_millis),
        };
        let client = client::<Counter>(addresses.iter().map(|&it| it.into()).collect(), link);
        let result = client.write(1).await;
        assert!(matches!(result, Err(Error::Unknown(_))), "{result:?}");
        self.began.elapsed().as_millis() as u64 / 100 * 100
    }
}

async fn time_at_n1(pongs: Pongs, index_of_n2: u64) -> u64 {
    let members = Members::new(pongs, index_of_n2);
    members.write(&["n1:1", "n2:1"], TIMEOUT_MILLIS).await
}

const fn applying(index: u64) -> Option<Reply> {
    Some(Reply::Applying(NodeId(1), Index(index)))
}

#[tokio::test(start_paused = true)]
async fn a_member_without_progress_is_left_after_two_seconds() {
    assert_eq!(time_at_n1(|_| None, 0).await, 2_000);
    assert_eq!(time_at_n1(|_| applying(7), 0).await, 2_000);
    assert_eq!(time_at_n1(|_| Some(Reply::Pong), 0).await, 2_000);
    let stalls_and_dies = |now| applying(7).filter(|_| now < 1_100);
    assert_eq!(time_at_n1(stalls_and_dies, 0).await, 2_000);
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
    assert_eq!(time_at_n1(applying, 5_000).await, TIMEOUT_MILLIS);
}

#[tokio::test(start_paused = true)]
async fn a_lagging_member_is_compared_with_the_foremost_one() {
    let addresses = ["n1:1", "dead:1", "dead:2", "lagging:1", "n2:1"];
    let members = Members::new(applying, 60_000);
    assert_eq!(members.write(&addresses, TIMEOUT_MILLIS).await, 2_000);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_write_wakes_its_runtime_long_before_its_timeout() {
    let members = Members::new(applying, 0);
    assert_eq!(members.write(&["n1:1"], 400).await, 400);
    assert!(members.polls.load(Relaxed) >= 8);
}
