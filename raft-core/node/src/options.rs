use std::path::Path;

use quorate_clocks::SystemClock;
use quorate_raft_core::Config;
use quorate_raft_log::files::FileSystem;

use crate::snapshots::DEFAULT_BYTES_PER_SECOND;
use crate::{FlightRecorder, StartError};

const KEEP_BYTES_FOR_FOLLOWERS: u64 = 1 << 30;

/// Upper bound for a record without its entries.
const RECORD_OVERHEAD: usize = 4 << 10;

/// However small the volume is, a default limit lets the log grow by this much.
const MIN_LOG_BYTES: u64 = 16 << 20;

/// The settings of a node. Functions that take them also accept a [`Config`], and use the defaults
/// for the rest.
///
/// ```
/// use quorate_raft_node::{Config, NodeId, NodeOptions};
///
/// let members = [NodeId(1), NodeId(2), NodeId(3)];
/// let mut options = NodeOptions::new(Config::new(NodeId(1), members));
/// options.snapshot_every = 1_000_000;
/// # assert!(options.keep_entries < options.snapshot_every);
/// ```
///
/// # The length of the log
///
/// By default, the log grows with the state. A state in memory is saved only when the log has grown
/// by about twice its size, and a start replays that much. Older entries of the state's size stay,
/// so a member that has missed less receives entries. Each of the two parts grows to about 1 GiB,
/// and to an eighth of the room that was free at the start. For a while after a restart, more of
/// the older entries can stay.
///
/// On a small volume, a snapshot comes before the log fills the volume: when the log has grown by a
/// quarter of the room that was free at the start, or by 16 MiB if that is more. A quarter as many
/// bytes of older entries stay.
///
/// This overrides the defaults of `snapshot_every`, `snapshot_every_bytes`, `keep_entries` and
/// `keep_bytes`. **Any other value holds as it is.** The defaults are not round, so that they
/// differ from the values that programs choose.
///
/// # Bundles
///
/// `quorate-raft` puts a bundle of commands into one entry. For `snapshot_every`, `keep_entries`
/// and `max_open_proposals`, such an entry counts once for each of its commands.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeOptions {
    /// The settings of the Raft core.
    pub raft: Config,
    /// A part of the seed for election timeouts and for the numbers of requests. Each start adds
    /// random bits, so any value is right. The default combines the id and the time.
    pub seed: u64,
    /// The number of applied entries after which a snapshot is taken. The node takes it up to a
    /// quarter earlier, so that members do not take theirs at the same time. If the state has over
    /// 64 MiB, the log must also have grown by a quarter of its size, so that the disk does not
    /// write snapshots all the time. 0 disables this trigger. The default is 65,521, or
    /// [more](Self#the-length-of-the-log).
    pub snapshot_every: u64,
    /// The bytes of applied entries after which a snapshot is taken. 0 disables this trigger; if
    /// both triggers are disabled, the log grows without limit. The default is 268 MB, or
    /// [more](Self#the-length-of-the-log).
    pub snapshot_every_bytes: u64,
    /// The number of entries before a snapshot that stay in the log, for members that were away for
    /// a short time. The default is 16,381, or [more](Self#the-length-of-the-log).
    pub keep_entries: u64,
    /// The maximum bytes of the entries before a snapshot that stay in the log. The default is 67
    /// MB, or [more](Self#the-length-of-the-log).
    pub keep_bytes: u64,
    /// While a follower receives a snapshot, the log keeps the entries after it, up to this many
    /// bytes. If more is written meanwhile, the follower needs another snapshot, and under steady
    /// writes it may never catch up. 0 keeps none. The default is 1 GiB, or less for a single
    /// node on a small volume.
    ///
    /// If a follower of an idle group goes down, its entries stay until the group is used.
    pub keep_bytes_for_followers: u64,
    /// How fast a node writes snapshots, its own and those from a leader, in bytes per second.
    /// Syncs of the log on the same disk wait for these writes. 0 is no limit. The default is 100
    /// MB, and up to eight times the rate of the log on top, so that few commands run during a
    /// snapshot. Any other value holds as it is.
    pub snapshot_bytes_per_second: u64,
    /// The number of entries after which the members compare the
    /// [digests](crate::StateMachine::digest) of their states. Must be equal on all members. 0
    /// disables the comparison. The default is 4,096.
    pub digest_every: u64,
    /// Whether a member stays [listed](crate::NodeStatus::diverged) after an equal digest, until it
    /// has another disk. Set it if a digest covers only the newest commands. The default is
    /// `false`.
    pub keeps_diverged: bool,
    /// Whether a member whose digest differs from that of a quorum counts as diverged: see
    /// [`Node::mark_diverged`](crate::Node::mark_diverged). It needs a `state_version` above 0.
    #[doc(hidden)]
    pub marks_diverged: bool,
    /// Whether a digest covers only the newest responses, and its upper half names their type. The
    /// layer above the node then compares the whole states, if they are in memory.
    #[doc(hidden)]
    pub compares_responses: bool,
    /// The number of commands in an entry, if the layer above the node puts several into one.
    #[doc(hidden)]
    pub commands_in: Option<fn(&[u8]) -> u64>,
    /// The version of the state machine's code. Raise it with each change after which the same
    /// commands have other results. The members compare only states of equal versions, so a rolling
    /// upgrade causes no false alert. The default is 0.
    pub state_version: u32,
    /// The maximum number of open proposals. Further ones fail with
    /// [`Overloaded`](crate::ProposeFailed::Overloaded). The default is 65,536.
    pub max_open_proposals: usize,
    /// The maximum number of open reads. Further ones fail with
    /// [`Overloaded`](crate::ReadFailed::Overloaded). The default is 65,536.
    pub max_open_reads: usize,
    /// Whether to run the state machine as a task of the tokio runtime instead of in its own
    /// thread. This saves two thread switches for each command. Use it only if the state machine
    /// needs microseconds for each call, also for snapshots, and never blocks. The default is
    /// `false`.
    pub apply_on_runtime: bool,
    /// The address at which the other members reach this one, such as `host:port`. The members tell
    /// it each other, and it is saved with the membership. At most 255 bytes. The default is empty:
    /// then every other transport must know the address from elsewhere.
    pub address: String,
    /// The address at which clients reach this member. It is saved with the membership, for your
    /// own use, such as redirects. The membership of a new cluster gets the addresses once all
    /// initial members have reached a leader. At most 255 bytes. The default is empty.
    pub client_address: String,
    /// As in [`Identity`](quorate_raft_core::Identity). `None` assumes such members if the node has
    /// an address, at which they would report an older copy.
    #[doc(hidden)]
    pub has_unlisted_members: Option<bool>,
    /// Records the last calls of the Raft core, to replay them after a failure. The default is
    /// `None`.
    pub flight_recorder: Option<FlightRecorder>,
    /// The [budget](crate::Host#budgets) for the log of a host, in bytes. It takes precedence over
    /// the settings for snapshots and kept entries. A single node ignores it.
    ///
    /// The default is `None`: 512 MiB beyond the size of the states. On a small volume, it is a
    /// quarter of the room that was free at the start, and at least 16 MiB. There is no limit if
    /// you have set `keep_entries`, or have raised or disabled another limit of the log.
    ///
    /// Choose at least 64 times the size of a segment, and of what one fsync writes. Allow about a
    /// tenth of the budget in memory for the log's index. No write waits for the budget, so the log
    /// can exceed it for a while. These come on top, and take up to twice their size in files:
    ///
    /// - Each group may keep as many bytes of entries as its state has, so that a large state is
    ///   not written for a few entries.
    /// - Snapshots of up to 1 MiB are in the log. A busy group with a larger state keeps one old
    ///   file for its next snapshot, while the disk has 1 GiB free.
    /// - Entries stay while they are not applied, while a follower catches up from a snapshot, and
    ///   while their group does not run.
    pub host_log_bytes: Option<u64>,
    /// The [budget](crate::Host#budgets) for the entries that all groups of a host keep in memory,
    /// in bytes. A single node ignores it.
    ///
    /// The default is `None`: 64 MiB, or no limit if you have raised [`Config::window_bytes`].
    ///
    /// At most eight loads of 1 MiB for each apply thread are under way, or 16 with one thread. If
    /// the disk falls behind by the budget and a further [`Config::max_uncommitted_bytes`],
    /// followers ignore appends. Open proposals and the queue of a state machine have limits only
    /// for each group.
    pub host_memory_bytes: Option<usize>,
    pub(crate) growth: Growth,
}

