//! Nodes that are not peers, but may introduce themselves.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_clocks::NodeId;
use quorate_clocks::internal::lock;
use tokio::sync::watch;

use crate::caller::Caller;
use crate::handshake::HandshakeError;
use crate::peer::Known;

/// Maximum number of strangers. Far fewer nodes join a cluster at the same time.
const MAX_STRANGERS: usize = 64;

/// The limit for the waiting messages of a stranger, per lane group, and for each message.
/// Introductions are small.
const STRANGER_BYTES: usize = 512 << 10;

/// The strangers that are connected, or whose messages wait to be received.
///
/// The state of a stranger is never used for a peer. So a node that was removed, or that only
/// claims an id, leaves no incarnation behind that would lock out a later peer with this id.
#[derive(Default)]
pub(crate) struct Strangers(Mutex<State>);

#[derive(Default)]
struct State {
    are_accepted: bool,
    callers: BTreeMap<NodeId, Arc<Caller>>,
}

impl Strangers {
    /// Accepts strangers from now on.
    pub(crate) fn accept(&self) {
        lock(&self.0).are_accepted = true;
    }

    /// Returns the state of a node that connects: that of a peer, or else of a stranger.
    pub(crate) fn caller(
        &self,
        node: NodeId,
        known: &watch::Receiver<Known>,
    ) -> Result<Arc<Caller>, HandshakeError> {
        // Lock first: a node that becomes a peer is added to `known` before `forget` is called.
        let mut state = lock(&self.0);
        if let Some(peer) = known.borrow().get(&node) {
            return Ok(Arc::clone(&peer.caller));
        }
        if !state.are_accepted {
            return Err(HandshakeError::UnknownPeer(node));
        }
        let callers = &mut state.callers;
        // Each connection has a reference.
        callers.retain(|_, caller| Arc::strong_count(caller) > 1 || caller.has_messages());
        if !callers.contains_key(&node) && callers.len() >= MAX_STRANGERS {
            return Err(HandshakeError::TooManyStrangers {
                node,
                limit: MAX_STRANGERS,
            });
        }
        let new = || Arc::new(Caller::new(node, STRANGER_BYTES, STRANGER_BYTES));
        Ok(Arc::clone(callers.entry(node).or_insert_with(new)))
    }

    /// Ends the connections of a stranger that has become a peer. It connects again as a peer.
    pub(crate) fn forget(&self, node: NodeId) {
        let stranger = lock(&self.0).callers.remove(&node);
        if let Some(stranger) = stranger {
            stranger.registry.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use quorate_clocks::Incarnation;
    use quorate_transport::LaneGroup;

    use super::*;
    use crate::inbox::{Arrived, inbox};

    #[tokio::test]
    async fn the_state_of_a_stranger_lasts_as_long_as_its_connections_and_messages() {
        let (_peers, known) = watch::channel(Known::default());
        let strangers = Strangers::default();
        strangers.accept();
        let meet = |id| strangers.caller(NodeId(id), &known);
        let held = || lock(&strangers.0).callers.len();

        let first = meet(1).unwrap();
        let admission = first.registry.admit(Incarnation(9), LaneGroup::Prompt, 0);
        assert!(admission.is_ok());
        let (arrivals, mut inbox) = inbox(4, Arc::default());
        let message = Arrived {
            message: "hello",
            bytes: 100,
        };
        let allowance = first.allowance(LaneGroup::Prompt);
        arrivals
            .put(first.id, vec![message], allowance)
            .await
            .unwrap();
        drop((admission, first));
        let _second = meet(2).unwrap();
        assert_eq!(held(), 2, "a message waits");

        assert!(inbox.has_next(&mut Context::from_waker(Waker::noop())));
        assert_eq!(inbox.next().unwrap().from, NodeId(1));
        let _third = meet(3).unwrap();
        assert_eq!(held(), 2, "nothing is left of the first");
        // So the incarnation is forgotten too.
        let again = meet(1).unwrap();
        let admission = again.registry.admit(Incarnation(1), LaneGroup::Prompt, 0);
        assert!(admission.is_ok());
    }
}
