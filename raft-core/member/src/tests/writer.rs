//! Retries, on a route that fails as a test says.

use std::collections::VecDeque;
use std::future::pending;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use super::*;
use crate::Error;
use crate::control::WINDOW;
use crate::writer::{MAX_OPEN_WRITES, Missed, Route, Writer, read_response};

/// What happens to an attempt of a write.
#[derive(Clone, Copy)]
enum Step {
    NoLeader,
    LoseAnswer,
    /// All sessions end before the attempt arrives.
    Expire,
    Hang,
    Removed,
}

struct Script {
    link: Link,
    writer: Writer,
    ledger: Mutex<Ledger>,
    /// Attempts after the last step succeed.
    steps: Mutex<VecDeque<Step>>,
    sent: Mutex<Vec<Ticket>>,
}

impl Script {
    fn new(steps: &[Step]) -> Self {
        Self {
            link: link(),
            writer: Writer::default(),
            ledger: Mutex::new(Ledger::new()),
            steps: Mutex::new(steps.iter().copied().collect()),
            sent: Mutex::default(),
        }
    }

    async fn write(&self) -> Result<u64, Error> {
        read_response(
            &self
                .writer
                .write(
                    crate::writer::Retries::within(&self.link, self.link.timeout),
                    self,
                    plain(),
                )
                .await?,
        )
    }

    /// A write that has begun, and waits.
    fn open_write(&self) -> Pin<Box<impl Future<Output = Result<u64, Error>>>> {
        let mut write = Box::pin(tokio::task::unconstrained(self.write()));
        assert!(poll(write.as_mut()).is_pending());
        write
    }

    fn sent(&self) -> Vec<Ticket> {
        self.sent.lock().unwrap().clone()
    }

    fn runs(&self) -> u64 {
        self.ledger.lock().unwrap().runs
    }
}

impl Route for Script {
    async fn attempt(&self, entry: &Entry, _: Duration) -> Result<Effect, Missed> {
        let apply = |entry: &Entry| self.ledger.lock().unwrap().apply(entry);
        let Entry::Write(ticket, _) = entry else {
            return Ok(apply(entry));
        };
        self.sent.lock().unwrap().push(*ticket);
        let step = self.steps.lock().unwrap().pop_front();
        match step {
            None => Ok(apply(entry)),
            Some(Step::NoLeader) => Err(Missed::NotDone("no leader".to_owned())),
            Some(Step::LoseAnswer) => {
                apply(entry);
                Err(Missed::Unknown("no answer".to_owned()))
            }
            Some(Step::Expire) => {
                let elapsed = Duration::from_secs(3_600);
                apply(&Entry::Tick { elapsed });
                Ok(apply(entry))
            }
            Some(Step::Hang) => pending().await,
            Some(Step::Removed) => Err(Missed::Final(Error::Removed)),
        }
    }
}

fn poll<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

#[tokio::test]
async fn a_retry_keeps_its_number_and_gets_the_first_response() {
    let script = Script::new(&[Step::LoseAnswer, Step::NoLeader, Step::LoseAnswer]);
    assert_eq!(script.write().await.unwrap(), 1);
    assert_eq!(script.sent(), [script.sent()[0]; 4]);
    assert_eq!(script.write().await.unwrap(), 2);
}

#[tokio::test]
async fn an_open_write_whose_session_ends_is_unknown_and_never_sent_again() {
    let script = Script::new(&[Step::LoseAnswer, Step::NoLeader, Step::Expire]);
    let result = script.write().await;
    assert!(matches!(result, Err(Error::Unknown(_))), "{result:?}");
    assert_eq!((script.sent().len(), script.runs()), (3, 1));
    assert_eq!(script.write().await.unwrap(), 2);
}

#[tokio::test]
async fn a_write_that_cannot_have_run_moves_to_a_new_session() {
    let script = Script::new(&[Step::NoLeader, Step::Expire]);
    assert_eq!(script.write().await.unwrap(), 1);
    assert_ne!(script.sent()[0].session, script.sent()[2].session);
}

#[tokio::test]
async fn a_failure_is_unknown_exactly_if_an_answer_was_lost() {
    let outcome = async |steps: &[Step], timeout| {
        let mut script = Script::new(steps);
        script.link.timeout = timeout;
        script.write().await.unwrap_err()
    };
    let errors = [
        outcome(&[Step::NoLeader], Duration::ZERO).await,
        outcome(&[Step::LoseAnswer], Duration::ZERO).await,
        outcome(&[Step::NoLeader, Step::Removed], PATIENCE).await,
        outcome(&[Step::LoseAnswer, Step::Removed], PATIENCE).await,
    ];
    use Error::{NotDone, Removed, Unknown};
    let is_expected = matches!(errors, [NotDone(_), Unknown(_), Removed, Unknown(_)]);
    assert!(is_expected, "{errors:?}");
}

#[tokio::test]
async fn a_dropped_write_releases_its_number() {
    let script = Script::new(&[Step::Hang]);
    let first = script.open_write();
    for _ in 1..WINDOW {
        script.write().await.unwrap();
    }
    let outside = script.open_write();
    assert_eq!(script.sent().len() as u64, WINDOW);
    drop(first);
    assert_eq!(outside.await.unwrap(), WINDOW);
    assert_eq!(script.sent().last().unwrap().first_open, WINDOW);
}

#[tokio::test]
async fn a_write_over_the_limit_of_open_ones_fails_at_once() {
    let script = Script::new(&[Step::Hang; MAX_OPEN_WRITES]);
    let open = Vec::from_iter((0..MAX_OPEN_WRITES).map(|_| script.open_write()));
    let Poll::Ready(Err(Error::NotDone(why))) = poll(Box::pin(script.write()).as_mut()) else {
        panic!("the write was accepted");
    };
    assert!(why.contains("4096 writes are open"), "{why}");
    drop(open);
    assert_eq!(script.write().await.unwrap(), 1);
}
