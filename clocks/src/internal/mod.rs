//! Small functions that several of Quorate's crates need.
//!
//! Like [`codec`](crate::codec), this module is hidden because it may change in any version.

#[cfg(all(feature = "alloc", feature = "serde"))]
pub mod as_bytes;
#[cfg(all(feature = "alloc", feature = "serde"))]
pub mod as_hex;
#[cfg(feature = "alloc")]
mod excerpt;
pub mod html;
#[cfg(feature = "std")]
mod panics;
#[cfg(feature = "std")]
pub mod rejection;
pub(crate) mod resumed;

#[cfg(feature = "alloc")]
pub use excerpt::excerpt;
#[cfg(feature = "std")]
pub use panics::{catch_panic, lock, panic_message};

pub use crate::instant::nanos;
pub use resumed::Resumed;

/// The finalizer of SplitMix64 (Steele, Lea and Flood, 2014). Each bit of `word` changes about half
/// of the bits of the result. Stored digests and seeds depend on the exact values.
#[inline]
pub const fn mix(mut word: u64) -> u64 {
    word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

/// The hash of no bytes in FNV-1a.
pub const FNV_BASIS: u64 = 0xcbf2_9ce4_8422_2325;

/// One step of FNV-1a. Recordings and seeds depend on the exact values.
#[inline]
pub const fn fnv_step(hash: u64, word: u64) -> u64 {
    (hash ^ word).wrapping_mul(0x0100_0000_01b3)
}

/// Implements serde's traits through a type's encoding, if the calling crate's feature `serde` is
/// on. That feature must enable `serde` and `alloc` of this crate.
///
/// `serde_as_bytes!(T)` uses `to_bytes(&self)` and `from_bytes(&[u8])`. For other signatures, write
/// `serde_as_bytes!(T; encode, decode)`, where `encode` takes `&T` and `decode` takes a `Vec<u8>`.
#[doc(hidden)]
#[macro_export]
macro_rules! __serde_as_bytes {
    ($(#[$doc:meta])* $type:ty $(, const $size:ident)*) => {
        $crate::internal::serde_as_bytes!(
            $(#[$doc])* $type $(, const $size)*;
            Self::to_bytes,
            |bytes| Self::from_bytes(&bytes)
        );
    };
    ($(#[$doc:meta])* $type:ty $(, const $size:ident)*; $encode:expr, $decode:expr $(,)?) => {
        #[cfg(feature = "serde")]
        const _: () = {
            use $crate::internal::as_bytes;

            /// Serialised as the bytes of its encoding.
            $(#[$doc])*
            impl<$(const $size: usize),*> as_bytes::Serialize for $type {
                fn serialize<S: as_bytes::Serializer>(
                    &self,
                    serializer: S,
                ) -> ::core::result::Result<S::Ok, S::Error> {
                    let encode: fn(&Self) -> _ = $encode;
                    as_bytes::serialize(&encode(self), serializer)
                }
            }

            impl<'de, $(const $size: usize),*> as_bytes::Deserialize<'de> for $type {
                fn deserialize<D: as_bytes::Deserializer<'de>>(
                    deserializer: D,
                ) -> ::core::result::Result<Self, D::Error> {
                    as_bytes::deserialize(deserializer, $decode)
                }
            }
        };
    };
}
pub use crate::__serde_as_bytes as serde_as_bytes;
