//! Polls a rare event only after it has woken its task.
//!
//! A connection's task wakes for each message. Polling its timers and signals each time would cost
//! a seventh of the instructions of a small message.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// Remembers that one event was pending.
#[derive(Default)]
pub(crate) struct Seldom(Option<Arc<Alarm>>);

/// The waker of one poll. Each poll gets a new one, so the flag is never cleared.
struct Alarm {
    has_rung: AtomicBool,
    task: Waker,
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.has_rung.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

impl Seldom {
    #[inline]
    pub(crate) fn poll<T>(
        &mut self,
        cx: &Context<'_>,
        event: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        if let Some(alarm) = &self.0
            && !alarm.has_rung.load(Ordering::Acquire)
            && alarm.task.will_wake(cx.waker())
        {
            return Poll::Pending;
        }
        let alarm = Arc::new(Alarm {
            has_rung: AtomicBool::new(false),
            task: cx.waker().clone(),
        });
        let polled = event(&mut Context::from_waker(&Arc::clone(&alarm).into()));
        self.0 = polled.is_pending().then_some(alarm);
        polled
    }
}

/// A timer for waits that are nearly always cancelled. It moves only when it fires.
pub(crate) struct LazyTimer {
    sleep: Pin<Box<Sleep>>,
    seldom: Seldom,
}

impl LazyTimer {
    pub(crate) fn new() -> Self {
        Self {
            sleep: Box::pin(sleep(Duration::ZERO)),
            seldom: Seldom::default(),
        }
    }

    /// `span` must be equal in all calls, so that the timer is never late.
    pub(crate) async fn sleep(&mut self, span: Duration) {
        let due = Instant::now() + span;
        loop {
            poll_fn(|cx| self.seldom.poll(cx, |cx| self.sleep.as_mut().poll(cx))).await;
            if self.sleep.deadline() >= due {
                return;
            }
            self.sleep.as_mut().reset(due);
        }
    }
}

pub(crate) async fn seldom<T>(event: impl Future<Output = T>) -> T {
    let mut event = pin!(event);
    let mut seldom = Seldom::default();
    poll_fn(|cx| seldom.poll(cx, |cx| event.as_mut().poll(cx))).await
}
