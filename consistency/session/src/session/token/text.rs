//! The text form of a token, for a header: the version, a dot, and the other bytes in base64url
//! without padding (RFC 4648, section 5).

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;

use super::{Token, TokenError};
use crate::base64url;
use crate::level::excerpt;

pub(super) const PREFIX: &str = "2.";

impl Token {
    /// The length of the longest text form. Parsing refuses longer text without reading it.
    pub const MAX_TEXT_BYTES: usize = Self::text_bytes(Self::MAX_BYTES);

    /// The length of the text form of a token of `bytes` bytes.
    pub(super) const fn text_bytes(bytes: usize) -> usize {
        PREFIX.len() + base64url::encoded_len(bytes.saturating_sub(1))
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut body = Vec::new();
        self.put_body(&mut body);
        let mut text = String::from(PREFIX);
        base64url::encode(&body, &mut text);
        f.write_str(&text)
    }
}

impl FromStr for Token {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        if text.len() > Self::MAX_TEXT_BYTES {
            return Err(TokenError::TooLong {
                bytes: text.len(),
                limit: Self::MAX_TEXT_BYTES,
            });
        }
        let Some(body) = text.strip_prefix(PREFIX) else {
            return Err(other_version(text));
        };
        // Sealed tokens have a second dot, before the tag.
        if body.contains('.') {
            return Err(TokenError::Sealed);
        }
        Self::take_body(&decode(body, PREFIX.len())?)
    }
}

pub(super) fn other_version(text: &str) -> TokenError {
    TokenError::Version {
        found: excerpt(text.split_once('.').map_or(text, |(version, _)| version)),
    }
}

/// Decodes a part of the text that begins at byte `start`.
pub(super) fn decode(part: &str, start: usize) -> Result<Vec<u8>, TokenError> {
    base64url::decode(part).map_err(|position| TokenError::Character {
        position: start.saturating_add(position),
    })
}
