//! The process of a node, with the settings of its machine.

use std::convert::Infallible;
use std::fmt::Display;
use std::sync::Arc;

use quorate_clocks::Instant;
use quorate_raft_core::{Index, Message};
use quorate_raft_log::ClaimError;
use quorate_raft_node::{Node, NodeStatus, ReadLevel, StartError};
use quorate_raft_sim::real::{Computer, Network};
use quorate_swarm::{Applied, End, Exit, Host, Observer, Place, Probe, SOUND, Setup, Site};

use super::Service;
use super::wire::Wire;
use crate::api::KeyEntry;
use crate::serve::{
    AnyTransport, Front, InitMode, Member, PeerAddresses, Replica, Routes, ServeError,
    ServeOptions, Settings, decide,
};
use crate::service::{self, Command, Condition, Operation};
use crate::sync::lock;
use crate::tools::sim::real::cluster::{DATA, Listener, REQUEST_TIMEOUT};
use crate::tools::sim::real::node::{links, no_twin};

/// Only a corrupted state has this key.
const STRAY_KEY: &str = "stray";

pub(super) async fn serve(
    service: Service,
    computer: Computer,
    network: Network<Message>,
) -> Result<Infallible, ServeError> {
    let site = &service.site;
    let machine = computer.id();
    let env = site.env(&computer);
    let setup = site.setup(machine);
    let settings = settings(site, &setup)?;
    let front = Front::new(&settings, &env);
    let routes = witnessed(front.routes(), site.clone(), computer.clone());
    let (listener, _, mut requests) = Listener::new(&computer, routes);
    let listener = Arc::new(listener);
    lock(&service.listeners).insert(machine, Arc::downgrade(&listener));
    let client =
        Wire::new(&service, &computer, machine).client(setup.seeds.iter().map(http_address));
    let decided = decide(settings, env.clone(), &front, client, &no_twin).await?;
    let transport = quorate_swarm::Wire::open(site, &computer, &network);
    let observer = site.observer(&computer);
    observer.report(std::iter::empty(), SOUND);
    Replica::observe_next(move |state| report(&observer, state));
    let member = Member::start(decided, env, links(AnyTransport::new(transport)))?;
    front.hand_over(member.router());
    let running = Running {
        computer: computer.clone(),
        node: member.node().clone(),
    };
    site.attach(&computer, Arc::new(running));
    let failure = member.failed().await;
    let requests = async move {
        drop(listener);
        requests.recv().await;
    };
    member.drain(requests).await;
    let _ = member.stop().await;
    Err(failure)
}

pub(super) fn exit_of(error: &ServeError) -> Exit {
    let end = match error {
        ServeError::Start {
            source: StartError::Removed { .. },
        } => End::Removed,
        ServeError::DataDirectory { .. }
        | ServeError::Identity(_)
        | ServeError::Log { .. }
        | ServeError::Begin { .. }
        | ServeError::NotOwner {
            source: ClaimError::Write(_) | ClaimError::Store(_),
        }
        | ServeError::Start { .. } => End::Files,
        ServeError::NotOwner { .. } | ServeError::Usage { .. } => End::OtherCluster,
        ServeError::Join { .. } => End::NotJoined,
        ServeError::JoinUnanswered { .. } => End::Unanswered,
        ServeError::Rejected { source, .. } => End::of_rejection(source),
        ServeError::Failed { source } => End::of_fault(source),
        ServeError::Copy { .. } => End::Copy,
        ServeError::Superseded { .. } => End::Superseded,
        _ => End::Bug,
    };
    let text = error.to_string();
    Exit { end, text }
}

pub(super) fn http_address(host: impl Display) -> String {
    format!("{host}:8101")
}

fn raft_address(host: Host) -> String {
    format!("{host}:7101")
}

fn settings(site: &Site, setup: &Setup) -> Result<Settings, ServeError> {
    let mut options = ServeOptions::new(setup.id.0, DATA);
    options.request_timeout = REQUEST_TIMEOUT;
    options.replaces_itself = true;
    if setup.bootstraps_by_majority {
        options.founding = crate::serve::Founding::Auto;
    }
    options.advertise = setup.advertised.map(raft_address);
    options.advertise_http = setup.advertised_to_clients.map(http_address);
    options.read_replica = setup.is_read_replica;
    if setup.is_manual {
        options.init = InitMode::Manual;
    }
    if setup.founders.is_empty() {
        options.join = Some(Vec::from_iter(setup.seeds.iter().map(http_address)).join(","));
    }
    for (&id, &host) in setup.founders.iter().filter(|(id, _)| **id != setup.id) {
        let raft = raft_address(host);
        let http = Some(http_address(host));
        options.peers.insert(id, PeerAddresses { raft, http });
    }
    let addresses = [raft_address(setup.host), http_address(setup.host)];
    let [raft, http] = addresses.map(|it| it.parse().expect("a host is an IP address"));
    let mut settings = Settings::new(options, raft, http)?;
    site.tune()(&mut settings.node);
    settings.log.segment_bytes = 4 << 10;
    Ok(settings)
}

/// Adds the witness to each answer about keys, as an extension.
fn witnessed(routes: Routes, site: Site, computer: Computer) -> Routes {
    Arc::new(move |request| {
        if !request.uri().path().starts_with("/v1/kv") {
            return routes(request);
        }
        let answering = routes(request);
        let site = site.clone();
        let computer = computer.clone();
        Box::pin(async move {
            let mut response = answering.await;
            if let Some(witness) = site.witness(&computer) {
                response.extensions_mut().insert(witness);
            }
            response
        })
    })
}

fn report(observer: &Observer, service: &service::Service) {
    let flaw = service.get(STRAY_KEY).map_or(SOUND, |(_, value)| {
        let value = String::from_utf8_lossy(&value);
        value.parse().expect("a flaw is a number")
    });
    let commands = service.contents().keys().filter_map(|it| applied(&it));
    observer.report(commands, flaw);
}

/// The command of a client that has written this key.
pub(super) fn applied(entry: &KeyEntry) -> Option<Applied> {
    (entry.key != STRAY_KEY).then(|| Applied {
        at: Place::alone(Index(entry.revision)),
        command: entry.key.parse().expect("the clients' keys are numbers"),
    })
}

struct Running {
    computer: Computer,
    node: Node<Replica>,
}

impl Probe for Running {
    fn status(&self) -> NodeStatus {
        self.node.status()
    }

    fn corrupt(&self, flaw: u64) {
        let stray = Command {
            stamp: Instant::ORIGIN,
            idempotency_key: None,
            operation: Operation::Put {
                key: STRAY_KEY.to_owned(),
                value: flaw.to_string().into(),
                condition: Condition::Always,
                guard: None,
            },
        };
        let node = self.node.clone();
        self.computer.spawn(async move {
            let plant = move |replica: &Replica, _| *lock(&replica.stray) = Some(stray.encode());
            let _ = node.read(ReadLevel::Local, plant).await;
        });
    }
}
