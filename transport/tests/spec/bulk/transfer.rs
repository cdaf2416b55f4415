//! Transfers between correct nodes.

use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_transport::Faults;
use quorate_transport::bulk::{
    AcceptError, Bulk, BulkConfig, BulkEvent, BulkMessage, OfferError, SendFailure, SupplyError,
    TransferId,
};

use super::pair::{Pair, RECEIVER, SENDER, contents, last_receipt, manifest};

fn small() -> BulkConfig {
    BulkConfig {
        chunk_bytes: 100,
        window_chunks: 8,
        ..BulkConfig::default()
    }
}

#[test]
fn every_length_arrives_and_no_chunk_is_sent_twice() {
    for length in [0, 1, 99, 100, 101, 799, 800, 801, 12_345] {
        let mut pair = Pair::new(small(), Faults::NONE, 1);
        pair.offer(manifest(7, length));
        pair.run();
        assert!(pair.copies[&TransferId(7)].complete, "{length} bytes");
        assert_eq!(pair.sender.counts().chunks_sent, length.div_ceil(100));
        assert_eq!(pair.receiver.counts().duplicates, 0);
        assert_eq!(pair.sender.poll_timeout(), None, "nothing is left to do");
    }
}

/// One write becomes durable in each turn. The sender slows down, sends nothing twice, and both
/// sides hold at most a window.
#[test]
fn a_slow_disk_slows_the_sender_down() {
    let mut pair = Pair::new(small(), Faults::NONE, 1);
    pair.disk_speed = 1;
    pair.offer(manifest(7, 10_000));
    while pair.delivered.is_empty() {
        pair.turn();
        assert!(pair.disk.len() <= 8, "{} writes wait", pair.disk.len());
        // Repeated offers of the timer do not change this.
        pair.now = pair.now + Duration::from_millis(50);
        pair.sender.handle_timeout(pair.now);
    }
    assert!(pair.most_wanted <= 8);
    assert_eq!(pair.sender.counts().chunks_sent, 100);
    assert_eq!(pair.sender.counts().chunks_lost, 0);
}

#[test]
fn nothing_is_acknowledged_before_it_is_durable() {
    let mut pair = Pair::new(small(), Faults::NONE, 1);
    pair.disk_speed = 0;
    pair.offer(manifest(7, 10_000));
    for _ in 0..50 {
        pair.turn();
    }
    let received = |pair: &Pair| pair.receiver.received(SENDER, TransferId(7));
    assert_eq!(pair.disk.len(), 8);
    assert_eq!(received(&pair), Some(0));
    // A receipt covers all earlier writes too.
    let third = pair.disk[2].receipt;
    pair.receiver.handle_written(third, pair.now);
    assert_eq!(received(&pair), Some(300));
    let last = last_receipt(&pair.disk).unwrap();
    pair.receiver.handle_written(last, pair.now);
    pair.receiver.handle_written(third, pair.now);
    assert_eq!(received(&pair), Some(800));
}

/// The connection breaks again and again. Only the messages in flight are sent again.
#[test]
fn a_transfer_continues_after_a_broken_connection() {
    let mut pair = Pair::new(small(), Faults::NONE, 1);
    pair.offer(manifest(7, 100_000));
    let mut cuts = 0;
    let mut everything = Faults::NONE;
    everything.lost_per_mille = 1_000;
    while pair.delivered.is_empty() {
        for _ in 0..20 {
            pair.turn();
        }
        pair.set_faults(everything);
        for _ in 0..4 {
            pair.turn();
        }
        pair.set_faults(Faults::NONE);
        pair.wait();
        cuts += 1;
    }
    let sent = pair.sender.counts().chunks_sent;
    assert!(cuts > 10, "{cuts} cuts");
    assert!(
        (1_000..=1_000 + 8 * cuts).contains(&sent),
        "{sent} chunks were sent for 1000, with {cuts} cuts"
    );
}

#[test]
fn after_a_restart_of_the_receiver_it_goes_on_from_what_is_durable() {
    let mut pair = Pair::new(small(), Faults::NONE, 1);
    pair.offer(manifest(7, 10_000));
    while pair
        .copies
        .get(&TransferId(7))
        .map_or(0, |copy| copy.prefix())
        < 5_000
    {
        pair.turn();
    }
    pair.restart_receiver();
    let before = pair.sender.counts().chunks_sent;
    pair.run();
    let again = pair.sender.counts().chunks_sent - before;
    assert!(
        (42..=60).contains(&again),
        "{again} chunks after half of 100"
    );
}

