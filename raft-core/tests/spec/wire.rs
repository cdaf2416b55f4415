//! The encoding of messages: golden bytes, round trips and invalid input.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use proptest::prelude::*;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::wire::{
    decode_entries, decode_membership, encode_entries, encode_membership, entries_len,
    membership_len,
};
use quorate_raft_core::{
    Admission, Append, AppendOutcome, AppendReply, Commit, Config, DiskId, DiskRecord, Entries,
    Entry, Greeting, Heartbeat, HeartbeatReply, Identity, Index, Introduction, Membership, Message,
    Payload, Position, ProposeReply, ProposeRequest, QuorumSet, Raft, ReadReply, ReadRequest,
    Recovered, SnapshotChunk, SnapshotReply, StateDigest, Term, TimeoutNow, VoteReply, VoteRequest,
};
use quorate_test_kit::scaled;
use quorate_transport::bulk::{BulkMessage, TransferId};
use quorate_transport::{Pieces, Wire, WireError};

fn encode(message: &Message) -> Bytes {
    let mut out = BytesMut::new();
    message.encode(&mut out);
    assert_eq!(out.len(), message.encoded_len());
    let mut pieces = Pieces::new();
    message.encode_pieces(Message::VERSION, &mut pieces);
    assert_eq!(pieces.copy_to_bytes(pieces.remaining()), out);
    // This number must stay for the messages that version 4 has, because there is no handshake.
    assert_eq!(
        message.to_bytes(),
        [&[message.since().max(4), message.kind()], &out[..]].concat()
    );
    assert_eq!(
        Message::from_bytes(message.to_bytes()).as_ref(),
        Ok(message)
    );
    out.freeze()
}

