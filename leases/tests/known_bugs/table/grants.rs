//! Bugs of grants: their identity, their tokens and their time.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_leases::{
    Acquire, AcquireError, Acquired, Drift, Expired, Fence, FencingToken, Grant, LeaseClock,
    LeaseTable, Limits, ReleaseError, RenewError, SafeUntil,
};

const TTL: Duration = Duration::from_secs(10);
const NAME: &str = "accounts";

fn at(seconds: u64) -> Instant {
    Instant::from_millis(seconds * 1_000)
}

fn table() -> LeaseTable {
    LeaseTable::new(Limits::default())
}

fn acquire(table: &mut LeaseTable, seconds: u64, owner: &str, request: u128) -> Grant {
    table
        .acquire_once(at(seconds), NAME, owner, TTL, request)
        .unwrap()
}

/// A lease that one owner has lost to another: the table, the old grant and the new one.
fn taken_over() -> (LeaseTable, Grant, Grant) {
    let mut table = table();
    let old = acquire(&mut table, 0, "ann", 1);
    let new = acquire(&mut table, 10, "bob", 1);
    (table, old, new)
}

/// M. Kleppmann, "How to do distributed locking", 2016: a garbage collection takes longer than the
/// lease.
#[test]
fn a_pause_past_expiry_then_a_write_with_the_old_token() {
    let (_, old, new) = taken_over();
    let mut fence = Fence::new();
    fence.check_and_raise(old.token).unwrap();
    fence.check_and_raise(new.token).unwrap();
    let stale = fence.check_and_raise(old.token).unwrap_err();
    assert_eq!((stale.presented, stale.newest), (old.token, new.token));
}

/// Without a raise, a late write can land between the grant and the first write of the new holder.
#[test]
fn an_old_write_before_the_first_new_one_lands_unless_the_fence_was_raised() {
    let (_, old, new) = taken_over();
    let mut hole = Fence::restore(old.token);
    assert!(hole.check_and_raise(old.token).is_ok());
    let mut raised = Fence::restore(old.token);
    assert_eq!(raised.raise(new.token), Ok(old.token));
    assert!(raised.check_and_raise(old.token).is_err());
    assert!(raised.check_and_raise(new.token).is_ok());
}

/// PaxosLease revisited, "stale owner open": the owner of the last lease does not hold the current
/// one.
#[test]
fn expired_then_acquired_again_by_the_same_owner_is_a_new_grant() {
    let mut table = table();
    let old = acquire(&mut table, 0, "ann", 1);
    let new = acquire(&mut table, 10, "ann", 2);
    assert!(new.token > old.token);
    let renewed = table.renew(at(11), NAME, old.token, TTL);
    assert!(
        matches!(renewed, Err(RenewError::Superseded { holder, .. }) if holder.token == new.token)
    );
    assert!(table.release(at(11), NAME, old.token).is_err());
    assert_eq!(table.get(at(11), NAME).unwrap().token, new.token);
}

/// redlock-rb #36: an extension revived an expired lock.
#[test]
fn an_expired_lease_cannot_be_renewed_even_if_it_is_free() {
    let mut table = table();
    let grant = acquire(&mut table, 0, "ann", 1);
    let last_moment = Instant::from_nanos(at(10).as_nanos() - 1);
    let mut in_time = table.clone();
    assert!(in_time.renew(last_moment, NAME, grant.token, TTL).is_ok());
    assert_eq!(
        table.renew(at(10), NAME, grant.token, TTL),
        Err(RenewError::Ended {
            name: NAME.into(),
            token: grant.token
        })
    );
    assert!(table.get(at(10), NAME).is_none());
}

/// Oban #1488, River #197: renewals by name kept two leaders for days.
#[test]
fn a_renewal_after_a_takeover_names_the_holder_and_changes_nothing() {
    let (mut table, old, new) = taken_over();
    let before = table.get(at(12), NAME).unwrap().expires_at;
    let lost = table.renew(at(12), NAME, old.token, TTL).unwrap_err();
    assert_eq!(
        lost.to_string(),
        "lease \"accounts\" with #1 is lost: it is held by \"bob\" with #2 for another 8s, until \
         20.000000s. Stop"
    );
    let held = table.get(at(12), NAME).unwrap();
    assert_eq!((held.token, held.expires_at), (new.token, before));
}

