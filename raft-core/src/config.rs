//! The settings of a member.

use alloc::collections::BTreeMap;
use core::time::Duration;

use quorate_clocks::NodeId;

use crate::progress::Inflights;
use crate::wire::{APPEND_HEADER_BYTES, CHUNK_HEADER_BYTES, ENTRY_HEADER_BYTES, membership_len};
use crate::{Founding, Membership, StartError, membership};

/// The settings of one member. Use the same on every member, except for `id` and `election_delay`.
/// To change a timeout or `leases`, restart one member after the other.
///
/// Begin with [`new`](Self::new) for an initial member, or [`joining`](Self::joining) for a later
/// one. Then set the fields that you need:
///
/// | if | set |
/// |---|---|
/// | the network or the disks are slow | `election_timeout` and `heartbeat_interval` |
/// | commands exceed 1 MiB | `max_command_bytes` |
/// | the transport limits messages | `max_command_bytes`, `max_append_bytes` and `snapshot_chunk_bytes`, until [`max_message_bytes`](Self::max_message_bytes) fits |
///
/// # Settings files
///
/// With the feature `serde`, every field but `id` has its default. Without `founders`, the member
/// joins a running cluster. Unknown fields and invalid settings are errors. Later releases may add
/// fields, so save settings in a format that names them.
///
/// ```
/// let config: quorate_raft_core::Config = serde_json::from_str(r#"{
///     "id": 1,
///     "founders": { "voters": [1, 2, 3] },
///     "election_timeout": { "secs": 2, "nanos": 0 },
///     "zones": { "1": 10, "2": 10, "3": 20 }
/// }"#)?;
/// # Ok::<(), serde_json::Error>(())
/// ```
///
/// `founders` can also have `learners`, `witnesses`, `weights` by id, and a list of
/// [`groups`](crate::QuorumSet). A group has its `weight`, and again `voters`, `weights` and
/// `groups`. Each weight is 1 by default.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// This member.
    pub id: NodeId,
    /// The first members of the cluster, including this one. Empty for a member that [joins
    /// later](Self::joining).
    ///
    /// **Never change this list**, even when members come and go: use
    /// [`Raft::change_membership`](crate::Raft::change_membership) for that. The list is used until
    /// the log or a snapshot names the members. If some members of a cluster of three started with
    /// five initial members, they could elect a second leader. `quorate-raft-log` saves the initial
    /// members at the first start and refuses others. The initial members also compare their
    /// lists.
    pub founders: Membership,
    /// A follower stands for election when it has not heard from a leader for one to two of these.
    /// Default: 500 ms. Minimum: twice `heartbeat_interval`.
    pub election_timeout: Duration,
    /// The time between heartbeats of an idle leader. Default: 100 ms.
    pub heartbeat_interval: Duration,
    /// A leader hands over if an entry has been on another voter's disk for this time, and is not
    /// on its own. If that disk was slow, too, it waits four times that delay longer. While the
    /// application waits for the leader's disk, the delays of consecutive entries add up.
    ///
    /// A leader also hands over if an [`Event::Load`](crate::Event::Load) is open for this time,
    /// and followers that a commit needs wait for it. If the successor waits too, the leader steps
    /// down, and its uncommitted entries may be lost. A load for its own application gets five
    /// times as long.
    ///
    /// Except for a single write after the first of a term, each hand-over doubles the time, up to
    /// a minute, until ten minutes pass without one. A node gives its state machine five times as
    /// long. Zero turns all of this off. Default: 1.5 s.
    pub stall_timeout: Duration,
    /// When this member bootstraps a cluster, if it is an initial member on an empty disk.
    /// Default: [`Founding::All`], so a new cluster waits until all its initial members run.
    pub founding: Founding,
    /// Whether [`Founding::Auto`] also needs a majority of the *other* initial members: three of
    /// three initial members, or four of five. Then a single lost disk never leads to a split
    /// brain. Default: false.
    pub strict_founding: bool,
    /// An empty disk whose id is taken or removed waits for a seat, and is not rejected. For a
    /// driver that asks for the replacement itself.
    #[doc(hidden)]
    pub waits_for_seat: bool,
    /// Additional time that this member waits before it stands for election. Default: zero.
    ///
    /// Set it to a few election timeouts for a member that should lead only if no other can. The
    /// core applies it to elections. The nodes of `quorate-raft-node` also tell it to their leader,
    /// which avoids such a member when it chooses a successor.
    pub election_delay: Duration,
    /// Whether this member, as a leader, asks for the promises that
    /// [`Raft::lease_read`](crate::Raft::lease_read) needs. It asks only while it serves such
    /// reads. Default: true.
    ///
    /// With false, every lease read fails. So no promise delays the replacement of this leader
    /// after a crash: see [`Raft::handle_stopped`](crate::Raft::handle_stopped).
    pub leases: bool,
    /// The maximum error of a member's clock rate, in parts per million. Default: 100,000, which
    /// is 10 %, because NTP clients slew a clock by up to 8 %. Leases are shortened by it. Only
    /// lease reads depend on it.
    pub clock_drift_ppm: u32,
    /// The zone of each member, such as its data centre. Default: empty, which disables this rule.
    ///
    /// If the members are in two or more zones, an entry is committed only when voters in two of
    /// them hold it, in addition to a quorum. So the loss of one zone loses no committed entry, but
    /// a zone alone commits nothing. Elections ignore zones. Only the leader's setting counts, and
    /// [`Raft::set_zones`](crate::Raft::set_zones) changes it while it runs. To give zones a part
    /// in every decision, use [`QuorumSet::majority_of`](crate::QuorumSet::majority_of).
    pub zones: BTreeMap<NodeId, u32>,
    /// What this member does if its disk has lost entries that it had acknowledged. Default:
    /// [`LogRegression::Resynchronise`].
    pub log_regression: LogRegression,
    /// Maximum size of a command, in bytes. Default: 1 MiB. The transport must accept
    /// [`max_message_bytes`](Self::max_message_bytes), which grows with it.
    pub max_command_bytes: usize,
    /// Maximum encoded size of the entries in one append, in bytes. Default: 256 KiB. One entry
    /// always fits.
    pub max_append_bytes: usize,
    /// Maximum number of unanswered appends to one follower. Default: 1,000. The transport's queue
    /// should hold as many. With the default, the first 512 are sent at once. The leader then
    /// collects entries into growing batches, so that it does not reach the limit within one round
    /// trip.
    pub max_appends_in_flight: usize,
    /// Maximum encoded size of the entries in unanswered appends to one follower, in bytes.
    /// Default: 16 MiB. The last append may exceed it by up to `max_append_bytes`.
    pub max_bytes_in_flight: usize,
    /// Maximum size of the entries that wait for a commit or for this member's disk, in bytes.
    /// Default: 64 MiB. Beyond it a leader refuses proposals and a follower ignores appends.
    pub max_uncommitted_bytes: usize,
    /// Size of the newest entries to keep in memory, in bytes. Default: 16 MiB. Older ones are
    /// loaded with [`Event::Load`](crate::Event::Load).
    ///
    /// A node keeps only an eighth of this once it has applied the entries, and all its followers
    /// have them. A host of many groups frees entries sooner, to keep its `host_memory_bytes`.
    /// It has no such budget by default if you raise this above 1 MiB.
    pub window_bytes: usize,
    /// Maximum encoded size of the entries in one [`Event::Committed`](crate::Event::Committed), in
    /// bytes. Default: 1 MiB. One entry always fits.
    pub max_committed_bytes: usize,
    /// Maximum number of reads that wait. Default: 65,536.
    pub max_reads: usize,
    /// Maximum number of messages that wait to be sent; at least the number of members.
    /// Default: 16,384. Beyond it the oldest are dropped, which Raft tolerates like any lost
    /// message.
    pub max_outbox: usize,
    /// Maximum number of entries that a learner may lack when it becomes a voter. Default: 1,000. A
    /// learner that has not acknowledged any entry cannot become a voter.
    pub max_promotion_lag: u64,
    /// Maximum size of a snapshot that this member accepts in messages of Raft, in bytes.
    /// Default: 1 GiB. A member that needs a larger one cannot catch up, unless the driver
    /// transfers it by other means and calls
    /// [`Raft::install_snapshot`](crate::Raft::install_snapshot).
    ///
    /// `quorate-raft-node` does so for every state above 1 MiB.
    pub max_snapshot_bytes: usize,
    /// Size of one piece of a snapshot, in bytes. Default: 256 KiB.
    pub snapshot_chunk_bytes: usize,
}

