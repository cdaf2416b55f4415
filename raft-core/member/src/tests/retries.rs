//! When a caller may report a refusal.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::*;
use crate::Error;
use crate::calls::{answer, reply};
use crate::client::client;
use crate::serve::Reply;

/// n1 is unable to answer. n2 is down for its first three calls, and then replies.
struct OneUnable(AtomicUsize, fn() -> Reply);

impl Calls for OneUnable {
    fn call<'a>(&'a self, to: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        let answered = answer(quorate_tcp::Origin::Client, request, move |_| async move {
            if to == "n1:1" {
                reply(&unable())
            } else if self.0.fetch_add(1, Ordering::Relaxed) < 3 {
                Err(CallError::NotSent("it is down".to_owned()))
            } else {
                reply(&self.1())
            }
        });
        Box::pin(async { Ok(answered.await) })
    }
}

fn unable() -> Reply {
    Reply::Unable("the query has failed".to_owned())
}

#[tokio::test]
async fn a_read_is_refused_only_when_each_member_is_unable() {
    let read = async |second: fn() -> Reply| {
        let mut link = link();
        link.calls = Arc::new(OneUnable(AtomicUsize::new(0), second));
        let addresses = vec!["n1:1".to_owned(), "n2:1".to_owned()];
        client::<Counter>(addresses, link).read(5).await
    };
    assert_eq!(read(|| Reply::Answer(response(7))).await.unwrap(), 7);
    assert!(matches!(read(unable).await, Err(Error::Refused(_))));
}

#[tokio::test]
async fn the_address_of_a_former_member_delays_no_refusal() {
    let mut link = link();
    let members = || Reply::Members(vec!["n1:1".to_owned()]);
    link.calls = Arc::new(OneUnable(AtomicUsize::new(3), members));
    let client = client::<Counter>(vec!["n2:1".to_owned(), "n1:1".to_owned()], link);
    assert!(matches!(client.read(5).await, Err(Error::Refused(_))));
}

/// n1 accepts calls and never answers, like a frozen process or one behind a cut link. n2 answers.
struct OneSilent;

impl Calls for OneSilent {
    fn call<'a>(&'a self, to: &'a str, _: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            if to == "n1:1" {
                std::future::pending().await
            }
            reply(&Reply::Answer(response(7)))
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_leaves_a_silent_member_after_its_first_attempt() {
    let mut link = link();
    link.calls = Arc::new(OneSilent);
    let client = client::<Counter>(vec!["n1:1".to_owned(), "n2:1".to_owned()], link);
    // On the paused clock: 1 s for the addresses, and 2 s for the attempt.
    let read = tokio::time::timeout(Duration::from_millis(3_100), client.read(5));
    assert_eq!(read.await.unwrap().unwrap(), 7);
}
