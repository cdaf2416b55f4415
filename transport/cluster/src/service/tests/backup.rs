//! The idempotency keys of a backup.

use super::{Harness, put, put_if, put_under};
use crate::service::backup_file::{self, Version};
use crate::service::{Answer, Command, Condition, Limits, Operation, Outcome, Service};

const START: u64 = 1_000_000;

fn add(amount: i64) -> Operation {
    Operation::Add {
        name: "n".into(),
        amount,
        guard: None,
    }
}

fn saved(old: &Harness, version: Version) -> Vec<u8> {
    let contents = old.service.contents();
    let pieces = backup_file::write(version, "c".into(), old.index, None, contents);
    pieces.flatten().collect()
}

/// Like a restore, this passes through a snapshot.
fn restored(old: &Harness) -> Harness {
    let (header, service) = backup_file::read_service(&saved(old, Version::Complete)[..]).unwrap();
    let snapshot = service.continue_with(header.limits, START).snapshot();
    Harness {
        service: Service::restore(&snapshot).unwrap(),
        index: START,
        now_ms: 0,
    }
}

#[test]
fn a_retry_after_a_restore_gets_the_first_answer() {
    let mut old = Harness::new();
    let token = old.token("disk", "ann", 1_000);
    let delete = Operation::Delete {
        key: "a".into(),
        condition: Condition::Always,
        guard: None,
    };
    let requests = [
        ("add", add(5)),
        ("overflow", add(i64::MAX)),
        ("put", put("a", "1")),
        ("mismatch", put_if("a", "2", Condition::Absent)),
        ("delete", delete),
        ("fenced", put_under("b", "1", "disk", token)),
    ];
    let answers = (requests.clone()).map(|(key, operation)| old.apply(Some(key), operation));
    let mut new = restored(&old);
    for ((key, operation), answer) in requests.into_iter().zip(answers) {
        let Answer::Ran(outcome) = answer else {
            panic!("{answer:?}");
        };
        assert_eq!(new.apply(Some(key), operation), Answer::Replayed(outcome));
    }
    assert_eq!(new.apply(Some("add"), add(6)), Answer::KeyReused);
    assert_eq!(new.service.counter("n"), old.service.counter("n"));
}

#[test]
fn no_answer_about_a_lease_is_restored() {
    let mut old = Harness::new();
    let acquire = |owner: &str| Operation::Acquire {
        name: "disk".into(),
        owner: owner.into(),
        ttl_ms: 1_000,
    };
    let renew = Operation::Renew {
        name: "disk".into(),
        token: 1,
        ttl_ms: 1_000,
    };
    let release = Operation::Release {
        name: "disk".into(),
        token: 1,
    };
    let requests = [
        ("granted", acquire("ann")),
        ("held", acquire("bob")),
        ("renewed", renew.clone()),
        ("unknown token", put_under("a", "1", "disk", 2)),
        ("released", release),
        ("lost", renew),
    ];
    for (key, operation) in requests {
        // Only version 1 stores the answer `Held`.
        old.apply_as(Command::encode_v1, Some(key), operation);
    }
    assert_eq!(old.service.sizes().idempotency_keys, 6);
    let mut new = restored(&old);
    assert_eq!(new.service.sizes().idempotency_keys, 0);
    assert_eq!(new.token("disk", "eve", 1_000), START + 1);
    let retry = new.apply(Some("granted"), acquire("ann"));
    assert!(
        matches!(retry, Answer::Ran(Outcome::Held { .. })),
        "{retry:?}"
    );
}

#[test]
fn a_restored_key_has_its_remaining_lifetime() {
    let mut old = Harness::new();
    for (now_ms, key) in [(0, "expired"), (100_000, "old"), (650_000, "young")] {
        old.now_ms = now_ms;
        old.apply(Some(key), add(1));
    }
    let mut new = restored(&old);
    for (now_ms, key, is_replayed) in [
        (0, "expired", false),
        (49_999, "old", true),
        (50_000, "old", false),
        (599_999, "young", true),
        (599_999, "expired", true),
        (600_000, "young", false),
    ] {
        new.now_ms = now_ms;
        let answer = new.apply(Some(key), add(1));
        let replayed = matches!(answer, Answer::Replayed(_));
        assert_eq!(replayed, is_replayed, "{key} at {now_ms}: {answer:?}");
    }
}

#[test]
fn keys_beyond_a_lowered_limit_are_restored() {
    let mut old = Harness::new();
    // They fill several pages of the store.
    let keys = Vec::from_iter((0..600).map(|key: u32| key.to_string()));
    for key in &keys {
        old.apply(Some(key), add(1));
    }
    old.run(Operation::SetLimits(Limits {
        idempotency_keys: 2,
        ..Limits::default()
    }));
    let mut new = restored(&old);
    for key in &keys {
        assert!(matches!(new.apply(Some(key), add(1)), Answer::Replayed(_)));
    }
    let refused = new.apply(Some("another"), add(1));
    assert!(matches!(refused, Answer::KeysFull { .. }), "{refused:?}");
}

#[test]
fn version_1_has_only_the_lines_that_0_1_4_reads() {
    let mut old = Harness::new();
    old.apply(Some("add"), add(5));
    let text = String::from_utf8(saved(&old, Version::WithoutIdempotencyKeys)).unwrap();
    let kinds = Vec::from_iter(text.lines().filter_map(|line| line.split('"').nth(1)));
    assert_eq!(kinds, ["backup", "counter", "end"]);
    assert!(text.starts_with(r#"{"backup":{"version":1,"#), "{text}");
}

#[test]
fn an_invalid_key_is_refused_despite_a_right_checksum() {
    let mut old = Harness::new();
    old.apply(Some("add"), add(5));
    let text = String::from_utf8(saved(&old, Version::Complete)).unwrap();
    let lines = Vec::from_iter(text.split_inclusive('\n'));
    let line = lines[2];
    for (changed, why) in [
        (line.repeat(2), "is repeated"),
        (line.replace("600000", "0"), "remaining_ms is 0"),
        (line.replace("600000", "600001"), "remaining_ms is 600001"),
        (
            line.replace("print\":\"", "print\":\"x"),
            "not a fingerprint",
        ),
        (line.replace("added", "granted"), "granted"),
    ] {
        let checked = [lines[0], &changed].concat();
        let blake3 = blake3::hash(checked.as_bytes());
        let file = format!(r#"{checked}{{"end":{{"blake3":"{blake3}"}}}}"#);
        let error = backup_file::read_service(file.as_bytes()).unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
}
