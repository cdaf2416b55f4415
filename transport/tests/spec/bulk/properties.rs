//! `Bulk` keeps the contract of a machine, and every transfer arrives whatever happens on the way.

use bytes::Bytes;
use proptest::prelude::*;
use quorate_clocks::{NodeId, SplitMix64};
use quorate_test_kit::{bound, scaled, seeds};
use quorate_transport::Faults;
use quorate_transport::bulk::{Bulk, BulkConfig, BulkEvent, Manifest, TransferId};
use quorate_transport::contract::{self, Cue, Plan};

use super::pair::{Pair, manifest};

fn tiny() -> BulkConfig {
    BulkConfig {
        chunk_bytes: 4,
        window_chunks: 3,
        max_incoming: 3,
        max_incoming_per_peer: 2,
        max_outgoing: 4,
        ..BulkConfig::default()
    }
}

#[test]
fn it_keeps_the_contract_of_a_machine() {
    for seed in seeds(0..bound(5, 40)) {
        let report = contract::check(
            &Plan::new(seed),
            |id| Bulk::new(tiny(), id.0 ^ seed).unwrap(),
            |bulk, cue, now| match cue {
                Cue::Command(random) => {
                    let mut random = SplitMix64::new(random);
                    let id = TransferId(random.below(5));
                    let peer = NodeId(random.below(5));
                    let length = random.below(40);
                    let manifest = Manifest { id, length, tag: 0 };
                    match random.below(8) {
                        0 => drop(bulk.cancel(peer, id)),
                        1 => drop(bulk.refuse(peer, id)),
                        2 => drop(bulk.supply(peer, id, length, Bytes::new())),
                        _ => drop(bulk.offer(peer, manifest, now)),
                    }
                }
                Cue::Event(BulkEvent::Offered { from, manifest }) => {
                    let have = manifest.length / 3;
                    bulk.accept(from, manifest.id, have, now).unwrap();
                }
                Cue::Event(BulkEvent::Wanted {
                    to,
                    id,
                    offset,
                    length,
                }) => {
                    let bytes = Bytes::from(vec![7; length as usize]);
                    bulk.supply(to, id, offset, bytes).unwrap();
                }
                _ => {}
            },
        )
        .unwrap();
        assert!(report.deliveries > 50, "{report:?}");
        assert!(report.events > 50, "{report:?}");
        assert!(report.deadlines > 50, "{report:?}");
    }
}

/// The test kit reached the interesting case: chunks were written.
#[test]
fn the_contract_is_tried_with_writes() {
    let writes = (0..40).map(|seed| {
        let check = contract::check(
            &Plan::new(seed).without_strangers(),
            |id| Bulk::new(tiny(), id.0).unwrap(),
            |bulk, cue, now| match cue {
                Cue::Command(random) => {
                    let id = TransferId(random % 1_000);
                    let length = 30 + random % 10;
                    let manifest = Manifest { id, length, tag: 0 };
                    let _ = bulk.offer(NodeId(1 + random % 3), manifest, now);
                }
                Cue::Event(BulkEvent::Offered { from, manifest }) => {
                    bulk.accept(from, manifest.id, 0, now).unwrap();
                }
                Cue::Event(BulkEvent::Wanted {
                    to,
                    id,
                    offset,
                    length,
                }) => {
                    let bytes = Bytes::from(vec![7; length as usize]);
                    bulk.supply(to, id, offset, bytes).unwrap();
                }
                _ => {}
            },
        );
        check.unwrap().writes
    });
    let writes: u64 = writes.sum();
    assert!(writes > 400, "{writes} writes");
}

fn faults() -> impl Strategy<Value = Faults> {
    [0_u16..300, 0..300, 0..500, 0..500].prop_map(|[lost, doubled, delayed, reordered]| {
        let mut faults = Faults::NONE;
        faults.lost_per_mille = lost;
        faults.doubled_per_mille = doubled;
        faults.delayed_per_mille = delayed;
        faults.reordered_per_mille = reordered;
        faults
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(64)))]

    #[test]
    fn every_transfer_arrives_intact_over_a_faulty_network(
        lengths in prop::collection::vec(0_u64..6_000, 1..4),
        chunk_bytes in 1_u32..200,
        window_chunks in 1_u8..=64,
        disk_speed in 1_usize..8,
        faults in faults(),
        restarts in prop::collection::vec((any::<bool>(), 1_u32..60), 0..4),
        seed in any::<u64>(),
    ) {
        let config = BulkConfig { chunk_bytes, window_chunks, ..BulkConfig::default() };
        let mut pair = Pair::new(config, faults, seed);
        pair.disk_speed = disk_speed;
        for (length, id) in lengths.into_iter().zip(0..) {
            // Limits the number of chunks, so that the test ends.
            pair.offer(manifest(id, length % (u64::from(chunk_bytes) * 100)));
        }
        for (sender, turns) in restarts {
            for _ in 0..turns {
                pair.turn();
            }
            if sender {
                pair.restart_sender();
            } else {
                pair.restart_receiver();
            }
        }
        pair.run();
        for (id, manifest) in &pair.offers {
            prop_assert!(pair.copies[id].complete);
            prop_assert!(pair.copies[id].is(manifest));
        }
        prop_assert!(pair.events.is_empty(), "{:?}", pair.events);
        prop_assert_eq!(pair.receiver.counts().bad_chunks, 0);
        prop_assert_eq!(pair.sender.counts().bad_progress, 0);
    }
}

/// The simulated network really causes each fault.
#[test]
fn the_simulated_network_causes_every_fault() {
    let config = BulkConfig {
        chunk_bytes: 10,
        ..BulkConfig::default()
    };
    let mut pair = Pair::new(config, Faults::MANY, 5);
    pair.offer(manifest(1, 20_000));
    pair.run();
    assert!(pair.faults_fired());
    assert!(pair.sender.counts().chunks_lost > 100);
    assert!(pair.receiver.counts().duplicates > 100);
}
