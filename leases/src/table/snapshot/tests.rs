//! Snapshots: pinned bytes, and bytes that are none.

use core::time::Duration;

use proptest::prelude::*;
use quorate_clocks::Instant;
use quorate_test_kit::scaled;

use super::*;
use crate::{Acquire, FencingToken, Limits, StealPolicy};

/// A table with a current, an expired and a released lease.
fn sample() -> LeaseTable {
    let mut table = LeaseTable::with_tokens_after(Limits::default(), FencingToken(32));
    let at = Instant::from_nanos;
    let ttl = Duration::from_secs(1);
    table.acquire_once(at(0), "b", "ann", ttl, 7).unwrap();
    table.acquire_once(at(1), "a", "bob", ttl, 1 << 64).unwrap();
    table.acquire_once(at(2), "c", "c", ttl, 0).unwrap();
    table.release(at(3), "b", FencingToken(33)).unwrap();
    table
        .renew(at(500_000_000), "c", FencingToken(35), ttl)
        .unwrap();
    assert_eq!(table.expire(at(1_000_000_001)).len(), 1);
    table
}

/// A table with sessions, shared leases, a queue, delays, watches, and a holder that was asked to
/// yield.
fn crowded() -> LeaseTable {
    let mut table = LeaseTable::new(Limits::default());
    let at = Instant::from_millis;
    let ttl = Duration::from_secs(10);
    let closed = table.open_session(at(0), ttl).unwrap().session;
    let session = table.open_session(at(0), ttl * 2).unwrap().session;
    table.watch(at(0), "d", session).unwrap();
    table.watch(at(0), "e", session).unwrap();
    let mut acquire = |millis, request: Acquire<'_>| {
        let _ = table.acquire_with(at(millis), &request).unwrap();
    };
    acquire(1, Acquire::in_session("a", "ann", session).request(1));
    acquire(1, Acquire::new("b", "ann", ttl).request(2).shared());
    acquire(
        2,
        Acquire::in_session("b", "bob", session).request(3).shared(),
    );
    acquire(
        3,
        Acquire::in_session("b", "cid", closed).request(4).shared(),
    );
    acquire(4, Acquire::new("b", "ann", ttl).request(5).wait(ttl));
    acquire(
        5,
        Acquire::in_session("b", "cid", session)
            .request(6)
            .shared()
            .wait(ttl),
    );
    acquire(6, Acquire::new("c", "ann", ttl).request(7).lock_delay(ttl));
    acquire(7, Acquire::new("d", "bob", ttl).request(8).lock_delay(ttl));
    acquire(8, Acquire::in_session("e", "ann", closed).request(1));
    acquire(8, Acquire::in_session("f", "ann", closed).request(1));
    table.request_yield(at(9), "b").unwrap();
    table.revoke(at(10), "d", FencingToken(6)).unwrap();
    table.close_session(at(11), closed).unwrap();
    assert_eq!(table.expire_some(at(11), 2), []);
    table
}

