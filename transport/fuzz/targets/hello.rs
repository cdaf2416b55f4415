//! Reads damaged hellos, with wrong and with correct checksums. Encoding a valid one must give the
//! same bytes.

use quorate_clocks::{Incarnation, NodeId};
use quorate_transport::{HELLO_BYTES, Hello, LaneGroup};

fn read(hello: &[u8; HELLO_BYTES]) {
    if let Ok(read) = Hello::decode(hello) {
        assert_eq!(read.encode(), *hello);
    }
}

pub fn run(bytes: &[u8]) {
    // Flip the bits of a valid hello that are set in the input.
    let mut hello = Hello {
        versions: 1..=3,
        group: LaneGroup::Bulk,
        cluster: 7,
        node: NodeId(1),
        to: NodeId(2),
        incarnation: Incarnation(3),
    }
    .encode();
    let given = hello.iter_mut().zip(bytes);
    given.for_each(|(byte, change)| *byte ^= change);
    read(&hello);
    let end = HELLO_BYTES - 4;
    let checksum = crc32fast::hash(&hello[..end]);
    hello[end..].copy_from_slice(&checksum.to_le_bytes());
    read(&hello);
}
