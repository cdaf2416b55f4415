//! The invariants of each group, asleep or awake.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{Entry, HardState, Index, Payload, Position, Term};

use super::state::State;

/// The observations of all groups, and the first violation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Judge {
    groups: BTreeMap<GroupId, Seen>,
    pub(crate) wrong: Option<String>,
}

#[derive(Clone, Debug, Default)]
struct Seen {
    leaders: BTreeMap<Term, NodeId>,
    votes: BTreeMap<NodeId, HardState>,
    written: BTreeMap<Position, (Position, Payload)>,
    /// The states that all members go through, in order.
    states: Vec<State>,
    acknowledged: Index,
    /// The last permit of each node to read on its lease.
    permits: BTreeMap<NodeId, Permit>,
}

#[derive(Clone, Debug)]
pub(crate) struct Permit {
    pub(crate) term: Term,
    /// Its end on the clock of each node.
    pub(crate) ends: BTreeMap<NodeId, Instant>,
}

impl Judge {
    fn judge(&mut self, group: GroupId, holds: bool, what: impl FnOnce() -> String) {
        if !holds && self.wrong.is_none() {
            self.wrong = Some(format!("{group}: {}", what()));
        }
    }

    fn seen(&mut self, group: GroupId) -> &mut Seen {
        self.groups.entry(group).or_default()
    }

    /// Each term has at most one leader (Raft §5.2), which begins after the permits of earlier
    /// terms have ended (thesis §6.4.1).
    pub(crate) fn leads(&mut self, group: GroupId, node: NodeId, term: Term, now: Instant) {
        let first = *self.seen(group).leaders.entry(term).or_insert(node);
        self.judge(group, first == node, || {
            format!("election safety: {first} and {node} both lead {term}")
        });
        let mut permits = self.seen(group).permits.iter();
        let open = permits.find(|(_, permit)| permit.term < term && now < permit.ends[&node]);
        let holder = open.map(|(holder, _)| *holder);
        self.judge(group, holder.is_none(), || {
            format!("lease exclusivity: {node} leads {term}, but {holder:?} may read on its lease")
        });
    }

    /// Only the newest leader permits a read on its lease.
    pub(crate) fn permitted(&mut self, group: GroupId, node: NodeId, permit: Permit) {
        let seen = self.seen(group);
        let term = permit.term;
        let is_newest = seen.leaders.keys().all(|led| *led <= term);
        seen.permits.insert(node, permit);
        self.judge(group, is_newest, || {
            format!("lease exclusivity: {node} reads on its lease of {term}, but has a successor")
        });
    }

    /// A permit ends with its process.
    pub(crate) fn started(&mut self, group: GroupId, node: NodeId) {
        self.seen(group).permits.remove(&node);
    }

    /// The leader of the newest term that had one.
    pub(crate) fn newest_leader(&self, group: GroupId) -> Option<NodeId> {
        self.groups
            .get(&group)?
            .leaders
            .values()
            .copied()
            .next_back()
    }

    /// A node has one vote per term, and its term never goes back, also after a crash (Raft figure
    /// 2).
    pub(crate) fn voted(&mut self, group: GroupId, node: NodeId, state: HardState) {
        let before = self
            .seen(group)
            .votes
            .insert(node, state)
            .unwrap_or_default();
        let changed =
            state.term == before.term && before.vote.is_some() && state.vote != before.vote;
        self.judge(group, state.term >= before.term && !changed, || {
            format!("one vote: {node} stored {before:?}, then {state:?}")
        });
    }

    /// An entry always has the same content and predecessor (Raft §5.3).
    pub(crate) fn wrote(
        &mut self,
        group: GroupId,
        node: NodeId,
        previous: Position,
        entry: &Entry,
    ) {
        let written = (previous, entry.payload.clone());
        let position = entry.position;
        let first = self.seen(group).written.entry(position);
        let first = first.or_insert_with(|| written.clone()).clone();
        self.judge(group, first == written, || {
            format!(
                "log matching: {node} wrote {position} as {written:?}, but it was first {first:?}"
            )
        });
    }

    /// All members go through the same states (Raft §5.4.3).
    pub(crate) fn reached(&mut self, group: GroupId, node: NodeId, before: Index, state: State) {
        let at = state.through.index.0 as usize;
        let states = &mut self.seen(group).states;
        if states.len() + 1 == at {
            states.push(state);
        }
        let first = states.get(at.wrapping_sub(1)).copied();
        self.judge(group, first == Some(state), || {
            format!(
                "state machine safety: {node} went from {before} to {state:?}, another node to \
                 {first:?}"
            )
        });
    }

    /// An acknowledged command is the one in the log.
    pub(crate) fn acknowledged(&mut self, group: GroupId, position: Position, command: &Bytes) {
        let seen = self.seen(group);
        seen.acknowledged = seen.acknowledged.max(position.index);
        let written = seen.written.get(&position).cloned();
        let is_it =
            written.is_some_and(|(_, payload)| payload == Payload::Command(command.clone()));
        self.judge(group, is_it, || {
            format!("acknowledged: the entry at {position} is not {command:?}")
        });
    }

    /// The last index of a group that a client knows to be committed.
    pub(crate) fn known(&mut self, group: GroupId) -> Index {
        self.seen(group).acknowledged
    }

    /// A read returns everything that was acknowledged before it began (Raft §8).
    pub(crate) fn showed(
        &mut self,
        group: GroupId,
        what: &str,
        node: NodeId,
        known: Index,
        shown: Index,
    ) {
        self.judge(group, shown >= known, || {
            format!(
                "reads: a {what} read on {node} returned index {shown}, but {known} was \
                 acknowledged before"
            )
        });
    }
}