/// PaxosLease revisited, "owner only release".
#[test]
fn a_release_delayed_past_reacquisition_by_the_same_owner_has_no_effect() {
    let mut table = table();
    let old = acquire(&mut table, 0, "ann", 1);
    let new = acquire(&mut table, 10, "ann", 2);
    let refused = table.release(at(11), NAME, old.token);
    assert!(matches!(refused, Err(ReleaseError::Superseded { .. })));
    assert_eq!(table.get(at(11), NAME).unwrap().token, new.token);
}

#[test]
fn a_clock_that_jumps_forward_ends_all_leases_in_one_order_and_tokens_keep_growing() {
    let mut table = table();
    for (second, name) in [(3, "c"), (1, "a"), (1, "b")] {
        // The instants go back, and count as the latest one.
        table.acquire_once(at(second), name, "ann", TTL, 1).unwrap();
    }
    let ended: Vec<_> = table
        .expire(at(3_600))
        .into_iter()
        .map(|lease| lease.name)
        .collect();
    assert_eq!(ended, ["c", "a", "b"]);
    assert_eq!(table.expire(at(3_600)), []);
    assert_eq!(table.next_expiry(), None);
    assert_eq!(acquire(&mut table, 3_600, "bob", 1).token, FencingToken(4));
}

#[test]
fn a_clock_that_jumps_back_neither_revives_nor_extends_a_lease() {
    let mut table = table();
    let grant = acquire(&mut table, 100, "ann", 1);
    assert!(table.get(at(50), NAME).is_some());
    let renewed = table.renew(at(1), NAME, grant.token, TTL).unwrap();
    assert_eq!(renewed.expires_at, grant.expires_at);
    assert_eq!(table.expire(at(110)).len(), 1);
    assert!(table.get(at(101), NAME).is_none());
    assert!(table.renew(at(101), NAME, grant.token, TTL).is_err());
    assert_eq!(acquire(&mut table, 105, "bob", 1).expires_at, at(120));
}

/// The etcd client, Curator's LOST timer and the PaxosLease of 2012 count from the answer. See also
/// node-redlock #166.
#[test]
fn a_grant_that_arrives_after_its_safe_time_is_never_valid() {
    let mut table = table();
    let grant = acquire(&mut table, 0, "ann", 1);
    let sent_at = at(1_000);
    let arrived_at = sent_at + TTL;
    let safe = SafeUntil::new(sent_at, grant.remaining, Drift::NONE, Duration::ZERO);
    assert!(!safe.is_safe(arrived_at));
}

/// A retry gets the grant of the first attempt, which has been running since. If the holder counted
/// the full time to live from the retry, it would outlast its lease.
#[test]
fn the_answer_to_a_retry_has_the_remaining_time() {
    let mut table = table();
    let first = acquire(&mut table, 0, "ann", 1);
    let retried = acquire(&mut table, 6, "ann", 1);
    assert_eq!((retried.token, retried.expires_at), (first.token, at(10)));
    let safe = SafeUntil::new(at(6), retried.remaining, Drift::NONE, Duration::ZERO);
    assert_eq!(safe.deadline(), at(10));
}

/// The answer took longer than the old deadline. The holder held nothing in between, and the
/// renewal has a new deadline.
#[test]
fn a_slow_renewal_leaves_a_gap_in_which_the_holder_is_not_valid() {
    let mut table = table();
    let grant = acquire(&mut table, 0, "ann", 1);
    let first = SafeUntil::new(at(0), grant.remaining, Drift::NONE, Duration::ZERO);
    let renewed = table.renew(at(9), NAME, grant.token, TTL).unwrap();
    let second = SafeUntil::new(at(9), renewed.remaining, Drift::NONE, Duration::ZERO);
    assert!(!first.is_safe(at(11)));
    assert!(second.is_safe(at(11)));
}

/// Cockroach PR #23122: a promised end must not move back.
#[test]
fn a_renewal_with_a_shorter_time_to_live_keeps_the_promised_end() {
    let mut table = table();
    let grant = acquire(&mut table, 0, "ann", 1);
    let renewed = table
        .renew(at(1), NAME, grant.token, Duration::from_secs(1))
        .unwrap();
    assert_eq!(renewed.expires_at, grant.expires_at);
    assert_eq!(renewed.remaining, Duration::from_secs(9));
}

