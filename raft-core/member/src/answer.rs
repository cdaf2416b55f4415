//! The results of [entries](crate::entry).

use bytes::{Buf, Bytes};
use quorate_raft_node::NodeId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::codec::{self, Encoding};

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum Effect {
    /// The result of a write. Every attempt gets the same one.
    Settled(Outcome),
    /// The id of a new session, or the token of a leader. 0 for entries without a result.
    Number(u64),
    /// The session has ended. This attempt has not run, and no later one will.
    NoSession,
    /// The sessions have no room, or the write lacks a stamp. This attempt has not run.
    Busy,
    /// One of the others for each write of a bundle. It never leaves the member.
    #[serde(skip)]
    Bundle(Vec<Self>),
}

/// The result of a write as the sessions keep it: `0u8` and the response, or `1u8` and a
/// [`Failure`].
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Outcome(pub(crate) Bytes);

/// Why a write has no response. After the first two, the command has run.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum Failure {
    /// The response was too large to be kept for its writer.
    ResponseDropped,
    ResponseNotEncoded(String),
    /// The session had no room for the outcome, which may have been one of the refusals below.
    Forgotten,
    /// A newer leader has a token.
    Fenced,
    /// With the members that the leader knows to have a lower version, which is 0 for a silent one.
    NeedsUpgrade(Vec<(NodeId, u32)>),
    /// With the newest number of the writer.
    NumberUsed(u64),
    TooManyWriters,
}

impl Outcome {
    pub(crate) fn of(response: &(impl Serialize + DeserializeOwned), encoding: Encoding) -> Self {
        let mut bytes = codec::buffer();
        bytes.push(0);
        match codec::write_readable(encoding, &mut bytes, response) {
            Ok(()) => Self(codec::freeze_outcome(bytes)),
            // All members would fail alike, so this must not stop them.
            Err(error) => Failure::ResponseNotEncoded(error).into(),
        }
    }

    pub(crate) fn is_response(&self) -> bool {
        self.0.first() == Some(&0)
    }

    /// The encoded response. The outer error is a failure of a newer version of this crate.
    pub(crate) fn open(&self) -> Result<Result<Bytes, Failure>, String> {
        self.clone().into_result()
    }

    /// Like [`open`](Self::open), without a further reference to the bytes.
    #[inline]
    pub(crate) fn into_result(mut self) -> Result<Result<Bytes, Failure>, String> {
        if self.is_response() {
            self.0.advance(1);
            return Ok(Ok(self.0));
        }
        codec::read_own(self.0.get(1..).unwrap_or_default()).map(Err)
    }
}

impl From<Failure> for Outcome {
    fn from(failure: Failure) -> Self {
        Self(codec::write_own(vec![1], &failure).into())
    }
}
