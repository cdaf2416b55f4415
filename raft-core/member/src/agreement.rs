//! Finds members that differ: by their responses as they go, and by whole states on request.
//!
//! The node compares a hash of the responses in each window of entries. A hash over all time would
//! depend on which program has replayed which entries.
//!
//! For whole states, the caller asks each member to hash its state at the next [`MARKER`], writes
//! one, and collects the hashes. Nobody has asked a member that replays its log, so old markers
//! cost nothing. [`Tally`] judges the hashes, as it judges the responses. If a quorum has the same
//! one, all learn it, and a member with another one marks itself as diverged. Otherwise the voters
//! learn of the tie, and nobody is marked.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_raft_node::health::Tally;
use quorate_raft_node::{Index, NodeId, ReadLevel};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::any_node::{AnyNode, on_node};
use crate::audience::Audience;
use crate::entry::Entry;
use crate::error::list;
use crate::local::Local;
use crate::replica::Replica;
use crate::serve::Ask;
use crate::writer::{Missed, Retries};

/// The entries in a window. All members must have the same number.
const WINDOW: u64 = 1_024;
/// How many comparisons of whole states can run at once.
const MAX_COMPARISONS: usize = 8;
/// An entry without an effect, in every format.
pub(crate) const MARKER: Entry = Entry::Tick {
    elapsed: Duration::ZERO,
};

/// The node must ask at the end of each window.
pub(crate) fn digest_every(wanted: u64) -> u64 {
    match wanted {
        0 => 0,
        _ => wanted.min(WINDOW).next_power_of_two(),
    }
}

/// The number of a window, and its sum so far. Format 2 saves it with the state, so that a member
/// can vouch for its first responses after a restart.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(from = "(u64, u64)", into = "(u64, u64)")] // The format has no field names.
pub(crate) struct Window {
    number: u64,
    sum: u64,
}

impl From<(u64, u64)> for Window {
    fn from((number, sum): (u64, u64)) -> Self {
        Self { number, sum }
    }
}

impl From<Window> for (u64, u64) {
    fn from(window: Window) -> Self {
        (window.number, window.sum)
    }
}

/// The hashes of one member.
#[derive(Default)]
pub(crate) struct Hashes {
    /// The number of the current window. `None` before the first entry.
    window: Option<u64>,
    /// `None` if the window has an entry that this member cannot vouch for.
    sum: Option<u64>,
    /// At how many further markers to hash the state.
    wanted: Cell<usize>,
    states: VecDeque<(Index, Result<u64, String>)>,
}

impl Hashes {
    /// Starts the sum again, at an entry at which all members do so.
    pub(crate) const fn restart(&mut self) {
        self.sum = Some(0);
    }

    pub(crate) fn saved(&self) -> Option<Window> {
        Some(Window {
            number: self.window?,
            sum: self.sum?,
        })
    }

    pub(crate) fn restore(&mut self, saved: Option<Window>) {
        self.window = saved.map(|window| window.number);
        self.sum = saved.map(|window| window.sum);
        self.states.clear();
    }

    pub(crate) const fn digest(&self) -> Option<u64> {
        self.sum
    }

    pub(crate) fn reach(&mut self, index: Index) {
        let window = index.0.div_ceil(WINDOW);
        if self
            .window
            .replace(window)
            .is_some_and(|last| last != window)
        {
            self.sum = Some(0);
        }
    }

    pub(crate) fn add(&mut self, hash: Option<u64>) {
        debug_assert!(self.window.is_some());
        self.sum = self.sum.zip(hash).map(|(sum, hash)| sum.wrapping_add(hash));
    }

    pub(crate) fn mark(&mut self, index: Index, hash: impl FnOnce() -> Result<u64, String>) {
        let Some(left) = self.wanted.get().checked_sub(1) else {
            return;
        };
        self.wanted.set(left);
        self.states.push_front((index, hash()));
        self.states.truncate(MAX_COMPARISONS);
    }
}