#[test]
fn after_a_restart_of_the_sender_it_goes_on_where_the_receiver_is() {
    let mut pair = Pair::new(small(), Faults::NONE, 1);
    pair.offer(manifest(7, 10_000));
    while pair
        .copies
        .get(&TransferId(7))
        .map_or(0, |copy| copy.prefix())
        < 5_000
    {
        pair.turn();
    }
    pair.restart_sender();
    pair.run();
    let sent = pair.sender.counts().chunks_sent;
    assert!((40..=60).contains(&sent), "{sent} chunks after half of 100");
}

/// The last acknowledgement is lost, and the receiver restarts.
#[test]
fn durable_data_is_not_sent_again() {
    let mut pair = Pair::new(small(), Faults::NONE, 1);
    pair.offer(manifest(7, 1_000));
    pair.run();
    pair.delivered.clear();
    pair.restart_receiver();
    pair.restart_sender();
    pair.run();
    assert_eq!(pair.sender.counts().chunks_sent, 0);
    assert!(pair.events.is_empty(), "{:?}", pair.events);
}

#[test]
fn a_receiver_that_lost_everything_gets_everything() {
    let mut pair = Pair::new(small(), Faults::NONE, 1);
    pair.offer(manifest(7, 10_000));
    for _ in 0..30 {
        pair.turn();
    }
    pair.copies.clear();
    pair.restart_receiver();
    pair.run();
    assert!(pair.copies[&TransferId(7)].complete);
}

#[test]
fn transfers_take_turns() {
    let mut pair = Pair::new(small(), Faults::NONE, 1);
    pair.offer(manifest(1, 20_000));
    pair.offer(manifest(2, 300));
    pair.offer(manifest(3, 300));
    pair.run();
    assert_eq!(
        pair.delivered,
        [TransferId(2), TransferId(3), TransferId(1)],
        "the long one holds up nobody"
    );
}

#[test]
fn a_silent_receiver_is_given_up_and_so_is_a_silent_sender() {
    let mut pair = Pair::new(small(), Faults::NONE, 1);
    pair.offer(manifest(7, 10_000));
    for _ in 0..20 {
        pair.turn();
    }
    let received = pair.receiver.received(SENDER, TransferId(7)).unwrap();
    let mut faults = Faults::NONE;
    faults.lost_per_mille = 1_000;
    pair.set_faults(faults);
    let start = pair.now;
    while pair.events.len() < 2 {
        pair.turn();
        pair.wait();
    }
    let waited = pair.now.since(start);
    let patience = pair.config.patience;
    assert!((patience..patience * 2).contains(&waited), "{waited:?}");
    pair.events.sort_by_key(|event| format!("{event:?}"));
    let from = SENDER;
    let to = RECEIVER;
    let id = TransferId(7);
    assert!(received >= 800);
    assert_eq!(
        pair.events,
        [
            BulkEvent::Abandoned { from, id, received },
            BulkEvent::Failed {
                to,
                id,
                why: SendFailure::Silent
            }
        ]
    );
    assert_eq!(pair.sender.poll_timeout(), None);
    assert_eq!(pair.receiver.poll_timeout(), None);
    // A new offer continues the transfer.
    pair.set_faults(Faults::NONE);
    pair.restart_sender();
    pair.run();
}

#[test]
fn a_refused_transfer_ends_at_once() {
    let mut pair = Pair::new(small(), Faults::NONE, 1);
    let offered = manifest(7, 10_000);
    pair.sender.offer(RECEIVER, offered, pair.now).unwrap();
    let offer = pair.sender.poll_transmit().unwrap();
    pair.receiver
        .handle_message(SENDER, offer.message, pair.now);
    assert!(matches!(
        pair.receiver.poll_event(),
        Some(BulkEvent::Offered { .. })
    ));
    assert!(pair.receiver.refuse(SENDER, offered.id));
    assert!(!pair.receiver.refuse(SENDER, offered.id));
    let refusal = pair.receiver.poll_transmit().unwrap();
    pair.sender
        .handle_message(RECEIVER, refusal.message, pair.now);
    let why = SendFailure::Refused;
    let to = RECEIVER;
    let id = offered.id;
    assert_eq!(
        pair.sender.poll_event(),
        Some(BulkEvent::Failed { to, id, why })
    );
    assert_eq!(pair.sender.poll_event(), None);
}

