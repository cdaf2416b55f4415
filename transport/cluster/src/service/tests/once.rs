//! Idempotency keys.

use std::time::Duration;

use quorate_idempotency::Limits;

use super::super::{Answer, Command, Condition, Operation, Outcome, RETENTION, Service};
use super::{Harness, put, put_if};
use crate::service::state::MAX_HELD_BYTES;

fn add(amount: i64) -> Operation {
    Operation::Add {
        name: "hits".into(),
        amount,
        guard: None,
    }
}

#[test]
fn a_retry_gets_the_first_answer_and_has_no_effect() {
    let mut log = Harness::new();
    let added = Outcome::Added {
        value: 2,
        revision: 1,
    };
    assert_eq!(log.apply(Some("k"), add(2)), Answer::Ran(added.clone()));
    log.apply(Some("l"), add(5));
    assert_eq!(log.apply(Some("k"), add(2)), Answer::Replayed(added));
    assert_eq!(log.service.counter("hits"), Some((2, 7)));
    assert_eq!(log.service.sizes().idempotency_keys, 2);
}

#[test]
fn a_mismatch_of_the_revision_is_replayed() {
    let mut log = Harness::new();
    let absent = put_if("a", "1", Condition::Absent);
    log.put("a", "0");
    let mismatch = Outcome::RevisionMismatch { revision: 1 };
    assert_eq!(
        log.apply(Some("k"), absent.clone()),
        Answer::Ran(mismatch.clone())
    );
    log.run(Operation::Delete {
        key: "a".into(),
        condition: Condition::Always,
        guard: None,
    });
    // The write would succeed now, but the client may have acted on the refusal.
    assert_eq!(log.apply(Some("k"), absent), Answer::Replayed(mismatch));
    assert_eq!(log.value("a"), None);
}

#[test]
fn a_key_works_for_one_request_only() {
    let mut log = Harness::new();
    log.apply(Some("k"), put("a", "1"));
    for other in [
        put("a", "2"),
        put("b", "1"),
        put_if("a", "1", Condition::Exists),
        add(1),
    ] {
        assert_eq!(log.apply(Some("k"), other), Answer::KeyReused);
    }
    assert_eq!(log.value("a").as_deref(), Some("1"));
    assert_eq!(log.service.counter("hits"), None);
}

fn acquire(owner: &str) -> Operation {
    Operation::Acquire {
        name: "disk".into(),
        owner: owner.into(),
        ttl_ms: 1_000,
    }
}

#[test]
fn a_retry_gets_the_same_lease_also_across_an_upgrade() {
    let mut log = Harness::new();
    let first = log.apply_as(Command::encode_v1, Some("k"), acquire("ann"));
    let Answer::Ran(granted) = first else {
        panic!("{first:?}");
    };
    let replayed = Answer::Replayed(granted);
    assert_eq!(log.apply(Some("k"), acquire("ann")), replayed);
    let retry = log.apply_as(Command::encode_v1, Some("k"), acquire("ann"));
    assert_eq!(retry, replayed);
}

#[test]
fn a_retry_gets_the_lease_once_it_is_free() {
    let mut log = Harness::new();
    let ann = log.token("disk", "ann", 1_000);
    let held = Answer::Ran(Outcome::Held {
        holder: "ann".into(),
        remaining_ms: 1_000,
    });
    assert_eq!(log.apply(Some("k"), acquire("bob")), held);
    assert_eq!(log.apply(Some("k"), acquire("bob")), held);
    log.run(Operation::Release {
        name: "disk".into(),
        token: ann,
    });
    let granted = log.apply(Some("k"), acquire("bob"));
    assert!(
        matches!(&granted, Answer::Ran(Outcome::Granted { owner, .. }) if owner == "bob"),
        "{granted:?}"
    );
}