pub(super) fn at(index: u64, term: u64) -> Position {
    Position {
        term: Term(term),
        index: Index(index),
    }
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// These bytes never change: a later version gets its own.
#[test]
fn the_messages_of_the_paper_have_these_bytes() {
    let entry = Entry {
        position: at(8, 3),
        payload: Payload::Command(Bytes::from_static(b"hi")),
    };
    let empty = Entry {
        position: at(9, 3),
        payload: Payload::Empty,
    };
    let append = Append {
        term: Term(3),
        previous: at(7, 2),
        commit: Index(6),
        entries: vec![entry, empty].into(),
    };
    // 100,000 entries as a witness receives them. One has an older term, and one is a membership.
    let empty_at = |index| Entry {
        position: at(index, if index == 8 { 2 } else { 3 }),
        payload: Payload::Empty,
    };
    let named = Entry {
        position: at(100_007, 3),
        payload: Payload::Membership(Membership::of_voters([NodeId(1)]).unwrap()),
    };
    let to_witness = Append {
        term: Term(3),
        previous: at(7, 2),
        commit: Index(6),
        entries: (8..100_007).map(empty_at).chain([named]).collect(),
    };
    let vote = VoteRequest {
        term: Term(3),
        last: at(7, 2),
        is_transfer: false,
    };
    let transfer = VoteRequest {
        is_transfer: true,
        ..vote
    };
    let reply = VoteReply {
        term: Term(3),
        asked: Term(4),
        granted: true,
    };
    let rejected = AppendOutcome::Rejected {
        previous: Index(7),
        hint: at(5, 1),
    };
    let voters = QuorumSet::weighted([(NodeId(1), 1), (NodeId(2), 5)]).unwrap();
    let group = QuorumSet::majority([NodeId(3)]).unwrap();
    let groups = QuorumSet::majority_of([voters, group]).unwrap();
    let membership = Membership::new(groups)
        .with_learners([NodeId(9)])
        .unwrap()
        .with_witnesses([NodeId(1)])
        .unwrap();
    let chunk = SnapshotChunk {
        term: Term(3),
        position: at(7, 2),
        membership,
        total: 10,
        offset: 4,
        data: Bytes::from_static(b"xyz"),
    };
    let golden = [
        (
            1,
            Message::PreVote(vote),
            "03000000000000000200000000000000070000000000000000",
        ),
        (
            2,
            Message::PreVoteReply(reply),
            "0300000000000000040000000000000001",
        ),
        (
            3,
            Message::Vote(transfer),
            "03000000000000000200000000000000070000000000000001",
        ),
        (
            3,
            Message::Vote(vote),
            "03000000000000000200000000000000070000000000000000",
        ),
        (
            4,
            Message::VoteReply(reply),
            "0300000000000000040000000000000001",
        ),
        (
            5,
            Message::Append(append),
            "030000000000000002000000000000000700000000000000060000000000000002000000\
             03000000000000000800000000000000010200000068690300000000000000090000000000\
             00000000000000",
        ),
        (
            5,
            Message::Append(to_witness),
            "030000000000000002000000000000000700000000000000060000000000000003000000\
             020000000000000008000000000000000000000000\
             03000000000000000900000000000000009d860100\
             0300000000000000a786010000000000021a000000\
             0001000000010000000001000000000000000000000000000000",
        ),
        (
            6,
            Message::AppendReply(AppendReply {
                term: Term(3),
                outcome: AppendOutcome::Matched { index: Index(8) },
            }),
            "0300000000000000000800000000000000",
        ),
        (
            6,
            Message::AppendReply(AppendReply {
                term: Term(3),
                outcome: rejected,
            }),
            "030000000000000001070000000000000001000000000000000500000000000000",
        ),
        (
            6,
            Message::AppendReply(AppendReply {
                term: Term(3),
                outcome: AppendOutcome::Lost {
                    held: Index(7),
                    last: at(5, 1),
                },
            }),
            "030000000000000002070000000000000001000000000000000500000000000000",
        ),
        (
            11,
            Message::Commit(Commit {
                term: Term(3),
                commit: Index(6),
            }),
            "03000000000000000600000000000000",
        ),
        (
            7,
            Message::Heartbeat(Heartbeat {
                term: Term(3),
                commit: Index(6),
                round: 9,
                mark: 10,
                mark_commit: Index(11),
            }),
            "0300000000000000060000000000000009000000000000000a000000000000000b00000000000000",
        ),
        (
            8,
            Message::HeartbeatReply(HeartbeatReply {
                term: Term(3),
                round: 9,
                mark: 10,
            }),
            "030000000000000009000000000000000a00000000000000",
        ),
        (
            9,
            Message::SnapshotChunk(Box::new(chunk)),
            "03000000000000000200000000000000070000000000000000020000000100000001020000000100000000\
             01000000000000000500000000020000000000000001000000010100000001000000000300000000000000\
             0100000009000000000000000100000001000000000000000a0000000000000004000000000000000300\
             000078797a",
        ),
        (
            12,
            Message::TimeoutNow(TimeoutNow {
                term: Term(3),
                last: at(7, 2),
                mark: 10,
            }),
            "0300000000000000020000000000000007000000000000000a00000000000000",
        ),
        (
            13,
            Message::ReadRequest(ReadRequest {
                term: Term(3),
                number: 4,
            }),
            "03000000000000000400000000000000",
        ),
        (
            14,
            Message::ReadReply(ReadReply {
                term: Term(3),
                number: 4,
                index: None,
            }),
            "0300000000000000040000000000000000",
        ),
        (
            14,
            Message::ReadReply(ReadReply {
                term: Term(3),
                number: 4,
                index: Some(Index(7)),
            }),
            "03000000000000000400000000000000010700000000000000",
        ),
        (
            10,
            Message::SnapshotReply(SnapshotReply {
                term: Term(3),
                position: at(7, 2),
                next: 7,
            }),
            "0300000000000000020000000000000007000000000000000700000000000000",
        ),
    ];
    for (kind, message, bytes) in golden {
        assert_eq!(message.kind(), kind);
        assert_eq!(hex(&encode(&message)), bytes, "{message:?}");
        assert_eq!(Message::decode(4, kind, encode(&message)), Ok(message));
    }
}

fn introduction() -> Introduction {
    Introduction {
        disk: DiskId(0x0102),
        admitted_since: Some(Index(7)),
        wants_answer: true,
        founders: Membership::of_voters([NodeId(1)]).unwrap(),
        term: Term(3),
        address: "a:1".into(),
        client_address: "b:2".into(),
        leader: Some((NodeId(2), "c:3".into())),
        your_disk: Some(DiskId(0x0304)),
        decision: Admission::Member,
        decided_at: Index(9),
    }
}

/// The length of an introduction without members, addresses and optional fields.
const SHORT_BYTES: usize = 56;

/// A greeting from a cluster without an id. Only its bytes can set `answer`.
pub(super) fn greeting_of(introduction: Introduction, answer: u64) -> Message {
    let mut bytes = BytesMut::zeroed(SHORT_BYTES);
    bytes[16] = 64;
    bytes.put_u8(16);
    for number in [0, answer, 0] {
        bytes.put_u64_le(number);
    }
    let Ok(Message::Greeting(mut greeting)) = Message::decode(4, 15, bytes.freeze()) else {
        panic!("no greeting");
    };
    greeting.introduction = introduction;
    Message::Greeting(greeting)
}

/// The number that an answer to this greeting must repeat.
pub(super) fn question_of(greeting: &Greeting) -> u64 {
    let mut greeting = greeting.clone();
    greeting.introduction = short_introduction();
    let bytes = encode(&Message::Greeting(Box::new(greeting)));
    bytes.slice(SHORT_BYTES + 1..).get_u64_le()
}

fn short_introduction() -> Introduction {
    Introduction {
        admitted_since: None,
        wants_answer: false,
        founders: Membership::default(),
        address: String::new(),
        client_address: String::new(),
        leader: None,
        your_disk: None,
        decision: Admission::Removed,
        ..introduction()
    }
}

#[test]
fn greetings_proposals_transfers_and_digests_have_these_bytes() {
    let request = ProposeRequest {
        term: Term(3),
        session: 4,
        number: 5,
        command: Bytes::from_static(b"hi"),
    };
    let reply = ProposeReply {
        term: Term(3),
        session: 4,
        number: 5,
        position: Some(at(7, 2)),
    };
    let golden = [
        (
            15,
            greeting_of(introduction(), 5),
            "020100000000000000000000000000005f03000000000000000900000000000000070000000000000000\
             0100000001000000000100000000000000000000000000000003613a3103623a32040300000000000000\
             00000000000000020000000000000003633a33\
             10000000000000000005000000000000000000000000000000",
        ),
        (
            15,
            greeting_of(short_introduction(), 5),
            "020100000000000000000000000000006003000000000000000900000000000000000000000000000000\
             0000000000000000000000000000\
             10000000000000000005000000000000000000000000000000",
        ),
        (
            16,
            Message::ProposeRequest(request),
            "0300000000000000040000000000000005000000000000006869",
        ),
        (
            17,
            Message::ProposeReply(reply),
            "0300000000000000040000000000000005000000000000000102000000000000000700000000000000",
        ),
        (
            17,
            Message::ProposeReply(ProposeReply {
                position: None,
                ..reply
            }),
            "03000000000000000400000000000000050000000000000000",
        ),
        (
            18,
            Message::Transfer(Box::new(BulkMessage::Refusal {
                id: TransferId(7),
                attempt: 2,
            })),
            "0407000000000000000200000000000000",
        ),
        (
            18,
            Message::Transfer(Box::new(BulkMessage::chunk(TransferId(7), 4, "hi".into()))),
            "0307000000000000000400000000000000005d94166869",
        ),
        (
            19,
            Message::Digest(StateDigest {
                index: Index(7),
                version: 2,
                digest: 3,
            }),
            "0700000000000000020000000300000000000000",
        ),
    ];
    for (kind, message, bytes) in golden {
        assert_eq!((message.kind(), message.since()), (kind, 4));
        assert_eq!(hex(&encode(&message)), bytes, "{message:?}");
        assert_eq!(
            Message::decode(4, kind, encode(&message)),
            Ok(message.clone())
        );
        let unknown = WireError::UnknownVersion {
            version: 3,
            newest: 6,
        };
        assert_eq!(Message::decode(3, kind, encode(&message)), Err(unknown));
    }
}

/// A leader adds the disks and addresses of the members to a change, the removed members, and the
/// id of the cluster.
#[test]
fn a_membership_with_records_has_these_bytes() {
    let now = Instant::ORIGIN;
    let config = Config::new(NodeId(1), [NodeId(1)]);
    let mut identity = Identity::new(DiskRecord::of_member(DiskId(0x0102)));
    identity.address = "a:1".into();
    let mut raft = Raft::new(config, Recovered::default(), identity, 0, now).unwrap();
    let now = raft
        .poll_timeout()
        .unwrap()
        .max(Instant::from_millis(2_000));
    raft.handle_timeout(now);
    let written = |raft: &mut Raft| {
        while let Some(write) = raft.poll_write() {
            raft.handle_written(write.receipt, now);
        }
    };
    written(&mut raft);
    let change = raft
        .change()
        .learner(NodeId(2))
        .clients_at(NodeId(2), "b:2");
    raft.change_membership(&change, now).unwrap();
    written(&mut raft);
    raft.change_membership(&raft.change().remove(NodeId(2)), now)
        .unwrap();
    let mut out = BytesMut::new();
    encode_membership(raft.membership(), &mut out);
    assert_eq!(out.len(), membership_len(raft.membership()));
    let records = "0100000001000000000100000000000000000000000000000001000000010000000000000001020100\
                   0000000000000000000000000003613a3100010000000200000000000000";
    assert_eq!(
        hex(&out),
        format!("0c{records}2e2f69f519e0cb5eafcd1d7b39a820e20000000000")
    );
    let whole = decode_membership(&mut out.clone().freeze()).unwrap();
    assert!(whole.is_identical(raft.membership()));
    // A cluster without an id.
    out[0] = 4;
    out.truncate(out.len() - 21);
    let decoded = decode_membership(&mut out.freeze()).unwrap();
    assert_eq!(decoded.contacts(), raft.membership().contacts());
    assert_eq!(
        (decoded.removed(), decoded.cluster()),
        (&[NodeId(2)][..], None)
    );
}

#[test]
fn a_cluster_id_and_surveys_have_these_bytes() {
    let introduction = "02010000000000000000000000000000FF03000000000000000900000000000000000000000000000000\
                        0000000000000000000000000000";
    let cluster = "0700000000000000000000000000000002000000010600000000000000000000000000000";
    let credentials = format!("1d04000000000000000500000000000000{cluster}0{:0<48}", "08");
    let survey = "0900000000000000020000000000000007000000000000000300010000000000";
    let reply = format!(
        "{survey}0300000000000000030000000000000008000000000000000200000000000000060000000000000001010001000102000000\
         0000000000000000000000000000000000"
    );
    let greeting = introduction.replace("FF", "60") + &credentials;
    for (kind, text) in [(15, &greeting[..]), (20, survey), (21, &reply)] {
        let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
        let bytes = Bytes::from_iter((0..text.len()).step_by(2).map(byte));
        let message = Message::decode(4, kind, bytes.clone()).unwrap();
        assert_eq!(
            (message.kind(), message.since(), encode(&message)),
            (kind, 4, bytes.clone())
        );
        assert!(Message::decode(3, kind, bytes.clone()).is_err());
        for end in 0..bytes.len() {
            assert!(
                Message::decode(4, kind, bytes.slice(..end)).is_err(),
                "{end}"
            );
        }
    }
}

#[test]
fn a_charter_and_a_tag_have_these_bytes() {
    let introduction = "020100000000000000000000000000006003000000000000000900000000000000000000000000000000\
                        0000000000000000000000000000";
    let nonces = "04000000000000000500000000000000";
    let starts = "0200000007000000";
    let backs = format!("0100000000000000{:0<32}", "09");
    let charter = "0".repeat(26);
    let greeting = format!("{introduction}70{nonces}{starts}{backs}{charter}");
    let commit = "7856341203000000000000000900000000000000";
    let bytes_of = |text: &str| {
        let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
        Bytes::from_iter((0..text.len()).step_by(2).map(byte))
    };
    let [_, tagged] = [(15, &greeting[..]), (43, commit)].map(|(kind, text)| {
        let bytes = bytes_of(text);
        let message = Message::decode(4, kind, bytes.clone()).unwrap();
        assert_eq!((message.kind(), encode(&message)), (kind, bytes.clone()));
        assert!(Message::decode(3, kind, bytes.clone()).is_err());
        assert!((0..bytes.len()).all(|end| Message::decode(4, kind, bytes.slice(..end)).is_err()));
        message
    });
    assert_eq!(tagged.since(), 4);
    assert_eq!(hex(&encode(&tagged.untagged())), commit[8..]);
    assert!(Message::decode(4, 43, bytes_of(&commit.replace("78563412", "00000000"))).is_err());
}

#[test]
fn a_report_on_links_has_these_bytes() {
    let report = [1, 0, 0, 4, 0, 1, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0];
    for (kind, tag) in [(23, &[][..]), (55, &[1, 2, 3, 4])] {
        let bytes = Bytes::from([tag, &report].concat());
        let message = Message::decode(5, kind, bytes.clone()).unwrap();
        assert_eq!(
            (message.kind(), message.since(), encode(&message)),
            (kind, 5, bytes.clone())
        );
        let Message::LinkReport(report) = message.untagged() else {
            panic!("kind {kind} is no report");
        };
        assert!(report.is_receiving);
        assert_eq!(report.conditions, 1 << 18);
        assert_eq!(report.unheard, [quorate_clocks::NodeId(7)]);
        assert!(Message::decode(4, kind, bytes.clone()).is_err());
        assert!((0..bytes.len()).all(|end| Message::decode(5, kind, bytes.slice(..end)).is_err()));
    }
}

/// Version 5 adds the setting of leases, with and without a tag.
#[test]
fn version_5_has_these_bytes() {
    let setting = [3, 0, 0, 0, 0, 0, 0, 0, 1];
    for (kind, tag) in [(22, &[][..]), (54, &[1, 2, 3, 4])] {
        let bytes = Bytes::from([tag, &setting].concat());
        let message = Message::decode(5, kind, bytes.clone()).unwrap();
        assert_eq!(
            (message.kind(), message.since(), encode(&message)),
            (kind, 5, bytes.clone())
        );
        assert_eq!(
            format!("{:?}", message.untagged()),
            "LeaseSetting(LeaseSetting { term: Term(3), takes_leases: true })"
        );
        assert!(Message::decode(4, kind, bytes.clone()).is_err());
        assert!((0..bytes.len()).all(|end| Message::decode(5, kind, bytes.slice(..end)).is_err()));
    }
}

/// Version 6 adds promises, with and without a tag.
#[test]
fn version_6_has_these_bytes() {
    let request = [3, 0, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 0, 0];
    let promise = [&request[..], &[0, 0x65, 0xcd, 0x1d, 0, 0, 0, 0]].concat();
    let asked_at = Instant::from_nanos(0x0201);
    let asked = format!("PromiseRequest {{ term: Term(3), asked_at: {asked_at:?} }}");
    let promised = format!("Promise(Promise {{ to: {asked}, nanos: 500000000 }})");
    for (kind, body, shown) in [
        (24, &request[..], format!("PromiseRequest({asked})")),
        (25, &promise, promised),
    ] {
        for (kind, tag) in [(kind, &[][..]), (kind + 32, &[1, 2, 3, 4])] {
            let bytes = Bytes::from([tag, body].concat());
            let message = Message::decode(6, kind, bytes.clone()).unwrap();
            assert_eq!(
                (message.kind(), message.since(), encode(&message)),
                (kind, 6, bytes.clone())
            );
            assert_eq!(format!("{:?}", message.untagged()), shown);
            assert!(Message::decode(5, kind, bytes.clone()).is_err());
            let mut ends = 0..bytes.len();
            assert!(ends.all(|end| Message::decode(6, kind, bytes.slice(..end)).is_err()));
        }
    }
}

#[test]
fn a_record_with_the_length_of_promises_has_these_bytes() {
    let golden = [
        // The disk, and its state.
        "02010000000000000000000000000000010000000000000000",
        // One initial member, and a list of eight numbers.
        "04010000000100000000010000000000000000000000000000000000000008000000",
        // The promises last for 2,000 ms.
        "0000000000009fc0ffffffffffffffff0000000000009fc0d007000000000000",
        // The counts of starts, and no other disks.
        "0000000000009fc002010000000000000000000000009fc0770000000000000000000000",
    ]
    .concat();
    let byte = |at| u8::from_str_radix(&golden[at..at + 2], 16).unwrap();
    let mut bytes = Bytes::from_iter((0..golden.len()).step_by(2).map(byte));
    let record = DiskRecord::decode(&mut bytes).unwrap();
    let mut encoded = BytesMut::new();
    record.encode(&mut encoded);
    assert_eq!(hex(&encoded), golden);

    let config = Config::new(NodeId(1), [NodeId(1)]);
    let recovered = crate::common::disk(1, &[]).recover(true);
    let mut raft = Raft::new(config, recovered, Some(record), 1, Instant::ORIGIN).unwrap();
    assert!(!raft.forget_leader(Instant::from_millis(1_999)));
    assert!(raft.forget_leader(Instant::from_millis(2_000)));
}

#[test]
fn a_damaged_introduction_is_an_error() {
    let whole = encode(&greeting_of(introduction(), 0));
    for end in 0..whole.len() {
        let cut = Message::decode(4, 15, whole.slice(..end));
        assert!(
            matches!(cut, Err(WireError::Truncated { .. })),
            "{end}: {cut:?}"
        );
    }
    let mut unknown = BytesMut::from(&whole[..]);
    unknown[16] ^= 64;
    let error = Message::decode(4, 15, unknown.freeze()).unwrap_err();
    assert_eq!(error.to_string(), "an introduction has the flags 0x1f");
}

#[test]
fn a_large_command_is_not_copied() {
    let command = Bytes::from(vec![7; 10_000]);
    let payload = Payload::Command(command.clone());
    let position = at(8, 3);
    let append = Message::Append(Append {
        term: Term(3),
        previous: at(7, 2),
        commit: Index(6),
        entries: vec![Entry { position, payload }].into(),
    });
    let mut pieces = Pieces::new();
    append.encode_pieces(Message::VERSION, &mut pieces);
    pieces.advance(append.encoded_len() - command.len());
    assert_eq!(pieces.chunk().as_ptr_range(), command.as_ptr_range());
}

#[test]
fn invalid_messages_have_distinct_errors() {
    let body = encode(&Message::Heartbeat(Heartbeat {
        term: Term(1),
        commit: Index(1),
        round: 1,
        mark: 0,
        mark_commit: Index::ZERO,
    }));
    assert_eq!(
        Message::decode(7, 7, body.clone()),
        Err(WireError::UnknownVersion {
            version: 7,
            newest: 6
        })
    );
    assert_eq!(
        Message::decode(4, 99, body.clone()),
        Err(WireError::UnknownKind {
            kind: 99,
            version: 4
        })
    );
    assert_eq!(
        Message::decode(4, 7, body.slice(..20)),
        Err(WireError::Truncated { needed: 8, left: 4 })
    );
    assert_eq!(
        Message::decode(4, 8, body),
        Err(WireError::Trailing { left: 16 })
    );
}

/// A false count of four billion entries reserves no memory.
#[test]
fn a_false_count_reserves_no_memory() {
    let append = Append {
        term: Term(1),
        previous: at(0, 0),
        commit: Index(0),
        entries: Entries::new(),
    };
    let mut body = BytesMut::from(&encode(&Message::Append(append))[..]);
    body[32..36].copy_from_slice(&u32::MAX.to_le_bytes());
    assert!(matches!(
        Message::decode(4, 5, body.freeze()),
        Err(WireError::Truncated { left: 0, .. })
    ));
}

/// Consecutive empty entries must be one run, so that there is only one encoding.
#[test]
fn a_run_is_as_long_as_it_can_be_and_ends_before_the_last_index() {
    let decode = |runs: &[(Position, u32)]| {
        let mut bytes = BytesMut::new();
        bytes.put_u32_le(runs.len() as u32);
        for (first, more) in runs {
            bytes.put_u64_le(first.term.0);
            bytes.put_u64_le(first.index.0);
            bytes.put_u8(0);
            bytes.put_u32_le(*more);
        }
        decode_entries(&mut bytes.freeze())
    };
    assert_eq!(decode(&[(at(8, 3), 99)]).unwrap().len(), 100);
    assert_eq!(decode(&[(at(8, 3), 1), (at(10, 4), 0)]).unwrap().len(), 3);
    let most = decode(&[(at(8, 3), u32::MAX - 1), (at(7 + (1 << 32), 3), 0)]);
    assert_eq!(most.unwrap().len(), 1 << 32);
    for malformed in [
        &[(at(8, 3), 1), (at(10, 3), 0)][..],
        &[(at(8, 3), u32::MAX)],
        &[(at(u64::MAX - 1, 3), 2)],
    ] {
        let refused = decode(malformed);
        assert!(
            matches!(refused, Err(WireError::Invalid { .. })),
            "{refused:?}"
        );
    }
}

fn position() -> impl Strategy<Value = Position> {
    (any::<u64>(), any::<u64>()).prop_map(|(index, term)| at(index, term))
}

fn entry() -> impl Strategy<Value = Entry> {
    let payload = prop_oneof![
        Just(Payload::Empty),
        prop::collection::vec(any::<u8>(), 0..40).prop_map(|bytes| Payload::Command(bytes.into())),
        membership().prop_map(Payload::Membership),
    ];
    (position(), payload).prop_map(|(position, payload)| Entry { position, payload })
}

/// Entries that are mostly consecutive, so that there are runs.
fn entries() -> impl Strategy<Value = Entries> {
    let steps = prop::collection::vec((0_u8..8, entry()), 0..12);
    (position(), steps).prop_map(|(mut next, steps)| {
        let place = |(step, entry): (u8, Entry)| {
            next = match step {
                0 => entry.position,
                1 => at(next.index.0, next.term.0.wrapping_add(1)),
                _ => next,
            };
            let position = next;
            next.index = Index(next.index.0.wrapping_add(1));
            Entry { position, ..entry }
        };
        steps.into_iter().map(place).collect()
    })
}

fn membership() -> impl Strategy<Value = Membership> {
    let ids = prop::collection::btree_set((0_u64..30).prop_map(NodeId), 1..6);
    (ids, 0_usize..3, 0_usize..3, 1_u32..9).prop_map(|(ids, learners, witnesses, weight)| {
        let ids: Vec<NodeId> = ids.into_iter().collect();
        let (learners, voters) = ids.split_at(learners.min(ids.len() - 1));
        let witnesses = &voters[..witnesses.min(voters.len() - 1)];
        let voters = voters.iter().map(|&id| (id, weight));
        Membership::new(QuorumSet::weighted(voters).unwrap())
            .with_learners(learners.iter().copied())
            .and_then(|members| members.with_witnesses(witnesses.iter().copied()))
            .unwrap()
    })
}

fn message() -> impl Strategy<Value = Message> {
    let term = any::<u64>().prop_map(Term);
    prop_oneof![
        (term.clone(), position()).prop_map(|(term, last)| Message::Vote(VoteRequest {
            term,
            last,
            is_transfer: false
        })),
        (term.clone(), term.clone(), any::<bool>()).prop_map(|(term, asked, granted)| {
            Message::PreVoteReply(VoteReply {
                term,
                asked,
                granted,
            })
        }),
        (term.clone(), position(), any::<u64>(), entries(),).prop_map(
            |(term, previous, commit, entries)| {
                Message::Append(Append {
                    term,
                    previous,
                    commit: Index(commit),
                    entries,
                })
            }
        ),
        (term.clone(), any::<u64>()).prop_map(|(term, commit)| {
            let commit = Index(commit);
            Message::Commit(Commit { term, commit })
        }),
        (term.clone(), any::<u64>(), position()).prop_map(|(term, previous, hint)| {
            let outcome = AppendOutcome::Rejected {
                previous: Index(previous),
                hint,
            };
            Message::AppendReply(AppendReply { term, outcome })
        }),
        (
            term,
            position(),
            any::<u64>(),
            any::<u64>(),
            prop::collection::vec(any::<u8>(), 0..40),
            membership(),
        )
            .prop_map(|(term, position, total, offset, data, membership)| {
                let data = data.into();
                Message::SnapshotChunk(Box::new(SnapshotChunk {
                    term,
                    position,
                    membership,
                    total,
                    offset,
                    data,
                }))
            }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(512)))]

    #[test]
    fn a_message_comes_back_from_its_bytes(message in message()) {
        prop_assert_eq!(Message::decode(4, message.kind(), encode(&message)), Ok(message));
    }

    #[test]
    fn a_tag_precedes_the_message(message in message(), tag in 1_u32..) {
        let mut content = encode(&message).to_vec();
        if let Message::Append(_) = message {
            // The number of records.
            content.drain(32..36);
        }
        let bytes = Bytes::from([&tag.to_le_bytes()[..], &content].concat());
        let tagged = Message::decode(4, message.kind() + 32, bytes.clone()).unwrap();
        prop_assert_eq!(encode(&tagged), bytes);
        prop_assert_eq!(tagged.untagged(), message);
    }

    #[test]
    fn entries_come_back_and_leave_the_rest(entries in entries(), rest in any::<[u8; 5]>()) {
        let mut out = BytesMut::new();
        encode_entries(&entries, &mut out);
        prop_assert_eq!(out.len(), entries_len(&entries));
        out.extend_from_slice(&rest);
        let mut bytes = out.freeze();
        prop_assert_eq!(decode_entries(&mut bytes), Ok(entries));
        prop_assert_eq!(&bytes[..], &rest);
    }

    /// Whatever can be decoded has exactly one encoding.
    #[test]
    fn arbitrary_bytes_never_panic_and_have_one_reading(
        kind in 0_u8..16,
        bytes in prop::collection::vec(any::<u8>(), 0..120),
    ) {
        let bytes = Bytes::from(bytes);
        if let Ok(message) = Message::decode(4, kind, bytes.clone()) {
            prop_assert_eq!(message.kind(), kind);
            prop_assert_eq!(encode(&message), bytes);
        }
    }
}

#[test]
fn an_introduction_on_a_new_disk_names_no_entry_that_admitted_it() {
    let new = Introduction {
        admitted_since: None,
        ..introduction()
    };
    let mut bytes = encode(&greeting_of(new, 0)).to_vec();
    assert!(Message::decode(4, 15, bytes.clone().into()).is_ok());
    bytes[33] = 1;
    assert!(Message::decode(4, 15, bytes.into()).is_err());
}
