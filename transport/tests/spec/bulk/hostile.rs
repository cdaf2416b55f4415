//! Invalid messages from a peer are counted, and have no other effect.

use bytes::Bytes;
use proptest::prelude::*;
use quorate_clocks::{Instant, NodeId};
use quorate_test_kit::scaled;
use quorate_transport::Faults;
use quorate_transport::bulk::{
    Bulk, BulkConfig, BulkEvent, BulkMessage, Manifest, SendFailure, TransferId,
};

use super::pair::{Pair, RECEIVER, SENDER, contents, manifest};

const ID: TransferId = TransferId(7);
const NOW: Instant = Instant::from_millis(1_000);

fn config() -> BulkConfig {
    BulkConfig {
        chunk_bytes: 100,
        max_chunk_bytes: 200,
        window_chunks: 4,
        max_length_bytes: 10_000,
        max_incoming: 4,
        max_incoming_per_peer: 2,
        ..BulkConfig::default()
    }
}

fn offer(manifest: Manifest, chunk_bytes: u32) -> BulkMessage {
    BulkMessage::Offer {
        manifest,
        attempt: 1,
        chunk_bytes,
    }
}

/// A node that has accepted 950 bytes in chunks of 100.
fn receiver() -> Bulk {
    let mut bulk = Bulk::new(config(), 1).unwrap();
    bulk.handle_message(SENDER, offer(manifest(7, 950), 100), NOW);
    assert!(matches!(bulk.poll_event(), Some(BulkEvent::Offered { .. })));
    bulk.accept(SENDER, ID, 0, NOW).unwrap();
    bulk.poll_transmit().unwrap();
    bulk
}

#[test]
fn chunks_that_lie_are_counted_and_nothing_is_written() {
    let mut bulk = receiver();
    let chunk = |offset, length| BulkMessage::chunk(ID, offset, vec![7; length].into());
    let BulkMessage::Chunk { crc, bytes, .. } = chunk(100, 100) else {
        unreachable!()
    };
    let with_crc = |id, offset, crc| BulkMessage::Chunk {
        id,
        offset,
        crc,
        bytes: bytes.clone(),
    };
    let lies = [
        chunk(50, 100),          // between two
        chunk(0, 99),            // too short
        chunk(0, 101),           // too long
        chunk(0, 0),             // nothing
        chunk(400, 100),         // beyond the window
        chunk(900, 100),         // beyond the end
        chunk(1_000, 0),         // the same
        chunk(u64::MAX, 100),    // far beyond
        chunk(u64::MAX - 15, 0), // on a border, far beyond
        with_crc(ID, 100, crc ^ 1),
        with_crc(ID, 0, crc), // right bytes, wrong place
    ];
    let count = lies.len() as u64;
    for lie in lies {
        bulk.handle_message(SENDER, lie, NOW);
    }
    assert_eq!(bulk.counts().bad_chunks, count);
    // For a transfer that was not accepted, and from a node that did not offer one.
    bulk.handle_message(SENDER, with_crc(TransferId(8), 100, crc), NOW);
    bulk.handle_message(NodeId(3), chunk(0, 100), NOW);
    assert_eq!(bulk.counts().unknown_chunks, 2);
    assert_eq!(bulk.poll_write(), None);

    bulk.handle_message(SENDER, chunk(0, 100), NOW);
    assert!(bulk.poll_write().is_some());
}

#[test]
fn invalid_offers_are_refused_and_take_no_room() {
    let mut bulk = Bulk::new(config(), 1).unwrap();
    let lies = [
        (manifest(1, 10_001), 100),
        (manifest(2, u64::MAX), 100),
        (manifest(3, 100), 0),
        (manifest(4, 100), 201),
        (manifest(5, 100), u32::MAX),
    ];
    for (manifest, chunk_bytes) in lies {
        bulk.handle_message(SENDER, offer(manifest, chunk_bytes), NOW);
        let refusal = bulk.poll_transmit().unwrap();
        let id = manifest.id;
        let attempt = 1;
        assert_eq!(refusal.message, BulkMessage::Refusal { id, attempt });
    }
    assert_eq!(bulk.counts().bad_offers, lies.len() as u64);
    assert_eq!((bulk.poll_event(), bulk.poll_timeout()), (None, None));

    // The same id with another length is another transfer.
    let mut bulk = receiver();
    bulk.handle_message(SENDER, offer(manifest(7, 951), 100), NOW);
    assert_eq!(bulk.counts().bad_offers, 1);
    assert_eq!(bulk.received(SENDER, ID), Some(0), "the first one goes on");
}

