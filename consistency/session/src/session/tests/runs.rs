//! Runs the simulation many times, in all its settings.

use quorate_test_kit::{bound, is_thorough, seeds};

use super::simulation::{Setting, Tally, run};
use crate::session::{Guarantees, WriteOrder};

const SETTINGS: [Setting; 6] = [
    // Without lineages, like a Raft group: the fate of an earlier epoch is unknown.
    Setting {
        guarantees: Guarantees::READS,
        order: WriteOrder::Unordered,
        by_lineage: false,
        coarse: false,
        services: 1,
    },
    Setting {
        guarantees: Guarantees::CAUSAL,
        order: WriteOrder::WithinShard,
        by_lineage: true,
        coarse: false,
        services: 1,
    },
    Setting {
        guarantees: Guarantees::READ_YOUR_WRITES.with(Guarantees::WRITES_FOLLOW_READS),
        order: WriteOrder::WithinShard,
        by_lineage: true,
        coarse: false,
        services: 1,
    },
    Setting {
        guarantees: Guarantees::MONOTONIC_READS.with(Guarantees::MONOTONIC_WRITES),
        order: WriteOrder::WithinShard,
        by_lineage: true,
        coarse: false,
        services: 2,
    },
    Setting {
        guarantees: Guarantees::CAUSAL,
        order: WriteOrder::Everywhere,
        by_lineage: true,
        coarse: false,
        services: 2,
    },
    Setting {
        guarantees: Guarantees::CAUSAL,
        order: WriteOrder::Everywhere,
        by_lineage: true,
        coarse: true,
        services: 2,
    },
];

#[test]
fn sessions_are_served_exactly_if_their_guarantees_hold() {
    let mut total = Tally::default();
    for seed in seeds(0..bound(20, 400)) {
        for setting in SETTINGS {
            match run(seed, setting) {
                Ok(tally) => total.add(tally),
                Err(error) => panic!("{setting:?}: {error}"),
            }
        }
    }
    // Every outcome occurred often.
    let Tally {
        served,
        waited,
        redirected,
        lost,
        unknown,
        judged,
    } = total;
    if is_thorough() {
        assert!(served > 50_000, "{total:?}");
        for number in [waited, redirected, lost, unknown, judged] {
            assert!(number > 1_000, "{total:?}");
        }
    }
}

#[test]
fn every_combination_of_guarantees_holds() {
    for (seed, some) in (1_000..).zip((1..16).cycle().take(bound(15, 150))) {
        let chosen = Guarantees::CAUSAL.iter().zip(0..);
        let chosen = chosen.filter(|(_, bit)| some >> bit & 1 == 1);
        let guarantees = chosen.fold(Guarantees::NONE, |set, (one, _)| set | one.into());
        for (order, by_lineage, coarse) in [
            (WriteOrder::WithinShard, true, true),
            (WriteOrder::WithinShard, false, true),
            (WriteOrder::Everywhere, true, false),
            (WriteOrder::Everywhere, false, false),
        ] {
            let setting = Setting {
                guarantees,
                order,
                by_lineage,
                coarse,
                services: 1 + seed % 2,
            };
            if let Err(error) = run(seed, setting) {
                panic!("{setting:?}: {error}");
            }
        }
    }
}
