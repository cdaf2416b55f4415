//! Random schedules of commands and faults.

use quorate_clocks::SplitMix64;

/// Members have the ids `1..=MEMBERS`.
pub(super) const MEMBERS: u64 = 5;

/// Something that happens to a cluster. The cluster becomes idle before the next step.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Step {
    /// Every leader gets these commands. A lossy network loses, duplicates and reorders messages
    /// until the cluster is idle.
    Propose {
        commands: u64,
        is_lossy: bool,
    },
    /// The election timeout of a member expires.
    Campaign {
        member: u64,
    },
    /// These links, and no others, lose all messages in both directions.
    CutLinks {
        links: Vec<(u64, u64)>,
    },
    HealLinks,
    /// A member stops. Its disk keeps what was durable.
    Crash {
        member: u64,
    },
    /// Every leader sends a command to its followers, and crashes before its own disk has the
    /// command.
    CrashLeaderBeforeWrite,
    Restart {
        member: u64,
    },
    /// A member compacts the entries that it has applied.
    Compact {
        member: u64,
    },
    /// All members are restarted and connected. Then one that does not lead is removed, or added
    /// again.
    ChangeMembership {
        member: u64,
    },
}

/// Returns a schedule, always the same for the same seed.
pub(super) fn schedule(seed: u64, steps: usize) -> Vec<Step> {
    let mut random = SplitMix64::new(seed);
    let member = |random: &mut SplitMix64| 1 + random.below(MEMBERS);
    let first = Step::Campaign {
        member: member(&mut random),
    };
    let step = |random: &mut SplitMix64| match random.below(20) {
        0..6 => Step::Propose {
            commands: 1 + random.below(4),
            is_lossy: random.below(2) == 0,
        },
        6..10 => Step::Campaign {
            member: member(random),
        },
        10..13 => {
            // Either a partition into two sides, or a third of the links at random.
            let is_partition = random.below(2) == 0;
            let side = random.next_u64();
            let pairs = (1..=MEMBERS).flat_map(|a| (a + 1..=MEMBERS).map(move |b| (a, b)));
            let cut = pairs.filter(|&(a, b)| {
                if is_partition {
                    (side >> a) & 1 != (side >> b) & 1
                } else {
                    random.below(3) == 0
                }
            });
            let links = cut.collect();
            Step::CutLinks { links }
        }
        13 => Step::HealLinks,
        14 => Step::Crash {
            member: member(random),
        },
        15 => Step::CrashLeaderBeforeWrite,
        16 | 17 => Step::Restart {
            member: member(random),
        },
        18 => Step::Compact {
            member: member(random),
        },
        _ => Step::ChangeMembership {
            member: member(random),
        },
    };
    let rest = std::iter::repeat_with(|| step(&mut random)).take(steps);
    std::iter::once(first).chain(rest).collect()
}
