//! Connects the [`Service`] to the Raft node.

use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use quorate_raft_core::Index;
use quorate_raft_node::{Frozen, RestoreError, StateMachine};

use super::changes::{ChangeLimits, Changes};
use crate::service::{Answer, CodecError, Service, StampClock};
use crate::sync::{Lock, lock};

/// This node's copy of the state of the [service](crate::service).
// It keeps the node's `StampClock` up to date.
#[derive(Debug, Default)]
pub struct Replica {
    service: Service,
    log_clock: Arc<StampClock>,
    changes: Arc<Lock<Changes>>,
    /// A command that only this replica runs, with the next entry. It simulates bad memory.
    #[cfg(test)]
    pub(crate) stray: Lock<Option<Bytes>>,
    #[cfg(test)]
    observer: Option<observer::Observer>,
}

impl Replica {
    pub(super) fn with_limits(log_clock: Arc<StampClock>, limits: ChangeLimits) -> Self {
        Self {
            service: Service::new(),
            log_clock,
            changes: Arc::new(Lock::new(Changes::new(limits))),
            #[cfg(test)]
            stray: Lock::default(),
            #[cfg(test)]
            observer: observer::NEXT.take(),
        }
    }

    /// A replica that no node runs, to save its state.
    pub(super) fn of(service: Service) -> Self {
        Self {
            service,
            ..Self::default()
        }
    }

    /// The state.
    #[doc(hidden)]
    pub fn service(&self) -> &Service {
        &self.service
    }

    pub(super) fn changes(&self) -> MutexGuard<'_, Changes> {
        lock(&self.changes)
    }

    pub(super) fn shared_changes(&self) -> Arc<Lock<Changes>> {
        self.changes.clone()
    }

    fn handle_new_state(&self) {
        #[cfg(test)]
        if let Some(observer) = &self.observer {
            (observer.0)(&self.service);
        }
        self.log_clock.observe(self.service.now());
        self.log_clock.wait_for(self.service.has_leases());
    }
}

impl StateMachine for Replica {
    type Response = Answer;

    fn apply(&mut self, index: Index, command: &Bytes) -> Answer {
        #[cfg(test)]
        if let Some(stray) = lock(&self.stray).take() {
            self.service.apply_with_change(index.0, &stray);
        }
        let (answer, change) = self.service.apply_with_change(index.0, command);
        // The other nodes may have run it. If this one went on without it, the replicas would
        // differ.
        if let Answer::Malformed(error @ CodecError::Version { .. }) = &answer {
            panic!("command {index}: {error}");
        }
        self.handle_new_state();
        if let Some(change) = change {
            self.changes().push(change);
        }
        answer
    }

    fn snapshot(&self) -> Bytes {
        self.service.snapshot()
    }

    fn freeze(&self) -> Frozen {
        let frozen = self.service.freeze();
        Frozen::new(move |out| frozen.write_to(out))
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        let restored = Service::restore(data);
        self.service = restored.map_err(|error| RestoreError::new(error.to_string()))?;
        self.handle_new_state();
        self.changes().clear();
        Ok(())
    }

    fn restores_from_memory(&self) -> bool {
        true
    }

    fn digest(&self) -> Option<u64> {
        Some(self.service.digest())
    }
}

#[cfg(test)]
mod observer {
    use std::cell::Cell;
    use std::fmt;

    use super::{Replica, Service};

    pub(super) struct Observer(pub(super) Box<dyn Fn(&Service) + Send + Sync>);

    thread_local! {
        pub(super) static NEXT: Cell<Option<Observer>> = const { Cell::new(None) };
    }

    impl Replica {
        /// Shows each state of the next node that this thread starts, also while that node answers
        /// no reads.
        pub(crate) fn observe_next(observe: impl Fn(&Service) + Send + Sync + 'static) {
            NEXT.set(Some(Observer(Box::new(observe))));
        }
    }

    impl fmt::Debug for Observer {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("Observer")
        }
    }
}
