//! Snapshots of client sessions.

use expect_test::expect;
use proptest::prelude::*;
use quorate_idempotency::{
    ClientSessions, Fingerprint, SessionBegin, SessionRequest, SessionRestoreError,
};

use super::{at, limits, request, text};

/// A session with a request in each state, one that replaced another, and one that has ended.
fn sample() -> ClientSessions {
    let mut sessions = ClientSessions::new(limits());
    let over = sessions.open(at(1)).unwrap();
    let session = sessions.open(at(2)).unwrap();
    let replaced = sessions.open(at(3)).unwrap();
    for sequence in 4..8 {
        let request = SessionRequest {
            fingerprint: (sequence == 6).then_some(Fingerprint(0x0123_4567_89ab_cdef)),
            ..request(session, sequence, 4)
        };
        assert_eq!(sessions.begin(at(3), &request), Ok(SessionBegin::Run));
    }
    for (sequence, response) in [(4, "lost"), (5, "lost"), (6, "0123456789")] {
        sessions
            .complete(at(3), session, sequence, text(response))
            .unwrap();
    }
    sessions.reopen(at(63), replaced).unwrap();
    assert_eq!(sessions.deadline(over), None);
    assert_eq!(sessions.len(), 3);
    sessions
}

/// Later versions must read these bytes.
#[test]
fn version_1_is_pinned() {
    let bytes = sample().snapshot();
    let hex: String = bytes
        .chunks(16)
        .map(|line| {
            line.iter()
                .map(|byte| format!("{byte:02x}"))
                .collect::<String>()
                + "\n"
        })
        .collect();
    expect![[r#"
        010400000000000000005847f80d0000
        00080000000000000018000000000000
        0003000000000000000c000000000000
        001e0000000000000000b617ab0e0000
        00050000000000000003000000000000
        0001000000000000000022e2330e0000
        00010022e2330e000000000000000000
        00000000000000000000000000000000
        00000000000000000000000200000000
        00000000b617ab0e0000000100ec7c6f
        0e000000000400000000000000010000
        00000000000700000000000000000100
        000000000000060000000000000001ef
        cdab896745230100000000000000000a
        00000000000000303132333435363738
        39020000000000000004000000000000
        00050000000000000004000000000000
        00000e5fa31c00000001000e5fa31c00
        00000103000000000000000000000000
        00000000000000000000000000000000
        0000000000000000000000
    "#]]
    .assert_eq(&hex);
    expect!["d04b8fb92450f7b27aefcc0f9794a60e"].assert_eq(&sample().digest().to_string());
}

/// Lengths are checked before memory is allocated.
#[test]
fn cut_and_overlong_snapshots() {
    let bytes = sample().snapshot();
    assert_eq!(ClientSessions::restore(&bytes), Ok(sample()));
    for len in 0..bytes.len() {
        let error = ClientSessions::restore(&bytes[..len]).unwrap_err();
        assert!(
            matches!(error, SessionRestoreError::Truncated { .. }),
            "{len}: {error}"
        );
    }
    let longer = [&bytes[..], &[0]].concat();
    let error = ClientSessions::restore(&longer);
    assert_eq!(error, Err(SessionRestoreError::Trailing { left: 1 }));
    let mut newer = bytes.to_vec();
    newer[0] = 2;
    let error = ClientSessions::restore(&newer).unwrap_err();
    expect![
        "the snapshot has version 2, but this program reads versions up to 1. Use a newer program"
    ]
    .assert_eq(&error.to_string());
    let mut many = bytes.to_vec();
    many[73..81].fill(0xff);
    let error = ClientSessions::restore(&many).unwrap_err();
    expect![
        "the snapshot is truncated: 18446744073709551615 bytes are needed at byte 81, and 250 are \
         left"
    ]
    .assert_eq(&error.to_string());
}

/// Every changed byte is refused or gives another valid snapshot. All rules appear among the
/// refusals.
#[test]
fn each_byte_changed() {
    let bytes = sample().snapshot();
    let mut refusals = std::collections::BTreeSet::new();
    for at in 1..bytes.len() {
        for byte in 0..=u8::MAX {
            let mut changed = bytes.to_vec();
            changed[at] = byte;
            match ClientSessions::restore(&changed) {
                Ok(sessions) => assert_eq!(sessions.snapshot(), changed),
                Err(SessionRestoreError::Invalid { what, .. }) => {
                    refusals.insert(what);
                }
                Err(_) => {}
            }
        }
    }
    let refusals: Vec<_> = refusals
        .into_iter()
        .map(|what| format!("{what}\n"))
        .collect();
    expect![[r#"
        a replaced session must be an earlier one that has ended
        a request must be in one list only
        a request must not be acknowledged
        a session must be queued by its deadline
        a session without a running request must be queued
        an option must start with 0 or 1
        ids must ascend from 1 to below the next id
        requests must ascend
        the next id must be at least 1
    "#]]
    .assert_eq(&refusals.concat());
}

proptest! {
    #[test]
    fn no_bytes_panic(changes in proptest::collection::vec((1..400usize, any::<u8>()), 0..6)) {
        let mut bytes = sample().snapshot().to_vec();
        for (at, byte) in changes {
            if let Some(changed) = bytes.get_mut(at) {
                *changed = byte;
            }
        }
        if let Ok(mut sessions) = ClientSessions::restore(&bytes) {
            prop_assert_eq!(&sessions.snapshot()[..], &bytes[..]);
            // Restored sessions work without a panic.
            let _ = sessions.begin(at(70), &request(quorate_idempotency::SessionId(2), 9, 6));
            let _ = sessions.complete(at(70), quorate_idempotency::SessionId(2), 9, text("abc"));
            let _ = sessions.expire(at(1_000_000), 100);
            let _ = sessions.open(at(1_000_000));
        }
    }
}
