//! What can be wrong with a member, and what follows from it.
//!
//! No match here has a wildcard, so a new condition compiles only when each question is answered.

use std::fmt;

use quorate_clocks::NodeId;
use quorate_raft_core::Conflict;

use crate::{NodeStatus, Stall};

/// Declares the enum together with its list, so that the list cannot miss a variant.
macro_rules! conditions {
    ($($(#[$doc:meta])* $name:ident = $bit:literal,)*) => {
        /// One thing that is wrong with a member. Its text continues a sentence about the member.
        ///
        /// Followers send the numbers to their leader, so a number never changes its meaning.
        #[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
        #[non_exhaustive]
        pub enum Condition {
            $($(#[$doc])* $name = $bit,)*
        }

        const ALL: &[Condition] = &[$(Condition::$name,)*];
    };
}

// In the order in which they explain a refusal.
conditions! {
    /// It is shutting down.
    Stopping = 0,
    /// It has bootstrapped a cluster, and takes no writes until a second voter has joined.
    AwaitsSecondVoter = 1,
    /// It leads, but refuses clients because of a split brain.
    Paused = 2,
    /// Its log does not finish a write or a read.
    DiskStalls = 3,
    /// Its state machine applies none of the waiting entries.
    StateMachineStalls = 4,
    /// Its disk has lost entries, which it has not received again.
    Repairing = 5,
    /// It has diverged: the other members agree on another state.
    Diverged = 6,
    /// It has not answered the leader within an election timeout.
    Silent = 7,
    /// It is a learner that should vote.
    LacksVote = 8,
    /// Its state differs from the leader's, and no quorum has decided which one is right.
    Differs = 9,
    /// A node of a second cluster has reached it.
    SeesOtherCluster = 10,
    /// All syncs of its log are slow.
    SlowDisk = 11,
    /// No leader has recorded its disk yet, so its votes do not count.
    OpenSeat = 12,
    /// It lacks entries that the leader's log no longer has.
    NeedsSnapshot = 13,
    /// It runs on an older copy of its disk, which no leader has repaired yet.
    OlderCopy = 14,
    /// It knows of a comparison in which the states differed, and no quorum had the same one.
    Tied = 15,
    /// It is a voter, and lacks entries that were committed several election timeouts ago.
    Behind = 16,
    /// It and another voter work, but do not reach each other, or only with small packets.
    CutOff = 17,
    /// Its certificate has expired, so it can make no new connection.
    CertificateExpired = 18,
    /// Its volume lacks the reserve for the log, inodes, or room for a snapshot.
    ShortOfSpace = 19,
    /// It had taken part before it was recognised as an older copy.
    LateCopy = 20,
    /// Its host is drained, so it leads only if no other voter can.
    Drained = 21,
    /// An older copy has returned, and no comparison has shown since that its state is right.
    Unverified = 22,
    /// Its state fails to write a snapshot, or comes back changed from it.
    UnsavedState = 23,
}

use Condition::{
    AwaitsSecondVoter, Behind, CertificateExpired, CutOff, Differs, DiskStalls, Diverged, Drained,
    LacksVote, LateCopy, NeedsSnapshot, OlderCopy, OpenSeat, Paused, Repairing, SeesOtherCluster,
    ShortOfSpace, Silent, SlowDisk, StateMachineStalls, Stopping, Tied, UnsavedState, Unverified,
};

impl Condition {
    /// Whether a load balancer should send clients to the member.
    pub const fn is_ready(self) -> bool {
        match self {
            Differs | Tied | SeesOtherCluster | SlowDisk | Behind | CutOff | CertificateExpired
            | ShortOfSpace | LateCopy | Drained | Unverified | UnsavedState => true,
            Stopping | AwaitsSecondVoter | Paused | DiskStalls | StateMachineStalls | Repairing
            | OlderCopy | Diverged | Silent | LacksVote | OpenSeat | NeedsSnapshot => false,
        }
    }

    /// Whether clients may get answers from the member's state. A late answer is still right.
    pub const fn may_answer(self) -> bool {
        match self {
            Diverged => false,
            Stopping | AwaitsSecondVoter | Paused | DiskStalls | StateMachineStalls | Repairing
            | OlderCopy | Silent | LacksVote | Differs | Tied | SeesOtherCluster | SlowDisk
            | OpenSeat | NeedsSnapshot | Behind | CutOff | CertificateExpired | ShortOfSpace
            | LateCopy | Drained | Unverified | UnsavedState => true,
        }
    }

    /// Whether the member may take over or keep the leadership, although another one could lead.
    pub const fn may_lead(self) -> bool {
        match self {
            // Another leader would be in the same situation.
            AwaitsSecondVoter | Paused | Differs | Tied | SeesOtherCluster | SlowDisk => true,
            // Only their `risk` speaks against these.
            Behind | CutOff | CertificateExpired | ShortOfSpace | LateCopy | Drained
            | UnsavedState => true,
            Stopping | DiskStalls | StateMachineStalls | Repairing | OlderCopy | Diverged
            | Silent | LacksVote | OpenSeat | NeedsSnapshot | Unverified => false,
        }
    }

    /// Whether the member may give out a snapshot or a backup.
    pub const fn may_send_state(self) -> bool {
        match self {
            Diverged => false,
            Stopping | AwaitsSecondVoter | Paused | DiskStalls | StateMachineStalls | Repairing
            | OlderCopy | Silent | LacksVote | Differs | Tied | SeesOtherCluster | SlowDisk
            | OpenSeat | NeedsSnapshot | Behind | CutOff | CertificateExpired | ShortOfSpace
            | LateCopy | Drained | Unverified | UnsavedState => true,
        }
    }

    /// Whether the cluster can rely on the member's votes and acknowledgements.
    pub const fn counts_in_quorum(self) -> bool {
        match self {
            AwaitsSecondVoter | Paused | Diverged | Differs | Tied | SeesOtherCluster
            | SlowDisk | LateCopy | Drained | UnsavedState => true,
            // The verdict gives up one end of each broken link.
            CutOff => true,
            Behind | CertificateExpired | ShortOfSpace | Unverified => false,
            // Without its state machine, a member acknowledges only until its log is full. Under
            // repair, it refuses its vote to some candidates.
            Stopping | DiskStalls | StateMachineStalls | Repairing | OlderCopy | Silent
            | LacksVote | OpenSeat | NeedsSnapshot => false,
        }
    }

    /// Whether an operator should look at the member.
    pub const fn needs_attention(self) -> bool {
        match self {
            Stopping | Drained => false,
            AwaitsSecondVoter | Paused | DiskStalls | StateMachineStalls | Repairing
            | OlderCopy | Diverged | Silent | LacksVote | Differs | Tied | SeesOtherCluster
            | SlowDisk | OpenSeat | NeedsSnapshot | Behind | CutOff | CertificateExpired
            | ShortOfSpace | LateCopy | Unverified | UnsavedState => true,
        }
    }

    /// Orders the voters that [may lead](Self::may_lead). The lowest risk takes over.
    pub(crate) const fn risk(self) -> u8 {
        match self {
            CertificateExpired => 4,
            Drained => 3,
            Behind | CutOff => 2,
            ShortOfSpace | UnsavedState => 1,
            Stopping | AwaitsSecondVoter | Paused | DiskStalls | StateMachineStalls | Repairing
            | OlderCopy | Diverged | Silent | LacksVote | Differs | Tied | SeesOtherCluster
            | SlowDisk | OpenSeat | NeedsSnapshot | LateCopy | Unverified => 0,
        }
    }

    const fn bit(self) -> u32 {
        1 << self as u32
    }
}

impl From<Stall> for Condition {
    fn from(stall: Stall) -> Self {
        match stall {
            Stall::Disk => DiskStalls,
            Stall::StateMachine => StateMachineStalls,
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Stopping => "is shutting down",
            AwaitsSecondVoter => "waits for a second voter",
            Paused => "is paused, because a member belongs to another cluster",
            DiskStalls => "stalls: its disk hangs or is too slow",
            StateMachineStalls => "stalls: its state machine hangs or is too slow",
            Repairing => "is healing: its log was damaged, and it waits for the lost entries",
            Diverged => "has different data, and serves no client, snapshot or backup",
            Silent => "is silent",
            LacksVote => "does not vote yet",
            Differs => "has other data than the leader",
            Tied => "reports a tie: the members have different data, and no quorum agrees",
            SeesOtherCluster => "has met a node of another cluster",
            SlowDisk => "has a slow disk",
            OpenSeat => "has never taken part",
            NeedsSnapshot => "needs a snapshot",
            OlderCopy => "runs on an older copy of its data, and waits for a leader to repair it",
            Behind => "lags: it lacks entries that were committed some time ago",
            CutOff => "cannot reach another voter",
            CertificateExpired => "has an expired certificate",
            ShortOfSpace => {
                "is short of disk space: it lacks room for its log, a snapshot or new files"
            }
            LateCopy => "was recognised as an older copy of its data only after it had taken part",
            Drained => "is drained",
            Unverified => "may have different data since an older copy has returned",
            UnsavedState => "cannot save its state: a snapshot fails, or comes back changed",
        })
    }
}

/// All that is wrong with one member, with one bit for each condition.
#[derive(Clone, Copy, Default, Eq, Hash, PartialEq)]
pub struct Conditions(pub u32);

impl Conditions {
    /// Adds `condition` if it `holds`.
    #[must_use]
    pub const fn with(self, condition: Condition, holds: bool) -> Self {
        if holds {
            Self(self.0 | condition.bit())
        } else {
            self
        }
    }

    /// Whether the member has this condition.
    pub const fn contains(self, condition: Condition) -> bool {
        self.0 & condition.bit() != 0
    }

    /// Whether nothing is wrong.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Skips the conditions that only a later version knows.
    pub fn iter(self) -> impl Iterator<Item = Condition> {
        ALL.iter().copied().filter(move |it| self.contains(*it))
    }

    /// The first condition that answers no to a question such as [`Condition::is_ready`].
    pub fn against(self, question: fn(Condition) -> bool) -> Option<Condition> {
        self.iter().find(|it| !question(*it))
    }
}

impl FromIterator<Condition> for Conditions {
    fn from_iter<I: IntoIterator<Item = Condition>>(conditions: I) -> Self {
        (conditions.into_iter()).fold(Self::default(), |all, it| all.with(it, true))
    }
}

impl fmt::Debug for Conditions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

impl NodeStatus {
    /// What this node knows to be wrong with a member. Only a leader knows much about the others.
    ///
    /// The layers above the node add what only they know: that it awaits a second voter, or has
    /// begun to stop.
    #[doc(hidden)]
    pub fn conditions(&self, id: NodeId) -> Conditions {
        let raft = &self.raft;
        let known = self.known_conditions.iter().find(|(of, _)| *of == id);
        let known = known.map_or_else(Conditions::default, |(_, conditions)| *conditions);
        let is_own = id == raft.id;
        let lacks_vote = raft.membership.is_learner(id) && !raft.membership.is_read_replica(id);
        let peer = raft.peers.iter().find(|it| it.id == id);
        let is_ignored = raft.conflicts.iter().any(|it| {
            it.peer() == id
                && matches!(it, Conflict::OtherDisk { .. } | Conflict::OldVersion { .. })
        });
        let is_copy = raft.conflicts.contains(&Conflict::OlderCopy { peer: id });
        let is_silent = peer.is_some_and(|it| !it.active || is_ignored);
        let is_behind_log = peer.is_some_and(|it| it.next <= raft.start.index);
        // The log records no disks before a cluster has its id.
        let is_open = raft.membership.cluster().is_some()
            && raft
                .membership
                .contact(id)
                .is_none_or(|it| it.disk.is_none());
        Conditions(known.0 | self.observed.conditions(raft, id).0)
            .with(Stopping, is_own && self.stopped)
            .with(Paused, is_own && raft.paused_by.is_some())
            .with(SeesOtherCluster, is_own && self.other_cluster_nodes() > 0)
            .with(Silent, is_silent)
            .with(
                OlderCopy,
                is_copy && (peer.is_some() || raft.leader.is_none()),
            )
            .with(OpenSeat, peer.is_some() && is_open)
            .with(NeedsSnapshot, is_behind_log && !is_silent)
            .with(LacksVote, lacks_vote)
    }

    pub(crate) fn other_cluster_nodes(&self) -> usize {
        use Conflict::{OtherCluster, OtherFounders, Superseded};
        let of_clusters = self.raft.conflicts.iter().filter(|it| {
            matches!(
                it,
                OtherCluster { .. } | OtherFounders { .. } | Superseded { .. }
            )
        });
        of_clusters.count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_condition_has_its_number_and_its_answers() {
        let expected = "
            0  Stopping            -      answers  -      sends  -       -
            1  AwaitsSecondVoter   -      answers  leads  sends  counts  attention
            2  Paused              -      answers  leads  sends  counts  attention
            3  DiskStalls          -      answers  -      sends  -       attention
            4  StateMachineStalls  -      answers  -      sends  -       attention
            5  Repairing           -      answers  -      sends  -       attention
            6  Diverged            -      -        -      -      counts  attention
            7  Silent              -      answers  -      sends  -       attention
            8  LacksVote           -      answers  -      sends  -       attention
            9  Differs             ready  answers  leads  sends  counts  attention
            10 SeesOtherCluster    ready  answers  leads  sends  counts  attention
            11 SlowDisk            ready  answers  leads  sends  counts  attention
            12 OpenSeat            -      answers  -      sends  -       attention
            13 NeedsSnapshot       -      answers  -      sends  -       attention
            14 OlderCopy           -      answers  -      sends  -       attention
            15 Tied                ready  answers  leads  sends  counts  attention
            16 Behind              ready  answers  leads  sends  -       attention
            17 CutOff              ready  answers  leads  sends  counts  attention
            18 CertificateExpired  ready  answers  leads  sends  -       attention
            19 ShortOfSpace        ready  answers  leads  sends  -       attention
            20 LateCopy            ready  answers  leads  sends  counts  attention
            21 Drained             ready  answers  leads  sends  counts  -
            22 Unverified          ready  answers  -      sends  -       attention
            23 UnsavedState        ready  answers  leads  sends  counts  attention";
        let word = |yes, word| if yes { word } else { "-" };
        let rows = ALL.iter().map(|&it| {
            let answers = [
                word(it.is_ready(), "ready"),
                word(it.may_answer(), "answers"),
                word(it.may_lead(), "leads"),
                word(it.may_send_state(), "sends"),
                word(it.counts_in_quorum(), "counts"),
                word(it.needs_attention(), "attention"),
            ];
            format!("{} {it:?} {}", it as u32, answers.join(" "))
        });
        let words = |row: &str| Vec::from_iter(row.split_whitespace()).join(" ");
        let expected = expected.trim().lines().map(words);
        assert_eq!(Vec::from_iter(rows), Vec::from_iter(expected));
    }
}
