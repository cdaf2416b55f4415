//! The connections for the calls of [`quorate_raft`].

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft::seam::{Boxed, CallError, Calls, Link, Origin};
use quorate_sim::Faults;
use tokio::sync::{mpsc, oneshot};

use super::{Computer, lock};

/// How often a request or an answer is lost, and how often it is late, while there are faults.
const MISHAP_PPM: u32 = 60_000;
/// The maximum delay of a request or an answer, unless it is late.
const DELAY: Duration = Duration::from_millis(2);
/// The maximum delay of a late request or answer.
const LATE: Duration = Duration::from_millis(1_500);

type Call = (Bytes, oneshot::Sender<Bytes>);

/// The ports of all computers. Clones are the same.
///
/// Requests and answers are lost or late. As with TCP, a request is handled at most once, maybe
/// after its caller has given up. Calls ignore partitions, so they also reach a leader that is cut
/// off.
#[derive(Clone, Debug, Default)]
pub struct Ports(Arc<Mutex<BTreeMap<String, mpsc::UnboundedSender<Call>>>>);

impl Ports {
    /// The address of a computer.
    pub fn address(id: NodeId) -> String {
        format!("{id}:7000")
    }

    /// Answers the calls to a computer until its process dies.
    pub fn serve(
        &self,
        computer: &Computer,
        answer: impl Fn(Origin, Bytes) -> Boxed<'static, Bytes> + Send + Sync + 'static,
    ) {
        let address = Self::address(computer.id());
        self.serve_at(address, computer.clone(), Arc::new(answer));
    }

    /// Like [`serve`](Self::serve), at any address.
    pub fn serve_at(&self, address: String, computer: Computer, answer: Arc<Handler>) {
        let (sender, mut calls) = mpsc::unbounded_channel();
        lock(&self.0).insert(address, sender);
        computer.clone().spawn(async move {
            while let Some(call) = calls.recv().await {
                computer.spawn(handle(computer.clone(), Arc::clone(&answer), call));
            }
        });
    }

    /// The connections of a process. `timeout` is that of its writes and reads.
    pub fn link(&self, computer: &Computer, timeout: Duration) -> Link {
        Link {
            env: computer.env(),
            calls: Arc::new(self.clone()),
            group: None,
            timeout,
        }
    }
}

type Handler = dyn Fn(Origin, Bytes) -> Boxed<'static, Bytes> + Send + Sync;

impl Calls for Ports {
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            let (sender, answer) = oneshot::channel();
            let send = |port: &mpsc::UnboundedSender<Call>| port.send((request, sender)).ok();
            let sent = lock(&self.0).get(address).and_then(send);
            sent.ok_or_else(|| CallError::NotSent(format!("cannot connect to {address}")))?;
            let broken = |_| CallError::Unanswered(format!("the connection to {address} broke"));
            answer.await.map_err(broken)
        })
    }
}

async fn handle(computer: Computer, answer: Arc<Handler>, (request, caller): Call) {
    let has_mishap = || computer.faults() != Faults::NONE && computer.chance(MISHAP_PPM);
    let way = || computer.sleep(computer.up_to(if has_mishap() { LATE } else { DELAY }));
    // The caller can learn of a broken connection before its request arrives.
    let caller = (!has_mishap()).then_some(caller);
    way().await;
    if has_mishap() {
        return computer.count("a request is lost");
    }
    let answer = answer(Origin::Node, request).await;
    way().await;
    match caller.filter(|_| !has_mishap()) {
        // The caller may have given up.
        Some(caller) => drop(caller.send(answer)),
        None => computer.count("an answer is lost"),
    }
}
