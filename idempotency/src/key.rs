//! Names a request, so that a retry can be recognised.

use alloc::string::String;
use alloc::sync::Arc;
use core::cmp::Ordering;
use core::fmt;

use quorate_clocks::WallTime;
use thiserror::Error;

use crate::context::Context;
use crate::fingerprint::first_half;

/// The name of a request: a scope that the server sets, and a name that the client chose.
///
/// The scope says who may use the name, such as a tenant. Take it from the authentication of the
/// request, never from a header, or one client could read the responses of another. Equal names in
/// two scopes are different keys.
///
/// The name has 1 to 255 bytes of printable ASCII, ` ` to `~`, and the scope has 0 to 255. A key of
/// up to 61 bytes allocates no memory, and the clones of a longer one share its text.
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
#[derive(Clone, Eq, PartialEq)]
pub struct Key(Text);

/// The scope, followed by the name.
///
/// A text that fits is always inline and padded with zeros, so equal keys have equal fields.
#[derive(Clone, Eq, PartialEq)]
enum Text {
    /// A store compares this text without another cache miss.
    Inline {
        scope_len: u8,
        len: u8,
        bytes: [u8; INLINE_BYTES],
    },
    Shared {
        scope_len: u8,
        bytes: Arc<[u8]>,
    },
}

/// A key then takes 64 bytes, with room for a UUID and a scope of 25 bytes.
const INLINE_BYTES: usize = 61;

impl Key {
    /// Maximum length of a scope and of a name, in bytes.
    pub const MAX_PART_BYTES: usize = 255;

    /// Creates a key.
    ///
    /// # Errors
    ///
    /// Fails if a part is too long or contains a byte that it may not, or if the name is empty.
    pub fn new(scope: &str, name: &str) -> Result<Self, KeyError> {
        Self::from_parts(scope.as_bytes(), name.as_bytes())
    }

    pub(crate) fn from_parts(scope: &[u8], name: &[u8]) -> Result<Self, KeyError> {
        check(Part::Scope, scope)?;
        check(Part::Name, name)?;
        Ok(Self::from_checked(scope, name))
    }

