//! Tables and holders that restart.

use std::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_leases::{
    FencingToken, HolderConfig, Incarnation, Instant, LeaseClock, LeaseHolder, LeaseTable, Limits,
    LogClock, Ticket,
};

const TTL: Duration = Duration::from_secs(10);
const TICK: Duration = Duration::from_secs(1);
const NOW: Instant = Instant::from_millis(500);

/// Each process has another clock, and lives shorter than the lease.
#[test]
fn a_restart_never_shortens_a_lease_and_adds_at_most_one_tick() {
    for seed in 0..200 {
        let mut random = SplitMix64::new(seed);
        let mut table = LeaseTable::new(Limits::default());
        // The first process passed its own clock to the table.
        let granted_at = Instant::from_millis(random.below(1 << 40));
        table.acquire(granted_at, "job", "ann", TTL).unwrap();
        let mut uptime = Duration::ZERO;
        for restarts in 0.. {
            table = LeaseTable::restore(&table.snapshot()).unwrap();
            let start = Instant::from_millis(random.below(1 << 40));
            let clock = LeaseClock::resume(table.now(), start);
            let life = Duration::from_millis(random.below(4_000));
            while let Some(tick) = clock.next_tick(&table, TICK)
                && tick <= start + life
            {
                table.expire(clock.at(tick));
            }
            uptime += life;
            if table.get(clock.at(start + life), "job").is_none() {
                break;
            }
            assert!(uptime < TTL + TICK * restarts, "seed {seed}");
        }
        assert!(uptime >= TTL, "seed {seed}");
    }
}

/// The two tables were saved with different times. Leaders lose the tick that is in flight.
#[test]
fn one_logged_time_never_shortens_a_lease_and_adds_at_most_two_ticks_for_each_leader() {
    for seed in 0..200 {
        let mut random = SplitMix64::new(seed);
        let mut tables = [1, 3].map(|ttls| {
            let mut table = LeaseTable::new(Limits::default());
            let granted_at = Instant::from_millis(random.below(1 << 40));
            table.acquire(granted_at, "job", "ann", TTL * ttls).unwrap();
            (table, TTL * ttls)
        });
        let mut uptime = Duration::ZERO;
        for leaders in 1..=40 {
            let [(short, _), (long, _)] = &mut tables;
            *long = LeaseTable::restore(&long.snapshot()).unwrap();
            let start = Instant::from_millis(random.below(1 << 40));
            let life = Duration::from_millis(random.below(9_000));
            let latency = Duration::from_millis(random.below(1_000));
            let mut clock = LogClock::resume(&[short, long], TICK, start);
            while let Some(own) = clock.next_tick(&[short, long])
                && own + latency <= start + life
            {
                let time = clock.poll_tick(&[short, long], own).unwrap();
                LogClock::apply(&mut [long, short], time);
            }
            uptime += life;
            for (table, ttl) in &tables {
                if table.get(table.now(), "job").is_some() {
                    assert!(uptime < *ttl + 2 * TICK * leaders, "seed {seed}");
                } else {
                    assert!(uptime >= *ttl, "seed {seed}");
                }
            }
        }
        assert!(
            tables
                .iter()
                .all(|(table, _)| table.next_expiry().is_none())
        );
    }
}

fn holder(incarnation: u64, seed: u64) -> LeaseHolder {
    LeaseHolder::new(HolderConfig::new(TTL), Incarnation(incarnation), seed).unwrap()
}

fn ask(holder: &mut LeaseHolder) -> Ticket {
    holder.acquire(NOW);
    holder.poll_transmit(NOW + TTL).unwrap().ticket
}

fn accepts(holder: &mut LeaseHolder, ticket: Ticket) -> bool {
    holder.handle_granted(ticket, FencingToken(1), TTL, NOW + TTL)
}

/// That grant may have expired long ago.
#[test]
fn a_restarted_holder_ignores_the_answer_to_its_predecessor() {
    let old = ask(&mut holder(1, 7));
    for (incarnation, seed) in [(2, 8), (2, 7), (1, 8), (7, 1)] {
        let mut restarted = holder(incarnation, seed);
        let new = ask(&mut restarted);
        assert!(!accepts(&mut restarted, old));
        assert!(accepts(&mut restarted, new));
    }
}

#[test]
fn a_cloned_holder_ignores_the_answer_to_its_original() {
    let mut original = holder(1, 7);
    let mut clone = original.clone();
    clone.handle_disruption(Incarnation(2), NOW);
    let own = ask(&mut clone);
    assert!(!accepts(&mut clone, ask(&mut original)));
    assert!(accepts(&mut clone, own));
}

/// Programs compare tickets, and send them in 32 bits.
#[test]
fn tickets_start_small_and_only_grow() {
    for seed in 0..20 {
        let mut holder = holder(seed, seed);
        let mut last = ask(&mut holder);
        assert!(last.0 < 1 << 30, "{last:?}");
        for incarnation in 100..1_100 {
            holder.handle_disruption(Incarnation(incarnation), NOW);
            let next = ask(&mut holder);
            assert!(last < next && next.0 < 1 << 31, "{last:?}, then {next:?}");
            last = next;
        }
    }
}
