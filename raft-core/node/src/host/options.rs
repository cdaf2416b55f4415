use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::Config;
use quorate_raft_log::LogOptions;

use crate::{NodeOptions, StartError};

const WINDOW_BYTES: usize = 1 << 20;

/// The settings of a [`Host`](crate::Host).
///
/// ```
/// use quorate_raft_node::{HostOptions, NodeId};
///
/// let mut options = HostOptions::new(NodeId(1));
/// options.groups.address = "n1.example:7000".into();
/// options.groups.host_log_bytes = Some(2 << 30);
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HostOptions {
    /// The settings of every group. They must name no initial members and no flight recorder. The
    /// snapshots over 1 MiB of all groups share
    /// [`snapshot_bytes_per_second`](NodeOptions::snapshot_bytes_per_second), and all groups share
    /// the [budgets](crate::Host#budgets). The other limits are for each group.
    ///
    /// The defaults are those of [`NodeOptions`], with three exceptions. [`Config::window_bytes`]
    /// is 1 MiB. [`Config::election_timeout`] is 2 s and [`Config::heartbeat_interval`] is 400 ms,
    /// because each group that was used within an election timeout has heartbeats of its own. With
    /// a few hundred groups, shorter times cost little, and replace a lost leader sooner.
    pub groups: NodeOptions,
    /// The settings of the log that the groups share.
    pub log: LogOptions,
    /// The number of threads that apply commands. A slow state machine delays other groups only
    /// while this many are slow at once. Not used with
    /// [`apply_on_runtime`](NodeOptions::apply_on_runtime). The default is 8.
    pub apply_threads: usize,
    /// Whether leaders move until each host leads about the same share of its groups. Each group
    /// prefers its members in an order that depends on its id. A member that has led for ten
    /// election timeouts hands over to a preferred one that has caught up. In a new group, the
    /// preferred initial member does not wait for an election timeout. After a restart of all
    /// members, the preferred one waits for one election timeout, and not for up to two.
    ///
    /// Turn it off to place leaders yourself, with
    /// [`Node::transfer_leadership`](crate::Node::transfer_leadership) or
    /// [`Config::election_delay`]. The default is `true`.
    ///
    /// A group does not move to a member that has reported a stall, or that has a slower disk or a
    /// longer `election_delay` than its leader.
    pub spread_leaders: bool,
    /// Whether a host whose log is damaged moves all its files to a folder `damaged-<number>`, and
    /// opens without groups, as on a new disk. Then replace its member in each group. The default
    /// is `false`, which refuses to open.
    pub sets_damage_aside: bool,
}

impl HostOptions {
    /// The default settings for the host with this id.
    pub fn new(id: NodeId) -> Self {
        let mut raft = Config::joining(id);
        raft.window_bytes = WINDOW_BYTES;
        raft.election_timeout = Duration::from_secs(2);
        raft.heartbeat_interval = Duration::from_millis(400);
        Self {
            groups: NodeOptions::new(raft),
            log: LogOptions::default(),
            apply_threads: 8,
            spread_leaders: true,
            sets_damage_aside: false,
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let default = (self.groups.raft.window_bytes <= WINDOW_BYTES).then_some(64 << 20);
        (self.groups.host_memory_bytes.or(default)).unwrap_or(usize::MAX)
    }

    pub(super) fn log_bytes(&self) -> u64 {
        let given = &self.groups;
        let usual = Self::new(NodeId(0)).groups;
        let agrees = (1..=usual.snapshot_every).contains(&given.snapshot_every)
            && (1..=usual.snapshot_every_bytes).contains(&given.snapshot_every_bytes)
            && given.keep_bytes <= usual.keep_bytes
            && given.keep_entries == usual.keep_entries;
        let default = agrees.then_some(512 << 20);
        self.groups.host_log_bytes.or(default).unwrap_or(u64::MAX)
    }

    /// Lowers the default budget for the log to `room_bytes`.
    pub(super) fn fit_log(&mut self, room_bytes: u64) {
        let default = self.log_bytes();
        if self.groups.host_log_bytes.is_none() && default != u64::MAX {
            self.groups.host_log_bytes = Some(default.min(room_bytes));
        }
    }

    /// `carried_bytes` is the longest message of a group that the transport accepts.
    pub(super) fn check(&self, carried_bytes: usize) -> Result<(), StartError> {
        let what = if self.apply_threads == 0 {
            "HostOptions::apply_threads is 0; it must be at least 1"
        } else if !self.groups.raft.founders.members().is_empty() {
            "HostOptions::groups names initial members, but each group has its own. Use \
             Config::joining, and pass them to Host::group"
        } else if self.groups.flight_recorder.is_some() {
            "HostOptions::groups has a flight recorder, but only a single node can record. Set it \
             to None"
        } else {
            return self.groups.check(self.log.max_record_bytes, carried_bytes);
        };
        Err(StartError::Setting { what })
    }
}

/// Like [`HostOptions::new`].
impl From<NodeId> for HostOptions {
    fn from(id: NodeId) -> Self {
        Self::new(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_budgets_give_way_to_the_settings_of_groups() {
        let budgets = |options: &HostOptions| (options.log_bytes(), options.memory_bytes());
        let mut options = HostOptions::new(NodeId(1));
        assert_eq!(budgets(&options), (512 << 20, 64 << 20));
        options.groups.snapshot_every = 1_024;
        assert_eq!(budgets(&options), (512 << 20, 64 << 20));
        options.groups.keep_entries = 1_000_000;
        options.groups.raft.window_bytes = 1 << 30;
        options.fit_log(0);
        assert_eq!(budgets(&options), (u64::MAX, usize::MAX));
        options.groups.host_log_bytes = Some(1);
        options.groups.host_memory_bytes = Some(2);
        options.fit_log(0);
        assert_eq!(budgets(&options), (1, 2));
    }
}
