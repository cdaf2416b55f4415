//! The id of a cluster.

use core::fmt;

use quorate_clocks::SplitMix64;

use crate::DiskId;

/// Tells a cluster from others with the same name and the same members. An initial member draws it,
/// and a [recovery](crate::Raft::recover) draws a new one.
///
/// ```
/// use quorate_raft_core::ClusterId;
///
/// assert_eq!(ClusterId(0x52e1_07bd << 96).to_string(), "52e107bd");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct ClusterId(
    /// Serde writes it as 32 hexadecimal digits.
    #[cfg_attr(feature = "serde", serde(with = "quorate_clocks::internal::as_hex"))]
    pub u128,
);

/// The first eight digits, which are enough to compare two clusters.
impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0 >> 96)
    }
}

impl ClusterId {
    /// Takes its randomness from a disk id, because the seed of a member may be a constant.
    pub(crate) fn drawn(disk: DiskId, salt: u64) -> Self {
        let high = SplitMix64::new((disk.0 >> 64) as u64 ^ salt).next_u64();
        let low = SplitMix64::new(disk.0 as u64 ^ high).next_u64();
        Self(u128::from(high) << 64 | u128::from(low))
    }
}

/// The id of a cluster, and where it comes from.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Lineage {
    pub(crate) id: ClusterId,
    /// The number of recoveries since the bootstrap.
    pub(crate) recoveries: u32,
    /// The id before the last recovery.
    pub(crate) previous: Option<ClusterId>,
}

crate::saved::saved!(struct Lineage {
    id, recoveries, previous
});

impl Lineage {
    pub(crate) const fn first(id: ClusterId) -> Self {
        Self {
            id,
            recoveries: 0,
            previous: None,
        }
    }
}
