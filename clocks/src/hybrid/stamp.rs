//! The stamps of hybrid clocks.

use core::fmt;
use core::num::TryFromIntError;
use core::str::FromStr;

use crate::{Causality, Relation, WallTime};

/// A hybrid stamp with 48 bits of milliseconds and 16 bits of counter. This is the right size for
/// most programs.
pub type HybridStamp = PackedStamp<16>;

/// The time of an event on a hybrid logical clock: milliseconds of wall time and a counter.
///
/// A stamp is one number: the lower `COUNTER_BITS` count the events of a millisecond, and the upper
/// bits are milliseconds since 1970. If one event can have influenced another, its stamp is
/// smaller. Two nodes may issue the same stamp for unrelated events; if ties matter, use
/// [`NodeStamp`](crate::NodeStamp).
///
/// | `COUNTER_BITS` | stamps per millisecond | last year |
/// |---|---|---|
/// | 12 | 4,096 | 144,683 |
/// | 16, [`HybridStamp`] | 65,536 | 10,889 |
/// | 20 | 1,048,576 | 2527 |
/// | 22, the maximum | 4,194,304 | 2109 |
///
/// Fewer than 1 or more than 22 bits do not compile. The counter size is part of the type, so
/// stamps of different sizes cannot be compared by mistake. All parts of a system must use the same
/// size.
///
/// The canonical encoding is the number in eight bytes, big-endian, so bytes sort like stamps.
///
/// # In JSON
///
/// With the feature `serde`, a stamp is a number. It is above 2⁵³, so JavaScript rounds it, and a
/// stamp that a browser sends back can be earlier than the one it got. For such JSON use the text
/// forms of the module `text`.
///
/// # In SQL
///
/// These columns sort like the stamps, in `ORDER BY` and in `WHERE written > …`:
///
/// | column | value |
/// |---|---|
/// | `bytea` (PostgreSQL), `binary(8)` (MySQL), `blob` (SQLite) | `stamp.to_bytes()` |
/// | `bigint` (PostgreSQL), `integer` (SQLite) | `i64::try_from(stamp)`, and back with `try_from` or `#[sqlx(try_from = "i64")]`. It fits until half of the years in the table above have passed since 1970: for a [`HybridStamp`], until 6429 |
/// | `bigint unsigned` (MySQL) | `stamp.as_u64()` |
/// | `uuid` or `bytea` (PostgreSQL), `binary(16)` (MySQL), `blob` (SQLite) | [`NodeStamp::to_bytes`](crate::NodeStamp::to_bytes), which also orders equal stamps of several nodes |
///
/// ```
/// use quorate_clocks::{HybridStamp, PackedStamp};
///
/// let stamp = HybridStamp::new(1_700_000_000_000, 7).expect("the milliseconds fit 48 bits");
/// assert_eq!(stamp.millis(), 1_700_000_000_000);
/// assert_eq!(stamp.counter(), 7);
/// assert_eq!(stamp.to_bytes(), [0x01, 0x8B, 0xCF, 0xE5, 0x68, 0x00, 0x00, 0x07]);
/// assert_eq!(HybridStamp::from_bytes(stamp.to_bytes()), stamp);
/// assert_eq!(stamp.to_string(), "1700000000000+7");
/// assert_eq!("1700000000000+7".parse(), Ok(stamp));
/// // Numbers that do not fit are refused.
/// assert_eq!(HybridStamp::new(1 << 48, 0), None);
/// assert_eq!(HybridStamp::new(0, 1 << 16), None);
/// assert!(PackedStamp::<20>::new(0, 1 << 16).is_some());
/// ```
///
/// ```compile_fail
/// use quorate_clocks::{HybridStamp, PackedStamp};
///
/// let _ = HybridStamp::ZERO < PackedStamp::<20>::MAX; // the types differ
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct PackedStamp<const COUNTER_BITS: u32>(u64);

