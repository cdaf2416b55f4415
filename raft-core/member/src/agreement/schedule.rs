//! When a leader compares the whole states without a call.

use std::collections::BTreeSet;
use std::future::pending;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_clocks::internal::mix;
use quorate_raft_node::health::Condition;
use quorate_raft_node::{NodeId, NodeStatus};

use super::Question;
use crate::local::Local;
use crate::serve::Ask;

pub(crate) const HOUR: Duration = Duration::from_hours(1);
/// The pauses between comparisons that leave a state in doubt.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_mins(1);
/// Each pause is also at least this many times as long as the comparison before it.
const PAUSE_FACTOR: u32 = 20;

/// The comparison that runs by default. It has no timer, which each idle group would pay for: the
/// leader asks it at each tick of the sessions.
pub(crate) struct Routine {
    every: Duration,
    due: Instant,
}

impl Routine {
    /// The groups of a host begin at different times in the second half of the first interval.
    pub(crate) fn new(local: &Local, every: Duration) -> Self {
        let sixty_fourths = local.link.group.map_or(0, |group| mix(group.0) % 32);
        let first = every - every / 64 * sixty_fourths as u32;
        let due = local.link.env.now().saturating_add(first);
        Self { every, due }
    }

    /// A group without sessions is idle, and a comparison would wake it.
    pub(crate) async fn run_if_due(&mut self, local: &Local, has_sessions: bool) {
        let now = local.link.env.now();
        let is_idle = local.link.group.is_some() && !has_sessions;
        let is_default = local.settings.verify_every.is_none();
        if now >= self.due && !is_idle && is_default && local.program.is_in_memory {
            self.due = now.saturating_add(self.every);
            local
                .try_to_compare(Ask::Compare(Question::HashBriefly))
                .await;
        }
    }
}

impl Local {
    async fn try_to_compare(&self, request: Ask) {
        if let Err(error) = Box::pin(self.compare(request)).await {
            let group = self.link.group.map(|group| group.0);
            tracing::info!(group, %error, "skipped a comparison of the states");
        }
    }

    /// Runs [`Settings::verify_every`](crate::Settings::verify_every) on a leader.
    pub(crate) async fn verify_periodically(&self) {
        let every = self.settings.verify_every;
        let Some(every) = every.filter(|every| self.program.is_in_memory && !every.is_zero())
        else {
            return;
        };
        loop {
            Box::pin(self.link.env.sleep(every)).await;
            self.try_to_compare(Ask::Hash(None, None)).await;
        }
    }

    /// On a leader, compares the states as soon as one is in doubt after an older copy.
    pub(crate) async fn verify_doubted(&self) {
        if !self.program.is_in_memory {
            return;
        }
        let mut status = self.node.subscribe();
        loop {
            let found = status.wait_for(|it| !in_doubt(it).is_empty()).await;
            let Ok(doubted) = found.map(|it| in_doubt(&it)) else {
                return pending().await;
            };
            Box::pin(self.repeat_comparison(&doubted)).await;
        }
    }

    /// Returns when no state is in doubt any more, or a further one is.
    async fn repeat_comparison(&self, doubted: &BTreeSet<NodeId>) {
        let env = &self.link.env;
        let mut status = self.node.subscribe();
        let has_changed = |status: &NodeStatus| {
            let now = in_doubt(status);
            now.is_empty() || !now.is_subset(doubted)
        };
        let mut pause = FIRST_PAUSE;
        loop {
            let began = env.now();
            self.try_to_compare(Ask::Hash(None, None)).await;
            let rest = pause.max(env.now().since(began).saturating_mul(PAUSE_FACTOR));
            let change = async { status.wait_for(has_changed).await.is_ok() };
            match env.timeout(rest, change).await {
                Ok(true) => return,
                Ok(false) => return pending().await,
                Err(_) => pause = LONGEST_PAUSE.min(pause * 2),
            }
        }
    }
}

/// A member that has diverged needs no further comparison.
fn in_doubt(leader: &NodeStatus) -> BTreeSet<NodeId> {
    let members = leader.raft.membership.members().iter().copied();
    let doubted = members.filter(|id| {
        let conditions = leader.conditions(*id);
        conditions.contains(Condition::Unverified) && !conditions.contains(Condition::Diverged)
    });
    doubted.collect()
}
