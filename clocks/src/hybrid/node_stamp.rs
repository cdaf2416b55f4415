//! A hybrid stamp together with the node that issued it.

use core::fmt;

use super::PackedStamp;
use crate::{Causality, NodeId, Relation};

/// A hybrid stamp and the node that issued it: a total order without ties.
///
/// Two nodes may issue the same [`HybridStamp`](crate::HybridStamp). The node breaks the tie, so
/// all nodes agree which of two writes is the later one. It also reveals more about cause and
/// effect: stamps of one node are in the order of their events, and equal stamps of different nodes
/// belong to concurrent events.
///
/// The canonical encoding is the stamp and then the node, each in eight bytes, big-endian, so bytes
/// sort like stamps.
///
/// ```
/// use quorate_clocks::{Causality, HybridStamp, NodeId, NodeStamp, Relation};
///
/// let stamped = |millis, node| NodeStamp {
///     stamp: HybridStamp::new(millis, 0).expect("it fits"),
///     node: NodeId(node),
/// };
/// let (a, b, c) = (stamped(4, 2), stamped(5, 1), stamped(5, 2));
/// assert!(a < b && b < c);
/// assert!(a.to_bytes() < b.to_bytes());
/// assert_eq!(NodeStamp::from_bytes(c.to_bytes()), c);
/// assert_eq!(c.to_string(), "5+0@n2");
///
/// assert_eq!(a.relate(&c), Some(Relation::Before)); // one node
/// assert_eq!(b.relate(&c), Some(Relation::Concurrent)); // equal stamps of different nodes
/// assert_eq!(a.relate(&b), None); // unknown: a may or may not have caused b
/// ```
// `Ord` compares the fields in this order.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct NodeStamp<const COUNTER_BITS: u32 = 16> {
    pub stamp: PackedStamp<COUNTER_BITS>,
    pub node: NodeId,
}

impl<const COUNTER_BITS: u32> NodeStamp<COUNTER_BITS> {
    /// Encodes the stamp and the node.
    pub const fn to_bytes(self) -> [u8; 16] {
        let both = ((self.stamp.as_u64() as u128) << 64) | self.node.0 as u128;
        both.to_be_bytes()
    }
}

impl NodeStamp {
    /// Decodes a [`HybridStamp`](crate::HybridStamp) and its node. All byte values are valid.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self::packed_from_bytes(bytes)
    }
}

impl<const COUNTER_BITS: u32> NodeStamp<COUNTER_BITS> {
    /// Like [`from_bytes`](NodeStamp::from_bytes), for any counter size.
    pub const fn packed_from_bytes(bytes: [u8; 16]) -> Self {
        let both = u128::from_be_bytes(bytes);
        Self {
            stamp: PackedStamp::from_u64((both >> 64) as u64),
            node: NodeId(both as u64),
        }
    }
}

impl<const COUNTER_BITS: u32> Causality for NodeStamp<COUNTER_BITS> {
    fn relate(&self, other: &Self) -> Option<Relation> {
        if self.node == other.node {
            let mine = self.stamp;
            let theirs = other.stamp;
            return Some(Relation::from_surplus(mine > theirs, mine < theirs));
        }
        (self.stamp == other.stamp).then_some(Relation::Concurrent)
    }
}

impl<const COUNTER_BITS: u32> fmt::Display for NodeStamp<COUNTER_BITS> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.stamp, self.node)
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn golden_bytes_are_stamp_then_node_big_endian() {
        let stamped = NodeStamp {
            stamp: PackedStamp::<16>::from_u64(0x0102_0304_0506_0708),
            node: NodeId(0x1112_1314_1516_1718),
        };
        let bytes = [
            1, 2, 3, 4, 5, 6, 7, 8, 0x11, 0x12, 0x13, 0x14, 0x15, 0x16, 0x17, 0x18,
        ];
        assert_eq!(stamped.to_bytes(), bytes);
        assert_eq!(NodeStamp::from_bytes(bytes), stamped);
    }

    proptest! {
        #[test]
        fn bytes_sort_like_stamps(a: (u8, u64), b: (u8, u64)) {
            // Few different stamps, so that some are equal.
            let stamped = |(stamp, node): (u8, u64)| NodeStamp {
                stamp: PackedStamp::<16>::from_u64(u64::from(stamp) << 56),
                node: NodeId(node),
            };
            let a = stamped(a);
            let b = stamped(b);
            prop_assert_eq!(a.to_bytes().cmp(&b.to_bytes()), a.cmp(&b));
        }
    }
}
