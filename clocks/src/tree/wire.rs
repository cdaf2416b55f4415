//! The encoding of stamps and events.

use alloc::vec::Vec;

use super::id::Id;
use super::step::{Leaf, MAX_DEPTH, Part, WHOLE, widest_at, width};
use super::{TreeEvent, TreeStamp};
use crate::codec::{Reader, put_varint};
use crate::internal::serde_as_bytes;
use crate::small::SmallVec;
use crate::wire::{DecodeError, decode_all};

impl TreeEvent {
    /// Encodes the event. See [Bytes](Self#bytes).
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out
    }

    /// Appends the encoded event. See [Bytes](Self#bytes).
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut bits = PutBits::new(out);
        let mut start = 0;
        for leaf in self.leaves() {
            for _ in widest_at(start)..leaf.depth() {
                bits.put(true);
            }
            bits.put(false);
            start += leaf.width();
        }
        let heights = self.leaves().iter().map(|leaf| leaf.height());
        let least = heights.clone().min().unwrap_or(0);
        put_varint(least, out);
        if self.leaf_count() > 1 {
            heights.for_each(|height| put_varint(height.saturating_sub(least), out));
        }
    }

    /// Decodes an event. See [Bytes](Self#bytes).
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not exactly what [`to_bytes`](Self::to_bytes) returns.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_all(bytes, Self::decode)
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut depths: SmallVec<u8, 16> = SmallVec::new();
        let mut bits = Bits::new(reader);
        let mut shape = Shape::new();
        while let Some(depth) = shape.next_leaf(&mut bits)? {
            depths.push(depth as u8);
        }
        bits.end()?;

        let least = reader.varint()?;
        if least > Leaf::MAX_HEIGHT {
            return Err(DecodeError::Overflow);
        }
        let depths = depths.as_slice();
        if depths.len() == 1 {
            return Ok(Self::from_leaves([Leaf::new(0, least)].into_iter()));
        }
        // Each height takes at least one byte. Check this before allocating.
        reader.need(depths.len() as u64)?;
        let mut leaves: SmallVec<Leaf, 8> = SmallVec::new();
        let mut is_least = false;
        for depth in depths {
            let above = reader.varint()?;
            is_least |= above == 0;
            let height = least.checked_add(above).ok_or(DecodeError::Overflow)?;
            if height > Leaf::MAX_HEIGHT {
                return Err(DecodeError::Overflow);
            }
            leaves.push(Leaf::new(u32::from(*depth), height));
        }
        if !is_least {
            let what = "all leaves are above the least height";
            return Err(DecodeError::NotCanonical { what });
        }
        let event = Self::from_leaves(leaves.as_slice().iter().copied());
        if event.leaf_count() != depths.len() {
            return Err(EQUAL_SIBLINGS);
        }
        Ok(event)
    }
}

/// # Sending and saving
impl TreeStamp {
    /// Encodes the stamp. See [Bytes](Self#bytes). This copies the id, so decode the result only
    /// once.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out
    }

    /// Appends the encoded stamp. See [Bytes](Self#bytes). This copies the id, so decode the result
    /// only once.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut bits = PutBits::new(out);
        let mut owned = self.id().parts().iter().copied().peekable();
        let mut at = 0;
        while at < WHOLE {
            let mut depth = widest_at(at);
            loop {
                let is_owned = match owned.peek() {
                    Some(part) if part.start() < at + width(depth) => {
                        if part.depth() > depth {
                            bits.put(true);
                            depth += 1;
                            continue;
                        }
                        owned.next();
                        true
                    }
                    _ => false,
                };
                bits.put(false);
                bits.put(is_owned);
                break;
            }
            at += width(depth);
        }
        self.history().encode(out);
    }

    /// Decodes a stamp. See [Bytes](Self#bytes). Decode the same bytes only once, because each
    /// stamp must have one owner.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not exactly what [`to_bytes`](Self::to_bytes) returns.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_all(bytes, Self::decode)
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut parts: SmallVec<Part, 4> = SmallVec::new();
        let mut bits = Bits::new(reader);
        let mut shape = Shape::new();
        let mut previous = None;
        while let Some(depth) = shape.next_leaf(&mut bits)? {
            let is_owned = bits.take()?;
            let part = Part::at(shape.start, depth);
            if let Some((left, was_owned)) = previous
                && was_owned == is_owned
                && Part::is_left_of(left, part)
            {
                return Err(EQUAL_SIBLINGS);
            }
            previous = Some((part, is_owned));
            if is_owned {
                parts.push(part);
            }
        }
        bits.end()?;
        let id = Id::from_parts(parts.as_slice().iter().copied()).ok_or(DecodeError::Invalid {
            what: "the stamp has no id",
        })?;
        Ok(Self::new(id, TreeEvent::decode(reader)?))
    }
}

