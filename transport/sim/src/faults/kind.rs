//! The kinds of faults, and how to switch each on or off.

use alloc::string::String;
use alloc::{format, vec::Vec};
use core::fmt;
use core::str::FromStr;

use super::{Faults, Link, Schedule, Span, Steps};

macro_rules! faults {
    ($($(#[doc = $doc:expr])* $kind:ident $name:literal,)*) => {
        /// A kind of fault, with a name for the command line.
        ///
        /// ```
        /// use quorate_sim::Fault;
        ///
        /// assert_eq!("slow-syncs".parse(), Ok(Fault::SlowSyncs));
        /// assert_eq!(Fault::SlowSyncs.to_string(), "slow-syncs");
        /// assert!("gremlins".parse::<Fault>().unwrap_err().contains("crashes"));
        /// ```
        #[derive(Clone, Copy, Debug, Eq, PartialEq)]
        pub enum Fault {
            $($(#[doc = $doc])* $kind,)*
        }

        impl Fault {
            /// Every kind. First come those whose absence makes a run easier to read.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$kind),*];

            /// The name, such as `slow-syncs`.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$kind => $name,)*
                }
            }
        }
    };
}

faults! {
    /// Clocks have different offsets and rates.
    Skew "skew",
    /// Clocks jump while their nodes run.
    ClockSteps "clock-steps",
    /// Clocks jump back.
    BackwardClocks "backward-clocks",
    /// Clocks freeze for a while.
    ClockFreezes "clock-freezes",
    /// Nodes have different versions and settings.
    Mixed "mixed",
    /// Messages arrive twice.
    Duplicates "duplicates",
    /// Messages arrive damaged.
    Corruption "corruption",
    /// Messages arrive at the wrong node.
    Misdelivery "misdelivery",
    /// Links have limited bandwidth.
    Bandwidth "bandwidth",
    /// Messages take longer, and overtake each other.
    Delays "delays",
    /// Senders are told that a peer is unreachable.
    Hints "hints",
    /// Nodes pause.
    Pauses "pauses",
    /// Links are cut.
    Partitions "partitions",
    /// Many messages are lost in a row.
    Bursts "bursts",
    /// Messages are lost.
    Loss "loss",
    /// Syncs take longer.
    SlowSyncs "slow-syncs",
    /// Syncs fail.
    FailingSyncs "failing-syncs",
    /// Disks are full.
    FullDisks "full-disks",
    /// Some writes survive a crash although their sync was not complete.
    KeptWrites "kept-writes",
    /// A crash leaves a part of a write.
    TornWrites "torn-writes",
    /// Syncs report success although the data is not durable.
    LyingSyncs "lying-syncs",
    /// Bits of durable data change.
    BitRot "bit-rot",
    /// Writes go to the wrong place.
    MisdirectedWrites "misdirected-writes",
    /// A crash erases the whole disk.
    Amnesia "amnesia",
    /// Nodes are replaced by new ones.
    Churn "churn",
    /// Nodes crash.
    Crashes "crashes",
}

impl Fault {
    /// Whether [`Faults::swarm`] leaves this fault out.
    ///
    /// Most protocols cannot survive these faults, because they rely on durable disks or on clocks
    /// of nearly the same rate. Switch them on to test a protocol that relies on less, or to see
    /// that your checks notice the damage.
    ///
    /// ```
    /// use quorate_sim::Fault;
    ///
    /// assert!(Fault::LyingSyncs.is_opt_in() && !Fault::Crashes.is_opt_in());
    /// ```
    pub const fn is_opt_in(self) -> bool {
        matches!(
            self,
            Self::ClockSteps
                | Self::BackwardClocks
                | Self::ClockFreezes
                | Self::LyingSyncs
                | Self::BitRot
                | Self::MisdirectedWrites
                | Self::Amnesia
                | Self::Churn
        )
    }
}

const STEPS: Steps = Steps {
    every: Span::millis(100, 3_000),
    by: Span::millis(1, 2_000),
    back_ppm: 0,
};

impl Faults {
    /// Switches one kind of fault off. All other faults happen exactly as before: see
    /// [`Draws`](crate::Draws).
    #[must_use]
    pub fn without(self, fault: Fault) -> Self {
        const NONE: Faults = Faults::NONE;
        let mut faults = self;
        match fault {
            Fault::Loss => faults.link.loss_ppm = 0,
            Fault::Bursts => (faults.link.burst_ppm, faults.link.burst_messages) = (0, 0),
            Fault::Duplicates => faults.link.duplicate_ppm = 0,
            Fault::Delays => {
                faults.link.delay = NONE.link.delay;
                faults.link.distribution = NONE.link.distribution;
                faults.link.slow_ppm = 0;
                faults.link.slow_delay = NONE.link.slow_delay;
            }
            Fault::Bandwidth => faults.link.rate = None,
            Fault::Corruption => faults.link.corrupt_ppm = 0,
            Fault::Misdelivery => faults.link.misdeliver_ppm = 0,
            Fault::Hints => faults.hint_ppm = 0,
            Fault::SlowSyncs => faults.sync_delay = NONE.sync_delay,
            Fault::FailingSyncs => faults.failing_sync_ppm = 0,
            Fault::FullDisks => faults.full_disk = None,
            Fault::KeptWrites => faults.keep_unsynced_ppm = 0,
            Fault::TornWrites => faults.torn_write_ppm = 0,
            Fault::LyingSyncs => faults.lying_sync_ppm = 0,
            Fault::BitRot => faults.bit_rot_ppm = 0,
            Fault::MisdirectedWrites => faults.misdirected_write_ppm = 0,
            Fault::Skew => {
                faults.clock_offset = NONE.clock_offset;
                faults.clock_drift_ppm = 0;
            }
            Fault::ClockSteps => faults.clock_steps = None,
            Fault::BackwardClocks => {
                if let Some(steps) = &mut faults.clock_steps {
                    steps.back_ppm = 0;
                }
            }
            Fault::ClockFreezes => faults.clock_freeze = None,
            Fault::Crashes => {
                faults.crash = None;
                faults.most_down = NONE.most_down;
            }
            Fault::Amnesia => faults.amnesia_ppm = 0,
            Fault::Pauses => faults.pause = None,
            Fault::Churn => faults.churn = None,
            Fault::Mixed => faults.is_mixed = false,
            Fault::Partitions => {
                faults.partition = None;
                faults.one_way_ppm = 0;
            }
        }
        faults
    }

    /// Switches one kind of fault on, often enough to matter. Changes nothing if it is on already.
    /// Some faults only show after a crash, so they need [`Fault::Crashes`] too.
    ///
    /// ```
    /// use quorate_sim::{Fault, Faults};
    ///
    /// let faults = Faults::NONE.with(Fault::Crashes).with(Fault::Amnesia);
    /// assert_eq!(faults.to_string(), "amnesia, crashes");
    /// ```
    #[must_use]
    pub fn with(self, fault: Fault) -> Self {
        let mut faults = self;
        if self.has(fault) {
            return faults;
        }
        let schedule = Schedule {
            every: Span::millis(500, 5_000),
            lasts: Span::millis(50, 2_000),
        };
        match fault {
            Fault::Loss => faults.link.loss_ppm = 50_000,
            Fault::Bursts => (faults.link.burst_ppm, faults.link.burst_messages) = (5_000, 20),
            Fault::Duplicates => faults.link.duplicate_ppm = 50_000,
            Fault::Delays => faults.link.delay = Span::millis(1, 50),
            Fault::Bandwidth => faults.link.rate = Some(Link::NARROW),
            Fault::Corruption => faults.link.corrupt_ppm = 20_000,
            Fault::Misdelivery => faults.link.misdeliver_ppm = 20_000,
            Fault::Hints => faults.hint_ppm = 1_000_000,
            Fault::SlowSyncs => faults.sync_delay = Span::millis(1, 50),
            Fault::FailingSyncs => faults.failing_sync_ppm = 1_000,
            Fault::FullDisks => faults.full_disk = Some(schedule),
            Fault::KeptWrites => faults.keep_unsynced_ppm = 500_000,
            Fault::TornWrites => faults.torn_write_ppm = 500_000,
            Fault::LyingSyncs => faults.lying_sync_ppm = 1_000_000,
            Fault::BitRot => faults.bit_rot_ppm = 200_000,
            Fault::MisdirectedWrites => faults.misdirected_write_ppm = 200_000,
            Fault::Skew => faults.clock_drift_ppm = 10_000,
            Fault::ClockSteps => faults.clock_steps = Some(STEPS),
            Fault::BackwardClocks => {
                let steps = faults.clock_steps.unwrap_or(STEPS);
                let back_ppm = 500_000;
                faults.clock_steps = Some(Steps { back_ppm, ..steps });
            }
            Fault::ClockFreezes => faults.clock_freeze = Some(schedule),
            Fault::Crashes => faults.crash = Some(schedule),
            Fault::Amnesia => faults.amnesia_ppm = 300_000,
            Fault::Pauses => faults.pause = Some(schedule),
            Fault::Churn => faults.churn = Some(schedule),
            Fault::Mixed => faults.is_mixed = true,
            Fault::Partitions => faults.partition = Some(schedule),
        }
        faults
    }

    /// Whether this kind of fault can happen.
    pub fn has(&self, fault: Fault) -> bool {
        match fault {
            // `without` also clears settings that have no effect alone, such as `one_way_ppm`.
            Fault::Partitions => self.partition.is_some(),
            Fault::Crashes => self.crash.is_some(),
            Fault::Pauses => self.pause.is_some(),
            Fault::Churn => self.churn.is_some(),
            Fault::Bursts => self.link.burst_ppm > 0,
            Fault::Delays => {
                let none = Link::CLEAN;
                self.link.delay != none.delay || self.link.slow_ppm > 0
            }
            _ => self.without(fault) != *self,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Fault {
    /// A message that lists the known names.
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let known = Self::ALL.into_iter().find(|fault| fault.name() == name);
        known.ok_or_else(|| {
            let names: Vec<&str> = Self::ALL.into_iter().map(Self::name).collect();
            format!("unknown fault {name:?}; there are {}", names.join(", "))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn every_name_is_one_kind() {
        for fault in Fault::ALL {
            assert_eq!(fault.name().parse(), Ok(fault));
        }
        assert_eq!(Faults::NONE.to_string(), "none");
    }

    #[test]
    fn a_mix_without_a_kind_does_not_have_it_and_keeps_the_others() {
        for seed in 0..200 {
            let faults = Faults::swarm(seed);
            let drawn: Vec<Fault> = faults.kinds();
            assert!(!drawn.iter().any(|kind| kind.is_opt_in()), "{faults}");
            for fault in Fault::ALL {
                let mut rest = faults.kinds();
                rest.retain(|kind| *kind != fault);
                assert_eq!(faults.without(fault).kinds(), rest);
                if !fault.is_opt_in() {
                    let alone = faults.only(&[fault]).kinds();
                    assert_eq!(alone.contains(&fault), faults.has(fault));
                    assert!(alone.len() <= 1);
                }
            }
        }
    }

    #[test]
    fn every_kind_can_be_switched_on_and_off() {
        for fault in Fault::ALL {
            let faults = Faults::NONE.with(fault);
            assert!(faults.has(fault), "{fault}");
            assert_eq!(faults.with(fault), faults);
            assert!(!faults.without(fault).has(fault), "{fault}");
            assert_eq!(Faults::NONE.only(&[fault]).has(fault), fault.is_opt_in());
        }
    }
}