/// A limit of the log grows with the state while it has the value in here.
#[derive(Clone, Debug, Default)]
pub(crate) struct Growth {
    snapshot_every: u64,
    snapshot_every_bytes: u64,
    keep_entries: u64,
    keep_bytes: u64,
    /// No limit grows beyond this size.
    pub(crate) max_bytes: u64,
}

/// The limits of the log that the program has set. `None` lets the node adapt a limit.
pub(crate) struct ChosenLimits {
    pub(crate) snapshot_every: Option<u64>,
    pub(crate) snapshot_every_bytes: Option<u64>,
    pub(crate) keep_entries: Option<u64>,
    pub(crate) keep_bytes: Option<u64>,
    pub(crate) keep_bytes_for_followers: Option<u64>,
}

impl NodeOptions {
    /// The default settings. The docs of each field have its default.
    pub fn new(raft: Config) -> Self {
        let wall = SystemClock::wall().as_nanos();
        let mut options = Self {
            // An odd multiplier spreads small ids over all bits.
            seed: wall ^ raft.id.0.wrapping_mul(0x9E37_79B9_7F4A_7C15),
            raft,
            snapshot_every: 65_521,
            snapshot_every_bytes: 268_000_000,
            keep_entries: 16_381,
            keep_bytes: 67_000_000,
            keep_bytes_for_followers: KEEP_BYTES_FOR_FOLLOWERS,
            snapshot_bytes_per_second: DEFAULT_BYTES_PER_SECOND,
            digest_every: 4_096,
            keeps_diverged: false,
            marks_diverged: false,
            compares_responses: false,
            commands_in: None,
            state_version: 0,
            max_open_proposals: 65_536,
            max_open_reads: 65_536,
            apply_on_runtime: false,
            address: String::new(),
            client_address: String::new(),
            has_unlisted_members: None,
            flight_recorder: None,
            host_log_bytes: None,
            host_memory_bytes: None,
            growth: Growth::default(),
        };
        options.grow_with_state(u64::MAX);
        options
    }