impl Local {
    /// The hash of the state at a marker. If the `usual` one differs, this member marks itself as
    /// diverged. Any `usual` hash ends a tie. A member sends one only if a quorum has it.
    ///
    /// Without a marker, asks for a hash at the next one, and returns the index of this member's
    /// mark, or 0.
    pub(crate) async fn hash(
        &self,
        at: Option<Index>,
        usual: Option<u64>,
        patience: Duration,
    ) -> Result<u64, Missed> {
        let mark = self.roster.status().mark().unwrap_or(Index::ZERO);
        let view = Arc::new(move |replica: &Replica, _| {
            let refused = |why| Missed::Final(Error::Refused(why));
            replica.check_comparable().map_err(refused)?;
            let Hashes { wanted, states, .. } = &replica.hashes;
            let Some(at) = at else {
                wanted.set(MAX_COMPARISONS.min(wanted.get() + 1));
                return Ok(mark.0);
            };
            let Some((_, hash)) = states.iter().find(|(index, _)| *index == at) else {
                return Err(Missed::NotDone(format!("it has no hash for entry {at}")));
            };
            hash.clone().map_err(refused)
        });
        let read = self.attempt_read(Audience::Maintenance, ReadLevel::Anywhere, view, patience);
        let hash = read.await??;
        if usual.is_some_and(|usual| usual != hash) {
            self.set_mark(at).await.map_err(Missed::NotDone)?;
        }
        if let (Some(at), Some(_)) = (at, usual) {
            self.note_comparison(at, false).await?;
        }
        Ok(hash)
    }

    pub(crate) async fn note_comparison(&self, at: Index, is_tie: bool) -> Result<(), Missed> {
        let noted = on_node!(&self.node, |node| node.note_comparison(at, is_tie).await);
        noted.map_err(|stopped| Missed::NotDone(stopped.to_string()))
    }

    /// Marks this member as diverged, or with `None` clears the mark.
    pub(crate) async fn set_mark(&self, found_at: Option<Index>) -> Result<(), String> {
        let saved = on_node!(&self.node, |node| node.mark_diverged(found_at).await);
        let id = self.roster.id();
        saved.map_err(|error| format!("cannot save whether {id} has diverged: {error}"))
    }

    /// Returns the members outside the [largest group](most_common_hash) of equal states. Marks
    /// only those that a quorum outvotes.
    pub(crate) async fn verify(&self, timeout: Duration) -> Result<Vec<NodeId>, Error> {
        let deadline = self.link.env.now().saturating_add(timeout);
        let left = move || deadline.since(self.link.env.now());
        let attempt = |patience| async move {
            self.learn(ReadLevel::Anywhere, patience).await?;
            let marks = self.announce_marker(patience).await?;
            let ids = Vec::from_iter(marks.keys().copied());
            // A large state takes long, and a retry would hash it again.
            let at = self.propose(&MARKER, left()).await?.position.index;
            let hashes = self
                .ask_each(&ids, Ask::Hash(Some(at), None), left())
                .await?;
            Ok((marks, at, hashes))
        };
        let (marks, at, hashes) = Retries::within(&self.link, timeout).repeat(attempt).await?;
        let is_marked = |id| marks.get(&id).is_some_and(|mark| *mark > 0);
        let raft = self.roster.status().raft;
        let mut of_voters = hashes.clone();
        of_voters.retain(|id, _| raft.membership.is_voter(*id));
        let common = most_common_hash(&of_voters, is_marked, raft.leader);
        let differs = |id: &NodeId| Some(hashes[id]) != common;
        let different = Vec::from_iter(hashes.keys().copied().filter(differs));

        let mut ids = Vec::from_iter(hashes.keys().copied());
        let result = match Tally::of(&raft.membership, &hashes, is_marked) {
            Tally::Quorum(usual) => {
                self.log_outvoted(&hashes, usual);
                Ask::Hash(Some(at), Some(usual))
            }
            // No further hash comes: a voter without one has joined during the comparison.
            Tally::Tie | Tally::Open => {
                self.log_tie(&hashes);
                // A read replica could miss the comparison that ends the tie.
                ids.retain(|id| *id == self.roster.id() || !raft.membership.is_read_replica(*id));
                Ask::Tie(at)
            }
            Tally::TooFew => return Ok(different),
        };
        // A member that hangs must leave time for the others.
        let share = left() / (2 * ids.len().max(1) as u32);
        for id in ids {
            let member = [id];
            let tell = |patience| self.ask_each(&member, result.clone(), patience);
            // The result stands even if a member misses it.
            if let Err(error) = Retries::within(&self.link, share).repeat(tell).await {
                tracing::warn!(
                    member = id.0,
                    group = self.link.group.map(|group| group.0),
                    %error,
                    "a member has missed the result of a comparison. Repeat the comparison"
                );
            }
        }
        Ok(different)
    }

