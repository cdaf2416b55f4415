//! Limits on allocations: how many an operation makes in the steady state, and how many bytes a
//! lease or a key takes.

use std::time::Duration;

use bytes::Bytes;
use quorate_benches::inputs::{hard_history, tree_stamps};
use quorate_benches::{PaxosCluster, RaftCluster, Replicated};
use quorate_clocks::{
    Actor, Dot, HybridClock, Incarnation, Instant, LamportClock, NodeId, Relation, VectorClock,
    VersionVector, WallTime,
};
use quorate_consistency::session::{Op, VectorSession};
use quorate_consistency::{Checker, Fuel, Register};
use quorate_leases::{Acquire, Acquired, FencingToken, LeaseTable, Limits};

/// Counts the allocations of all members while they commit one batch.
fn allocations(cluster: &mut RaftCluster, batch: usize) -> u64 {
    allocation_counter::measure(|| cluster.commit(batch, &[7; 256])).count_total
}

#[test]
fn a_batch_costs_the_same_however_many_entries_it_has() {
    let mut cluster = RaftCluster::new(3);
    for _ in 0..64 {
        cluster.commit(256, &[7; 256]);
    }
    // Two allocations are made by the cores: the batch and its list of entries, which all members
    // share. The other two are made by the workload: the read buffer and its reference count.
    for batch in [64, 256] {
        assert_eq!(allocations(&mut cluster, batch), 2 + 2);
    }
    // A single entry needs no list, and its buffer no reference count.
    assert_eq!(allocations(&mut cluster, 1), 2);
}

#[test]
fn heartbeats_and_reads_allocate_nothing() {
    let mut cluster = RaftCluster::new(3);
    cluster.take_lease();
    // These rounds outlast a lease, so they include the renewal of its promises.
    let mut rounds = || {
        for _ in 0..1_000 {
            cluster.heartbeat();
            cluster.read(64);
            let _ = cluster.lease_read();
        }
    };
    rounds();
    let measured = allocation_counter::measure(rounds);
    assert_eq!(measured.count_total, 0);
}

#[test]
fn writes_and_reads_of_registers_allocate_nothing() {
    let mut cluster = PaxosCluster::new(3);
    let keys: Vec<Bytes> = (0..100).map(|key| format!("key {key}").into()).collect();
    let value = Bytes::from_static(&[7; 256]);
    let mut work = |rounds: usize| {
        for round in 0..rounds {
            // Every third round, another member writes, and needs two rounds.
            let member = round / 3 % 3;
            for key in &keys {
                cluster.write(member, key, value.clone());
                assert_eq!(cluster.read(2, key), Some(value.clone()));
            }
        }
    };
    work(9);
    let measured = allocation_counter::measure(|| work(9));
    assert_eq!(measured.count_total, 0);
}

#[test]
fn stamps_of_up_to_eight_actors_need_no_heap() {
    let actors = (1..=8).map(|node| Actor::new(NodeId(node), Incarnation(1)));
    let actors: Vec<_> = actors.collect();
    let measured = allocation_counter::measure(|| {
        let mut ours = VersionVector::new();
        for actor in &actors[..5] {
            ours.increment(*actor).expect("few events");
        }
        let mut theirs = ours.clone();
        for actor in &actors[3..] {
            theirs.increment(*actor).expect("few events");
        }
        assert_eq!(ours.relation(&theirs), Relation::Before);
        ours.merge(&theirs);
        assert_eq!(ours.meet(&theirs), theirs);
        assert_eq!(ours.len(), 8);

        let mut clock = VectorClock::resume(actors[0], ours);
        clock.receive(&theirs).expect("no unknown events of ours");

        let mut hybrid = HybridClock::new(Duration::from_millis(500));
        let stamp = hybrid.now(WallTime::from_millis(1)).expect("in time");
        hybrid
            .receive(NodeId(2), stamp, WallTime::from_millis(1))
            .expect("in time");
        LamportClock::new(NodeId(1)).tick().expect("few events");
    });
    assert_eq!(measured.count_total, 0);
}

