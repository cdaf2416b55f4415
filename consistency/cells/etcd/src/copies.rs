//! Sends copies of a request that has no answer (hedging), because its member may be frozen.
//!
//! The client sends each request to a random member, and lets nobody choose one. With one frozen
//! member of three, a third of the copies go there too. So one copy is not enough: the chance that
//! all 18 of the first second go there is 1 in 387 million.

use std::error::Error as _;
use std::sync::Mutex;
use std::time::Duration;

use etcd_client::Error;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use quorate_clocks::internal::lock;
use tokio::time::{Instant, sleep, timeout};

/// The pause after the first copy. A healthy cluster answers sooner, and so gets no second one.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const QUICK_PAUSE: Duration = Duration::from_millis(50);
const QUICK_COPIES: u32 = 18;
/// The remaining copies are for a frozen leader, whose successor is elected after some seconds.
const SLOW_PAUSE: Duration = Duration::from_secs(1);
const MAX_COPIES: u32 = 24;

/// The keep-alive ends the connection to a frozen member, and with it all copies that wait there.
/// So a request is sent again when all its copies have lost their connections.
const MAX_RETRIES: u32 = 3;
/// For a moment, the client still sends to a connection that has ended.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// A further copy costs this much credit, and as much again for each [`BYTES_PER_PRICE`].
const PRICE: Duration = QUICK_PAUSE;
const BYTES_PER_PRICE: usize = 16 << 10;
const MAX_CREDIT: Duration = PRICE.saturating_mul(1_000);

/// The budget for copies, which keeps them from overloading a cluster that is slow as a whole.
///
/// A request earns one copy if it is answered in time, or if a later copy overtakes the first. A
/// frozen member of three costs only half a copy for each request. The credit also grows with the
/// time, by 20 copies a second.
pub(crate) struct Copies(Mutex<Budget>);

struct Budget {
    credit: Duration,
    counted: Instant,
}

impl Default for Copies {
    fn default() -> Self {
        Self(Mutex::new(Budget {
            credit: MAX_CREDIT,
            counted: Instant::now(),
        }))
    }
}

/// The first answer of a member, or the error of the last connection that broke.
pub(crate) struct Answer<T> {
    pub(crate) result: Result<T, Error>,
    /// Whether other copies were sent. Those may have been executed, or may be executed later.
    pub(crate) has_copies: bool,
}

impl Copies {
    /// Calls `request` until a member answers. `bytes` is about the size of what it carries.
    pub(crate) async fn send<T, F>(&self, bytes: usize, request: impl Fn() -> F) -> Answer<T>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let price = PRICE * (1 + bytes / BYTES_PER_PRICE) as u32;
        let numbered = |number: u32, copy: F| async move { (number, copy.await) };
        let mut pending = FuturesUnordered::from_iter([numbered(1, request())]);
        let started = Instant::now();
        let mut sent = 1;
        let mut pause = FIRST_PAUSE;
        let mut retries = 0;
        let result = loop {
            match timeout(pause, pending.select_next_some()).await {
                Ok((_, Err(error))) if is_about_the_connection(&error) => {
                    if !pending.is_empty() {
                        continue;
                    }
                    if retries == MAX_RETRIES {
                        break Err(error);
                    }
                    retries += 1;
                    sleep(RETRY_PAUSE).await;
                }
                Ok((number, result)) => {
                    if number > 1 || started.elapsed() <= FIRST_PAUSE {
                        self.earn(price);
                    }
                    break result;
                }
                Err(_) if sent < MAX_COPIES && self.spend(price) => {}
                Err(_) => continue,
            }
            sent += 1;
            pending.push(numbered(sent, request()));
            pause = if sent < QUICK_COPIES {
                QUICK_PAUSE
            } else {
                SLOW_PAUSE
            };
        };
        let has_copies = sent > 1;
        Answer { result, has_copies }
    }

    fn earn(&self, amount: Duration) {
        let mut budget = lock(&self.0);
        budget.credit = MAX_CREDIT.min(budget.credit + amount);
    }

    fn spend(&self, price: Duration) -> bool {
        let mut budget = lock(&self.0);
        let now = Instant::now();
        let credit = MAX_CREDIT.min(budget.credit + (now - budget.counted));
        let rest = credit.checked_sub(price);
        *budget = Budget {
            credit: rest.unwrap_or(credit),
            counted: now,
        };
        rest.is_some()
    }
}

