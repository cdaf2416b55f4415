//! Executes the actions of the [start machine](quorate_raft::seam::start), which the service shares
//! with `quorate_raft::Member`. [`Server`](super::Server) and `quorate sim --real` both run this.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};

use quorate_clocks::NodeId;
use quorate_raft::seam::Boxed;
use quorate_raft::seam::start::{
    Action, Desk, Event, Gate, Joined, Refusal, Role, blocking, end_bootstrap,
};
use quorate_raft_node::Node;
use quorate_raft_node::env::Env;

use super::access::Needs;
use super::direct::find_leader;
use super::directory::{Directory, Prepared};
use super::identity::Identity;
use super::join::{explain, join, note_refusal, with_token};
use super::{Front, HttpPeers, LOG_DIRECTORY, Replica, ServeError, Settings};
use crate::api::{MemberRole, Members};
use crate::client::{Client, Route};

/// The node only says this. If it ended, its supervisor would restart it, and it would join again.
pub(super) const UNLISTED: &str = "the cluster does not list this node, which has no entries yet. \
    If it was removed, stop it. To let it join again, save any folder damaged-* in its \
    directory, empty it, and restart the node";

/// A node that the machine has allowed to start.
pub(crate) struct Decided {
    pub(super) prepared: Prepared,
    pub(super) role: Role,
    /// The addresses of the members, if the node has just joined them.
    pub(super) joined: BTreeMap<NodeId, String>,
    pub(super) desk: Arc<Desk>,
    pub(super) peers: HttpPeers,
}

impl Decided {
    /// Whether the node has asked for its place in this start.
    pub(crate) fn has_joined(&self) -> bool {
        !self.joined.is_empty()
    }
}

/// Returns the low 32 bits of the disk of a node with this node's id at an address, if one runs
/// there.
pub(crate) type FindTwin = dyn Fn(String) -> Boxed<'static, Option<u32>> + Send + Sync;

/// Executes the actions before the start of the Raft node. `client` has no token.
pub(crate) async fn decide(
    settings: Settings,
    env: Arc<dyn Env>,
    front: &Front,
    client: Client,
    find_twin: &FindTwin,
) -> Result<Decided, ServeError> {
    let desk = front.desk.clone();
    let peers = HttpPeers::new(client, explain);
    let mut directory = Directory::new(settings, env.clone());
    let mut joined = Ok(BTreeMap::new());
    loop {
        let action = desk.next(&peers).await;
        match action.expect("a start ends with a node or a refusal") {
            Action::StartNode(role) => {
                let begun = role.clone();
                return Ok(Decided {
                    prepared: blocking(&env, move || directory.begin(&begun)).await?,
                    role,
                    joined: joined.unwrap_or_default(),
                    desk,
                    peers,
                });
            }
            Action::Stop(refusal) => {
                return Err(match (refusal, joined) {
                    (Refusal::NotJoined(_), Err(error)) => error,
                    (refusal, _) => directory.explain(refusal),
                });
            }
            Action::Wait(why) => desk.wait(why),
            Action::Join { through, patience } => {
                let settings = &directory.settings;
                joined = join(&env, &peers.anonymous, settings, &through, patience).await;
                if let Err(error) = &mut joined {
                    note_refusal(&env, settings, error).await;
                }
                desk.handle(Event::Joined(outcome(&joined)));
            }
            Action::FindCopy { address } => {
                let own = directory.disk().map(|disk| disk as u32);
                let twin = find_twin(address).await;
                desk.handle(Event::FoundCopy(twin.is_some() && twin == own));
            }
            on_disk => {
                let execute = move || directory.execute(on_disk).map(|event| (directory, event));
                let event;
                (directory, event) = blocking(&env, execute).await?;
                desk.handle(event);
            }
        }
    }
}

fn outcome<T>(joined: &Result<T, ServeError>) -> Joined {
    match joined {
        Ok(_) => Joined::Done,
        Err(ServeError::JoinUnanswered { server, what }) => {
            Joined::Later(format!("cannot join the cluster through {server}: {what}"))
        }
        Err(error) => Joined::Refused(error.to_string()),
    }
}

/// Executes the actions for a running node.
pub(super) struct Follower {
    pub(super) settings: Settings,
    pub(super) env: Arc<dyn Env>,
    pub(super) node: Node<Replica>,
    pub(super) gate: Gate,
    pub(super) desk: Arc<Desk>,
    pub(super) peers: HttpPeers,
    /// Whether [`UNLISTED`] was true at the last look.
    pub(super) is_unlisted: Arc<AtomicBool>,
    pub(super) unlisted_warning: Once,
}

