//! Whether the members can read a copy with folders, which 0.1.2 and earlier cannot.
//!
//! A follower that is asked for a [report](super::reports) includes its fitness since 0.1.3. So the
//! leader asks all members before it offers such a copy. A silent member does not count, because
//! the copy may be for its replacement.

use std::collections::BTreeSet;

use quorate_clocks::{Instant, NodeId};

use super::reports::NEWS_ARRIVES;
use super::{Action, Facts, Health, Notice};

/// What the leader has learnt since the first copy that still waits.
#[derive(Clone, Debug, Hash)]
pub(super) struct Census {
    pub(super) upgraded: BTreeSet<NodeId>,
    ask_at: Instant,
    complain_at: Instant,
    is_overdue: bool,
}

/// What to do with a copy that has folders.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Clearance {
    Offer,
    /// The answers are on their way.
    Wait,
    /// A member seems to be too old, so the wait can be long.
    Withhold,
    /// This member no longer leads, or the receiver is silent.
    Abandon,
}

impl Health {
    /// Forgets all answers, because a member can have rolled back since.
    pub(crate) fn forget_census(&mut self) {
        self.wake().followers.census = None;
    }

    /// Call it in each turn until the copy is offered or abandoned.
    pub(crate) fn clear_folders(&mut self, to: NodeId, facts: Facts<'_>) -> Clearance {
        let peers = facts.raft.status().peers;
        let mut open = Vec::from_iter(peers.iter().filter(|it| it.active).map(|it| it.id));
        if !facts.leads() || !open.contains(&to) {
            return Clearance::Abandon;
        }
        let exchange = self.wake();
        let census = exchange.followers.census.get_or_insert_with(|| {
            Box::new(Census {
                upgraded: BTreeSet::new(),
                ask_at: facts.now,
                complain_at: facts.now + NEWS_ARRIVES,
                is_overdue: false,
            })
        });
        open.retain(|id| !census.upgraded.contains(id));
        if open.is_empty() {
            return Clearance::Offer;
        }
        if facts.now >= census.complain_at {
            census.complain_at = facts.now + NEWS_ARRIVES;
            census.is_overdue = true;
            let notice = |&older| Action::Log(Notice::FoldersWithheld { to, older });
            exchange.actions.extend(open.iter().map(notice));
        }
        let clearance = if census.is_overdue {
            Clearance::Withhold
        } else {
            Clearance::Wait
        };
        if facts.now >= census.ask_at {
            census.ask_at = facts.now + facts.raft.config().heartbeat_interval;
            for id in open {
                exchange.ask_for_report(id, facts);
            }
        }
        clearance
    }
}
