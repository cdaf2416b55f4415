//! The faults of a simulation: their settings, and the damage that they do.

mod damage;
mod kind;
mod link;
mod swarm;

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

pub use self::damage::{Damage, Harm, Recovery};
pub use self::kind::Fault;
pub use self::link::{Distribution, Link, Rate, Span};

/// How often a fault begins, and how long it lasts.
///
/// ```
/// use quorate_sim::{Schedule, Span};
///
/// let often = Schedule { every: Span::millis(100, 900), lasts: Span::millis(50, 200) };
/// assert_ne!(Some(often), None);
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Schedule {
    /// The time from one start to the next.
    pub every: Span,
    /// The duration of each fault.
    pub lasts: Span,
}

/// How often clocks jump, and how far.
///
/// ```
/// use quorate_sim::{Faults, Span, Steps};
///
/// let steps = Steps { every: Span::millis(500, 2_000), by: Span::millis(1, 10_000), back_ppm: 500_000 };
/// let mut faults = Faults::NONE;
/// faults.clock_steps = Some(steps);
/// assert_ne!(faults, Faults::NONE);
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Steps {
    /// The time from one jump to the next.
    pub every: Span,
    /// The size of a jump.
    pub by: Span,
    /// The share of jumps that go back, in a million.
    pub back_ppm: u32,
}

/// The faults of a [`World`](crate::World), and how often they happen.
///
/// Fields ending in `_ppm` are probabilities in a million: 10,000 is 1 %. A schedule that is `None`
/// is off.
///
/// ```
/// use quorate_sim::{Fault, Faults, Schedule, Span};
///
/// let mut rough = Faults::NONE;
/// rough.link.loss_ppm = 50_000;
/// rough.crash = Some(Schedule { every: Span::millis(500, 5_000), lasts: Span::millis(1, 2_000) });
/// assert_eq!(rough.to_string(), "loss, crashes");
/// assert_eq!(rough.without(Fault::Loss).without(Fault::Crashes), Faults::NONE);
/// // Each seed has its own mix.
/// assert_ne!(Faults::swarm(1), Faults::swarm(2));
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Faults {
    /// The behaviour of all links, except those changed by
    /// [`World::set_link`](crate::World::set_link).
    pub link: Link,
    /// How often a sender is told with `handle_unreachable` that its message cannot arrive because
    /// a link is cut or a node is down.
    pub hint_ppm: u32,
    /// Partitions. The shape is random: an isolated node, two sides, a minority, two halves with a
    /// bridge between them, a ring in which each node only reaches its neighbours, or a single
    /// link.
    pub partition: Option<Schedule>,
    /// The share of partitions that cut only one direction.
    pub one_way_ppm: u32,

    /// The duration of a sync, which makes writes durable.
    pub sync_delay: Span,
    /// How often a crash keeps some writes whose sync was not complete. It keeps the oldest ones.
    pub keep_unsynced_ppm: u32,
    /// How often a crash leaves a part of a write. See [`Harm::TornWrite`].
    pub torn_write_ppm: u32,
    /// How often a sync fails. The node then stops at once, because a driver must not continue
    /// after a failed sync, and restarts within a second.
    pub failing_sync_ppm: u32,
    /// Full disks. Every sync fails until there is space again.
    pub full_disk: Option<Schedule>,
    /// How often a sync reports success although nothing is durable. The next honest sync makes the
    /// data durable.
    pub lying_sync_ppm: u32,
    /// How often a crash is followed by changed bits in durable data.
    pub bit_rot_ppm: u32,
    /// How often a crash reveals a write that went to the wrong place.
    pub misdirected_write_ppm: u32,

    /// The largest offset of a node's clock at the start of the world.
    pub clock_offset: Duration,
    /// The largest drift of a node's clock, in parts per million, in both directions.
    pub clock_drift_ppm: u32,
    /// Clocks that jump.
    pub clock_steps: Option<Steps>,
    /// Clocks that freeze for a while, as when a virtual machine is moved. Afterwards they continue
    /// from the time that they show.
    pub clock_freeze: Option<Schedule>,

    /// Nodes that crash and restart from their disks.
    pub crash: Option<Schedule>,
    /// The largest number of nodes that schedules and failed syncs may have down at once.
    pub most_down: usize,
    /// How often a crash erases the whole disk.
    pub amnesia_ppm: u32,
    /// Nodes that pause, and do not notice it.
    pub pause: Option<Schedule>,
    /// Nodes that are removed and replaced by a new node with a new id.
    pub churn: Option<Schedule>,
    /// Whether nodes have different versions and settings. See
    /// [`Life::variant`](crate::Life::variant).
    pub is_mixed: bool,
}

impl Faults {
    /// No faults. A message takes 0.5 ms, a sync takes 0.1 ms, and all clocks are equal.
    pub const NONE: Self = Self {
        link: Link::CLEAN,
        hint_ppm: 0,
        partition: None,
        one_way_ppm: 0,
        sync_delay: Span::micros(100, 100),
        keep_unsynced_ppm: 0,
        torn_write_ppm: 0,
        failing_sync_ppm: 0,
        full_disk: None,
        lying_sync_ppm: 0,
        bit_rot_ppm: 0,
        misdirected_write_ppm: 0,
        clock_offset: Duration::ZERO,
        clock_drift_ppm: 0,
        clock_steps: None,
        clock_freeze: None,
        crash: None,
        most_down: usize::MAX,
        amnesia_ppm: 0,
        pause: None,
        churn: None,
        is_mixed: false,
    };

    /// Keeps only these kinds of faults. [Opt-in](Fault::is_opt_in) faults in the list are switched
    /// on.
    ///
    /// ```
    /// use quorate_sim::{Fault, Faults};
    ///
    /// let faults = Faults::swarm(3);
    /// assert_eq!(faults.only(&faults.kinds()).kinds(), faults.kinds());
    /// assert_eq!(faults.only(&[]).kinds(), []);
    /// assert_eq!(Faults::NONE.only(&[Fault::LyingSyncs]).kinds(), [Fault::LyingSyncs]);
    /// ```
    #[must_use]
    pub fn only(self, kinds: &[Fault]) -> Self {
        let others = Fault::ALL.into_iter().filter(|kind| !kinds.contains(kind));
        let faults = others.fold(self, Self::without);
        let named = kinds.iter().filter(|kind| kind.is_opt_in());
        named.fold(faults, |faults, kind| faults.with(*kind))
    }

    /// The kinds of faults that are switched on.
    pub fn kinds(&self) -> Vec<Fault> {
        let all = Fault::ALL.into_iter();
        all.filter(|fault| self.has(*fault)).collect()
    }
}

/// Lists the [`kinds`](Faults::kinds), or `none`.
impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.kinds().into_iter().map(Fault::name).collect();
        if names.is_empty() {
            return f.write_str("none");
        }
        f.write_str(&names.join(", "))
    }
}
