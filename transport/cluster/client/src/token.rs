//! Bearer tokens, for clients and nodes.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use hyper::header::HeaderValue;

/// Maximum size of a token, and of its file, in bytes.
const MAX_BYTES: usize = 4_096;
const SCHEME: &str = "Bearer ";

/// The widths at which `openssl`, `base64`, `xxd`, `fold` and editors wrap their output.
const WRAP_WIDTHS: [usize; 5] = [60, 64, 72, 76, 80];
/// 96 bits in base64. A line of this length is safe as a token, even if it is only a part of one.
const STRONG_BYTES: usize = 16;

/// A secret that a client sends as `Authorization: Bearer <token>`. `Debug` does not show it.
#[derive(Clone, Debug)]
pub struct Token(HeaderValue);

/// Why a text is no token. Never quotes the text.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum TokenError {
    #[error("{0}")]
    Unreadable(#[from] io::Error),
    #[error("the token is empty. Use the cluster's token, or create tokens with `quorate certs`")]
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
            && blake3::hash(token.trim_ascii()) == blake3::hash(self.text())
    }

    fn text(&self) -> &[u8] {
        &self.0.as_bytes()[SCHEME.len()..]
    }
}

/// The content of a file with one token on each line.
#[derive(Debug)]
#[non_exhaustive]
pub struct Lines {
    /// Never empty.
    pub tokens: Vec<Token>,
    /// The numbers of the lines that are no tokens, because each looks like the short end of a
    /// wrapped token. The first line of a wrapped token stays valid, because clients send that one.
    pub wrapped: Vec<usize>,
}

/// The tokens of [`read_lines`].
pub fn read_all(path: &Path) -> Result<Vec<Token>, TokenError> {
    Ok(read_lines(path)?.tokens)
}

/// Reads a file of tokens. The caller adds the path and the option to the error.
pub fn read_lines(path: &Path) -> Result<Lines, TokenError> {
    let mut text = Vec::new();
    let mut file = File::open(path)?.take(MAX_BYTES as u64 + 1);
    if file.read_to_end(&mut text)? > MAX_BYTES {
        return Err(TokenError::TooLong);
    }
    let mut tokens = Vec::new();
    let mut wrapped = Vec::new();
    let mut previous: Option<Token> = None;
    for (number, line) in (1..).zip(text.split(|byte| *byte == b'\n')) {
        let token = match Token::new(line) {
            Err(TokenError::Empty) => None,
            token => Some(token?),
        };
        match (&previous, &token) {
            (Some(previous), Some(token)) if is_short_end(previous.text(), token.text()) => {
                wrapped.push(number);
            }
            _ => tokens.extend(token.clone()),
        }
        previous = token;
    }
    match tokens.len() {
        0 => Err(TokenError::Empty),
        2.. if tokens.iter().any(is_comment) => Err(TokenError::Comment),
        _ => Ok(Lines { tokens, wrapped }),
    }
}

fn is_comment(token: &Token) -> bool {
    let text = token.text();
    text.starts_with(b"#") || !text.iter().any(u8::is_ascii_alphanumeric)
}

/// Whether `line` is short enough to guess, and continues the base64 or hex of a full line.
fn is_short_end(previous: &[u8], line: &[u8]) -> bool {
    if line.len() >= STRONG_BYTES || !WRAP_WIDTHS.contains(&previous.len()) {
        return false;
    }
    if previous.iter().all(u8::is_ascii_hexdigit) {
        // `openssl rand -hex 32` prints a whole token of 64 digits.
        return previous.len() != 64 && line.iter().all(u8::is_ascii_hexdigit);
    }
    let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || b"+/-_".contains(byte);
    previous.iter().all(is_base64) && line.iter().all(|byte| is_base64(byte) || *byte == b'=')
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
    fn the_short_end_of_a_wrapped_token_is_no_token() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let base64 = |length: usize| "Zx+9".repeat(length / 4);
        let hex = |length: usize| "a3".repeat(length / 2);
        for (first, rest, count) in [
            (base64(64), "\nQk0=\n", 1),
            (base64(76), "\r\nQk0\r\nother", 2),
            (hex(60), "\n0f9c", 1),
            (base64(64), &format!("\n{}\nQk==", base64(64)), 2),
            // These lines are tokens of their own.
            (base64(64), &format!("\n{}", base64(16)), 2),
            (base64(64), "\n\nshort", 2),
            (base64(44), "\nshort", 2),
            (base64(60) + "Qk0=", "\nshort", 2),
            (hex(64), "\n0f9c", 2),
        ] {
            std::fs::write(&file, format!("{first}{rest}")).unwrap();
            let tokens = read_all(file.path()).unwrap();
            assert_eq!(tokens.len(), count, "{first}{rest}");
            assert_eq!(tokens[0].header(), &format!("Bearer {first}"));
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
