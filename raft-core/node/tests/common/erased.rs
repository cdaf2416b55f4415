//! One type for all transports, and one for all small state machines.
//!
//! The driver is compiled once for each pair of a state machine and a transport. These types keep
//! the number of pairs small.

use quorate_raft_node::{Bytes, Frozen, Index, Message, RestoreError, StateMachine};

/// A state machine without responses.
pub(crate) struct AnyState(Box<dyn StateMachine<Response = ()>>);

impl AnyState {
    pub(crate) fn new(state: impl StateMachine<Response = ()>) -> Self {
        Self(Box::new(state))
    }
}

impl StateMachine for AnyState {
    type Response = ();

    fn apply(&mut self, index: Index, command: &Bytes) {
        self.0.apply(index, command);
    }

    fn snapshot(&self) -> Bytes {
        self.0.snapshot()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.0.restore(data)
    }

    fn freeze(&self) -> Frozen {
        self.0.freeze()
    }

    fn digest(&self) -> Option<u64> {
        self.0.digest()
    }
}

/// The transport of a single node.
pub(crate) type AnyTransport = quorate_transport::wrap::AnyTransport<Message>;
