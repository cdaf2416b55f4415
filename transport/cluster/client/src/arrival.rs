//! Lets an attempt outlast its timeout while its answer arrives. A retry would begin again with the
//! first byte.

#[cfg(test)]
mod tests;

use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use quorate_clocks::internal::lock;

use crate::env::Env;

/// How long an attempt may go on after its timeout. The times are those of the client's [`Env`].
#[derive(Clone, Copy, Debug)]
pub(crate) enum Overtime {
    None,
    Until(Duration),
    /// Like `Until`, but only at a rate that completes the answer by then. Otherwise the remaining
    /// time is better spent on another node.
    IfCompleteBy(Duration),
    Unlimited,
}

/// The body of one answer, as far as it has arrived.
#[derive(Default)]
pub(crate) struct Arrival(Mutex<Option<Progress>>);

#[derive(Clone, Copy)]
struct Progress {
    first_at: Duration,
    last_at: Duration,
    received_bytes: u64,
    /// 0 if the answer does not tell its length.
    missing_bytes: u64,
}

impl Arrival {
    pub(crate) fn note(&self, now: Duration, bytes: usize, missing_bytes: u64) {
        let mut progress = lock(&self.0);
        *progress = Some(Progress {
            first_at: progress.map_or(now, |it| it.first_at),
            last_at: now,
            received_bytes: progress.map_or(0, |it| it.received_bytes) + bytes as u64,
            missing_bytes,
        });
    }

    /// The time from the first byte to the last one.
    pub(crate) fn span(&self) -> Duration {
        lock(&self.0).map_or(Duration::ZERO, |it| it.last_at - it.first_at)
    }

    /// Runs an attempt until nothing has arrived for `timeout`, or its overtime ends. The error is
    /// the time that the attempt was given.
    pub(crate) async fn wait<F: Future>(
        &self,
        env: &(dyn Env + 'static),
        timeout: Duration,
        overtime: Overtime,
        attempt: F,
    ) -> Result<F::Output, Duration> {
        let mut attempt = pin!(attempt);
        let mut waited = Duration::ZERO;
        let mut wait = timeout;
        loop {
            if let Some(output) = env.timeout(wait, &mut attempt).await {
                return Ok(output);
            }
            waited += wait;
            let now = env.now();
            let end = self.end(now, timeout, overtime);
            match end.map(|end| end.saturating_sub(now)) {
                None | Some(Duration::ZERO) => return Err(waited),
                Some(left) => wait = left,
            }
        }
    }

    /// When the attempt ends unless more bytes arrive. `None` if it gets no overtime.
    fn end(&self, now: Duration, timeout: Duration, overtime: Overtime) -> Option<Duration> {
        let progress = (*lock(&self.0))?;
        let silent_at = progress.last_at.saturating_add(timeout);
        match overtime {
            Overtime::None => None,
            Overtime::IfCompleteBy(end) if !progress.completes_by(end, now) => None,
            Overtime::Until(end) | Overtime::IfCompleteBy(end) => Some(silent_at.min(end)),
            Overtime::Unlimited => Some(silent_at),
        }
    }
}

impl Progress {
    /// Whether the rest arrives by `end` at the average rate so far.
    fn completes_by(self, end: Duration, now: Duration) -> bool {
        let seconds_per_byte = (now - self.first_at).as_secs_f64() / self.received_bytes as f64;
        let left = end.saturating_sub(now);
        seconds_per_byte * self.missing_bytes as f64 <= left.as_secs_f64()
    }
}