    /// Both parts must have passed [`check`].
    fn from_checked(scope: &[u8], name: &[u8]) -> Self {
        let scope_len = scope.len() as u8;
        let len = scope.len() + name.len();
        Self(if len <= INLINE_BYTES {
            Text::Inline {
                scope_len,
                len: len as u8,
                bytes: padded(scope, name),
            }
        } else {
            let bytes: [u8; 2 * Self::MAX_PART_BYTES] = padded(scope, name);
            Text::Shared {
                scope_len,
                bytes: bytes[..len].into(),
            }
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
        let quoted = value.strip_prefix(b"\"");
        // Most names are plain, and nothing follows them.
        let name = quoted
            .and_then(|quoted| quoted.strip_suffix(b"\""))
            .unwrap_or(value);
        if is_plain_name(name) {
            check(Part::Scope, scope.as_bytes())?;
            return Ok(Self::from_checked(scope.as_bytes(), name));
        }
        let Some(quoted) = quoted else {
            check_bytes(Part::Name, value, |byte| !needs_quotes(byte))?;
            check(Part::Name, value)?;
            return Self::from_parts(scope.as_bytes(), value);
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
        str::from_utf8(self.scope_bytes()).unwrap_or_default()
    }

    /// The part that the client chose.
    pub fn name(&self) -> &str {
        let [_, name] = self.parts();
        str::from_utf8(name).unwrap_or_default()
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
        let (text, scope_len) = self.text_and_scope_len();
        let mut hasher = Context::DOWNSTREAM.hasher();
        hasher.update(&[scope_len]);
        hasher.update(&(text.len() as u64).to_le_bytes());
        hasher.update(text);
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
        let [_, name] = self.parts();
        let millis = uuid_v7_millis(name).or_else(|| ulid_millis(name))?;
        Some(WallTime::from_millis(millis))
    }

    pub(crate) fn is_scope(text: &[u8]) -> bool {
        check(Part::Scope, text).is_ok()
    }

    pub(crate) fn text_and_scope_len(&self) -> (&[u8], u8) {
        match &self.0 {
            Text::Inline {
                scope_len,
                len,
                bytes,
            } => (&bytes[..usize::from(*len)], *scope_len),
            Text::Shared { scope_len, bytes } => (bytes, *scope_len),
        }
    }

    /// The scope and the name, without the check for UTF-8 that a `str` needs.
    pub(crate) fn parts(&self) -> [&[u8]; 2] {
        let (text, scope_len) = self.text_and_scope_len();
        text.split_at(scope_len.into()).into()
    }

    pub(crate) fn scope_bytes(&self) -> &[u8] {
        let [scope, _] = self.parts();
        scope
    }

    /// The length of scope and name together, in bytes.
    pub fn len_bytes(&self) -> usize {
        let (text, _) = self.text_and_scope_len();
        text.len()
    }
}

impl Ord for Key {
    /// By scope, then by name.
    fn cmp(&self, other: &Self) -> Ordering {
        self.parts().cmp(&other.parts())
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

/// The scope, the name, and then zeros.
fn padded<const LEN: usize>(scope: &[u8], name: &[u8]) -> [u8; LEN] {
    let mut bytes = [0; LEN];
    bytes[..scope.len()].copy_from_slice(scope);
    bytes[scope.len()..][..name.len()].copy_from_slice(name);
    bytes
}

fn check(part: Part, bytes: &[u8]) -> Result<(), KeyError> {
    let len = bytes.len();
    if len > Key::MAX_PART_BYTES {
        return Err(KeyError::TooLong { part, len });
    }
    if part == Part::Name && len == 0 {
        return Err(KeyError::Empty);
    }
    check_bytes(part, bytes, is_printable)
}

fn check_bytes(part: Part, bytes: &[u8], is_allowed: impl Fn(u8) -> bool) -> Result<(), KeyError> {
    // This loop has no early exit, so the compiler lets it test many bytes at once.
    if bytes.iter().fold(true, |all, byte| all & is_allowed(*byte)) {
        return Ok(());
    }
    let refused = bytes
        .iter()
        .enumerate()
        .find(|(_, byte)| !is_allowed(**byte));
    refused.map_or(Ok(()), |(at, &byte)| Err(KeyError::Byte { part, at, byte }))
}

/// Whether this is a valid name that needs no quotes.
fn is_plain_name(name: &[u8]) -> bool {
    // A table takes fewer instructions than the comparisons.
    static IS_PLAIN: [bool; 256] = {
        let mut table = [false; 256];
        let mut byte = 0;
        while byte < u8::MAX {
            table[byte as usize] = is_printable(byte) && !needs_quotes(byte);
            byte += 1;
        }
        table
    };
    (1..=Key::MAX_PART_BYTES).contains(&name.len())
        && name
            .iter()
            .fold(true, |all, byte| all & IS_PLAIN[usize::from(*byte)])
}

/// Without quotes, these bytes would belong to a list or to a parameter.
const fn needs_quotes(byte: u8) -> bool {
    matches!(byte, b' ' | b'"' | b',' | b';' | b'\\')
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
    fn keys_of_all_lengths_keep_their_parts_and_their_order() {
        let mut keys = alloc::vec::Vec::new();
        for scope in [0, 1, 25, 60, 61, 255].map(|len| "s".repeat(len)) {
            for name in [1, 36, 37, 60, 61, 62, 255].map(|len| "n".repeat(len)) {
                let key = Key::new(&scope, &name).unwrap();
                assert_eq!((key.scope(), key.name()), (&*scope, &*name));
                assert_eq!(key.len_bytes(), scope.len() + name.len());
                for header in [alloc::format!("\"{name}\""), name] {
                    assert_eq!(Key::parse_header(&scope, header.as_bytes()).unwrap(), key);
                }
                keys.push(key);
            }
        }
        assert!(keys.is_sorted_by(|one, next| one < next && one != next));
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
