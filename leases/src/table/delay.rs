//! Lock delays: nobody gets a lease right after its holder was lost.

use quorate_clocks::Instant;

use super::LeaseTable;

impl LeaseTable {
    /// Blocks the name until `until`, unless a longer delay is running.
    pub(super) fn start_delay(&mut self, main: u32, until: Instant) {
        let number = self.next_number();
        let contention = self.records.contention_mut(main);
        if contention
            .delayed
            .is_some_and(|(longer, _)| longer >= until)
        {
            return;
        }
        if let Some(replaced) = contention.delayed.replace((until, number)) {
            self.alarms.remove(&replaced);
        }
        self.alarms.insert((until, number), main);
    }

    /// The end of the delay, if the name is free but delayed at `now`.
    ///
    /// While somebody still shares the lease, others may join: the delay only holds back those that
    /// come after all sharers.
    pub(super) fn delayed_until(&self, main: u32, now: Instant) -> Option<Instant> {
        let (until, _) = self.records.contention.get(&main)?.delayed?;
        let is_free = self.records.holders(main, now).next().is_none();
        (now < until && is_free).then_some(until)
    }

    /// Handles the alarm of a delay or of a request that waits.
    pub(super) fn handle_alarm(&mut self, main: u32, number: u64, now: Instant) {
        if let Some(contention) = self.records.contention.get_mut(&main)
            && contention.delayed.is_some_and(|(_, alarm)| alarm == number)
        {
            contention.delayed = None;
        }
        self.leave_queue(main, number);
        self.serve_queue(main, now);
        self.records.tidy(main);
    }

    /// Draws a number for an alarm. No two alarms have the same.
    pub(super) fn next_number(&mut self) -> u64 {
        self.last_number = self.last_number.saturating_add(1);
        self.last_number
    }
}
