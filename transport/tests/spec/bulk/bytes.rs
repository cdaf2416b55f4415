//! The encoding of every message, and invalid encodings.

use bytes::{Buf, Bytes, BytesMut};
use proptest::prelude::*;
use quorate_test_kit::scaled;
use quorate_transport::bulk::{BulkMessage, Manifest, TransferId};
use quorate_transport::{Pieces, Wire, WireError};

/// A change here breaks running clusters. The checksum was computed with Python's `zlib.crc32`.
const GOLDEN: [(u8, &str); 4] = [
    (
        1,
        "070000000000000002000000000000000010000000000000adde00000000000000010000",
    ),
    (
        2,
        "070000000000000002000000000000000001000000000000050000000000000020",
    ),
    (3, "07000000000000000001000000000000275e744368656c6c6f"),
    (4, "07000000000000000200000000000000"),
];

fn samples() -> [BulkMessage; 4] {
    let id = TransferId(7);
    [
        BulkMessage::Offer {
            manifest: Manifest {
                id,
                length: 4_096,
                tag: 0xdead,
            },
            attempt: 2,
            chunk_bytes: 256,
        },
        BulkMessage::Progress {
            id,
            attempt: 2,
            received: 256,
            arrived: 5,
            window: 32,
        },
        BulkMessage::chunk(id, 256, Bytes::from("hello")),
        BulkMessage::Refusal { id, attempt: 2 },
    ]
}

fn encoded(message: &BulkMessage) -> Bytes {
    let mut bytes = BytesMut::new();
    message.encode(&mut bytes);
    assert_eq!(bytes.len(), message.encoded_len());
    let mut pieces = Pieces::new();
    message.encode_pieces(BulkMessage::VERSION, &mut pieces);
    assert_eq!(pieces.copy_to_bytes(pieces.remaining()), bytes);
    bytes.freeze()
}

#[test]
fn the_golden_messages() {
    for (message, (kind, golden)) in samples().into_iter().zip(GOLDEN) {
        let bytes = encoded(&message);
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            (message.kind(), hex.as_str()),
            (kind, golden),
            "{message:?}"
        );
        assert_eq!(BulkMessage::decode(1, kind, bytes), Ok(message));
    }
}

#[test]
fn truncated_and_overlong_messages_are_refused() {
    for message in samples() {
        let kind = message.kind();
        let bytes = encoded(&message);
        let fixed = if kind == 3 { 20 } else { bytes.len() };
        for length in 0..fixed {
            assert_eq!(
                BulkMessage::decode(1, kind, bytes.slice(..length)),
                Err(WireError::Truncated {
                    needed: fixed,
                    left: length
                })
            );
        }
        if kind != 3 {
            let longer = [&bytes[..], &[0, 0]].concat();
            assert_eq!(
                BulkMessage::decode(1, kind, longer.into()),
                Err(WireError::Trailing { left: 2 })
            );
        }
    }
    let decode = |version, kind| BulkMessage::decode(version, kind, Bytes::new());
    let kind = 9;
    let version = 1;
    let newest = 1;
    assert_eq!(decode(1, 9), Err(WireError::UnknownKind { kind, version }));
    let version = 2;
    assert_eq!(
        decode(2, 1),
        Err(WireError::UnknownVersion { version, newest })
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(256)))]

    #[test]
    fn arbitrary_bytes_are_a_message_with_the_same_bytes_or_none(
        version in 0_u8..3, kind in 0_u8..6, body in prop::collection::vec(any::<u8>(), 0..60),
    ) {
        let body = Bytes::from(body);
        if let Ok(message) = BulkMessage::decode(version, kind, body.clone()) {
            prop_assert_eq!((message.kind(), encoded(&message)), (kind, body));
        }
    }
}
