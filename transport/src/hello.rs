//! The first bytes of a connection: which node is there, and which one did it mean to reach?

use core::fmt;
use core::ops::RangeInclusive;

use bytes::{Buf, BufMut};
use quorate_clocks::{Incarnation, NodeId};

use crate::Lane;

/// The length of a [`Hello`].
pub const HELLO_BYTES: usize = 56;

/// Everything before the checksum.
const COVERED_BYTES: usize = HELLO_BYTES - 4;

/// Ends with a newline, which any program that treats the stream as text damages.
const MAGIC: [u8; 8] = *b"quorate\n";

/// The version of the layout of [`Hello`]. Messages have versions of their own.
const LAYOUT: u8 = 1;

/// The first bytes that each side of a connection sends.
///
/// An address may lead to the wrong node: addresses are reused, and clusters share networks. If a
/// vote counts for the wrong node, there can be two leaders. So each side sends its own id and the
/// id that it wants to reach, and [`verify`](Self::verify) checks them before the first message.
///
/// ```text
///  0       8        9     10    11     12       28     36    44            52     56
///  | magic | layout | min | max | group | cluster | node | to | incarnation | crc32 |
/// ```
///
/// All numbers are little-endian. The checksum covers the 52 bytes before it. This is not
/// authentication: anybody who can reach the port can claim any id.
///
/// ```
/// use quorate_clocks::{Incarnation, NodeId};
/// use quorate_transport::{Expected, Hello, HelloError, LaneGroup};
///
/// let hello = Hello {
///     versions: 1..=2,
///     group: LaneGroup::Prompt,
///     cluster: 77,
///     node: NodeId(1),
///     to: NodeId(2),
///     incarnation: Incarnation(5),
/// };
/// let arrived = Hello::decode(&hello.encode())?;
///
/// let node_2 = Expected { versions: 2..=3, cluster: 77, local: NodeId(2), peer: None };
/// assert_eq!(arrived.verify(&node_2), Ok(2));
///
/// let other_cluster = Expected { cluster: 78, ..node_2 };
/// assert_eq!(
///     arrived.verify(&other_cluster),
///     Err(HelloError::WrongCluster { expected: 78, found: 77 }),
/// );
/// # Ok::<(), HelloError>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Hello {
    /// The message versions that the sender can read and write.
    pub versions: RangeInclusive<u8>,
    /// The lanes that the connection carries. Only the dialer's value counts: `quorate-tcp`
    /// answers with the other group to offer probes.
    pub group: LaneGroup,
    /// The sender's cluster.
    pub cluster: u128,
    /// The sender.
    pub node: NodeId,
    /// The node that the sender wants to reach.
    pub to: NodeId,
    /// Grows with each restart of the sender, so that a transport can drop the connections of the
    /// earlier process at once. Use a saved count of starts, not a random number.
    ///
    /// [`verify`](Self::verify) ignores it. In `quorate-tcp`, a repeated value leaves old
    /// connections open until they fail or are replaced. A peer refuses a smaller value until it
    /// has dialed the sender's address.
    pub incarnation: Incarnation,
}

impl Hello {
    /// Writes the bytes to send.
    pub fn encode(&self) -> [u8; HELLO_BYTES] {
        let mut hello = [0; HELLO_BYTES];
        let mut fields = hello.as_mut_slice();
        fields.put_slice(&MAGIC);
        fields.put_u8(LAYOUT);
        fields.put_u8(*self.versions.start());
        fields.put_u8(*self.versions.end());
        fields.put_u8(self.group.to_byte());
        fields.put_u128_le(self.cluster);
        fields.put_u64_le(self.node.0);
        fields.put_u64_le(self.to.0);
        fields.put_u64_le(self.incarnation.0);
        let (covered, mut checksum) = hello.split_at_mut(COVERED_BYTES);
        checksum.put_u32_le(crc32fast::hash(covered));
        hello
    }

    /// Reads a hello from an unknown sender.
    ///
    /// # Errors
    ///
    /// The bytes are not a hello, are damaged, or have an unknown layout.
    pub fn decode(bytes: &[u8; HELLO_BYTES]) -> Result<Self, HelloError> {
        let (mut fields, mut checksum) = bytes.split_at(COVERED_BYTES);
        let is_intact = crc32fast::hash(fields) == checksum.get_u32_le();

        let mut magic = [0; MAGIC.len()];
        fields.copy_to_slice(&mut magic);
        if magic != MAGIC {
            return Err(HelloError::NotAHello { found: magic });
        }
        let layout = fields.get_u8();
        if layout != LAYOUT {
            return Err(HelloError::UnknownLayout {
                layout,
                newest: LAYOUT,
            });
        }
        if !is_intact {
            return Err(HelloError::Damaged);
        }
        let min = fields.get_u8();
        let max = fields.get_u8();
        let group = fields.get_u8();
        Ok(Self {
            versions: min..=max,
            group: LaneGroup::from_byte(group).ok_or(HelloError::UnknownGroup { group })?,
            cluster: fields.get_u128_le(),
            node: NodeId(fields.get_u64_le()),
            to: NodeId(fields.get_u64_le()),
            incarnation: Incarnation(fields.get_u64_le()),
        })
    }