#[test]
fn commands_that_cannot_be_carried_out_say_why() {
    let mut config = small();
    config.max_outgoing = 2;
    let mut pair = Pair::new(config, Faults::NONE, 1);
    let now = pair.now;
    let to = RECEIVER;
    pair.offer(manifest(1, 250));
    pair.offer(manifest(2, 250));
    assert_eq!(
        pair.sender.offer(to, manifest(3, 1), now),
        Err(OfferError::TooMany { limit: 2 })
    );
    let id = TransferId(1);
    assert_eq!(
        pair.sender.offer(to, manifest(1, 250), now),
        Err(OfferError::Known { to, id })
    );
    assert!(pair.sender.cancel(to, TransferId(2)) && !pair.sender.cancel(to, TransferId(2)));

    let offer = pair.sender.poll_transmit().unwrap();
    pair.receiver.handle_message(SENDER, offer.message, now);
    let have = 251;
    let length = 250;
    assert_eq!(
        pair.receiver.accept(SENDER, id, have, now),
        Err(AcceptError::Beyond { id, have, length })
    );
    // The receiver has 150 bytes, so the second chunk arrives again.
    pair.receiver.accept(SENDER, id, 150, now).unwrap();
    let progress = pair.receiver.poll_transmit().unwrap();
    pair.sender.handle_message(RECEIVER, progress.message, now);
    let wanted = |offset, length| BulkEvent::Wanted {
        to,
        id,
        offset,
        length,
    };
    assert_eq!(pair.sender.poll_event(), Some(wanted(100, 100)));
    let bytes = Bytes::from_static(b"too few");
    assert_eq!(
        pair.sender.supply(to, id, 100, bytes.clone()),
        Err(SupplyError::Length {
            id,
            offset: 100,
            wanted: 100,
            bytes: bytes.clone()
        })
    );
    for offset in [0, 50, 200, u64::MAX] {
        let refused = pair.sender.supply(to, id, offset, bytes.clone());
        assert!(
            matches!(refused, Err(SupplyError::Unwanted { .. })),
            "{offset}"
        );
    }
    pair.sender
        .supply(to, id, 100, contents(id, 100, 100))
        .unwrap();
    assert_eq!(pair.sender.poll_event(), Some(wanted(200, 50)));
}

/// A node that sends 2,000 bytes in chunks of 100. It has sent all 8 chunks of the window.
fn full_window() -> (Bulk, Instant) {
    let now = Instant::from_millis(1_000);
    let mut bulk = Bulk::new(small(), 1).unwrap();
    bulk.offer(RECEIVER, manifest(7, 2_000), now).unwrap();
    bulk.poll_transmit().unwrap();
    bulk.handle_message(RECEIVER, progress(1, 0, 0), now);
    assert_eq!(supply(&mut bulk), [0, 1, 2, 3, 4, 5, 6, 7]);
    assert_eq!(std::iter::from_fn(|| bulk.poll_transmit()).count(), 8);
    (bulk, now)
}

const fn progress(attempt: u64, received: u64, arrived: u64) -> BulkMessage {
    let id = TransferId(7);
    let window = 8;
    BulkMessage::Progress {
        id,
        attempt,
        received,
        arrived,
        window,
    }
}

/// Supplies all wanted bytes, and returns the numbers of their chunks.
fn supply(bulk: &mut Bulk) -> Vec<u64> {
    let mut chunks = Vec::new();
    while let Some(event) = bulk.poll_event() {
        let BulkEvent::Wanted {
            to,
            id,
            offset,
            length,
        } = event
        else {
            panic!("{event:?}");
        };
        let bytes = contents(id, offset, length.into());
        bulk.supply(to, id, offset, bytes).unwrap();
        chunks.push(offset / 100);
    }
    chunks
}

