//! A random mix of faults for each seed.

use core::time::Duration;

use super::{Distribution, Faults, Link, Rate, Schedule, Span};
use crate::{Draws, Knob};

const SWARM: Knob = Knob::named("swarm");

struct Mix(Draws);

impl Mix {
    fn on(&self, knob: u64) -> bool {
        self.0.chance(SWARM, knob, 0, 0, 500_000)
    }

    fn pick(&self, knob: u64, choices: &[u64]) -> u64 {
        let at = self.0.below(SWARM, knob, 1, 0, choices.len() as u64);
        choices.get(at as usize).copied().unwrap_or_default()
    }

    fn ppm(&self, knob: u64, choices: &[u64]) -> u32 {
        if self.on(knob) {
            self.pick(knob, choices) as u32
        } else {
            0
        }
    }

    fn schedule(&self, knob: u64, every: &[u64], lasts: &[u64]) -> Option<Schedule> {
        self.on(knob).then(|| Schedule {
            every: Span::millis(10, self.pick(knob, every)),
            lasts: Span::millis(0, self.pick(knob + 1, lasts)),
        })
    }
}

impl Faults {
    /// A random mix of faults. Each kind is in about half of the mixes, with a random strength.
    /// [Opt-in](crate::Fault::is_opt_in) faults are in none.
    ///
    /// Mixes find more bugs than all faults at once, because some bugs only appear while other
    /// faults are absent (Groce et al., "Swarm testing", ISSTA 2012).
    pub fn swarm(seed: u64) -> Self {
        let mix = Mix(Draws::new(seed));
        let delay_max = if mix.on(1) {
            mix.pick(1, &[2_000, 10_000, 50_000, 200_000])
        } else {
            500
        };
        let distributions = [
            Distribution::Uniform,
            Distribution::Exponential,
            Distribution::Pareto,
        ];
        let sync_max = if mix.on(9) {
            mix.pick(9, &[1_000, 10_000, 100_000])
        } else {
            100
        };
        let bursts = mix.ppm(20, &[500, 5_000]);
        Self {
            link: Link {
                loss_ppm: mix.ppm(2, &[1_000, 10_000, 100_000, 300_000]),
                burst_ppm: bursts,
                burst_messages: if bursts > 0 { 40 } else { 0 },
                duplicate_ppm: mix.ppm(3, &[10_000, 100_000, 500_000]),
                delay: Span::micros(100, delay_max),
                distribution: distributions[mix.pick(21, &[0, 1, 2]) as usize],
                slow_ppm: mix.ppm(4, &[1_000, 20_000]),
                slow_delay: Span::millis(100, 3_000),
                rate: mix.on(22).then(|| Rate {
                    bytes_per_second: mix.pick(22, &[20_000, 200_000, 2_000_000]),
                    queue_bytes: mix.pick(23, &[2_000, 64_000]),
                }),
                corrupt_ppm: mix.ppm(24, &[1_000, 50_000]),
                misdeliver_ppm: mix.ppm(25, &[1_000, 50_000]),
            },
            hint_ppm: mix.ppm(5, &[100_000, 1_000_000]),
            partition: mix.schedule(15, &[500, 2_000, 10_000], &[100, 1_000, 8_000]),
            one_way_ppm: mix.ppm(17, &[300_000, 1_000_000]),
            sync_delay: Span::micros(20, sync_max),
            keep_unsynced_ppm: mix.ppm(6, &[500_000, 1_000_000]),
            torn_write_ppm: mix.ppm(26, &[500_000, 1_000_000]),
            failing_sync_ppm: mix.ppm(27, &[100, 2_000]),
            full_disk: mix.schedule(28, &[5_000, 20_000], &[100, 2_000]),
            clock_offset: if mix.on(7) {
                Duration::from_secs(mix.pick(7, &[1, 100_000]))
            } else {
                Duration::ZERO
            },
            clock_drift_ppm: mix.ppm(8, &[100, 10_000]),
            crash: mix.schedule(10, &[500, 2_000, 10_000], &[10, 1_000, 5_000]),
            most_down: if mix.on(12) { usize::MAX } else { 1 },
            pause: mix.schedule(13, &[500, 2_000, 10_000], &[50, 1_000, 5_000]),
            is_mixed: mix.on(30),
            ..Self::NONE
        }
    }
}

impl Link {
    /// Slow enough to delay large messages, but not small ones.
    pub(crate) const NARROW: Rate = Rate {
        bytes_per_second: 200_000,
        queue_bytes: 16_000,
    };
}
