//! The records of a run, and the checks of watches, lists and leases. The demo's checks judge the
//! rest of the history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::HeaderValue;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::Index;
use quorate_raft_node::NodeStatus;

use crate::service::PLACE_TTL;
use crate::tools::demo::{Action, Addition, Change, GuardedWrite, Op, first_violation};

/// The digest of a state, and the checksum of its snapshot.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct State {
    pub(super) digest: Option<u64>,
    pub(super) checksum: u32,
}

#[derive(Default)]
pub(super) struct Observations {
    last_number: u64,
    /// The checksum of all answers, for the fingerprint of the run.
    pub(super) answers: crc32fast::Hasher,
    /// By idempotency key, the answer that each retry must get.
    pub(super) stored: BTreeMap<HeaderValue, Bytes>,
    /// A write that arrives after the next deletion.
    pub(super) held_up: Option<hyper::Request<Bytes>>,

    /// The computers that the operator has started and not removed.
    pub(super) computers: BTreeSet<NodeId>,
    /// Whether the operator has given seeds to the only initial member.
    pub(super) has_given_seeds: bool,
    /// Whether that member has started with them, and so takes further members.
    pub(super) uses_seeds: bool,
    /// Nodes that have run at least once.
    pub(super) started: BTreeSet<NodeId>,
    /// Nodes that were seen with a durable entry.
    pub(super) have_entries: BTreeSet<NodeId>,
    /// Nodes without entries that have asked to join since the operator last asked to remove them.
    /// The cluster cannot tell such a node from a new one with the same id.
    pub(super) joining: BTreeSet<NodeId>,
    /// The node with damage that no repair covers. Only it has `--replaces-itself`.
    pub(super) beyond_repair: Option<NodeId>,
    /// Nodes whose removal the operator has asked for.
    pub(super) leaving: BTreeSet<NodeId>,
    /// Nodes whose removal was acknowledged.
    pub(super) removed: BTreeSet<NodeId>,
    /// The last status of each running node. Its state at `applied` is in `states`.
    pub(super) statuses: BTreeMap<NodeId, NodeStatus>,
    /// The first state that was seen at each index.
    pub(super) states: BTreeMap<Index, (NodeId, State)>,

    /// Operations that certainly failed are not recorded.
    pub(super) ops: Vec<Op>,
    pub(super) additions: Vec<Addition>,
    pub(super) guarded: Vec<GuardedWrite>,
    /// The values after all faults.
    pub(super) counters: BTreeMap<Arc<str>, i64>,
    pub(super) holds: Vec<Hold>,
    pub(super) waits: Vec<Wait>,
    /// Whether a node has applied a command of version 4.
    pub(super) has_queues: bool,
    pub(super) watches: Vec<Watch>,
    pub(super) listings: Vec<Listing>,
    /// Every change that a client knows of, by revision: the key, and the value or `None` for a
    /// deletion.
    changes: BTreeMap<u64, (String, Option<u64>)>,
    /// The revision of the newest change that was acknowledged.
    pub(super) newest: u64,
}

/// A client that was granted a lease. The times are true nanoseconds.
pub(super) struct Hold {
    pub(super) name: &'static str,
    pub(super) token: u64,
    pub(super) revision: u64,
    /// When the client first asked for the lease.
    pub(super) asked: u64,
    /// When the grant arrived.
    pub(super) from: u64,
    /// The client may rely on the lease until this time.
    pub(super) until: u64,
    /// The revisions of the writes under the lease.
    pub(super) writes: Vec<u64>,
}

/// A client that was granted a lease after it had a place in the queue. The times are true
/// nanoseconds.
pub(super) struct Wait {
    pub(super) name: &'static str,
    pub(super) token: u64,
    pub(super) began: u64,
    /// The client had its place by this time.
    pub(super) placed: u64,
    pub(super) served: u64,
}

/// The changes that one connection has sent for the revisions after `since`, up to `until`.
pub(super) struct Watch {
    prefix: &'static str,
    since: u64,
    pub(super) until: u64,
    pub(super) revisions: Vec<u64>,
}

pub(super) struct Listing {
    pub(super) prefix: &'static str,
    pub(super) revision: u64,
    /// Each key with its revision.
    pub(super) keys: BTreeMap<String, u64>,
}

impl Watch {
    pub(super) fn new(prefix: &'static str, since: u64) -> Self {
        Self {
            prefix,
            since,
            until: since,
            revisions: Vec::new(),
        }
    }
}

impl Observations {
    /// The operator is about to ask for the removal of this node.
    pub(super) fn begin_removal(&mut self, id: NodeId) {
        self.leaving.insert(id);
        self.joining.remove(&id);
    }

    pub(super) fn new(founders: u64) -> Self {
        Self {
            computers: (1..=founders).map(NodeId).collect(),
            ..Self::default()
        }
    }

    /// A new positive number for a client, a value or an idempotency key.
    pub(super) fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Records a change that any client was told of.
    pub(super) fn saw(
        &mut self,
        revision: u64,
        key: &str,
        value: Option<u64>,
    ) -> Result<(), String> {
        let first = self
            .changes
            .entry(revision)
            .or_insert_with(|| (key.to_owned(), value));
        if first.0 == key && first.1 == value {
            return Ok(());
        }
        Err(format!(
            "revisions: {revision} was seen as {first:?} and as {:?}",
            (key, value)
        ))
    }

