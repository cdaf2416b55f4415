//! A hybrid clock with a handle for each thread.

use core::time::Duration;

use super::advance::Rules;
use super::bound::Bound;
use super::{HybridNowError, Overflow, PackedStamp};
use crate::WallTime;
use crate::sync::{AtomicU64, Ordering};

/// Each bit of these words stands for a handle.
const WORDS: usize = 4;
pub(super) const MAX_HANDLES: u64 = 64 * WORDS as u64;

/// A hybrid clock with a handle for each thread, for when one shared counter is too slow.
///
/// Threads that share an [`AtomicHybridClock`](crate::AtomicHybridClock) take turns at its cache
/// line, so more threads make it slower. Here each thread has a
/// [`HybridHandle`](crate::HybridHandle) with its own part of the counter: with 16 handles, the
/// lowest 4 of the 16 bits name the handle, which leaves 4,096 stamps per millisecond to each.
/// Handles write to shared memory only when they receive a message or
/// [`publish`](crate::HybridHandle::publish).
///
/// # Guarantees
///
/// - All stamps of all handles are distinct.
/// - The stamps of one handle grow. If a handle is dropped and another takes its part, they
///   continue to grow.
/// - After a handle receives a message, the new stamps of all handles are above the message.
/// - After a handle calls `publish`, the new stamps of all handles are above those that it has
///   issued.
///
/// "After" is the order that threads see through a channel, a lock or a join.
///
/// There is **no other** order between handles. If a thread hands work to another, the stamp of the
/// second thread may be smaller than that of the first. To prevent this, publish before handing
/// over, let the other thread receive the stamp, or use one
/// [`AtomicHybridClock`](crate::AtomicHybridClock).
///
/// A clock made with [`restart`](Self::restart) also grows across crashes.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{HybridHandle, ShardedHybridClock, WallTime};
///
/// let clock = ShardedHybridClock::new(Duration::from_millis(500), 2);
/// let wall = WallTime::from_millis(10_000);
/// std::thread::scope(|scope| {
///     let stamps = || -> Result<_, Box<dyn std::error::Error + Send + Sync>> {
///         let mut handle = HybridHandle::new(&clock)?; // or of an `Arc`
///         Ok([handle.now(wall)?, handle.now(wall)?])
///     };
///     let threads = [scope.spawn(stamps), scope.spawn(stamps)];
///     let [ann, bob] = threads.map(|thread| thread.join().unwrap().unwrap());
///     assert!(ann[0] < ann[1] && bob[0] < bob[1]);
///     assert!(!ann.contains(&bob[0]) && !ann.contains(&bob[1]));
/// });
/// ```
#[derive(Debug)]
pub struct ShardedHybridClock<const COUNTER_BITS: u32 = 16> {
    shared: Shared<COUNTER_BITS>,
    /// One bit for each part of the counter that a handle uses.
    taken: [AtomicU64; WORDS],
    pub(super) parts: u64,
    pub(super) rules: Rules,
}

/// The values that every handle reads for every stamp.
///
/// They have a cache line of their own, and the neighbour that processors prefetch with it, so they
/// stay in every thread's cache while they do not change.
#[derive(Debug)]
#[repr(align(128))]
struct Shared<const COUNTER_BITS: u32> {
    /// New stamps of all handles are above this.
    floor: AtomicU64,
    /// They are below this.
    bound: Bound<COUNTER_BITS>,
}

impl ShardedHybridClock {
    /// Creates a clock of [`HybridStamp`](crate::HybridStamp)s. The number of `handles` is rounded
    /// up to a power of two between 1 and 256. `max_drift` is as for
    /// [`HybridClock::new`](crate::HybridClock::new).
    pub fn new(max_drift: Duration, handles: usize) -> Self {
        Self::resume(PackedStamp::ZERO, max_drift, handles)
    }
}

impl<const COUNTER_BITS: u32> ShardedHybridClock<COUNTER_BITS> {
    /// Like [`HybridClock::resume`](crate::HybridClock::resume). There are at most as many handles
    /// as counter values.
    pub fn resume(last: PackedStamp<COUNTER_BITS>, max_drift: Duration, handles: usize) -> Self {
        Self::between(
            last,
            Bound::new(PackedStamp::MAX, Duration::ZERO),
            max_drift,
            handles,
        )
    }

    /// Like [`DurableHybridClock::restart`](crate::DurableHybridClock::restart): stamps also grow
    /// across crashes. On the first start, pass [`PackedStamp::ZERO`] as the bound.
    ///
    /// Handles only issue stamps below the durable bound, and [`poll_write`](Self::poll_write)
    /// returns the next bound to store. Clocks from [`new`](ShardedHybridClock::new) and
    /// [`resume`](Self::resume) have no bound.
    pub fn restart(
        bound: PackedStamp<COUNTER_BITS>,
        max_drift: Duration,
        look_ahead: Duration,
        handles: usize,
    ) -> Self {
        Self::between(bound, Bound::new(bound, look_ahead), max_drift, handles)
    }