/// Lets the timer repeat the offer, and returns its attempt.
fn ask(bulk: &mut Bulk, now: &mut Instant) -> u64 {
    *now = bulk.poll_timeout().unwrap();
    bulk.handle_timeout(*now);
    match bulk.poll_transmit().map(|transmit| transmit.message) {
        Some(BulkMessage::Offer { attempt, .. }) => attempt,
        other => panic!("{other:?} is no question"),
    }
}

#[test]
fn only_an_answer_to_a_later_question_says_that_a_chunk_was_lost() {
    let (mut bulk, mut now) = full_window();
    // The first chunk has arrived. The others may still be on their way.
    bulk.handle_message(RECEIVER, progress(1, 100, 0), now);
    assert_eq!(supply(&mut bulk), [8]);
    assert!(bulk.poll_transmit().is_some());
    // This answers an offer that was sent after all chunks. Only chunks 3 and 4 have arrived since.
    assert_eq!(ask(&mut bulk, &mut now), 2);
    bulk.handle_message(RECEIVER, progress(2, 100, 0b1100), now);
    assert_eq!(supply(&mut bulk), [1, 2, 5, 6, 7, 8]);
    assert_eq!(bulk.counts().chunks_lost, 6);
}

#[test]
fn a_chunk_that_three_have_overtaken_is_asked_about_at_once() {
    let (mut bulk, now) = full_window();
    bulk.handle_message(RECEIVER, progress(1, 0, 0b110), now);
    assert_eq!(bulk.poll_transmit(), None, "two may be chance");
    bulk.handle_message(RECEIVER, progress(1, 0, 0b1110), now);
    let question = bulk.poll_transmit().unwrap().message;
    assert!(matches!(question, BulkMessage::Offer { attempt: 2, .. }));
    // Only one offer is in flight.
    bulk.handle_message(RECEIVER, progress(1, 0, 0b1_1110), now);
    assert_eq!((supply(&mut bulk).len(), bulk.poll_transmit()), (0, None));
}

/// The receiver restarts and loses the chunks that were not durable.
#[test]
fn chunks_that_a_restart_lost_are_sent_again() {
    let (mut bulk, mut now) = full_window();
    bulk.handle_message(RECEIVER, progress(1, 0, 0b1111_1111), now);
    assert_eq!(supply(&mut bulk).len(), 0);
    assert_eq!(ask(&mut bulk, &mut now), 2);
    bulk.handle_message(RECEIVER, progress(2, 0, 0b1), now);
    assert_eq!(supply(&mut bulk), [1, 2, 3, 4, 5, 6, 7]);
}

#[test]
fn transfers_that_are_ready_leave_in_turn() {
    let now = Instant::from_millis(1_000);
    let mut bulk = Bulk::new(small(), 1).unwrap();
    for peer in [2, 3, 4] {
        bulk.offer(NodeId(peer), manifest(7, 2_000), now).unwrap();
        bulk.poll_transmit().unwrap();
        bulk.handle_message(NodeId(peer), progress(1, 0, 0), now);
    }
    supply(&mut bulk);
    let sent = std::iter::from_fn(|| bulk.poll_transmit());
    let to: Vec<_> = sent.map(|transmit| transmit.to.0).collect();
    // The third transfer sent last, so the first is next.
    assert_eq!(to, [2, 3, 4].repeat(8));
}

/// A transfer is abandoned while its writes are pending, then starts again.
#[test]
fn a_late_write_of_an_abandoned_transfer_is_ignored() {
    let mut pair = Pair::new(small(), Faults::NONE, 1);
    pair.disk_speed = 0;
    pair.offer(manifest(7, 10_000));
    for _ in 0..20 {
        pair.turn();
    }
    let old = last_receipt(&pair.disk).unwrap();
    pair.receiver.refuse(SENDER, TransferId(7));
    pair.restart_sender();
    while pair.receiver.poll_transmit().is_some() {}
    for _ in 0..20 {
        pair.turn();
    }
    let received = |pair: &Pair| pair.receiver.received(SENDER, TransferId(7));
    let new = last_receipt(&pair.disk).unwrap();
    assert!(new > old);
    pair.receiver.handle_written(old, pair.now);
    assert_eq!(received(&pair), Some(0));
    pair.receiver.handle_written(new, pair.now);
    assert_eq!(received(&pair), Some(800));
}
