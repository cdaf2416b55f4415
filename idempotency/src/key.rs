//! Names a request, so that a retry can be recognised.

use alloc::string::String;
use alloc::sync::Arc;
use core::cmp::Ordering;
use core::fmt;

use quorate_clocks::WallTime;
use thiserror::Error;

use crate::fingerprint::first_half;

/// The name of a request: a scope that the server sets, and a name that the client chose.
///
/// The scope says who may use the name, such as a tenant. Take it from the authentication of the
/// request, never from a header, or one client could read the responses of another. Equal names in
/// two scopes are different keys.
///
/// The name has 1 to 255 bytes of printable ASCII, ` ` to `~`, and the scope has 0 to 255. Clones
/// share their text.
///
/// ```
/// use quorate_idempotency::Key;
///
/// let key = Key::new("tenant-7", "8e03978e-40d5-43dd-bc93-6894a57f9324")?;
/// assert_eq!(key.scope(), "tenant-7");
/// // The `Idempotency-Key` header is a quoted string, but many clients leave out the quotes.
/// let quoted = Key::parse_header("tenant-7", b"\"8e03978e-40d5-43dd-bc93-6894a57f9324\"")?;
/// let bare = Key::parse_header("tenant-7", b"8e03978e-40d5-43dd-bc93-6894a57f9324")?;
/// assert_eq!(key, quoted);
/// assert_eq!(key, bare);
/// # Ok::<(), quorate_idempotency::KeyError>(())
/// ```
#[derive(Clone, Eq)]
pub struct Key {
    /// The scope, followed by the name.
    text: Arc<str>,
    scope_len: u8,
}

impl Key {
    /// Maximum length of a scope and of a name, in bytes.
    pub const MAX_PART_BYTES: usize = 255;

    /// Creates a key.
    ///
    /// # Errors
    ///
    /// Fails if a part is too long or contains a byte that it may not, or if the name is empty.
    pub fn new(scope: &str, name: &str) -> Result<Self, KeyError> {
        let scope_len = check(Part::Scope, scope.as_bytes())?;
        check(Part::Name, name.as_bytes())?;
        let mut text = String::with_capacity(scope.len() + name.len());
        text.push_str(scope);
        text.push_str(name);
        Ok(Self {
            text: text.into(),
            scope_len,
        })
    }

    /// Reads the value of an `Idempotency-Key` header.
    ///
    /// The value is a string in double quotes, in which `\"` and `\\` are the only escapes (RFC
    /// 8941, section 3.3.3, as draft-ietf-httpapi-idempotency-key-header requires), or the name
    /// without quotes. Spaces and tabs around it are ignored, and so are parameters after the
    /// string, such as `;a=1`.
    ///
    /// Use [`parse_headers`](Self::parse_headers) to refuse a request with two such headers.
    ///
    /// # Errors
    ///
    /// Fails if the value is not such a string, if something follows it, or if [`Key::new`] would
    /// fail.
    pub fn parse_header(scope: &str, value: &[u8]) -> Result<Self, KeyError> {
        let value = value.trim_ascii();
        let Some(quoted) = value.strip_prefix(b"\"") else {
            // Without quotes, these bytes would belong to a list or to a parameter.
            if let Some(at) = value.iter().position(|byte| b" \",;\\".contains(byte)) {
                return Err(KeyError::Byte {
                    part: Part::Name,
                    at,
                    byte: value.get(at).copied().unwrap_or_default(),
                });
            }
            check(Part::Name, value)?;
            return Self::new(scope, core::str::from_utf8(value).unwrap_or_default());
        };
        let mut name = String::new();
        let mut bytes = quoted.iter().copied().enumerate();
        loop {
            let Some((at, byte)) = bytes.next() else {
                return Err(KeyError::Unclosed);
            };
            let unescaped = match byte {
                b'"' => break,
                b'\\' => match bytes.next() {
                    Some((_, escaped @ (b'"' | b'\\'))) => escaped,
                    Some((_, other)) => return Err(KeyError::Escape { at, byte: other }),
                    None => return Err(KeyError::Unclosed),
                },
                plain => plain,
            };
            if !is_printable(unescaped) {
                return Err(KeyError::Byte {
                    part: Part::Name,
                    at,
                    byte: unescaped,
                });
            }
            if name.len() == Self::MAX_PART_BYTES {
                return Err(KeyError::TooLong {
                    part: Part::Name,
                    len: quoted.len(),
                });
            }
            name.push(char::from(unescaped));
        }
        match bytes.next() {
            None | Some((_, b';')) => Self::new(scope, &name),
            Some((at, _)) => Err(KeyError::Trailing {
                len: quoted.len() - at,
            }),
        }
    }

