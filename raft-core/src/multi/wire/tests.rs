//! Round trips, golden bytes and hostile bytes of parcels.

use alloc::vec;

use proptest::prelude::*;

use super::*;
use crate::multi::parcel::{SupportReply, SupportRound};

fn number() -> impl Strategy<Value = u64> + Clone {
    (any::<u64>(), 0_u32..64).prop_map(|(number, bits)| number >> bits)
}

fn heartbeat() -> impl Strategy<Value = GroupHeartbeat> {
    let parts = (number(), number(), number(), number(), number(), number());
    (parts, any::<bool>()).prop_map(
        |((group, term, commit, round, mark, mark_commit), asks_to_sleep)| GroupHeartbeat {
            tag: Tag(group as u32),
            group: GroupId(group),
            heartbeat: Heartbeat {
                term: Term(term),
                commit: Index(commit),
                round,
                mark,
                mark_commit: Index(mark_commit),
            },
            asks_to_sleep,
        },
    )
}

fn reply() -> impl Strategy<Value = GroupReply> {
    let parts = (number(), number(), number(), number(), any::<bool>());
    parts.prop_map(|(group, term, round, mark, sleeps)| GroupReply {
        tag: Tag(group as u32),
        group: GroupId(group),
        reply: HeartbeatReply {
            term: Term(term),
            round,
            mark,
        },
        sleeps,
    })
}

fn asks() -> impl Strategy<Value = SupportRound> {
    let change = (number(), number(), number()).prop_map(|(round, group, term)| SupportChange {
        tag: Tag(group as u32),
        round,
        group: GroupId(group),
        term: Term(term),
    });
    let changes = prop::collection::vec(change, 0..4);
    let parts = (any::<u64>(), number(), number(), number(), changes);
    parts.prop_map(|(epoch, round, answered, proved, changes)| SupportRound {
        epoch,
        round,
        answered,
        proved,
        changes,
    })
}

fn supports() -> impl Strategy<Value = SupportReply> {
    let withdrawn = prop::collection::vec(number().prop_map(GroupId), 0..4);
    let parts = (any::<u64>(), number(), withdrawn);
    parts.prop_map(|(epoch, round, withdrawn)| SupportReply {
        epoch,
        round,
        withdrawn,
    })
}

fn parcel() -> impl Strategy<Value = Parcel> {
    let lists = (
        prop::collection::vec(heartbeat(), 0..6),
        prop::collection::vec(reply(), 0..6),
        prop::collection::vec(number().prop_map(GroupId), 0..6),
    );
    let support = (prop::option::of(asks()), prop::option::of(supports()));
    let beats = (any::<u64>(), any::<bool>(), lists, support).prop_map(
        |(incarnation, is_watching, (heartbeats, replies, wakes), (asks, supports))| {
            Parcel::Beats(Box::new(Beats {
                incarnation,
                is_watching,
                heartbeats,
                replies,
                wakes,
                support_round: asks,
                support_reply: supports,
            }))
        },
    );
    let group = (number(), number(), number()).prop_map(|(group, term, commit)| {
        let term = Term(term);
        let commit = Index(commit);
        Parcel::Group {
            group: GroupId(group),
            message: Message::Commit(crate::Commit { term, commit }),
        }
    });
    prop_oneof![4 => beats, 1 => group]
}

fn bytes_of(parcel: &Parcel) -> Bytes {
    let mut out = BytesMut::new();
    parcel.encode(&mut out);
    let mut pieces = Pieces::new();
    parcel.encode_pieces(Parcel::VERSION, &mut pieces);
    assert_eq!(pieces.copy_to_bytes(pieces.remaining()), out);
    out.freeze()
}

proptest! {
    #[test]
    fn a_parcel_comes_back(parcel in parcel()) {
        let bytes = bytes_of(&parcel);
        prop_assert_eq!(bytes.len(), parcel.encoded_len());
        prop_assert_eq!(Parcel::decode(Parcel::VERSION, parcel.kind(), bytes), Ok(parcel));
    }

    /// That is the version which 0.1.4 writes without a handshake.
    #[test]
    fn the_bytes_of_a_parcel_name_version_4(parcel in parcel()) {
        let bytes = parcel.to_bytes();
        prop_assert_eq!(bytes[0], 4);
        prop_assert!(Parcel::from_bytes([&[3], &bytes[1..]].concat()).is_err());
        prop_assert_eq!(Parcel::from_bytes(bytes), Ok(parcel));
    }

    /// No bytes panic, and each parcel has one encoding.
    #[test]
    fn what_is_decoded_is_encoded_the_same(
        kind in prop_oneof![4 => Just(BEATS), 1 => any::<u8>()],
        mut bytes in prop::collection::vec(any::<u8>(), 0..80),
        plain in any::<bool>(),
    ) {
        // The flags would refuse most random bytes.
        if plain && bytes.len() > 8 {
            bytes[8..].iter_mut().for_each(|byte| *byte &= 7);
        }
        let bytes = Bytes::from(bytes);
        if let Ok(parcel) = Parcel::decode(Parcel::VERSION, kind, bytes.clone()) {
            prop_assert_eq!(bytes_of(&parcel), bytes);
        }
    }

    #[test]
    fn a_parcel_that_is_cut_short_is_none(parcel in parcel(), cut in any::<prop::sample::Index>()) {
        let bytes = bytes_of(&parcel);
        let short = bytes.slice(..cut.index(bytes.len()));
        prop_assert!(Parcel::decode(Parcel::VERSION, parcel.kind(), short).is_err());
    }
}