/// etcd #9888 and #9526, and a monotonic clock that starts at zero on every machine.
#[test]
fn a_change_of_leader_ends_no_lease_early() {
    for new_leaders_own_clock in [at(0), at(86_400)] {
        let mut table = table();
        acquire(&mut table, 3_600, "ann", 1);
        let clock = LeaseClock::resume(table.now(), new_leaders_own_clock);
        let after = |seconds| clock.at(new_leaders_own_clock + Duration::from_secs(seconds));
        assert!(table.get(after(9), NAME).is_some());
        assert_eq!(table.expire(after(9)), []);
        assert_eq!(table.expire(after(10)).len(), 1);
    }
}

/// etcd #9496, #9699: a change of leader does no work for any lease, and extends each by at most
/// the outage.
#[test]
fn a_change_of_leader_touches_no_lease_and_adds_no_more_than_the_outage() {
    let mut table = many(200, |number| Duration::from_secs(10 + number));
    // The last command of the old leader was at 4 s. The outage is not counted.
    let old = LeaseClock::resume(table.now(), at(0));
    let new_own = at(77_000);
    let died_at = old.at(at(4));
    assert_eq!(table.expire(died_at), []);
    let new = LeaseClock::resume(table.now(), new_own);
    assert_eq!(new.at(new_own), died_at);
    let after = LeaseTable::restore(&table.snapshot()).unwrap();
    assert_eq!(table, after);
    for lease in table.leases(died_at) {
        let promised = lease.expires_at.since(died_at);
        let ends = new_own + promised;
        let just_before = ends.saturating_sub(Duration::from_nanos(1));
        assert!(table.get(new.at(just_before), lease.name).is_some());
        assert!(table.get(new.at(ends), lease.name).is_none());
    }
}

/// Leaders change more often than a lease expires, and there are no commands but those for the name
/// of a dead holder.
#[test]
fn the_lease_of_the_dead_ends_however_often_leaders_change() {
    const EVERY: Duration = Duration::from_secs(60);
    const OUTAGE: u64 = 30;
    let mut table = table();
    let ttl = Duration::from_secs(3_600);
    table.acquire_once(at(0), NAME, "ann", ttl, 1).unwrap();
    // The true time at which a leader begins.
    let mut begins = 0;
    let mut leaders = 0;
    let ended = 'ended: loop {
        // A clock that is unrelated to the others.
        let own = at(7_777 * leaders);
        let clock = LeaseClock::resume(table.now(), own);
        while let Some(next) = clock.next_tick(&table, EVERY) {
            let passed = next.since(own).as_secs();
            if passed > 3_000 {
                break;
            }
            table.tick(clock.at(next));
            if table.get(table.now(), NAME).is_none() {
                break 'ended begins + passed;
            }
        }
        begins += 3_000 + OUTAGE;
        leaders += 1;
        assert!(leaders < 10, "it never ends");
    };
    assert!(ended >= 3_600, "cut short");
    assert!(ended <= 3_600 + leaders * (OUTAGE + EVERY.as_secs()) + EVERY.as_secs());
}

/// Commands of an old leader arrive late, with instants of the past. They end nothing, not even a
/// lease that was renewed meanwhile.
#[test]
fn late_commands_of_an_old_leader_end_no_lease() {
    let mut table = table();
    let grant = acquire(&mut table, 0, "ann", 1);
    let old = LeaseClock::resume(table.now(), at(500));
    // The old leader is paused. Another one leads, and renews by its own clock.
    let new = LeaseClock::resume(table.now(), at(9_000));
    let renewed = table
        .renew(new.at(at(9_009)), NAME, grant.token, TTL)
        .unwrap();
    assert_eq!(renewed.expires_at, at(19));
    // The old leader wakes up, and stamps its command with what it takes for 12 s.
    assert_eq!(table.expire(old.at(at(512))), []);
    assert!(table.get(at(12), NAME).is_some());
    assert_eq!(table.get(at(18), NAME).unwrap().token, grant.token);
}

