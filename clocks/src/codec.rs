//! Reads and writes the fields of Quorate's binary formats.
//!
//! Only Quorate's own crates use this module. It is public because they depend on this crate, and
//! hidden because it may change in any version.
//!
//! Fixed-width numbers are little-endian. Varints are LEB128 in their shortest form: seven bits in
//! each byte, the low ones first, and the top bit set in every byte but the last.

use core::time::Duration;

use crate::Instant;

/// Takes fields off the front of a byte slice.
///
/// To take [`bytes`](Self::bytes) out of a `Bytes` without a copy, pass the result to
/// `Bytes::slice_ref`.
#[derive(Clone, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
    total: usize,
}

impl<'a> Reader<'a> {
    /// Starts at the first byte.
    #[inline]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self {
            rest: bytes,
            total: bytes.len(),
        }
    }

    /// The number of bytes taken.
    #[inline]
    pub const fn position(&self) -> usize {
        self.total - self.rest.len()
    }

    /// The bytes that are left.
    #[inline]
    pub const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Fails if fewer than `needed` bytes are left. Check this before you allocate for a length
    /// that was read.
    #[inline]
    pub const fn need(&self, needed: u64) -> Result<(), Truncated> {
        if needed > self.rest.len() as u64 {
            return Err(Truncated {
                at: self.position(),
                needed,
                left: self.rest.len(),
            });
        }
        Ok(())
    }

    /// Takes `count` bytes.
    #[inline]
    pub fn bytes(&mut self, count: u64) -> Result<&'a [u8], Truncated> {
        self.need(count)?;
        // `count` is at most the length of a slice, so it fits a `usize`.
        let (taken, rest) = self.rest.split_at(count as usize);
        self.rest = rest;
        Ok(taken)
    }

    /// Takes `N` bytes.
    #[inline]
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], Truncated> {
        match self.rest.split_first_chunk() {
            Some((taken, rest)) => {
                self.rest = rest;
                Ok(*taken)
            }
            None => Err(Truncated {
                at: self.position(),
                needed: N as u64,
                left: self.rest.len(),
            }),
        }
    }

    /// Takes one byte.
    #[inline]
    pub fn u8(&mut self) -> Result<u8, Truncated> {
        self.array().map(u8::from_le_bytes)
    }

    /// Takes two bytes.
    #[inline]
    pub fn u16(&mut self) -> Result<u16, Truncated> {
        self.array().map(u16::from_le_bytes)
    }

    /// Takes four bytes.
    #[inline]
    pub fn u32(&mut self) -> Result<u32, Truncated> {
        self.array().map(u32::from_le_bytes)
    }

    /// Takes eight bytes.
    #[inline]
    pub fn u64(&mut self) -> Result<u64, Truncated> {
        self.array().map(u64::from_le_bytes)
    }

    /// Takes 16 bytes.
    #[inline]
    pub fn u128(&mut self) -> Result<u128, Truncated> {
        self.array().map(u128::from_le_bytes)
    }

    /// Takes an instant as nanoseconds, in eight bytes.
    #[inline]
    pub fn instant(&mut self) -> Result<Instant, Truncated> {
        self.u64().map(Instant::from_nanos)
    }

    /// Takes a duration as nanoseconds, in eight bytes.
    #[inline]
    pub fn duration(&mut self) -> Result<Duration, Truncated> {
        self.u64().map(Duration::from_nanos)
    }

    /// Takes the number of items that follow, in eight bytes. Fails if they cannot fit the rest of
    /// the bytes, so the caller can allocate for them.
    #[inline]
    pub fn count(&mut self, min_item_bytes: u64) -> Result<u64, Truncated> {
        let count = self.u64()?;
        self.need(count.saturating_mul(min_item_bytes))?;
        Ok(count)
    }

    /// Takes a varint of one to ten bytes.
    #[inline]
    pub fn varint(&mut self) -> Result<u64, VarintError> {
        if let [byte @ 0..0x80, rest @ ..] = self.rest {
            self.rest = rest;
            return Ok(u64::from(*byte));
        }
        self.long_varint()
    }

    fn long_varint(&mut self) -> Result<u64, VarintError> {
        let mut value = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7F);
            if bits << shift >> shift != bits {
                return Err(VarintError::Overflow);
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                let is_shortest = byte != 0 || shift == 0;
                return if is_shortest {
                    Ok(value)
                } else {
                    Err(VarintError::NotShortest)
                };
            }
        }
        Err(VarintError::Overflow)
    }
}

/// The bytes end before the next field does.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("the field at byte {at} needs {needed} bytes, and {left} are left")]
pub struct Truncated {
    /// Where the field begins.
    pub at: usize,
    /// The length of the field.
    pub needed: u64,
    /// The number of bytes from `at` to the end.
    pub left: usize,
}

