use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_raft_node::{Applied, ProposeFailed};
use quorate_test_kit::soon;
use tokio::task::JoinSet;

use super::{Member, SNAPSHOT_EVERY};

/// Proposes different commands.
pub(crate) struct Client {
    node: Member,
    proposed: AtomicU64,
    acknowledged: Mutex<BTreeSet<String>>,
}

impl Client {
    pub(crate) fn new(node: Member) -> Self {
        Self {
            node,
            proposed: AtomicU64::new(0),
            acknowledged: Mutex::default(),
        }
    }

    /// `None` if the result is unknown. The command is not proposed again, so that it cannot run
    /// twice.
    async fn propose(&self) -> Option<Applied<usize>> {
        let command = self.proposed.fetch_add(1, Ordering::Relaxed).to_string();
        loop {
            match self.node.propose_anywhere(command.clone().into()).await {
                Ok(applied) => {
                    self.acknowledged.lock().unwrap().insert(command);
                    return Some(applied);
                }
                Err(ProposeFailed::Unknown) => return None,
                Err(failed) => assert!(failed.is_retryable(), "{failed}"),
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Proposes commands until one has a result.
    pub(crate) async fn propose_surely(&self) -> Applied<usize> {
        soon("a result", async {
            loop {
                if let Some(applied) = self.propose().await {
                    return applied;
                }
            }
        })
        .await
    }

    /// Proposes one command after another.
    pub(crate) async fn propose_steadily(self: Arc<Self>) {
        loop {
            self.propose().await;
        }
    }

    /// Proposes commands until the logs of `nodes` begin after the last entry of a member that does
    /// not run.
    pub(crate) async fn leave_behind(self: &Arc<Self>, nodes: &[Member]) {
        let next = self.propose_surely().await.position.index;
        let mut open = JoinSet::new();
        for _ in 0..SNAPSHOT_EVERY {
            let client = Arc::clone(self);
            open.spawn(async move { client.propose().await });
        }
        soon("many results", open.join_all()).await;
        for node in nodes {
            let mut status = node.subscribe();
            let removed = status.wait_for(|status| status.raft.start.index >= next);
            soon("old entries to be removed", removed).await.unwrap();
        }
    }

    pub(crate) fn acknowledged(&self) -> BTreeSet<String> {
        self.acknowledged.lock().unwrap().clone()
    }
}