/// etcd #15247: a paused former leader ends a lease that was renewed since.
#[test]
fn an_expiry_decided_before_a_renewal_has_no_effect() {
    let mut table = table();
    let grant = acquire(&mut table, 0, "ann", 1);
    table.renew(at(9), NAME, grant.token, TTL).unwrap();
    assert_eq!(table.expire(at(10)), []);
    assert!(table.get(at(10), NAME).is_some());
}

#[test]
fn an_expiry_and_a_renewal_in_either_order_have_one_winner_on_all_replicas() {
    for renew_first in [true, false] {
        let mut replicas = [table(), table()];
        for table in &mut replicas {
            let token = acquire(table, 0, "ann", 1).token;
            if renew_first {
                assert!(table.renew(at(10), NAME, token, TTL).is_err());
                assert_eq!(table.expire(at(10)).len(), 1);
            } else {
                assert_eq!(table.expire(at(10)).len(), 1);
                assert!(table.renew(at(10), NAME, token, TTL).is_err());
            }
        }
        assert_eq!(replicas[0].snapshot(), replicas[1].snapshot());
    }
}

/// Ongaro's dissertation, figure 6.2, and Hazelcast's invocation ids: a lost answer must not lock
/// the client out of its own lease.
#[test]
fn a_retry_of_acquire_gets_the_same_grant() {
    let mut table = table();
    let first = acquire(&mut table, 0, "ann", 7);
    let retried = acquire(&mut table, 0, "ann", 7);
    assert_eq!(retried, first);
    // Another request of the same owner competes with the first: a lease is not re-entrant.
    let other = table.acquire_once(at(0), NAME, "ann", TTL, 8);
    assert!(matches!(other, Err(AcquireError::Held { .. })));
    // Another owner may use the same request number.
    assert!(table.acquire_once(at(0), NAME, "bob", TTL, 7).is_err());
}

/// A late duplicate must not acquire a lease that nobody knows of.
#[test]
fn a_retry_after_its_grant_has_ended_is_not_a_new_grant() {
    for released in [true, false] {
        let mut table = table();
        let grant = acquire(&mut table, 0, "ann", 1);
        if released {
            table.release(at(2), NAME, grant.token).unwrap();
        }
        for noticed in [false, true] {
            if noticed {
                table.expire(at(10));
            }
            assert_eq!(
                table.acquire_once(at(10), NAME, "ann", TTL, 1),
                Err(AcquireError::Ended {
                    name: NAME.into(),
                    token: grant.token
                })
            );
        }
        assert!(acquire(&mut table, 10, "ann", 2).token > grant.token);
    }
}

/// CURATOR-62: a lease that was granted to a client that has gone expires.
#[test]
fn an_abandoned_grant_expires() {
    let mut table = table();
    acquire(&mut table, 0, "gone", 1);
    let refused = table.acquire_once(at(3), NAME, "bob", TTL, 1).unwrap_err();
    let AcquireError::Held { holder, .. } = refused else {
        panic!("{refused}")
    };
    assert_eq!(holder.expires_at, at(3) + holder.remaining);
    let retry_at = at(3) + holder.remaining;
    assert!(table.acquire_once(retry_at, NAME, "bob", TTL, 1).is_ok());
}

/// An owner that adds its incarnation to its name is not its former self after a restart.
#[test]
fn a_restarted_owner_has_no_leases_of_its_old_incarnation() {
    let mut table = table();
    let former = acquire(&mut table, 0, "ann/incarnation 1", 1);
    assert!(
        table
            .acquire_once(at(1), NAME, "ann/incarnation 2", TTL, 1)
            .is_err()
    );
    let new = acquire(&mut table, 10, "ann/incarnation 2", 1);
    assert!(table.renew(at(11), NAME, former.token, TTL).is_err());
    assert!(table.release(at(11), NAME, former.token).is_err());
    assert_eq!(table.get(at(11), NAME).unwrap().token, new.token);
}

