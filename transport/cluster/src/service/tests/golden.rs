//! The bytes of commands, outcomes and snapshots. They must not change, because they are in logs on
//! disks.

use quorate_clocks::Instant;

use super::super::{Command, Condition, Guard, Limits, Operation, Outcome, Service};
use super::{Harness, of_job, put_under};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[track_caller]
fn command(key: Option<&str>, operation: Operation, expected: &str) {
    let command = Command {
        stamp: Instant::from_nanos(0x0102_0304_0506_0708),
        idempotency_key: key.map(str::to_owned),
        operation,
    };
    let expected = expected.replace(' ', "");
    assert_eq!(hex(&command.encode_v1()), expected);
    assert_eq!(Command::decode(&command.encode_v1()), Ok(command.clone()));
    // Version 2 has the same bytes.
    assert_eq!(hex(&command.encode_v2()), format!("02{}", &expected[2..]));
    assert_eq!(Command::decode(&command.encode_v2()), Ok(command));
}

#[test]
fn commands() {
    let guard = || {
        Some(Guard {
            lease: "l".into(),
            token: 9,
        })
    };
    command(
        Some("k1"),
        Operation::Put {
            key: "a".into(),
            value: "xyz".into(),
            condition: Condition::Revision(5),
            guard: guard(),
        },
        "01 0807060504030201 02006b31 00 010061 0300000078797a 010500000000000000 01 01006c \
         0900000000000000",
    );
    command(
        None,
        Operation::Put {
            key: "a".into(),
            value: "".into(),
            condition: Condition::Absent,
            guard: None,
        },
        "01 0807060504030201 0000 00 010061 00000000 03 00",
    );
    command(
        None,
        Operation::Delete {
            key: "a".into(),
            condition: Condition::Exists,
            guard: None,
        },
        "01 0807060504030201 0000 01 010061 02 00",
    );
    command(
        None,
        Operation::Add {
            name: "n".into(),
            amount: -2,
            guard: guard(),
        },
        "01 0807060504030201 0000 02 01006e feffffffffffffff 01 01006c 0900000000000000",
    );
    command(
        None,
        Operation::Acquire {
            name: "l".into(),
            owner: "ann".into(),
            ttl_ms: 1_000,
        },
        "01 0807060504030201 0000 03 01006c 0300616e6e e803000000000000",
    );
    command(
        None,
        Operation::Renew {
            name: "l".into(),
            token: 9,
            ttl_ms: 1_000,
        },
        "01 0807060504030201 0000 04 01006c 0900000000000000 e803000000000000",
    );
    command(
        None,
        Operation::AtAny {
            revisions: vec![5, 9],
            write: Box::new(Operation::Delete {
                key: "a".into(),
                condition: Condition::Always,
                guard: None,
            }),
        },
        "01 0807060504030201 0000 06 02 0500000000000000 0900000000000000 01 010061 00 00",
    );
    command(
        None,
        Operation::Release {
            name: "l".into(),
            token: 9,
        },
        "01 0807060504030201 0000 05 01006c 0900000000000000",
    );
    command(None, Operation::Tick, "01 0807060504030201 0000 07");
}

#[test]
fn version_4_of_commands_and_snapshots() {
    let queue = Operation::Queue {
        name: "l".into(),
        owner: "ann".into(),
        ttl_ms: 1_000,
    };
    let mut service = Service::small();
    for (operation, expected) in [
        (Operation::Tick, "07"),
        (Operation::RaiseTokens { next: 9 }, "0a 0900000000000000"),
        (queue, "09 01006c 0300616e6e e803000000000000"),
    ] {
        let command = Command {
            stamp: Instant::from_nanos(1),
            idempotency_key: None,
            operation,
        };
        let expected = format!("04 0100000000000000 0000 {expected}").replace(' ', "");
        assert_eq!(hex(&command.encode()), expected);
        service.apply(1, &command.encode());
        assert_eq!(Command::decode(&command.encode()), Ok(command));
    }
    let waiter = Command {
        stamp: Instant::from_nanos(1),
        idempotency_key: Some("k".into()),
        operation: Operation::Queue {
            name: "l".into(),
            owner: "bob".into(),
            ttl_ms: 1_000,
        },
    };
    service.apply(2, &waiter.encode());
    let written = bytes::Bytes::from_static(include_bytes!("snapshot-4"));
    assert_eq!(hex(&service.snapshot()), hex(&written));
    assert_eq!(Service::restore_small(&written).unwrap().waiters("l"), 1);
}