#[test]
fn a_peer_that_offers_without_end_gets_only_its_share() {
    let mut bulk = Bulk::new(config(), 1).unwrap();
    for id in 0..1_000 {
        bulk.handle_message(SENDER, offer(manifest(id, 100), 100), NOW);
        bulk.handle_message(SENDER, offer(manifest(id, 99_999), 100), NOW);
    }
    assert_eq!(bulk.counts().busy_offers, 998);
    bulk.handle_message(NodeId(3), offer(manifest(1, 100), 100), NOW);
    let events: Vec<_> = std::iter::from_fn(|| bulk.poll_event()).collect();
    assert_eq!(events.len(), 3, "{events:?}");
    let refusals = std::iter::from_fn(|| bulk.poll_transmit()).count();
    assert_eq!(refusals, 64, "bounded");
}

/// The configuration limits all memory, however much the peers send.
#[test]
fn writes_that_wait_are_bounded_although_transfers_come_and_go() {
    let mut bulk = Bulk::new(config(), 1).unwrap();
    let mut writes = 0;
    for id in 0..1_000 {
        let id = TransferId(id);
        bulk.handle_message(SENDER, offer(manifest(id.0, 400), 100), NOW);
        while bulk.poll_event().is_some() {}
        bulk.accept(SENDER, id, 0, NOW).unwrap();
        for offset in [0, 100, 200, 300] {
            let chunk = BulkMessage::chunk(id, offset, vec![7; 100].into());
            bulk.handle_message(SENDER, chunk, NOW);
        }
        writes += std::iter::from_fn(|| bulk.poll_write()).count();
        bulk.refuse(SENDER, id);
    }
    assert!(writes <= 4 * 64, "{writes} writes wait");
    assert!(bulk.counts().held_back > 3_000);
}

/// A node that sends 950 bytes in chunks of 100. The receiver has answered its offer.
fn sender() -> Bulk {
    let mut bulk = Bulk::new(config(), 1).unwrap();
    bulk.offer(RECEIVER, manifest(7, 950), NOW).unwrap();
    bulk.poll_transmit().unwrap();
    bulk.handle_message(RECEIVER, progress(1, 0, 0, 4), NOW);
    assert!(bulk.poll_event().is_some());
    bulk
}

const fn progress(attempt: u64, received: u64, arrived: u64, window: u8) -> BulkMessage {
    BulkMessage::Progress {
        id: ID,
        attempt,
        received,
        arrived,
        window,
    }
}

#[test]
fn acknowledgements_that_lie_are_counted_and_change_nothing() {
    let mut bulk = sender();
    for received in [50, 951, 999, 1_000, u64::MAX] {
        bulk.handle_message(RECEIVER, progress(1, received, 0, 4), NOW);
    }
    assert_eq!(bulk.counts().bad_progress, 5);
    // Answers to an offer that was never sent, from a node without an offer, and for an unknown
    // transfer.
    bulk.handle_message(RECEIVER, progress(2, 900, 0, 4), NOW);
    bulk.handle_message(NodeId(3), progress(1, 950, 0, 4), NOW);
    let id = TransferId(8);
    let attempt = 1;
    bulk.handle_message(RECEIVER, BulkMessage::Refusal { id, attempt }, NOW);
    let id = ID;
    let attempt = 2;
    bulk.handle_message(RECEIVER, BulkMessage::Refusal { id, attempt }, NOW);
    assert_eq!(bulk.counts().stale_answers, 4);
    let wanted: Vec<_> = std::iter::from_fn(|| bulk.poll_event()).collect();
    assert_eq!(wanted.len(), 3, "{wanted:?}");
}