/// The crate dlock starts again at token 0 when the row of a released lock is deleted.
#[test]
fn no_release_expiry_forgetting_or_restore_brings_a_token_back() {
    let limits = Limits {
        remember_for: Duration::ZERO,
        ..Limits::default()
    };
    let mut table = LeaseTable::new(limits);
    let released = acquire(&mut table, 0, "ann", 1).token;
    table.release(at(1), NAME, released).unwrap();
    assert_eq!(table.expire(at(1)), []);
    let expired = acquire(&mut table, 2, "ann", 1).token;
    table.expire(at(60));
    table.expire(at(60));
    assert_eq!(table.leases(at(60)).count(), 0);
    let mut restored = LeaseTable::restore(&table.snapshot()).unwrap();
    let newest = acquire(&mut restored, 60, "ann", 1).token;
    assert!(released < expired && expired < newest);

    // The table is lost. The fences know the newest token.
    let mut rebuilt = LeaseTable::with_tokens_after(limits, newest);
    assert!(acquire(&mut rebuilt, 0, "ann", 1).token > newest);
}

/// CURATOR-653: a counter wrapped around, and there were two leaders.
#[test]
fn no_lease_is_granted_after_the_last_token() {
    let mut table = LeaseTable::with_tokens_after(Limits::default(), FencingToken(u64::MAX - 1));
    let last = acquire(&mut table, 0, "ann", 1);
    assert_eq!(last.token, FencingToken(u64::MAX));
    assert!(table.renew(at(1), NAME, last.token, TTL).is_ok());
    table.release(at(2), NAME, last.token).unwrap();
    let before = table.clone();
    let refused = table.acquire_once(at(2), NAME, "bob", TTL, 1);
    assert!(matches!(refused, Err(AcquireError::TokensExhausted { .. })));
    assert_eq!(table, before);
}

#[test]
fn a_restarted_resource_refuses_the_same_tokens() {
    let (_, old, new) = taken_over();
    let mut fence = Fence::new();
    fence.raise(new.token).unwrap();
    let saved_with_the_data = fence.newest();
    let mut restarted = Fence::restore(saved_with_the_data);
    assert!(restarted.check_and_raise(old.token).is_err());
    assert!(restarted.check_and_raise(new.token).is_ok());
}

#[test]
fn fenced_writes_that_arrive_out_of_order_and_twice() {
    let mut fence = Fence::new();
    let passes =
        [34, 33, 34, 33, 35, 34].map(|token| fence.check_and_raise(FencingToken(token)).is_ok());
    assert_eq!(passes, [true, false, true, false, true, false]);
}

/// The answer to a release is lost. The retry gets the same answer.
#[test]
fn a_repeated_release_gets_the_same_answer_and_ends_no_other_grant() {
    let mut table = table();
    let ann = acquire(&mut table, 0, "ann", 1);
    assert_eq!(table.release(at(1), NAME, ann.token), Ok(()));
    assert_eq!(table.release(at(1), NAME, ann.token), Ok(()));
    let bob = acquire(&mut table, 1, "bob", 1);
    assert!(table.release(at(2), NAME, ann.token).is_err());
    assert_eq!(table.get(at(2), NAME).unwrap().token, bob.token);
    // An expired lease was not released.
    assert!(matches!(
        table.release(at(11), NAME, bob.token),
        Err(ReleaseError::Ended { .. })
    ));
}

fn many(count: u64, ttl: impl Fn(u64) -> Duration) -> LeaseTable {
    let limits = Limits {
        max_leases: 1_000_000,
        max_ttl: Duration::MAX,
        ..Limits::default()
    };
    let mut table = LeaseTable::new(limits);
    for number in 0..count {
        let name = format!("lease {number}");
        let granted = table.acquire_once(at(0), &name, "ann", ttl(number), 1);
        assert_eq!(granted.unwrap().token.0, number + 1);
    }
    table
}

