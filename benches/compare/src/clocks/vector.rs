//! Version vectors of 3, 16 and 128 actors, with the same entries in each crate.

use std::hint::black_box;

use crdts::CmRDT;
use quorate_benches::inputs::actor;
use quorate_clocks::{Actor, Dot, Relation, VersionVector};

use crate::table::{Table, system};

type Crdts = crdts::VClock<Actor>;
type Vclock = vclock::VClock<Actor, u64>;

/// The same version vector in each crate.
type Vectors = (VersionVector, Crdts, Vclock);

/// `counter` returns the counter of each actor, which must be at least 1.
fn vectors(actors: u64, counter: impl Fn(u64) -> u64) -> Vectors {
    let counters = (0..actors).map(|number| (actor(number), counter(number)));
    let mut crdts = Crdts::new();
    let mut vclock = Vclock::default();
    for (actor, counter) in counters.clone() {
        crdts.apply(crdts::Dot::new(actor, counter));
        // The first `incr` sets the counter to 0.
        for _ in 0..=counter {
            vclock.incr(&actor);
        }
    }
    let quorate = counters.map(|(actor, counter)| Dot::new(actor, counter));
    (quorate.collect(), crdts, vclock)
}

pub(super) fn tables() -> Vec<Table> {
    [3, 16, 128].into_iter().flat_map(of_actors).collect()
}

fn of_actors(actors: u64) -> [Table; 6] {
    let base = || vectors(actors, |number| 2 + number % 5);
    // One more event of the last actor.
    let newer = || vectors(actors, |number| 2 + number % 5 + number / (actors - 1));
    // One more event of the first actor.
    let other = || vectors(actors, |number| 2 + number % 5 + u64::from(number == 0));
    [
        compare(actors, base(), base(), Relation::Equal),
        compare(actors, base(), newer(), Relation::Before),
        compare(actors, other(), newer(), Relation::Concurrent),
        table(
            format!("version vectors of {actors} actors: merge in place"),
            pairs(other(), newer()),
            |(a, b)| a.merge(b),
            // This is the `merge` of crdts, which would consume a clone of `b`.
            |(a, b)| {
                for dot in b.iter() {
                    a.apply(crdts::Dot::new(*dot.actor, dot.counter));
                }
            },
            |(a, b)| a.merge(b),
        ),
        table(
            format!("version vector of {actors} actors: increment"),
            base(),
            |vector| vector.increment(black_box(actor(1))),
            |vector| {
                let dot = vector.inc(black_box(actor(1)));
                vector.apply(dot);
            },
            |vector| {
                vector.incr(black_box(&actor(1)));
            },
        ),
        table(
            format!("version vector of {actors} actors: clone"),
            base(),
            |vector| vector.clone(),
            |vector| vector.clone(),
            |vector| vector.clone(),
        ),
    ]
}

fn compare(actors: u64, a: Vectors, b: Vectors, expected: Relation) -> Table {
    let ordering = expected.to_ordering();
    assert_eq!(a.0.relation(&b.0), expected);
    assert_eq!(a.1.partial_cmp(&b.1), ordering);
    assert_eq!(a.2.partial_cmp(&b.2), ordering);
    table(
        format!("version vectors of {actors} actors: compare ({expected:?})"),
        pairs(a, b),
        |(a, b)| a.relation(b),
        |(a, b)| Crdts::partial_cmp(a, b),
        |(a, b)| Vclock::partial_cmp(a, b),
    )
}

type Pair<T> = (T, T);

fn pairs(a: Vectors, b: Vectors) -> (Pair<VersionVector>, Pair<Crdts>, Pair<Vclock>) {
    ((a.0, b.0), (a.1, b.1), (a.2, b.2))
}

/// Compares the same operation in each crate. Every run starts with clones of the operands.
fn table<Q: Clone + 'static, C: Clone + 'static, V: Clone + 'static, A, B, D>(
    title: String,
    (quorate, crdts, vclock): (Q, C, V),
    on_quorate: impl Fn(&mut Q) -> A + Copy + 'static,
    on_crdts: impl Fn(&mut C) -> B + Copy + 'static,
    on_vclock: impl Fn(&mut V) -> D + Copy + 'static,
) -> Table {
    Table {
        title,
        systems: vec![
            system("quorate", move || quorate.clone(), on_quorate),
            system("crdts", move || crdts.clone(), on_crdts),
            system("vclock", move || vclock.clone(), on_vclock),
        ],
    }
}
