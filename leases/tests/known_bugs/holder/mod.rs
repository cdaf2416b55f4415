//! Lease holders.

mod cases;
mod explore;
mod world;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cases::{at, config, new_holder};
use explore::{Bounds, explore};
use proptest::prelude::*;
use quorate_clocks::{Incarnation, Instant};
use quorate_leases::{FencingToken, LeaseFlag, LeaseHolder, Refusal};
use quorate_test_kit::{bound, is_thorough, scaled};

/// Everything that a holder, a rival, a lock service and a network can do within these limits.
#[test]
fn every_schedule_of_a_small_world() {
    let explore = |seconds, messages, doubled, changes| {
        let bounds = Bounds {
            seconds: bound(seconds / 2, seconds),
            messages,
            doubled,
            changes,
        };
        explore(bounds)
    };
    // A long run, one with many messages, one with repeated messages, and one with a holder that
    // gives up and starts again.
    let long = explore(6, 1, 0, 0);
    let all = [
        long,
        explore(4, 2, 0, 0),
        explore(4, 1, 1, 0),
        explore(3, 1, 0, 2),
    ];
    if is_thorough() {
        let states = all.iter().map(|it| it.states).sum::<usize>();
        assert!(states > 100_000, "{states} states");
        // Enough has happened.
        for explored in all {
            assert!(explored.held > 500 && explored.taken > 500, "{explored:?}");
        }
        assert!(long.resumed > 1_000, "{long:?}");
    }
}

/// A holder that was granted the lease at the origin.
fn holder() -> LeaseHolder {
    let mut holder = new_holder(config(), Incarnation(1), 7);
    holder.acquire(at(0));
    let ticket = holder.poll_transmit(at(0)).unwrap().ticket;
    holder.handle_granted(ticket, FencingToken(33), Duration::from_secs(10), at(0));
    holder
}

/// Cilium #42920: the callback that should stop the work blocked, and so did the thread that would
/// have noticed.
#[test]
fn a_blocked_event_loop_cannot_keep_the_flag_true() {
    let holder = holder();
    let (mut publisher, flag) = LeaseFlag::new();
    publisher.publish(holder.standing(at(0))).unwrap();
    let pass = flag.pass(at(9_999)).unwrap();
    // The thread of the holder and the publisher hangs here.
    let blocked = (holder, publisher);
    assert!(flag.may_act(at(9_999)) && flag.allows(&pass, at(9_999)));
    for late in [at(10_000), at(3_600_000), Instant::MAX] {
        assert!(!flag.may_act(late) && !flag.allows(&pass, late));
        assert_eq!(flag.pass(late), None);
    }
    // Dropping the publisher withdraws the lease even before its deadline.
    drop(blocked);
    assert!(!flag.may_act(at(9_999)));
}

/// A pass from before a gap stays invalid when the lease comes back.
#[test]
fn a_pass_from_before_a_gap_is_not_revived() {
    let mut holder = holder();
    let (mut publisher, flag) = LeaseFlag::new();
    publisher.publish(holder.standing(at(0))).unwrap();
    let old = flag.pass(at(5_000)).unwrap();
    let renewal = holder.poll_transmit(at(5_000)).unwrap().ticket;
    holder.handle_renewed(renewal, Duration::from_secs(10), at(12_000));
    publisher.publish(holder.standing(at(12_000))).unwrap();
    let new = flag.pass(at(12_000)).unwrap();
    assert_eq!(new.token(), old.token());
    assert!(flag.allows(&new, at(12_000)) && !flag.allows(&old, at(12_000)));
    // A lost grant is refused as soon as that is published.
    let renewal = holder.poll_transmit(at(13_000)).unwrap().ticket;
    holder.handle_refused(renewal, Refusal::Ended, at(13_001));
    publisher.publish(holder.standing(at(13_001))).unwrap();
    assert!(!flag.allows(&new, at(13_001)));
}

/// With real threads: a withdrawn stretch never comes back, and no pass mixes two grants.
#[test]
#[expect(clippy::disallowed_methods, reason = "threads are what is tested")]
fn threads_never_see_a_stale_or_a_torn_answer() {
    let mut holder = holder();
    let (mut publisher, flag) = LeaseFlag::new();
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                let mut newest = 0;
                while !done.load(Ordering::Acquire) {
                    // Each token belongs to one stretch.
                    if let Some(pass) = flag.pass(at(1_000)) {
                        assert_eq!(pass.token(), FencingToken(32 + pass.stretch()));
                        assert!(pass.stretch() >= newest);
                        newest = pass.stretch();
                    }
                }
            });
        }
        for token in 34..2_000 {
            publisher.publish(holder.standing(at(1))).unwrap();
            holder.handle_disruption(Incarnation(token), at(0));
            let ticket = holder.poll_transmit(at(100)).unwrap().ticket;
            let ttl = Duration::from_secs(10);
            holder.handle_granted(ticket, FencingToken(token), ttl, at(100));
            publisher.publish(holder.standing(at(100))).unwrap();
        }
        done.store(true, Ordering::Release);
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(24)))]

    /// Like `random_schedules_keep_holders_apart`, with other seeds in each run.
    #[test]
    fn a_holder_acts_only_while_it_has_the_lease(seed in any::<u64>()) {
        cases::random_schedule(seed, 30);
    }

    /// No order of calls and no time makes the holder panic, or send without a pause.
    #[test]
    fn any_calls_in_any_order_are_legal(
        calls in prop::collection::vec((0..11_u8, any::<u64>(), any::<u64>(), 0..4_u64), 0..200),
        far in any::<bool>(),
    ) {
        let mut holder = new_holder(config(), Incarnation(1), 7);
        let mut now = at(0);
        let mut latest = 0_u64;
        for (call, time, number, token) in calls {
            now = if far {
                Instant::from_nanos(time)
            } else {
                now + Duration::from_millis(time % 3_000)
            };
            let ticket = quorate_leases::Ticket(latest.wrapping_add(2).wrapping_sub(number % 12));
            let remaining = Duration::from_nanos(number);
            match call {
                0 => holder.acquire(now),
                1 => holder.release(now),
                2 => holder.handle_stopped(number % 8, now),
                3 => holder.handle_clocks(now, Instant::from_nanos(number)),
                4 => holder.handle_disruption(Incarnation(number), now),
                5 => drop(holder.handle_granted(ticket, FencingToken(token), remaining, now)),
                6 => drop(holder.handle_renewed(ticket, remaining, now)),
                7 => drop(holder.handle_released(ticket, now)),
                8 => {
                    let refusal = [
                        Refusal::Ended,
                        Refusal::Unavailable,
                        Refusal::Held { remaining },
                    ][number as usize % 3];
                    holder.handle_refused(ticket, refusal, now);
                }
                9 => holder.handle_progress(quorate_leases::Progress(number), now),
                _ => holder.handle_timeout(now),
            }
            let sent = core::iter::from_fn(|| holder.poll_transmit(now)).take(5);
            let sent = sent.inspect(|request| latest = request.ticket.0).count();
            prop_assert!(sent <= 2);
            let told = core::iter::from_fn(|| holder.poll_event()).take(5).count();
            prop_assert!(told <= 2);
            if let Some(standing) = holder.standing(now) {
                prop_assert!(holder.poll_timeout() <= Some(standing.safe.deadline()));
            }
        }
    }
}