    /// Checks that the right node is there. Returns the newest message version that both sides
    /// support.
    ///
    /// # Errors
    ///
    /// The first mismatch, with both values.
    pub fn verify(&self, expected: &Expected) -> Result<u8, HelloError> {
        if self.cluster != expected.cluster {
            return Err(HelloError::WrongCluster {
                expected: expected.cluster,
                found: self.cluster,
            });
        }
        if self.node == expected.local {
            return Err(HelloError::FromSelf { node: self.node });
        }
        if let Some(peer) = expected.peer
            && self.node != peer
        {
            return Err(HelloError::WrongNode {
                expected: peer,
                found: self.node,
            });
        }
        if self.to != expected.local {
            return Err(HelloError::Misaddressed {
                from: self.node,
                to: self.to,
                local: expected.local,
            });
        }
        let newest = *self.versions.end().min(expected.versions.end());
        if !self.versions.contains(&newest) || !expected.versions.contains(&newest) {
            return Err(HelloError::NoCommonVersion {
                ours: expected.versions.clone(),
                theirs: self.versions.clone(),
            });
        }
        Ok(newest)
    }
}

/// The values that a [`Hello`] must have to be accepted.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Expected {
    /// The message versions that this node supports.
    pub versions: RangeInclusive<u8>,
    /// This node's cluster.
    pub cluster: u128,
    /// This node.
    pub local: NodeId,
    /// The node that was dialed. `None` on the side that was dialed: it learns the id from the
    /// hello.
    pub peer: Option<NodeId>,
}

/// The lanes that share a connection. Snapshots have their own, so that nothing small waits behind
/// one.
///
/// ```
/// use quorate_transport::{Lane, LaneGroup};
///
/// assert_eq!(LaneGroup::of(Lane::Urgent), LaneGroup::of(Lane::Log));
/// assert_ne!(LaneGroup::of(Lane::Log), LaneGroup::of(Lane::Bulk));
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum LaneGroup {
    /// [`Lane::Urgent`] and [`Lane::Log`].
    Prompt,
    /// [`Lane::Bulk`].
    Bulk,
}

impl LaneGroup {
    /// Both groups.
    pub const ALL: [Self; 2] = [Self::Prompt, Self::Bulk];

    /// The group of a lane.
    pub const fn of(lane: Lane) -> Self {
        match lane {
            Lane::Urgent | Lane::Log => Self::Prompt,
            Lane::Bulk => Self::Bulk,
        }
    }

    /// The number of the group in a hello.
    pub const fn to_byte(self) -> u8 {
        match self {
            Self::Prompt => 0,
            Self::Bulk => 1,
        }
    }

    /// The group with that number in a hello.
    pub const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Self::Prompt),
            1 => Some(Self::Bulk),
            _ => None,
        }
    }
}

impl fmt::Display for LaneGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Prompt => "prompt",
            Self::Bulk => "bulk",
        })
    }
}

/// Why a connection is refused.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum HelloError {
    /// The other side speaks another protocol.
    #[error(
        "the other side is not a Quorate node: it sent \"{}\"; check the address",
        found.escape_ascii()
    )]
    NotAHello {
        /// The first bytes.
        found: [u8; 8],
    },
    /// The hello has a layout that this node does not know.
    #[error(
        "the peer's hello has layout {layout}, the newest known here is {newest}; upgrade this \
         node"
    )]
    UnknownLayout { layout: u8, newest: u8 },
    /// The checksum is wrong.
    #[error("the peer's hello was damaged on the way")]
    Damaged,
    /// The hello names a group of lanes that this node does not know.
    #[error(
        "the peer's hello names lane group {group}, this node knows 0 and 1; upgrade this node"
    )]
    UnknownGroup { group: u8 },
    /// The peer belongs to another cluster.
    #[error(
        "the peer belongs to cluster {found:#x}, this node to {expected:#x}; correct the cluster \
         id or the address"
    )]
    WrongCluster {
        /// This node's cluster.
        expected: u128,
        /// The peer's cluster.
        found: u128,
    },
    /// Another node answers than the one that was dialed.
    #[error(
        "{found} answers at the address of {expected}; correct the address of {expected} on this \
         node"
    )]
    WrongNode {
        /// The node that was dialed.
        expected: NodeId,
        /// The node that answered.
        found: NodeId,
    },
    /// The peer wants to reach another node than this one.
    #[error(
        "{from} wants to reach {to}, but this is {local}; correct the address of {to} on {from}"
    )]
    Misaddressed {
        from: NodeId,
        to: NodeId,
        /// This node.
        local: NodeId,
    },
    /// The peer has this node's id.
    #[error(
        "the peer is {node}, and so is this node; look for an address that leads back here, or \
         for two nodes with the same id"
    )]
    FromSelf { node: NodeId },
    /// The nodes support no common message version.
    #[error(
        "the peer speaks versions {} to {}, this node {} to {}; upgrade the older one",
        theirs.start(), theirs.end(), ours.start(), ours.end()
    )]
    NoCommonVersion {
        /// The versions that this node supports.
        ours: RangeInclusive<u8>,
        /// The versions that the peer supports.
        theirs: RangeInclusive<u8>,
    },
}