crate::saved::saved!(struct Config {
    id, founders, election_timeout, heartbeat_interval, stall_timeout, founding, strict_founding,
    waits_for_seat, election_delay, leases, clock_drift_ppm, zones, log_regression,
    max_command_bytes, max_append_bytes, max_appends_in_flight, max_bytes_in_flight,
    max_uncommitted_bytes, window_bytes, max_committed_bytes, max_reads, max_outbox,
    max_promotion_lag, max_snapshot_bytes, snapshot_chunk_bytes
});

/// What a member does if its disk has lost entries that it had acknowledged.
///
/// The leader detects the loss of *committed* entries that the member acknowledged to this leader.
/// Other losses go unnoticed.
///
/// In every case the member emits [`Event::LogRegressed`](crate::Event::LogRegressed). Until it has
/// the lost entries again, it does not stand for election and votes only for candidates that have
/// them. A restart makes it forget the loss.
///
/// ```
/// use quorate_raft_core::{Config, LogRegression, NodeId};
///
/// let mut config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
/// assert_eq!(config.log_regression, LogRegression::Resynchronise);
/// config.log_regression = LogRegression::Halt;
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum LogRegression {
    /// The member ignores all messages until it is restarted, so that an operator can check the
    /// disk first.
    Halt,
    /// The leader makes the member a learner and sends it the entries. [`MembershipChange::voter`]
    /// makes it a voter again.
    ///
    /// [`MembershipChange::voter`]: crate::MembershipChange::voter
    RejoinAsLearner,
    /// The leader sends the member the entries. It stays a voter.
    #[default]
    Resynchronise,
}

