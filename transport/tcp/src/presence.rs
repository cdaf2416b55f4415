//! Tells the tasks that dial a peer that the peer itself has connected.

use std::future::pending;
use std::mem;

use quorate_clocks::Incarnation;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, watch};

/// The signs of life of one node, from the connections that it opened.
#[derive(Default)]
pub(crate) struct Presence {
    connected: Notify,
    incarnation: watch::Sender<Incarnation>,
}

impl Presence {
    /// The node has connected.
    pub(crate) fn greeted(&self, incarnation: Incarnation) {
        self.incarnation
            .send_if_modified(|last| mem::replace(last, incarnation) != incarnation);
        self.connected.notify_waiters();
    }

    /// A process with the id of the node has tried to connect, and was refused.
    pub(crate) fn knocked(&self) {
        self.connected.notify_waiters();
    }

    /// Returns when the peer connects after this call.
    pub(crate) fn connected(&self) -> Notified<'_> {
        self.connected.notified()
    }

    /// Watches for restarts of the peer after this call.
    pub(crate) fn restarts(&self) -> Restarts {
        Restarts(self.incarnation.subscribe())
    }
}

/// The restarts of a peer.
pub(crate) struct Restarts(watch::Receiver<Incarnation>);

impl Restarts {
    /// Returns when the peer connects with a newer incarnation than `known`.
    ///
    /// Ignores what the peer announced before this value was made: if it still answers with an
    /// older incarnation, dialing it again does not help.
    pub(crate) async fn newer_than(&mut self, known: Incarnation) {
        while self.0.changed().await.is_ok() {
            if *self.0.borrow_and_update() > known {
                return;
            }
        }
        pending().await
    }
}
