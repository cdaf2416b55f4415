//! Gathers the writes of several callers into bundles.

use std::sync::Arc;

use tokio::sync::{oneshot, watch};

use super::{Mutex, lock};

/// A bundle of this size leaves at once, so that the stages of Raft work side by side. A follower
/// forwards this many commands in one round trip.
pub(super) const FULL_WRITES: usize = 256;
const FULL_BYTES: usize = 128 << 10;
/// Maximum number of bundles that fill at once, each for other terms.
const MAX_FILLING: usize = 8;

/// Whether the writes of one call get bundles of their own.
pub(super) const fn is_too_large_to_share(writes: usize, bytes: usize) -> bool {
    writes >= FULL_WRITES / 2 || bytes >= FULL_BYTES / 2
}

/// Each caller of a bundle holds one until it returns or gives up.
pub(super) struct Caller {
    _presence: watch::Receiver<()>,
}

/// Closes when all callers of a bundle are gone. No value is ever sent.
pub(super) type Callers = watch::Sender<()>;

/// Only writes `W` with equal terms `T` share a bundle.
pub(super) struct Bundles<T, W>(Mutex<State<T, W>>);

struct State<T, W> {
    filling: Vec<Filling<T, W>>,
    /// Of the last bundle that has left.
    newest: Option<Callers>,
    newest_len: usize,
}

struct Filling<T, W> {
    terms: T,
    writes: Vec<W>,
    bytes: usize,
    callers: Callers,
    task: oneshot::Sender<Vec<W>>,
}

/// The side of the task that sends a bundle. Dropping it drops the writes.
pub(super) struct Bundle<T, W> {
    bundles: Arc<Bundles<T, W>>,
    writes: oneshot::Receiver<Vec<W>>,
    callers: Callers,
    /// The callers of the bundle that had last left when this one began.
    pub(super) before: Option<Callers>,
}

impl<T, W> Default for Bundles<T, W> {
    fn default() -> Self {
        Self(Mutex::new(State {
            filling: Vec::new(),
            newest: None,
            newest_len: 0,
        }))
    }
}

impl<T: PartialEq, W> Bundles<T, W> {
    /// Takes all `writes`, or returns `None` if they should travel alone. The caller that begins a
    /// bundle gets it, and must start its task.
    pub(super) fn join(
        self: &Arc<Self>,
        terms: T,
        writes: &mut impl ExactSizeIterator<Item = W>,
        bytes: usize,
    ) -> Option<(Caller, Option<Bundle<T, W>>)> {
        if is_too_large_to_share(writes.len(), bytes) {
            return None;
        }
        let mut state = lock(&self.0);
        let (at, begun) = match state.filling.iter().position(|it| it.terms == terms) {
            Some(at) => (at, None),
            None if state.filling.len() == MAX_FILLING => return None,
            None => (state.filling.len(), Some(self.begin(&mut state, terms))),
        };
        let filling = &mut state.filling[at];
        let caller = Caller {
            _presence: filling.callers.subscribe(),
        };
        filling.writes.extend(writes);
        filling.bytes += bytes;
        if filling.writes.len() >= FULL_WRITES || filling.bytes >= FULL_BYTES {
            let full = state.remove(at);
            drop(state);
            full.leave();
        }
        Some((caller, begun))
    }

    fn begin(self: &Arc<Self>, state: &mut State<T, W>, terms: T) -> Bundle<T, W> {
        let (task, writes) = oneshot::channel();
        let callers = Callers::new(());
        state.filling.push(Filling {
            terms,
            writes: Vec::with_capacity(state.newest_len),
            bytes: 0,
            callers: callers.clone(),
            task,
        });
        Bundle {
            bundles: Arc::clone(self),
            writes,
            before: state.newest.clone(),
            callers,
        }
    }
}

impl<T, W> State<T, W> {
    fn remove(&mut self, at: usize) -> Filling<T, W> {
        self.newest = Some(self.filling[at].callers.clone());
        self.newest_len = self.filling[at].writes.len();
        self.filling.remove(at)
    }
}

impl<T, W> Filling<T, W> {
    fn leave(self) {
        // Fails if the task was dropped.
        let _ = self.task.send(self.writes);
    }
}

impl<T, W> Bundle<T, W> {
    /// Returns the writes when the bundle is full, or after `wait`. Call it once.
    pub(super) async fn gather(&mut self, wait: impl Future<Output = ()>) -> Vec<W> {
        let writes = tokio::select! {
            biased;
            full = &mut self.writes => full,
            () = wait => {
                self.close();
                (&mut self.writes).await
            }
        };
        writes.expect("a bundle leaves the list only through `Filling::leave`")
    }

    /// Polls `delivery` until it ends, or until the last caller is gone.
    pub(super) async fn deliver(self, delivery: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = self.callers.closed() => {}
            () = delivery => {}
        }
    }

    fn close(&self) {
        let mut state = lock(&self.bundles.0);
        let is_own = |it: &Filling<T, W>| it.callers.same_channel(&self.callers);
        if let Some(at) = state.filling.iter().position(is_own) {
            let own = state.remove(at);
            drop(state);
            own.leave();
        }
    }
}

impl<T, W> Drop for Bundle<T, W> {
    fn drop(&mut self) {
        self.close();
    }
}
