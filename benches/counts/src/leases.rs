//! The lease table, its holders, and fences.

use std::hint::black_box;
use std::time::Duration;

use quorate_clocks::{Incarnation, Instant};
use quorate_leases::{
    AtomicFence, Fence, FenceSet, FenceSetLimits, FencingToken, HolderConfig, LeaseFlag,
    LeaseHolder, LeaseTable, Limits,
};

use super::Paths;

const TTL: Duration = Duration::from_secs(30);
const TOKEN: FencingToken = FencingToken(33);
const LEASES: u64 = 10_000;

pub(crate) fn count(paths: &mut Paths) {
    table(paths);
    holder(paths);
    fences(paths);
}

fn table(paths: &mut Paths) {
    let names: Vec<_> = (0..LEASES)
        .map(|number| format!("lease {number:010}"))
        .collect();
    let mut table = LeaseTable::new(Limits {
        max_events: 0,
        ..Limits::default()
    })
    .with_hash_secret([1, 2]);
    for (number, name) in (0..).zip(&names) {
        let owner = format!("owner {}", number / 100);
        let granted = table.acquire_once(Instant::ORIGIN, name, &owner, TTL, number);
        granted.expect("there is room");
    }
    let mut step = 0;
    paths.count("leases: LeaseTable::renew", 1_000, || {
        step += 1;
        let number = step * 7_919 % LEASES;
        let now = Instant::from_nanos(step);
        let token = FencingToken(number + 1);
        table.renew(now, &names[number as usize], token, TTL)
    });
    paths.count("leases: LeaseTable, acquire and release", 1_000, || {
        step += 1;
        let now = Instant::from_nanos(step);
        let grant = table.acquire_once(now, black_box("another"), "owner", TTL, step.into());
        table.release(now, "another", grant.expect("it is free").token)
    });
    let session = table
        .open_session(Instant::from_nanos(step), TTL)
        .expect("there is room")
        .session;
    paths.count("leases: LeaseTable::keep_alive", 1_000, || {
        step += 1;
        table.keep_alive(Instant::from_nanos(step), session)
    });
    paths.count("leases: LeaseTable::snapshot, 10,000 leases", 2, || {
        table.snapshot()
    });
    let snapshot = table.snapshot();
    paths.count("leases: LeaseTable::restore, 10,000 leases", 2, || {
        LeaseTable::restore(black_box(&snapshot))
    });
    let mut tables = vec![table; 3 * 2].into_iter();
    paths.count("leases: LeaseTable::expire_some, 10,000 leases", 2, || {
        let mut table = tables.next().expect("one for each call");
        while !table
            .expire_some(Instant::from_millis(60_000), 1_000)
            .is_empty()
        {}
        table
    });
}

fn holder(paths: &mut Paths) {
    let mut now = Instant::from_millis(1);
    let config = HolderConfig::new(TTL);
    let mut holder = LeaseHolder::new(config, Incarnation(1), 7).expect("a sound configuration");
    holder.acquire(now);
    let ticket = holder.poll_transmit(now).expect("it wants it").ticket;
    holder.handle_granted(ticket, TOKEN, TTL, now);
    let (mut publisher, flag) = LeaseFlag::new();
    publisher
        .publish(holder.standing(now))
        .expect("a new stretch");
    paths.count("leases: LeaseFlag::may_act", 1_000, || {
        black_box(&flag).may_act(black_box(now))
    });
    paths.count("leases: LeaseHolder, renew and publish", 1_000, || {
        now = holder.poll_timeout().expect("it wants it").max(now);
        let request = holder.poll_transmit(now).expect("a renewal is due");
        now = now + Duration::from_millis(1);
        holder.handle_renewed(request.ticket, TTL, now);
        publisher
            .publish(holder.standing(now))
            .expect("one stretch");
    });
}

fn fences(paths: &mut Paths) {
    let mut fence = Fence::restore(TOKEN);
    paths.count("leases: Fence::check_and_raise", 1_000, || {
        black_box(&mut fence).check_and_raise(black_box(TOKEN))
    });
    let shared = AtomicFence::restore(TOKEN);
    paths.count("leases: AtomicFence::check_and_raise", 1_000, || {
        black_box(&shared).check_and_raise(black_box(TOKEN))
    });
    let mut fences = FenceSet::new(FenceSetLimits {
        max_fences: LEASES as u32,
        ..FenceSetLimits::default()
    });
    for number in 0..LEASES {
        fences
            .check_and_raise(&format!("resource {number:07}"), FencingToken(number + 1))
            .expect("there is room");
    }
    paths.count("leases: FenceSet::check_and_raise", 1_000, || {
        black_box(&mut fences).check_and_raise(black_box("resource 0005000"), FencingToken(5_001))
    });
}