    fn log_outvoted(&self, hashes: &BTreeMap<NodeId, u64>, usual: u64) {
        let outvoted = Vec::from_iter(hashes.keys().copied().filter(|id| hashes[id] != usual));
        if !outvoted.is_empty() {
            tracing::error!(
                members = list(&outvoted),
                group = self.link.group.map(|group| group.0),
                "these members have another state. Fix the cause, and replace them"
            );
        }
    }

    fn log_tie(&self, hashes: &BTreeMap<NodeId, u64>) {
        tracing::error!(
            equal_states = list_by_hash(hashes),
            group = self.link.group.map(|group| group.0),
            "no quorum has the same state. Find out which members are right, and replace the others"
        );
    }

    /// Asks the members to hash their states at the next marker, and returns their marks. Leaves
    /// out the read replicas that do not answer.
    async fn announce_marker(&self, patience: Duration) -> Result<BTreeMap<NodeId, u64>, Missed> {
        const ASK: Ask = Ask::Hash(None, None);
        let members = self.roster.status().raft.membership;
        let (replicas, others): (Vec<NodeId>, Vec<NodeId>) =
            (members.members().iter()).partition(|id| members.is_read_replica(**id));
        let mut marks = self.ask_each(&others, ASK, patience).await?;
        for &id in &replicas {
            // Replicas that hang must leave time for the comparison.
            let share = patience / (2 * replicas.len() as u32);
            match self.ask_each(&[id], ASK, share).await {
                Ok(mark) => marks.extend(mark),
                Err(Missed::NotDone(why)) => {
                    tracing::warn!(replica = id.0, why, "the comparison skips a read replica");
                }
                Err(missed) => return Err(missed),
            }
        }
        Ok(marks)
    }

    /// Runs [`Settings::verify_every`](crate::Settings::verify_every) on a leader.
    pub(crate) async fn verify_periodically(&self) {
        let is_in_memory = matches!(self.node, AnyNode::InMemory(_));
        let every = self.settings.verify_every;
        let Some(every) = every.filter(|every| is_in_memory && !every.is_zero()) else {
            return;
        };
        loop {
            self.link.env.sleep(every).await;
            if let Err(error) = Box::pin(self.verify(self.link.timeout)).await {
                let group = self.link.group.map(|group| group.0);
                tracing::info!(group, %error, "skipped the periodic comparison of the states");
            }
        }
    }
}

/// The groups of members with equal hashes, such as `[n1, n3] [n2]`.
fn list_by_hash(hashes: &BTreeMap<NodeId, u64>) -> String {
    let mut by_hash = BTreeMap::<u64, Vec<NodeId>>::new();
    for (id, hash) in hashes {
        by_hash.entry(*hash).or_default().push(*id);
    }
    let mut groups = Vec::from_iter(by_hash.into_values());
    groups.sort();
    Vec::from_iter(groups.iter().map(|ids| format!("[{}]", list(ids)))).join(" ")
}

/// The hash of the most unmarked members. So a wrong state does not win because marked members
/// share it. Among equals, a hash that no marked member has counts, then that of more members, and
/// then that of the leader, whose responses the clients have seen.
fn most_common_hash(
    hashes: &BTreeMap<NodeId, u64>,
    is_marked: impl Fn(NodeId) -> bool,
    leader: Option<NodeId>,
) -> Option<u64> {
    let usual = hashes.iter().max_by_key(|(id, hash)| {
        let equal = hashes.iter().filter(|(_, other)| other == hash);
        let unmarked = equal.clone().filter(|(id, _)| !is_marked(**id)).count();
        let all = equal.count();
        (unmarked, unmarked == all, all, Some(**id) == leader)
    });
    usual.map(|(_, hash)| *hash)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tie_lists_the_members_with_equal_hashes_together() {
        let hashes = (1..).map(NodeId).zip([8, 7, 8, 9]).collect();
        assert_eq!(list_by_hash(&hashes), "[n1, n3] [n2] [n4]");
    }

    #[test]
    fn marked_members_do_not_outvote_a_sound_one() {
        let hashes = [1, 2, 3].map(NodeId).into_iter().zip([7, 8, 8]).collect();
        let usual = |marked: &[u64]| {
            most_common_hash(&hashes, |id| marked.contains(&id.0), Some(NodeId(1)))
        };
        assert_eq!([usual(&[]), usual(&[1]), usual(&[1, 2, 3])], [Some(8); 3]);
        assert_eq!([usual(&[2]), usual(&[2, 3])], [Some(7); 2]);
    }
}
