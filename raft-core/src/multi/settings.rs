//! The settings, events, errors and counters of a node with many groups.

use alloc::boxed::Box;
use core::time::Duration;

use quorate_clocks::NodeId;

use super::GroupId;
use crate::{Config, Event, Persist, Save, StartError};

/// The settings of a node with many groups.
///
/// With the feature `serde`, a [settings file](Config#settings-files) needs only `groups`. A
/// `hibernate_after` of `null` disables sleep. TOML has no such value, so use a long time there.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::Config;
/// use quorate_raft_core::multi::MultiConfig;
///
/// // Thousands of groups share the memory, so each keeps fewer entries in it.
/// let mut groups = Config::joining(NodeId(1));
/// groups.window_bytes = 64 << 10;
/// let mut config = MultiConfig::new(groups);
/// config.hibernate_after = Some(Duration::from_secs(5));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct MultiConfig {
    /// The settings of every group. [`founders`](Config::founders) is ignored: each group has its
    /// own.
    pub groups: Config,
    /// A group goes to sleep if it is not used for this long. `None` disables sleep. One second by
    /// default.
    ///
    /// Must be equal on all nodes: the node of the leader decides when a group sleeps.
    pub hibernate_after: Option<Duration>,
    /// Maximum number of groups. 1,048,576 by default.
    pub max_groups: u32,
    /// Maximum number of heartbeats and replies in one message; more are sent in further messages.
    /// At least 1; 4,096 by default.
    pub max_beats: usize,
    /// Maximum number of unknown groups that wait to be reported as [`MultiEvent::Unknown`]. Others
    /// are only counted. 1,024 by default.
    pub max_unknown: usize,
    /// Maximum number of removed groups that are remembered, so that late messages do not bring
    /// them back. The oldest are forgotten first. 65,536 by default.
    pub max_removed: usize,
}

impl MultiConfig {
    /// The default settings.
    pub const fn new(groups: Config) -> Self {
        Self {
            groups,
            hibernate_after: Some(Duration::from_secs(1)),
            max_groups: 1 << 20,
            max_beats: 4_096,
            max_unknown: 1_024,
            max_removed: 65_536,
        }
    }

    pub(crate) fn check(&self) -> Result<(), StartError> {
        self.groups.check()?;
        if self.max_beats == 0 {
            let what = "max_beats is zero";
            return Err(StartError::Setting { what });
        }
        Ok(())
    }
}

/// Something to make durable for one group. Each group has a log and a record of its own.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct GroupSave {
    pub group: GroupId,
    pub save: Save,
}

/// A change of one group's log. It reads the writes that a driver of 0.1.4 has stored with serde.
///
/// ```
/// use quorate_raft_core::multi::{GroupId, GroupPersist, GroupSave};
/// use quorate_raft_core::{Persist, Save};
///
/// let stored = GroupPersist { group: GroupId(7), persist: Persist::default() };
/// assert_eq!(GroupSave::from(stored).save, Save::Log(Persist::default()));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct GroupPersist {
    pub group: GroupId,
    pub persist: Persist,
}

impl From<GroupPersist> for GroupSave {
    fn from(GroupPersist { group, persist }: GroupPersist) -> Self {
        let save = Save::Log(persist);
        Self { group, save }
    }
}

/// Something that the application must know or do.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::multi::{GroupId, MultiEvent};
///
/// let event = MultiEvent::Unknown { group: GroupId(7), from: NodeId(2) };
/// assert!(!matches!(event, MultiEvent::Group { .. }));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum MultiEvent {
    /// An event of one group.
    Group { group: GroupId, event: Event },
    /// A node sent a message for a group that does not exist here. A group that was
    /// [removed](super::MultiRaft::remove) is reported only if a leader says that it has just added
    /// this node. That message can be a late one.
    ///
    /// If this node should be a member, [create](super::MultiRaft::create) the group, with
    /// [no initial members](crate::Membership::default) and an empty disk. The other node sends the
    /// message again. If this node has lost an earlier replica, the new one does not vote, and gets
    /// [`Event::Rejected`]. The leader must then remove this node from the group, and add it again.
    Unknown { group: GroupId, from: NodeId },
}

/// Why a group cannot be created.
///
/// ```
/// use quorate_raft_core::multi::{CreateError, GroupId};
///
/// let error = CreateError::Exists { group: GroupId(7) };
/// assert_eq!(error.to_string(), "cannot create g7: it exists");
/// ```
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum CreateError {
    #[error("cannot create {group}: it exists")]
    Exists { group: GroupId },
    #[error("cannot create a group: the limit is {limit}; raise `MultiConfig::max_groups`")]
    Full { limit: u32 },
    /// The settings or the recovered state are invalid.
    #[error("cannot create {group}: {error}")]
    Start {
        group: GroupId,
        error: Box<StartError>,
    },
    #[error(
        "cannot create {group}: its settings differ from `MultiConfig::groups`; only the initial \
         members may"
    )]
    OtherSettings { group: GroupId },
}

/// The group does not exist on this node.
///
/// ```
/// use quorate_raft_core::multi::{GroupId, UnknownGroup};
///
/// let error = UnknownGroup { group: GroupId(7) };
/// assert_eq!(error.to_string(), "g7 does not exist on this node; create it first");
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{group} does not exist on this node; create it first")]
#[allow(missing_docs)]
pub struct UnknownGroup {
    pub group: GroupId,
}

/// What a node with many groups has done since it started. All counters except `asleep` only grow.
///
/// ```
/// use quorate_raft_core::multi::MultiCounters;
///
/// assert_eq!(MultiCounters::default().woken, 0);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct MultiCounters {
    /// Groups that sleep now.
    pub asleep: u64,
    /// How often a group became idle and began to doze.
    pub dozed: u64,
    /// How often a group led here began to share the heartbeats of its node.
    pub supported: u64,
    /// How often a group went to sleep.
    pub slept: u64,
    /// How often a sleeping group woke up.
    pub woken: u64,
    /// How often another node was silent for an election timeout while groups relied on it.
    pub silences: u64,
    /// Sent messages with heartbeats.
    pub parcels: u64,
    /// Heartbeats and replies in these messages.
    pub beats: u64,
    /// Received messages for groups that do not exist here.
    pub unknown: u64,
    /// Received messages for removed groups.
    pub late: u64,
}