    /// Call this when all clients have ended.
    pub(super) fn check(&self, has_steady_clocks: bool) -> Result<(), String> {
        first_violation(&self.ops, &self.additions, &self.guarded, &self.counters)
            .map_or(Ok(()), Err)?;
        self.check_changes()?;
        self.watches
            .iter()
            .try_for_each(|watch| self.check_watch(watch))?;
        self.listings
            .iter()
            .try_for_each(|listing| self.check_listing(listing))?;
        if has_steady_clocks {
            self.waits
                .iter()
                .try_for_each(|wait| self.check_order(wait))?;
        }
        self.check_holds(has_steady_clocks)
    }

    /// Each change is from a write that was not refused, and no write has made two changes.
    fn check_changes(&self) -> Result<(), String> {
        let mut values = BTreeSet::new();
        for (&revision, (key, value)) in &self.changes {
            let is_cause = |result| result == Change::Made(revision) || result == Change::Unknown;
            if !self.writes_of(key, *value).any(is_cause)
                || value.is_some_and(|value| !values.insert(value))
            {
                return Err(format!(
                    "refused or repeated write: {key} became {value:?} at revision {revision}, \
                     which no answer allows"
                ));
            }
        }
        Ok(())
    }

    fn writes_of(&self, key: &str, wanted: Option<u64>) -> impl Iterator<Item = Change> {
        let of_key = self.ops.iter().filter(move |op| *op.key == *key);
        of_key.filter_map(move |op| match op.action {
            Action::Put { value, result } | Action::Swap { value, result, .. } => {
                (wanted == Some(value)).then_some(result)
            }
            Action::Delete { result } => wanted.is_none().then_some(result),
            Action::Read { .. } => None,
        })
    }

    fn check_watch(&self, watch: &Watch) -> Result<(), String> {
        let Watch {
            prefix,
            since,
            until,
            revisions,
        } = watch;
        let changes = self
            .changes
            .range(since + 1..)
            .take_while(|(revision, _)| *revision <= until);
        let changes = changes.filter(|(_, (key, _))| key.starts_with(prefix));
        let expected: Vec<u64> = changes.map(|(revision, _)| *revision).collect();
        if expected == *revisions {
            return Ok(());
        }
        Err(format!(
            "watches: a watcher of {prefix:?} from revision {since} to {until} got {revisions:?}, \
             but the changes are {expected:?}"
        ))
    }

    fn check_listing(&self, listing: &Listing) -> Result<(), String> {
        let Listing {
            prefix,
            revision,
            keys,
        } = listing;
        let mut expected = BTreeMap::new();
        for (&changed, (key, value)) in self.changes.range(..=revision) {
            if value.is_some() && key.starts_with(prefix) {
                expected.insert(key.clone(), changed);
            } else {
                expected.remove(key);
            }
        }
        // A deletion that got no answer may have run although no client has seen it.
        expected.retain(|key, _| {
            keys.contains_key(key)
                || !self
                    .writes_of(key, None)
                    .any(|result| result == Change::Unknown)
        });
        if expected == *keys {
            return Ok(());
        }
        Err(format!(
            "lists: the list of {prefix:?} at revision {revision} has {keys:?}, but the changes \
             give {expected:?}"
        ))
    }

    /// Nobody who asked after the waiter had its place got the lease before the waiter.
    fn check_order(&self, wait: &Wait) -> Result<(), String> {
        // A longer wait may have lost its place between two retries.
        if Duration::from_nanos(wait.served - wait.began) > PLACE_TTL * 9 / 10 {
            return Ok(());
        }
        let mut later = self
            .holds
            .iter()
            .filter(|hold| hold.name == wait.name && hold.asked > wait.placed);
        match later.find(|hold| hold.token < wait.token) {
            None => Ok(()),
            Some(hold) => Err(format!(
                "leases: {} was granted with token {} to a client that asked later than the \
                 waiter who got token {}",
                wait.name, hold.token, wait.token
            )),
        }
    }

    fn check_holds(&self, has_steady_clocks: bool) -> Result<(), String> {
        for old in &self.holds {
            for new in self.holds.iter().filter(|new| new.revision > old.revision) {
                // A waiter's token is drawn when its turn comes, which may be before the revision
                // of its answer.
                let is_ordered = new.name == old.name || new.asked > old.from;
                let broken = if is_ordered && new.token <= old.token {
                    "the later token is not larger".to_owned()
                } else if new.name != old.name {
                    continue;
                } else if let Some(write) = old.writes.iter().find(|write| **write > new.revision) {
                    format!("the earlier holder wrote revision {write}")
                } else if has_steady_clocks && new.from < old.until {
                    let [from, until] = [new.from, old.until].map(Instant::from_nanos);
                    format!("both held it from {from} to {until}")
                } else {
                    continue;
                };
                return Err(format!(
                    "leases: {} was granted with token {}, and {} with token {} at revision {}, \
                     but {broken}",
                    old.name, old.token, new.name, new.token, new.revision
                ));
            }
        }
        Ok(())
    }
}
