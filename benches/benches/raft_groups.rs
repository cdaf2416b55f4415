//! Ten thousand idle Raft groups on three nodes in one thread. One iteration is a heartbeat
//! interval of all groups, or a command for one idle group.
#![allow(
    clippy::disallowed_methods,
    reason = "times each command itself, to leave out the time until its group is idle again"
)]

use std::time::{Duration, Instant};

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use quorate_benches::MultiCluster;

const GROUPS: u64 = 10_000;

fn rounds(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("raft/W4 quiet groups of three members");
    group.throughput(Throughput::Elements(GROUPS));
    let settings = [("awake", None), ("asleep", Some(Duration::from_secs(1)))];
    for (name, hibernate_after) in settings {
        group.bench_function(name, |bencher| {
            let mut cluster = MultiCluster::new(GROUPS, hibernate_after);
            bencher.iter(|| cluster.round());
        });
    }
    group.finish();
}

fn commands(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("raft/W4 a command for a quiet group");
    let settings = [("awake", None), ("asleep", Some(Duration::from_secs(1)))];
    for (name, hibernate_after) in settings {
        group.bench_function(name, |bencher| {
            let mut cluster = MultiCluster::new(GROUPS, hibernate_after);
            let mut turn = 0;
            bencher.iter_custom(|commands| {
                let mut spent = Duration::ZERO;
                for _ in 0..commands {
                    if turn == GROUPS {
                        // Every group had a command. Wait until all are idle again.
                        (0..30).for_each(|_| cluster.round());
                        turn = 0;
                    }
                    let started = Instant::now();
                    cluster.command(turn);
                    spent += started.elapsed();
                    turn += 1;
                }
                spent
            });
        });
    }
    group.finish();
}

criterion_group!(benches, rounds, commands);
criterion_main!(benches);
