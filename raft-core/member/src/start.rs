//! Starting a member: as a founder, as a newcomer, or with what its directory has.

use std::ffi::OsString;
use std::panic::resume_unwind;
use std::sync::Arc;

use quorate_raft_log::files::Kind;
use quorate_raft_node::env::Env;
use quorate_raft_node::{
    Config, Durable, Founding, Log, LogOptions, LogRegression, LogStore, Membership, Message, Node,
    NodeOptions, OpenError, Opened, Transport,
};

use crate::any_node::{AnyNode, on_node};
use crate::calls::{Boxed, Calls, Link};
use crate::discovery::{await_cluster, await_no_cluster, find_members};
use crate::entry::SessionLimits;
use crate::local::Local;
use crate::member::answerer;
use crate::replica::{Replica, State};
use crate::roster::Gate;
use crate::tcp::{self, Port};
use crate::{Error, Member, Settings, Stored};

impl<A: Stored> Member<A> {
    /// Starts a member, whether it founds a cluster, joins one, replaces a lost member or restarts:
    /// see [`Settings`].
    ///
    /// Call it inside a tokio runtime with I/O and time. It returns when the port and the directory
    /// are open, before there is a leader. Writes and reads wait for one, and so does
    /// [`ready`](crate::Roster::ready). If the cluster refuses this member, they fail with the
    /// reason.
    pub async fn start(settings: Settings) -> Result<Self, Error> {
        let gate = Gate::new(settings.is_founder());
        let (settings, node, calls, link) =
            on_tcp(settings, gate.clone(), State::of::<A>, A::VERSION).await?;
        let member = Self::joined(node, link, gate, &settings, SessionLimits::default());
        let serve = calls.serve(answerer(&member));
        member.local().link.env.spawn(Box::pin(serve));
        Ok(member)
    }

    fn joined(
        node: AnyNode,
        link: Link,
        gate: Gate,
        settings: &Settings,
        limits: SessionLimits,
    ) -> Self {
        let shared = Arc::new(settings.clone());
        let member = Self::around(node, link, shared, settings.contacts(), limits);
        let local = Arc::clone(member.local());
        member
            .local()
            .spawn(take_part(local, settings.clone(), gate, A::VERSION));
        member
    }
}

/// Gets the member a vote, and helps its node to reach the others.
fn take_part(
    local: Arc<Local>,
    settings: Settings,
    gate: Gate,
    version: u32,
) -> Boxed<'static, ()> {
    Box::pin(async move {
        local.suggest_addresses(&settings.founders);
        let join = async {
            let itself = settings.replaces_itself.then_some(settings.id);
            let replaces = settings.replaces.or(itself);
            while !settings.is_founder() || settings.may_join() {
                if settings.is_founder() {
                    await_cluster(&local, &settings).await;
                }
                let Ok(address) = settings.address() else {
                    return;
                };
                tokio::select! {
                    biased;
                    () = local.roster.join(&address, version, replaces, &gate) => return,
                    () = await_no_cluster(&local, &settings) => {}
                }
            }
        };
        tokio::join!(join, find_members(&local, &settings.join));
    })
}

fn on_tcp(
    mut settings: Settings,
    gate: Gate,
    state: fn() -> State,
    version: u32,
) -> Boxed<'static, Result<(Settings, AnyNode, quorate_tcp::TcpCalls, Link), Error>> {
    Box::pin(async move {
        let Port {
            thread,
            node_env,
            transport,
            calls,
            link,
        } = tcp::bind(&settings).await?;
        // Reading the log and restoring the state can take minutes. A panic of the application is
        // passed to the caller, unlike in a host of groups, where it must end only one group.
        let opened = tokio::task::spawn_blocking(move || {
            let node = {
                let _inside = thread.runtime().enter();
                let log = LogOptions::default();
                open(
                    &mut settings,
                    node_env,
                    log,
                    gate.around(transport),
                    state(),
                    version,
                )?
            };
            on_node!(&node, |node| thread.end_with(node.failed()));
            Ok((settings, node, calls, link))
        });
        match opened.await {
            Ok(opened) => opened,
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            Err(error) => Err(Error::Start(error.to_string())),
        }
    })
}

/// What the simulator replaces or makes small.
#[allow(missing_docs)]
pub struct World {
    pub env: Arc<dyn Env>,
    pub calls: Arc<dyn Calls>,
    pub log: LogOptions,
    pub sessions: SessionLimits,
    /// As in [`Durable::sync_every_bytes`](quorate_raft_node::Durable::sync_every_bytes).
    pub sync_every_bytes: usize,
}