    /// Reads the key from the values of all `Idempotency-Key` headers of a request. Returns `None`
    /// if there is none.
    ///
    /// ```
    /// use quorate_idempotency::{Key, KeyError};
    ///
    /// assert_eq!(Key::parse_headers("tenant-7", []), Ok(None));
    /// assert!(Key::parse_headers("tenant-7", [&b"\"a\""[..]]).is_ok_and(|key| key.is_some()));
    /// let two = [&b"\"a\""[..], b"\"b\""];
    /// assert_eq!(Key::parse_headers("tenant-7", two), Err(KeyError::Several));
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if there are several headers, or if [`parse_header`](Self::parse_header) fails.
    pub fn parse_headers<'a>(
        scope: &str,
        values: impl IntoIterator<Item = &'a [u8]>,
    ) -> Result<Option<Self>, KeyError> {
        let mut values = values.into_iter();
        let Some(first) = values.next() else {
            return Ok(None);
        };
        if values.next().is_some() {
            return Err(KeyError::Several);
        }
        Self::parse_header(scope, first).map(Some)
    }

    /// The part that the server sets.
    pub fn scope(&self) -> &str {
        let end = usize::from(self.scope_len);
        self.text.get(..end).unwrap_or_default()
    }

    /// The part that the client chose.
    pub fn name(&self) -> &str {
        let start = usize::from(self.scope_len);
        self.text.get(start..).unwrap_or_default()
    }

    /// Derives the idempotency key for a call to another service.
    ///
    /// All attempts at this request get the same key for the same `step`, so the other service
    /// recognises a second call.
    ///
    /// ```
    /// use quorate_idempotency::Key;
    ///
    /// let order = Key::new("tenant-7", "order-4711")?;
    /// let charge = order.downstream(1).to_string();
    /// assert_eq!(charge, order.clone().downstream(1).to_string());
    /// assert_ne!(charge, order.downstream(2).to_string());
    /// assert_ne!(charge, Key::new("tenant-8", "order-4711")?.downstream(1).to_string());
    /// # Ok::<(), quorate_idempotency::KeyError>(())
    /// ```
    pub fn downstream(&self, step: u64) -> DownstreamKey {
        let mut hasher = blake3::Hasher::new_derive_key("quorate-idempotency 2026 downstream v1");
        hasher.update(&[self.scope_len]);
        hasher.update(&(self.text.len() as u64).to_le_bytes());
        hasher.update(self.text.as_bytes());
        hasher.update(&step.to_le_bytes());
        DownstreamKey(u128::from_be_bytes(first_half(&hasher)))
    }

    /// The time at which the client created the key, by its own clock, if the name contains it.
    /// [`Request::aged_at`](crate::Request::aged_at) passes it to the store.
    ///
    /// Two formats contain a time: a UUID of version 7 with its hyphens (RFC 9562, section 5.7),
    /// and a ULID (26 characters of Crockford's base 32). Agree with your clients on one of them
    /// before you use this. Another name could look like one by accident, and would be refused as
    /// too old.
    ///
    /// ```
    /// use quorate_idempotency::{Key, WallTime};
    ///
    /// let key = Key::new("tenant-7", "017f22e2-79b0-7cc3-98c4-dc0c0c07398f")?;
    /// assert_eq!(key.born_at(), Some(WallTime::from_millis(0x017f_22e2_79b0)));
    /// let key = Key::new("tenant-7", "01ARZ3NDEKTSV4RRFFQ69G5FAV")?;
    /// assert_eq!(key.born_at(), Some(WallTime::from_millis(1_469_922_850_259)));
    /// assert_eq!(Key::new("tenant-7", "order-4711")?.born_at(), None);
    /// # Ok::<(), quorate_idempotency::KeyError>(())
    /// ```
    pub fn born_at(&self) -> Option<WallTime> {
        let name = self.name().as_bytes();
        let millis = uuid_v7_millis(name).or_else(|| ulid_millis(name))?;
        Some(WallTime::from_millis(millis))
    }

    pub(crate) fn is_scope(text: &str) -> bool {
        check(Part::Scope, text.as_bytes()).is_ok()
    }

    pub(crate) fn text_and_scope_len(&self) -> (&str, u8) {
        (&self.text, self.scope_len)
    }

    /// The length of scope and name together, in bytes.
    pub fn len_bytes(&self) -> usize {
        self.text.len()
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        // Most keys that are compared are clones of each other.
        self.scope_len == other.scope_len
            && (Arc::ptr_eq(&self.text, &other.text) || self.text == other.text)
    }
}

