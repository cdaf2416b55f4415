//! One type for all transports of a node, so that the large code of the Raft driver is compiled
//! once.

use std::task::{Context, Poll};

use quorate_clocks::NodeId;
use quorate_raft_core::Message;
use quorate_transport::{Received, Refused, Transmit, Transport};

/// A [`Transport`] of any type.
pub(crate) struct AnyTransport(Box<dyn Calls + Send>);

impl AnyTransport {
    pub(crate) fn new(transport: impl Transport<Message = Message> + Send + 'static) -> Self {
        Self(Box::new(transport))
    }
}

/// The methods of [`Transport`], which has a constant and therefore no trait objects.
trait Calls {
    fn call_max_message_bytes(&self) -> usize;
    fn call_send(&mut self, transmit: Transmit<Message>) -> Result<(), Refused<Message>>;
    fn call_poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Message>>;
    fn call_connect(&mut self, peer: NodeId, address: &str);
    fn call_disconnect(&mut self, peer: NodeId);
    fn call_accept_strangers(&mut self);
    fn call_report_new_connections(&mut self);
    fn call_poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()>;
}

impl<T: Transport<Message = Message>> Calls for T {
    fn call_max_message_bytes(&self) -> usize {
        self.max_message_bytes()
    }

    fn call_send(&mut self, transmit: Transmit<Message>) -> Result<(), Refused<Message>> {
        self.send(transmit)
    }

    fn call_poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Message>> {
        self.poll_recv(cx)
    }

    fn call_connect(&mut self, peer: NodeId, address: &str) {
        self.connect(peer, address);
    }

    fn call_disconnect(&mut self, peer: NodeId) {
        self.disconnect(peer);
    }

    fn call_accept_strangers(&mut self) {
        self.accept_strangers();
    }

    fn call_report_new_connections(&mut self) {
        self.report_new_connections();
    }

    fn call_poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.poll_close(cx)
    }
}

impl Transport for AnyTransport {
    type Message = Message;

    fn max_message_bytes(&self) -> usize {
        self.0.call_max_message_bytes()
    }

    fn send(&mut self, transmit: Transmit<Message>) -> Result<(), Refused<Message>> {
        self.0.call_send(transmit)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Message>> {
        self.0.call_poll_recv(cx)
    }

    fn connect(&mut self, peer: NodeId, address: &str) {
        self.0.call_connect(peer, address);
    }

    fn disconnect(&mut self, peer: NodeId) {
        self.0.call_disconnect(peer);
    }

    fn accept_strangers(&mut self) {
        self.0.call_accept_strangers();
    }

    fn report_new_connections(&mut self) {
        self.0.call_report_new_connections();
    }

    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.0.call_poll_close(cx)
    }
}
