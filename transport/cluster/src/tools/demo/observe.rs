//! Asks the nodes for their status, and waits for a status.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::processes::{Cluster, ProcessError, TIME_LIMIT};
use crate::api::{Faults, Status};
use crate::client::{Client, Outcome};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Only nodes that can answer are asked, so a late answer is better than none.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub(super) enum ObserveError {
    #[error(transparent)]
    Process(#[from] ProcessError),
    #[error("did not see {awaited} within {} s; {seen}", TIME_LIMIT.as_secs())]
    Timeout { awaited: String, seen: String },
    #[error("node {id} did not accept the change of its links: {detail}")]
    Faults { id: u64, detail: String },
}

#[derive(Debug)]
pub(super) struct Observer {
    client: Client,
}

/// The state of every node that answered.
pub(super) type View = Vec<Option<Status>>;

impl Observer {
    pub(super) fn new(addresses: Vec<String>) -> Self {
        Self {
            client: Client::new(addresses, REQUEST_TIMEOUT),
        }
    }

    /// Asks every node that is not killed or frozen.
    pub(super) async fn view(&mut self, cluster: &Cluster) -> View {
        let mut view = Vec::with_capacity(cluster.len());
        for node in 0..cluster.len() {
            let can_answer = cluster.is_running(node) && !cluster.is_frozen(node);
            view.push(if can_answer {
                self.client.status(node).await.ok()
            } else {
                None
            });
        }
        view
    }

    /// Waits until `found` returns a value. `awaited` names the condition in the error.
    pub(super) async fn wait<T>(
        &mut self,
        cluster: &mut Cluster,
        awaited: &str,
        found: impl Fn(&View) -> Option<T>,
    ) -> Result<T, ObserveError> {
        let deadline = Instant::now() + TIME_LIMIT;
        loop {
            cluster.check_alive()?;
            let view = self.view(cluster).await;
            if let Some(found) = found(&view) {
                return Ok(found);
            }
            if Instant::now() >= deadline {
                return Err(ObserveError::Timeout {
                    awaited: awaited.to_owned(),
                    seen: describe(&view),
                });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until all nodes agree on a leader, and returns its index.
    pub(super) async fn wait_agreed(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<usize, ObserveError> {
        let leader = self
            .wait(cluster, "all nodes follow one leader", agreed)
            .await?;
        Ok(cluster.index(leader).unwrap_or_default())
    }

    /// Waits until a node other than `old` leads in a newer term.
    pub(super) async fn wait_new_leader(
        &mut self,
        cluster: &mut Cluster,
        old: u64,
        old_term: u64,
    ) -> Result<u64, ObserveError> {
        let awaited = format!("a leader other than node {old}");
        self.wait(cluster, &awaited, |view| {
            view.iter()
                .flatten()
                .find(|status| status.is_leader() && status.id != old && status.term > old_term)
                .map(|status| status.id)
        })
        .await
    }

    /// Waits until a new member votes in place of an old one.
    pub(super) async fn replace_member(
        &mut self,
        cluster: &mut Cluster,
        old: u64,
        new: u64,
    ) -> Result<(), ObserveError> {
        let deadline = Instant::now() + TIME_LIMIT;
        loop {
            cluster.check_alive()?;
            // Safe to repeat.
            let outcome = self.client.promote_member(new, Some(old)).await;
            if let Outcome::Ok(_) = outcome {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(ObserveError::Timeout {
                    awaited: format!("node {new} in place of node {old}"),
                    seen: format!("{outcome:?}"),
                });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Cuts or repairs the links of one node, and waits until the node has confirmed it.
    pub(super) async fn set_faults(
        &mut self,
        cluster: &Cluster,
        node: usize,
        faults: &Faults,
    ) -> Result<(), ObserveError> {
        let deadline = Instant::now() + TIME_LIMIT;
        loop {
            // Safe to repeat, because it replaces all faults.
            let outcome = self.client.set_faults(node, faults).await;
            if matches!(&outcome, Outcome::Ok(now) if now == faults) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(ObserveError::Faults {
                    id: cluster.id(node),
                    detail: format!("{outcome:?}"),
                });
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// The leader, if every node names the same one in the same term.
pub(super) fn agreed(view: &View) -> Option<u64> {
    let first = view.first()?.as_ref()?;
    let leader = first.leader?;
    let all = view.iter().all(
        |status| matches!(status, Some(s) if s.leader == Some(leader) && s.term == first.term),
    );
    let leads = view
        .iter()
        .flatten()
        .any(|status| status.id == leader && status.is_leader());
    (all && leads).then_some(leader)
}

/// Describes the last status of each node.
fn describe(view: &View) -> String {
    let nodes = (1..).zip(view).map(|(id, status)| match status {
        None => format!("node {id} does not answer"),
        Some(status) => format!(
            "node {} is {} in term {} at index {}",
            status.id, status.role, status.term, status.applied
        ),
    });
    nodes.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(id: u64, role: &str, term: u64, leader: Option<u64>) -> Option<Status> {
        let json = serde_json::json!({
            "id": id, "incarnation": 1, "cluster": "demo", "role": role, "term": term,
            "leader": leader, "leader_http": null, "last": 1, "commit": 1, "applied": 1,
            "durable": 1, "peers": [], "keys": 0, "counters": 0, "leases": 0,
            "idempotency_keys": 0, "log_time_ms": 0, "allow_faults": true,
        });
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn nodes_agree_only_when_all_name_a_leader_that_leads_in_their_term() {
        let leader = || status(2, "leader", 4, Some(2));
        let follower = |id| status(id, "follower", 4, Some(2));
        assert_eq!(agreed(&vec![follower(1), leader(), follower(3)]), Some(2));
        assert_eq!(agreed(&vec![follower(1), leader(), None]), None);
        let older = status(3, "follower", 3, Some(2));
        assert_eq!(agreed(&vec![follower(1), leader(), older]), None);
        assert_eq!(agreed(&vec![follower(1), follower(2), follower(3)]), None);
        assert_eq!(agreed(&vec![]), None);
    }
}