#[test]
fn golden_bytes() {
    let mut expected = Vec::new();
    let number = |number: u64| number.to_le_bytes();
    expected.push(3); // version
    expected.extend(number(1_000_000_001)); // now
    expected.extend([35, 0, 0, 0, 0, 0, 0, 0]); // last token
    expected.extend([number(0), number(0)].concat()); // last session, last number drawn
    expected.extend([0, 0, 0, 0]); // sessions
    expected.extend([3, 0, 0, 0]); // names

    let alone = [number(0), number(0), number(0)].concat(); // asked, delay, its number
    expected.extend([1, 0, b'a']);
    expected.extend(&alone);
    expected.extend([1, 0, 0, 0]); // grants
    expected.extend([3, 0, b'b', b'o', b'b']);
    expected.extend([0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0]); // request
    expected.extend([34, 0, 0, 0, 0, 0, 0, 0]); // token
    expected.push(2); // expired
    expected.extend(number(61_000_000_001)); // forget at
    expected.extend(number(0)); // lock-delay
    expected.extend([0, 0, 0, 0]); // waiting

    expected.extend([1, 0, b'b']);
    expected.extend(&alone);
    expected.extend([1, 0, 0, 0]);
    expected.extend([3, 0, b'a', b'n', b'n']);
    expected.extend([7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    expected.extend([33, 0, 0, 0, 0, 0, 0, 0]);
    expected.push(3); // released
    expected.extend(number(60_000_000_003));
    expected.extend(number(0));
    expected.extend([0, 0, 0, 0]);

    expected.extend([1, 0, b'c']);
    expected.extend(&alone);
    expected.extend([1, 0, 0, 0]);
    expected.extend([1, 0, b'c']);
    expected.extend([0; 16]);
    expected.extend([35, 0, 0, 0, 0, 0, 0, 0]);
    expected.push(0); // held
    expected.extend([0x00, 0x2F, 0x68, 0x59, 0, 0, 0, 0]); // 1.5 s: ends at
    expected.extend(number(0));
    expected.extend([0, 0, 0, 0]);

    // In the order in which they ended.
    expected.extend([33, 0, 0, 0, 0, 0, 0, 0]);
    expected.extend([34, 0, 0, 0, 0, 0, 0, 0]);

    assert_eq!(sample().snapshot_without_limits(), expected);
    assert_eq!(
        LeaseTable::restore_assuming(&expected, Limits::default()),
        Ok(sample())
    );
}

#[test]
fn golden_bytes_of_the_limits() {
    let mut table = sample();
    table.set_limits(Limits {
        max_leases: 1,
        max_name_bytes: 2,
        max_owner_bytes: 3,
        min_ttl: Duration::new(4, 5),
        max_ttl: Duration::MAX,
        remember_for: Duration::from_secs(6),
        max_waiting_per_name: 7,
        max_waiting: 8,
        max_wait: Duration::from_secs(9),
        max_lock_delay: Duration::from_secs(10),
        steal: StealPolicy::SameOwner,
        max_sessions: 11,
        max_watches: 12,
        max_events: 13,
    });
    let head = b"\x04\x01\0\0\0\x02\0\x03\0\
        \x04\0\0\0\0\0\0\0\x05\0\0\0\
        \xff\xff\xff\xff\xff\xff\xff\xff\xff\xc9\x9a\x3b\
        \x06\0\0\0\0\0\0\0\0\0\0\0\
        \x07\0\0\0\x08\0\0\0\
        \x09\0\0\0\0\0\0\0\0\0\0\0\
        \x0a\0\0\0\0\0\0\0\0\0\0\0\
        \x01\x0b\0\0\0\x0c\0\0\0\x0d\0\0\0";
    assert_eq!(head.len(), 1 + limits::BYTES);
    let expected = [head, &sample().snapshot_without_limits()[1..]].concat();
    assert_eq!(table.snapshot(), expected);
    let restored = LeaseTable::restore(&expected).unwrap();
    assert_eq!(restored.limits(), table.limits());
    assert_eq!(restored, table);
}

/// For all other parts, the length and a checksum are enough to notice a change of the layout.
#[test]
fn golden_sum_of_a_crowded_table() {
    let bytes = crowded().snapshot_without_limits();
    let sum = bytes.iter().fold(0_u64, |sum, byte| {
        sum.wrapping_mul(0x0100_0000_01b3) ^ u64::from(*byte)
    });
    assert_eq!((bytes.len(), sum), (815, 2_881_856_943_224_178_106));
    let restored = LeaseTable::restore_assuming(&bytes, Limits::default());
    assert_eq!(restored.unwrap().snapshot_without_limits(), bytes);
}

#[test]
fn every_cut_and_every_extra_byte_is_refused() {
    for table in [sample(), crowded()] {
        let bytes = table.snapshot();
        for length in 0..bytes.len() {
            let cut = LeaseTable::restore(&bytes[..length]);
            assert!(
                matches!(cut, Err(RestoreError::Truncated { .. })),
                "{length}"
            );
        }
        let mut longer = bytes;
        longer.push(0);
        let refused = LeaseTable::restore(&longer);
        assert_eq!(refused, Err(RestoreError::Trailing { left: 1 }));
    }
}

#[test]
fn a_count_of_four_billion_is_refused_at_the_first_missing_record() {
    let bytes = LeaseTable::new(Limits::default()).snapshot();
    for (at, needed) in [(limits::BYTES + 33, 4), (limits::BYTES + 37, 2)] {
        let mut bytes = bytes.clone();
        bytes[at..at + 4].copy_from_slice(&u32::MAX.to_le_bytes());
        let refused = LeaseTable::restore(&bytes);
        assert!(
            matches!(refused, Err(RestoreError::Truncated { needed: found, .. }) if found >= needed),
            "{refused:?}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(2_000)))]

    /// Damaged bytes are refused, or are the snapshot of another table that works.
    #[test]
    fn damaged_snapshots_are_refused_or_canonical(
        flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
        is_crowded in any::<bool>(),
    ) {
        let mut bytes = if is_crowded { crowded() } else { sample() }.snapshot();
        for (at, value) in flips {
            let at = at.index(bytes.len());
            bytes[at] = value;
        }
        if let Ok(mut table) = LeaseTable::restore(&bytes) {
            prop_assert_eq!(table.snapshot(), bytes);
            let now = Instant::MAX;
            table.acquire_with(now, &Acquire::new("b", "z", Duration::from_secs(1)).request(9)).ok();
            table.expire_some(now, 100);
            prop_assert_eq!(table.leases(now).count(), 0);
            let bytes = table.snapshot();
            let again = LeaseTable::restore(&bytes);
            prop_assert_eq!(again.map(|table| table.snapshot()), Ok(bytes));
        }
    }

    #[test]
    fn noise_is_refused(noise in prop::collection::vec(any::<u8>(), 0..200)) {
        let bytes = [&sample().snapshot()[..=limits::BYTES], &noise].concat();
        if let Ok(table) = LeaseTable::restore(&bytes) {
            prop_assert_eq!(table.snapshot(), bytes);
        }
    }
}

/// A waiting request with a time to live of zero is granted the lease, and loses it immediately.
#[test]
fn a_grant_that_lasts_no_time_at_all_is_not_held_beside_the_next() {
    let limits = Limits {
        min_ttl: Duration::ZERO,
        ..Limits::default()
    };
    let mut table = LeaseTable::new(limits);
    let at = Instant::from_millis;
    let ttl = Duration::from_secs(10);
    table.acquire(at(0), "a", "ann", ttl).unwrap();
    let bob = Acquire::new("a", "bob", Duration::ZERO).wait(ttl * 2);
    assert_eq!(table.acquire_with(at(1), &bob).unwrap().grant(), None);

    let cid = Acquire::new("a", "cid", ttl).shared();
    let _ = table.acquire_with(at(10_000), &cid).unwrap();
    assert_eq!(LeaseTable::restore(&table.snapshot()), Ok(table));
}
