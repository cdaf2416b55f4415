//! Interval tree clocks: every operation of a stamp, in systems of 2, 8 and 64 members.

use std::hint::black_box;

use criterion::{BatchSize, BenchmarkId, Criterion, criterion_group, criterion_main};
use quorate_benches::inputs::tree_stamps;
use quorate_clocks::{TreeEvent, TreeStamp};

/// Decodes a fresh copy of a stamp. Stamps cannot be cloned.
fn decoded(bytes: &[u8]) -> TreeStamp {
    TreeStamp::from_bytes(bytes).expect("just encoded")
}

fn tree(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("clocks/tree");
    for count in [2, 8, 64] {
        let mut members = tree_stamps(count, 30 * count);
        let last = members.pop().expect("two at least").to_bytes();
        let first = members[0].to_bytes();
        let messages: Vec<TreeEvent> = (0..64)
            .map(|_| members[count / 2 - 1].send().expect("not exhausted"))
            .collect();

        group.bench_function(BenchmarkId::new("event", count), |bencher| {
            let mut stamp = decoded(&last);
            bencher.iter(|| stamp.event());
        });
        group.bench_function(BenchmarkId::new("peek", count), |bencher| {
            let stamp = decoded(&last);
            bencher.iter(|| black_box(&stamp).peek());
        });
        group.bench_function(BenchmarkId::new("relation", count), |bencher| {
            let stamp = decoded(&last);
            bencher.iter(|| black_box(stamp.history()).relation(black_box(&messages[0])));
        });
        group.bench_function(BenchmarkId::new("send", count), |bencher| {
            let mut stamp = decoded(&last);
            bencher.iter(|| stamp.send());
        });
        group.bench_function(BenchmarkId::new("receive", count), |bencher| {
            let mut stamp = decoded(&last);
            let mut messages = messages.iter().cycle();
            bencher.iter(|| stamp.receive(messages.next().expect("endless")));
        });
        group.bench_function(BenchmarkId::new("fork", count), |bencher| {
            bencher.iter_batched(|| decoded(&last), TreeStamp::fork, BatchSize::SmallInput);
        });
        group.bench_function(BenchmarkId::new("join", count), |bencher| {
            bencher.iter_batched(
                || (decoded(&first), decoded(&last)),
                |(first, last)| first.join(last),
                BatchSize::SmallInput,
            );
        });
        group.bench_function(BenchmarkId::new("encode", count), |bencher| {
            let stamp = decoded(&last);
            let mut out = Vec::new();
            bencher.iter(|| {
                out.clear();
                black_box(stamp.history()).encode(&mut out);
            });
        });
        group.bench_function(BenchmarkId::new("decode", count), |bencher| {
            let bytes = messages[0].to_bytes();
            bencher.iter(|| TreeEvent::from_bytes(black_box(&bytes)));
        });
    }
    group.finish();
}

criterion_group!(benches, tree);
criterion_main!(benches);
