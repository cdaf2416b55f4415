//! A client that writes and reads keys, and adds to counters.

use std::time::Duration;

use axum::http::Method;
use quorate_consistency::Level;

use super::client::{Call, Client, Ended};
use crate::api::{Add, CounterValue, Deleted, ProblemKind, Written, header as names};
use crate::tools::demo::{Action, Addition, Change, Op, Phase};

/// Holders of leases write to the last one, and others only read it.
pub(super) const KEYS: [&str; 5] = ["a/1", "a/2", "b/1", "b/2", "b/fenced"];
pub(super) const COUNTERS: [&str; 2] = ["x", "y"];

pub(super) async fn run(mut client: Client) {
    let bounded = |millis| Level::Bounded(Duration::from_millis(millis));
    let levels = [
        Level::Linearizable,
        Level::Session,
        Level::Session,
        Level::Eventual,
        Level::Lease,
        bounded(100),
        bounded(400),
    ];
    let levels = &levels[..if client.cluster.has_steady_clocks {
        levels.len()
    } else {
        4
    }];
    while client.next_turn(client.cluster.pause).await {
        let key = client.pick(&KEYS[..4]);
        match client.computer.below(10) {
            0..=1 => drop(client.put(key, None, None).await),
            2 => {
                if let Some(revision) = client.get(key, client.pick(levels)).await {
                    client.pause(client.cluster.pause).await;
                    client.put(key, Some(revision), None).await;
                }
            }
            3 => drop(client.delete(key).await),
            4..=5 => client.add(client.pick(&COUNTERS)).await,
            _ => {
                // A node that is cut off is most likely to answer wrongly.
                client.choose_node();
                client.get(client.pick(&KEYS), client.pick(levels)).await;
            }
        }
    }
}

impl Client {
    /// Returns the revision of the key, which is 0 if the key does not exist.
    pub(super) async fn get(&mut self, key: &str, level: Level) -> Option<u64> {
        let (sent, call) = (
            self.now(),
            Call::new(Method::GET, format!("/v1/kv/{key}?consistency={level}")),
        );
        let Ended::Answered(answer) = self.call(&call).await else {
            return None;
        };
        let value = match answer.kind() {
            Some(ProblemKind::NotFound) => None,
            _ => Some(self.body(&call, &answer)?),
        };
        let revision = answer.header(names::REVISION).unwrap_or_default();
        let served = answer.header(names::CONSISTENCY_SERVED);
        if served == Some(Level::Lease) {
            self.computer.count("a read is served on a lease");
        }
        // The answer promises more than the request has asked for.
        let staleness = answer
            .header(names::STALENESS_MS)
            .map(Duration::from_millis);
        let (level, served) = match (level, staleness.filter(|_| self.cluster.has_steady_clocks)) {
            (Level::Bounded(bound), Some(staleness)) => {
                (Level::Bounded(bound.min(staleness)), None)
            }
            (Level::Eventual, Some(staleness)) => (Level::Bounded(staleness), None),
            _ => (level, served),
        };
        let node = answer.header(names::NODE);
        self.record(
            key,
            sent,
            Action::Read {
                level,
                served,
                value,
                revision,
                node,
            },
        );
        if value.is_some() {
            self.check(self.cluster.observations().saw(revision, key, value));
        }
        Some(revision)
    }

    /// Writes a new value, and returns its revision. `expected` is a revision, or 0 for a key that
    /// does not exist. `guard` is a `Fencing-Token`.
    pub(super) async fn put(
        &mut self,
        key: &str,
        expected: Option<u64>,
        guard: Option<&str>,
    ) -> Option<u64> {
        let (sent, value) = (self.now(), self.cluster.observations().number());
        let call = Call::new(Method::PUT, format!("/v1/kv/{key}")).json(&value);
        let call = match (expected, guard) {
            (Some(0), _) => call.header(names::IF_NONE_MATCH, "*"),
            (Some(revision), _) => call.header(names::IF_MATCH, revision),
            (None, Some(guard)) => call.header(names::FENCING_TOKEN, guard),
            (None, None) => call,
        };
        let result = match self.write(call).await {
            (_, Ended::Failed) => return None,
            (_, Ended::Unknown) => Change::Unknown,
            (call, Ended::Answered(answer)) => match answer.kind() {
                Some(ProblemKind::StaleToken) if guard.is_some() => return None,
                Some(ProblemKind::RevisionMismatch) if expected.is_some() => {
                    Change::Mismatch(answer.problem?.revision?)
                }
                _ => Change::Made(self.body::<Written>(&call, &answer)?.revision),
            },
        };
        let action = match expected {
            Some(expected) => Action::Swap {
                expected,
                value,
                result,
            },
            None => Action::Put { value, result },
        };
        self.record(key, sent, action);
        let Change::Made(revision) = result else {
            return None;
        };
        self.computer.count("a key is written");
        self.check(
            self.cluster
                .observations()
                .acknowledge(revision, key, Some(value)),
        );
        Some(revision)
    }

    /// Returns the revision of the deletion.
    pub(super) async fn delete(&mut self, key: &str) -> Option<u64> {
        let sent = self.now();
        let deleted: Option<Deleted> = match self
            .write(Call::new(Method::DELETE, format!("/v1/kv/{key}")))
            .await
        {
            (_, Ended::Failed) => return None,
            (_, Ended::Unknown) => None,
            (call, Ended::Answered(answer)) => Some(self.body(&call, &answer)?),
        };
        let result = deleted.map_or(Change::Unknown, |deleted| Change::Made(deleted.revision));
        self.record(key, sent, Action::Delete { result });
        let Deleted { revision, existed } = deleted?;
        if existed {
            self.check(self.cluster.observations().acknowledge(revision, key, None));
        }
        Some(revision)
    }

    async fn add(&mut self, counter: &str) {
        let (sent, amount) = (self.now(), self.pick(&[1, 10, 100]));
        let call =
            Call::new(Method::POST, format!("/v1/counters/{counter}")).json(&Add { add: amount });
        let added: Option<CounterValue> = match self.write(call).await {
            (_, Ended::Failed) => return,
            (_, Ended::Unknown) => None,
            (call, Ended::Answered(answer)) => self.body(&call, &answer),
        };
        let addition = Addition {
            session: self.number,
            span: self.span_from(sent),
            counter: counter.into(),
            amount,
            acknowledged: added.map(|added| (added.value, added.revision)),
            attempts: 1,
            replay: None,
        };
        self.cluster.observations().additions.push(addition);
    }

    fn record(&self, key: &str, sent: u64, action: Action) {
        let op = Op {
            session: self.number,
            phase: Phase::Healthy,
            span: self.span_from(sent),
            key: key.into(),
            action,
        };
        self.cluster.observations().ops.push(op);
    }
}