crate::saved::saved!(enum LogRegression {
    0 => Halt,
    1 => RejoinAsLearner,
    2 => Resynchronise,
});

/// Space for the membership in a snapshot chunk, in bytes: enough for 150 members in a joint
/// membership.
const MEMBERSHIP_BYTES: usize = 4 << 10;

/// # Creating settings
impl Config {
    /// Settings for an initial member of a cluster in which a majority of `voters` decides. The
    /// defaults suit a local network.
    ///
    /// ```
    /// use quorate_raft_core::{Config, NodeId};
    ///
    /// let config = Config::new(NodeId(1), [NodeId(1), NodeId(2), NodeId(3)]);
    /// assert_eq!(config.founders.members().len(), 3);
    /// ```
    pub fn new(id: NodeId, voters: impl IntoIterator<Item = NodeId>) -> Self {
        let voters = membership::sorted(voters.into_iter().collect());
        // Too many voters become none, which `Raft::new` refuses.
        let founders = Membership::of_voters(voters).unwrap_or_default();
        Self::founding(id, founders)
    }

    /// Settings for a member that joins a running cluster. It does not stand for election until the
    /// log that it receives names it as a voter.
    ///
    /// ```
    /// use quorate_raft_core::{Config, Instant, NodeId, Raft, Recovered};
    ///
    /// let config = Config::joining(NodeId(4));
    /// let raft = Raft::start(config, Recovered::default(), None, Instant::ORIGIN)?;
    /// assert!(raft.membership().members().is_empty());
    /// # Ok::<(), quorate_raft_core::StartError>(())
    /// ```
    pub fn joining(id: NodeId) -> Self {
        Self::founding(id, Membership::default())
    }

    /// Settings for an initial member of a cluster with any membership: with weights, learners or
    /// witnesses.
    pub const fn founding(id: NodeId, founders: Membership) -> Self {
        Self {
            id,
            founders,
            election_timeout: Duration::from_millis(500),
            heartbeat_interval: Duration::from_millis(100),
            stall_timeout: Duration::from_millis(1_500),
            founding: Founding::All,
            strict_founding: false,
            waits_for_seat: false,
            election_delay: Duration::ZERO,
            leases: true,
            clock_drift_ppm: 100_000,
            zones: BTreeMap::new(),
            log_regression: LogRegression::Resynchronise,
            max_command_bytes: 1 << 20,
            max_append_bytes: 256 << 10,
            max_appends_in_flight: 1_000,
            max_bytes_in_flight: 16 << 20,
            max_uncommitted_bytes: 64 << 20,
            window_bytes: 16 << 20,
            max_committed_bytes: 1 << 20,
            max_reads: 65_536,
            max_outbox: 16_384,
            max_promotion_lag: 1_000,
            max_snapshot_bytes: 1 << 30,
            snapshot_chunk_bytes: 256 << 10,
        }
    }
}

