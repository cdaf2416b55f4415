//! Notices a message that arrives slowly.

use std::time::Duration;

use tokio::time::Instant;

/// The shortest time between two hints. On a fast link, each message is complete sooner.
const HINT_EVERY: Duration = Duration::from_millis(50);
/// A hint needs this many new bytes, so a peer that only trickles bytes gets none in time.
const MIN_BYTES: usize = 4 << 10;

/// The progress of the incomplete frame on a connection.
#[derive(Default)]
pub(crate) struct Arriving {
    /// When the frame began or had its last hint, and the bytes of it that had arrived then.
    since: Option<(Instant, usize)>,
}

impl Arriving {
    /// A frame is complete.
    pub(crate) const fn restart(&mut self) {
        self.since = None;
    }

    /// Returns whether a hint is due. `buffered_bytes` of the next frame have arrived.
    pub(crate) fn is_due(&mut self, buffered_bytes: usize, now: Instant) -> bool {
        let (at, bytes) = *self.since.get_or_insert((now, buffered_bytes));
        let is_due = now >= at + HINT_EVERY && buffered_bytes >= bytes + MIN_BYTES;
        if is_due {
            self.since = Some((now, buffered_bytes));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hints within a second, if `step_bytes` arrive in each 10 ms.
    fn hints(step_bytes: usize, frame_bytes: usize) -> usize {
        let start = Instant::now();
        let mut arriving = Arriving::default();
        let mut buffered = 0;
        let is_due = |step: &u32| {
            buffered += step_bytes;
            if buffered >= frame_bytes {
                buffered %= frame_bytes;
                arriving.restart();
            }
            arriving.is_due(buffered, start + Duration::from_millis(10) * *step)
        };
        (0..=100).filter(is_due).count()
    }

    #[test]
    fn only_a_slow_message_that_makes_progress_causes_hints() {
        assert_eq!(hints(6_000, 1 << 20), 20);
        assert_eq!(hints(400_000, 1 << 20), 0);
        assert_eq!(hints(6_000, 10_000), 0);
        assert_eq!(hints(10, 1 << 20), 0);
    }
}
