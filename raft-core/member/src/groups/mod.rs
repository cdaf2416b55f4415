//! Many groups in one process.
//!
//! The [`table`] has this host's copies. Hosts call each other ([`requests`]) to [`create`] a group
//! and for [`moves`], to [`replace`] [`losses`], and to find [`successors`]. Creations and
//! replacements take [`turns`]. After its start, a host calls the [`roll`] for its [`readiness`].
//! Operators get its [`status`]. For all its groups, it asks who the [`readers`] of bundles are.

mod create;
mod events;
mod losses;
mod moves;
mod readers;
mod readiness;
mod record;
mod replace;
mod requests;
mod roll;
pub(crate) mod simulated;
mod status;
mod successors;
mod table;
mod turns;

use std::fmt;
use std::future::pending;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use quorate_raft_node::{GroupId, Host, HostOptions, NodeId, Parcel};
use quorate_tcp::{CallError, TcpCalls};
use tokio::sync::watch;

use self::create::Source;
pub(crate) use self::moves::{await_state, invite};
use self::table::{Table, blocking};
use crate::backup::Scratch;
use crate::calls::{self, Request, Topic};
use crate::raft_thread::RaftThread;
use crate::tcp::{self, Port};
use crate::{Error, Member, Settings, Stored};

#[doc = include_str!("groups.md")]
pub struct Groups<A> {
    table: Arc<Table<A>>,
    /// The host stops when this is true, or when the last clone is dropped.
    stop: watch::Sender<bool>,
    /// Closed when the host has stopped.
    running: watch::Receiver<()>,
}

impl<A: Stored> Groups<A> {
    /// Opens the host, and restarts all groups in its directory. Call it inside a tokio runtime
    /// with I/O and time.
    ///
    /// [`Settings::founders`] is the table of the hosts' addresses. It bootstraps nothing, and may
    /// differ between hosts and between starts. `join` and `replaces` must be empty, and `founding`
    /// is ignored. `tune` changes the options of every group, from the defaults of a host: an
    /// election timeout of 2 s and a heartbeat every 400 ms. All hosts need the same two times.
    ///
    /// A group whose state cannot be opened does not fail the call.
    /// [`next_event`](Self::next_event) reports it, and the host is not [ready](Self::ready). A
    /// directory with the groups of another host fails the call.
    pub async fn open(mut settings: Settings) -> Result<Self, Error> {
        if !settings.join.is_empty() || settings.replaces.is_some() {
            return Err(Error::Start(
                "a host of groups joins nothing by itself. Unset `join` and `replaces`, and move \
                 groups to it with `change`"
                    .to_owned(),
            ));
        }
        if settings.init != crate::InitMode::Auto {
            let why =
                "a host of groups creates a group only in `create`. Unset `init` (QUORATE_INIT)";
            return Err(Error::Start(why.to_owned()));
        }
        if settings.read_replica {
            let why = "a host of groups has no read replicas. Unset `read_replica` \
                       (QUORATE_READ_REPLICA)";
            return Err(Error::Start(why.to_owned()));
        }
        if settings.restore.is_some() {
            return Err(Error::Start(
                "a host of groups restores no backup at its start. Unset `restore`, and call \
                 `Groups::restore`"
                    .to_owned(),
            ));
        }
        let port = tcp::bind(&mut settings).await?;
        let mut options = HostOptions::new(settings.id);
        settings.fill_host(&mut options, A::VERSION)?;
        blocking(move || Self::open_on(port, options, settings)).await
    }

    fn open_on(
        port: Port<Parcel>,
        options: HostOptions,
        settings: Settings,
    ) -> Result<Self, Error> {
        let thread = port.thread;
        let env = Arc::clone(&port.link.env);
        let of_groups = options.groups.clone();
        let host = {
            let _inside = thread.runtime().enter();
            Host::open_in(port.node_env, &settings.data, options, port.transport)
        };
        let host = host.map_err(Error::of_start)?;
        Scratch::clean(&*env, &settings.data);
        let table = Table::open(host, port.link, &settings, of_groups)?;
        let run = |table, stopped| run(table, port.calls, thread, stopped);
        Ok(Self::spawn(table, run))
    }