/// # Fitting the transport
impl Config {
    /// Maximum size of the body of a message, in bytes.
    /// [`Message::to_bytes`](crate::Message::to_bytes) adds two.
    ///
    /// Configure the transport to accept it. If the transport refuses an append for its size,
    /// nothing is ever committed after that entry.
    ///
    /// ```
    /// use quorate_raft_core::{Config, NodeId};
    ///
    /// let mut config = Config::joining(NodeId(1));
    /// config.max_command_bytes = 20 << 20;
    /// assert!(config.max_message_bytes() > 20 << 20);
    /// ```
    pub fn max_message_bytes(&self) -> usize {
        let command = self.max_command_bytes.saturating_add(ENTRY_HEADER_BYTES);
        let entries = self.max_append_bytes.max(command);
        let members = MEMBERSHIP_BYTES.max(2 * membership_len(&self.founders));
        let chunk = self.snapshot_chunk_bytes.saturating_add(members);
        let append = entries.saturating_add(APPEND_HEADER_BYTES);
        append.max(chunk.saturating_add(CHUNK_HEADER_BYTES))
    }

    /// Whether a follower must answer before it is sent more entries.
    #[inline]
    pub(crate) fn is_window_full(&self, in_flight: &Inflights) -> bool {
        in_flight.len() >= self.max_appends_in_flight
            || in_flight.bytes() >= self.max_bytes_in_flight
    }

    pub(crate) fn check(&self) -> Result<(), StartError> {
        let rules = [
            (
                !self.heartbeat_interval.is_zero(),
                "`heartbeat_interval` is zero; set it to at least 1 ns",
            ),
            (
                self.election_timeout / 2 >= self.heartbeat_interval,
                "`election_timeout` is less than twice `heartbeat_interval`; raise it",
            ),
            (
                self.clock_drift_ppm < 1_000_000,
                "`clock_drift_ppm` must be less than 1,000,000",
            ),
            (
                self.max_appends_in_flight > 0,
                "`max_appends_in_flight` must be at least 1",
            ),
            (
                self.max_bytes_in_flight > 0,
                "`max_bytes_in_flight` must be at least 1",
            ),
            (self.max_reads > 0, "`max_reads` must be at least 1"),
            (
                !self.founders.is_joint(),
                "`founders` is a joint membership; use the one that it should become",
            ),
            (
                self.max_outbox >= self.founders.members().len().max(1),
                "`max_outbox` is less than the number of members; raise it",
            ),
            (
                self.snapshot_chunk_bytes > 0,
                "`snapshot_chunk_bytes` must be at least 1",
            ),
            (
                self.max_command_bytes <= self.max_uncommitted_bytes,
                "`max_command_bytes` is more than `max_uncommitted_bytes`, so the largest command \
                 could never be proposed",
            ),
        ];
        match rules.into_iter().find(|(holds, _)| !holds) {
            Some((_, what)) => Err(StartError::Setting { what }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::String;

    use super::*;

    #[test]
    fn the_docs_name_the_defaults() {
        let config = Config::joining(NodeId(1));
        let millis = |duration: Duration| duration.as_millis() as usize;
        for (field, default) in [
            ("election_timeout", millis(config.election_timeout)),
            ("heartbeat_interval", millis(config.heartbeat_interval)),
            ("clock_drift_ppm", config.clock_drift_ppm as usize),
            ("max_command_bytes", config.max_command_bytes),
            ("max_append_bytes", config.max_append_bytes),
            ("max_appends_in_flight", config.max_appends_in_flight),
            ("max_bytes_in_flight", config.max_bytes_in_flight),
            ("max_uncommitted_bytes", config.max_uncommitted_bytes),
            ("window_bytes", config.window_bytes),
            ("max_committed_bytes", config.max_committed_bytes),
            ("max_reads", config.max_reads),
            ("max_outbox", config.max_outbox),
            ("max_promotion_lag", config.max_promotion_lag as usize),
            ("max_snapshot_bytes", config.max_snapshot_bytes),
            ("snapshot_chunk_bytes", config.snapshot_chunk_bytes),
        ] {
            let source = include_str!("config.rs");
            let (docs, _) = source.split_once(&format!("pub {field}: ")).unwrap();
            let (_, documented) = docs.rsplit_once("Default: ").unwrap();
            let mut words = documented.split_whitespace().filter(|word| *word != "///");
            let number = words.next().unwrap().chars().filter(char::is_ascii_digit);
            let number: usize = number.collect::<String>().parse().unwrap();
            let unit = match words.next().unwrap_or_default().trim_end_matches('.') {
                "KiB" => 1 << 10,
                "MiB" => 1 << 20,
                "GiB" => 1 << 30,
                _ => 1,
            };
            assert_eq!(number * unit, default, "{field}");
        }
    }
}
