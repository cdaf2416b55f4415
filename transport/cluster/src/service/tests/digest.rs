//! The digest of the state.

use std::collections::BTreeMap;

use super::super::{Condition, Limits, Operation};
use super::{Harness, put, put_under};

fn add(name: &str, amount: i64) -> Operation {
    Operation::Add {
        name: name.into(),
        amount,
        guard: None,
    }
}

fn acquire(name: &str, owner: &str, ttl_ms: u64) -> Operation {
    Operation::Acquire {
        name: name.into(),
        owner: owner.into(),
        ttl_ms,
    }
}

fn release(name: &str, token: u64) -> Operation {
    let name = name.into();
    Operation::Release { name, token }
}

/// Token 1 is of the lease `l`, and token 2 of `m`.
fn digest_after(operations: &[Operation]) -> u64 {
    let mut harness = Harness::new();
    harness.token("l", "ann", 100);
    harness.token("m", "ann", 100);
    for operation in operations {
        harness.run(operation.clone());
    }
    harness.service.digest()
}

#[test]
fn states_that_differ_in_one_detail_have_different_digests() {
    let renew = Operation::Renew {
        name: "l".into(),
        token: 1,
        ttl_ms: 200,
    };
    let limits = Limits {
        leases: 7,
        ..Limits::default()
    };
    let mut seen = BTreeMap::new();
    for operations in [
        vec![],
        vec![put("a", "1")],
        vec![put("a", "2")],
        vec![put("b", "1")],
        vec![put("1", "a")],
        vec![Operation::Tick, put("a", "1")],
        vec![put_under("a", "1", "l", 1)],
        vec![put_under("a", "1", "m", 2)],
        vec![add("a", 1)],
        vec![add("a", 2)],
        vec![add("b", 1)],
        vec![Operation::Tick, add("a", 1)],
        vec![acquire("n", "ann", 100)],
        vec![acquire("o", "ann", 100)],
        vec![acquire("n", "bob", 100)],
        vec![acquire("n", "ann", 101)],
        vec![renew],
        vec![release("l", 1)],
        vec![acquire("n", "ann", 100), release("n", 3)],
        vec![acquire("o", "ann", 100), release("o", 3)],
        vec![Operation::SetLimits(limits)],
    ] {
        let same = seen.insert(digest_after(&operations), operations.clone());
        assert_eq!(same, None, "{operations:?}");
    }
}

#[test]
fn the_way_to_a_state_does_not_count() {
    let delete = Operation::Delete {
        key: "a".into(),
        condition: Condition::Always,
        guard: None,
    };
    let detour = [put("a", "1"), put("a", "2"), delete];
    assert_eq!(digest_after(&detour), digest_after(&[]));
}

/// Nodes of different versions compare their digests.
#[test]
fn the_digest_of_a_state_never_changes() {
    let operations = [put_under("a", "1", "l", 1), add("c", -5), release("m", 2)];
    assert_eq!(digest_after(&operations), 14_813_985_753_659_820_817);
}
