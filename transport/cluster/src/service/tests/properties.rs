//! Properties of random commands and random bytes.

use bytes::Bytes;
use proptest::prelude::*;
use quorate_clocks::Instant;
use quorate_test_kit::scaled;

use super::super::{Answer, Command, Condition, Guard, Limits, Operation, Outcome, Service};
use super::of_job;

fn name() -> impl Strategy<Value = String> {
    prop_oneof![4 => "[abc]", 1 => "[a-zé/]{1,12}"]
}

fn guard() -> impl Strategy<Value = Option<Guard>> {
    prop::option::weighted(
        0.4,
        (name(), 0..6_u64).prop_map(|(lease, token)| Guard { lease, token }),
    )
}

fn condition() -> impl Strategy<Value = Condition> {
    prop_oneof![
        3 => Just(Condition::Always),
        1 => (0..40_u64).prop_map(Condition::Revision),
        1 => Just(Condition::Exists),
        1 => Just(Condition::Absent),
    ]
}

fn operation() -> impl Strategy<Value = Operation> {
    let value = prop::collection::vec(any::<u8>(), 0..8).prop_map(Bytes::from);
    let ttl = 10..400_u64;
    prop_oneof![
        (name(), value, condition(), guard()).prop_map(|(key, value, condition, guard)| {
            Operation::Put {
                key,
                value,
                condition,
                guard,
            }
        }),
        (name(), condition(), guard()).prop_map(|(key, condition, guard)| Operation::Delete {
            key,
            condition,
            guard,
        }),
        (
            prop::collection::btree_set(0..40_u64, 2..5),
            name(),
            guard()
        )
            .prop_map(|(revisions, key, guard)| Operation::AtAny {
                revisions: revisions.into_iter().collect(),
                write: Box::new(Operation::Put {
                    key,
                    value: Bytes::new(),
                    condition: Condition::Always,
                    guard,
                }),
            }),
        (name(), any::<i64>(), guard()).prop_map(|(name, amount, guard)| Operation::Add {
            name,
            amount,
            guard,
        }),
        (name(), "[xy]", ttl.clone()).prop_map(|(name, owner, ttl_ms)| Operation::Acquire {
            name,
            owner,
            ttl_ms,
        }),
        (name(), 0..6_u64, ttl).prop_map(|(name, token, ttl_ms)| Operation::Renew {
            name,
            token,
            ttl_ms,
        }),
        (name(), 0..6_u64).prop_map(|(name, token)| Operation::Release { name, token }),
        ("[ab]", 1..4_u64, any::<bool>(), any::<bool>()).prop_map(|(name, token, runs, renews)| {
            let ttl_ms = 4_000;
            let request = if renews {
                Operation::Renew {
                    name,
                    token,
                    ttl_ms,
                }
            } else {
                Operation::Release { name, token }
            };
            of_job(runs, request)
        }),
        Just(Operation::Tick),
        ("[ab]", "[xy]", 10..400_u64).prop_map(|(name, owner, ttl_ms)| Operation::Queue {
            name,
            owner,
            ttl_ms,
        }),
        (0..6_u64).prop_map(|next| Operation::RaiseTokens { next }),
        (1..2_000_u64, 1..4_u32, 1..6_u32).prop_map(|(bytes, leases, idempotency_keys)| {
            Operation::SetLimits(Limits {
                bytes,
                leases,
                idempotency_keys,
            })
        }),
    ]
}

/// Stamps go back and forth, and sometimes past the retention of idempotency keys.
fn command() -> impl Strategy<Value = Command> {
    let stamp = prop_oneof![16 => 0..3_000_u64, 3 => 3_000..12_000_u64, 1 => 600_000..603_000_u64];
    (stamp, prop::option::of("[kl][0-3]"), operation()).prop_map(|(millis, key, operation)| {
        Command {
            stamp: Instant::from_millis(millis),
            idempotency_key: key,
            operation,
        }
    })
}

fn outcome() -> impl Strategy<Value = Outcome> {
    let numbers = (any::<u64>(), any::<u64>(), any::<u64>());
    prop_oneof![
        any::<u64>().prop_map(|revision| Outcome::Written { revision }),
        (any::<u64>(), any::<bool>())
            .prop_map(|(revision, existed)| Outcome::Deleted { revision, existed }),
        (any::<i64>(), any::<u64>())
            .prop_map(|(value, revision)| Outcome::Added { value, revision }),
        (name(), name(), numbers).prop_map(|(name, owner, (token, ttl_ms, revision))| {
            Outcome::Granted {
                name,
                owner,
                token,
                ttl_ms,
                revision,
            }
        }),
        (name(), any::<u64>(), any::<u64>()).prop_map(|(name, token, revision)| {
            Outcome::Released {
                name,
                token,
                revision,
            }
        }),
        any::<u64>().prop_map(|revision| Outcome::RevisionMismatch { revision }),
        any::<u64>().prop_map(|newest| Outcome::StaleToken { newest }),
        any::<u64>().prop_map(|newest| Outcome::UnknownToken { newest }),
        (name(), any::<u64>()).prop_map(|(holder, remaining_ms)| Outcome::Held {
            holder,
            remaining_ms,
        }),
        Just(Outcome::Lost),
        Just(Outcome::Overflow),
        Just(Outcome::Full),
        Just(Outcome::UnknownGrant),
        Just(Outcome::Ticked),
        any::<u64>().prop_map(|floor| Outcome::ForgottenFence { floor }),
    ]
}

