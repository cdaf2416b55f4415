//! The bytes of a client's bundle, and of its answer. Other versions read them.

use expect_test::expect;

use super::formats::show;
use super::*;
use crate::packed::{Receipt, pack_receipt, pack_writes, unpack_receipts, unpack_writes};
use crate::serve::{Ask, Reply};
use crate::writer::MAX_BUNDLE_WRITES;
use crate::{NodeId, codec};

fn writes(count: usize) -> Vec<(Ticket, Command)> {
    let tickets = (127..).map(|sequence| Ticket {
        session: Session { id: 3, key: 7 },
        sequence,
        first_open: 9,
    });
    tickets.zip(vec![plain(); count]).collect()
}

fn receipts() -> [Receipt; 8] {
    [
        Receipt::Effect(response(5)),
        Receipt::Effect(Effect::NoSession),
        Receipt::Effect(Effect::Busy),
        Receipt::Unsent,
        Receipt::NotDone("later".to_owned()),
        Receipt::Unknown("maybe".to_owned()),
        Receipt::Refused("never".to_owned()),
        Receipt::TooOld(vec![NodeId(2)]),
    ]
}

pub(super) fn pack(receipts: impl IntoIterator<Item = Receipt>) -> Bytes {
    let mut out = Vec::new();
    for receipt in receipts {
        pack_receipt(&receipt, &mut out);
    }
    out.into()
}

#[test]
fn bundles_and_receipts_keep_their_bytes() {
    let asks = [
        Ask::Bundle(pack_writes(&writes(2))),
        Ask::Outcomes(Session { id: 3, key: 7 }, vec![8, 9]),
        Ask::Leader,
    ];
    expect![[r#"
        81a6 'Bundle' c413030700000000000000097f0101058001010105
        81a8 'Outcomes' 9282a2 'id' 03a3 'key' 07920809
        a6 'Leader'
    "#]]
    .assert_eq(&show(asks.map(|ask| codec::write_own(Vec::new(), &ask))));
    expect![[r#"
        00020005
        011281a6 'Effect' a9 'NoSession'
        010d81a6 'Effect' a4 'Busy'
        0107a6 'Unsent'
        010f81a7 'NotDone' a5 'later'
        010f81a7 'Unknown' a5 'maybe'
        010f81a7 'Refused' a5 'never'
        010a81a6 'TooOld' 9102
    "#]]
    .assert_eq(&show(receipts().map(|receipt| pack([receipt]))));
    let receipt = pack([Receipt::Effect(response(5))]);
    let replies = [
        Reply::Bundle(Some(3), Some(NodeId(2)), receipt.clone()),
        Reply::Outcomes(1, receipt),
        Reply::Leader(Some("host:1".to_owned())),
    ];
    expect![[r#"
        81a6 'Bundle' 93c4100000000000000000000000000000000302c40400020005
        81a8 'Outcomes' 9201c40400020005
        81a6 'Leader' a6 'host' 3a31
    "#]]
    .assert_eq(&show(replies.map(|it| codec::write_own(Vec::new(), &it))));
}

#[test]
fn writes_are_read_back_up_to_the_limit() {
    for count in [1, MAX_BUNDLE_WRITES] {
        let writes = writes(count);
        let read = unpack_writes(&pack_writes(&writes));
        let expected = (writes.into_iter()).map(|(ticket, it)| (ticket, it.since, it.bytes));
        assert_eq!(read, Some(expected.collect()));
    }
    assert!(unpack_writes(&pack_writes(&writes(MAX_BUNDLE_WRITES + 1))).is_none());
}

#[test]
fn damaged_writes_are_refused() {
    let bytes = pack_writes(&writes(2));
    // The head ends after 10 bytes, and the first write after 14.
    let readable = (1..bytes.len()).filter(|end| unpack_writes(&bytes.slice(..*end)).is_some());
    assert_eq!(Vec::from_iter(readable), [10, 14]);
    let huge = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
    let huge_version = [&bytes[..], &[0], &huge, &[0]].concat();
    let huge_length = [&bytes[..], &[0, 1], &huge].concat();
    assert_eq!(unpack_writes(&huge_version.into()), None);
    assert_eq!(unpack_writes(&huge_length.into()), None);
}

#[test]
fn only_the_expected_number_of_whole_receipts_is_read() {
    let bytes = pack(receipts());
    assert_eq!(unpack_receipts(&bytes, 8).unwrap(), receipts());
    assert_eq!(unpack_receipts(&bytes, 7), None);
    assert_eq!(unpack_receipts(&bytes, 9), None);
    for end in 0..bytes.len() {
        assert_eq!(unpack_receipts(&bytes.slice(..end), 8), None);
    }
    for unknown in [b"\x02\x02\x00\x05", b"\x01\x02\xa1X"] {
        assert_eq!(unpack_receipts(&Bytes::from_static(unknown), 1), None);
    }
}
