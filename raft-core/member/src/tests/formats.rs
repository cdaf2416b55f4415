//! The bytes on disk and on the wire. Other versions read them, so a change here needs a new format
//! number.

use std::time::Duration;

use expect_test::expect;
use quorate_raft_node::StateMachine;
use quorate_tcp::Origin;

use super::format_2::{stamped, switch};
use super::notes::Disk;
use super::*;
use crate::answer::Failure;
use crate::calls::{self, Topic};
use crate::entry::SessionLimits;
use crate::replica::Replica;
use crate::serve::{Ask, Reply};
use crate::{GroupId, Index, NodeId};

/// One line for each item: words as text, and other bytes as hex.
pub(super) fn show(items: impl IntoIterator<Item: AsRef<[u8]>>) -> String {
    let is_letter = |byte: &u8| byte.is_ascii_alphabetic() || *byte == b'_';
    let line = |bytes: &[u8]| {
        let runs = bytes.chunk_by(|a, b| is_letter(a) == is_letter(b));
        let runs = runs.map(|run| match run {
            [first, _, ..] if is_letter(first) => format!("'{}'", run.escape_ascii()),
            _ => Vec::from_iter(run.iter().map(|byte| format!("{byte:02x}"))).concat(),
        });
        Vec::from_iter(runs).join(" ") + "\n"
    };
    items.into_iter().map(|item| line(item.as_ref())).collect()
}

/// One entry of each kind. The last one is a write.
fn entries() -> [Entry; 6] {
    let session = Ledger::new().open(7);
    let limits = SessionLimits::default();
    let elapsed = Duration::from_secs(75);
    let fenced = Command {
        token: Some(300),
        ..numbered(2, 3, 4)
    };
    [
        Entry::Open { key: 7 },
        Entry::Lead { floor: 300, limits },
        Entry::Tick { elapsed },
        Entry::Versions(vec![(NodeId(1), 2), (NodeId(2), 1)]),
        write(session, 0, plain()),
        write(session, 1, fenced),
    ]
}