/// [`Member::start`] without sockets and threads. Pass the calls that arrive to [`answerer`].
pub fn start<A: Stored>(
    settings: &Settings,
    world: World,
    transport: impl Transport<Message = Message> + Send + 'static,
) -> Result<Member<A>, Error> {
    let state = match State::of::<A>() {
        State::OnDisk(_) => {
            let state = Durable::new(|directory| {
                let mut replica = Replica::open::<A>(directory)?;
                replica.notes.replaces_early = true;
                Ok(replica)
            });
            State::OnDisk(state.sync_every_bytes(world.sync_every_bytes))
        }
        in_memory => in_memory,
    };
    let (env, settings) = (Arc::clone(&world.env), &mut settings.clone());
    let gate = Gate::new(settings.is_founder());
    let node = open(
        settings,
        env,
        world.log,
        gate.around(transport),
        state,
        A::VERSION,
    )?;
    let link = Link {
        env: world.env,
        calls: world.calls,
        group: None,
        timeout: settings.timeout,
    };
    Ok(Member::joined(node, link, gate, settings, world.sessions))
}

fn open(
    settings: &mut Settings,
    env: Arc<dyn Env>,
    log: LogOptions,
    transport: impl Transport<Message = Message> + Send + 'static,
    state: State,
    version: u32,
) -> Result<AnyNode, Error> {
    let (id, data) = (settings.id, &settings.data);
    let is_lost = !settings.is_founder() && settings.contacts().is_empty();
    let nobody_to_ask = || {
        Error::Start(format!(
            "{} has no data, and {id} knows no other member. Set `founders` (QUORATE_FOUNDERS) for a new cluster, or `join` \
             (QUORATE_JOIN) for a running one",
            data.display()
        ))
    };
    if is_lost
        && env
            .files()
            .kind(data)
            .is_ok_and(|kind| kind != Some(Kind::Directory))
    {
        return Err(nobody_to_ask());
    }
    let opened = open_log(settings, &*env, log, version);
    let (mut log, opened) = opened.map_err(|error| Error::of_start(error.into()))?;
    if is_lost && log.identity().is_ok_and(|identity| identity.is_empty()) {
        return Err(nobody_to_ask());
    }
    // Damaged files show that a cluster has existed. Founding again would hide its data.
    let is_kept = |name: &OsString| name.to_string_lossy().starts_with("damaged-");
    if settings.sets_damage_aside()
        && env
            .files()
            .list(data)
            .is_ok_and(|it| it.iter().any(is_kept))
    {
        settings.founding = Founding::Never;
    }
    let founder = Config::new(id, settings.founders.keys().copied());
    let saved = log.founders(id, &Membership::default());
    let saved = saved.map_err(|error| Error::of_start(error.into()))?;
    // A list of known members only gives their addresses. Any other is meant for a new cluster.
    let is_known = |id| {
        let newest = opened.recovered.memberships.last();
        newest.is_some_and(|(_, members)| members.contains(id) || members.removed().contains(&id))
    };
    // A repaired log may lack the members.
    let gives_addresses = log.disk_record().is_ok_and(|it| it.lost().is_some())
        || settings.founders.len() > 1 && settings.founders.keys().copied().all(is_known);
    if !saved.members().is_empty()
        && !gives_addresses
        && !settings.founders.is_empty()
        && saved.members() != founder.founders.members()
    {
        return Err(Error::Start(format!(
            "{} belongs to a cluster that was founded by {saved}, but `founders` names {}. Keep the first list, even if the members have \
             changed. For a new cluster, use an empty directory",
            data.display(),
            founder.founders
        )));
    }
    // A founder that has replaced itself has joined, and its directory has no founders.
    let is_founder = settings.is_founder() && log.founders(id, &founder.founders).is_ok();
    let mut options = NodeOptions::new(if is_founder {
        founder
    } else {
        Config::joining(id)
    });
    options.seed = env.files().random();
    settings.fill(&mut options, version)?;
    options.raft.founding = if settings.further_addresses().is_empty() {
        settings.founding
    } else {
        Founding::Never
    };
    let node = match state {
        State::InMemory(state) => {
            Node::start_in(env, options, log, opened, transport, state).map(AnyNode::InMemory)
        }
        State::OnDisk(state) => {
            Node::start_in(env, options, log, opened, transport, state).map(AnyNode::OnDisk)
        }
    };
    node.map_err(Error::of_start)
}

fn open_log(
    settings: &Settings,
    env: &dyn Env,
    log: LogOptions,
    version: u32,
) -> Result<(Log, Opened), OpenError> {
    let (data, files) = (&settings.data, || Arc::clone(env.files()));
    let mut options = NodeOptions::new(Config::joining(settings.id));
    if settings.fill(&mut options, version).is_err()
        || options.raft.log_regression == LogRegression::Halt
    {
        return Log::open_in(files(), data, log);
    }
    match Log::repair_in(files(), data, log.clone()) {
        Err(error) if error.is_damage() && settings.sets_damage_aside() => {
            let kept_in = quorate_raft_log::set_aside(files(), data)?;
            tracing::warn!(id = settings.id.0, %error, kept_in = %kept_in.display(), "the log was damaged, so the member starts empty. Check the disk");
            Log::open_in(files(), data, log)
        }
        opened => opened,
    }
}