/// etcd ends at most 500 leases per tick. Here the caller chooses how many to end. The others have
/// expired all the same, and renewals continue in between.
#[test]
fn a_million_leases_that_expire_together_end_in_slices() {
    const COUNT: u64 = 4_000;
    let mut table = many(COUNT, |_| TTL);
    let other = table
        .acquire_once(at(0), "other", "bob", TTL * 2, 1)
        .unwrap();
    // A renewal arrives when all other leases have expired, but were not ended yet.
    let renewed = table.renew(at(10), "other", other.token, TTL).unwrap();
    assert_eq!(table.leases(at(10)).count(), 1);
    let mut slices = 0;
    while table.sort_ended(1_000) {
        slices += 1;
    }
    // At most one step for each lease on each level of the wheel.
    assert!(
        (COUNT / 1_000..=11 * COUNT / 1_000).contains(&slices),
        "{slices}"
    );
    let mut last = 0;
    for _ in 0..COUNT / 1_000 {
        let slice = table.expire_some(at(10), 1_000);
        assert_eq!(slice.len(), 1_000);
        for ended in slice {
            assert_eq!((ended.token.0, ended.expired_at), (last + 1, at(10)));
            last = ended.token.0;
        }
        assert!(table.renew(at(10), "other", other.token, TTL).is_ok());
    }
    assert_eq!(table.expire_some(at(10), 1_000), []);
    assert_eq!(last, COUNT);
    assert_eq!(
        table.get(at(10), "other").unwrap().expires_at,
        renewed.expires_at
    );
}

/// tokio #5536 and restate #5017: a timer more than two years away panicked.
#[test]
fn a_lease_can_last_until_the_last_instant() {
    let table = &mut many(64, |number| {
        Duration::from_nanos(u64::MAX >> number).max(Duration::from_secs(1))
    });
    let ended = table.expire(Instant::MAX);
    assert_eq!(ended.len(), 64);
    assert!(ended.is_sorted_by_key(|lease| (lease.expired_at, lease.token)));
    assert_eq!(ended[63].expired_at, Instant::MAX);
}

/// tokio #3270, #849, #868 and #2473: moving and removing a timer that is just firing.
#[test]
fn leases_that_are_renewed_released_and_acquired_while_they_expire() {
    let mut table = many(4, |_| TTL);
    let just_before = Instant::from_nanos(at(10).as_nanos() - 1);
    assert!(
        table
            .renew(just_before, "lease 0", FencingToken(1), TTL)
            .is_ok()
    );
    assert!(
        table
            .renew(at(10), "lease 1", FencingToken(2), TTL)
            .is_err()
    );
    while table.sort_ended(1) {}
    // The lease is among the expired ones. It cannot be renewed or released, and does not block its
    // name.
    assert!(
        table
            .renew(at(10), "lease 1", FencingToken(2), TTL)
            .is_err()
    );
    assert!(table.release(at(10), "lease 1", FencingToken(2)).is_err());
    let taken = table
        .acquire_once(at(10), "lease 1", "bob", TTL, 1)
        .unwrap();
    // A lease that is released and acquired again ends with the new grant.
    table.release(at(11), "lease 0", FencingToken(1)).unwrap();
    let again = table
        .acquire_once(at(11), "lease 0", "bob", TTL, 1)
        .unwrap();
    let tokens = |ended: Vec<Expired>| ended.iter().map(|lease| lease.token.0).collect::<Vec<_>>();
    assert_eq!(tokens(table.expire(at(11))), [3, 4]);
    assert_eq!(tokens(table.expire(at(20))), [taken.token.0]);
    assert_eq!(tokens(table.expire(at(21))), [again.token.0]);
    assert_eq!(table.next_expiry(), None);
}

#[test]
fn a_full_table_refuses_new_names_until_one_has_ended() {
    let limits = Limits {
        max_leases: 2,
        ..Limits::default()
    };
    let mut table = LeaseTable::new(limits);
    let a = table.acquire_once(at(0), "a", "ann", TTL, 1).unwrap();
    table.acquire_once(at(5), "b", "ann", TTL, 1).unwrap();
    let refused = table.acquire_once(at(6), "c", "ann", TTL, 1);
    assert!(matches!(refused, Err(AcquireError::Full { max: 2, .. })));
    // A renewal needs no room.
    assert!(table.renew(at(6), "a", a.token, TTL).is_ok());
    // An expired lease makes room, even if it was not ended yet.
    assert!(table.acquire_once(at(15), "c", "ann", TTL, 1).is_ok());
    assert!(table.get(at(15), "a").is_some() && table.get(at(15), "c").is_some());
    table.release(at(15), "a", a.token).unwrap();
    assert!(table.acquire_once(at(15), "d", "ann", TTL, 1).is_ok());
}

