//! A member without the types of its application: it writes and reads through the node in this
//! process.

mod hold;
mod writes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::{Membership, NodeId, ReadAt, ReadFailed, ReadLevel, Thread};
use tokio::sync::watch;

pub(crate) use self::hold::{News, Programs};
use crate::audience::Audience;
use crate::calls::{Boxed, Link};
use crate::entry::{Command, Purpose};
use crate::erased::Erased;
use crate::format::{Format, Seen};
use crate::replica::{Node, Replica};
use crate::roster::Facts;
use crate::serve::Clients;
use crate::survey::{Calendar, Estimate};
use crate::writer::{Missed, Retries, Writer};
use crate::{Error, Roster, Settings, Stored, codec};

type ErasedView = dyn Fn(&Replica, ReadAt) -> Erased + Send + Sync;
type ErasedViewOnce = dyn FnOnce(&Replica, ReadAt) -> Erased + Send;

/// What a member needs from the types of its application, outside of the state.
pub(crate) struct Program {
    pub(crate) version: u32,
    pub(crate) is_in_memory: bool,
    pub(crate) check: fn(Bytes, Purpose) -> Result<Command, String>,
    loss: fn(&[u8]) -> String,
    shape: fn(&[u8]) -> Option<u64>,
}

impl Program {
    pub(crate) fn of<A: Stored>() -> Self {
        Self {
            version: A::VERSION.max(1),
            is_in_memory: A::IN_MEMORY.is_some(),
            check: Command::check::<A>,
            loss: Command::loss::<A>,
            shape: codec::shape::<A::Command>,
        }
    }
}

/// What a process knows about the others. The groups of a host share it.
#[derive(Clone, Default)]
pub(crate) struct Others {
    pub(crate) programs: Programs,
    pub(crate) calendar: Calendar,
}

pub(crate) struct Local {
    pub(crate) program: Program,
    pub(crate) node: Node,
    pub(crate) admin: crate::admin::State,
    pub(crate) roster: Roster,
    pub(crate) link: Link,
    /// Those of the member, or of its host.
    pub(crate) settings: Arc<Settings>,
    /// The fencing token, while this member leads.
    pub(crate) token: watch::Sender<Option<u64>>,
    pub(crate) format: Seen,
    /// The highest version of the cluster that a write has read from the state.
    reached: AtomicU32,
    pub(crate) programs: Programs,
    pub(crate) clients: Clients,
    calendar: Calendar,
    pub(crate) estimate: Estimate,
    writer: Writer,
    has_caught_up: AtomicBool,
}

impl Local {
    pub(crate) fn new(
        program: Program,
        node: Node,
        link: Link,
        settings: Arc<Settings>,
        contacts: Vec<String>,
        others: Others,
    ) -> Self {
        let reader = node.clone();
        let roster = Roster::new(&node, link.clone(), contacts).with_facts(Arc::new(move || {
            let reader = reader.clone();
            let facts = |replica: &Replica, _| Facts {
                token: replica.control.token(),
                has_bundles: replica.control.has_bundles(),
            };
            Box::pin(async move { read_rarely(&reader, ReadLevel::Local, facts).await })
        }));
        Self {
            roster: roster.with_host(Arc::clone(&settings)),
            admin: crate::admin::State::default(),
            node,
            link,
            settings,
            token: watch::Sender::new(None),
            program,
            format: Seen::default(),
            reached: AtomicU32::new(1),
            programs: others.programs,
            clients: Clients::default(),
            calendar: others.calendar,
            estimate: Estimate::default(),
            writer: Writer::default(),
            has_caught_up: AtomicBool::new(false),
        }
    }

    /// Runs a task until the node has ended. So a task that holds a handle keeps nothing alive
    /// after that.
    pub(crate) fn spawn(&self, task: Boxed<'static, ()>) {
        self.link.env.spawn(self.until_ended(task));
    }

