//! Waiting for the time of an [`Env`].

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_clocks::Instant;
use tokio::runtime::Handle;

use super::Env;

/// Wakes a task at a deadline.
pub trait Timer: Send {
    /// Replaces the deadline. `None` is never.
    fn set(&mut self, due: Option<Instant>);
    /// If the deadline has not passed, it wakes `cx`.
    fn is_due(&mut self, cx: &mut Context<'_>) -> bool;
}

impl dyn Timer {
    /// Sets the timer to the earliest deadline.
    pub(crate) fn set_earliest<const N: usize>(&mut self, deadlines: [Option<Instant>; N]) {
        self.set(deadlines.into_iter().flatten().min());
    }
}

/// The error of a timeout.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Elapsed;

impl dyn Env {
    /// Waits until a deadline.
    pub async fn sleep_until(&self, deadline: Instant) {
        if self.has_tokio_timers() {
            let sleep = || {
                let _inside = self.timer_runtime().map(Handle::enter);
                tokio::time::sleep(deadline.since(self.now()))
            };
            return sleep().await;
        }
        let mut timer = self.timer();
        timer.set(Some(deadline));
        poll_fn(|cx| {
            if timer.is_due(cx) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }

    /// Waits for some time.
    pub async fn sleep(&self, span: Duration) {
        self.sleep_until(self.now().saturating_add(span)).await;
    }

    /// Waits for a future until a deadline. A future that is ready needs no timer.
    pub async fn timeout_at<F: Future>(
        &self,
        deadline: Instant,
        future: F,
    ) -> Result<F::Output, Elapsed> {
        let mut future = pin!(future);
        let mut sleep = pin!(self.sleep_until(deadline));
        poll_fn(|cx| match future.as_mut().poll(cx) {
            Poll::Ready(output) => Poll::Ready(Ok(output)),
            Poll::Pending => sleep.as_mut().poll(cx).map(|()| Err(Elapsed)),
        })
        .await
    }

    /// Waits for a future for some time, which begins with this call.
    pub fn timeout<F: Future>(
        &self,
        span: Duration,
        future: F,
    ) -> impl Future<Output = Result<F::Output, Elapsed>> {
        self.timeout_at(self.now().saturating_add(span), future)
    }
}
