//! The rules that a command of version 4 switches on.

use super::super::{Answer, Command, Condition, Limits, Operation, Outcome, Service};
use super::{Harness, put, put_under};

impl Harness {
    fn fair(limits: Limits) -> Self {
        let mut harness = Self::new();
        harness.run(Operation::SetLimits(limits));
        harness.apply_as(Command::encode, None, Operation::Tick);
        harness
    }

    /// Asks for the lease `l`, with the owner as the idempotency key. Returns the token, or the
    /// holder.
    fn ask(&mut self, owner: &str, waits: bool) -> Result<u64, String> {
        let key = Some(owner);
        let name = "l".into();
        let owner = owner.into();
        let ttl_ms = 60_000;
        let operation = if waits {
            Operation::Queue {
                name,
                owner,
                ttl_ms,
            }
        } else {
            Operation::Acquire {
                name,
                owner,
                ttl_ms,
            }
        };
        let answer = self.apply(key, operation);
        let restored = Service::restore_small(&self.service.snapshot()).unwrap();
        assert_eq!(restored, self.service);
        assert_eq!(restored.digest(), self.service.digest());
        let (Answer::Ran(outcome) | Answer::Replayed(outcome)) = answer else {
            panic!("{answer:?}")
        };
        match outcome {
            Outcome::Granted {
                token,
                ttl_ms: 60_000,
                ..
            } => Ok(token),
            Outcome::Held { holder, .. } => Err(holder),
            other => panic!("{other:?}"),
        }
    }

    /// Ann holds the lease with token 1, and the others wait.
    fn with_waiters(waiters: [&str; 2]) -> Self {
        let mut harness = Self::fair(Limits::default());
        assert_eq!(harness.ask("ann", false), Ok(1));
        for waiter in waiters {
            assert_eq!(harness.ask(waiter, true), Err("ann".into()));
        }
        harness
    }
}

fn release(token: u64) -> Operation {
    let name = "l".into();
    Operation::Release { name, token }
}

fn delete() -> Operation {
    Operation::Delete {
        key: "a".into(),
        condition: Condition::Always,
        guard: None,
    }
}

#[test]
fn waiters_are_served_in_order_and_nobody_overtakes() {
    let mut harness = Harness::with_waiters(["bob", "eve"]);
    harness.run(release(1));
    assert_eq!(harness.ask("eve", true), Err("bob".into()));
    assert_eq!(harness.ask("joe", false), Err("bob".into()));
    let late = harness.run(put_under("a", "1", "l", 1));
    assert_eq!(late, Outcome::StaleToken { newest: 2 });
    assert_eq!(harness.ask("bob", true), Ok(2));
    // Bob's lease expires while Eve retries.
    for _ in 0..14 {
        harness.now_ms += 4_000;
        assert_eq!(harness.ask("eve", true), Err("bob".into()));
    }
    harness.now_ms += 4_000;
    assert_eq!(harness.ask("joe", false), Err("eve".into()));
    assert_eq!(harness.ask("eve", true), Ok(3));
}

#[test]
fn a_dead_waiter_blocks_the_lease_for_five_seconds() {
    let mut harness = Harness::with_waiters(["bob", "eve"]);
    harness.run(release(1));
    harness.now_ms = 4_999;
    assert_eq!(harness.ask("eve", true), Err("bob".into()));
    harness.now_ms = 5_000;
    assert_eq!(harness.ask("eve", true), Ok(3));
}

#[test]
fn a_waiter_leaves_by_silence_or_by_a_request_that_does_not_wait() {
    let mut harness = Harness::with_waiters(["bob", "eve"]);
    harness.now_ms = 4_000;
    assert_eq!(harness.ask("eve", true), Err("ann".into()));
    harness.now_ms = 5_000;
    assert_eq!(harness.ask("eve", false), Err("ann".into()));
    harness.run(release(1));
    assert_eq!(harness.ask("joe", false), Ok(2));
}

#[test]
fn the_digest_covers_the_rules_and_the_order_of_the_waiters() {
    let digest = |waiters| Harness::with_waiters(waiters).service.digest();
    assert_ne!(digest(["bob", "eve"]), digest(["eve", "bob"]));
    assert_ne!(
        Harness::fair(Limits::default()).service.digest(),
        Service::small().digest()
    );
    // Nodes of different versions compare their digests.
    assert_eq!(digest(["bob", "eve"]), 3_684_084_840_576_909_457);
}

#[test]
fn waiters_do_not_count_as_leases() {
    let mut harness = Harness::fair(Limits {
        leases: 2,
        ..Limits::default()
    });
    for owner in ["ann", "bob", "eve"] {
        let _ = harness.ask(owner, true);
    }
    harness.token("m", "joe", 100);
    assert_eq!(harness.acquire("n", "joe", 100), Outcome::Full);
    assert_eq!(harness.service.waiters("l"), 2);
}

#[test]
fn leases_and_deletions_work_while_the_idempotency_keys_are_used_up() {
    let mut harness = Harness::new();
    harness.run(Operation::SetLimits(Limits {
        idempotency_keys: 1,
        ..Limits::default()
    }));
    harness.apply(Some("put"), put("a", "1"));
    let is_full = |answer| matches!(answer, Answer::KeysFull { .. });
    // Old log entries keep their results.
    assert!(is_full(harness.apply(Some("delete"), delete())));
    assert!(is_full(harness.apply(Some("release"), release(1))));
    harness.apply_as(Command::encode, None, Operation::Tick);
    assert!(is_full(harness.apply(Some("other"), put("a", "2"))));

    // The first answers are stored in the reserve, the others are not.
    for token in 1..5 {
        let owner = format!("owner{token}");
        let name = "l".to_owned();
        let ttl_ms = 60_000;
        for _retry in 0..2 {
            assert_eq!(harness.ask(&owner, false), Ok(token));
            let renew = Operation::Renew {
                name: name.clone(),
                token,
                ttl_ms,
            };
            assert!(!is_full(
                harness.apply(Some(&format!("renew{token}")), renew)
            ));
        }
        let released = harness.apply(Some(&format!("release{token}")), release(token));
        assert!(matches!(released, Answer::Ran(Outcome::Released { .. })));
    }

    let Answer::Ran(deleted) = harness.apply(Some("delete"), delete()) else {
        panic!("the deletion has not run")
    };
    harness.put("a", "3");
    assert_eq!(
        harness.apply(Some("delete"), delete()),
        Answer::Replayed(deleted)
    );
    assert_eq!(harness.value("a").unwrap(), "3");
}

#[test]
fn raising_the_tokens_keeps_the_grants_and_never_lowers_them() {
    let mut harness = Harness::new();
    harness.token("l", "ann", 100);
    for next in [500, 7] {
        harness.run(Operation::RaiseTokens { next });
    }
    assert_eq!(harness.token("m", "bob", 100), 500);
    assert!(
        harness
            .run(put_under("a", "1", "l", 1))
            .revision()
            .is_some()
    );
}