/// An operation, and the earlier grant under which it runs.
fn fenced() -> impl Strategy<Value = (Operation, prop::sample::Index)> {
    let key = || "[a-l]";
    let condition = prop_oneof![Just(Condition::Always), Just(Condition::Absent)];
    let operation = prop_oneof![
        2 => ("[xyz]", 10..60_u64).prop_map(|(name, ttl_ms)| Operation::Acquire {
            name,
            owner: "ann".into(),
            ttl_ms,
        }),
        3 => (key(), condition).prop_map(|(key, condition)| Operation::Put {
            key,
            value: Bytes::new(),
            condition,
            guard: None,
        }),
        5 => key().prop_map(|key| Operation::Delete {
            key,
            condition: Condition::Always,
            guard: None,
        }),
    ];
    (operation, any::<prop::sample::Index>())
}

fn under(mut operation: Operation, under: Option<Guard>) -> Operation {
    if let Operation::Put { guard, .. } | Operation::Delete { guard, .. } = &mut operation {
        *guard = under;
    }
    operation
}

/// Applies commands of both versions, as after an upgrade.
fn replay(service: &mut Service, first: u64, commands: &[Command]) -> Vec<Answer> {
    let bytes = |index: u64, command: &Command| match index % 2 {
        0 => command.encode_v1(),
        _ => command.encode_v2(),
    };
    (first..)
        .zip(commands)
        .map(|(index, command)| service.apply(index, &bytes(index, command)))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(200)))]

    /// A replica that was restored from a snapshot gives the same answers, and has the same bytes,
    /// as one that was not.
    #[test]
    fn replicas_agree_whether_they_replay_or_restore(
        commands in prop::collection::vec(command(), 0..60),
        at in any::<prop::sample::Index>(),
    ) {
        let cut = at.index(commands.len() + 1);
        let (before, after) = commands.split_at(cut);
        let next = cut as u64 + 1;
        let mut one = Service::small();
        replay(&mut one, 1, before);
        let snapshot = one.snapshot();
        let mut other = Service::restore_small(&snapshot).unwrap();
        prop_assert_eq!(&other, &one);
        prop_assert_eq!(other.snapshot(), snapshot);
        prop_assert_eq!(replay(&mut one, next, after), replay(&mut other, next, after));
        prop_assert_eq!(one.snapshot(), other.snapshot());
        let restored = Service::restore_small(&other.snapshot()).unwrap();
        prop_assert_eq!(restored.digest(), one.digest());
    }

    /// Lists have the same entries as a filter over everything, in the order of the names.
    #[test]
    fn lists_begin_after_a_name_and_keep_to_the_prefix(
        commands in prop::collection::vec(command(), 0..60),
        prefix in "[abc]?",
        after in "[abc]?",
    ) {
        let mut service = Service::small();
        replay(&mut service, 1, &commands);
        let is_listed = |name: &&str| name.starts_with(&prefix) && *name > &after[..];
        let keys: Vec<_> = service.values.keys().map(|key| &key[..]).filter(is_listed).collect();
        let listed: Vec<_> = service.keys(&prefix, &after).map(|(key, ..)| key).collect();
        prop_assert_eq!(listed, keys);
        let leases = service.leases.leases(service.now);
        let leases: Vec<_> = leases.map(|lease| lease.name).filter(is_listed).collect();
        let listed: Vec<_> = service.leases(&prefix, &after).map(|(name, _)| name).collect();
        prop_assert_eq!(listed, leases);
    }

    /// A command with a key runs once, however often it is sent.
    #[test]
    fn a_keyed_increment_counts_once(keys in prop::collection::vec(0..8_u8, 1..40)) {
        let mut service = Service::small();
        for (index, key) in (1..).zip(&keys) {
            let command = Command {
                stamp: Instant::from_millis(index),
                idempotency_key: Some(format!("k{key}")),
                operation: Operation::Add { name: "n".into(), amount: 1, guard: None },
            };
            service.apply(index, &command.encode_v1());
        }
        let distinct: std::collections::BTreeSet<_> = keys.iter().collect();
        let (_, sum) = service.counter("n").unwrap();
        prop_assert_eq!(sum, distinct.len() as i64);
    }

    /// A key never accepts an older token than before, even after it was deleted and its fence was
    /// forgotten, or on a restored replica.
    #[test]
    fn a_key_never_goes_back_to_an_older_token(
        steps in prop::collection::vec(fenced(), 0..120),
        at in any::<prop::sample::Index>(),
    ) {
        let restored_at = at.index(steps.len() + 1);
        let mut one = Service::small();
        let mut other = Service::small();
        let mut grants = Vec::new();
        let mut seen = std::collections::BTreeMap::new();
        let mut floor = 0;
        for (number, (operation, grant)) in steps.into_iter().enumerate() {
            if number == restored_at {
                other = Service::restore_small(&one.snapshot()).unwrap();
                prop_assert_eq!(&other, &one);
            }
            let index = number as u64 + 1;
            let guard = (!grants.is_empty()).then(|| grant.get(&grants)).cloned();
            let operation = under(operation, guard.clone());
            let command = Command {
                stamp: Instant::from_millis(index * 10),
                idempotency_key: None,
                operation: operation.clone(),
            };
            let answer = one.apply(index, &command.encode_v1());
            prop_assert_eq!(&answer, &other.apply(index, &command.encode_v1()));
            let (Operation::Put { key, .. } | Operation::Delete { key, .. }) = operation else {
                if let Answer::Ran(Outcome::Granted { name, token, .. }) = answer {
                    grants.push(Guard { lease: name, token });
                }
                continue;
            };
            match (answer, guard) {
                (Answer::Ran(Outcome::Written { .. } | Outcome::Deleted { .. }), Some(guard)) => {
                    let before = seen.insert(key, guard.token).unwrap_or(0);
                    prop_assert!(guard.token >= before, "{} after {before}", guard.token);
                }
                (Answer::Ran(Outcome::ForgottenFence { floor: found }), _) => {
                    prop_assert!(found >= floor);
                    floor = found;
                }
                _ => {}
            }
        }
        prop_assert_eq!(one.snapshot(), other.snapshot());
        let restored = Service::restore_small(&other.snapshot()).unwrap();
        prop_assert_eq!(restored.digest(), one.digest());
        let gone = one.fences.iter().filter(|(name, _)| !one.fences.is_pinned(name));
        prop_assert!(gone.count() <= one.bounds.gone_fences as usize);
    }

    /// The tokens of successful writes to a key never decrease.
    #[test]
    fn accepted_tokens_of_a_key_never_decrease(
        commands in prop::collection::vec(command(), 0..80),
    ) {
        let mut service = Service::small();
        let mut newest = std::collections::BTreeMap::new();
        for (index, command) in (1..).zip(commands) {
            let command = Command { idempotency_key: None, ..command };
            let answer = service.apply(index, &command.encode_v1());
            if let (
                Operation::Put { key, guard: Some(guard), .. },
                Answer::Ran(Outcome::Written { .. }),
            ) = (&command.operation, &answer)
            {
                let before = newest.insert(key.clone(), guard.token).unwrap_or(0);
                prop_assert!(guard.token >= before, "{} after {before}", guard.token);
            }
        }
    }

    #[test]
    fn commands_and_outcomes_survive_their_bytes(command in command(), outcome in outcome()) {
        prop_assert_eq!(Command::decode(&command.encode_v1()), Ok(command.clone()));
        prop_assert_eq!(Command::decode(&command.encode_v2()), Ok(command));
        prop_assert_eq!(Outcome::decode(&outcome.encode()), Ok(outcome));
    }

    /// Random bytes are refused, or encode to the same bytes again.
    #[test]
    fn arbitrary_bytes_are_refused_or_canonical(
        mut bytes in prop::collection::vec(any::<u8>(), 0..120),
        versioned in any::<bool>(),
    ) {
        if let (Some(first), true) = (bytes.first_mut(), versioned) {
            // Commands have versions 1 to 5, outcomes have version 1, and snapshots 2 to 5.
            *first = 1 + *first % 5;
        }
        let bytes = Bytes::from(bytes);
        if let Ok(command) = Command::decode(&bytes) {
            prop_assert!([command.encode_v1(), command.encode_v2(), command.encode()].contains(&bytes));
        }
        if let Ok(outcome) = Outcome::decode(&bytes) {
            prop_assert_eq!(outcome.encode(), bytes.clone());
        }
        if let Ok(service) = Service::restore_small(&bytes) {
            prop_assert_eq!(service.snapshot(), bytes);
        }
    }

    /// The same for damaged and truncated snapshots.
    #[test]
    fn damaged_snapshots_are_refused_or_canonical(
        commands in prop::collection::vec(command(), 0..30),
        at in any::<prop::sample::Index>(),
        flip in 1..=255_u8,
    ) {
        let mut service = Service::small();
        replay(&mut service, 1, &commands);
        let snapshot = service.snapshot();
        let at = at.index(snapshot.len());
        prop_assert!(Service::restore_small(&snapshot.slice(..at)).is_err());
        let mut damaged = snapshot.to_vec();
        damaged[at] ^= flip;
        let damaged = Bytes::from(damaged);
        if let Ok(other) = Service::restore_small(&damaged) {
            prop_assert_eq!(other.snapshot(), damaged);
        }
    }
}