#[test]
fn a_request_over_a_limit_is_refused_with_the_limit_and_changes_nothing() {
    let mut table = table();
    let long = "x".repeat(256);
    let short_ttl = Duration::from_millis(999);
    let long_ttl = Duration::from_secs(3_601);
    let before = table.clone();
    for (refused, says) in [
        (
            table.acquire_once(at(0), "", "ann", TTL, 1),
            "0 bytes: use 1 to 255",
        ),
        (
            table.acquire_once(at(0), &long, "ann", TTL, 1),
            "256 bytes: use 1 to 255",
        ),
        (
            table.acquire_once(at(0), NAME, "", TTL, 1),
            "owner of the lease has 0 bytes",
        ),
        (
            table.acquire_once(at(0), NAME, &long, TTL, 1),
            "owner of the lease has 256 bytes",
        ),
        (
            table.acquire_once(at(0), NAME, "ann", short_ttl, 1),
            "use 1s to 3600s",
        ),
        (
            table.acquire_once(at(0), NAME, "ann", long_ttl, 1),
            "use 1s to 3600s",
        ),
    ] {
        let message = refused.unwrap_err().to_string();
        assert!(message.contains(says), "{message}");
    }
    assert_eq!(table, before);
    let grant = acquire(&mut table, 0, "ann", 1);
    let refused = table.renew(at(1), NAME, grant.token, Duration::ZERO);
    assert!(matches!(refused, Err(RenewError::Ttl { .. })));
}

/// A request may use every limit in full, and nothing more.
#[test]
fn a_request_at_all_limits_is_granted() {
    let limits = Limits::default();
    let long = "x".repeat(usize::from(limits.max_name_bytes));
    let at_limits = |ttl| {
        Acquire::new(&long, &long, ttl)
            .wait(limits.max_wait)
            .lock_delay(limits.max_lock_delay)
    };
    for ttl in [limits.min_ttl, limits.max_ttl] {
        let mut table = LeaseTable::new(limits);
        let granted = table.acquire_with(at(0), &at_limits(ttl)).unwrap();
        assert_eq!(granted.grant().unwrap().remaining, ttl);
    }
    let step = Duration::from_nanos(1);
    let mut table = LeaseTable::new(limits);
    let request = at_limits(TTL);
    let refused = table.acquire_with(at(0), &request.wait(limits.max_wait + step));
    assert!(matches!(refused, Err(AcquireError::Wait { .. })));
    let refused = table.acquire_with(at(0), &request.lock_delay(limits.max_lock_delay + step));
    assert!(matches!(refused, Err(AcquireError::LockDelay { .. })));
}

/// Two workers with the same owner name.
#[test]
fn requests_without_a_number_are_never_taken_for_retries() {
    let mut table = LeaseTable::new(Limits::default());
    let first = table.acquire(at(0), NAME, "ann", TTL).unwrap();
    let second = table.acquire(at(1), NAME, "ann", TTL);
    assert!(
        matches!(second, Err(AcquireError::Held { holder, .. }) if holder.token == first.token)
    );

    table.release(at(2), NAME, first.token).unwrap();
    let after_release = table.acquire(at(2), NAME, "ann", TTL).unwrap();
    let after_expiry = table.acquire(at(12), NAME, "ann", TTL).unwrap();
    assert!(first.token < after_release.token && after_release.token < after_expiry.token);

    // This also holds after a restart of the table.
    let mut table = LeaseTable::restore(&table.snapshot()).unwrap();
    assert!(table.acquire(at(13), NAME, "ann", TTL).is_err());

    // Each has its own place in the queue, and can retry with its number.
    let waits = Acquire::new(NAME, "ann", TTL).wait(TTL);
    let [third, fourth] = [0, 1].map(|ahead| {
        let queued = table.acquire_with(at(14), &waits).unwrap();
        let Acquired::Queued(place) = queued else {
            panic!("{queued:?}")
        };
        assert_eq!(place.ahead, ahead);
        place.request
    });
    table.release(at(15), NAME, after_expiry.token).unwrap();
    let again = table.acquire_with(at(15), &waits.request(third)).unwrap();
    assert!(again.grant().is_some());
    let again = table.acquire_with(at(15), &waits.request(fourth)).unwrap();
    assert_eq!(again.grant(), None);
}
