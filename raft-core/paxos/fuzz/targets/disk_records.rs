//! Decodes arbitrary bytes as the record of a disk. Each record has one encoding.

use bytes::{Bytes, BytesMut};
use quorate_paxos::DiskRecord;

pub fn run(bytes: &[u8]) {
    if let Ok(record) = DiskRecord::decode(Bytes::copy_from_slice(bytes)) {
        let mut again = BytesMut::new();
        record.encode(&mut again);
        assert_eq!(&again[..], bytes);
    }
}
