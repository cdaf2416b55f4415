//! Starting a member. The [`machine`] decides, and the other files execute its actions.

mod desk;
mod directory;
mod disk;
pub mod duplicate;
mod first;
mod front;
pub(crate) mod machine;
pub(crate) mod peers;
pub mod superseded;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use quorate_raft_node::env::Env;
use quorate_raft_node::{Durable, LogOptions, Membership, Message, StoreError, Transport};

pub use self::desk::Desk;
pub(crate) use self::desk::UNLISTED;
use self::directory::Directory;
pub use self::disk::{begin_bootstrap, end_bootstrap};
pub(crate) use self::first::First;
use self::front::Front;
use self::machine::{Action, Event, Joined, Phase, Refusal, Role};
use self::peers::ask;
use crate::backup::blocking;
use crate::calls::{Answerer, Boxed, Calls, Link};
use crate::entry::SessionLimits;
use crate::local::Local;
use crate::member::answerer;
use crate::replica::{Node, Replica, State, new_state};
use crate::roster::{Applicant, Gate};
use crate::{Error, Handles, Member, Settings, Stored, tcp};

/// A Raft node that has just started.
struct Started {
    node: Node,
    gate: Gate,
    settings: Settings,
}

/// A start that has failed.
#[derive(Debug)]
#[allow(missing_docs)]
pub struct Unstarted {
    pub error: Error,
    /// `None` if the settings or the files are unusable.
    pub refusal: Option<Refusal>,
}

impl From<Error> for Unstarted {
    fn from(error: Error) -> Self {
        let refusal = None;
        Self { error, refusal }
    }
}

impl From<Unstarted> for Error {
    fn from(unstarted: Unstarted) -> Self {
        unstarted.error
    }
}

impl<A: Stored> Member<A> {
    /// The `host:port` at which others reach this member.
    pub fn address(&self) -> String {
        // The start has checked it.
        self.local().settings.address().unwrap_or_default()
    }

    pub(crate) async fn start_with(settings: Settings, first: First) -> Result<Self, Error> {
        let OnTcp {
            started,
            front,
            link,
        } = on_tcp(settings, first, new_state::<A>).await?;
        Ok(Self::running(
            started,
            &front,
            link,
            SessionLimits::default(),
        ))
    }

    fn running(started: Started, front: &Front, link: Link, limits: SessionLimits) -> Self {
        let contacts = started.settings.contacts();
        let settings = Arc::new(started.settings);
        let member = Self::around(started.node, link, settings, contacts, limits);
        let local = member.local();
        local.roster.begin(&front.desk);
        local.suggest_addresses(&local.settings.founders);
        front.hand_over(Arc::new(answerer(&member)));
        let desk = Arc::clone(&front.desk);
        local.spawn_supervised(stop_if_superseded(Arc::clone(local), Arc::clone(&desk)));
        let actions = follow(Arc::clone(local), Arc::clone(&desk), started.gate);
        local.spawn_supervised(Box::pin(async move {
            tokio::join!(biased; actions, desk.report_absent_founders());
        }));
        member
    }
}

/// A node, and what answers and makes its calls.
struct OnTcp {
    started: Started,
    front: Arc<Front>,
    link: Link,
}

fn on_tcp(
    mut settings: Settings,
    first: First,
    state: fn(&Handles) -> Result<State, StoreError>,
) -> Boxed<'static, Result<OnTcp, Error>> {
    Box::pin(async move {
        settings.check()?;
        let port = tcp::bind(&mut settings).await?;
        // This compares a first state with the default, which can take long.
        let new = move || Directory::new(settings, first, port.node_env, LogOptions::default());
        let directory = blocking(&port.link.env, new).await;
        let front = Front::new(&directory, &port.link);
        let answer = front.answerer();
        let serve = port.calls.serve(move |from, bytes| answer(from, bytes));
        port.link.env.spawn(Box::pin(serve));
        let (directory, role) = decide(directory, &front.desk, &port.link).await?;
        // Restoring the state can take minutes. A panic of the application is passed to the caller,
        // unlike in a host of groups, where it must end only one group.
        let started = blocking(&port.link.env, move || {
            let started = {
                let _inside = port.thread.runtime().enter();
                let state = state(&directory.settings.handles).map_err(Error::of_handles)?;
                directory.start_node(role, port.transport, state)?
            };
            port.thread.end_with(started.node.failed());
            Ok::<_, Error>(started)
        });
        Ok(OnTcp {
            started: started.await?,
            front,
            link: port.link,
        })
    })
}