    /// Treats the current limits of the log as defaults, which grow with the state up to
    /// `max_bytes`, and up to 1 GiB.
    #[doc(hidden)]
    pub fn grow_with_state(&mut self, max_bytes: u64) {
        self.growth = Growth {
            snapshot_every: self.snapshot_every,
            snapshot_every_bytes: self.snapshot_every_bytes,
            keep_entries: self.keep_entries,
            keep_bytes: self.keep_bytes,
            max_bytes: max_bytes.min(1 << 30),
        };
    }

    /// Tells the limits that the program has set from those that it has left alone.
    ///
    /// The public fields are plain numbers, and making them `Option`s would break programs. So a
    /// field counts as unset while it has its default value.
    #[inline]
    pub(crate) fn chosen_limits(&self) -> ChosenLimits {
        let chosen = |value: u64, default: u64| (value != default).then_some(value);
        let defaults = &self.growth;
        ChosenLimits {
            snapshot_every: chosen(self.snapshot_every, defaults.snapshot_every),
            snapshot_every_bytes: chosen(self.snapshot_every_bytes, defaults.snapshot_every_bytes),
            keep_entries: chosen(self.keep_entries, defaults.keep_entries),
            keep_bytes: chosen(self.keep_bytes, defaults.keep_bytes),
            keep_bytes_for_followers: chosen(
                self.keep_bytes_for_followers,
                KEEP_BYTES_FOR_FOLLOWERS,
            ),
        }
    }

