//! Errors of session tokens.

use alloc::string::{String, ToString};

use quorate_clocks::codec::{Truncated, VarintError};
use thiserror::Error;

use super::Token;

pub(in crate::session) const ADVICE: &str =
    "Send the token exactly as the last answer returned it, or start a new session without a token";

/// Why a text or some bytes are not a [`Token`].
///
/// Refuse the request: without its token, it could break the guarantees of its session.
///
/// ```
/// use quorate_session::session::{Token, TokenError};
///
/// assert_eq!("2.Ag".parse::<Token>(), Err(TokenError::Truncated));
/// let error = "1.AgAAExE".parse::<Token>().unwrap_err();
/// assert_eq!(
///     error.to_string(),
///     "the session token has version \"1\", this release reads version 2. Send the token exactly as the \
///      last answer returned it, or start a new session without a token"
/// );
/// ```
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum TokenError {
    /// Longer than any token.
    #[error("the session token has {bytes} bytes, the limit is {limit}. {ADVICE}")]
    TooLong {
        /// The length in bytes.
        bytes: usize,
        /// The length of the longest token.
        limit: usize,
    },
    /// A version that this release cannot read.
    #[error("the session token has version {found:?}, this release reads version 2. {ADVICE}")]
    Version {
        /// The version, cut to its first characters.
        found: String,
    },
    /// The token is sealed. [Open](super::SealedToken::open) it first.
    #[error(
        "the session token is sealed. Parse it as a SealedToken and open it with the key of the \
         service"
    )]
    Sealed,
    /// A character that is not valid base64url without padding.
    #[error(
        "byte {position} of the session token is not valid base64url without padding. {ADVICE}"
    )]
    Character {
        /// The offset in bytes, from 0.
        position: usize,
    },
    /// The token ends too early.
    #[error("the session token is incomplete. {ADVICE}")]
    Truncated,
    /// More than [`Token::MAX_ENTRIES`].
    #[error(
        "the session token has more than {} entries. {ADVICE}",
        Token::MAX_ENTRIES
    )]
    TooManyEntries,
    /// Not the one encoding that its content has.
    #[error("the session token is malformed. {ADVICE}")]
    NotCanonical,
}

impl TokenError {
    pub(super) fn version(found: &u8) -> Self {
        Self::Version {
            found: found.to_string(),
        }
    }
}

#[doc(hidden)]
impl From<VarintError> for TokenError {
    fn from(error: VarintError) -> Self {
        match error {
            VarintError::Truncated(_) => Self::Truncated,
            VarintError::Overflow | VarintError::NotShortest => Self::NotCanonical,
        }
    }
}

#[doc(hidden)]
impl From<Truncated> for TokenError {
    fn from(_: Truncated) -> Self {
        Self::Truncated
    }
}

/// Two tokens were not merged, because the result would have too many entries.
///
/// ```
/// use quorate_session::session::{Session, Token};
///
/// let (mut ours, mut theirs) = (Session::default(), Session::default());
/// for shard in 0..600 {
///     ours.observe_read(2 * shard, 10);
///     theirs.observe_read(2 * shard + 1, 10);
/// }
/// let error = ours.merge(theirs.token()).unwrap_err();
/// assert_eq!(
///     error.to_string(),
///     "cannot merge the session tokens: together they have 1201 entries, the limit is 1024. Shrink one \
///      with Token::fit first"
/// );
/// let mut smaller = theirs.into_token();
/// assert!(!smaller.fit(64).is_nothing());
/// assert!(ours.merge(&smaller).is_ok());
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, Hash, PartialEq)]
#[error(
    "cannot merge the session tokens: together they have {entries} entries, the limit is {}. \
     Shrink one with Token::fit first",
    Token::MAX_ENTRIES
)]
pub struct MergeError {
    /// The number of entries of the merged token.
    pub entries: usize,
}
