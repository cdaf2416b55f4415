//! The token of a session over version vectors, and its encodings.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;

use quorate_clocks::codec::{Reader, put_varint};
use quorate_clocks::{DecodeError, Dot, VersionVector};
use thiserror::Error;

use crate::base64url;
use crate::level::excerpt;
use crate::session::token::ADVICE;

/// Begins both the bytes and the text. No `Token` begins with a letter.
const PREFIX: &str = "v1.";

/// The writes that a [`VectorSession`](super::VectorSession) has read and made. The token travels
/// with every request and comes back with every answer.
///
/// It has up to two entries for each actor that has accepted writes, whatever the number of keys
/// and clients. [`drop_stable`](Self::drop_stable) removes old entries.
///
/// A forged token weakens the forger's own guarantees, or makes its requests wait. So limit that
/// wait, and the length of requests: decoding takes time and memory in proportion to the input.
///
/// # Encoding
///
/// The bytes are `v1.`, the length in bytes of the read vector as LEB128, the read vector, and the
/// written vector. Both are encoded as a [`VersionVector`](VersionVector#bytes). The text, which
/// serde also uses, is `v1.` and the other bytes in base64url without padding.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub struct VectorToken {
    pub(super) read: VersionVector,
    pub(super) written: VersionVector,
}

impl VectorToken {
    /// The token of a session that has seen nothing.
    pub const fn new() -> Self {
        Self {
            read: VersionVector::new(),
            written: VersionVector::new(),
        }
    }

    /// Removes the entries that **every** replica has saved, because no replica can miss them.
    ///
    /// `MatrixClock::stable` returns such a vector. A replica that joins later must apply those
    /// writes before it serves any session.
    pub fn drop_stable(&mut self, stable: &VersionVector) {
        for vector in [&mut self.read, &mut self.written] {
            let dots = vector.iter().map(|(actor, last)| Dot::new(actor, last));
            *vector = dots.filter(|dot| !stable.contains(*dot)).collect();
        }
    }

    /// Encodes the token. Equal tokens have equal bytes.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::from(PREFIX);
        let read = self.read.to_bytes();
        put_varint(read.len() as u64, &mut out);
        out.extend(read);
        self.written.encode(&mut out);
        out
    }

    /// Decodes a token.
    ///
    /// # Errors
    ///
    /// Fails if the bytes are not exactly what [`to_bytes`](Self::to_bytes) writes.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, VectorTokenError> {
        let Some(body) = bytes.strip_prefix(PREFIX.as_bytes()) else {
            return Err(other_version(&String::from_utf8_lossy(bytes)));
        };
        Self::decode(body).map_err(VectorTokenError::Malformed)
    }

    fn decode(body: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(body);
        let length = reader.varint()?;
        let read = VersionVector::from_bytes(reader.bytes(length)?)?;
        let written = VersionVector::from_bytes(reader.rest())?;
        Ok(Self { read, written })
    }
}

impl fmt::Display for VectorToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::from(PREFIX);
        base64url::encode(&self.to_bytes()[PREFIX.len()..], &mut text);
        f.write_str(&text)
    }
}

impl FromStr for VectorToken {
    type Err = VectorTokenError;

    fn from_str(text: &str) -> Result<Self, VectorTokenError> {
        let Some(body) = text.strip_prefix(PREFIX) else {
            return Err(other_version(text));
        };
        let what = "the text is not base64url without padding";
        base64url::decode(body)
            .map_err(|_| DecodeError::Invalid { what })
            .and_then(|body| Self::decode(&body))
            .map_err(VectorTokenError::Malformed)
    }
}

fn other_version(text: &str) -> VectorTokenError {
    let found = excerpt(text.split_inclusive('.').next().unwrap_or_default());
    VectorTokenError::Version { found }
}

/// Why a text or some bytes are not a [`VectorToken`].
///
/// Refuse the request: without its token, it could break the guarantees of its session.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum VectorTokenError {
    /// Another kind of token, or a version that this release cannot read.
    #[error("the session token begins with {found:?}, this release reads {PREFIX:?}. {ADVICE}")]
    Version {
        /// The first characters of the token.
        found: String,
    },
    /// The token was cut or changed.
    #[error("the session token is malformed: {0}. {ADVICE}")]
    Malformed(DecodeError),
}
