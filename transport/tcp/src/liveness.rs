//! Notices a dead link on any byte stream.
//!
//! The dialing side sends a probe in each [`PERIOD`], unless it is busy writing. The dialed side
//! sends an echo in each period while any bytes reach it. So echoes prove that both directions
//! work, and neither a long message nor a slow application delays them.
//!
//! `probe.rs` has their bytes between peers, and `calls/message.rs` those of calls.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep};

use crate::attempt::Attempt;
use crate::seldom::Seldom;

/// Part of the protocol: each side relies on the other's period.
pub(crate) const PERIOD: Duration = Duration::from_millis(500);

/// The timers of the two sides shift against each other, so one silent period means nothing.
const SUSPECT: Duration = PERIOD.saturating_mul(2);

/// The shortest silence that ends a connection, whatever the write timeout.
const MIN_LIMIT: Duration = PERIOD.saturating_mul(4);

/// Ticks after each period. A pause of this process counts as one period, so it is never taken for
/// the silence of a peer.
pub(crate) struct Periods {
    interval: Interval,
    seldom: Seldom,
}

impl Periods {
    pub(crate) fn new() -> Self {
        let mut interval = interval_at(Instant::now() + PERIOD, PERIOD);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            interval,
            seldom: Seldom::default(),
        }
    }

    #[inline]
    pub(crate) fn poll_tick(&mut self, cx: &Context<'_>) -> Poll<()> {
        self.seldom
            .poll(cx, |cx| self.interval.poll_tick(cx).map(drop))
    }

    pub(crate) async fn tick(&mut self) {
        poll_fn(|cx| self.poll_tick(cx)).await;
    }
}

/// Whether bytes have moved since the last look.
#[derive(Default)]
pub(crate) struct Activity {
    count: AtomicU64,
    /// The count at the last look.
    seen: AtomicU64,
}

impl Activity {
    pub(crate) fn note(&self) {
        self.count.fetch_add(1, Relaxed);
    }

    fn take(&self) -> bool {
        let count = self.count();
        self.seen.swap(count, Relaxed) != count
    }

    /// How often bytes have moved. This is no look.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }
}

/// Notes each read that brings bytes.
pub(crate) struct Noting<'a, R> {
    pub(crate) reader: R,
    pub(crate) heard: &'a Activity,
}

impl<R: AsyncRead + Unpin> AsyncRead for Noting<'_, R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.reader).poll_read(cx, buffer);
        if buffer.filled().len() > before {
            self.heard.note();
        }
        read
    }
}

/// How long nothing has arrived, in whole periods.
pub(crate) struct Silence<'a> {
    heard: &'a Activity,
    periods: Periods,
    length: Duration,
}

impl<'a> Silence<'a> {
    pub(crate) fn new(heard: &'a Activity) -> Self {
        Self {
            heard,
            periods: Periods::new(),
            length: Duration::ZERO,
        }
    }

    /// Waits for the end of a period. Cancel-safe.
    pub(crate) async fn tick(&mut self) {
        self.periods.tick().await;
        self.length = if self.heard.take() {
            Duration::ZERO
        } else {
            self.length + PERIOD
        };
    }

    const fn restart(&mut self) {
        self.length = Duration::ZERO;
    }

    /// Whether the last period had bytes.
    const fn has_heard(&self) -> bool {
        self.length.is_zero()
    }

    /// The dialed side then sends no more echoes.
    pub(crate) fn is_suspect(&self) -> bool {
        self.length >= SUSPECT
    }

    pub(crate) fn check(&self, limit: Duration) -> Result<(), Dead> {
        if self.length >= limit.max(MIN_LIMIT) {
            return Err(Dead::Silent(self.length));
        }
        Ok(())
    }

    async fn until_heard(&mut self, limit: Duration) -> Result<(), Dead> {
        while !self.has_heard() {
            self.check(limit)?;
            self.tick().await;
        }
        Ok(())
    }
}

/// Why a link counts as dead.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Dead {
    #[error("the peer was silent for {0:?}; check the network, and whether the peer is overloaded")]
    Silent(Duration),
    #[error(
        "the peer is silent on it, but answers a new connection; unless its address has changed, \
         check whether a firewall or a proxy forgets connections"
    )]
    Forgotten,
}

/// For the dialing side. Returns when the connection that `attempt` has made is dead.
///
/// A paused peer and a congested link get the whole `limit`. But if a new connection gets
/// through while this one stays silent, waiting does not help.
pub(crate) async fn watch(heard: &Activity, attempt: Attempt<'_>, limit: Duration) -> Dead {
    let mut silence = Silence::new(heard);
    // The first echo needs a round trip and a period.
    heard.note();
    loop {
        while !silence.is_suspect() {
            silence.tick().await;
        }
        let overtaken = async {
            while !attempt.is_answered().await {
                sleep(PERIOD).await;
            }
            // A peer that has just resumed needs up to a period for its next echo. A program that
            // has raised the timeout expects longer gaps.
            sleep((PERIOD + PERIOD / 2).max(attempt.write_timeout / 7)).await;
        };
        let end = tokio::select! {
            biased;
            end = silence.until_heard(limit) => end,
            () = overtaken => Err(Dead::Forgotten),
        };
        match end {
            Err(dead) if !heard.take() => return dead,
            _ => silence.restart(),
        }
    }
}