impl<const COUNTER_BITS: u32> PackedStamp<COUNTER_BITS> {
    /// The smallest stamp. No clock issues it.
    pub const ZERO: Self = Self(0);
    /// The largest stamp.
    pub const MAX: Self = Self(u64::MAX);
    /// The largest counter.
    pub const MAX_COUNTER: u32 = {
        assert!(
            COUNTER_BITS >= 1 && COUNTER_BITS <= 22,
            "a hybrid stamp has 1 to 22 bits of counter"
        );
        (1 << COUNTER_BITS) - 1
    };
    /// The largest number of milliseconds since 1970.
    pub const MAX_MILLIS: u64 = u64::MAX >> COUNTER_BITS;

    /// Creates a stamp from milliseconds since 1970 and a counter. Returns `None` if one of them
    /// does not fit.
    pub const fn new(millis: u64, counter: u32) -> Option<Self> {
        if millis > Self::MAX_MILLIS || counter > Self::MAX_COUNTER {
            return None;
        }
        Some(Self((millis << COUNTER_BITS) | counter as u64))
    }

    /// The stamp with this number. All numbers are valid.
    pub const fn from_u64(number: u64) -> Self {
        Self(number)
    }

    /// The stamp as one number. Numbers sort like stamps.
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// Decodes a stamp. All byte values are valid.
    pub const fn from_bytes(bytes: [u8; 8]) -> Self {
        Self(u64::from_be_bytes(bytes))
    }

    /// Encodes the stamp in big-endian order.
    pub const fn to_bytes(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }

    /// Milliseconds since 1970: the largest wall time that the event knew of, or later if full
    /// counters have carried into it.
    pub const fn millis(self) -> u64 {
        self.0 >> COUNTER_BITS
    }

    /// The position of the event within its millisecond.
    pub const fn counter(self) -> u32 {
        // The mask leaves at most 22 bits, so the cast loses none.
        (self.0 & Self::MAX_COUNTER as u64) as u32
    }

    /// The milliseconds as a date, at most [`WallTime::MAX`].
    pub const fn wall(self) -> WallTime {
        WallTime::from_millis(self.millis())
    }
}

/// Always `None`: without the node, a smaller stamp may belong to a cause or to an unrelated event.
/// Use [`NodeStamp`](crate::NodeStamp) to learn more.
impl<const COUNTER_BITS: u32> Causality for PackedStamp<COUNTER_BITS> {
    fn relate(&self, _: &Self) -> Option<Relation> {
        None
    }
}

impl<const COUNTER_BITS: u32> fmt::Display for PackedStamp<COUNTER_BITS> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.millis(), self.counter())
    }
}

/// Reads a stamp from a `bigint`. Fails for a negative number.
impl<const COUNTER_BITS: u32> TryFrom<i64> for PackedStamp<COUNTER_BITS> {
    type Error = TryFromIntError;

    fn try_from(number: i64) -> Result<Self, TryFromIntError> {
        number.try_into().map(Self)
    }
}

/// The stamp as a `bigint` that sorts like it. Fails for a [`HybridStamp`] after the year 6429.
impl<const COUNTER_BITS: u32> TryFrom<PackedStamp<COUNTER_BITS>> for i64 {
    type Error = TryFromIntError;

    fn try_from(stamp: PackedStamp<COUNTER_BITS>) -> Result<Self, TryFromIntError> {
        stamp.0.try_into()
    }
}

/// Parses the output of [`Display`](fmt::Display): `1700000000000+7`.
impl<const COUNTER_BITS: u32> FromStr for PackedStamp<COUNTER_BITS> {
    type Err = ParseStampError;

    fn from_str(text: &str) -> Result<Self, ParseStampError> {
        let (millis, counter) = text.split_once('+').ok_or(ParseStampError::Form)?;
        let is_number = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
        if !is_number(millis) || !is_number(counter) {
            return Err(ParseStampError::Form);
        }
        // Both parts are digits, so parsing fails only if a number is too large.
        let parts = millis.parse().ok().zip(counter.parse().ok());
        parts
            .and_then(|(millis, counter)| Self::new(millis, counter))
            .ok_or(ParseStampError::OutOfRange {
                max_millis: Self::MAX_MILLIS,
                max_counter: Self::MAX_COUNTER,
            })
    }
}