impl Ord for Key {
    /// By scope, then by name.
    fn cmp(&self, other: &Self) -> Ordering {
        (self.scope(), self.name()).cmp(&(other.scope(), other.name()))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key")
            .field("scope", &self.scope())
            .field("name", &self.name())
            .finish()
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} in {:?}", self.name(), self.scope())
    }
}

/// The idempotency key of a call to another service, from [`Key::downstream`]. Displayed as 32
/// hexadecimal digits.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct DownstreamKey(
    /// Serde writes it as 32 hexadecimal digits.
    #[cfg_attr(feature = "serde", serde(with = "quorate_clocks::internal::as_hex"))]
    pub u128,
);

impl fmt::Display for DownstreamKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// The first 48 bits of `xxxxxxxx-xxxx-7xxx-[89ab]xxx-xxxxxxxxxxxx`.
fn uuid_v7_millis(name: &[u8]) -> Option<u64> {
    if name.len() != 36 {
        return None;
    }
    let mut millis = 0;
    let mut digits = 0;
    for (at, byte) in name.iter().enumerate() {
        if matches!(at, 8 | 13 | 18 | 23) {
            if *byte != b'-' {
                return None;
            }
            continue;
        }
        let digit = char::from(*byte).to_digit(16)?;
        if (at == 14 && digit != 7) || (at == 19 && digit >> 2 != 0b10) {
            return None;
        }
        if digits < 12 {
            millis = millis << 4 | u64::from(digit);
            digits += 1;
        }
    }
    Some(millis)
}

/// The first 10 of 26 digits. Each has 5 bits, but the first one has 3.
fn ulid_millis(name: &[u8]) -> Option<u64> {
    if name.len() != 26 || !matches!(name.first(), Some(b'0'..=b'7')) {
        return None;
    }
    let mut millis = 0;
    for (at, byte) in name.iter().enumerate() {
        let upper = byte.to_ascii_uppercase();
        let digit = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ"
            .iter()
            .position(|digit| *digit == upper)?;
        if at < 10 {
            millis = millis << 5 | digit as u64;
        }
    }
    Some(millis)
}

/// Checks a part of a key. Returns its length.
fn check(part: Part, bytes: &[u8]) -> Result<u8, KeyError> {
    let len = u8::try_from(bytes.len()).map_err(|_| KeyError::TooLong {
        part,
        len: bytes.len(),
    })?;
    if part == Part::Name && len == 0 {
        return Err(KeyError::Empty);
    }
    match bytes
        .iter()
        .enumerate()
        .find(|(_, byte)| !is_printable(**byte))
    {
        Some((at, &byte)) => Err(KeyError::Byte { part, at, byte }),
        None => Ok(len),
    }
}

/// A part of a [`Key`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Part {
    /// [`Key::scope`].
    Scope,
    /// [`Key::name`].
    Name,
}

const fn is_printable(byte: u8) -> bool {
    matches!(byte, b' '..=b'~')
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Scope => "scope",
            Self::Name => "name",
        })
    }
}

