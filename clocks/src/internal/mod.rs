//! Small functions that several of Quorate's crates need.
//!
//! Like [`codec`](crate::codec), this module is hidden because it may change in any version.

#[cfg(feature = "alloc")]
mod excerpt;
pub mod html;
#[cfg(feature = "std")]
mod panics;
#[cfg(feature = "std")]
pub mod rejection;

#[cfg(feature = "alloc")]
pub use excerpt::excerpt;
#[cfg(feature = "std")]
pub use panics::{catch_panic, lock, panic_message};

pub use crate::instant::nanos;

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