/// A status that a member has sent has no source.
fn is_about_the_connection(error: &Error) -> bool {
    matches!(error, Error::GRpcStatus(status) if status.source().is_some())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::io;

    use futures_util::future::join_all;
    use tonic::Status;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const FAST: Duration = Duration::from_millis(10);
    const NEVER: Duration = Duration::from_secs(1_000_000);

    type Fate = (Duration, Result<(), Error>);

    fn broken() -> Result<(), Error> {
        let cause = io::Error::from(io::ErrorKind::ConnectionReset);
        Err(Status::from_error(cause.into()).into())
    }

    /// Returns whether the request succeeds, its number of copies, and its simulated time. `fate`
    /// says when and how each copy ends.
    async fn send(
        copies: &Copies,
        bytes: usize,
        fate: impl Fn(u32) -> Fate,
    ) -> (bool, u32, Duration) {
        let sent = Cell::new(0);
        let started = Instant::now();
        let request = || {
            sent.set(sent.get() + 1);
            let (delay, result) = fate(sent.get());
            async move {
                sleep(delay).await;
                result
            }
        };
        let answer = copies.send(bytes, request).await;
        assert_eq!(answer.has_copies, sent.get() > 1);
        (answer.result.is_ok(), sent.get(), started.elapsed())
    }

    fn frozen_for(hits: u32) -> impl Fn(u32) -> Fate {
        move |number| (if number <= hits { NEVER } else { FAST }, Ok(()))
    }

    #[tokio::test(start_paused = true)]
    async fn seventeen_hits_on_the_frozen_member_take_less_than_a_second() {
        let copies = Copies::default();
        for hits in 0..=17 {
            let (is_ok, sent, time) = send(&copies, 0, frozen_for(hits)).await;
            assert!(is_ok && time < SECOND, "{hits} hits take {time:?}");
            assert_eq!(sent, hits + 1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_frozen_member_does_not_use_up_the_budget() {
        let copies = Copies::default();
        // Each third copy goes to the frozen member.
        let hits =
            |request: u32| (1..).take_while(move |power| request.is_multiple_of(3_u32.pow(*power)));
        for _ in 0..10 {
            let requests =
                (1..=1_500).map(|it| send(&copies, 0, frozen_for(hits(it).count() as u32)));
            let answers = join_all(requests).await;
            assert!(answers.iter().all(|(_, _, time)| *time < SECOND));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_cluster_gets_few_copies() {
        for (bytes, most) in [(0, 1_200), (1 << 20, 18)] {
            let copies = Copies::default();
            let mut further = 0;
            for _ in 0..10 {
                let requests = (0..500).map(|_| send(&copies, bytes, |_| (SECOND, Ok(()))));
                let answers = join_all(requests).await;
                further += answers.iter().map(|(_, sent, _)| sent - 1).sum::<u32>();
            }
            assert!(further <= most, "{further} copies of {bytes} bytes");
            let (_, _, time) = send(&copies, 0, frozen_for(2)).await;
            assert!(time < SECOND, "{time:?} without a budget");
        }
    }

    /// A slow disk commits all copies together, and any of them is answered first.
    #[tokio::test(start_paused = true)]
    async fn copies_that_overtake_at_most_double_the_load() {
        let copies = Copies::default();
        let fate = |number| (if number == 1 { 2 * SECOND } else { SECOND }, Ok(()));
        let mut further = 0;
        for _ in 0..10 {
            let answers = join_all((0..400).map(|_| send(&copies, 0, fate))).await;
            further += answers.iter().map(|(_, sent, _)| sent - 1).sum::<u32>();
        }
        assert!(further <= 4_000 + 1_400, "{further} copies");
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_outlives_a_broken_connection_but_not_a_refusal_or_an_outage() {
        let copies = Copies::default();
        let ends_twice = |number| (FAST, if number <= 2 { broken() } else { Ok(()) });
        let time = 3 * FAST + 2 * RETRY_PAUSE;
        assert_eq!(send(&copies, 0, ends_twice).await, (true, 3, time));
        let refuses = |_| (FAST, Err(Status::permission_denied("no").into()));
        assert_eq!(send(&copies, 0, refuses).await, (false, 1, FAST));
        let is_down = |_| (FAST, broken());
        let time = 4 * FAST + 3 * RETRY_PAUSE;
        assert_eq!(send(&copies, 0, is_down).await, (false, 4, time));
        let (is_ok, sent, _) = send(&copies, 0, |_| (8 * SECOND, broken())).await;
        assert_eq!((is_ok, sent), (false, MAX_COPIES + MAX_RETRIES));
    }
}
