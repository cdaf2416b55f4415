//! Keeps the disk's record durable. Each change has a number, and the gate reports the numbers that
//! the driver has confirmed.

use quorate_clocks::Instant;
use quorate_transport::Receipt;

use super::DiskRecord;
use super::introduce::Purpose;
use crate::{Cause, Event, Raft};

impl Raft {
    /// Asks the driver to save the record, which has changed.
    pub(super) fn remember(&mut self) {
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        if own.durable == own.newest {
            own.waits_since.0 = self.now;
        }
        own.newest += 1;
        self.gate.write_record(&own.record, own.newest);
    }

    /// Changes the record. No greeting leaves until the change is durable.
    pub(super) fn note(&mut self, change: impl FnOnce(&mut DiskRecord)) {
        if let Some(own) = self.admission.as_mut() {
            change(&mut own.record);
            own.promised = own.newest + 1;
            self.remember();
            self.recount();
        }
    }

    /// Does what has waited for the record with this number.
    #[cold]
    pub(crate) fn notice_saved_record(&mut self, number: u64) {
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        debug_assert!((own.durable..=own.newest).contains(&number));
        own.waits_since.0 = self.now;
        own.durable = number;
        let has_adopted = (1..=own.durable).contains(&own.adoption);
        if has_adopted {
            own.adoption = 0;
        }
        let stands = has_adopted && own.stands;
        if own.durable >= own.promised {
            if core::mem::take(&mut own.owes_rejection) {
                self.events
                    .extend(own.rejected.clone().map(Event::Rejected));
            }
            let mut owed = core::mem::take(&mut own.owed);
            if own.durable == own.newest {
                owed.extend(self.unaware_of_start());
            }
            for to in owed {
                let asks = self.peer(to).is_some_and(|peer| self.must_ask(peer));
                self.introduce(to, if asks { Purpose::Ask } else { Purpose::Tell });
            }
        }
        if stands {
            self.stand_for_election(Cause::Asked);
        }
        self.save_promise_length();
    }

    /// Since when a write of the record is unconfirmed.
    pub(crate) fn saves_record_since(&self) -> Option<Instant> {
        let own = self.admission.as_ref()?;
        (own.durable < own.newest).then_some(own.waits_since.0)
    }

    /// Tells that a full disk had no room for the record in this write. Call it before the write
    /// is confirmed. The log goes on, and all that needs the record waits for a later one.
    #[doc(hidden)]
    pub fn handle_unsaved_record(&mut self, receipt: Receipt, now: Instant) {
        self.advance(now);
        self.gate.skip_record(receipt);
    }

    /// Writes the record again after [`handle_unsaved_record`](Self::handle_unsaved_record), unless
    /// a newer one has taken its place.
    #[doc(hidden)]
    pub fn retry_record(&mut self, now: Instant) {
        self.advance(now);
        if let Some(own) = self.admission.as_ref()
            && own.durable < own.newest
            && !self.gate.is_writing_record()
        {
            self.gate.write_record(&own.record, own.newest);
        }
    }
}