#[test]
fn version_5_of_commands_and_snapshots() {
    let name = || "l".to_owned();
    let token = 9;
    let renew = Operation::Renew {
        name: name(),
        token,
        ttl_ms: 1_000,
    };
    let release = |token| Operation::Release {
        name: name(),
        token,
    };
    let mut service = Service::restore_small(&include_bytes!("snapshot-4")[..].into()).unwrap();
    for (operation, version, expected) in [
        (
            of_job(true, renew),
            5,
            "0b 01 04 01006c 0900000000000000 e803000000000000",
        ),
        (
            of_job(false, release(8)),
            5,
            "0b 00 05 01006c 0800000000000000",
        ),
        (release(token), 4, "05 01006c 0900000000000000"),
    ] {
        let command = Command {
            stamp: Instant::from_nanos(1),
            idempotency_key: None,
            operation,
        };
        let expected = format!("0{version} 0100000000000000 0000 {expected}").replace(' ', "");
        assert_eq!(hex(&command.encode()), expected);
        service.apply(3, &command.encode());
        assert_eq!(Command::decode(&command.encode()), Ok(command));
    }
    let written = bytes::Bytes::from_static(include_bytes!("snapshot-5"));
    assert_eq!(hex(&service.snapshot()), hex(&written));
    assert_eq!(Service::restore_small(&written), Ok(service));
}

#[test]
fn limits_in_commands_and_snapshots() {
    let limits = Limits {
        bytes: 1 << 30,
        leases: 7,
        idempotency_keys: 9,
    };
    let command = Command {
        stamp: Instant::from_nanos(1),
        idempotency_key: None,
        operation: Operation::SetLimits(limits),
    };
    let fields = "0000004000000000 07000000 09000000";
    let expected = format!("03 0100000000000000 0000 08 {fields}").replace(' ', "");
    assert_eq!(hex(&command.encode_v1()), expected);
    assert_eq!(hex(&command.encode_v2()), expected);
    assert_eq!(Command::decode(&command.encode_v1()), Ok(command.clone()));

    let mut service = Service::small();
    service.apply(1, &command.encode_v1());
    let snapshot = service.snapshot();
    let expected = format!("03 0100000000000000 {fields}").replace(' ', "");
    assert!(hex(&snapshot).starts_with(&expected));
    assert_eq!(Service::restore_small(&snapshot).unwrap().limits(), limits);
}

#[test]
fn outcomes() {
    for (outcome, expected) in [
        (Outcome::Written { revision: 7 }, "01 00 0700000000000000"),
        (
            Outcome::Deleted {
                revision: 7,
                existed: true,
            },
            "01 01 0700000000000000 01",
        ),
        (
            Outcome::Added {
                value: -1,
                revision: 7,
            },
            "01 02 ffffffffffffffff 0700000000000000",
        ),
        (
            Outcome::Granted {
                name: "l".into(),
                owner: "ann".into(),
                token: 9,
                ttl_ms: 1_000,
                revision: 7,
            },
            "01 03 01006c 0300616e6e 0900000000000000 e803000000000000 0700000000000000",
        ),
        (
            Outcome::Released {
                name: "l".into(),
                token: 9,
                revision: 7,
            },
            "01 04 01006c 0900000000000000 0700000000000000",
        ),
        (
            Outcome::RevisionMismatch { revision: 7 },
            "01 05 0700000000000000",
        ),
        (Outcome::StaleToken { newest: 9 }, "01 06 0900000000000000"),
        (
            Outcome::UnknownToken { newest: 9 },
            "01 07 0900000000000000",
        ),
        (
            Outcome::Held {
                holder: "ann".into(),
                remaining_ms: 10,
            },
            "01 08 0300616e6e 0a00000000000000",
        ),
        (Outcome::Lost, "01 09"),
        (Outcome::Overflow, "01 0a"),
        (Outcome::Full, "01 0b"),
        (Outcome::UnknownGrant, "01 0c"),
        (Outcome::Ticked, "01 0e"),
        (
            Outcome::ForgottenFence { floor: 9 },
            "01 0d 0900000000000000",
        ),
    ] {
        assert_eq!(hex(&outcome.encode()), expected.replace(' ', ""));
        assert_eq!(Outcome::decode(&outcome.encode()), Ok(outcome));
    }
}

/// Without the snapshots of the lease table and the key store, whose crates test their bytes.
#[test]
fn a_snapshot() {
    let mut log = Harness::new();
    log.now_ms = 1;
    let ended = log.token("e", "ann", 1_000);
    log.run(Operation::Release {
        name: "e".into(),
        token: ended,
    });
    let token = log.token("l", "ann", 1_000);
    log.run(put_under("a", "xyz", "l", token));
    for key in ["g", "g1", "g2", "g3", "g4"] {
        log.run(put_under(key, "", "l", token));
        log.run(Operation::Delete {
            key: key.into(),
            condition: Condition::Always,
            guard: None,
        });
    }
    log.run(Operation::Add {
        name: "n".into(),
        amount: 5,
        guard: None,
    });
    let snapshot = hex(&log.service.snapshot());
    let expected = "02 40420f0000000000 \
        01000000 010061 0400000000000000 0300000078797a \
        01000000 01006e 0f00000000000000 0500000000000000 \
        01000000 00 010061 0200000000000000 \
        0200000000000000 \
        04000000 00 02006731 0200000000000000 00 02006732 0200000000000000 \
                 00 02006733 0200000000000000 00 02006734 0200000000000000 \
        01000000 010065 0100000000000000"
        .replace(' ', "");
    assert!(snapshot.starts_with(&expected), "{snapshot}");
    let restored = Service::restore_small(&log.service.snapshot()).unwrap();
    assert_eq!(restored, log.service);
}
