//! Lets calls that wait together travel together.
//!
//! Callers that have just been answered return one by one. If the first of them started the next
//! batch, they would split into groups, each with its own sync or round of heartbeats. So with
//! many callers, further calls are held until all callers of the last batch have returned. The
//! driver ends each hold after [`Limits::max_hold`], and begins none on a long link.

use crate::env::Limits;

/// Held calls of this size gain nothing from further ones.
const FULL_BYTES: usize = 128 << 10;

/// The bytes as which an entry counts. However short they are, 256 entries fill a batch, and so do
/// bundles with 1,024 commands.
pub(crate) fn weigh(entry: &[u8], commands_in: fn(&[u8]) -> u64) -> usize {
    entry.len().max(512).max(128 * commands_in(entry) as usize)
}

/// The calls of one kind: proposals, or reads that need a quorum.
pub(crate) struct Batches<C> {
    /// Empty unless `is_holding`.
    held: Vec<C>,
    held_bytes: usize,
    is_holding: bool,
    max_held: usize,
    /// The number of the batch that new calls join.
    next: u32,
    /// The callers that have not returned: of the next batch, of the last one, and of all.
    in_next: u32,
    in_last: u32,
    open: u32,
}

/// The number of a batch.
#[derive(Clone, Copy)]
pub(crate) struct BatchNumber(u32);

impl<C> Batches<C> {
    pub(crate) const fn new(max_held: usize) -> Self {
        Self {
            held: Vec::new(),
            held_bytes: 0,
            is_holding: false,
            max_held,
            next: 0,
            in_next: 0,
            in_last: 0,
            open: 0,
        }
    }

    /// Adds a caller to the next batch, and holds its call or adds it to `ready`. `None` is a call
    /// that the batch has already.
    pub(crate) fn join(
        &mut self,
        call: Option<C>,
        bytes: usize,
        ready: &mut impl Extend<C>,
    ) -> BatchNumber {
        self.in_next += 1;
        self.open += 1;
        self.held_bytes += bytes;
        if self.held.len() >= self.max_held || self.held_bytes >= FULL_BYTES {
            self.release(ready);
        }
        if self.is_holding {
            self.held.extend(call);
        } else {
            ready.extend(call);
        }
        BatchNumber(self.next)
    }

    pub(crate) const fn is_holding(&self) -> bool {
        self.is_holding
    }

    /// Notes that a caller has its answer, or has given up.
    pub(crate) fn leave(&mut self, batch: BatchNumber, ready: &mut impl Extend<C>) {
        self.open -= 1;
        if batch.0 == self.next {
            self.in_next -= 1;
        } else if batch.0.wrapping_add(1) == self.next {
            self.in_last -= 1;
            if self.in_last == 0 {
                self.release(ready);
            }
        }
    }

    /// Ends the hold.
    pub(crate) fn release(&mut self, ready: &mut impl Extend<C>) {
        if std::mem::take(&mut self.is_holding) {
            ready.extend(std::mem::take(&mut self.held));
        }
    }

    /// Call it when the driver takes the ready calls. Returns whether a hold begins.
    pub(crate) fn depart(&mut self, may_hold: bool, limits: &Limits) -> bool {
        if self.is_holding || self.in_next == 0 {
            return false;
        }
        self.held_bytes = 0;
        self.next = self.next.wrapping_add(1);
        self.in_last = std::mem::take(&mut self.in_next);
        self.is_holding = may_hold && self.open >= limits.many_callers;
        self.is_holding
    }
}

#[cfg(test)]
mod tests {
    use std::mem::take;

    use super::*;

    /// `count` callers whose batch has left.
    fn departed(batches: &mut Batches<u32>, count: u32, may_hold: bool) -> Vec<BatchNumber> {
        let callers = (0..count).map(|call| batches.join(Some(call), 1, &mut Vec::new()));
        let callers = callers.collect();
        batches.depart(may_hold, &Limits::REAL);
        callers
    }

    #[test]
    fn returning_callers_leave_together_when_the_last_one_has_its_answer() {
        let mut batches = Batches::new(256);
        let mut callers = departed(&mut batches, 64, true);
        let mut ready = Vec::new();
        let last = callers.pop().unwrap();
        for (call, caller) in (0..).zip(callers) {
            batches.leave(caller, &mut ready);
            batches.join(Some(call), 1, &mut ready);
        }
        assert!(ready.is_empty() && !batches.depart(true, &Limits::REAL));
        batches.leave(last, &mut ready);
        assert!(ready.into_iter().eq(0..63));
        assert!(batches.depart(true, &Limits::REAL));
    }

    #[test]
    fn few_callers_and_those_on_a_long_link_never_wait() {
        for (count, may_hold) in [(1, true), (4, true), (64, false)] {
            let mut batches = Batches::new(256);
            departed(&mut batches, count, may_hold);
            let mut ready = Vec::new();
            batches.join(Some(7), 1, &mut ready);
            assert_eq!(ready, [7], "{count}");
        }
    }

    #[test]
    fn a_bundle_of_many_short_commands_does_not_wait() {
        for (commands, leaves) in [(256, false), (1_024, true)] {
            let mut batches = Batches::new(256);
            departed(&mut batches, 10, true);
            let mut ready = Vec::new();
            let bytes = weigh(&vec![0; commands], |entry| entry.len() as u64);
            batches.join(Some(7), bytes, &mut ready);
            assert_eq!(ready == [7], leaves, "{commands}");
        }
    }

    #[test]
    fn a_full_batch_leaves_at_once_and_in_order() {
        for (max_held, bytes, full) in [(3, 1, 4), (256, FULL_BYTES / 2, 2)] {
            let mut batches = Batches::new(max_held);
            departed(&mut batches, 10, true);
            let mut ready = Vec::new();
            for call in 0..full {
                assert!(ready.is_empty());
                batches.join(Some(call), bytes, &mut ready);
            }
            assert!(ready.into_iter().eq(0..full));
        }
    }

    #[test]
    fn callers_of_older_batches_hold_nobody() {
        let mut batches = Batches::new(256);
        departed(&mut batches, 10, true);
        let mut ready = Vec::new();
        batches.release(&mut ready);
        for call in 0..3 {
            let caller = batches.join(Some(call), 1, &mut ready);
            assert_eq!(take(&mut ready), [call]);
            batches.depart(true, &Limits::REAL);
            batches.leave(caller, &mut ready);
        }
    }
}
