//! What members and clients send. postcard numbers the variants, so add new ones at the end.

use quorate_consistency::session::Token;
use quorate_idempotency::SessionId;
use quorate_raft_core::{Index, Message};
use quorate_transport::{Bytes, BytesMut, NodeId, Wire, WireError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::app::{Action, Answer};

/// A session token has a position for each shard. This service has one.
pub const SHARD: u64 = 0;

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub enum Packet {
    Raft(Message),
    /// The client draws a random number for each call. Its retries and the reply repeat it.
    Call(u64, Call),
    Reply(u64, Reply),
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub enum Call {
    Run(Request),
    Read(Token),
    /// Lets a stopped member return on an empty disk.
    Replace(NodeId),
    /// Opens a client session.
    Open,
    RunNumbered(Numbered),
    Close(SessionId),
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Request {
    pub client: String,
    /// The idempotency key, which each retry repeats.
    pub key: String,
    pub action: Action,
}

/// A request in a client session. It acknowledges the answers to all lower numbers.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Numbered {
    pub session: SessionId,
    pub sequence: u64,
    pub action: Action,
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
pub struct Reply {
    pub answer: Answer,
    /// The position in the log, for the client's session token.
    pub index: Index,
}

pub fn encode(value: &impl Serialize) -> Bytes {
    let bytes = postcard::to_vec(value).expect("postcard supports all types of the service");
    bytes.into()
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> super::Result<T> {
    let explain = |why| format!("its bytes do not match the types of this program ({why})").into();
    postcard::from_bytes(bytes).map_err(explain)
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
