//! Limits are replicated state: snapshots keep them, and commands change them.

use std::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_leases::{
    Acquire, FenceBytesError, FenceSet, FenceSetLimits, FencingToken, Instant, LeaseTable, Limits,
    RestoreError,
};

const TWO_HOURS: Duration = Duration::from_secs(7_200);

#[test]
fn a_replica_with_other_settings_keeps_the_limits_of_the_snapshot() {
    let saved = LeaseTable::new(Limits::default()).snapshot();
    let raised = Limits {
        max_ttl: TWO_HOURS,
        ..Limits::default()
    };
    let mut table = LeaseTable::restore_assuming(&saved, raised).unwrap();
    let now = Instant::ORIGIN;
    assert!(table.acquire(now, "seat", "ann", TWO_HOURS).is_err());
    table.set_limits(raised);
    let mut table = LeaseTable::restore(&table.snapshot()).unwrap();
    assert!(table.acquire(now, "seat", "ann", TWO_HOURS).is_ok());
}

#[test]
fn a_snapshot_without_limits_opens_only_if_they_are_named() {
    let table = LeaseTable::new(Limits::default()).snapshot_without_limits();
    assert_eq!(LeaseTable::restore(&table), Err(RestoreError::NoLimits));
    let set = FenceSet::new(FenceSetLimits::default()).snapshot_without_limits();
    assert_eq!(FenceSet::restore(&set), Err(FenceBytesError::NoLimits));
}

#[test]
fn a_set_of_fences_keeps_its_limits_until_a_command_changes_them() {
    let mut set = FenceSet::new(FenceSetLimits::default());
    set.check_and_raise("a", FencingToken(1)).unwrap();
    set.check_and_raise("b", FencingToken(2)).unwrap();
    let lowered = FenceSetLimits {
        max_fences: 1,
        ..set.limits()
    };
    let mut replica = FenceSet::restore_assuming(&set.snapshot(), lowered).unwrap();
    assert_eq!(replica, set);
    replica.set_limits(lowered);
    let replica = FenceSet::restore(&replica.snapshot()).unwrap();
    assert_eq!(replica.limits(), lowered);
    assert_eq!(replica.floor().newest(), FencingToken(1));
}

#[test]
fn a_restarting_replica_stays_equal_while_the_limits_rise_and_fall() {
    for seed in 0..quorate_test_kit::bound(40, 2_000) {
        let mut random = SplitMix64::new(seed);
        let mut table = LeaseTable::new(Limits::default());
        let mut replica = table.clone();
        for step in 0..100 {
            let now = Instant::from_millis(500 * step);
            let name = format!("lease {}", random.below(6));
            let ttl = Duration::from_secs(1 + random.below(5));
            let limits = Limits {
                max_leases: random.below(8) as u32,
                max_waiting: random.below(3) as u32,
                max_ttl: ttl,
                remember_for: Duration::from_secs(random.below(20)),
                ..Limits::default()
            };
            let command = random.below(6);
            let [answer, other] = [&mut table, &mut replica].map(|table| match command {
                0 => {
                    table.set_limits(limits);
                    String::new()
                }
                1 => format!("{:?}", table.expire(now)),
                2 => format!("{:?}", table.release(now, &name, table.last_token())),
                _ => {
                    let request = Acquire::new(&name, "ann", ttl).request(step.into());
                    format!("{:?}", table.acquire_with(now, &request.wait(ttl)))
                }
            });
            assert_eq!(answer, other, "seed {seed}");
            let restored = LeaseTable::restore(&replica.snapshot());
            assert_eq!(restored.as_ref(), Ok(&table), "seed {seed}");
            replica = restored.unwrap();
        }
    }
}
