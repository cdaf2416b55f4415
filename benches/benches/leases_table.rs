//! A lease table with up to a million leases: single commands, many leases that expire at once, and
//! a new leader.
//!
//! Published figures of etcd's leases, for comparison:
//!
//! - A new leader takes 27 ms with 100,000 leases and 325 ms with 1,000,000 (etcd PR #9699).
//! - etcd revokes 1,000 leases per second, and needs 330 bytes per lease (3.3 GB for 10,000,000).
//! - 1,500 renewals per second take a fifth of the leader's processor time (etcd issue #18069).

use std::hint::black_box;
use std::time::Duration;

use criterion::measurement::WallTime;
use criterion::{
    BatchSize, BenchmarkGroup, Criterion, Throughput, criterion_group, criterion_main,
};
use quorate_clocks::{Instant, SplitMix64};
use quorate_leases::{Acquire, Acquired, FencingToken, LeaseClock, LeaseTable, Limits, SessionId};

const TTL: Duration = Duration::from_secs(30);
const MILLION: u64 = 1_000_000;

fn limits() -> Limits {
    Limits {
        max_leases: 2 * MILLION as u32,
        max_events: 0,
        ..Limits::default()
    }
}

fn names(count: u64) -> Vec<String> {
    (0..count)
        .map(|number| format!("lease {number:010}"))
        .collect()
}

/// A table whose leases expire within one second.
fn table(names: &[String]) -> LeaseTable {
    let mut table = LeaseTable::new(limits());
    let mut random = SplitMix64::new(1);
    for (number, name) in (0..).zip(names) {
        let ttl = TTL + Duration::from_nanos(random.below(1_000_000_000));
        let owner = format!("owner {}", number / 1_000);
        let granted = table.acquire_once(Instant::ORIGIN, name, &owner, ttl, number);
        granted.expect("there is room");
    }
    table
}

/// A table with the same leases, in sessions of a thousand.
fn in_sessions(names: &[String]) -> (LeaseTable, Vec<SessionId>) {
    let mut table = LeaseTable::new(limits());
    let mut sessions = Vec::new();
    for (number, name) in (0_u64..).zip(names) {
        if number % 1_000 == 0 {
            let opened = table.open_session(Instant::ORIGIN, TTL);
            sessions.push(opened.expect("there is room").session);
        }
        let session = sessions[sessions.len() - 1];
        let owner = format!("owner {}", number / 1_000);
        let request = Acquire::in_session(name, &owner, session).request(u128::from(number));
        let granted = table.acquire_with(Instant::ORIGIN, &request);
        assert!(matches!(
            granted.expect("there is room"),
            Acquired::Granted(_)
        ));
    }
    (table, sessions)
}

fn commands(group: &mut BenchmarkGroup<'_, WallTime>) {
    let names = names(MILLION);
    let mut table = table(&names);
    let renew = |table: &mut LeaseTable, step, number: u64| {
        let token = FencingToken(number + 1);
        table.renew(
            Instant::from_nanos(step),
            &names[number as usize],
            token,
            TTL,
        )
    };
    let mut step = 0_u64;
    group.bench_function("renew, in the order of the grants", |bencher| {
        bencher.iter(|| {
            step += 1;
            renew(&mut table, step, step % MILLION)
        });
    });
    let mut random = SplitMix64::new(2);
    group.bench_function("renew any", |bencher| {
        bencher.iter(|| {
            step += 1;
            renew(&mut table, step, random.below(MILLION))
        });
    });
    group.bench_function("renew one", |bencher| {
        bencher.iter(|| {
            step += 1;
            let name = black_box("lease 0000000006");
            table.renew(Instant::from_nanos(step), name, FencingToken(7), TTL)
        });
    });
    let mut request = 0_u128;
    group.bench_function("acquire and release another", |bencher| {
        bencher.iter(|| {
            request += 1;
            let now = Instant::from_nanos(step);
            let grant = table.acquire_once(now, black_box("another"), "owner", TTL, request);
            table.release(now, "another", grant.expect("it is free").token)
        });
    });
    group.bench_function("who holds any", |bencher| {
        bencher.iter(|| {
            let name = &names[random.index(names.len())];
            table
                .get(Instant::from_nanos(step), name)
                .map(|lease| lease.token)
        });
    });
}

fn sessions(group: &mut BenchmarkGroup<'_, WallTime>) {
    let names = names(MILLION);
    let (mut table, sessions) = in_sessions(&names);
    let mut step = 0;
    group.bench_function("keep one session of 1,000 alive", |bencher| {
        bencher.iter(|| {
            step += 1;
            let session = sessions[step % sessions.len()];
            table.keep_alive(Instant::from_nanos(step as u64), session)
        });
    });
    group.bench_function("keep all 1,000 sessions alive", |bencher| {
        bencher.iter(|| {
            step += 1;
            let now = Instant::from_nanos(step as u64);
            for session in &sessions {
                table.keep_alive(now, *session).expect("it is open");
            }
        });
    });
}

/// All leases expire at once, and are removed in slices of 1,000.
fn ends(group: &mut BenchmarkGroup<'_, WallTime>) {
    let names = names(100_000);
    let table = table(&names);
    let (of_sessions, _) = in_sessions(&names);
    group.throughput(Throughput::Elements(100_000));
    for (what, table) in [
        ("100,000 end", table),
        ("100,000 of 100 sessions end", of_sessions),
    ] {
        group.bench_function(what, |bencher| {
            bencher.iter_batched_ref(
                || table.clone(),
                |table| {
                    while !table
                        .expire_some(Instant::from_millis(60_000), 1_000)
                        .is_empty()
                    {}
                },
                BatchSize::PerIteration,
            );
        });
    }
}

/// A new leader continues the clock of the table. The cost does not depend on the number of leases.
fn promotion(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("leases/promotion");
    for count in [10_000, 100_000, MILLION] {
        let table = table(&names(count));
        group.bench_function(format!("{count} leases"), |bencher| {
            let mut own = Instant::from_millis(5);
            bencher.iter(|| {
                own = own + Duration::from_nanos(1);
                let clock = LeaseClock::resume(black_box(&table).now(), own);
                clock.at(own + Duration::from_millis(1))
            });
        });
    }
    group.finish();
}

fn million(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("leases/1,000,000 held");
    commands(&mut group);
    sessions(&mut group);
    group.finish();
    let mut group = criterion.benchmark_group("leases/ends");
    group.sample_size(10);
    ends(&mut group);
    group.finish();
}

criterion_group!(benches, million, promotion);
criterion_main!(benches);
