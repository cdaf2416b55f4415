//! Tells the default [`Transport::poll_close`] from an implementation.
//!
//! The default has no state, so its transport stays usable. An implementation that does the same is
//! a bug. No later call shows the difference, so the default wakes a probe. That also works through
//! wrappers, which pass the context on.

use alloc::sync::Arc;
use alloc::task::Wake;
use core::sync::atomic::{AtomicU32, Ordering};
use core::task::{Context, Poll, Waker};

use crate::Transport;

/// The default wakes the probe this often. An implementation may wake it once or twice.
const SIGNAL: u32 = 17;

/// Which `poll_close` has finished.
pub(super) enum Close {
    Default,
    Implemented,
}

/// Calls `poll_close` once.
pub(super) fn poll(transport: &mut impl Transport) -> Option<Close> {
    let probe = Arc::new(Probe::default());
    let waker = Arc::clone(&probe).into_waker();
    match transport.poll_close(&mut Context::from_waker(&waker)) {
        Poll::Pending => None,
        Poll::Ready(()) if probe.0.load(Ordering::Relaxed) == SIGNAL => Some(Close::Default),
        Poll::Ready(()) => Some(Close::Implemented),
    }
}

/// Wakes only a probe. A task that polls a closed transport again would otherwise never sleep.
pub(crate) fn report_default(cx: &Context<'_>) {
    if cx.waker().vtable() == Probe::into_waker(Arc::default()).vtable() {
        (0..SIGNAL).for_each(|_| cx.waker().wake_by_ref());
    }
}

#[derive(Default)]
struct Probe(AtomicU32);

impl Probe {
    /// Not inlined, so that all probes have the same vtable.
    #[inline(never)]
    fn into_waker(self: Arc<Self>) -> Waker {
        Waker::from(self)
    }
}

impl Wake for Probe {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}
