//! The speed of the simulator, with a Raft cluster of five members, clients, operators and faults.
//! All invariants are checked after each step.
//!
//! A step is one event of the simulated world: a message that arrives or is lost, a timer, a
//! completed sync or a fault. Its time includes everything that the members and clients do in
//! response, such as encoding the messages they send.

use core::time::Duration;
use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use quorate_raft_sim::{Plan, run};
use quorate_sim::Faults;

fn steps_of(plans: &[(u64, Plan)]) -> u64 {
    let run = |(seed, plan): &(u64, Plan)| run(*seed, plan).expect("the core holds").stats.steps;
    plans.iter().map(run).sum()
}

fn five_nodes(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("sim/five members of Raft");
    group.sample_size(10);
    let swarm: Vec<(u64, Plan)> = (0..20).map(|seed| (seed, Plan::swarm(seed, 5))).collect();
    let calm: Vec<(u64, Plan)> = swarm
        .iter()
        .map(|(seed, plan)| {
            let faults = Faults::NONE;
            (*seed, Plan { faults, ..*plan })
        })
        .collect();
    let minute = Plan {
        safety: Duration::from_secs(60),
        ..Plan::swarm(1, 5)
    };
    let minute = [(1, minute)];
    group.bench_function("a minute with faults", |bencher| {
        bencher.iter(|| steps_of(black_box(&minute)));
    });
    for (name, plans) in [
        ("steps, faults of 20 seeds", swarm),
        ("steps, no faults", calm),
    ] {
        group.throughput(Throughput::Elements(steps_of(&plans)));
        group.bench_function(name, |bencher| {
            bencher.iter(|| steps_of(black_box(&plans)));
        });
    }
    group.finish();
}

criterion_group!(benches, five_nodes);
criterion_main!(benches);