impl Follower {
    pub(super) async fn run(&self) {
        let Self { desk, node, .. } = self;
        while let Some(action) = desk.next(&self.peers).await {
            match action {
                Action::Join { through, patience } => {
                    let client = &self.peers.anonymous;
                    let mut joined =
                        join(&self.env, client, &self.settings, &through, patience).await;
                    // A node that has got entries meanwhile is itself the member that answers.
                    if let Err(error) = &mut joined
                        && (node.fresh_status().await).is_ok_and(|it| it.raft.last.index.0 == 0)
                    {
                        note_refusal(&self.env, &self.settings, error).await;
                    }
                    for (id, address) in joined.iter().flatten() {
                        node.suggest_address(*id, address.clone());
                    }
                    desk.handle(Event::Joined(outcome(&joined)));
                }
                Action::Campaign => drop(node.campaign().await),
                Action::OpenGate => {
                    self.write_identity().await;
                    self.gate.open();
                }
                Action::Suggest { id, address } => _ = self.exchange_addresses(id, &address).await,
                Action::FinishBootstrap => {
                    let files = self.env.files().clone();
                    let log = self.settings.options.data.join(LOG_DIRECTORY);
                    // After a failure, the next start removes the file.
                    let _ = blocking(&self.env, move || end_bootstrap(&*files, &log)).await;
                }
                Action::Wait(why) => desk.wait(why),
                other => unreachable!("{other:?} is not for a running node of the service"),
            }
        }
    }

    /// Ends [`Identity::defer`]. After a failure, the next start writes the file.
    async fn write_identity(&self) {
        let files = self.env.files().clone();
        let options = self.settings.options.clone();
        let write = move || Identity::begin(&*files, &options.data, &options.cluster, None);
        if let Err(error) = blocking(&self.env, write).await {
            tracing::warn!(%error, "cannot write the identity file");
        }
    }

    /// Asks the member `id` at its HTTP address where it listens for other nodes.
    ///
    /// A learner may know no current member to greet, so Raft cannot tell its new address. It tells
    /// the leader here. Without entries, it does not hear of its removal in any other way.
    async fn exchange_addresses(&self, id: NodeId, http: &str) -> Option<()> {
        let client = self.peers.anonymous.only_for(http)?.unpinned();
        let mut client = with_token(&self.settings, client, Needs::Data);
        let view = client.members(Route::Only(0)).await.ok()?;
        let member = |id| view.members.iter().find(|it| it.id == id);
        self.node
            .suggest_address(id, member(id.0)?.address.clone()?);

        let raft = self.node.status().raft;
        let mut request = self.settings.as_member();
        let has_entries = raft.last.index.0 > 0;
        if has_entries && (raft.leader.is_some() || raft.membership.is_voter(raft.id)) {
            return None;
        }
        let Some(own) = member(request.id) else {
            if has_entries {
                return None;
            }
            return self.check_listing(id, client, view).await;
        };
        self.is_unlisted.store(false, Ordering::Relaxed);
        // Only the leader tells the progress.
        let is_unreached = own.role == MemberRole::Learner
            && !own.progress?.active
            && own.address.as_ref() != Some(&request.address);
        let is_own_cluster = view.cluster_id == Some(raft.cluster?.to_string());
        if is_unreached && is_own_cluster {
            // So the member keeps its disk and its role.
            request.replaces_itself = false;
            request.read_replica = own.read_replica;
            let mut client = with_token(&self.settings, client, Needs::Admin);
            client.join(&request).await.ok()?;
        }
        Some(())
    }

    /// `view` lacks this node, and is from the member `id` that `client` leads to. A follower may
    /// lag, so its leader decides.
    async fn check_listing(&self, id: NodeId, client: Client, mut view: Members) -> Option<()> {
        let leader = view.leader?;
        if leader != id.0 {
            let client = with_token(&self.settings, client, Needs::Admin);
            let recorded = view.members.iter().find(|it| it.id == leader)?.http.clone();
            let mut client = find_leader(client, &view, &self.peers.anonymous, recorded).await?;
            view = client.members(Route::Only(0)).await.ok()?;
        }
        let own = self.settings.options.id.0;
        if view.leader == Some(leader) && view.members.iter().all(|it| it.id != own) {
            self.is_unlisted.store(true, Ordering::Relaxed);
            (self.unlisted_warning).call_once(|| tracing::warn!(id = own, "{UNLISTED}"));
        }
        Some(())
    }
}