serde_as_bytes!(TreeEvent);
serde_as_bytes!(
    /// This copies the id, so read the result only once.
    TreeStamp
);

const EQUAL_SIBLINGS: DecodeError = DecodeError::NotCanonical {
    what: "two sibling leaves are equal and could be one",
};

/// Reads the shape of a tree without recursion. The end of a leaf determines the depth of the next
/// node.
struct Shape {
    /// Where the last leaf begins.
    start: u128,
    end: u128,
}

impl Shape {
    const fn new() -> Self {
        Self { start: 0, end: 0 }
    }

    /// The depth of the next leaf, or `None` at the end of the interval.
    fn next_leaf(&mut self, bits: &mut Bits<'_, '_>) -> Result<Option<u32>, DecodeError> {
        if self.end >= WHOLE {
            return Ok(None);
        }
        self.start = self.end;
        let mut depth = widest_at(self.start);
        while bits.take()? {
            if depth >= MAX_DEPTH {
                return Err(DecodeError::TooLarge {
                    what: "levels",
                    limit: MAX_DEPTH as usize,
                });
            }
            depth += 1;
        }
        self.end += width(depth);
        Ok(Some(depth))
    }
}

/// Reads single bits, the highest of a byte first.
struct Bits<'r, 'a> {
    reader: &'r mut Reader<'a>,
    byte: u8,
    left: u32,
}

impl<'r, 'a> Bits<'r, 'a> {
    const fn new(reader: &'r mut Reader<'a>) -> Self {
        let byte = 0;
        let left = 0;
        Self { reader, byte, left }
    }

    fn take(&mut self) -> Result<bool, DecodeError> {
        if self.left == 0 {
            self.byte = self.reader.u8()?;
            self.left = u8::BITS;
        }
        self.left -= 1;
        Ok(self.byte >> self.left & 1 == 1)
    }

    /// Checks that the rest of the last byte is zero.
    fn end(mut self) -> Result<(), DecodeError> {
        while self.left > 0 {
            if self.take()? {
                let what = "the bits after a tree are not zero";
                return Err(DecodeError::NotCanonical { what });
            }
        }
        Ok(())
    }
}

/// Appends single bits, the highest of a byte first.
struct PutBits<'a> {
    out: &'a mut Vec<u8>,
    free: u32,
}

impl<'a> PutBits<'a> {
    const fn new(out: &'a mut Vec<u8>) -> Self {
        Self { out, free: 0 }
    }

