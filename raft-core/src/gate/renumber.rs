//! A canonical form of gates, for the exhaustive exploration.

use quorate_transport::Receipt;

use super::{Acknowledgement, Gate};

impl Gate {
    /// Makes gates equal that will do the same: numbers the writes from the newest durable one on,
    /// and removes messages that an earlier write already sends. Returns the old number of the
    /// newest durable write.
    pub(crate) fn renumber(&mut self) -> Receipt {
        let durable = core::mem::take(&mut self.durable);
        let renumbered = |receipt: &mut Receipt| receipt.0 = receipt.0.saturating_sub(durable.0);
        renumbered(&mut self.newest);
        renumbered(&mut self.closed);
        renumbered(&mut self.polled);
        self.sealed
            .iter_mut()
            .for_each(|write| renumbered(&mut write.receipt));
        self.in_flight
            .iter_mut()
            .for_each(|write| renumbered(&mut write.receipt));
        for (receipt, transmit) in core::mem::take(&mut self.gated) {
            if !self.gated.iter().any(|(_, earlier)| *earlier == transmit) {
                self.gated.push_back((receipt, transmit));
            }
        }
        self.gated
            .iter_mut()
            .for_each(|(receipt, _)| renumbered(receipt));
        for ack in core::mem::take(&mut self.acks).iter() {
            let is_new = |earlier: &Acknowledgement| earlier.message() != ack.message();
            if self.acks.iter().all(is_new) {
                self.acks.push_back(*ack);
            }
        }
        self.acks
            .iter_mut()
            .for_each(|ack| renumbered(&mut ack.after));
        self.dropped = 0;
        durable
    }
}