    fn between(
        floor: PackedStamp<COUNTER_BITS>,
        bound: Bound<COUNTER_BITS>,
        max_drift: Duration,
        handles: usize,
    ) -> Self {
        let most = MAX_HANDLES.min(u64::from(PackedStamp::<COUNTER_BITS>::MAX_COUNTER) + 1);
        let handles = u64::try_from(handles).unwrap_or(u64::MAX).clamp(1, most);
        Self {
            shared: Shared {
                floor: AtomicU64::new(floor.as_u64()),
                bound,
            },
            taken: [(); WORDS].map(|()| AtomicU64::new(0)),
            // Both ends of the clamp are powers of two, so the result stays between them.
            parts: handles.next_power_of_two(),
            rules: Rules::new(max_drift),
        }
    }

    /// Like [`HybridClock::with_overflow`](crate::HybridClock::with_overflow), for each handle's
    /// part of the counter.
    #[must_use]
    pub fn with_overflow(mut self, overflow: Overflow) -> Self {
        self.rules = self.rules.with_overflow(overflow);
        self
    }

    /// The maximum number of handles at a time.
    pub const fn handles(&self) -> u64 {
        self.parts
    }

    /// How far ahead of the wall clock a stamp may be.
    pub const fn max_drift(&self) -> Duration {
        self.rules.max_drift()
    }

    /// A lower limit for all new stamps: every received message and every published stamp is at
    /// most this. Handles may have issued larger stamps.
    #[inline]
    pub fn floor(&self) -> PackedStamp<COUNTER_BITS> {
        PackedStamp::from_u64(self.shared.floor.load(Ordering::Acquire))
    }

    /// Like [`DurableHybridClock::poll_write`](crate::DurableHybridClock::poll_write). A bound is
    /// due when less than half of the look-ahead is left above the wall clock, the floor, or a
    /// refused stamp. Returns `None` for a clock without a bound.
    #[must_use = "the clock stops at its old bound when the new one is not stored"]
    pub fn poll_write(&self, wall: WallTime) -> Option<PackedStamp<COUNTER_BITS>> {
        self.shared.bound.poll_write(self.floor(), wall)
    }

    /// Like [`DurableHybridClock::handle_written`](crate::DurableHybridClock::handle_written).
    pub fn handle_written(&self, bound: PackedStamp<COUNTER_BITS>) {
        self.shared.bound.handle_written(bound);
    }

    /// Like
    /// [`DurableHybridClock::handle_write_failed`](crate::DurableHybridClock::handle_write_failed).
    pub fn handle_write_failed(&self, bound: PackedStamp<COUNTER_BITS>) {
        self.shared.bound.handle_write_failed(bound);
    }

    /// The durable bound, or the largest stamp if the clock has none. Every stamp is below it.
    pub fn bound(&self) -> PackedStamp<COUNTER_BITS> {
        self.shared.bound.durable()
    }

    #[inline]
    pub(super) fn admit(
        &self,
        next: PackedStamp<COUNTER_BITS>,
    ) -> Result<PackedStamp<COUNTER_BITS>, HybridNowError<COUNTER_BITS>> {
        self.shared.bound.admit(next)
    }

    pub(super) fn raise_floor(&self, to: PackedStamp<COUNTER_BITS>) {
        self.shared.floor.fetch_max(to.as_u64(), Ordering::AcqRel);
    }

    /// Takes a part of the counter that no handle uses.
    pub(super) fn take_part(&self) -> Option<u64> {
        for (word, first) in self.taken.iter().zip((0..self.parts).step_by(64)) {
            let mut taken = word.load(Ordering::Acquire);
            loop {
                let free = taken.trailing_ones();
                let part = first + u64::from(free);
                if free == u64::BITS || part >= self.parts {
                    break;
                }
                // Acquires the stamps that the part's previous handle published.
                match word.compare_exchange_weak(
                    taken,
                    taken | 1 << free,
                    Ordering::AcqRel,
                    Ordering::Acquire,
                ) {
                    Ok(_) => return Some(part),
                    Err(newer) => taken = newer,
                }
            }
        }
        None
    }

    pub(super) fn return_part(&self, part: u64) {
        for (word, first) in self.taken.iter().zip((0..self.parts).step_by(64)) {
            if part / 64 == first / 64 {
                word.fetch_and(!(1 << (part % 64)), Ordering::AcqRel);
            }
        }
    }
}