/// The receiver reports progress, loses it, and reports it again. Without a limit this would go on
/// forever.
#[test]
fn a_receiver_that_keeps_losing_data_is_given_up() {
    let mut bulk = sender();
    let mut now = NOW;
    let mut asked = 1;
    let to = RECEIVER;
    let id = ID;
    let why = SendFailure::Shrunk;
    for round in 0..100 {
        bulk.handle_message(RECEIVER, progress(asked, 400, 0, 4), now);
        while let Some(deadline) = bulk.poll_timeout() {
            now = deadline;
            bulk.handle_timeout(now);
            if let Some(transmit) = bulk.poll_transmit()
                && let BulkMessage::Offer { attempt, .. } = transmit.message
            {
                asked = attempt;
                break;
            }
        }
        bulk.handle_message(RECEIVER, progress(asked, 0, 0, 4), now);
        let ended = std::iter::from_fn(|| bulk.poll_event())
            .find(|event| matches!(event, BulkEvent::Failed { .. }));
        if let Some(ended) = ended {
            assert_eq!(ended, BulkEvent::Failed { to, id, why });
            assert!((10..20).contains(&round), "after {round} rounds");
            return;
        }
    }
    panic!("it goes on");
}

/// The sender limits its memory, even if the receiver announces the largest window.
#[test]
fn the_window_has_a_maximum() {
    let mut bulk = Bulk::new(config(), 1).unwrap();
    bulk.offer(RECEIVER, manifest(7, 1 << 40), NOW).unwrap();
    bulk.handle_message(RECEIVER, progress(1, 0, 0, u8::MAX), NOW);
    let wanted = std::iter::from_fn(|| bulk.poll_event()).count();
    assert_eq!(wanted, 64);
}

fn message() -> impl Strategy<Value = BulkMessage> {
    let id = (6_u64..9).prop_map(TransferId);
    // Numbers close to the correct ones, or any.
    let number = prop_oneof![
        (0_u64..12).prop_map(|chunk| chunk * 100),
        0_u64..1_200,
        any::<u64>()
    ];
    let body = prop::collection::vec(any::<u8>(), 0..120).prop_map(Bytes::from);
    let numbers = (id, 0_u64..4, number, any::<u64>(), any::<u8>(), body);
    (numbers, 0_u8..5).prop_map(
        |((id, attempt, number, bits, byte, body), kind)| match kind {
            0 => BulkMessage::Offer {
                manifest: Manifest {
                    id,
                    length: number,
                    tag: 0,
                },
                attempt,
                chunk_bytes: u32::from(byte),
            },
            1 => BulkMessage::Progress {
                id,
                attempt,
                received: number,
                arrived: bits,
                window: byte,
            },
            2 => BulkMessage::chunk(id, number, contents(id, 0, 100)),
            3 => BulkMessage::Chunk {
                id,
                offset: number,
                crc: bits as u32,
                bytes: body,
            },
            _ => BulkMessage::Refusal { id, attempt },
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(64)))]

    /// A third node sends random messages during a transfer between two others.
    #[test]
    fn a_liar_does_not_disturb_others(lies in prop::collection::vec(message(), 1..200), seed in any::<u64>()) {
        let mut pair = Pair::new(config(), Faults::NONE, seed);
        pair.offer(manifest(7, 5_000));
        let liar = NodeId(3);
        for lie in lies {
            pair.sender.handle_message(liar, lie.clone(), pair.now);
            pair.receiver.handle_message(liar, lie, pair.now);
            pair.turn();
        }
        while pair.delivered.is_empty() {
            if !pair.turn() {
                pair.wait();
            }
            prop_assert!(pair.events.is_empty(), "{:?}", pair.events);
        }
        prop_assert!(pair.copies[&ID].is(&pair.offers[&ID]));
    }
}