    /// Starts the task of the host, which ends after its receiver has seen the stop.
    fn spawn<F: Future<Output = ()> + Send + 'static>(
        table: Arc<Table<A>>,
        run: impl FnOnce(Arc<Table<A>>, watch::Receiver<bool>) -> F,
    ) -> Self {
        let (stop, stopped) = watch::channel(false);
        let (alive, running) = watch::channel(());
        let run = run(Arc::clone(&table), stopped);
        table.link.env.spawn(Box::pin(async move {
            run.await;
            drop(alive);
        }));
        Self {
            table,
            stop,
            running,
        }
    }

    /// Creates a group on `hosts`, with `first` as its state. Call it on the first of `hosts`. The
    /// others must run, and be in this host's [`Settings::founders`]. The call returns when all of
    /// them have the state and vote.
    ///
    /// `first` can have any size. For a state on disk, open it in a directory of your own, and
    /// delete that directory after the call. The host ends its open transaction with
    /// [`Stored::commit`], and takes a [`Stored::copy`]. The `Default` of a state in memory gets
    /// the [migrations](crate::App::upgrade). Any other state must be one of the announced version.
    /// So for a new state on disk, use [`create_empty`](Self::create_empty).
    ///
    /// A repeated call with the same `hosts` returns the existing group, and drops `first`. That
    /// works on every host that has the group, and adds the hosts that are still missing.
    ///
    /// | error | meaning |
    /// |---|---|
    /// | [`Error::NotDone`] | until the timeout, a host did not answer, or this one was [busy with other groups](Self#limits). Nothing was created |
    /// | [`Error::Refused`] | `hosts` is wrong, or one of them has a lower [`App::VERSION`](crate::App::VERSION), or has or had another group with this id, or this host has [lost its copy](Self#lost-copies) |
    /// | [`Error::Unknown`] | the group exists, but a host has not joined until the timeout. This host keeps trying, also after a restart. Repeat the call to wait longer, or add another host in its place with [`change`](crate::Roster::change) |
    /// | [`Error::Removed`] | a group with this id was here, and has moved away or was deleted. Use another id |
    /// | [`Error::Start`], [`Error::Fault`] | the state cannot be saved or opened here |
    ///
    /// Use each id once: the call asks only `hosts`, and they permanently remember each id that
    /// they had. An invitation that has come to nothing does not count. The group accepts commands
    /// before the call returns, while it has fewer copies than hosts.
    ///
    /// The group has its own [format](crate#formats), and the version that its first host
    /// announces. An older host refuses to take part, so during an upgrade a move can be refused
    /// too. No migration up to that version runs on a given state, so split only a group that has
    /// reached it.
    pub async fn create(
        &self,
        id: GroupId,
        hosts: &[NodeId],
        first: A,
    ) -> Result<Member<A>, Error> {
        self.table.create(id, hosts, Source::Value(first)).await
    }

    /// Like [`create`](Self::create), with a new state in memory or on disk. The host opens it, and
    /// runs the [migrations](crate::App::upgrade), as [`Member::start`] does.
    pub async fn create_empty(&self, id: GroupId, hosts: &[NodeId]) -> Result<Member<A>, Error> {
        self.table.create(id, hosts, Source::Empty).await
    }

    /// Like [`create`](Self::create), with the state in a [backup](Member::backup) of a group or of
    /// a cluster. The file must be on this host. A state on disk needs room for two copies.
    ///
    /// **The id must be new to all of `hosts`**, so it differs from that of the group that was
    /// saved. Otherwise the call is refused, also when it is repeated. After [`Error::Unknown`],
    /// the group exists, and this host keeps adding the others. [Delete](Self::delete) the old
    /// group once the call has succeeded, or clients that use its id keep writing to it.
    ///
    /// The writers keep their [numbers](crate::App::number) as of the backup. A backup of an older
    /// [`App::VERSION`](crate::App::VERSION) gets its migrations before the group takes a command.
    /// Fencing tokens continue as after [`Settings::restore`].
    pub async fn restore(
        &self,
        id: GroupId,
        hosts: &[NodeId],
        backup: impl AsRef<Path>,
    ) -> Result<Member<A>, Error> {
        let backup = Source::Backup(backup.as_ref().to_owned());
        self.table.create(id, hosts, backup).await
    }

    /// This host's member of a group, if it runs.
    pub fn get(&self, id: GroupId) -> Option<Member<A>> {
        self.table.member(id).ok()
    }

    /// The id of this host. It is also that of its member in each group.
    pub fn id(&self) -> NodeId {
        self.table.host.id()
    }

    /// The groups of which this host has a copy, sorted by id. This includes copies that have
    /// failed.
    pub fn ids(&self) -> Vec<GroupId> {
        self.table.all().iter().map(|group| group.id).collect()
    }

    /// The [verdict](crate::Roster::verdict) of each group on this host, sorted by id. That of a
    /// failed or [lost](Self#lost-copies) copy names the cause. No idle group wakes.
    ///
    /// Only the groups that this host leads have a full verdict. [`Admin::summary`] asks all hosts.
    ///
    /// [`Admin::summary`]: crate::Admin::summary
    pub async fn verdicts(&self) -> Vec<(GroupId, crate::Verdict)> {
        let copies = self.table.judge_copies().await.into_iter();
        copies.map(|(id, (_, verdict))| (id, verdict)).collect()
    }

    /// Waits until the host is ready: its copies run, each has caught up once since the host
    /// started, and none is [lost](Self#lost-copies). The call wakes no idle group.
    ///
    /// | error | meaning |
    /// |---|---|
    /// | [`Error::NotDone`] | the host is not ready after [`Settings::timeout`], or was shut down. The text says what it waits for |
    /// | [`Error::Start`], at once | a copy has failed before it had caught up, for example because this program cannot read its state or its log. The text names the group |
    /// | [`Error::Fault`], at once | the log of the host has failed |
    ///
    /// # A host without data
    ///
    /// An empty host cannot tell whether it has lost copies. So it waits until all other hosts in
    /// [`Settings::founders`] have answered, also at the first start of a new set of hosts. After
    /// five election timeouts it does without one of them, if a host that has groups answers. It
    /// learns only of the groups that run on a host that answers.
    ///
    /// # Trouble elsewhere
    ///
    /// One bad group must not take all hosts out of service. So these leave the host ready, and
    /// only [`verdicts`](Self::verdicts) and [`Admin::summary`](crate::Admin::summary) show them:
    ///
    /// * A copy fails or loses its leader after it has caught up, or it has
    ///   [diverged](Member::verify).
    /// * A copy cannot catch up, because its group runs on no majority of its voters. A silent host
    ///   counts as missing after five election timeouts, if a majority of the hosts answers.
    /// * A [recovery](crate::Roster::recover) has given a copy up.
    /// * A copy receives its state, because its group is being created or moves here.
    pub async fn ready(&self) -> Result<(), Error> {
        let mut stopped = self.stop.subscribe();
        tokio::select! {
            biased;
            _ = stopped.wait_for(|is_stopped| *is_stopped) => {
                Err(Error::NotDone("the host was shut down".to_owned()))
            }
            ready = self.table.await_readiness() => ready,
        }
    }

    /// Transfers the leadership of this host's groups to other hosts. Until
    /// [`undrain`](Self::undrain) or a restart, this host leads a group only if no other voter can
    /// lead it. The host still votes, and serves calls.
    ///
    /// Returns when no group with other voters is led here, or after [`Settings::timeout`]. The
    /// result has the groups that are still led here. They move as soon as they can.
    pub async fn drain(&self) -> Vec<GroupId> {
        self.table.drain().await
    }

    /// Ends a [`drain`](Self::drain).
    pub fn undrain(&self) {
        self.table.set_drained(false);
    }

    /// Waits until a group starts or ends on this host, and returns its member or the cause of its
    /// end. `None` after a shutdown.
    ///
    /// The first events name the groups that [`open`](Self::open) has found. [`Error::Removed`]
    /// means that the copy is deleted. After any other error, the copy stays, and the next `open`
    /// starts it again. A [lost copy](Self#lost-copies) is reported as [`Error::Start`], unless an
    /// empty member runs in its place.
    ///
    /// At most one event waits for each group, and it has the newest state. So a slow reader misses
    /// steps, but never keeps a wrong view: a member replaces the one before. If more than 1,024
    /// events wait, a group that has come and gone between two calls has none. Each event goes to
    /// one caller, and dropping the future loses none.
    pub async fn next_event(&self) -> Option<(GroupId, Result<Member<A>, Error>)> {
        let mut stopped = self.stop.subscribe();
        loop {
            let id = tokio::select! {
                biased;
                _ = stopped.wait_for(|is_stopped| *is_stopped) => return None,
                id = self.table.events.next() => id,
            };
            match self.table.get(id).map(|group| group.member()) {
                // The copy is being deleted. The end of that causes another event.
                Some(Err(Error::Removed)) => {}
                Some(member) => return Some((id, member)),
                None => return Some((id, self.table.member(id))),
            }
        }
    }

    /// Stops this host's member of a group, and deletes its copy **without asking the group**.
    /// Succeeds for an unknown id, too.
    ///
    /// To delete a group, call it on each of its hosts. To take one host out of a group, use
    /// [`change`](crate::Roster::change). A host without a copy does not remember the call, and may
    /// be replacing a lost one. So repeat the calls until no host has the id in [`ids`](Self::ids).
    ///
    /// # Copies that stay
    ///
    /// A host that was removed while it was down deletes its copy by itself. For that, it must
    /// reach a member that it knew, or a host in its [`Settings::founders`] that has the group. It
    /// asks every five election timeouts. A host that was invited and never added deletes its empty
    /// copy after [`Settings::timeout`], if its settings have a current address of one of the
    /// group's hosts.
    ///
    /// A [recovery](crate::Roster::recover) may be a mistake, so the hosts that it has given up
    /// keep their copies. After a recovery, so does a removed host whose copy does not open. Use
    /// this call for these. A copy that was given up ends with [`Error::Start`] when it reaches the
    /// recovered group, and starts again only after `quorate members undo-recovery DIR`.
    pub async fn delete(&self, id: GroupId) -> Result<(), Error> {
        match self.table.get(id) {
            Some(group) => {
                group.phase.send_modify(|phase| phase.is_unwanted = true);
                self.table.delete(&group).await
            }
            None => {
                self.table.losses.forget(id);
                Ok(())
            }
        }
    }

    /// Stops all members, closes the port and unlocks the directory. Leaders first hand over, all
    /// at the same time.
    pub async fn shutdown(&self) {
        self.stop.send_replace(true);
        // Nothing is ever sent, so this ends with an error.
        let _ = self.running.clone().changed().await;
    }

    /// Waits for `stop`, such as `tokio::signal::ctrl_c()`, and then [shuts down](Self::shutdown).
    /// Returns earlier after a shutdown through another handle, but not after the end of a group.
    /// If the log of the host fails, as on a full disk, the call shuts down and returns that
    /// [`Error::Fault`].
    ///
    /// Such a failure ends all groups here, and only the next [`open`](Self::open) starts them. So
    /// let your program exit with the error, and let its supervisor restart it.
    pub async fn try_run_until(&self, stop: impl Future) -> Result<(), Error> {
        let mut failure = self.table.failure.subscribe();
        let failed = async { drop(failure.wait_for(Option::is_some).await) };
        let stop = async {
            tokio::select! {
                biased;
                () = failed => {}
                _ = stop => {}
            }
        };
        let mut running = self.running.clone();
        tokio::select! {
            biased;
            _ = running.changed() => {}
            () = stop => self.shutdown().await,
        }
        self.table.failure.borrow().clone().map_or(Ok(()), Err)
    }
}

