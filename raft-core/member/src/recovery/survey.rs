//! Asking who runs at the addresses of a cluster.

use std::collections::BTreeSet;

use quorate_raft_node::{Membership, NodeId};
use serde::{Deserialize, Serialize};

use super::Answer;
use crate::start::machine::{Card, Phase};
use crate::start::peers::join_all;

/// Maximum number of addresses that one survey asks.
const MAX_ADDRESSES: usize = 2 * Membership::MAX_MEMBERS;

/// What was found at an address.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum Sighting {
    Member(Box<Answer>),
    /// This member runs, but is still loading its data, or refuses to send its report.
    Unreadable(NodeId),
    /// This member has a leader in a cluster that a recovery has made from the surveyed one.
    Successor(NodeId),
    Empty,
    Damaged,
    OtherCluster,
    Silent,
}

impl Sighting {
    /// What a node shows without its report. `ours` is the id of the surveyed cluster.
    pub fn of_card(card: &Card, ours: Option<&str>) -> Self {
        let ours = ours.and_then(|id| u32::from_str_radix(id, 16).ok());
        match (card.phase, card.id) {
            (Phase::Empty { .. }, _) => Self::Empty,
            (Phase::Damaged, _) => Self::Damaged,
            (Phase::Loading, Some(id)) if card.process.is_some() => Self::Unreadable(id),
            (Phase::Member(theirs), Some(id)) if theirs.id.is_some() => {
                if ours.is_none() || theirs.id == ours {
                    Self::Unreadable(id)
                } else if theirs.previous == ours && theirs.has_leader {
                    Self::Successor(id)
                } else {
                    Self::OtherCluster
                }
            }
            _ => Self::Silent,
        }
    }
}

/// All that a plan is made of.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Survey {
    /// The member that was asked to recover.
    pub own: Answer,
    /// By address. An address appears twice if two processes have asked it.
    pub found: Vec<(String, Sighting)>,
}

impl Survey {
    /// Asks the `addresses`, those that `own` names, and those that other members name. Then it
    /// asks the seeds in their answers, which may be newer than any log.
    ///
    /// A seed can be the name of all nodes. Then each of its addresses is asked: a survivor may be
    /// known only there, and the plan's command must reach the right one.
    pub async fn make<F: Future<Output = Sighting>, R: Future<Output = Option<Vec<String>>>>(
        own: Answer,
        addresses: Vec<String>,
        resolve: impl Fn(String) -> R,
        ask: impl Fn(String) -> F,
    ) -> Self {
        let found = Vec::new();
        let mut survey = Self { own, found };
        survey.extend(&addresses, &resolve, &ask).await;
        let mut seeds = survey.seeds_of_others();
        seeds.retain(|seed| !addresses.contains(seed));
        let seeds = Vec::from_iter(seeds.into_iter().take(MAX_ADDRESSES));
        survey.extend(&seeds, &resolve, &ask).await;
        survey
    }

    /// Asks the addresses of the `seeds` and of the members, except those that were asked.
    async fn extend<F: Future<Output = Sighting>, R: Future<Output = Option<Vec<String>>>>(
        &mut self,
        seeds: &[String],
        resolve: &impl Fn(String) -> R,
        ask: &impl Fn(String) -> F,
    ) {
        let resolved = join_all(seeds.iter().cloned().map(resolve).collect()).await;
        let addresses = seeds.iter().zip(resolved).flat_map(|(name, found)| {
            found
                .filter(|it| !it.is_empty())
                .unwrap_or_else(|| vec![name.clone()])
        });
        let addresses = BTreeSet::from_iter(addresses);
        loop {
            let mut next = addresses.clone();
            let others = self.answers().flat_map(|answer| &answer.members);
            let others = others.filter(|member| member.id != self.own.id);
            next.extend(others.filter_map(|member| member.address.clone()));
            for (asked, _) in &self.found {
                next.remove(asked);
            }
            let next = Vec::from_iter(next.into_iter().take(MAX_ADDRESSES - self.found.len()));
            if next.is_empty() {
                return;
            }
            // Silent addresses must not add up their timeouts.
            let sightings = join_all(next.iter().cloned().map(ask).collect()).await;
            self.found.extend(next.into_iter().zip(sightings));
        }
    }

    /// None if [`own`](Self::own) has no cluster: an outdated seed may lead to another one, and
    /// nothing would tell the two apart.
    fn seeds_of_others(&self) -> BTreeSet<String> {
        let ours = self.own.cluster();
        let details = self.found.iter().filter_map(|(_, found)| match found {
            Sighting::Member(answer) if ours.is_some() && !answer.is_of_another_cluster(ours) => {
                answer.details.as_ref()
            }
            _ => None,
        });
        details.flat_map(|it| it.seeds.iter().cloned()).collect()
    }

    pub(super) fn merge(&mut self, other: Option<Self>) {
        self.found.extend(other.into_iter().flat_map(|it| it.found));
    }

    /// The answers with data of this cluster, beginning with that of [`own`](Self::own). An empty
    /// `own` belongs to no cluster, and counts only while nobody has data.
    pub(super) fn answers(&self) -> impl Iterator<Item = &Answer> {
        let own = &self.own;
        let others = self.found.iter().filter_map(|(_, found)| match found {
            Sighting::Member(answer) if answer.id != own.id && !answer.is_empty() => {
                Some(&**answer)
            }
            _ => None,
        });
        let others = others.filter(|answer| {
            own.is_empty() || answer.cluster() == own.cluster() || answer.is_kin_of(own)
        });
        let counts = !own.is_empty() || others.clone().next().is_none();
        counts.then_some(own).into_iter().chain(others)
    }
}
