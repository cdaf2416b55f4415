//! What members and clients send. postcard numbers the variants, so add new ones at the end.

use std::time::Duration;

use quorate_clocks::WallTime;
use quorate_consistency::session::Token;
use quorate_leases::FencingToken;
use quorate_raft_core::{Index, Message};
use quorate_transport::{Bytes, BytesMut, NodeId, Wire, WireError};
use serde::{Deserialize, Serialize};

/// A session token has a position for each shard. This service has one.
pub const SHARD: u64 = 0;

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub enum Packet {
    Raft(Message),
    /// The client chooses the number, and the reply repeats it.
    Call(u64, Call),
    Reply(u64, Reply),
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub enum Call {
    Run(Request),
    Read(Token),
    /// Lets a stopped member return on an empty disk.
    Replace(NodeId),
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Request {
    pub client: String,
    /// The idempotency key, which each retry repeats.
    pub key: String,
    pub action: Action,
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub enum Action {
    Pay { amount: u32 },
    Lock,
    WriteReport { token: FencingToken, text: String },
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Reply {
    pub answer: Answer,
    /// The position in the log, for the client's session.
    pub index: Index,
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub enum Answer {
    Paid(u32),
    /// The token and the remaining time. Count it from when you first sent this call.
    Locked(FencingToken, Duration),
    /// An earlier attempt got the lock, and that lease has ended.
    Expired(FencingToken),
    /// The total, and the report with its date.
    Found(u32, Option<(String, WallTime)>),
    Done,
    /// The request had no effect, and its retries get this answer too.
    Refused(String),
    /// This attempt did not run. Another one can, so keep the key for a retry.
    Failed(String),
}

pub fn encode(value: &impl Serialize) -> Bytes {
    let bytes = postcard::to_vec(value).expect("postcard supports all types of the service");
    bytes.into()
}

impl Wire for Packet {
    const VERSION: u8 = 1;

    fn kind(&self) -> u8 {
        0
    }

    fn encoded_len(&self) -> usize {
        encode(self).len()
    }

    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&encode(self));
    }

    fn decode(version: u8, kind: u8, body: Bytes) -> Result<Self, WireError> {
        if (version, kind) != (Self::VERSION, 0) {
            return Err(WireError::UnknownKind { kind, version });
        }
        postcard::from_bytes(&body).map_err(|error| WireError::Invalid {
            what: error.to_string(),
        })
    }
}
