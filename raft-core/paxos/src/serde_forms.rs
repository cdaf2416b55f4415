//! Messages and records serialise as their versioned encodings, so they stay readable when their
//! fields change.

use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use quorate_clocks::codec::Reader;
use quorate_clocks::internal::serde_as_bytes;
use quorate_transport::{Wire, WireError};

use crate::{DiskRecord, Message, Record, lease};

/// The version, the kind and the body.
fn encode_message<M: Wire>(message: &M) -> BytesMut {
    let mut out = BytesMut::from(&[M::VERSION, message.kind()][..]);
    message.encode(&mut out);
    out
}

fn decode_message<M: Wire>(bytes: Vec<u8>) -> Result<M, WireError> {
    let mut from = Reader::new(&bytes);
    let version = from.u8()?;
    let kind = from.u8()?;
    M::decode(version, kind, Bytes::from(bytes).slice(2..))
}

fn encode<T>(value: &T, put: fn(&T, &mut BytesMut)) -> BytesMut {
    let mut out = BytesMut::new();
    put(value, &mut out);
    out
}

serde_as_bytes!(Message; encode_message, decode_message);
serde_as_bytes!(lease::Message; encode_message, decode_message);
serde_as_bytes!(Record; |record| encode(record, Self::encode), |bytes| Self::decode(bytes.into()));
serde_as_bytes!(DiskRecord; |disk| encode(disk, Self::encode), |bytes| Self::decode(bytes.into()));
