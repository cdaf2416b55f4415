//! The caller's part in a comparison of whole states.
//!
//! It asks each member to hash its state at the next [`MARKER`], writes one, and collects the
//! hashes. Nobody has asked a member that replays its log, so old markers cost nothing. [`Tally`]
//! judges the hashes, as it judges the responses. If a quorum has the same one, all learn it, and a
//! member with another one marks itself as diverged. Otherwise the voters learn of the tie, and
//! nobody is marked.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_raft_node::health::Tally;
use quorate_raft_node::small::{SmallMap, SmallSet};
use quorate_raft_node::{Index, NodeId, ReadLevel};

use super::{MARKER, Question};
use crate::Error;
use crate::codec::TypeHash;
use crate::error::list;
use crate::local::Local;
use crate::serve::Ask;
use crate::writer::{Missed, Retries};

/// How long the members may hash their states, if no caller has set a timeout.
const HASH_TIMEOUT: Duration = Duration::from_mins(10);

impl Local {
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
            self.check_types(at, &hashes, left()).await?;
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

        let tally = match Tally::of(&raft.membership, &hashes, is_marked) {
            // No further hash comes: a voter without one has joined during the comparison.
            Tally::Open => Tally::Tie,
            tally => tally,
        };
        self.announce_result(at, &hashes, tally, left()).await;
        Ok(different)
    }

    /// Fails if the states differ, and so do their types. A member of 0.1.4 names no type.
    async fn check_types(
        &self,
        at: Index,
        hashes: &BTreeMap<NodeId, u64>,
        patience: Duration,
    ) -> Result<(), Missed> {
        if hashes.values().min() == hashes.values().max() {
            return Ok(());
        }
        let mut outlines = BTreeMap::new();
        for &id in hashes.keys() {
            match self.type_at(id, at, patience).await {
                Ok(hash) => _ = outlines.insert(id, u64::from(hash.outline)),
                Err(Missed::Final(Error::Refused(_))) => {}
                Err(missed) => return Err(missed),
            }
        }
        if outlines.values().min() == outlines.values().max() {
            return Ok(());
        }
        Err(Missed::Final(Error::Refused(format!(
            "the type of the state differs between the members {}. Compare the states after the \
             rollout",
            list_by_hash(&outlines)
        ))))
    }

    /// Like [`verify`](Self::verify), for a leader that nobody has asked. It leaves out each member
    /// that does not answer `request`, and each one whose state may have another type.
    pub(super) async fn compare(&self, request: Ask) -> Result<(), Error> {
        let timeout = self.link.timeout;
        let failed = |missed| match missed {
            Missed::NotDone(why) | Missed::Unknown(why) => Error::NotDone(why),
            Missed::Final(error) => error,
        };
        let own = self.roster.id();
        let members = self.roster.status().raft.membership;
        let mut marks = (self.ask_each(&[own], request.clone(), timeout).await).map_err(failed)?;
        for &id in members.members().iter().filter(|id| **id != own) {
            let mark = self.ask_each(&[id], request.clone(), timeout).await;
            marks.extend(mark.unwrap_or_default());
        }
        if !members.is_quorum(|id| marks.contains_key(&id)) {
            let why = "no quorum can compare its states. Check that the members run, and that no \
                       upgrade is open";
            return Err(Error::NotDone(why.to_owned()));
        }
        let marker = self.propose(&MARKER, HASH_TIMEOUT).await.map_err(failed)?;
        let at = marker.position.index;
        let own_type = self.type_at(own, at, HASH_TIMEOUT).await.map_err(failed)?;
        let own_hash = self.hash(Some(at), None, timeout).await.map_err(failed)?;
        let mut hashes = BTreeMap::from([(own, own_hash)]);
        for &id in marks.keys().filter(|id| **id != own) {
            let has_own_type = self.type_at(id, at, HASH_TIMEOUT).await.ok() == Some(own_type);
            let hash = self
                .ask_each(&[id], Ask::Hash(Some(at), None), timeout)
                .await;
            let is_comparable = |(_, hash): &(NodeId, u64)| has_own_type || *hash == own_hash;
            hashes.extend(hash.into_iter().flatten().filter(is_comparable));
        }
        let is_marked = |id| marks.get(&id).is_some_and(|mark| *mark > 0);
        let tally = Tally::of(&self.roster.status().raft.membership, &hashes, is_marked);
        if matches!(tally, Tally::TooFew | Tally::Open) {
            return Err(Error::NotDone(format!(
                "only the members {} have comparable states, and no quorum of them agrees",
                list_by_hash(&hashes)
            )));
        }
        self.announce_result(at, &hashes, tally, timeout).await;
        Ok(())
    }

    /// Waits until a member has hashed its state.
    async fn type_at(&self, id: NodeId, at: Index, timeout: Duration) -> Result<TypeHash, Missed> {
        let deadline = self.link.env.now().saturating_add(timeout);
        let patience = timeout.min(self.link.timeout);
        while self.link.env.now() < deadline {
            let question = Ask::Compare(Question::Type(at));
            match self.ask_each(&[id], question, patience).await?[&id] {
                0 => {}
                hash => return Ok(hash.into()),
            }
        }
        Err(Missed::NotDone(format!("{id} still hashes its state")))
    }

    /// Tells the members that have a hash of a quorum or of a tie.
    async fn announce_result(
        &self,
        at: Index,
        hashes: &BTreeMap<NodeId, u64>,
        tally: Tally,
        timeout: Duration,
    ) {
        let mut ids = Vec::from_iter(hashes.keys().copied());
        let result = match tally {
            Tally::Quorum(usual) => {
                self.log_outvoted(hashes, usual);
                Ask::Hash(Some(at), Some(usual))
            }
            Tally::Tie => {
                self.log_tie(hashes);
                // A read replica could miss the comparison that ends the tie.
                let members = self.roster.status().raft.membership;
                ids.retain(|id| *id == self.roster.id() || !members.is_read_replica(*id));
                Ask::Tie(at)
            }
            Tally::TooFew | Tally::Open => return,
        };
        // A leader that marks itself hands over, which ends a comparison of its own.
        ids.sort_by_key(|id| *id == self.roster.id());
        // A member that hangs must leave time for the others.
        let share = timeout / (2 * ids.len().max(1) as u32);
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
}

/// The groups of members with equal hashes, such as `[n1, n3] [n2]`.
fn list_by_hash(hashes: &BTreeMap<NodeId, u64>) -> String {
    let mut by_hash = SmallMap::<u64, Vec<NodeId>>::new();
    for (id, hash) in hashes {
        by_hash.get_or_default(*hash).push(*id);
    }
    let groups = SmallSet::from_iter(by_hash.into_values());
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