#[test]
fn version_1_replays_that_a_lease_was_held() {
    let mut log = Harness::new();
    log.token("disk", "ann", 1_000);
    let held = Outcome::Held {
        holder: "ann".into(),
        remaining_ms: 1_000,
    };
    let first = log.apply_as(Command::encode_v1, Some("k"), acquire("bob"));
    assert_eq!(first, Answer::Ran(held.clone()));
    log.now_ms = 2_000;
    let retry = log.apply_as(Command::encode_v1, Some("k"), acquire("bob"));
    assert_eq!(retry, Answer::Replayed(held));
}

#[test]
fn an_answer_is_kept_for_exactly_its_retention() {
    let mut log = Harness::new();
    let retention_ms = u64::try_from(RETENTION.as_millis()).unwrap();
    log.apply(Some("k"), add(1));
    log.now_ms = retention_ms - 1;
    assert!(matches!(log.apply(Some("k"), add(1)), Answer::Replayed(_)));
    log.now_ms = retention_ms;
    assert!(matches!(log.apply(Some("k"), add(1)), Answer::Ran(_)));
    assert_eq!(log.service.counter("hits").unwrap().1, 2);
}

#[test]
fn a_refusal_because_of_a_full_state_is_not_kept() {
    let mut log = Harness::new();
    log.service.held_bytes = MAX_HELD_BYTES;
    assert_eq!(
        log.apply(Some("k"), put("a", "1")),
        Answer::Ran(Outcome::Full)
    );
    log.service.held_bytes = 0;
    assert_eq!(
        log.apply(Some("k"), put("a", "1")),
        Answer::Ran(Outcome::Written { revision: 2 })
    );
}

#[test]
fn a_key_that_is_not_printable_ascii_is_malformed() {
    let mut log = Harness::new();
    assert!(matches!(
        log.apply(Some("a\nb"), put("a", "1")),
        Answer::Malformed(_)
    ));
    assert_eq!(log.value("a"), None);
}

#[test]
fn a_full_key_store_refuses_new_keys_and_returns_the_waiting_time() {
    let mut log = Harness::new();
    let limits = *log.service.keys.limits();
    log.service.keys.set_limits(Limits { keys: 2, ..limits });
    log.apply(Some("a"), add(1));
    log.now_ms = 1_500;
    log.apply(Some("b"), add(1));
    log.now_ms = 2_000;
    // The first key expires by then.
    let room = RETENTION - Duration::from_secs(2);
    let full = log.apply(Some("c"), add(1));
    assert!(
        matches!(full, Answer::KeysFull { retry_after: Some(wait) } if wait <= room),
        "{full:?}"
    );
    assert!(matches!(log.apply(Some("a"), add(1)), Answer::Replayed(_)));
    assert!(matches!(log.apply(None, add(1)), Answer::Ran(_)));
    log.now_ms = u64::try_from(RETENTION.as_millis()).unwrap();
    assert!(matches!(log.apply(Some("c"), add(1)), Answer::Ran(_)));
}

#[test]
fn keys_that_expire_together_are_removed_in_small_steps() {
    let mut log = Harness::new();
    for key in 0..1_000 {
        log.apply(Some(&format!("k{key}")), add(1));
    }
    log.now_ms = u64::try_from(RETENTION.as_millis()).unwrap();
    let mut left = log.service.sizes().idempotency_keys;
    let mut commands = 0;
    while left > 0 {
        log.put("a", "1");
        commands += 1;
        let now = log.service.sizes().idempotency_keys;
        assert!(now <= left && left - now <= 64, "{left} to {now}");
        // A key takes at most a dozen steps, and each command does 64.
        assert!(commands < 1_000 * 12 / 64, "{left} are left");
        left = now;
        // Expired keys have no effect, even if they are not removed yet.
        let mut copy = log.service.clone();
        assert_eq!(
            copy.snapshot(),
            Service::restore_small(&copy.snapshot()).unwrap().snapshot()
        );
        let command = Command {
            stamp: copy.now(),
            idempotency_key: Some("k999".into()),
            operation: add(1),
        };
        assert!(matches!(
            copy.apply(5_000, &command.encode_v1()),
            Answer::Ran(_)
        ));
    }
}