#[test]
fn entries_keep_their_bytes() {
    expect![[r#"
        01000700000000000000
        0102ac02808004c0cf24
        0103f8c904
        010401020201
        0101010700000000000000000001000005
        0101010700000000000000010101ac020102030400000000000000000000000000000005
    "#]]
    .assert_eq(&show(entries().map(|entry| entry.encode())));
    for entry in entries() {
        assert_eq!(Entry::decode(&entry.encode()), Some(entry));
    }
    for foreign in [&[][..], &[2, 3, 0], &[1, 5], &[1, 3, 0, 0], &[1, 0, 7]] {
        assert_eq!(Entry::decode(&Bytes::from_static(foreign)), None);
    }
}

#[test]
fn entries_of_format_2_keep_their_bytes() {
    let first = Replica::first(Counter::default()).as_first().unwrap();
    let entries = [
        switch(Encoding::First),
        Entry::Format {
            encoding: Encoding::Second,
            stamp: 9,
            first,
        },
        write(Ledger::new().open(7), 0, stamped(9)),
    ];
    expect![[r#"
        0105010900000000000000
        010502090000000000000001000000c181a3 'sum' 00
        01060900000000000000010700000000000000000001000005
    "#]]
    .assert_eq(&show(entries.iter().map(Entry::encode)));
    for entry in entries {
        assert_eq!(Entry::decode(&entry.encode()), Some(entry));
    }
}

#[test]
fn a_snapshot_keeps_its_bytes_and_its_sessions() {
    let mut replica = Replica::first(Counter::default());
    for (index, entry) in (1..).zip(entries()) {
        replica.apply(Index(index), &entry.encode());
    }
    expect![[r#"
        0101000000120100000000000086a8 'sessions' c49e01000001000000000000 70 c9b28b000000001000000000000000093d0000000000001000000000000000008000000000000000001000000000002e 'Yv' 11000000020000000000000001000000000000000100000000000000009e22299d0000000100 70 c9b28b000000000100000000000000000000000000000001000000000000000100000000000000000200000000000000000a0000000000000000a4 'keys' 810107a7 'writers' 810283a6 'number' 03ab 'fingerprint' c41000000000000000000000000000000004a7 'outcome' c402000aa7 'version' 01a9 'announced' 92920102920201a5 'token' cd012c81a3 'sum' 0a
    "#]].assert_eq(&show([replica.snapshot()]));

    let mut restored = Replica::first(Counter::default());
    restored.restore(&replica.snapshot()).unwrap();
    assert_eq!(restored.snapshot(), replica.snapshot());
    let [.., retry] = entries();
    assert_eq!(restored.apply(Index(7), &retry.encode()), response(10));
    assert_eq!(restored.app::<Counter>().sum, 10);
}

#[test]
fn notes_keep_their_bytes() {
    let mut disk = Disk::new();
    for entry in entries() {
        disk.apply(&entry);
    }
    expect![[r#"
        0100010186a8 'sessions' c48b01000001000000000000 70 c9b28b000000001000000000000000093d0000000000001000000000000000008000000000000000001000000000000000000000000002000000000000000100000000000000010000000000000000 70 c9b28b0000000100 70 c9b28b000000000000000000000000000000000000000000000000000000000000000000000000a4 'keys' 810107a7 'writers' 80a7 'version' 01a9 'announced' 90a5 'token' 00
        010101020a0102ac02808004c0cf2400
        01020103050103f8c90400
        010301040601040102020100
        010401051001010107000000000000000000010000020001
        01050106230101010700000000000000010101ac0201020304000000000000000000000000000000020002
    "#]].assert_eq(&show(disk.saved));
}

#[tokio::test]
async fn calls_keep_their_bytes() {
    let recorder = Arc::new(Recorder::default());
    let mut link = link();
    link.calls = recorder.clone();
    let [.., Entry::Write(ticket, _)] = entries() else {
        unreachable!();
    };
    let since = 1;
    let command = plain().bytes;
    let write = Ask::Write {
        ticket,
        since,
        command: command.clone(),
    };
    let read = Ask::Read { since, command };
    let pinned = Ask::Pinned(Some(3), Box::new(Ask::Card));
    for ask in [Ask::Members, Ask::Open { key: 7 }, write, read, pinned] {
        let asked = link.ask::<_, Reply>("n1:1", Topic::Commands, &ask, PATIENCE);
        assert!(asked.await.is_err());
        link.group = Some(GroupId(9));
    }
    let requests = recorder.0.lock().unwrap().clone();
    expect![[r#"
        010000a7 'Members'
        010001090000000000000081a4 'Open' 81a3 'key' 07
        010001090000000000000081a5 'Write' 83a6 'ticket' 83a7 'session' 82a2 'id' 01a3 'key' 07a8 'sequence' 01aa 'first_open' 01a5 'since' 01a7 'command' c40105
        010001090000000000000081a4 'Read' 82a5 'since' 01a7 'command' c40105
        010001090000000000000081a6 'Pinned' 92c41000000000000000000000000000000003a4 'Card'
    "#]].assert_eq(&show(&requests));

    let reply = |answer| calls::reply(&Reply::Answer(answer));
    let mut answers = Vec::new();
    for result in [
        calls::reply(&Reply::Members(vec!["n1:1".to_owned()])),
        calls::reply(&Reply::TooOld(NodeId(2))),
        reply(Effect::Number(1)),
        reply(response(5)),
        reply(Effect::Settled(Failure::NumberUsed(3).into())),
        reply(Effect::NoSession),
        Err(CallError::NotSent("later".to_owned())),
        Err(CallError::Refused("never".to_owned())),
    ] {
        let answer = calls::answer(Origin::Client, requests[0].clone(), |_| async { result });
        answers.push(answer.await);
    }
    expect![[r#"
        0081a7 'Members' 91a4 6e 313a31
        0081a6 'TooOld' 02
        0081a6 'Answer' 81a6 'Number' 01
        0081a6 'Answer' 81a7 'Settled' c4020005
        0081a6 'Answer' 81a7 'Settled' c40e0181aa 'NumberUsed' 03
        0081a6 'Answer' a9 'NoSession'
        01 'later'
        02 'never'
    "#]]
    .assert_eq(&show(answers));
}

#[tokio::test]
async fn an_unreadable_request_is_known_by_its_tag_or_by_the_phrase_of_0_1_4() {
    let ask = async |answer: Bytes| {
        let link = Link {
            calls: Arc::new(Canned(answer)),
            ..link()
        };
        let asked = link.ask::<_, ()>("n1:1", Topic::Clock, &(), PATIENCE);
        asked.await.unwrap_err()
    };
    let ours = calls::answer(
        Origin::Node,
        b"\x01\xff\0"[..].into(),
        async |_| unreachable!(),
    )
    .await;
    let text = "cannot read the request (format 1, topic 255). Upgrade quorate-raft on this member";
    assert_eq!(ours, format!("\x04{text}"));
    for answer in [ours, "\x04reworded".into(), format!("\x02{text}").into()] {
        let error = ask(answer).await;
        assert!(calls::is_too_new(&error), "{error:?}");
    }
    // The member has read the request, and quotes another process.
    let error = ask(format!("\x02n2:1: {text}").into()).await;
    assert!(matches!(error, CallError::Refused(_)), "{error:?}");
}