/// Why [`Reader::varint`] failed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum VarintError {
    /// The bytes end first.
    Truncated(Truncated),
    /// The number does not fit 64 bits.
    Overflow,
    /// The number ends with bytes that add nothing to it.
    NotShortest,
}

impl From<Truncated> for VarintError {
    fn from(truncated: Truncated) -> Self {
        Self::Truncated(truncated)
    }
}

/// Appends `value` as a varint.
#[inline]
pub fn put_varint(mut value: u64, out: &mut impl Extend<u8>) {
    while value >= 0x80 {
        out.extend([value as u8 | 0x80]);
        value >>= 7;
    }
    out.extend([value as u8]);
}

/// The number of bytes that [`put_varint`] appends.
#[inline]
pub const fn varint_len(value: u64) -> usize {
    (u64::BITS - (value | 1).leading_zeros()).div_ceil(7) as usize
}

/// The difference between two numbers, so that a small one in either direction is a short varint
/// (zigzag).
///
/// It wraps: each number has exactly one difference to each other number.
#[inline]
pub const fn difference(from: u64, to: u64) -> u64 {
    let difference = to.wrapping_sub(from).cast_signed();
    ((difference << 1) ^ (difference >> 63)).cast_unsigned()
}

/// Adds a [`difference`] to the number that it starts from.
#[inline]
pub const fn add_difference(from: u64, difference: u64) -> u64 {
    let magnitude = difference >> 1;
    let sign = (difference & 1).wrapping_neg();
    from.wrapping_add(magnitude ^ sign)
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::string::ToString;
    use std::vec::Vec;

    use proptest::prelude::*;

    use super::*;

    fn encoded(value: u64) -> Vec<u8> {
        let mut out = Vec::new();
        put_varint(value, &mut out);
        out
    }

    proptest! {
        #[test]
        fn a_varint_survives(shift in 0_u32..64, value in any::<u64>()) {
            let value = value >> shift;
            let bytes = encoded(value);
            prop_assert_eq!(bytes.len(), varint_len(value));
            let mut reader = Reader::new(&bytes);
            prop_assert_eq!(reader.varint(), Ok(value));
            prop_assert!(reader.rest().is_empty());
        }

        #[test]
        fn every_number_has_one_varint(bytes in prop::collection::vec(any::<u8>(), 0..12)) {
            let mut reader = Reader::new(&bytes);
            if let Ok(value) = reader.varint() {
                prop_assert_eq!(encoded(value), &bytes[..reader.position()]);
            }
        }

        #[test]
        fn a_difference_leads_back(from in any::<u64>(), to in any::<u64>()) {
            prop_assert_eq!(add_difference(from, difference(from, to)), to);
        }
    }

    #[test]
    fn small_differences_are_small_in_both_directions() {
        assert_eq!([7, 6, 8].map(|to| difference(7, to)), [0, 1, 2]);
    }

    #[test]
    fn bad_varints_are_refused() {
        let mut bytes = [0xFF; 10];
        bytes[9] = 1;
        assert_eq!(Reader::new(&bytes).varint(), Ok(u64::MAX));
        bytes[9] = 2;
        assert_eq!(Reader::new(&bytes).varint(), Err(VarintError::Overflow));
        assert_eq!(
            Reader::new(&[0x80; 20]).varint(),
            Err(VarintError::Overflow)
        );
        assert_eq!(
            Reader::new(&[0x81, 0]).varint(),
            Err(VarintError::NotShortest)
        );
        let truncated = Truncated {
            at: 1,
            needed: 1,
            left: 0,
        };
        assert_eq!(
            Reader::new(&[0x80]).varint(),
            Err(VarintError::Truncated(truncated))
        );
    }

    #[test]
    fn fields_are_taken_in_order_and_never_past_the_end() {
        let mut reader = Reader::new(&[1, 2, 0, 3, 0, 0, 0, 4, 5]);
        assert_eq!(reader.u8(), Ok(1));
        assert_eq!(reader.u16(), Ok(2));
        assert_eq!(reader.u32(), Ok(3));
        let truncated = Truncated {
            at: 7,
            needed: 8,
            left: 2,
        };
        assert_eq!(reader.u64(), Err(truncated));
        assert_eq!(
            reader.need(u64::MAX),
            Err(Truncated {
                needed: u64::MAX,
                ..truncated
            })
        );
        assert_eq!(
            truncated.to_string(),
            "the field at byte 7 needs 8 bytes, and 2 are left"
        );
        assert_eq!(reader.bytes(2), Ok(&[4, 5][..]));
        assert_eq!(reader.position(), 9);
        assert_eq!(reader.bytes(0), Ok(&[][..]));
    }
}
