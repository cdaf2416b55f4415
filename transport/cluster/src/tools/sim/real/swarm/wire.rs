//! HTTP between the machines of a site. Until the faults end, some connections break.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use hyper::{Request, Response};
use quorate_clocks::NodeId;
use quorate_raft_sim::real::Computer;
use quorate_swarm::Witness;

use super::node::http_address;
use super::{PATIENCE, Service};
use crate::client::seam::{Body, Env, Pending};
use crate::client::{Client, Failure};
use crate::sync::{Lock, lock};
use crate::tools::sim::real::cluster::{Answer, Listener, REQUEST_TIMEOUT};
use crate::tools::sim::real::wire::{LATE, LATENCY, lost, pending, refused, response_of};

/// One of this many connections breaks.
const BREAKS_ONE_IN: u64 = 16;

pub(super) struct Wire {
    service: Service,
    computer: Computer,
    /// The caller is on the same side of a partition as this machine.
    beside: NodeId,
    witness: Lock<Option<Witness>>,
}

impl Wire {
    pub(super) fn new(service: &Service, computer: &Computer, beside: NodeId) -> Arc<Self> {
        Arc::new(Self {
            service: service.clone(),
            computer: computer.clone(),
            beside,
            witness: Lock::default(),
        })
    }

    pub(super) fn client(self: &Arc<Self>, nodes: impl IntoIterator<Item = String>) -> Client {
        let mut client = Client::new(nodes, REQUEST_TIMEOUT * 3 / 2);
        client.env = self.clone();
        client
    }

    /// A client that knows only the machine beside it. `None` if that does not listen.
    pub(super) fn client_of_machine(self: &Arc<Self>) -> Option<Client> {
        self.listener(self.beside)?;
        let client = self.client([http_address(self.service.site.setup(self.beside).host)]);
        Some(client.discovering_nodes().with_retries(PATIENCE))
    }

    /// Who has given the last answer.
    pub(super) fn witness(&self) -> Option<Witness> {
        *lock(&self.witness)
    }

    fn listener(&self, machine: NodeId) -> Option<Arc<Listener>> {
        let listener = lock(&self.service.listeners).get(&machine)?.upgrade();
        listener.filter(|it| !it.computer.is_dead())
    }

    async fn carry(&self, node: &str, request: Request<Bytes>) -> Result<Answer, Failure> {
        let computer = &self.computer;
        let latency = computer.up_to(LATENCY) + Duration::from_nanos(1);
        computer.sleep(latency).await;
        let machine = self.service.site.route(self.beside, node);
        let listener = machine.and_then(|machine| self.listener(machine));
        let listener = Arc::downgrade(&listener.ok_or_else(|| refused(node))?);
        if computer.is_calm() || computer.below(BREAKS_ONE_IN) > 0 {
            return deliver(listener, request).await.ok_or_else(|| lost(node));
        }
        // The request still arrives, possibly after its retry.
        let outside = self.service.site.outside().clone();
        self.service.site.outside().spawn(async move {
            let most = if outside.below(2) == 0 { LATE } else { LATENCY };
            outside.sleep(outside.up_to(most)).await;
            deliver(listener, request).await;
        });
        Err(lost(node))
    }
}

/// `None` if the process ends first.
async fn deliver(to: Weak<Listener>, mut request: Request<Bytes>) -> Option<Answer> {
    let listener = Arc::unwrap_or_clone(to.upgrade()?);
    let computer = listener.computer.clone();
    *request.uri_mut() = request.uri().path_and_query()?.clone().into();
    let answer = listener.send(request.clone().map(Into::into)).await.ok()?;
    computer.note(|| {
        let body = String::from_utf8_lossy(&answer.body().0);
        format!("{} {}: {body:.600}", request.method(), request.uri())
    });
    Some(answer)
}

impl Env for Wire {
    fn now(&self) -> Duration {
        Duration::from_nanos(self.computer.true_now().as_nanos())
    }

    fn sleep(&self, span: Duration) -> Pending<'_, ()> {
        pending(self.computer.sleep(span))
    }

    fn resolve(&self, node: String) -> Pending<'_, Vec<String>> {
        pending(async move { self.service.site.resolve(&node) })
    }

    fn send(
        &self,
        node: String,
        request: Request<Bytes>,
    ) -> Pending<'_, Result<Response<Body>, Failure>> {
        pending(async move {
            let answer = self.carry(&node, request).await?;
            *lock(&self.witness) = answer.extensions().get().copied();
            Ok(response_of(answer))
        })
    }
}

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client beside m{}", self.beside.0)
    }
}
