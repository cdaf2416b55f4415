//! The network link between two nodes.

use core::time::Duration;

/// A range of durations. A random value from it is evenly distributed.
///
/// ```
/// use core::time::Duration;
/// use quorate_sim::Span;
///
/// let delay = Span::millis(1, 20);
/// assert_eq!(delay.max, Duration::from_millis(20));
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Span {
    /// The shortest duration.
    pub min: Duration,
    /// The longest duration. If it is less than `min`, it counts as `min`.
    pub max: Duration,
}

impl Span {
    /// From `min` to `max`.
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { min, max }
    }

    /// From `min` to `max` milliseconds.
    pub const fn millis(min: u64, max: u64) -> Self {
        Self::new(Duration::from_millis(min), Duration::from_millis(max))
    }

    /// From `min` to `max` microseconds.
    pub const fn micros(min: u64, max: u64) -> Self {
        Self::new(Duration::from_micros(min), Duration::from_micros(max))
    }
}

/// The distribution of delays between the shortest and the longest.
///
/// Delays are computed with integers, because floating-point logarithms may differ between
/// machines.
///
/// ```
/// use quorate_sim::{Distribution, Link, Span};
///
/// let wan = Link { delay: Span::millis(40, 400), distribution: Distribution::Exponential, ..Link::CLEAN };
/// assert_ne!(wan.distribution, Distribution::Uniform);
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Distribution {
    /// All delays are equally likely.
    Uniform,
    /// Most delays are short. On average a delay is an eighth of the span above the shortest.
    Exponential,
    /// Nearly all delays are close to the shortest, and one in a thousand is the longest. This
    /// Pareto distribution resembles the queues of real networks.
    Pareto,
}

/// The bandwidth of a link.
///
/// ```
/// use quorate_sim::{Link, Rate};
///
/// // A megabit per second, behind a queue of 64 KiB.
/// let narrow = Link { rate: Some(Rate { bytes_per_second: 125_000, queue_bytes: 64 << 10 }), ..Link::CLEAN };
/// assert_ne!(narrow, Link::CLEAN);
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Rate {
    /// The bandwidth in bytes per second. 0 counts as 1.
    pub bytes_per_second: u64,
    /// The size of the queue before the link. A message that does not fit is lost.
    pub queue_bytes: u64,
}

/// The behaviour of a link in one direction. Messages can overtake each other if their delays
/// differ.
///
/// Fields ending in `_ppm` are probabilities in a million: 10,000 is 1 %.
///
/// ```
/// use quorate_sim::{Link, Span};
///
/// let wifi = Link { loss_ppm: 20_000, delay: Span::millis(2, 60), ..Link::CLEAN };
/// assert_ne!(wifi, Link::CLEAN);
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Link {
    /// How often a single message is lost.
    pub loss_ppm: u32,
    /// How often a burst begins. All messages in a burst are lost (the bad state in Gilbert,
    /// "Capacity of a burst-noise channel", 1960).
    pub burst_ppm: u32,
    /// The largest number of messages in a burst.
    pub burst_messages: u32,
    /// How often a message arrives twice.
    pub duplicate_ppm: u32,
    /// The delay of a message.
    pub delay: Span,
    /// The distribution of `delay`.
    pub distribution: Distribution,
    /// How often a message takes `slow_delay` instead.
    pub slow_ppm: u32,
    /// The delay of a slow message.
    pub slow_delay: Span,
    /// The bandwidth. `None` means unlimited.
    pub rate: Option<Rate>,
    /// How often a message arrives damaged. See [`Process::damaged`](crate::Process::damaged).
    pub corrupt_ppm: u32,
    /// How often a message arrives at the wrong node. See
    /// [`Process::misdelivered`](crate::Process::misdelivered).
    pub misdeliver_ppm: u32,
}

impl Link {
    /// Every message arrives once and in order, after 0.5 ms.
    pub const CLEAN: Self = Self {
        loss_ppm: 0,
        burst_ppm: 0,
        burst_messages: 0,
        duplicate_ppm: 0,
        delay: Span::micros(500, 500),
        distribution: Distribution::Uniform,
        slow_ppm: 0,
        slow_delay: Span::micros(500, 500),
        rate: None,
        corrupt_ppm: 0,
        misdeliver_ppm: 0,
    };
}
