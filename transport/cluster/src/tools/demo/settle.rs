//! Reads all data after the attacks, and waits until all nodes agree.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_consistency::Level;
use tokio::time::{Instant, sleep};

use super::record::{Action, Content, Op, Recorder};
use super::workload::{all_counters, all_keys, seen};
use crate::client::{Client, Route};

/// The time limit for all reads, and for the replicas to agree.
const TIME_LIMIT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The session of these reads. No client has this number.
const LAST_SESSION: u64 = 0;

#[derive(Clone, Debug, Default)]
pub(super) struct Settled {
    /// The linearizable value of each counter that could be read.
    pub(super) counters: BTreeMap<Arc<str>, i64>,
    pub(super) disagreements: Vec<Disagreement>,
    /// Number of keys and counters on which all nodes agree.
    pub(super) agreed: usize,
    /// Number of keys and counters that could not be read.
    pub(super) unread: usize,
}

/// A key or counter whose value on a node differs from that on the leader.
#[derive(Clone, Debug)]
pub(super) struct Disagreement {
    pub(super) name: Arc<str>,
    pub(super) leader: Content,
    pub(super) node: usize,
    /// The answer of the node, if any.
    pub(super) said: Option<Content>,
}

pub(super) async fn settle(addresses: Vec<String>, recorder: &Recorder) -> Settled {
    let nodes = addresses.len();
    let mut client = Client::new(addresses, REQUEST_TIMEOUT);
    let deadline = Instant::now() + TIME_LIMIT;
    let mut settled = Settled::default();
    let mut expected: Vec<(Item, Content)> = Vec::new();

    for name in all_counters() {
        let item = Item::Counter(name.clone());
        match item.read_until(&mut client, deadline).await {
            Some(content) => {
                settled.counters.insert(name, content.value as i64);
                expected.push((item, content));
            }
            None => settled.unread += 1,
        }
    }
    for name in all_keys() {
        let item = Item::Key(name.clone());
        let call = recorder.now();
        let Some(Content { value, revision }) = item.read_until(&mut client, deadline).await else {
            settled.unread += 1;
            continue;
        };
        expected.push((item, Content { value, revision }));
        recorder.op(Op {
            session: LAST_SESSION,
            phase: recorder.phase(),
            span: recorder.since(call),
            key: name,
            action: Action::Read {
                level: Level::Linearizable,
                served: None,
                value: (revision > 0).then_some(value),
                revision,
                node: None,
            },
        });
    }

    for node in 0..nodes {
        for (item, content) in &expected {
            let disagreement = loop {
                let said = item
                    .read(&mut client, Level::Eventual, Route::Only(node))
                    .await;
                if said == Some(*content) {
                    break None;
                }
                if Instant::now() >= deadline {
                    break Some(Disagreement {
                        name: item.name().clone(),
                        leader: *content,
                        node,
                        said,
                    });
                }
                sleep(POLL_INTERVAL).await;
            };
            settled.disagreements.extend(disagreement);
        }
    }
    let differing: BTreeSet<_> = settled.disagreements.iter().map(|d| &d.name).collect();
    settled.agreed = expected.len() - differing.len();
    settled
}

enum Item {
    Key(Arc<str>),
    Counter(Arc<str>),
}

impl Item {
    fn name(&self) -> &Arc<str> {
        match self {
            Self::Key(name) | Self::Counter(name) => name,
        }
    }

    async fn read(&self, client: &mut Client, level: Level, route: Route) -> Option<Content> {
        match self {
            Self::Key(key) => {
                Some(seen(&client.get(key, level, route).await.ok()?).unwrap_or_default())
            }
            Self::Counter(name) => {
                let read = client.counter(name, level, route).await.ok()?;
                let counter = read.found?;
                // The cast is reversible, and the value is only compared.
                Some(Content {
                    value: counter.value as u64,
                    revision: counter.revision,
                })
            }
        }
    }

    async fn read_until(&self, client: &mut Client, deadline: Instant) -> Option<Content> {
        client.patience = Some(deadline - Instant::now());
        self.read(client, Level::Linearizable, Route::Leader).await
    }
}