    /// The commands of an entry beyond its first.
    #[inline]
    pub(crate) fn extra_commands(&self, entry: &[u8]) -> u64 {
        (self.commands_in).map_or(0, |count| count(entry).saturating_sub(1))
    }

    /// Lowers the limits of the log that have their defaults to a log of `room_bytes`.
    pub(crate) fn fit_log(&mut self, room_bytes: u64) {
        let chosen = self.chosen_limits();
        let defaults = &mut self.growth;
        if chosen.snapshot_every_bytes.is_none() {
            self.snapshot_every_bytes = self.snapshot_every_bytes.min(room_bytes);
            defaults.snapshot_every_bytes = self.snapshot_every_bytes;
        }
        if chosen.keep_bytes.is_none() {
            self.keep_bytes = self.keep_bytes.min(room_bytes / 4);
            defaults.keep_bytes = self.keep_bytes;
        }
        if chosen.keep_bytes_for_followers.is_none() {
            self.keep_bytes_for_followers = KEEP_BYTES_FOR_FOLLOWERS.min(room_bytes);
        }
    }

    /// `limit_bytes` is the longest record that the log accepts, and `carried_bytes` the longest
    /// message of the transport.
    pub(crate) fn check(&self, limit_bytes: usize, carried_bytes: usize) -> Result<(), StartError> {
        // tokio's semaphores and channels have fewer permits than usize::MAX.
        const MAX_OPEN_READS: usize = 1 << 24;
        if self.max_open_proposals == 0 {
            return Err(StartError::Setting {
                what: "NodeOptions::max_open_proposals is 0; it must be at least 1",
            });
        }
        if self.max_open_reads == 0 || self.max_open_reads > MAX_OPEN_READS {
            return Err(StartError::Setting {
                what: "NodeOptions::max_open_reads must be from 1 to 16,777,216",
            });
        }
        // The core accepts one more append while it is below the limit for uncommitted bytes.
        let append = self.raft.max_append_bytes.max(self.raft.max_command_bytes);
        let needed_bytes = [append, RECORD_OVERHEAD]
            .into_iter()
            .fold(self.raft.max_uncommitted_bytes, usize::saturating_add);
        if needed_bytes > limit_bytes {
            return Err(StartError::RecordLimit {
                needed_bytes,
                limit_bytes,
            });
        }
        let needed_bytes = self.raft.max_message_bytes();
        if needed_bytes > carried_bytes {
            return Err(StartError::MessageLimit {
                needed_bytes,
                limit_bytes: carried_bytes,
            });
        }
        Ok(())
    }
}

/// The free space of the volume on which `path` is or will be, or `u64::MAX` if that is unknown.
pub(crate) fn free_bytes(files: &dyn FileSystem, path: &Path) -> u64 {
    let free = path.ancestors().find_map(|it| files.free_bytes(it).ok());
    free.unwrap_or(u64::MAX)
}

/// How far a log in `directory` may grow by default. The rest of the volume is for snapshots.
pub(crate) fn room_for_log(files: &dyn FileSystem, directory: &Path) -> u64 {
    (free_bytes(files, directory) / 4).max(MIN_LOG_BYTES)
}

/// Like [`NodeOptions::new`].
impl From<Config> for NodeOptions {
    fn from(raft: Config) -> Self {
        Self::new(raft)
    }
}

#[cfg(all(test, not(loom)))]
mod tests;