    fn put(&mut self, bit: bool) {
        if self.free == 0 {
            self.out.push(0);
            self.free = u8::BITS;
        }
        self.free -= 1;
        if let Some(last) = self.out.last_mut() {
            *last |= u8::from(bit) << self.free;
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use std::string::ToString;

    use super::*;

    /// The stamps of figure 2 of the paper, and some others, in the paper's notation.
    fn golden() -> Vec<(&'static str, TreeStamp, &'static [u8])> {
        let seed = || TreeStamp::seed();
        let (mut left, mut right) = seed().fork().unwrap();
        left.event().unwrap();
        right.event().unwrap();
        right.event().unwrap();
        let (mut first, second) = left.fork().unwrap();
        first.event().unwrap();
        let both = second.join(right).unwrap();
        let (third, fourth) = both.fork().unwrap();
        let high = [Leaf::new(1, 300), Leaf::new(1, Leaf::MAX_HEIGHT)].into_iter();
        let high = TreeStamp::new(Id::whole(), TreeEvent::from_leaves(high));
        std::vec![
            ("(1,0)", seed(), &[0b0100_0000, 0, 0]),
            (
                "(((1,0),0),(0,(1,1,0),0))",
                first,
                &[0b1101_0000, 0b1100_0000, 0, 2, 1, 0],
            ),
            (
                "(((0,1),0),(1,0,1))",
                third,
                &[0b1100_0100, 0b1000_0000, 1, 0, 1],
            ),
            (
                "((0,1),(1,0,1))",
                fourth,
                &[0b1000_1000, 0b1000_0000, 1, 0, 1]
            ),
            (
                "(1,(300,0,144115188075855571))",
                high,
                &[
                    0b0100_0000,
                    0b1000_0000,
                    0xAC,
                    0x02,
                    0,
                    0xD3,
                    0xFD,
                    0xFF,
                    0xFF,
                    0xFF,
                    0xFF,
                    0xFF,
                    0xFF,
                    0x01,
                ],
            ),
        ]
    }

    #[test]
    fn golden_bytes_are_the_id_and_then_the_event() {
        for (text, stamp, bytes) in golden() {
            assert_eq!(stamp.to_string(), text);
            assert_eq!(stamp.to_bytes(), bytes, "{text}");
            assert_eq!(TreeStamp::from_bytes(bytes), Ok(stamp), "{text}");
        }
    }

    #[test]
    fn every_golden_encoding_is_refused_when_it_is_cut_or_goes_on() {
        for (text, stamp, bytes) in golden() {
            for end in 0..bytes.len() {
                let cut = TreeStamp::from_bytes(&bytes[..end]);
                assert_eq!(cut, Err(DecodeError::Truncated), "{text}");
            }
            let longer = [bytes, &[0]].concat();
            let refused = Err(DecodeError::Trailing { left: 1 });
            assert_eq!(TreeStamp::from_bytes(&longer), refused, "{text}");
            assert_eq!(stamp.to_bytes(), bytes);
        }
    }

    #[test]
    fn what_is_not_canonical_or_too_high_is_refused() {
        let not_canonical = |bytes: &[u8]| {
            matches!(
                TreeEvent::from_bytes(bytes),
                Err(DecodeError::NotCanonical { .. })
            )
        };
        assert!(not_canonical(&[0b0000_0001, 0]), "bits after the tree");
        assert!(not_canonical(&[0, 0x80, 0]), "a number with leading zeros");
        assert!(
            not_canonical(&[0b1000_0000, 0, 1, 2]),
            "a least height that none has"
        );
        assert!(
            not_canonical(&[0b1010_0000, 0, 1, 0, 0]),
            "two halves that are one"
        );
        let id_only = |bytes: &[u8]| TreeStamp::from_bytes(&[bytes, &[0, 0]].concat());
        let what = "the stamp has no id";
        assert_eq!(id_only(&[0]), Err(DecodeError::Invalid { what }));

        let mut bytes = std::vec![0];
        put_varint(Leaf::MAX_HEIGHT, &mut bytes);
        assert!(TreeEvent::from_bytes(&bytes).is_ok());
        bytes.truncate(1);
        put_varint(Leaf::MAX_HEIGHT + 1, &mut bytes);
        assert_eq!(TreeEvent::from_bytes(&bytes), Err(DecodeError::Overflow));
        for (least, above) in [
            (1, Leaf::MAX_HEIGHT),
            (0, u64::MAX),
            (Leaf::MAX_HEIGHT, u64::MAX),
        ] {
            let mut bytes = std::vec![0b1000_0000];
            put_varint(least, &mut bytes);
            put_varint(0, &mut bytes);
            put_varint(above, &mut bytes);
            assert_eq!(TreeEvent::from_bytes(&bytes), Err(DecodeError::Overflow));
        }
    }

    #[cfg(feature = "serde")]
    #[test]
    fn serde_refuses_what_the_decoder_refuses() {
        use serde::Deserialize;
        use serde::de::value::{Error, SeqDeserializer};

        let read = |bytes: &[u8]| {
            let bytes = bytes.iter().copied();
            TreeStamp::deserialize(SeqDeserializer::<_, Error>::new(bytes))
        };
        for (_, stamp, bytes) in golden() {
            assert_eq!(read(bytes), Ok(stamp));
        }
        assert!(read(&[0, 0, 0]).is_err());
        let bytes = [0b1000_0000, 0, 1, 2].into_iter();
        assert!(TreeEvent::deserialize(SeqDeserializer::<_, Error>::new(bytes)).is_err());
    }
}
