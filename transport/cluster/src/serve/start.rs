//! Executes the actions of the [start machine](quorate_raft::seam::start), which the service shares
//! with `quorate_raft::Member`. [`Server`](super::Server) and `quorate sim --real` both run this.

use std::collections::BTreeMap;
use std::sync::Arc;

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
                let former = &directory.former;
                joined = join(&env, &peers.anonymous, settings, former, &through, patience).await;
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
                desk.note_former_members(&directory.former);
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
}

impl Follower {
    pub(super) async fn run(&self) {
        tokio::join!(biased; self.execute_actions(), self.desk.report_absent_founders());
    }

    async fn execute_actions(&self) {
        let Self { desk, node, .. } = self;
        while let Some(action) = desk.next(&self.peers).await {
            match action {
                Action::Join { through, patience } => {
                    let client = &self.peers.anonymous;
                    let former = &desk.former_members();
                    let mut joined = join(
                        &self.env,
                        client,
                        &self.settings,
                        former,
                        &through,
                        patience,
                    )
                    .await;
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
                Action::Suggest { id, address } => _ = self.learn_address(id, &address).await,
                Action::Announce { through } => {
                    for http in &through {
                        if let Some(is_listed) = self.announce(http).await {
                            desk.note_listing(is_listed);
                            break;
                        }
                    }
                }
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

    /// A client for the member at `http`, and the members as that one knows them.
    async fn view_at(&self, http: &str) -> Option<(Client, Members)> {
        let client = self.peers.anonymous.only_for(http)?.unpinned();
        let mut client = with_token(&self.settings, client, Needs::Data);
        let view = client.members(Route::Only(0)).await.ok()?;
        Some((client, view))
    }

    /// Asks the member `id` at its HTTP address where it listens for other nodes.
    async fn learn_address(&self, id: NodeId, http: &str) -> Option<()> {
        let (_, view) = self.view_at(http).await?;
        let member = view.members.into_iter().find(|it| it.id == id.0)?;
        self.node.suggest_address(id, member.address?);
        Some(())
    }

    /// A client for the leader of the member at `http`, and the leader's members.
    async fn view_of_leader(&self, http: &str) -> Option<(Client, Members)> {
        let (client, view) = self.view_at(http).await?;
        let leader = view.leader?;
        let mut client = with_token(&self.settings, client, Needs::Admin);
        if !is_from_leader(&view) {
            let recorded = view.members.iter().find(|it| it.id == leader)?.http.clone();
            client = find_leader(client, &view, &self.peers.anonymous, recorded).await?;
            let view = client.members(Route::Only(0)).await.ok()?;
            return is_from_leader(&view).then_some((client, view));
        }
        Some((client, view))
    }

    /// Returns whether the cluster lists this node. A follower may lag, so the leader decides.
    ///
    /// A learner may know no current member to greet, so Raft cannot tell its new address. It tells
    /// the leader here.
    async fn announce(&self, http: &str) -> Option<bool> {
        let (mut client, view) = self.view_of_leader(http).await?;
        let mut request = self.settings.as_member();
        let Some(own) = view.members.iter().find(|it| it.id == request.id) else {
            return Some(false);
        };
        let is_unreached = own.role == MemberRole::Learner
            && own.progress.is_some_and(|it| !it.active)
            && own.address.as_ref() != Some(&request.address);
        let cluster = self.node.status().raft.cluster.map(|it| it.to_string());
        if is_unreached && cluster.is_some() && view.cluster_id == cluster {
            // So the member keeps its disk and its role.
            request.replaces_itself = false;
            request.read_replica = own.read_replica;
            request.seen = Some(view.last_entry.index);
            client.add_member(&request).await.ok()?;
        }
        Some(true)
    }
}

/// Only the leader tells the progress of the members.
fn is_from_leader(view: &Members) -> bool {
    view.members.iter().any(|it| it.progress.is_some())
}
