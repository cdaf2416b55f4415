//! Retries and limits of writes, on a scripted route.

mod bundles;
mod many;
mod script;

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use self::script::Script;
use self::script::Step::{self, Expire, Hang, LoseAnswer, NoLeader, Refuse, Removed, Run};
use super::*;
use crate::Error;
use crate::control::WINDOW;
use crate::start::peers::join_all;
use crate::writer::{MAX_BUNDLE_BYTES, MAX_BUNDLE_WRITES, MAX_OPEN_WRITES};

const SECOND: Duration = Duration::from_secs(1);

fn poll<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

/// Begins a call, which must wait.
fn begin<F: Future>(call: F) -> Pin<Box<impl Future<Output = F::Output>>> {
    let mut call = Box::pin(tokio::task::unconstrained(call));
    assert!(poll(call.as_mut()).is_pending());
    call
}

/// On a paused clock, all bundles have left afterwards unless they lack room.
async fn run_tasks() {
    sleep(SECOND / 10).await;
}

fn with_size(bytes: usize) -> Command {
    let bytes = vec![0; bytes].into();
    Command { bytes, ..plain() }
}

/// The responses, and the kinds of the errors.
fn show(results: &[Result<u64, Error>]) -> String {
    let words = results.iter().map(|result| match result {
        Ok(response) => response.to_string(),
        Err(Error::NotDone(_)) => "NotDone".to_owned(),
        Err(Error::Unknown(_)) => "Unknown".to_owned(),
        Err(Error::Refused(_)) => "Refused".to_owned(),
        Err(Error::Removed) => "Removed".to_owned(),
        Err(other) => other.to_string(),
    });
    Vec::from_iter(words).join(" ")
}

#[tokio::test(start_paused = true)]
async fn a_retry_keeps_its_number_and_gets_the_first_response() {
    let script = Script::new(&[LoseAnswer, NoLeader, LoseAnswer]);
    assert_eq!(script.write().await.unwrap(), 1);
    assert_eq!(script.sent(), [script.sent()[0]; 4]);
    assert_eq!(script.write().await.unwrap(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_open_write_whose_session_ends_is_unknown_and_never_sent_again() {
    let script = Script::new(&[LoseAnswer, NoLeader, Expire]);
    let result = script.write().await;
    assert!(matches!(result, Err(Error::Unknown(_))), "{result:?}");
    assert_eq!((script.sent().len(), script.runs()), (3, 1));
    assert_eq!(script.write().await.unwrap(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_write_that_cannot_have_run_moves_to_a_new_session() {
    let script = Script::new(&[NoLeader, Expire]);
    assert_eq!(script.write().await.unwrap(), 1);
    assert_ne!(script.sent()[0].session, script.sent()[2].session);
}

#[tokio::test(start_paused = true)]
async fn a_failure_is_unknown_exactly_if_an_answer_was_lost() {
    for script in [Script::new, Script::sharing] {
        let write = async |steps: &[Step], limit| script(steps).write_within(plain(), limit).await;
        let results = [
            write(&[NoLeader], Duration::ZERO).await,
            write(&[LoseAnswer], Duration::ZERO).await,
            write(&[NoLeader, Removed], PATIENCE).await,
            write(&[LoseAnswer, Removed], PATIENCE).await,
        ];
        assert_eq!(show(&results), "NotDone Unknown Removed Unknown");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dropped_write_releases_its_number() {
    let script = Script::new(&[Hang]);
    let first = begin(script.write());
    script.write_many(WINDOW as usize - 1).await;
    let outside = begin(script.write());
    assert_eq!(script.sent().len() as u64, WINDOW);
    drop(first);
    assert_eq!(outside.await.unwrap(), WINDOW);
    assert_eq!(script.sent().last().unwrap().first_open, WINDOW);
}

#[tokio::test(start_paused = true)]
async fn writes_wait_for_the_window_in_order_and_within_their_deadlines() {
    let script = Script::sharing(&[Hang]);
    let _first = begin(script.write());
    run_tasks().await;
    script.write_many(WINDOW as usize - 3).await;
    // The window has room for two writes, but they must not overtake these three.
    let three = begin(script.write_many(3));
    run_tasks().await;
    let hasty = timeout(2 * SECOND, script.write_within(plain(), SECOND));
    assert_eq!(show(&[hasty.await.unwrap()]), "NotDone");
    let last = begin(script.write());
    run_tasks().await;
    assert_eq!(script.sent().len() as u64, WINDOW - 2);
    script.resume();
    assert_eq!(timeout(SECOND, last).await.unwrap().unwrap(), 4_098);
    assert_eq!(show(&three.await), "4095 4096 4097");
}

#[tokio::test(start_paused = true)]
async fn a_write_over_the_limit_of_open_ones_fails_at_once() {
    let script = Script::new(&[Hang; 4]);
    let open = Vec::from_iter((0..MAX_OPEN_WRITES).map(|_| begin(script.write())));
    let Poll::Ready(Err(Error::NotDone(why))) = poll(Box::pin(script.write()).as_mut()) else {
        panic!("the write was accepted");
    };
    assert!(why.contains("4096 writes are open"), "{why}");
    drop(open);
    assert_eq!(script.write().await.unwrap(), 1);
}