    /// Cancels `task` when the node ends.
    pub(crate) fn until_ended(&self, task: Boxed<'static, ()>) -> Boxed<'static, ()> {
        let ended = Box::pin(self.node.failed());
        Box::pin(async move {
            tokio::select! {
                biased;
                _ = ended => {}
                () = task => {}
            }
        })
    }

    /// Like [`spawn`](Self::spawn), for a task whose panic must stop the member.
    pub(crate) fn spawn_supervised(&self, task: Boxed<'static, ()>) {
        self.spawn(self.node.supervise(task));
    }

    /// Offers the addresses of the settings to the node, or to its whole host.
    pub(crate) fn suggest_addresses(&self, addresses: &BTreeMap<NodeId, String>) {
        for (&id, address) in addresses.iter().filter(|(id, _)| **id != self.roster.id()) {
            self.node.suggest_address(id, address.clone());
        }
    }

    /// The members, and their addresses. A new cluster has not recorded those of its initial
    /// members.
    pub(crate) fn members(&self) -> (Membership, BTreeMap<NodeId, String>) {
        let members = self.roster.status().raft.membership;
        let place = |id: &NodeId| {
            let recorded = members.contact(*id).map(|contact| &contact.address);
            let recorded = recorded.filter(|address| !address.is_empty());
            Some((
                *id,
                recorded.or_else(|| self.settings.founders.get(id))?.clone(),
            ))
        };
        let places = members.members().iter().filter_map(place).collect();
        (members, places)
    }

    pub(crate) fn announced_version(&self) -> u32 {
        self.settings.held(self.program.version)
    }

    /// Retries until the timeout. `view` runs again if a majority does not confirm its first run.
    pub(crate) fn read<R: Send + 'static>(
        &self,
        level: ReadLevel,
        view: impl Fn(&Replica, ReadAt) -> R + Send + Sync + 'static,
        timeout: Duration,
    ) -> impl Future<Output = Result<R, Error>> + Send {
        self.read_on(Thread::Apply, level, view, timeout)
    }

