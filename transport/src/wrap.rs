//! Transports around other transports. Only for Quorate's crates: it may change in any version.

use alloc::boxed::Box;
use core::task::{Context, Poll};

pub use quorate_clocks::NodeId;

use crate::{Received, Refused, Transmit, Transport};

/// Implements the optional methods of [`Transport`] by those of a field. A wrapper that omits one
/// would compile, and disable that method of the transport inside.
#[doc(hidden)]
#[macro_export]
macro_rules! forward_to {
    ($field:tt) => {
        $crate::forward_to!($field, except poll_close);
        $crate::forward_to!($field, only poll_close);
    };
    ($field:tt, except poll_close) => {
        $crate::forward_to!($field, only common);

        fn has_expired_certificate(&self) -> bool {
            self.$field.has_expired_certificate()
        }
    };
    ($field:tt, except has_expired_certificate) => {
        $crate::forward_to!($field, only common);
        $crate::forward_to!($field, only poll_close);
    };
    ($field:tt, only poll_close) => {
        fn poll_close(&mut self, cx: &mut core::task::Context<'_>) -> core::task::Poll<()> {
            self.$field.poll_close(cx)
        }
    };
    ($field:tt, only common) => {
        fn max_message_bytes(&self) -> usize {
            self.$field.max_message_bytes()
        }

        fn connect(&mut self, peer: $crate::wrap::NodeId, address: &str) {
            self.$field.connect(peer, address);
        }

        fn disconnect(&mut self, peer: $crate::wrap::NodeId) {
            self.$field.disconnect(peer);
        }

        fn accept_strangers(&mut self) {
            self.$field.accept_strangers();
        }

        fn report_new_connections(&mut self) {
            self.$field.report_new_connections();
        }

        fn poll_stopped(
            &mut self,
            cx: &mut core::task::Context<'_>,
        ) -> core::task::Poll<$crate::wrap::NodeId> {
            self.$field.poll_stopped(cx)
        }

        fn poll_arriving(
            &mut self,
            cx: &mut core::task::Context<'_>,
        ) -> core::task::Poll<$crate::wrap::NodeId> {
            self.$field.poll_arriving(cx)
        }

        fn is_too_old(&self, peer: $crate::wrap::NodeId) -> bool {
            self.$field.is_too_old(peer)
        }

        fn loses_large_packets(&self, peer: $crate::wrap::NodeId) -> bool {
            self.$field.loses_large_packets(peer)
        }
    };
}

/// One type for all transports of a message, so that a large driver is compiled once.
pub struct AnyTransport<M>(Box<dyn DynTransport<M> + Send>);

impl<M> AnyTransport<M> {
    /// Erases the type, and with it the [`GUARANTEES`](Transport::GUARANTEES).
    pub fn new(transport: impl Transport<Message = M> + Send + 'static) -> Self {
        Self(Box::new(Concrete(transport)))
    }
}

impl<M> Transport for AnyTransport<M> {
    type Message = M;

    forward_to!(0);

    #[inline]
    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        self.0.send(transmit)
    }

    #[inline]
    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<M>> {
        self.0.poll_recv(cx)
    }
}

/// [`Transport`] without its constant, which a trait object cannot have.
trait DynTransport<M> {
    fn max_message_bytes(&self) -> usize;
    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>>;
    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<M>>;
    fn connect(&mut self, peer: NodeId, address: &str);
    fn disconnect(&mut self, peer: NodeId);
    fn accept_strangers(&mut self);
    fn report_new_connections(&mut self);
    fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<NodeId>;
    fn poll_arriving(&mut self, cx: &mut Context<'_>) -> Poll<NodeId>;
    fn has_expired_certificate(&self) -> bool;
    fn is_too_old(&self, peer: NodeId) -> bool;
    fn loses_large_packets(&self, peer: NodeId) -> bool;
    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()>;
}

struct Concrete<T>(T);

impl<M, T: Transport<Message = M>> DynTransport<M> for Concrete<T> {
    forward_to!(0);

    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        self.0.send(transmit)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<M>> {
        self.0.poll_recv(cx)
    }
}
