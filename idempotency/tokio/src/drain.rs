//! The clean stop of a process.

use tokio::sync::watch;

use crate::Once;

/// The work that [`Once::drain`] waits for. The value says whether that call has begun.
#[derive(Clone, Default)]
pub(crate) struct Tasks(watch::Sender<bool>);

/// Counts as running work until it is dropped.
pub(crate) struct Tracked(watch::Receiver<bool>);

impl Tasks {
    pub(crate) fn track(&self) -> Tracked {
        Tracked(self.0.subscribe())
    }
}

impl Tracked {
    pub(crate) fn is_draining(&self) -> bool {
        *self.0.borrow()
    }
}

/// Makes [`Once::drain`] wait until the result is dropped.
pub fn track(once: &Once) -> impl Send + use<> {
    once.tasks.track()
}

impl Once {
    /// Stops all jobs of [`every`](Self::every) for good, and waits until their running work and
    /// all work of [`spawn`](Self::spawn) has ended and is recorded. This covers all clones.
    /// The `Once` of an `IdempotencyLayer` also waits for the requests of that layer.
    ///
    /// Call it on SIGTERM, after your server has stopped and before the program exits. Other
    /// processes then run the next slots, and retry a slot that has failed.
    ///
    /// The future of `every` must be polled meanwhile, because it runs the work: spawn it, or
    /// select on both as in its example. Work that hangs delays this call, so add a timeout if you
    /// need one.
    pub async fn drain(&self) {
        self.tasks.0.send_replace(true);
        self.tasks.0.closed().await;
    }
}
