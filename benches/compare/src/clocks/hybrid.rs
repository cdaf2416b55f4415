//! Hybrid clocks. Their wall clock stands still, so that only the hybrid clock is measured.

use std::hint::black_box;
use std::time::Duration;

use hlc_gen::source::ManualClock;
use hlc_gen::{HlcGenerator, HlcTimestamp};
use quorate_clocks::{
    AtomicHybridClock, HybridClock, HybridHandle, HybridStamp, NodeId, ShardedHybridClock, WallTime,
};
use uhlc::{HLC, HLCBuilder, NTP64, Timestamp};

use crate::measure::System;
use crate::table::{STEP, Table, system};

/// The time of all wall clocks, in milliseconds since 1970.
const MILLIS: u64 = 1_800_000_000_000;
const WALL: WallTime = WallTime::from_millis(MILLIS);

fn uhlc_now() -> NTP64 {
    NTP64::from(Duration::from_millis(MILLIS))
}

/// The bound on how far the clock may run ahead of the wall clock is so large that no run reaches
/// it.
fn uhlc() -> HLC {
    HLCBuilder::new()
        .with_clock(uhlc_now)
        .with_max_delta(Duration::from_secs(1 << 20))
        .build()
}

fn hlc_gen() -> HlcGenerator<ManualClock> {
    let generator = HlcGenerator::manual(1 << 30);
    generator.set_current_timestamp(MILLIS.cast_signed());
    generator
}

fn quorate() -> HybridClock {
    HybridClock::new(Duration::MAX)
}

fn quorate_atomic() -> AtomicHybridClock {
    AtomicHybridClock::new(Duration::MAX)
}

/// Each operation ends with a stamp or with whether it succeeded, as after a caller's `?`.
pub(super) fn tables() -> Vec<Table> {
    let table = |name: &str, systems| Table {
        title: format!("hybrid clock: {name}"),
        systems,
    };
    let uhlc_stamps = || system("uhlc", uhlc, |clock| clock.new_timestamp());
    let old = || black_box(HybridStamp::ZERO);
    vec![
        table(
            "next stamp",
            vec![
                system("quorate", quorate, |clock| clock.now(black_box(WALL)).ok()),
                uhlc_stamps(),
                hlc_gen_stamps(),
            ],
        ),
        table(
            "receive an older stamp",
            vec![
                system("quorate", quorate, move |clock| {
                    clock.receive(NodeId(2), old(), black_box(WALL)).is_ok()
                }),
                uhlc_receives(),
                hlc_gen_receives(),
            ],
        ),
        table(
            "shared, next stamp on one thread",
            vec![
                system("quorate", quorate_atomic, |clock| {
                    clock.now(black_box(WALL)).ok()
                }),
                uhlc_stamps(),
                hlc_gen_stamps(),
            ],
        ),
        table(
            "shared, next stamp on two threads at once",
            vec![
                contended("quorate", quorate_atomic, |clock| {
                    clock.now(black_box(WALL)).ok()
                }),
                System::new("quorate, a handle each", handles),
                contended("uhlc", uhlc, HLC::new_timestamp),
                contended("hlc-gen", hlc_gen, |clock| {
                    clock.next_timestamp().expect("the counter has room")
                }),
            ],
        ),
    ]
}

fn uhlc_receives() -> System<'static> {
    let past = || Timestamp::new(NTP64(0), *uhlc().get_id());
    system(
        "uhlc",
        move || (uhlc(), past()),
        |(clock, past)| clock.update_with_timestamp(past).is_ok(),
    )
}

fn hlc_gen_receives() -> System<'static> {
    let past = HlcTimestamp::from_parts(MILLIS.cast_signed() - 1_000, 0);
    let past = past.expect("the time is in its range");
    hlc_gen_system(move |clock| clock.update(black_box(&past)).is_ok())
}

fn hlc_gen_stamps() -> System<'static> {
    hlc_gen_system(HlcGenerator::next_timestamp)
}

/// hlc-gen fails after four million stamps in a millisecond, so its wall clock moves on before each
/// step.
fn hlc_gen_system<R>(
    operation: impl Fn(&HlcGenerator<ManualClock>) -> R + Copy + 'static,
) -> System<'static> {
    System::new("hlc-gen", move || {
        let clock = hlc_gen();
        let mut millis = MILLIS.cast_signed();
        move || {
            millis += 1;
            clock.set_current_timestamp(millis);
            for _ in 0..STEP {
                black_box(operation(black_box(&clock)));
            }
            STEP
        }
    })
}

/// Two threads take stamps from one clock, each through its own handle.
fn handles() -> impl FnMut() -> u64 {
    let clock = ShardedHybridClock::new(Duration::MAX, 2);
    move || {
        std::thread::scope(|scope| {
            for _ in 0..2 {
                let mut handle = HybridHandle::new(&clock).expect("one of two");
                scope.spawn(move || {
                    for _ in 0..EACH {
                        black_box(handle.now(black_box(WALL)).ok());
                    }
                });
            }
        });
        2 * EACH
    }
}

/// Stamps that each thread takes in a step. They take much longer than starting the threads.
const EACH: u64 = 500 * STEP;

/// Two threads take stamps from one clock. Each step has a new clock, because hlc-gen's counter
/// would overflow.
fn contended<C: Sync + 'static, S>(
    name: &str,
    make: fn() -> C,
    stamp: impl Fn(&C) -> S + Copy + Send + 'static,
) -> System<'static> {
    System::new(name, move || {
        move || {
            let clock = &make();
            std::thread::scope(|scope| {
                for _ in 0..2 {
                    scope.spawn(move || {
                        for _ in 0..EACH {
                            black_box(stamp(clock));
                        }
                    });
                }
            });
            2 * EACH
        }
    })
}
