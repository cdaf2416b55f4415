//! One type for all transports, and one for all small state machines.
//!
//! The driver is compiled once for each pair of a state machine and a transport. These types keep
//! the number of pairs small.

use std::task::{Context, Poll};

use quorate_raft_node::{Bytes, Frozen, Index, Message, NodeId, RestoreError, StateMachine};
use quorate_transport::{Received, Refused, Transmit, Transport};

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
pub(crate) struct AnyTransport(Box<dyn Methods>);

impl AnyTransport {
    pub(crate) fn new(transport: impl Transport<Message = Message> + Send + 'static) -> Self {
        Self(Box::new(transport))
    }
}

/// [`Transport`] without its constant, which a trait object cannot have.
trait Methods: Send {
    fn max_message_bytes(&self) -> usize;
    fn send(&mut self, transmit: Transmit<Message>) -> Result<(), Refused<Message>>;
    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Message>>;
    fn connect(&mut self, peer: NodeId, address: &str);
    fn disconnect(&mut self, peer: NodeId);
    fn accept_strangers(&mut self);
    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()>;
}

/// Implements all methods by those of the trait `$to`.
macro_rules! forward {
    ($this:ident => $inner:expr, $to:ident) => {
        fn max_message_bytes(&$this) -> usize {
            $to::max_message_bytes(&$inner)
        }

        fn send(&mut $this, transmit: Transmit<Message>) -> Result<(), Refused<Message>> {
            $to::send(&mut $inner, transmit)
        }

        fn poll_recv(&mut $this, cx: &mut Context<'_>) -> Poll<Received<Message>> {
            $to::poll_recv(&mut $inner, cx)
        }

        fn connect(&mut $this, peer: NodeId, address: &str) {
            $to::connect(&mut $inner, peer, address);
        }

        fn disconnect(&mut $this, peer: NodeId) {
            $to::disconnect(&mut $inner, peer);
        }

        fn accept_strangers(&mut $this) {
            $to::accept_strangers(&mut $inner);
        }

        fn poll_close(&mut $this, cx: &mut Context<'_>) -> Poll<()> {
            $to::poll_close(&mut $inner, cx)
        }
    };
}

impl<T: Transport<Message = Message> + Send> Methods for T {
    forward!(self => *self, Transport);
}

impl Transport for AnyTransport {
    type Message = Message;

    forward!(self => *self.0, Methods);
}
