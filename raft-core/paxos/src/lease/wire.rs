//! The messages as bytes.
//!
//! A ballot is its round, node and incarnation, with eight bytes each. The body of a message is its
//! ballot. A `Promise` appends the lease, if it names one, and `Refused` the round.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::codec::{Reader, Truncated};
use quorate_clocks::{Incarnation, NodeId};
use quorate_transport::{Wire, WireError};

use super::{Ballot, Message};

const VERSION: u8 = 1;
const BALLOT_BYTES: usize = 24;

fn put(ballot: &Ballot, out: &mut BytesMut) {
    out.put_u64_le(ballot.round);
    out.put_u64_le(ballot.node.0);
    out.put_u64_le(ballot.life.0);
}

fn take(reader: &mut Reader<'_>) -> Result<Ballot, Truncated> {
    Ok(Ballot {
        round: reader.u64()?,
        node: NodeId(reader.u64()?),
        life: Incarnation(reader.u64()?),
    })
}

impl Wire for Message {
    const VERSION: u8 = VERSION;

    fn kind(&self) -> u8 {
        match self {
            Self::Prepare { .. } => 1,
            Self::Promise { .. } => 2,
            Self::Accept { .. } => 3,
            Self::Accepted { .. } => 4,
            Self::Refused { .. } => 5,
            Self::Release { .. } => 6,
        }
    }

    fn encoded_len(&self) -> usize {
        match self {
            Self::Promise { lease: Some(_), .. } => 2 * BALLOT_BYTES,
            Self::Refused { .. } => BALLOT_BYTES + 8,
            _ => BALLOT_BYTES,
        }
    }

    fn encode(&self, out: &mut BytesMut) {
        put(&self.ballot(), out);
        match self {
            Self::Promise {
                lease: Some(lease), ..
            } => put(lease, out),
            Self::Refused { round, .. } => out.put_u64_le(*round),
            _ => {}
        }
    }

    fn decode(version: u8, kind: u8, body: Bytes) -> Result<Self, WireError> {
        if version != VERSION {
            let newest = VERSION;
            return Err(WireError::UnknownVersion { version, newest });
        }
        let reader = &mut Reader::new(&body);
        let ballot = take(reader)?;
        let message = match kind {
            1 => Self::Prepare { ballot },
            2 if reader.rest().is_empty() => Self::Promise {
                ballot,
                lease: None,
            },
            2 => Self::Promise {
                ballot,
                lease: Some(take(reader)?),
            },
            3 => Self::Accept { ballot },
            4 => Self::Accepted { ballot },
            5 => Self::Refused {
                ballot,
                round: reader.u64()?,
            },
            6 => Self::Release { ballot },
            _ => return Err(WireError::UnknownKind { kind, version }),
        };
        match reader.rest().len() {
            0 => Ok(message),
            left => Err(WireError::Trailing { left }),
        }
    }
}
