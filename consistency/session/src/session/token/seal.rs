//! Tokens that clients cannot forge.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;

use thiserror::Error;

use super::bytes::VERSION;
use super::text::{PREFIX, decode, other_version};
use super::{Token, TokenError};
use crate::base64url;

/// Signs tokens, so that a service recognizes those that it issued. Use a message authentication
/// code from a crate that you trust, such as HMAC-SHA-256.
///
/// Quorate has no cryptography of its own. An implementation must take care of three things:
///
/// - [`verify`](Self::verify) compares **in constant time**. Use the `verify` method of the MAC's
///   crate: a comparison that stops at the first wrong byte helps an attacker to guess the tag.
/// - Keys can be rotated. Let the tag begin with a byte that identifies its key.
/// - The MAC also covers whatever the token belongs to, such as the user's name. Otherwise one user
///   can send another user's token.
///
/// [`SealedToken`] has an example.
pub trait Seal {
    /// A tag of 1 to [`SealedToken::MAX_TAG_BYTES`] bytes.
    type Tag: AsRef<[u8]>;

    /// Computes the tag of `bytes`.
    fn tag(&self, bytes: &[u8]) -> Self::Tag;

    /// Whether `tag` is the tag of `bytes`. Must take the same time wherever a wrong tag differs.
    fn verify(&self, bytes: &[u8], tag: &[u8]) -> bool;
}

/// A token with a tag of the service that issued it.
///
/// A session waits for whatever its token requires. If clients are not trusted, and a waiting
/// request blocks others, seal the tokens that you send, and open those that you receive.
///
/// ```
/// use quorate_session::session::{OpenError, Seal, SealedToken, Session};
///
/// /// A checksum stands for a MAC in this example. Anybody can forge it.
/// struct Sum(u8);
///
/// impl Seal for Sum {
///     type Tag = [u8; 1];
///     fn tag(&self, bytes: &[u8]) -> [u8; 1] {
///         [bytes.iter().fold(self.0, |sum, byte| sum.wrapping_mul(31).wrapping_add(*byte))]
///     }
///     fn verify(&self, bytes: &[u8], tag: &[u8]) -> bool {
///         tag == self.tag(bytes) // A real MAC compares in constant time.
///     }
/// }
///
/// let mut session = Session::default();
/// session.observe_write(0, 17);
/// let header = SealedToken::seal(session.token(), &Sum(7))?.to_string();
/// assert_eq!(header, "2.AgAEAAIi.tQ");
///
/// let arrived: SealedToken = header.parse()?;
/// assert_eq!(arrived.open(&Sum(7)).as_ref(), Ok(session.token()));
/// assert_eq!(arrived.open(&Sum(8)), Err(OpenError::Forged));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct SealedToken {
    /// What the tag covers. Not trusted before `open`.
    bytes: Vec<u8>,
    tag: Vec<u8>,
}

impl SealedToken {
    /// The length of the longest tag, in bytes.
    pub const MAX_TAG_BYTES: usize = 64;
    /// The length of the longest text form, in bytes.
    pub const MAX_TEXT_BYTES: usize =
        Token::MAX_TEXT_BYTES + 1 + base64url::encoded_len(Self::MAX_TAG_BYTES);

    /// Adds a tag to a token.
    ///
    /// # Errors
    ///
    /// Fails if `seal` returns an empty tag, or one longer than
    /// [`MAX_TAG_BYTES`](Self::MAX_TAG_BYTES).
    pub fn seal<S: Seal>(token: &Token, seal: &S) -> Result<Self, TagError> {
        let bytes = token.to_bytes();
        let tag = seal.tag(&bytes).as_ref().to_vec();
        if tag.is_empty() || tag.len() > Self::MAX_TAG_BYTES {
            return Err(TagError { bytes: tag.len() });
        }
        Ok(Self { bytes, tag })
    }

    /// Verifies the tag, and only then decodes the token.
    ///
    /// # Errors
    ///
    /// Fails if the tag is wrong, or if the bytes are not a token.
    pub fn open<S: Seal>(&self, seal: &S) -> Result<Token, OpenError> {
        if !seal.verify(&self.bytes, &self.tag) {
            return Err(OpenError::Forged);
        }
        Token::from_bytes(&self.bytes).map_err(OpenError::Token)
    }
}

impl fmt::Display for SealedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = String::from(PREFIX);
        let body = self.bytes.split_first().map_or(&[][..], |(_, body)| body);
        base64url::encode(body, &mut text);
        text.push('.');
        base64url::encode(&self.tag, &mut text);
        f.write_str(&text)
    }
}

/// Checks only the form. [Open](Self::open) the token before you trust it.
impl FromStr for SealedToken {
    type Err = OpenError;

    fn from_str(text: &str) -> Result<Self, OpenError> {
        if text.len() > Self::MAX_TEXT_BYTES {
            return Err(OpenError::Token(TokenError::TooLong {
                bytes: text.len(),
                limit: Self::MAX_TEXT_BYTES,
            }));
        }
        let Some(rest) = text.strip_prefix(PREFIX) else {
            return Err(OpenError::Token(other_version(text)));
        };
        let (body, tag) = rest.split_once('.').ok_or(OpenError::NotSealed)?;
        let tag_at = PREFIX.len().saturating_add(body.len()).saturating_add(1);
        let mut bytes = Vec::with_capacity(body.len());
        bytes.push(VERSION);
        bytes.extend(decode(body, PREFIX.len()).map_err(OpenError::Token)?);
        let tag = decode(tag, tag_at).map_err(OpenError::Token)?;
        if tag.is_empty() || tag.len() > Self::MAX_TAG_BYTES {
            return Err(OpenError::Forged);
        }
        Ok(Self { bytes, tag })
    }
}

/// A [`Seal`] returned a tag of a wrong length.
///
/// ```
/// use quorate_session::session::TagError;
///
/// assert_eq!(
///     TagError { bytes: 65 }.to_string(),
///     "the Seal returned a tag of 65 bytes. Return 1 to 64 bytes"
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, Hash, PartialEq)]
#[error(
    "the Seal returned a tag of {bytes} bytes. Return 1 to {} bytes",
    SealedToken::MAX_TAG_BYTES
)]
pub struct TagError {
    /// The length of the tag.
    pub bytes: usize,
}

/// Why a sealed token could not be parsed or opened.
///
/// ```
/// use quorate_session::session::{OpenError, SealedToken};
///
/// assert_eq!("2.AgAEAAIi".parse::<SealedToken>(), Err(OpenError::NotSealed));
/// assert_eq!(
///     OpenError::NotSealed.to_string(),
///     "the session token has no tag, and this service requires one. Start a new session without a token"
/// );
/// ```
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum OpenError {
    /// The token has no tag.
    #[error(
        "the session token has no tag, and this service requires one. Start a new session without \
         a token"
    )]
    NotSealed,
    /// The tag does not match: the token was changed, or the key is another one.
    #[error(
        "the tag of the session token does not match. Send the token exactly as the last answer \
         returned it, or start a new session without a token"
    )]
    Forged,
    /// The rest is not a valid token.
    #[error(transparent)]
    Token(TokenError),
}
