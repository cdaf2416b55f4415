//! The deadline, the timeouts and the pauses of a call that retries.

use std::time::Duration;

use quorate_clocks::Instant;

use crate::Error;
use crate::calls::Link;

/// How long the first attempt waits for another process. Each attempt without an answer doubles the
/// time.
const FIRST_TIMEOUT: Duration = Duration::from_secs(2);
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// Why an attempt has no answer.
#[derive(Clone)]
pub(crate) enum Missed {
    /// It had no effect.
    NotDone(String),
    /// It may have had its effect.
    Unknown(String),
    /// It had no effect, and a retry does not help.
    Final(Error),
}

impl Missed {
    /// For a step that changes nothing.
    pub(crate) fn without_effect(self) -> Self {
        match self {
            Self::Unknown(why) => Self::NotDone(why),
            other => other,
        }
    }
}

/// The deadline and the pauses of one call.
pub(crate) struct Retries<'a> {
    link: &'a Link,
    timeout: Duration,
    deadline: Instant,
    patience: Duration,
    pause: Duration,
}

impl<'a> Retries<'a> {
    pub(crate) fn within(link: &'a Link, timeout: Duration) -> Self {
        Self {
            link,
            timeout,
            deadline: link.env.now().saturating_add(timeout),
            patience: FIRST_TIMEOUT,
            pause: FIRST_PAUSE,
        }
    }

    /// For calls to the node in this process, whose attempts wait until the deadline. The node
    /// fails an attempt itself if a retry can help. Otherwise, a copy would only queue behind the
    /// first.
    pub(crate) fn local(link: &'a Link, timeout: Duration) -> Self {
        Self {
            patience: timeout,
            ..Self::within(link, timeout)
        }
    }

    pub(crate) const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Repeats a call whose effect does not matter if its answer is lost.
    pub(crate) async fn repeat<T, F: Future<Output = Result<T, Missed>>>(
        &mut self,
        mut attempt: impl FnMut(Duration) -> F,
    ) -> Result<T, Error> {
        loop {
            let why = match attempt(self.patience()).await {
                Ok(done) => return Ok(done),
                Err(Missed::Final(error)) => return Err(error),
                Err(Missed::NotDone(why)) => why,
                Err(Missed::Unknown(why)) => {
                    self.double_patience();
                    why
                }
            };
            if !self.pause().await {
                return Err(Error::NotDone(self.given_up(&why)));
            }
        }
    }

    pub(crate) fn patience(&self) -> Duration {
        self.patience.min(self.deadline.since(self.link.env.now()))
    }

    pub(super) const fn double_patience(&mut self) {
        self.patience = self.patience.saturating_mul(2);
    }

    /// Returns false if no time is left for another attempt.
    pub(super) async fn pause(&mut self) -> bool {
        let env = &self.link.env;
        if self.deadline.since(env.now()) <= self.pause {
            return false;
        }
        env.sleep(self.pause).await;
        self.pause = MAX_PAUSE.min(self.pause * 2);
        true
    }

    pub(super) fn given_up(&self, why: &str) -> String {
        format!("gave up after {:?}; last, {why}", self.timeout)
    }
}
