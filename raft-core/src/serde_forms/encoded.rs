//! Types that serialise as their encoding.

use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_clocks::codec::Reader;
use quorate_clocks::internal::serde_as_bytes;

use crate::multi::Parcel;
use crate::saved::Saved;
use crate::wire::{self, WireError};
use crate::{
    DiskRecord, Entries, HardState, Membership, MembershipChange, Message, Payload, QuorumSet,
    Snapshot,
};

serde_as_bytes!(Message);
serde_as_bytes!(Parcel);

/// Precedes the encodings that otherwise get their version from a message or a file.
const VERSION: u8 = 1;

macro_rules! versioned {
    ($($type:ty: $encode:expr, $decode:expr;)*) => {$(
        serde_as_bytes!($type; |value| encode(value, $encode), |bytes| decode(bytes, $decode));
    )*};
}

// Users store these bytes. So these three `Saved` forms must stay when recordings change.
versioned! {
    DiskRecord: Self::encode, Self::decode;
    Entries: wire::encode_entries, wire::decode_entries;
    HardState: |state, out| wire::encode_hard_state(*state, out), wire::decode_hard_state;
    Membership: wire::encode_membership, wire::decode_membership;
    MembershipChange: Self::save, Self::load;
    Payload: Self::save, Self::load;
    QuorumSet: Self::save, Self::load;
    Snapshot: wire::encode_snapshot, wire::decode_snapshot;
}

fn encode<T>(value: &T, put: fn(&T, &mut BytesMut)) -> BytesMut {
    let mut out = BytesMut::new();
    out.put_u8(VERSION);
    put(value, &mut out);
    out
}

fn decode<T>(bytes: Vec<u8>, take: fn(&mut Bytes) -> Result<T, WireError>) -> Result<T, WireError> {
    let version = Reader::new(&bytes).u8()?;
    if version != VERSION {
        let newest = VERSION;
        return Err(WireError::UnknownVersion { version, newest });
    }
    let mut bytes = Bytes::from(bytes);
    bytes.advance(1);
    let value = take(&mut bytes)?;
    match bytes.len() {
        0 => Ok(value),
        left => Err(WireError::Trailing { left }),
    }
}