#[test]
fn tree_stamps_of_eight_members_need_no_heap() {
    let mut members = tree_stamps(8, 200);
    let [one, others @ ..] = &mut members[..] else {
        unreachable!("eight members");
    };
    let measured = allocation_counter::measure(|| {
        for other in others {
            one.event().expect("few events");
            let message = other.peek();
            assert_ne!(one.history().relation(&message), Relation::Equal);
            one.merge(&message).expect("known");
        }
    });
    assert_eq!(measured.count_total, 0);
}

#[test]
fn admitting_a_session_of_many_actors_allocates_nothing() {
    let dot = |node| Dot::new(Actor::new(NodeId(node), Incarnation(1)), 1);
    let applied = VersionVector::from_iter((0..1_000).map(dot));
    let mut session = VectorSession::default();
    session.observe_read(&applied);
    session.observe_write(dot(7));
    let measured = allocation_counter::measure(|| {
        assert!(session.admit(Op::Read, &applied).is_serve());
    });
    assert_eq!(measured.count_total, 0);
}

/// A table of `count` leases. Names have 16 bytes, and each owner has 100 leases.
fn leases(count: u32) -> LeaseTable {
    let limits = Limits {
        max_leases: count,
        ..Limits::default()
    };
    let mut table = LeaseTable::new(limits);
    for number in 0..count {
        let name = format!("lease {number:010}");
        let owner = format!("owner {}", number / 100);
        let granted =
            table.acquire_once(Instant::ORIGIN, &name, &owner, Duration::from_secs(10), 1);
        granted.expect("there is room");
    }
    table
}

#[test]
fn a_lease_takes_128_bytes_with_its_name_and_its_deadline() {
    const COUNT: u32 = 1_000_000;
    let mut kept = None;
    let measured = allocation_counter::measure(|| kept = Some(leases(COUNT)));
    let per_lease = measured.bytes_current as f64 / f64::from(COUNT);
    println!("{per_lease:.1} bytes per lease");
    assert!(
        per_lease <= 128.0,
        "a lease takes {per_lease:.1} bytes, the limit is 128"
    );
}

#[test]
fn renewing_allocates_nothing() {
    let mut table = leases(1_000);
    let names: Vec<_> = (0..1_000)
        .map(|number| format!("lease {number:010}"))
        .collect();
    let ttl = Duration::from_secs(20);
    let measured = allocation_counter::measure(|| {
        for number in 0..1_000_u64 {
            let token = FencingToken(number + 1);
            let name = &names[number as usize];
            let renewed = table.renew(Instant::from_nanos(number), name, token, ttl);
            renewed.expect("it is held");
        }
    });
    assert_eq!(measured.count_total, 0);
}

#[test]
fn a_lease_of_a_session_takes_100_bytes_with_its_name() {
    const COUNT: u32 = 1_000_000;
    let limits = Limits {
        max_leases: COUNT,
        ..Limits::default()
    };
    let mut kept = None;
    let measured = allocation_counter::measure(|| {
        let mut table = LeaseTable::new(limits);
        let mut session = None;
        for number in 0..COUNT {
            if number % 1_000 == 0 {
                let opened = table.open_session(Instant::ORIGIN, Duration::from_secs(10));
                session = Some(opened.expect("there is room").session);
            }
            let session = session.expect("opened with lease 0");
            let name = format!("lease {number:010}");
            let request = Acquire::in_session(&name, "owner", session).request(u128::from(number));
            let granted = table.acquire_with(Instant::ORIGIN, &request);
            assert!(matches!(
                granted.expect("there is room"),
                Acquired::Granted(_)
            ));
        }
        kept = Some(table);
    });
    let per_lease = measured.bytes_current as f64 / f64::from(COUNT);
    println!("{per_lease:.1} bytes per lease of a session");
    assert!(
        per_lease <= 100.0,
        "a lease of a session takes {per_lease:.1} bytes, the limit is 100"
    );
}

#[test]
fn a_search_allocates_nothing_for_each_node() {
    let history = hard_history();
    let register = Register::new();
    let mut checker = Checker::new(&register, &history).general();
    assert!(checker.run(&mut Fuel::new(100_000)).is_none());
    // The memory of visited states grows by doubling, which takes a few allocations.
    let measured = allocation_counter::measure(|| {
        assert!(checker.run(&mut Fuel::new(1_000_000)).is_none());
    });
    assert!(measured.count_total < 50, "{measured:?}");
}

