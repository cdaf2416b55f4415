//! Keeps a state that is marked as diverged from the program and its clients.
//!
//! All their reads and writes pass through [`Local`], which asks before and after each attempt.
//! Subscriptions and fencing tokens outlast a call, so they follow the status.

use std::future::pending;
use std::time::Duration;

use quorate_raft_node::health::Condition;
use quorate_raft_node::{NodeId, NodeStatus};
use tokio::sync::watch;

use crate::Error;
use crate::calls::Boxed;
use crate::local::Local;
use crate::writer::Missed;

/// A refusal takes this long, so that a caller who retries in a loop does not block its thread.
const PAUSE: Duration = Duration::from_millis(10);

/// Who gets the result of a call.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Audience {
    /// The program or a client, who trusts the result.
    User,
    /// A comparison, an upgrade or a forced backup. These must also work on a wrong state.
    Maintenance,
}

impl Local {
    #[inline]
    pub(crate) fn may_answer(&self, audience: Audience) -> bool {
        audience == Audience::Maintenance || self.node.may_answer()
    }

    /// The failure of an attempt that had no effect. A client then asks the next member. A member
    /// that has ended reports its end instead.
    pub(crate) fn refusal(&self) -> Boxed<'_, Missed> {
        Box::pin(async {
            let end = self.link.env.timeout(PAUSE, self.roster.end()).await;
            Missed::Final(end.unwrap_or_else(|_| Error::NotDone(explain_mark(self.roster.id()))))
        })
    }
}

pub(crate) fn explain_mark(id: NodeId) -> String {
    format!(
        "{id} {}. Use another member, and replace this one once a sound voter leads and the other \
         voters are a working majority. If its data is right, run `quorate members \
         clear-diverged {}`",
        Condition::Diverged,
        id.0
    )
}

/// Whether the member `id` may answer users, as far as `node` knows.
pub(crate) fn answers(node: &NodeStatus, id: NodeId) -> bool {
    node.conditions(id).against(Condition::may_answer).is_none()
}

/// Follows whether a member may answer users.
pub(crate) struct Permission(watch::Receiver<NodeStatus>);

impl Permission {
    pub(crate) fn of(local: &Local) -> Self {
        Self(local.node.subscribe())
    }

    pub(crate) fn holds(&self) -> bool {
        let node = self.0.borrow();
        answers(&node, node.raft.id)
    }

    pub(crate) async fn revoked(&mut self) {
        self.wait_until(false).await;
    }

    pub(crate) async fn granted(&mut self) {
        self.wait_until(true).await;
    }

    async fn wait_until(&mut self, holds: bool) {
        let is_reached = |node: &NodeStatus| answers(node, node.raft.id) == holds;
        if self.0.wait_for(is_reached).await.is_err() {
            pending().await
        }
    }
}
