//! Tells a retry from another request with the same key.

use core::fmt;

use crate::context::Context;

/// A hash of what a request asks for. It tells a retry from another request that got the same key
/// by mistake.
///
/// Hash the fields that decide what the request does, such as its method and its body. Leave out
/// what differs between a request and its retry, such as a trace id or the time of sending. The
/// order of the fields counts.
///
/// ```
/// use quorate_idempotency::Fingerprint;
///
/// let pay = Fingerprint::of([("method", &b"POST"[..]), ("body", br#"{"amount":100}"#)]);
/// let pay_more = Fingerprint::of([("method", &b"POST"[..]), ("body", br#"{"amount":900}"#)]);
/// assert_ne!(pay, pay_more);
///
/// let built = Fingerprint::builder()
///     .field("method", b"POST")
///     .field("body", br#"{"amount":100}"#)
///     .finish();
/// assert_eq!(built, pay);
/// ```
///
/// # Format
///
/// The first 16 bytes, little-endian, of BLAKE3 in key derivation mode with the context
/// `quorate-idempotency 2026 request fingerprint v1`. The input is, for each field, the length of
/// the name as a little-endian `u64`, the name, the length of the value as a little-endian `u64`,
/// and the value. Snapshots contain fingerprints, so this format does not change.
///
/// # Security
///
/// Finding a request with a given fingerprint takes about 2^128 trials. Finding two requests that
/// share one takes about 2^64, and harms only the scope of the client that uses them.
///
/// The hash has no secret. Whoever can guess all fields of a request can check the guess against
/// its fingerprint, so do not publish fingerprints of secret fields.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct Fingerprint(
    /// Serde writes it as 32 hexadecimal digits.
    #[cfg_attr(feature = "serde", serde(with = "quorate_clocks::internal::as_hex"))]
    pub u128,
);

impl Fingerprint {
    /// Hashes fields, each with a name and a value.
    pub fn of<'a>(fields: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Self {
        let mut builder = Self::builder();
        for (name, value) in fields {
            builder.add(name, value);
        }
        builder.finish()
    }

    /// Starts a fingerprint to which fields are added one by one.
    pub fn builder() -> FingerprintBuilder {
        FingerprintBuilder {
            hasher: Context::FINGERPRINT.hasher(),
        }
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// Builds a [`Fingerprint`] field by field. Created by [`Fingerprint::builder`].
#[derive(Clone, Debug)]
pub struct FingerprintBuilder {
    hasher: blake3::Hasher,
}

impl FingerprintBuilder {
    /// Adds a field.
    #[must_use]
    pub fn field(mut self, name: &str, value: &[u8]) -> Self {
        self.add(name, value);
        self
    }

    /// Like [`field`](Self::field), without moving the 2 KB of the hasher.
    fn add(&mut self, name: &str, value: &[u8]) {
        for part in [name.as_bytes(), value] {
            self.hasher.update(&(part.len() as u64).to_le_bytes());
            self.hasher.update(part);
        }
    }

    /// The fingerprint of the fields that were added.
    pub fn finish(&self) -> Fingerprint {
        Fingerprint(u128::from_le_bytes(first_half(&self.hasher)))
    }
}

/// The first 16 bytes of a hash.
pub(crate) fn first_half(hasher: &blake3::Hasher) -> [u8; 16] {
    let hash = hasher.finalize();
    hash.as_bytes().first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_that_concatenate_alike_differ() {
        let of = |fields: &[(&'static str, &'static [u8])]| Fingerprint::of(fields.iter().copied());
        let all = [
            of(&[]),
            of(&[("", b"")]),
            of(&[("ab", b"c")]),
            of(&[("a", b"bc")]),
            of(&[("a", b"b"), ("c", b"")]),
            of(&[("c", b""), ("a", b"b")]),
        ];
        for (at, one) in all.iter().enumerate() {
            for other in &all[at + 1..] {
                assert_ne!(one, other);
            }
        }
    }

    /// Fingerprints are stored in snapshots, which later versions read.
    #[test]
    fn the_format_stays() {
        let fingerprint = Fingerprint::of([("method", &b"POST"[..]), ("body", b"x")]);
        expect_test::expect!["29b0d5e5682f64a8c03cef988bb3063e"]
            .assert_eq(&alloc::format!("{fingerprint}"));
    }
}