/// Never change these bytes: other versions send and read them.
#[test]
fn golden_bytes() {
    let heartbeat = |group, commit| GroupHeartbeat {
        tag: Tag::NONE,
        group: GroupId(group),
        heartbeat: Heartbeat {
            term: Term(5),
            commit: Index(commit),
            round: 300,
            mark: 0,
            mark_commit: Index::ZERO,
        },
        asks_to_sleep: group == 8,
    };
    let mut marked = heartbeat(9, 1_000);
    marked.heartbeat.mark = 0x0102_0304_0506_0708;
    marked.heartbeat.mark_commit = Index(999);
    let reply = GroupReply {
        tag: Tag::NONE,
        group: GroupId(70),
        reply: HeartbeatReply {
            term: Term(2),
            round: 64,
            mark: 0,
        },
        sleeps: true,
    };
    let change = |group, term| SupportChange {
        tag: Tag::NONE,
        round: 9,
        group: GroupId(group),
        term: Term(term),
    };
    let asks = SupportRound {
        epoch: 0x0a0b,
        round: 10,
        answered: 8,
        proved: 7,
        changes: vec![change(70, 2), change(71, 0)],
    };
    let supports = SupportReply {
        epoch: 0x0c0d,
        round: 300,
        withdrawn: vec![GroupId(4)],
    };
    let beats = Parcel::Beats(Box::new(Beats {
        incarnation: 0x1122_3344_5566_7788,
        is_watching: true,
        heartbeats: vec![heartbeat(8, 1_000), marked],
        replies: vec![reply],
        wakes: vec![GroupId(3), GroupId(2)],
        support_round: Some(asks),
        support_reply: Some(supports),
    }));
    assert_eq!(beats.kind(), 64);
    let golden: &[u8] = &[
        0x88, 0x77, 0x66, 0x55, 0x44, 0x33, 0x22, 0x11, // the incarnation
        7, 2, 1,
        2, // watching, a round, an answer to one; two heartbeats, an answer, two wakes
        1, 16, 10, 0xd0, 0x0f, 0xd8, 0x04, // asks; group 8, term 5, commit 1,000, round 300
        2, 2, 0, 0, 0, 8, 7, 6, 5, 4, 3, 2, 1, 1, // the next one: the mark, one entry before
        1, 0x8c, 0x01, 4, 0x80, 0x01, // sleeps; group 70, term 2, round 64
        6, 1, // groups 3 and 2
        0x0b, 0x0a, 0, 0, 0, 0, 0, 0, 10, 3, 5,
        2, // the epoch; round 10, 8 answered, 7 proved; two changes
        1, 0x8c, 0x01, 4, // from round 9 on, group 70, term 2
        1, 2, 3, // from round 9 on, group 71, no more
        0x0d, 0x0c, 0, 0, 0, 0, 0, 0, 0xac, 0x02, 1,
        8, // the epoch; round 300; group 4 is withdrawn
    ];
    assert_eq!(bytes_of(&beats), golden);
    let group = Parcel::Group {
        group: GroupId(7),
        message: Message::Commit(crate::Commit {
            term: Term(1),
            commit: Index(2),
        }),
    };
    assert_eq!(group.kind(), 11);
    let golden = [
        7, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0,
    ];
    assert_eq!(bytes_of(&group), &golden[..]);
}

#[test]
fn a_count_that_exceeds_the_bytes_allocates_nothing() {
    for lists in [[1_u64 << 62, 0, 0], [0, u64::MAX, 0], [0, 0, 1 << 40]] {
        let mut out = BytesMut::new();
        out.put_u64_le(1);
        out.put_u8(0);
        lists.iter().for_each(|&count| put_varint(count, &mut out));
        out.put_slice(&[0; 64]);
        let refused = Parcel::decode(Parcel::VERSION, BEATS, out.freeze());
        assert!(
            matches!(refused, Err(WireError::Truncated { left: 64, .. })),
            "{refused:?}"
        );
    }
}

/// The heartbeats of idle groups differ little.
#[test]
fn a_heartbeat_among_many_takes_five_bytes() {
    let heartbeats = (0..1_000).map(|group| GroupHeartbeat {
        tag: Tag::NONE,
        group: GroupId(1 << 40 | group),
        heartbeat: Heartbeat {
            term: Term(3),
            commit: Index(70_000),
            round: 12_345,
            mark: 0,
            mark_commit: Index::ZERO,
        },
        asks_to_sleep: false,
    });
    let beats = Beats {
        heartbeats: heartbeats.collect(),
        ..Beats::default()
    };
    let parcel = Parcel::Beats(Box::new(beats));
    assert!(
        parcel.encoded_len() < 5 * 1_000 + 40,
        "{}",
        parcel.encoded_len()
    );
}
