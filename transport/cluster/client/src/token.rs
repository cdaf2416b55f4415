//! Bearer tokens, for clients and nodes.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use hyper::header::HeaderValue;

/// Maximum size of a token, and of its file, in bytes.
const MAX_BYTES: usize = 4_096;
const SCHEME: &str = "Bearer ";

/// A secret that a client sends as `Authorization: Bearer <token>`. `Debug` does not show it.
#[derive(Clone, Debug)]
pub struct Token(HeaderValue);

/// Why a text is no token. Never quotes the text.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum TokenError {
    #[error("{0}")]
    Unreadable(#[from] io::Error),
    #[error("the token is empty. Make one with `openssl rand -hex 32`")]
    Empty,
    #[error("the token has more than {MAX_BYTES} bytes")]
    TooLong,
    #[error("the token must be one line of printable ASCII without spaces")]
    NotPrintable,
    #[error("each line is a token, but one looks like a comment. Remove it")]
    Comment,
}

impl Token {
    /// Ignores a byte order mark, and white space around the token.
    pub fn new(text: &[u8]) -> Result<Self, TokenError> {
        if text.len() > MAX_BYTES {
            return Err(TokenError::TooLong);
        }
        let token = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
        let token = token.trim_ascii();
        if token.is_empty() {
            return Err(TokenError::Empty);
        }
        match HeaderValue::from_bytes(&[SCHEME.as_bytes(), token].concat()) {
            Ok(mut header) if token.iter().all(u8::is_ascii_graphic) => {
                header.set_sensitive(true);
                Ok(Self(header))
            }
            _ => Err(TokenError::NotPrintable),
        }
    }

    /// The first token of a file, which is the one to send.
    pub fn read(path: &Path) -> Result<Self, TokenError> {
        Ok(read_all(path)?.swap_remove(0))
    }

    /// The value of the `Authorization` header.
    pub fn header(&self) -> &HeaderValue {
        &self.0
    }

    /// Whether an `Authorization` header has this token. The time of the comparison tells nothing
    /// about the token.
    pub fn is_in(&self, authorization: &HeaderValue) -> bool {
        let Some((scheme, token)) = authorization.as_bytes().split_at_checked(SCHEME.len()) else {
            return false;
        };
        // Hashes of `blake3` are compared in constant time.
        scheme.eq_ignore_ascii_case(SCHEME.as_bytes())
            && blake3::hash(token.trim_ascii()) == blake3::hash(&self.0.as_bytes()[SCHEME.len()..])
    }
}

/// Reads a file with one token on each line, and returns at least one. The caller adds the path and
/// the option to the error.
pub fn read_all(path: &Path) -> Result<Vec<Token>, TokenError> {
    let mut text = Vec::new();
    let mut file = File::open(path)?.take(MAX_BYTES as u64 + 1);
    if file.read_to_end(&mut text)? > MAX_BYTES {
        return Err(TokenError::TooLong);
    }
    let lines = text.split(|byte| *byte == b'\n').map(Token::new);
    let tokens = lines.filter(|token| !matches!(token, Err(TokenError::Empty)));
    match tokens.collect::<Result<Vec<_>, _>>()? {
        tokens if tokens.is_empty() => Err(TokenError::Empty),
        tokens if tokens.len() > 1 && tokens.iter().any(is_comment) => Err(TokenError::Comment),
        tokens => Ok(tokens),
    }
}

fn is_comment(token: &Token) -> bool {
    let text = &token.0.as_bytes()[SCHEME.len()..];
    text.starts_with(b"#") || !text.iter().any(u8::is_ascii_alphanumeric)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_as_editors_write_it_and_is_never_shown() {
        for text in ["s3cret", "s3cret\n", "\u{feff}s3cret\r\n"] {
            let token = Token::new(text.as_bytes()).unwrap();
            assert_eq!(token.header(), "Bearer s3cret");
            assert!(!format!("{token:?}").contains("s3cret"));
        }
        for text in ["", " \n", "s3cret\nmore", "s3cret é", &"s3cret".repeat(999)] {
            let error = Token::new(text.as_bytes()).unwrap_err();
            assert!(!format!("{error} {error:?}").contains("s3cret"));
        }
    }

    #[test]
    fn a_comment_does_not_become_a_token() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, count) in [
            ("#a\nb", None),
            ("---\nb", None),
            ("#a\n", Some(1)),
            ("a\nb", Some(2)),
        ] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(read_all(file.path()).ok().map(|all| all.len()), count);
        }
    }

    #[test]
    fn only_the_whole_token_matches() {
        let token = Token::new(b"s3cret").unwrap();
        let is_in = |header| token.is_in(&HeaderValue::from_static(header));
        assert!(is_in("Bearer s3cret") && is_in("bearer  s3cret"));
        for header in ["", "Bearer ", "Bearer s3cre", "Bearer S3CRET", "s3cret"] {
            assert!(!is_in(header), "{header}");
        }
    }
}