mod keys {
    use std::time::Duration;

    use allocation_counter::measure;
    use bytes::Bytes;
    use quorate_clocks::Instant;
    use quorate_idempotency::{Claim, Class, Fingerprint, Key, KeyStore, Limits, Request};

    /// Fills the store's arrays, whose capacities are powers of two, like a million keys do.
    const KEYS: u64 = 15_625;

    fn run(store: &mut KeyStore, now: Instant, key: &Key) {
        let Ok(Claim::Run(attempt)) = store.claim(now, Request::new(key, Fingerprint(7))) else {
            panic!("{key} is new");
        };
        let response = Bytes::from_static(b"done");
        let completed = store.complete(now, key, attempt.token, Class::Success, response);
        completed.expect("nobody took over");
    }

    fn store_of(limits: Limits, scope_and_name: impl Fn(u64) -> [String; 2]) -> KeyStore {
        let mut store = KeyStore::new(limits);
        for [scope, name] in (0..KEYS).map(scope_and_name) {
            run(
                &mut store,
                Instant::ORIGIN,
                &Key::new(&scope, &name).unwrap(),
            );
        }
        store
    }

    /// A store whose keys have `len` bytes.
    fn store(len: usize) -> KeyStore {
        store_of(Limits::default(), |number| {
            [String::new(), format!("{number:0len$}")]
        })
    }

    #[test]
    fn a_request_with_a_uuid_allocates_nothing() {
        let mut store = store(36);
        let uuid = "8e03978e-40d5-43dd-bc93-6894a57f9324";
        let mut now = Instant::ORIGIN;
        for header in [uuid.to_owned(), format!("\"{uuid}\"")] {
            now = now + Duration::from_hours(48);
            assert!(store.expire(now) > 0);
            // Keeps the scope in the store.
            run(&mut store, now, &Key::new("tenant", "first").unwrap());
            let measured = measure(|| {
                let key = Key::parse_header("tenant", header.as_bytes()).unwrap();
                run(&mut store, now, &key);
                let retry = store.claim(now, Request::new(&key, Fingerprint(7)));
                assert!(matches!(retry, Ok(Claim::Replay(_))));
            });
            assert_eq!(measured.count_total, 0);
        }
    }

    #[test]
    fn a_key_takes_260_bytes_and_a_long_one_also_its_text() {
        for (len, limit) in [(8, 260), (61, 260), (62, 340), (255, 535)] {
            let mut kept = None;
            let per_key = measure(|| kept = Some(store(len))).bytes_current as u64 / KEYS;
            assert!(per_key <= limit, "a key of {len} bytes takes {per_key}");
        }
    }

    #[test]
    fn restoring_makes_no_second_copy_of_the_records() {
        let snapshot = store(36).snapshot();
        let mut kept = None;
        let measured = measure(|| kept = Some(KeyStore::restore(&snapshot).unwrap()));
        let extra_per_key = (measured.bytes_max - measured.bytes_current as u64) / KEYS;
        assert!(extra_per_key <= 64, "{extra_per_key} bytes for each key");
    }

    #[test]
    fn freezing_copies_no_scopes_and_no_tombstones() {
        let copied = |store: KeyStore| measure(|| drop(store.freeze())).bytes_total;
        let many_scopes = store_of(Limits::default(), |number| [number.to_string(), "a".into()]);
        assert_eq!(copied(many_scopes), copied(store(8)));

        let one_key = Limits {
            keys: 1,
            ..Limits::default()
        };
        let many_tombstones = store_of(one_key, |number| [String::new(), number.to_string()]);
        assert_eq!(many_tombstones.tombstones(), KEYS - 1);
        let mut no_tombstones = KeyStore::new(one_key);
        run(
            &mut no_tombstones,
            Instant::ORIGIN,
            &Key::new("", "a").unwrap(),
        );
        assert_eq!(copied(many_tombstones), copied(no_tombstones));
    }
}
