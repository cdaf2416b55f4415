use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Context, Poll, ready};

use quorate_transport::{Received, Refused, Transmit, Transport};

/// Cuts and repairs [`Cable`]s. Clones are the same switch.
#[derive(Clone, Debug, Default)]
pub struct Switch(Arc<AtomicBool>);

#[allow(missing_docs)]
impl Switch {
    pub fn cut(&self) {
        self.0.store(true, SeqCst);
    }

    pub fn mend(&self) {
        self.0.store(false, SeqCst);
    }

    pub fn is_cut(&self) -> bool {
        self.0.load(SeqCst)
    }
}

/// A transport that silently loses all messages, in both directions, while its [`Switch`] is cut.
#[derive(Debug)]
pub struct Cable<T> {
    inner: T,
    switch: Switch,
}

impl<T> Cable<T> {
    /// Puts `inner` behind `switch`.
    pub fn new(inner: T, switch: &Switch) -> Self {
        let switch = switch.clone();
        Self { inner, switch }
    }
}

impl<T: Transport> Transport for Cable<T> {
    type Message = T::Message;

    quorate_transport::forward_to!(inner);

    fn send(&mut self, transmit: Transmit<T::Message>) -> Result<(), Refused<T::Message>> {
        if self.switch.is_cut() {
            return Ok(());
        }
        self.inner.send(transmit)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<T::Message>> {
        loop {
            let received = ready!(self.inner.poll_recv(cx));
            if !self.switch.is_cut() {
                return Poll::Ready(received);
            }
        }
    }
}
