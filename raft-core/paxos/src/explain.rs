//! Why an operation has not ended.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use quorate_clocks::NodeId;

use crate::task::{Asker, Phase};
use crate::{Ballot, Paxos, Version};

/// What a node knows of a key, and what its operation on the key waits for. Print it with
/// `Display`.
///
/// ```
/// use quorate_paxos::{Config, Expected, Instant, NodeId, Paxos, Recovered};
///
/// let config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
/// let mut paxos = Paxos::new(config, Recovered::default(), None, 1, Instant::ORIGIN)?;
/// paxos.swap("lease/db".into(), Expected::Missing, "ann".into(), Instant::ORIGIN)?;
/// assert_eq!(
///     paxos.explain(b"lease/db").to_string(),
///     "asks for promises in ballot 1.1/n1.1, and waits for a quorum: n1, n2, n3 have not answered; \
///      this node holds no value and has promised 1.1/n1.1. The node has an empty disk, and waits \
///      for a cluster or for n2, n3 (founding: all)"
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Explanation {
    /// What this node does for the key.
    pub step: Step,
    /// The ballot of the operation under way.
    pub ballot: Ballot,
    /// Whether a member has refused the ballot, because another node has used a higher one.
    pub is_refused: bool,
    /// The members that have not answered.
    pub silent: Vec<NodeId>,
    /// The number of operations that wait for the one under way.
    pub queued: usize,
    /// The version that this node holds. A newer one may exist.
    pub version: Option<Version>,
    /// This node accepts nothing below this ballot.
    pub promised: Ballot,
    /// For the empty key, while this node changes the members: how many keys it has copied to the
    /// new voters.
    pub copied_keys: Option<u64>,
    /// Why this node does not vote or ignores a peer, in words that follow "the node".
    admission: Option<String>,
}

/// A step of an operation.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Step {
    /// No operation of this node is under way.
    Idle,
    /// Backs off for about one round trip.
    Resting,
    /// Asks the members what they hold.
    Querying,
    /// Asks the members for promises.
    Preparing,
    /// Asks the members to accept a change.
    Proposing,
    /// The key is deleted. Removes it from the members, all of which must answer.
    Removing,
}

impl Paxos {
    /// Says what this node does for a key, and what it waits for. A change of the members has the
    /// empty key.
    pub fn explain(&self, key: &[u8]) -> Explanation {
        let slot = self.slots.get(key);
        let task = self.tasks.get(key);
        let step = task.map_or(Step::Idle, |task| match task.attempt.phase {
            _ if task.operation.asker == Asker::Removal => Step::Removing,
            Phase::Resting => Step::Resting,
            Phase::Querying(_) | Phase::Listing { .. } | Phase::Pinging => Step::Querying,
            Phase::Preparing(_) => Step::Preparing,
            Phase::Proposing { .. } => Step::Proposing,
            Phase::Forgetting => Step::Removing,
        });
        let heard = task.map(|task| task.attempt.heard).unwrap_or_default();
        let change = self.reconfiguration.as_ref();
        let asked = task.map_or(&self.members, |task| {
            task.attempt
                .phase
                .asked(&self.members, change.map(|change| &change.joint))
        });
        let members = asked.all().iter().enumerate();
        let silent = members.filter(|(at, _)| task.is_some() && !heard.contains(*at));
        Explanation {
            step,
            ballot: task.map_or(Ballot::ZERO, |task| task.attempt.ballot),
            is_refused: task.is_some_and(|task| task.attempt.is_refused),
            silent: silent.map(|(_, id)| *id).collect(),
            queued: task.map_or(0, |task| task.waiting.len()),
            version: slot.and_then(|slot| slot.version()),
            promised: slot.map_or(Ballot::ZERO, |slot| slot.promised),
            copied_keys: change
                .filter(|_| key.is_empty())
                .map(|change| change.copied),
            admission: self.peers.as_ref().and_then(|peers| peers.explain()),
        }
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_operation(f)?;
        match &self.admission {
            Some(admission) => write!(f, ". The node {admission}"),
            None => Ok(()),
        }
    }
}

impl Explanation {
    fn write_operation(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ballot = self.ballot;
        if let Some(copied) = self.copied_keys {
            write!(f, "has copied {copied} keys to the new voters, and ")?;
        }
        match self.step {
            Step::Idle if self.copied_keys.is_some() => return f.write_str("copies the next ones"),
            Step::Idle => f.write_str("no operation is under way")?,
            Step::Resting => f.write_str("leaves the key to another node for a moment")?,
            Step::Querying => f.write_str("asks for the newest value")?,
            Step::Preparing => write!(f, "asks for promises in ballot {ballot}")?,
            Step::Proposing => write!(f, "proposes a change in ballot {ballot}")?,
            Step::Removing => f.write_str("removes the deleted key")?,
        }
        if self.is_refused {
            f.write_str(", was refused for a higher ballot, and starts again soon")?;
        } else if !self.silent.is_empty() && self.step != Step::Resting {
            let needed = if self.step == Step::Removing {
                "all members"
            } else {
                "a quorum"
            };
            write!(f, ", and waits for {needed}: ")?;
            for (at, id) in self.silent.iter().enumerate() {
                write!(f, "{}{id}", if at == 0 { "" } else { ", " })?;
            }
            let have = if self.silent.len() == 1 {
                "has"
            } else {
                "have"
            };
            write!(f, " {have} not answered")?;
        }
        if self.queued > 0 {
            write!(f, "; {} more operations wait behind it", self.queued)?;
        }
        match self.version {
            Some(version) => write!(f, "; this node holds {version}")?,
            None => f.write_str("; this node holds no value")?,
        }
        if self.promised != Ballot::ZERO {
            write!(f, " and has promised {}", self.promised)?;
        }
        Ok(())
    }
}