    pub(crate) async fn read_on<R: Send + 'static>(
        &self,
        thread: Thread,
        level: ReadLevel,
        view: impl Fn(&Replica, ReadAt) -> R + Send + Sync + 'static,
        timeout: Duration,
    ) -> Result<R, Error> {
        let mut retries = Retries::local(&self.link, timeout);
        if level == ReadLevel::Local {
            self.catch_up(Audience::User, timeout).await?;
        }
        let view = Arc::new(view);
        let attempt = |patience| {
            self.attempt_read_on(thread, Audience::User, level, Arc::clone(&view), patience)
        };
        retries.repeat(attempt).await
    }

    /// Like [`attempt_read_on`](Self::attempt_read_on), for rare reads. It allocates more, and adds
    /// almost no code.
    pub(crate) async fn attempt_read<R: Send + 'static>(
        &self,
        audience: Audience,
        level: ReadLevel,
        view: Arc<impl Fn(&Replica, ReadAt) -> R + Send + Sync + 'static>,
        patience: Duration,
    ) -> Result<R, Missed> {
        let view = Box::new(move |replica: &Replica, at| Erased::new(view(replica, at)));
        let read = self.attempt_erased_read(audience, level, view, patience);
        read.await.map(Erased::open)
    }

    fn attempt_erased_read(
        &self,
        audience: Audience,
        level: ReadLevel,
        view: Box<ErasedView>,
        patience: Duration,
    ) -> Boxed<'_, Result<Erased, Missed>> {
        Box::pin(self.attempt_read_on(Thread::Apply, audience, level, Arc::new(view), patience))
    }

    /// Fails until the first leader has settled the first state.
    pub(crate) async fn attempt_read_on<R: Send + 'static>(
        &self,
        thread: Thread,
        audience: Audience,
        mut level: ReadLevel,
        view: Arc<impl Fn(&Replica, ReadAt) -> R + Send + Sync + 'static>,
        patience: Duration,
    ) -> Result<R, Missed> {
        let deadline = self.link.env.now().saturating_add(patience);
        while self.may_answer(audience) {
            let view = Arc::clone(&view);
            let view = move |replica: &mut Replica, at| {
                (replica.control.format() != Format::Unset).then(|| view(replica, at))
            };
            let read = self.node.read_on(thread, level, view);
            match self.link.env.timeout_at(deadline, read).await {
                _ if !self.may_answer(audience) => break,
                Ok(Ok(value)) => return value.ok_or_else(|| Missed::NotDone(self.no_leader())),
                Ok(Err(ReadFailed::NotLeader { .. })) if level != ReadLevel::Anywhere => {
                    level = ReadLevel::Anywhere;
                }
                Ok(Err(failed)) => {
                    let left = deadline.since(self.link.env.now());
                    return Err(self.missed_read(failed, left).await);
                }
                Err(_) => {
                    let id = self.roster.id();
                    let why = format!("{id} has not answered a read within {patience:.1?}");
                    return Err(self.unanswered(why));
                }
            }
        }
        Err(self.refusal().await)
    }

    /// A rare read for [`Audience::Maintenance`].
    pub(crate) async fn read_once<R: Send + 'static>(
        &self,
        level: ReadLevel,
        view: impl FnOnce(&Replica, ReadAt) -> R + Send + 'static,
    ) -> Result<R, ReadFailed> {
        read_rarely(&self.node, level, view).await
    }

    pub(crate) async fn missed_read(&self, failed: ReadFailed, limit: Duration) -> Missed {
        match failed {
            ReadFailed::Stopped => Missed::Final(self.roster.end_within(limit).await),
            ReadFailed::Overloaded => Missed::Final(Error::NotDone(failed.to_string())),
            _ => Missed::NotDone(self.no_leader()),
        }
    }

    /// After a start, the state is that of the last snapshot or sync. Waits until it has been
    /// current once.
    pub(crate) fn catch_up(
        &self,
        audience: Audience,
        timeout: Duration,
    ) -> Boxed<'_, Result<(), Error>> {
        Box::pin(async move {
            if self.has_caught_up.load(Ordering::Relaxed) {
                return Ok(());
            }
            let view = &Arc::new(|_: &Replica, at: ReadAt| at.staleness);
            let mut retries = Retries::local(&self.link, timeout);
            let deadline = retries.deadline();
            let attempt = |_| async move {
                let left = || deadline.since(self.link.env.now());
                let read = |level| self.attempt_read(audience, level, Arc::clone(view), left());
                if read(ReadLevel::Local).await?.is_none() {
                    read(ReadLevel::Anywhere).await?;
                }
                Ok(())
            };
            retries.repeat(attempt).await?;
            self.has_caught_up.store(true, Ordering::Relaxed);
            Ok(())
        })
    }

    /// Adds the cause to `why`, if this member knows it.
    pub(crate) fn unanswered(&self, why: String) -> Missed {
        Missed::Unknown(match self.roster.hindrance() {
            Some(cause) => format!("{why}: {cause}"),
            None => why,
        })
    }

    fn no_leader(&self) -> String {
        if let Some(why) = self.roster.hindrance() {
            return why;
        }
        format!(
            "{} reached no leader that had room. Check that a majority of the members runs",
            self.roster.id()
        )
    }
}

/// Like `Node::read`. It allocates more, and adds almost no code.
async fn read_rarely<R: Send + 'static>(
    node: &Node,
    level: ReadLevel,
    view: impl FnOnce(&Replica, ReadAt) -> R + Send + 'static,
) -> Result<R, ReadFailed> {
    fn read(
        node: &Node,
        level: ReadLevel,
        view: Box<ErasedViewOnce>,
    ) -> Boxed<'static, Result<Erased, ReadFailed>> {
        Box::pin(node.read(level, view))
    }
    let view = Box::new(|replica: &Replica, at| Erased::new(view(replica, at)));
    read(node, level, view).await.map(Erased::open)
}
