//! Tests of the encodings of messages and records.

use alloc::boxed::Box;
use std::format;
use std::string::{String, ToString as _};

use bytes::{Buf, Bytes, BytesMut};
use proptest::prelude::*;
use quorate_clocks::{Incarnation, NodeId};
use quorate_raft_core::wire::encode_membership;
use quorate_raft_core::{Membership, QuorumSet};
use quorate_transport::{Pieces, Wire, WireError};

use crate::acceptor::MAX_LISTED_KEYS;
use crate::{
    Ballot, Body, Change, Config, DiskRecord, Introduction, KnownDisk, Listed, Members, Message,
    Record, Standing, Tag,
};

const BALLOT: Ballot = Ballot {
    epoch: 1,
    round: 2,
    node: NodeId(3),
    life: Incarnation(4),
};

fn change(value: Option<&'static str>) -> Change {
    Change {
        accepted: BALLOT,
        origin: Ballot { round: 5, ..BALLOT },
        value: value.map(Bytes::from),
    }
}

/// Members 1 and 2, of which 2 is replaced by 3.
fn members() -> Members {
    let voters = |ids: [u64; 2]| QuorumSet::majority(ids.map(NodeId)).unwrap();
    Members::from_parts(2, voters([1, 2]), Some(voters([1, 3])), 7, [1, 1, 2].into()).unwrap()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Names of parts in the tests below, and their bytes.
const PARTS: [(&str, &str); 7] = [
    (
        "MEMBERS",
        "0200000000000000 0700000000000000 01 ONE_AND 0200000000000000 LISTS ONE_AND \
         0300000000000000 LISTS JOINED",
    ),
    (
        "ONE_AND",
        "00 02000000 01000000 00 0100000000000000 01000000 00",
    ),
    ("LISTS", "00000000 00000000"),
    (
        "JOINED",
        "03000000 0100000000000000 0100000000000000 0200000000000000",
    ),
    (
        "CHANGE",
        "BALLOT 0100000000000000 0500000000000000 0300000000000000 0400000000000000",
    ),
    (
        "BALLOT",
        "0100000000000000 0200000000000000 0300000000000000 0400000000000000",
    ),
    ("KEY", "03000000 6b6579"),
];

fn bytes_of(text: &str) -> String {
    let replace = |text: String, (name, bytes): &(&str, &str)| text.replace(name, bytes);
    PARTS.iter().fold(text.into(), replace).replace(' ', "")
}

fn encode(message: &Message) -> Bytes {
    let mut out = BytesMut::new();
    message.encode(&mut out);
    assert_eq!(out.len(), message.encoded_len());
    let mut pieces = Pieces::new();
    message.encode_pieces(1, &mut pieces);
    assert_eq!(pieces.copy_to_bytes(pieces.remaining()), out);
    out.freeze()
}

fn encode_record(record: &Record) -> Bytes {
    let mut out = BytesMut::new();
    record.encode(&mut out);
    out.freeze()
}

/// These bytes never change: a later version gets its own.
#[test]
fn messages_of_version_1_have_these_bytes() {
    let listed = Listed {
        keys: ["a", "bc"].map(Bytes::from).into(),
        has_more: true,
        floor: 6,
    };
    let accept = Body::Accept {
        change: change(None),
        and_next: true,
    };
    let golden = [
        (1, Body::Prepare, ""),
        (2, Body::Promise(change(Some("hi"))), "CHANGE 01 6869"),
        (3, accept, "01 CHANGE 00"),
        (4, Body::Accepted, ""),
        (5, Body::Query, ""),
        (6, Body::Answer(change(Some(""))), "CHANGE 01"),
        (7, Body::Refused(BALLOT), "BALLOT"),
        (8, Body::Forget, ""),
        (9, Body::Forgotten, ""),
        (10, Body::Behind, ""),
        (11, Body::Members(Box::new(members())), "MEMBERS"),
        (12, Body::List("key".into()), "KEY"),
        (
            13,
            Body::Listed(Box::new(listed)),
            "0600000000000000 01 02000000 01000000 61 02000000 6263",
        ),
    ];
    for (kind, body, expected) in golden {
        let message = Message::new("key".into(), BALLOT, body);
        let bytes = encode(&message);
        let expected = bytes_of(&format!("BALLOT KEY {expected}"));
        assert_eq!((message.kind(), hex(&bytes)), (kind, expected));
        assert_eq!(Message::decode(3, kind, bytes), Ok(message));
    }
}

#[test]
fn an_introduction_has_these_bytes() {
    let introduction = Introduction {
        joined: 1,
        disk: 2,
        lives: [Incarnation(3)].into(),
        known: [KnownDisk::new(NodeId(4), 5, 6, Incarnation(7))].into(),
        wants_answer: true,
    };
    let message = Message::new(
        "key".into(),
        BALLOT,
        Body::Introduction(Box::new(introduction)),
    );
    let bytes = encode(&message);
    let expected = bytes_of(
        "BALLOT KEY 01 0100000000000000 0200000000000000 01000000 0300000000000000 \
         01000000 0400000000000000 0500000000000000 0600000000000000 0700000000000000",
    );
    assert_eq!(
        (message.kind(), message.since(), hex(&bytes)),
        (14, 3, expected)
    );
    assert!(Message::decode(2, 14, bytes.clone()).is_err());
    assert_eq!(Message::decode(3, 14, bytes), Ok(message));
}

#[test]
fn tags_and_seats_of_version_3_and_format_2_have_these_bytes() {
    let mut seated = Box::new(members().binding(9, [(NodeId(2), 8)].into()));
    seated.epoch = 2;
    let seats = "MEMBERS 0900000000000000 0100000000000000 00 01 0800000000000000 00";
    for (standing, expected) in [
        (Standing::Member(9), "00 0900000000000000 0000000000000000"),
        (Standing::Unnamed, "01 0000000000000000 0000000000000000"),
        (Standing::Empty, "02 0000000000000000 0000000000000000"),
        (
            Standing::Backs(NodeId(1), 7),
            "03 0100000000000000 0700000000000000",
        ),
    ] {
        let plain = Message::new("key".into(), BALLOT, Body::Members(seated.clone()));
        assert!(Message::decode(2, 11, encode(&plain)).is_err());
        let message = plain.tagged(Tag { disk: 8, standing });
        let bytes = encode(&message);
        let expected = bytes_of(&format!(
            "BALLOT KEY 0800000000000000 {expected} 0b {seats}"
        ));
        assert_eq!(
            (message.kind(), message.since(), hex(&bytes)),
            (15, 3, expected)
        );
        assert!(Message::decode(2, 15, bytes.clone()).is_err());
        assert_eq!(Message::decode(3, 15, bytes).as_ref(), Ok(&message));
        // The ballot and the key, and then the tag twice.
        let once = encode(&message);
        let twice = [&once[..64], &[15], &once[39..]].concat();
        let error = Message::decode(3, 15, twice.into()).unwrap_err();
        assert!(matches!(error, WireError::UnknownKind { kind: 15, .. }));
    }
    let record = Record::Members(seated);
    let bytes = encode_record(&record);
    assert_eq!(hex(&bytes), bytes_of(&format!("02 03 {seats}")));
    assert_eq!(Record::decode(bytes), Ok(record));
}

#[test]
fn records_of_format_1_have_these_bytes() {
    let held = Record::Held {
        key: "key".into(),
        promised: BALLOT,
        change: change(Some("hi")),
    };
    let golden = [
        (held, "01 00 KEY BALLOT CHANGE 01 6869"),
        (Record::Removed("key".into()), "01 01 KEY"),
        (Record::Floor(7), "01 02 0700000000000000"),
        (Record::Members(Box::new(members())), "01 03 MEMBERS"),
    ];
    for (record, expected) in golden {
        let bytes = encode_record(&record);
        assert_eq!(hex(&bytes), bytes_of(expected));
        assert_eq!(Record::decode(bytes), Ok(record));
    }
}

#[test]
fn disk_records_of_format_1_have_these_bytes() {
    let known = KnownDisk::new(NodeId(4), 5, 6, Incarnation(7));
    let rest = "01000000 0300000000000000 01000000 0400000000000000 0500000000000000 \
                0600000000000000 0700000000000000";
    for (is_new, backs, expected) in [
        (false, None, "00 00"),
        (
            true,
            Some((NodeId(1), 2)),
            "01 01 0100000000000000 0200000000000000",
        ),
    ] {
        let record = DiskRecord {
            disk: 9,
            lives: [Incarnation(3)].into(),
            is_new,
            backs,
            known: [(known.node, known)].into(),
        };
        let mut bytes = BytesMut::new();
        record.encode(&mut bytes);
        let expected = format!("01 0900000000000000 {expected} {rest}");
        assert_eq!(hex(&bytes), bytes_of(&expected));
        for len in 0..bytes.len() {
            assert!(DiskRecord::decode(Bytes::copy_from_slice(&bytes[..len])).is_err());
        }
        assert_eq!(DiskRecord::decode(bytes.clone().freeze()), Ok(record));
        bytes[0] = 2;
        let newer = DiskRecord::decode(bytes.freeze()).unwrap_err();
        assert!(matches!(
            newer,
            WireError::UnknownVersion { version: 2, .. }
        ));
    }
}

#[test]
fn no_message_exceeds_the_size_that_the_settings_allow() {
    let config = Config::new(NodeId(1), [NodeId(1)]);
    let key = Bytes::from(std::vec![7; config.max_key_bytes]);
    let value = Bytes::from(std::vec![7; config.max_value_bytes]);
    let all: std::vec::Vec<_> = (1..=Members::MAX as u64).map(NodeId).collect();
    let all = QuorumSet::majority(all).unwrap();
    let joined = [1; Members::MAX].into();
    let members = Members::from_parts(2, all.clone(), Some(all), 0, joined).unwrap();
    let keys = std::vec![key.clone(); MAX_LISTED_KEYS];
    let bodies = [
        Body::Promise(Change {
            value: Some(value),
            ..Change::default()
        }),
        Body::Members(Box::new(members)),
        Body::Listed(Box::new(Listed {
            keys,
            ..Listed::default()
        })),
    ];
    for body in bodies {
        let message = Message::new(key.clone(), BALLOT, body);
        assert!(message.encoded_len() <= config.max_message_bytes());
    }
}

#[test]
fn what_has_another_encoding_is_refused() {
    let with_learner = Membership::of_voters([NodeId(1)]).unwrap();
    let with_learner = with_learner.with_learners([NodeId(2)]).unwrap();
    let mut members = BytesMut::from(&[0; 17][..]);
    encode_membership(&with_learner, &mut members);
    members.extend([1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0]);
    let error = Members::decode(&mut members.freeze()).unwrap_err();
    assert_eq!(error.to_string(), "the members have another encoding");

    let keys_of = |keys: [&'static str; 2]| {
        let listed = Listed {
            keys: keys.map(Bytes::from).into(),
            ..Listed::default()
        };
        Message::new(Bytes::new(), BALLOT, Body::Listed(Box::new(listed)))
    };
    for keys in [["b", "a"], ["a", "a"]] {
        let error = Message::decode(3, 13, encode(&keys_of(keys))).unwrap_err();
        assert_eq!(error.to_string(), "a list of keys is not sorted");
    }
    let newer = Record::decode(Bytes::from_static(&[3, 0])).unwrap_err();
    let expected = WireError::UnknownVersion {
        version: 3,
        newest: 2,
    };
    assert_eq!(newer, expected);
}

/// Bytes that are likely to be a message or a record, because most numbers are small.
fn bytes() -> impl Strategy<Value = Bytes> {
    let byte = prop_oneof![8 => Just(0), 4 => 0..4_u8, 1 => any::<u8>()];
    prop::collection::vec(byte, 0..200).prop_map(Bytes::from)
}

proptest! {
    #[test]
    fn a_message_has_one_encoding(kind in 0..16_u8, bytes in bytes()) {
        if let Ok(message) = Message::decode(3, kind, bytes.clone()) {
            prop_assert_eq!(message.kind(), kind);
            prop_assert_eq!(encode(&message), bytes);
        }
    }

    #[test]
    fn a_record_has_one_encoding(bytes in bytes()) {
        if let Ok(record) = Record::decode(bytes.clone()) {
            prop_assert_eq!(encode_record(&record), bytes);
        }
    }
}