/// A text is not a hybrid stamp.
///
/// ```
/// use quorate_clocks::HybridStamp;
///
/// let refused = "1700000000000".parse::<HybridStamp>().unwrap_err();
/// assert_eq!(refused.to_string(), "a hybrid stamp is milliseconds, a plus and a counter, such as 1700000000000+7");
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum ParseStampError {
    /// The text is not two numbers joined by a plus.
    #[error("a hybrid stamp is milliseconds, a plus and a counter, such as 1700000000000+7")]
    Form,
    /// A number is too large for this counter size.
    #[error(
        "the hybrid stamp is too large: the limits are {max_millis} milliseconds and a counter of \
         {max_counter}"
    )]
    OutOfRange { max_millis: u64, max_counter: u32 },
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Its first millisecond.
    const YEAR_6429: u64 = 140_712_508_800_000;

    #[test]
    fn golden_bytes() {
        let cases: [(u64, u32, [u8; 8]); 4] = [
            (0, 0, [0; 8]),
            (0, 0xABCD, [0, 0, 0, 0, 0, 0, 0xAB, 0xCD]),
            (0x0102_0304_0506, 0x0708, [1, 2, 3, 4, 5, 6, 7, 8]),
            ((1 << 48) - 1, 0xFFFF, [0xFF; 8]),
        ];
        for (millis, counter, bytes) in cases {
            let stamp = HybridStamp::new(millis, counter).unwrap();
            assert_eq!(stamp.to_bytes(), bytes);
            assert_eq!(HybridStamp::from_bytes(bytes), stamp);
        }
    }

    #[test]
    fn a_text_is_a_stamp_or_refused() {
        for text in [
            "", "+", "5", "5+", "+5", "5++7", "+5+7", "-5+7", "5+7+", " 5+7", "5+7ms", "5@7",
        ] {
            assert_eq!(
                text.parse::<HybridStamp>(),
                Err(ParseStampError::Form),
                "{text:?}"
            );
        }
        let out_of_range = ParseStampError::OutOfRange {
            max_millis: (1 << 48) - 1,
            max_counter: 65_535,
        };
        for text in [
            "281474976710656+0",
            "0+65536",
            "0+99999999999",
            "99999999999999999999+0",
        ] {
            assert_eq!(text.parse::<HybridStamp>(), Err(out_of_range), "{text:?}");
        }
        assert!("0+65536".parse::<PackedStamp<20>>().is_ok());
    }

    #[test]
    fn numbers_that_would_sort_wrongly_are_refused() {
        assert!(HybridStamp::try_from(-1).is_err());
        assert!(i64::try_from(HybridStamp::from_u64(1 << 63)).is_err());
    }

    proptest! {
        /// The columns that the documentation recommends.
        #[test]
        fn signed_numbers_sort_like_stamps_until_the_year_6429(
            a in (0..YEAR_6429, any::<u16>()), b in (0..YEAR_6429, any::<u16>())
        ) {
            let stamp = |(millis, counter): (_, u16)| HybridStamp::new(millis, counter.into()).unwrap();
            let number = |of| i64::try_from(stamp(of)).unwrap();
            prop_assert_eq!(number(a).try_into(), Ok(stamp(a)));
            prop_assert_eq!(number(a).cmp(&number(b)), stamp(a).cmp(&stamp(b)));
        }

        #[test]
        fn a_stamp_is_read_from_its_text(number: u64) {
            let stamp = HybridStamp::from_u64(number);
            prop_assert_eq!(std::string::ToString::to_string(&stamp).parse(), Ok(stamp));
        }

        #[test]
        fn numbers_bytes_and_parts_have_one_order(
            a in (0..1_u64 << 48, 0..1_u32 << 16), b in (0..1_u64 << 48, 0..1_u32 << 16)
        ) {
            let stamp = |(millis, counter)| HybridStamp::new(millis, counter).unwrap();
            let order = a.cmp(&b);
            prop_assert_eq!(stamp(a).cmp(&stamp(b)), order);
            prop_assert_eq!(stamp(a).to_bytes().cmp(&stamp(b).to_bytes()), order);
            prop_assert_eq!(stamp(a).as_u64().cmp(&stamp(b).as_u64()), order);
            prop_assert_eq!((stamp(a).millis(), stamp(a).counter()), a);
        }
    }
}