async fn run<A: Stored>(
    table: Arc<Table<A>>,
    calls: TcpCalls,
    thread: RaftThread,
    stopped: watch::Receiver<bool>,
) {
    let served = Arc::clone(&table);
    let serve = calls.serve(move |origin, bytes| {
        let table = Arc::clone(&served);
        calls::answer(origin, bytes, |request| route(table, request))
    });
    // Callers get their answers while the leaders hand over.
    tokio::select! {
        biased;
        () = work(table, stopped) => {}
        () = async { serve.await; pending().await } => {}
    }
    drop(thread);
}

/// Sweeps until the stop, and then shuts the host down.
async fn work<A: Stored>(table: Arc<Table<A>>, mut stopped: watch::Receiver<bool>) {
    tokio::select! {
        biased;
        _ = stopped.wait_for(|is_stopped| *is_stopped) => {}
        _ = async { tokio::join!(table.call_the_roll(), table.sweep()) } => {}
        () = table.look_for_successors() => {}
        () = table.ask_about_bundles() => {}
    }
    table.shutdown().await;
}

async fn route<A: Stored>(table: Arc<Table<A>>, request: Request) -> Result<Bytes, CallError> {
    if request.topic == Topic::Clock {
        return table.link.tell_clock(table.host.id());
    }
    if request.topic == Topic::Bundles {
        return table.tell_about_bundles();
    }
    let id = match request.group {
        Some(id) => id,
        None if request.topic == Topic::Admin => return table.answer_operator(&request).await,
        None => return Err(CallError::Refused(status::NAME_A_GROUP.to_owned())),
    };
    if request.topic == Topic::Groups {
        return table.answer(id, request.body()?).await;
    }
    match table.member(id) {
        Ok(member) => member.handle(request).await,
        // The caller tries another host, or this one again.
        Err(Error::Removed) => Err(CallError::NotSent(format!(
            "{id} does not run here, because {} has no copy of it. Check the id and the addresses",
            table.host.id()
        ))),
        Err(end) => Err(CallError::NotSent(format!(
            "{id} does not run here, because its copy has ended: {end}"
        ))),
    }
}

impl<A> Clone for Groups<A> {
    fn clone(&self) -> Self {
        Self {
            table: Arc::clone(&self.table),
            stop: self.stop.clone(),
            running: self.running.clone(),
        }
    }
}

impl<A> fmt::Debug for Groups<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Groups")
            .field("id", &self.table.host.id())
            .finish_non_exhaustive()
    }
}
