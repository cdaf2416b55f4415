//! Counts of everything that happened.

use core::fmt;

macro_rules! stats {
    ($($(#[doc = $doc:expr])* $name:ident,)*) => {
        /// Counts of everything that happened in a [`World`](crate::World). Check them: a fault
        /// that never happened was not tested.
        ///
        /// ```
        /// use quorate_sim::Stats;
        ///
        /// assert_eq!(Stats::default().to_string(), "nothing happened");
        /// ```
        #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
        pub struct Stats {
            $($(#[doc = $doc])* pub $name: u64,)*
        }

        impl Stats {
            /// All counts with their names.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$((stringify!($name), self.$name),)*].into_iter()
            }

            /// Adds the counts of another run.
            pub fn add(&mut self, other: &Self) {
                $(self.$name += other.$name;)*
            }

            /// The difference to earlier counts of the same world.
            ///
            /// ```
            /// use quorate_sim::Stats;
            ///
            /// let before = Stats { sent: 3, ..Stats::default() };
            /// let now = Stats { sent: 5, ..before };
            /// assert_eq!(now.since(&before).sent, 2);
            /// ```
            #[must_use]
            pub fn since(&self, before: &Self) -> Self {
                Self {
                    $($name: self.$name.saturating_sub(before.$name),)*
                }
            }
        }
    };
}

stats! {
    /// Steps of the simulation.
    steps,
    /// Calls of [`World::call`](crate::World::call).
    calls,
    /// Messages sent.
    sent,
    /// Bytes sent, as counted by [`Process::size`](crate::Process::size).
    sent_bytes,
    /// Messages delivered.
    delivered,
    /// Messages delivered after one that was sent later on the same link.
    reordered,
    /// Messages delivered a second time.
    duplicated,
    /// Messages lost at random.
    lost,
    /// Messages lost in a burst.
    lost_in_bursts,
    /// Messages lost because the queue of a link was full.
    overflowed,
    /// Messages that took [`Link::slow_delay`](crate::Link::slow_delay).
    slowed,
    /// Messages lost on a cut link.
    cut,
    /// Messages lost because the receiver was down, unknown, or paused for too long.
    undeliverable,
    /// Messages that arrived damaged.
    corrupt,
    /// Damaged messages that the receiver rejected.
    rejected_corrupt,
    /// Messages that arrived at the wrong node.
    misdelivered,
    /// Messages that the wrong node rejected.
    rejected_misdelivered,
    /// Notices to senders that a peer is unreachable.
    hints,
    /// Timeouts handled.
    timeouts,
    /// Writes requested by machines.
    writes,
    /// Completed syncs. Each makes several writes durable.
    syncs,
    /// Failed syncs. Each stopped its node.
    failed_syncs,
    /// Syncs that reported success although the data was not durable.
    lying_syncs,
    /// How often a disk became full.
    full_disks,
    /// Crashes.
    crashes,
    /// Restarts.
    restarts,
    /// Writes lost in a crash because their sync was not complete.
    lost_writes,
    /// Writes that survived a crash although their sync was not complete.
    kept_writes,
    /// Writes of which a crash left a part.
    torn_writes,
    /// Disks with changed bits in durable data.
    rotten_disks,
    /// Disks with a write in the wrong place.
    misdirected_writes,
    /// Disks from which a node refused to start.
    refused_disks,
    /// Disks erased.
    wiped_disks,
    /// Pauses of nodes.
    pauses,
    /// Ends of pauses.
    resumes,
    /// Partitions.
    partitions,
    /// Partitions that cut one direction only.
    one_way_partitions,
    /// Partitions that isolated one node.
    lone_partitions,
    /// Partitions that separated a minority.
    minority_partitions,
    /// Partitions with a node that reaches both halves.
    bridge_partitions,
    /// Partitions in which each node only reaches its neighbours on a ring.
    ring_partitions,
    /// Jumps of clocks.
    clock_steps,
    /// Jumps back of clocks.
    clock_steps_back,
    /// Freezes of clocks.
    clock_freezes,
    /// Starts of a node with a [variant](crate::Life::variant) other than 0.
    mixed_lives,
    /// Nodes removed.
    leaves,
    /// Nodes added.
    joins,
}

impl Stats {
    /// Whether this count belongs to an [opt-in fault](crate::Fault::is_opt_in), so that it is 0
    /// unless the fault was switched on.
    ///
    /// ```
    /// use quorate_sim::Stats;
    ///
    /// assert!(Stats::is_opt_in("lying_syncs") && !Stats::is_opt_in("crashes"));
    /// ```
    pub fn is_opt_in(name: &str) -> bool {
        [
            "lying_syncs",
            "rotten_disks",
            "misdirected_writes",
            "refused_disks",
            "wiped_disks",
            "clock_steps",
            "clock_steps_back",
            "clock_freezes",
            "leaves",
            "joins",
        ]
        .contains(&name)
    }
}

impl fmt::Display for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut counts = self.iter().filter(|(_, count)| *count > 0);
        let Some((name, count)) = counts.next() else {
            return f.write_str("nothing happened");
        };
        write!(f, "{name} {count}")?;
        counts.try_for_each(|(name, count)| write!(f, ", {name} {count}"))
    }
}
