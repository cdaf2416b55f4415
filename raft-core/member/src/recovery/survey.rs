//! Asking who runs at the addresses of a cluster.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::task::Poll;

use quorate_raft_node::{Membership, NodeId};
use serde::{Deserialize, Serialize};

use super::Answer;

/// Maximum number of addresses that one survey asks.
const MAX_ADDRESSES: usize = 2 * Membership::MAX_MEMBERS;

/// What was found at an address.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum Sighting {
    Member(Box<Answer>),
    /// This member of the cluster runs, but refuses to send its report.
    Unreadable(NodeId),
    Empty,
    OtherCluster,
    Silent,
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
    /// Asks the `addresses`, those that `own` names, and those that other members name.
    pub async fn make<F: Future<Output = Sighting>>(
        own: Answer,
        addresses: Vec<String>,
        ask: impl Fn(String) -> F,
    ) -> Self {
        let found = Vec::new();
        let mut survey = Self { own, found };
        loop {
            let mut next = BTreeSet::from_iter(addresses.iter().cloned());
            let others = survey.answers().flat_map(|answer| &answer.members);
            let others = others.filter(|member| member.id != survey.own.id);
            next.extend(others.filter_map(|member| member.address.clone()));
            for (asked, _) in &survey.found {
                next.remove(asked);
            }
            let next = Vec::from_iter(next.into_iter().take(MAX_ADDRESSES - survey.found.len()));
            if next.is_empty() {
                return survey;
            }
            let sightings = join_all(next.iter().cloned().map(&ask).collect()).await;
            survey.found.extend(next.into_iter().zip(sightings));
        }
    }

    /// The answers with data of this cluster, beginning with that of [`own`](Self::own).
    pub(super) fn answers(&self) -> impl Iterator<Item = &Answer> {
        let others = self.found.iter().filter_map(|(_, found)| match found {
            Sighting::Member(answer) => Some(&**answer),
            _ => None,
        });
        let others = others.filter(|answer| {
            answer.id != self.own.id && answer.cluster() == self.own.cluster() && !answer.is_empty()
        });
        [&self.own].into_iter().chain(others)
    }
}

/// Silent addresses must not add up their timeouts.
async fn join_all<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let mut running = Vec::from_iter(futures.into_iter().map(|future| (Box::pin(future), None)));
    poll_fn(|context| {
        for (future, output) in running.iter_mut().filter(|(_, output)| output.is_none()) {
            if let Poll::Ready(ready) = future.as_mut().poll(context) {
                *output = Some(ready);
            }
        }
        if running.iter().all(|(_, output)| output.is_some()) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
    running
        .into_iter()
        .filter_map(|(_, output)| output)
        .collect()
}
