//! Starting a member: as a founder, as a newcomer, or with what its directory has.

mod directory;
mod first;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use quorate_raft_node::env::Env;
use quorate_raft_node::{Durable, Founding, LogOptions, Message, Transport};

use self::directory::Directory;
use self::first::First;
use crate::any_node::{AnyNode, on_node};
use crate::backup::blocking;
use crate::calls::{Boxed, Calls, Link};
use crate::discovery::{
    await_cluster, await_no_cluster, find_members, is_new, refuse_empty_founding,
};
use crate::entry::SessionLimits;
use crate::local::Local;
use crate::member::answerer;
use crate::replica::{Replica, State};
use crate::roster::Gate;
use crate::settings::Beginning;
use crate::{Error, Member, Settings, Stored, tcp};

type Started = (AnyNode, Gate, Settings);

impl<A: Stored> Member<A> {
    /// Starts a member, whether it founds a cluster, joins one, replaces a lost member or restarts:
    /// see [`Settings`].
    ///
    /// Call it inside a tokio runtime with I/O and time. It returns when the port and the directory
    /// are open, before there is a leader. Writes and reads wait for one, and so does
    /// [`ready`](crate::Roster::ready). If the cluster refuses this member, they fail with the
    /// reason.
    pub async fn start(settings: Settings) -> Result<Self, Error> {
        Self::start_with(settings, First::of::<A>(None)).await
    }

    /// The `host:port` at which others reach this member.
    pub fn address(&self) -> String {
        // The start has checked it.
        self.local().settings.address().unwrap_or_default()
    }

    async fn start_with(settings: Settings, first: First) -> Result<Self, Error> {
        let (started, calls, link) = on_tcp(settings, first, State::of::<A>, A::VERSION).await?;
        let member = Self::joined(started, link, SessionLimits::default());
        let serve = calls.serve(answerer(&member));
        member.local().link.env.spawn(Box::pin(serve));
        Ok(member)
    }

    fn joined((node, gate, settings): Started, link: Link, limits: SessionLimits) -> Self {
        let shared = Arc::new(settings.clone());
        let member = Self::around(node, link, shared, settings.contacts(), limits);
        let local = Arc::clone(member.local());
        member.local().spawn(take_part(local, settings, gate));
        member
    }
}

/// Gets the member a vote, and helps its node to reach the others.
fn take_part(local: Arc<Local>, settings: Settings, gate: Gate) -> Boxed<'static, ()> {
    Box::pin(async move {
        local.suggest_addresses(&settings.founders);
        let join = async {
            let itself = settings.replaces_itself.then_some(settings.id);
            let replaces = settings.replaces.or(itself);
            let version = local.announced_version();
            // The start has seen the cluster, which may be gone before a second look.
            let has_seen =
                settings.beginning == Beginning::Skipped && settings.founding == Founding::Never;
            if settings.is_founder() && !settings.may_join() && !local.roster.was_added().await {
                return;
            }
            local.roster.want_vote();
            loop {
                if settings.is_founder() && !has_seen {
                    await_cluster(&local, &settings).await;
                    if settings.prepares() && is_new(&local) {
                        let why = "another member has a cluster, so no backup or first state is used. Start this member again to \
                                   join it, or stop that cluster first";
                        return local.roster.refuse(why.to_owned()).await;
                    }
                    gate.open();
                }
                let Ok(address) = settings.address() else {
                    return;
                };
                tokio::select! {
                    biased;
                    () = local.roster.join(&address, version, replaces, &gate) => return,
                    () = await_no_cluster(&local, &settings) => {}
                }
                if has_seen {
                    let why = "the cluster that it has found is gone. Start it again to use its backup or first state";
                    return local.roster.refuse(why.to_owned()).await;
                }
            }
        };
        let guard = refuse_empty_founding(&local, &settings);
        tokio::join!(join, guard, find_members(&local, &settings.join));
    })
}

fn on_tcp(
    mut settings: Settings,
    first: First,
    state: fn() -> State,
    version: u32,
) -> Boxed<'static, Result<(Started, quorate_tcp::TcpCalls, Link), Error>> {
    Box::pin(async move {
        let port = tcp::bind(&mut settings).await?;
        // Reading the log and restoring the state can take minutes. A panic of the application is
        // passed to the caller, unlike in a host of groups, where it must end only one group.
        let (log, has_value) = (LogOptions::default(), first.value.is_some());
        let open = move || Directory::open(settings, port.node_env, log, has_value);
        let mut directory = blocking(&port.link.env, open).await?;
        directory.refuse_second_cluster(&port.link).await?;
        directory.ask_others(&port.link).await;
        let started = blocking(&port.link.env, move || {
            let started = {
                let _inside = port.thread.runtime().enter();
                directory.start(first, port.transport, state(), version)?
            };
            on_node!(&started.0, |node| port.thread.end_with(node.failed()));
            Ok(started)
        });
        Ok((started.await?, port.calls, port.link))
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

impl World {
    /// [`Member::start`], or with `first` [`Member::found`], without sockets and threads. Pass the
    /// calls that arrive to [`answerer`].
    pub async fn start<A: Stored>(
        self,
        settings: Settings,
        transport: impl Transport<Message = Message> + Send + 'static,
        first: Option<A>,
    ) -> Result<Member<A>, Error> {
        let state = match State::of::<A>() {
            State::OnDisk(_) => {
                let state = Durable::new(|directory| {
                    let mut replica = Replica::open::<A>(directory)?;
                    replica.notes.replaces_early = true;
                    Ok(replica)
                });
                State::OnDisk(state.sync_every_bytes(self.sync_every_bytes))
            }
            in_memory => in_memory,
        };
        let link = Link {
            env: Arc::clone(&self.env),
            calls: self.calls,
            group: None,
            timeout: settings.timeout,
        };
        let mut directory = Directory::open(settings, self.env, self.log, first.is_some())?;
        directory.refuse_second_cluster(&link).await?;
        directory.ask_others(&link).await;
        let started = directory.start(First::of(first), transport, state, A::VERSION)?;
        Ok(Member::joined(started, link, self.sessions))
    }
}
