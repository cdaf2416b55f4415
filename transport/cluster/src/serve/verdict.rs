//! What the service adds to the verdict of its node.

use std::fmt;
use std::time::Duration;

use futures_util::future::join_all;
use quorate_clocks::NodeId;
use quorate_raft::seam::{Expiring, HealthReport};
use quorate_raft_node::health::{Condition, Conditions, Evidence};
use quorate_raft_node::{NodeStatus, Verdict};
use serde::Serialize;
use serde_json::{Value, json};

use super::app::{App, Usage};
use crate::api::{self, MAX_VALUE_BYTES};
use crate::numbers::grouped;

/// `quorate status` waits 2 s for the answer that has the result.
const ADDRESS_TIMEOUT: Duration = Duration::from_millis(1_500);

/// A verdict as the body of the HTTP API.
pub(crate) fn verdict_body(verdict: &Verdict) -> api::Verdict {
    let mut body = api::Verdict::default();
    body.failure_tolerance = verdict.failure_tolerance;
    body.needs_attention = verdict.needs_attention();
    body.findings.clone_from(&verdict.findings);
    body
}

impl App {
    /// What this node knows about the members and the limits.
    pub(super) fn evidence(&self, node: &NodeStatus, usage: &Usage) -> Evidence {
        let Usage { sizes, limits, .. } = usage;
        let mut evidence = self.evidence_on_members(node);
        for (name, used, max) in [
            (
                "idempotency_keys",
                sizes.idempotency_keys,
                u64::from(limits.idempotency_keys),
            ),
            ("leases", sizes.leases, u64::from(limits.leases)),
            ("state_bytes", sizes.held_bytes, limits.bytes),
        ] {
            let name = name.to_owned();
            let limit = Limit { name, used, max };
            if limit.needs_attention() {
                evidence.troubles.push(limit.to_string());
            }
        }
        evidence
    }

    pub(super) fn health_report(&self, node: &NodeStatus) -> Option<Value> {
        let tls = self.credentials.tls.get().map(|it| it.health().expiries);
        let https = self.credentials.https.as_ref();
        let https = https.and_then(|it| it.health().expiries[0]);
        let expiring = Expiring::of(tls.unwrap_or_default(), https, self.env.wall());
        HealthReport::of(&self.evidence_on_members(node), expiring).map(|it| json!(it))
    }

    /// The advertised Raft addresses that do not lead to their members. The operator cannot check
    /// them, because only nodes may use those ports.
    pub(super) async fn wrong_addresses(&self) -> Vec<(NodeId, String)> {
        let members = &self.node.status().raft.membership;
        let checks = members.members().iter().copied().map(|id| async move {
            let address = self.addresses.raft(members, id)?;
            let check = self
                .tcp
                .as_ref()?
                .is_wrong_address(id, &address, ADDRESS_TIMEOUT);
            check.await.then_some((id, address))
        });
        join_all(Vec::from_iter(checks))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    fn evidence_on_members(&self, node: &NodeStatus) -> Evidence {
        let mut evidence = Evidence::of(node);
        let waits = self.desk.check_second_voter().is_err();
        evidence.add(
            self.id,
            Conditions::default().with(Condition::AwaitsSecondVoter, waits),
        );
        evidence
    }
}

/// The limits that hold for the whole cluster, with the option of `quorate serve` that sets each.
/// The others hold for one node.
const OF_CLUSTER: [(&str, &str); 3] = [
    ("state_bytes", "--max-data"),
    ("leases", "--max-leases"),
    ("idempotency_keys", "--max-idempotency-keys"),
];

/// A limit, by the name of its metric.
#[derive(Serialize)]
pub(crate) struct Limit {
    pub(crate) name: String,
    pub(crate) used: u64,
    pub(crate) max: u64,
}

impl Limit {
    /// Whether the whole cluster refuses some writes because of this limit.
    pub(crate) fn needs_attention(&self) -> bool {
        // A large value is refused before the last byte is used.
        let margin = if self.name == "state_bytes" {
            (self.max / 10).min(MAX_VALUE_BYTES as u64)
        } else {
            0
        };
        self.cluster_option().is_some() && self.used >= self.max - margin
    }

    /// The option that raises the limit, if it holds for the whole cluster.
    pub(crate) fn cluster_option(&self) -> Option<&'static str> {
        let found = OF_CLUSTER.iter().find(|(name, _)| *name == self.name);
        found.map(|(_, option)| *option)
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nearly = if self.used < self.max { "nearly " } else { "" };
        let name = self.name.replace('_', " ");
        let [used, max] = [self.used, self.max].map(grouped);
        write!(f, "the limit of {name} is {nearly}reached: {used} of {max}")?;
        match self.cluster_option() {
            Some(option) => write!(f, ". Restart the nodes with a larger {option}"),
            None => Ok(()),
        }
    }
}