/// Why a text is not a [`Key`].
///
/// ```
/// use quorate_idempotency::{Key, KeyError};
///
/// assert_eq!(Key::new("", ""), Err(KeyError::Empty));
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum KeyError {
    /// The name is empty.
    #[error(
        "the idempotency key is empty; use 1 to {} bytes of printable ASCII",
        Key::MAX_PART_BYTES
    )]
    Empty,
    /// A part is longer than [`Key::MAX_PART_BYTES`].
    #[error(
        "the {part} of the idempotency key has {len} bytes; the limit is {}",
        Key::MAX_PART_BYTES
    )]
    TooLong {
        /// The part that is too long.
        part: Part,
        /// The length in bytes. For a quoted header it includes the escapes and all that follows.
        len: usize,
    },
    /// A part contains a byte that it may not.
    #[error(
        "the {part} of the idempotency key contains byte {byte:#04x} at position {at}; use \
         printable ASCII, and quotes around a header with spaces"
    )]
    Byte {
        /// The part with the byte.
        part: Part,
        /// The position, from 0. In a quoted header, 0 is the byte after the opening quote.
        at: usize,
        /// The byte.
        byte: u8,
    },
    /// The header has no closing quote.
    #[error("the idempotency key has no closing quote")]
    Unclosed,
    /// The header contains an escape other than `\"` and `\\`.
    #[error(
        "the idempotency key escapes byte {byte:#04x} at position {at}; only \\\" and \\\\ are \
         escapes"
    )]
    Escape {
        /// The position of the backslash, from 0 for the byte after the opening quote.
        at: usize,
        /// The byte after the backslash.
        byte: u8,
    },
    /// Something follows the closing quote of the header.
    #[error(
        "{len} bytes follow the closing quote of the idempotency key; send one key, and escape \
         quotes in it with \\"
    )]
    Trailing {
        /// Number of bytes after the closing quote.
        len: usize,
    },
    /// The request has several headers.
    #[error("the request has several Idempotency-Key headers; send one")]
    Several,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_that_run_together_alike_are_different_keys() {
        let one = Key::new("a", "bc").unwrap();
        let other = Key::new("ab", "c").unwrap();
        assert_ne!(one, other);
        assert_ne!(one.cmp(&other), Ordering::Equal);
    }

    #[test]
    fn a_name_is_bounded_on_both_sides() {
        let longest = "x".repeat(255);
        assert!(Key::new("", &longest).is_ok());
        let longer = "x".repeat(256);
        assert_eq!(
            Key::new("", &longer),
            Err(KeyError::TooLong {
                part: Part::Name,
                len: 256
            })
        );
        assert_eq!(
            Key::new(&longer, "x"),
            Err(KeyError::TooLong {
                part: Part::Scope,
                len: 256
            })
        );
        assert_eq!(Key::new("", ""), Err(KeyError::Empty));
    }

    #[test]
    fn a_header_unescapes_and_refuses_all_else() {
        let header = |value: &[u8]| Key::parse_header("t", value).map(|key| key.name().to_owned());
        use alloc::borrow::ToOwned as _;
        assert_eq!(header(b" \"a\\\"b\\\\c\"\t"), Ok("a\"b\\c".to_owned()));
        assert_eq!(
            header(b"clkyoesmbgybucifusbbtdsbohtyuuwz"),
            Ok("clkyoesmbgybucifusbbtdsbohtyuuwz".to_owned())
        );
        assert_eq!(header(b"\"\""), Err(KeyError::Empty));
        assert_eq!(header(b""), Err(KeyError::Empty));
        assert_eq!(header(b"\"a"), Err(KeyError::Unclosed));
        assert_eq!(header(b"\"a\\"), Err(KeyError::Unclosed));
        assert_eq!(
            header(b"\"a\\n\""),
            Err(KeyError::Escape { at: 1, byte: b'n' })
        );
        assert_eq!(header(b"\"order 17\";v=1"), Ok("order 17".to_owned()));
        assert_eq!(header(b"\"a\"b"), Err(KeyError::Trailing { len: 1 }));
        assert_eq!(header(b"\"a\", \"b\""), Err(KeyError::Trailing { len: 5 }));
        for (value, at, byte) in [
            (&b"a, b"[..], 1, b','),
            (b"a;v=1", 1, b';'),
            (b"a\"", 1, b'"'),
            (b"a b", 1, b' '),
            (b"\"a\tb\"", 1, b'\t'),
            (b"\"\xc3\xa9\"", 0, 0xc3),
            (b"\xff", 0, 0xff),
        ] {
            assert_eq!(
                header(value),
                Err(KeyError::Byte {
                    part: Part::Name,
                    at,
                    byte
                }),
                "{value:?}"
            );
        }
    }

    #[test]
    fn a_quoted_name_is_measured_without_its_escapes() {
        let mut value = alloc::vec![b'"'];
        for _ in 0..255 {
            value.extend_from_slice(b"\\\\");
        }
        value.push(b'"');
        assert_eq!(Key::parse_header("", &value).unwrap().name().len(), 255);
        value.splice(1..1, *b"x");
        assert!(matches!(
            Key::parse_header("", &value),
            Err(KeyError::TooLong { .. })
        ));
    }
}
