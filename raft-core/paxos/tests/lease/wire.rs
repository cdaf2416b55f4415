//! The encoding of the messages never changes within a version.

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use quorate_clocks::{Incarnation, NodeId};
use quorate_paxos::lease::{Ballot, Message};
use quorate_transport::{Wire, WireError};

fn ballot(round: u64, node: u64, life: u64) -> Ballot {
    let node = NodeId(node);
    let life = Incarnation(life);
    Ballot { round, node, life }
}

fn encoded(message: &Message) -> Bytes {
    let mut out = BytesMut::new();
    message.encode(&mut out);
    assert_eq!(out.len(), message.encoded_len());
    out.freeze()
}

#[test]
fn every_message_has_these_bytes() {
    let ballot = ballot(0x0102, 3, 4);
    let lease = Some(Ballot { round: 5, ..ballot });
    let of_ballot = "0201000000000000 0300000000000000 0400000000000000";
    let of_lease = "0500000000000000 0300000000000000 0400000000000000";
    let golden = [
        (Message::Prepare { ballot }, 1, ""),
        (
            Message::Promise {
                ballot,
                lease: None,
            },
            2,
            "",
        ),
        (Message::Promise { ballot, lease }, 2, of_lease),
        (Message::Accept { ballot }, 3, ""),
        (Message::Accepted { ballot }, 4, ""),
        (Message::Refused { ballot, round: 6 }, 5, "0600000000000000"),
        (Message::Release { ballot }, 6, ""),
    ];
    for (message, kind, rest) in golden {
        let bytes = encoded(&message);
        let shown: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            shown,
            format!("{of_ballot}{rest}").replace(' ', ""),
            "{message:?}"
        );
        assert_eq!(message.kind(), kind);
        assert_eq!(Message::decode(1, kind, bytes), Ok(message));
    }
}

#[test]
fn bad_bytes_are_refused() {
    let bytes = encoded(&Message::Prepare {
        ballot: ballot(1, 2, 3),
    });
    let decode = Message::decode;
    assert_eq!(
        decode(1, 1, bytes.slice(..20)),
        Err(WireError::Truncated { needed: 8, left: 4 })
    );
    let longer = Bytes::from([&bytes[..], &[0]].concat());
    assert_eq!(decode(1, 1, longer), Err(WireError::Trailing { left: 1 }));
    let unknown = WireError::UnknownKind {
        kind: 7,
        version: 1,
    };
    assert_eq!(decode(1, 7, bytes.clone()), Err(unknown));
    let newer = WireError::UnknownVersion {
        version: 2,
        newest: 1,
    };
    assert_eq!(decode(2, 1, bytes), Err(newer));
}

proptest! {
    /// Each message has one form, so what can be read is written back equally.
    #[test]
    fn any_bytes_are_refused_or_survive(kind in 0_u8..8, bytes in prop::collection::vec(any::<u8>(), 0..60)) {
        let bytes = Bytes::from(bytes);
        if let Ok(message) = Message::decode(1, kind, bytes.clone()) {
            prop_assert_eq!(message.kind(), kind);
            prop_assert_eq!(encoded(&message), bytes);
        }
    }
}
