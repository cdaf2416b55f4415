//! What a membership records about a member besides its rights: its disk and its addresses.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use quorate_clocks::NodeId;

use super::Lineage;

/// Identifies the disk of a member. It is random, and made at the first start on an empty disk.
///
/// A member whose disk was lost comes back with the same node id, but has forgotten its vote and
/// the entries that it acknowledged. Its new disk id shows that.
///
/// ```
/// use quorate_raft_core::DiskId;
///
/// assert_eq!(DiskId(0x7f3a_9c01 << 96).to_string(), "7f3a9c01");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct DiskId(
    /// Serde writes it as 32 hexadecimal digits.
    #[cfg_attr(feature = "serde", serde(with = "quorate_clocks::internal::as_hex"))]
    pub u128,
);

/// The first eight digits, which are enough to compare two disks.
impl fmt::Display for DiskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0 >> 96)
    }
}

/// The disk and the addresses of a member. Two memberships that differ only here are equal.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::Membership;
///
/// // Initial members tell each other their addresses, so the first membership has none.
/// let members = Membership::of_voters([1, 2].map(NodeId))?;
/// assert!(members.contact(NodeId(1)).is_none());
/// # Ok::<(), quorate_raft_core::MembershipError>(())
/// ```
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Contact {
    /// The member's [seat](crate::admission): the only disk whose votes and acknowledgements count.
    /// `None` while the seat is open.
    pub disk: Option<DiskId>,
    /// Whether the member was added after the bootstrap.
    pub has_joined: bool,
    /// The address for other members, such as `host:port`. Empty if unknown.
    pub address: String,
    /// The address for clients. Raft does not use it. Empty if unknown.
    pub client_address: String,
    /// Whether the member is a [read replica](crate::MembershipChange::read_replica).
    pub is_read_replica: bool,
}

impl Contact {
    pub(crate) fn on(disk: DiskId) -> Self {
        Self {
            disk: Some(disk),
            ..Self::default()
        }
    }
}

/// What a membership records besides the rights of the members.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Records {
    /// Sorted by id.
    pub(crate) contacts: Vec<(NodeId, Contact)>,
    /// Removed members, oldest first.
    pub(crate) removed: Vec<NodeId>,
    pub(crate) lineage: Option<Lineage>,
}

impl Records {
    /// Maximum length of an address, in bytes.
    pub(crate) const MAX_ADDRESS_BYTES: usize = 255;

    /// Maximum number of removed members to remember.
    pub(crate) const MAX_REMOVED: usize = 256;

    /// Begins a list of removed members that has a report of lost entries instead. A real list has
    /// no id twice.
    pub(crate) const NO_MEMBERS: [NodeId; 2] = [NodeId(0); 2];

    pub(crate) fn read_replicas(&self) -> impl Iterator<Item = NodeId> {
        let replicas = self.contacts.iter().filter(|(_, it)| it.is_read_replica);
        replicas.map(|(id, _)| *id)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.contacts.is_empty() && self.removed.is_empty() && self.lineage.is_none()
    }
}
