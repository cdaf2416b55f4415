//! A message outside a frame: its version (1 byte), its kind (1 byte), and its body.
//!
//! Only for Quorate's crates: these functions may change in any version, but their bytes stay.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::codec::Reader;

use crate::{Wire, WireError};

/// Writes the version `baseline`, unless only a later one has the message.
///
/// No handshake tells which versions the reader knows. So `baseline` must stay when
/// [`Wire::VERSION`] grows, or an upgraded node could say nothing to the others.
pub fn encode<M: Wire>(message: &M, baseline: u8) -> Bytes {
    let version = message.since().max(baseline);
    let mut out = BytesMut::with_capacity(2 + message.encoded_len());
    out.put_u8(version);
    out.put_u8(message.kind());
    message.encode_version(version, &mut out);
    out.freeze()
}

/// Reads the bytes of [`encode`].
pub fn decode<M: Wire>(bytes: &[u8]) -> Result<M, WireError> {
    let mut reader = Reader::new(bytes);
    let [version, kind] = reader.array()?;
    M::decode(version, kind, Bytes::copy_from_slice(reader.rest()))
}