/// Executes the actions before the start of the Raft node.
async fn decide(
    mut directory: Directory,
    desk: &Desk,
    link: &Link,
) -> Result<(Directory, Role), Unstarted> {
    loop {
        let action = desk.next(link).await;
        match action.expect("a start ends with a node or a refusal") {
            Action::StartNode(role) => return Ok((directory, role)),
            Action::Stop(refusal) => {
                return Err(Unstarted {
                    error: directory.explain(refusal.clone()),
                    refusal: Some(refusal),
                });
            }
            Action::Wait(why) => desk.wait(why),
            Action::FindCopy { address } => {
                let card = ask(&link.env, link, address).await.card;
                let disk = card.ok().and_then(|card| match card.phase {
                    Phase::Member(cluster) => cluster.disk,
                    _ => None,
                });
                desk.handle(Event::FoundCopy(disk.is_some() && disk == directory.disk()));
            }
            on_disk => {
                let execute = move || directory.execute(on_disk).map(|event| (directory, event));
                let event;
                (directory, event) = blocking(&link.env, execute).await?;
                desk.note_former_members(&directory.former);
                desk.handle(event);
            }
        }
    }
}

/// Executes the actions for a running node.
fn follow(local: Arc<Local>, desk: Arc<Desk>, gate: Gate) -> Boxed<'static, ()> {
    Box::pin(async move {
        let roster = &local.roster;
        let settings = &local.settings;
        let address = settings.address().unwrap_or_default();
        let itself = settings.replaces_itself.then_some(settings.id);
        let mut replaces = settings.replaces.or(itself);
        while let Some(action) = desk.next(&local.link).await {
            match action {
                Action::Join { through, .. } => {
                    roster.ask_through(through);
                    let applicant = Applicant {
                        address: &address,
                        data: &settings.data,
                        version: local.announced_version(),
                        replaces,
                        is_read_replica: settings.read_replica,
                    };
                    let joined = roster.try_to_join(applicant, &gate).await;
                    // By the next request for a vote, the replaced id may be a member again.
                    if joined == Joined::Done {
                        replaces = itself;
                    }
                    desk.handle(Event::Joined(joined));
                }
                Action::Campaign => drop(local.node.campaign().await),
                Action::Allow(founding) => local.node.set_founding(founding),
                Action::OpenGate => gate.open(),
                Action::Suggest { id, address } => local.suggest_addresses(&[(id, address)].into()),
                Action::Announce { through } => {
                    if let Some(is_listed) = roster.announce(&address, through).await {
                        desk.note_listing(is_listed);
                    }
                }
                Action::FinishBootstrap => {
                    let env = &local.link.env;
                    let data = settings.data.clone();
                    let files = Arc::clone(env.files());
                    // After a failure, the next start removes the file.
                    let _ = blocking(env, move || end_bootstrap(&*files, &data)).await;
                }
                Action::Wait(why) => roster.note_delay(why),
                Action::Stop(refusal) => {
                    let text = directory::advice(settings, refusal.clone());
                    return roster.refuse(refusal, text).await;
                }
                other => unreachable!("{other:?} precedes the start of the node"),
            }
        }
    })
}

fn stop_if_superseded(local: Arc<Local>, desk: Arc<Desk>) -> Boxed<'static, ()> {
    Box::pin(async move {
        let data = &local.settings.data;
        let addresses_of = |members: &Membership, id| {
            Vec::from_iter(members.contact(id).map(|it| it.address.clone()))
        };
        desk.await_successor(&local.link, data, &addresses_of).await;
        let text = superseded::advice(data);
        local.roster.refuse(Refusal::Superseded, text).await;
    })
}

/// Lets the simulator create a cluster in the format that 0.1.0 has left on disk.
pub const fn bootstrap_in_format_1(settings: &mut Settings) {
    settings.bootstraps_format_1 = true;
}

/// What the simulator replaces or makes small.
#[allow(missing_docs)]
pub struct World {
    pub env: Arc<dyn Env>,
    pub calls: Arc<dyn Calls>,
    pub log: LogOptions,
    pub sessions: SessionLimits,
    /// Replaces [`Settings::sync_every_bytes`].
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
        Ok(self.start_serving(settings, transport, first, drop).await?)
    }

    /// Like [`start`](Self::start), but first gives `serve` the function that answers all calls.
    pub async fn start_serving<A: Stored>(
        self,
        mut settings: Settings,
        transport: impl Transport<Message = Message> + Send + 'static,
        first: Option<A>,
        serve: impl FnOnce(Answerer),
    ) -> Result<Member<A>, Unstarted> {
        settings.sync_every_bytes = self.sync_every_bytes;
        settings.check()?;
        let link = Link {
            env: Arc::clone(&self.env),
            calls: self.calls,
            group: None,
            timeout: settings.timeout,
        };
        let directory = Directory::new(settings, First::of(first), self.env, self.log);
        let front = Front::new(&directory, &link);
        serve(front.answerer());
        let (directory, role) = decide(directory, &front.desk, &link).await?;
        let handles = directory.settings.handles.clone();
        let state = match new_state::<A>(&handles).map_err(Error::of_handles)? {
            State::OnDisk(_) => {
                let state = Durable::new(move |directory| {
                    let mut replica = Replica::open::<A>(directory, &handles)?;
                    replica.notes.replaces_early = true;
                    Ok(replica)
                });
                State::OnDisk(state)
            }
            in_memory => in_memory,
        };
        let started = directory.start_node(role, transport, state)?;
        Ok(Member::running(started, &front, link, self.sessions))
    }
}
