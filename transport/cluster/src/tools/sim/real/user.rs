//! A user of the simulated service. It has the client that ships, and runs the workload of the
//! demo.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft_sim::real::Computer;

use super::cluster::{Cluster, REQUEST_TIMEOUT, http_address};
use super::wire::Wire;
use crate::client::{Client, Level, Route};
use crate::tools::demo::{Action, Addition, Change, Detail, Op, Records, Session};

/// Holders of leases write to the last one, and others only read it.
pub(super) const KEYS: [&str; 5] = ["a/1", "a/2", "b/1", "b/2", "b/fenced"];
pub(super) const COUNTERS: [&str; 2] = ["x", "y"];

pub(super) struct User {
    wire: Arc<Wire>,
    pub(super) session: Session,
}

pub(super) async fn run(mut user: User) {
    while user.next_turn(user.cluster.pause).await {
        let key = user.pick(&KEYS[..4]).into();
        let any_key = user.pick(&KEYS).into();
        user.session.bound = Duration::from_millis(user.pick(&[100, 400]));
        match user.computer.below(10) {
            0..=4 => _ = user.session.use_register(&key).await,
            5 => _ = user.session.mirror(&key).await,
            6 => _ = user.session.roam(&key).await,
            7..=8 => _ = user.session.increment(user.pick(&COUNTERS).into()).await,
            _ => {
                let node = user.choose_node();
                user.session.read_at(&any_key, node, None).await;
            }
        }
    }
    // A client that has lived through the faults must still be served.
    while user
        .client()
        .counter("x", Level::Session, Route::Leader)
        .await
        .ok()
        .is_none()
    {
        user.choose_node();
    }
}

/// The client with which a node calls other nodes.
pub(super) fn client_of_node(cluster: &Arc<Cluster>, computer: &Computer) -> Client {
    let mut client = Client::new([""; 0], REQUEST_TIMEOUT);
    client.env = Arc::new(Wire {
        cluster: cluster.clone(),
        computer: computer.clone(),
        number: 0,
    });
    client
}

impl Deref for User {
    type Target = Wire;

    fn deref(&self) -> &Wire {
        &self.wire
    }
}

impl User {
    /// A user who knows the addresses of today's computers.
    pub(super) fn new(cluster: &Arc<Cluster>, computer: &Computer) -> Self {
        let number = cluster.observations().number();
        let wire = Arc::new(Wire {
            cluster: cluster.clone(),
            computer: computer.clone(),
            number,
        });
        let ids = cluster.observations().computers.clone().into_iter();
        let addresses = ids.map(|id| http_address(id).to_string());
        let mut client = Client::new(addresses, REQUEST_TIMEOUT * 3 / 2)
            .discovering_nodes()
            .with_retries(REQUEST_TIMEOUT * 2);
        client.env = wire.clone();
        let random = SplitMix64::new(computer.below(u64::MAX));
        let session = Session::new(client, wire.clone(), number, random);
        let mut user = Self { wire, session };
        user.choose_node();
        user
    }

    pub(super) fn client(&mut self) -> &mut Client {
        &mut self.session.client
    }

    /// Lets a random node get the next request. Returns its position for a route.
    pub(super) fn choose_node(&mut self) -> usize {
        let ids = Vec::from_iter(self.cluster.observations().computers.clone());
        self.turn_to(self.pick(&ids))
    }

    pub(super) fn turn_to(&mut self, node: NodeId) -> usize {
        self.client().turn_to(http_address(node).to_string())
    }

    pub(super) fn pick<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.computer.below(choices.len() as u64) as usize]
    }

    /// Pauses until the user may begin an operation. Returns false when the faults have ended.
    pub(super) async fn next_turn(&mut self, most: Duration) -> bool {
        self.session.uses_keys = !self.one_in(4);
        loop {
            self.pause(most).await;
            if self.computer.may_act() || self.computer.is_calm() {
                return !self.computer.is_calm();
            }
        }
    }
}

impl Wire {
    /// Records a change that a client was told of.
    pub(super) fn saw(&self, revision: u64, key: &str, value: Option<u64>) {
        if let Err(what) = self.cluster.observations().saw(revision, key, value) {
            self.computer.fail(what);
        }
    }

    /// Records a change that its writer was told of.
    fn acknowledge(&self, result: Change, key: &str, value: Option<u64>) {
        if let Change::Made(revision) = result {
            self.computer.count("a key is written");
            self.saw(revision, key, value);
            let newest = &mut self.cluster.observations().newest;
            *newest = revision.max(*newest);
        }
    }

    /// The level that the checks demand of a read, if it differs from the requested one.
    fn demanded(&self, level: Level, detail: &Detail) -> Option<Level> {
        match (level, detail) {
            (Level::Linearizable | Level::Session, _) => None,
            _ if !self.cluster.has_steady_clocks => Some(Level::Eventual),
            // The answer promises more than the request has asked for.
            (Level::Bounded(bound), Detail::Staleness(age)) => {
                Some(Level::Bounded(bound.min(*age)))
            }
            (Level::Eventual, Detail::Staleness(age)) => Some(Level::Bounded(*age)),
            _ => None,
        }
    }
}

impl Records for Wire {
    fn now(&self) -> u64 {
        self.computer.true_now().as_nanos()
    }

    fn fresh_number(&self) -> u64 {
        self.cluster.observations().number()
    }

    fn op(&self, mut op: Op, detail: Detail) {
        match (&mut op.action, &detail) {
            (
                Action::Read {
                    level,
                    served,
                    value,
                    revision,
                    ..
                },
                _,
            ) => {
                if *served == Some(Level::Lease) {
                    self.computer.count("a read is served on a lease");
                }
                if let Some(demanded) = self.demanded(*level, &detail) {
                    *level = demanded;
                    *served = None;
                }
                if value.is_some() {
                    self.saw(*revision, &op.key, *value);
                }
            }
            (Action::Put { value, result } | Action::Swap { value, result, .. }, _) => {
                self.acknowledge(*result, &op.key, Some(*value))
            }
            (Action::Delete { result }, Detail::Existed) => {
                self.acknowledge(*result, &op.key, None)
            }
            (Action::Delete { .. }, _) => {}
        }
        self.cluster.observations().ops.push(op);
    }

    fn addition(&self, addition: Addition) {
        self.cluster.observations().additions.push(addition);
    }

    fn unexpected(&self, answer: String) {
        self.computer.fail(format!("unexpected answer: {answer}"));
    }
}
