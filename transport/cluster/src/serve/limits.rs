//! The limits of the service: sets them, and names them when one is reached.

use std::time::Duration;

use quorate_raft_node::NodeStatus;

use super::Failure;
use super::app::App;
use super::options::WantedLimits;
use crate::api::ProblemKind;
use crate::numbers::grouped;
use crate::service::{Limits, MAX_GONE_FENCES, Operation, RETENTION};

impl App {
    /// The limits of the cluster, as this node knows them.
    async fn limits(&self) -> Result<Limits, Failure> {
        self.read_local(|service, _| service.limits()).await
    }

    /// Makes the limits of this node those of the cluster. Only a leader can do so.
    pub(super) async fn set_limits(&self, node: &NodeStatus) {
        let wanted = self.wanted_limits;
        if wanted == WantedLimits::default() {
            return;
        }
        let Ok(current) = self.limits().await else {
            return;
        };
        let limits = Limits {
            bytes: wanted.bytes.unwrap_or(current.bytes),
            leases: wanted.leases.unwrap_or(current.leases),
            idempotency_keys: wanted.idempotency_keys.unwrap_or(current.idempotency_keys),
        };
        if limits == current {
            return;
        }
        let operation = Operation::SetLimits(limits);
        let proposal = self.propose(node.raft.term, operation, None);
        if proposal.await.is_ok() {
            tracing::info!(?limits, "set the limits of the cluster");
        }
    }

    /// The refusal of a write for which there is no room.
    pub(super) async fn storage_full(&self, is_lease: bool) -> Failure {
        let limits = self.limits().await.unwrap_or_default();
        let detail = if is_lease {
            format!(
                "the limit of {} leases is reached. Release one, retry when one has expired, or \
                 restart the nodes with a larger --max-leases",
                grouped(limits.leases)
            )
        } else {
            format!(
                "the limit of {} bytes of names and values is reached. Delete keys, or restart \
                 the nodes with a larger --max-data. The names of keys that were written under a \
                 lease keep their room until {MAX_GONE_FENCES} more of them are deleted",
                grouped(limits.bytes)
            )
        };
        Failure::new(ProblemKind::StorageFull, detail)
    }

    /// `retry_after` is in the log's time, which never runs faster than the client's clock.
    pub(super) async fn keys_full(&self, retry_after: Option<Duration>) -> Failure {
        let limits = self.limits().await.unwrap_or_default();
        let failure = Failure::new(
            ProblemKind::Overloaded,
            format!(
                "the limit of {} idempotency keys is reached, which are kept for {} s each. Retry \
                 when the first key expires: see the Retry-After header. Or restart the nodes \
                 with a larger --max-idempotency-keys",
                grouped(limits.idempotency_keys),
                RETENTION.as_secs()
            ),
        );
        match retry_after {
            Some(wait) => failure.retry_after(wait),
            None => failure,
        }
    }
}
