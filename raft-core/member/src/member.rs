//! The handle of a member.

use std::convert::Infallible;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::{NodeId, ReadAt, ReadLevel, Thread};
use quorate_tcp::{CallError, Origin};
use tokio::sync::oneshot;
use tracing::Instrument as _;

use crate::audience::Audience;
use crate::calls::{self, Boxed, Link, Request, Topic};
use crate::entry::{Command, Purpose, SessionLimits};
use crate::local::{Local, Others, Program};
use crate::replica::{Node, Replica};
use crate::start::First;
use crate::writer::{self, error_of, read_response};
use crate::{Changes, Error, Roster, Settings, Stored, leading, serve};

/// A running member of a cluster, through which your program writes and reads.
///
/// Raft and its connections have their own thread, so a busy runtime delays calls, but no
/// heartbeat.
///
/// ```
/// # use quorate_raft::{App, Error, Member, ReadLevel, Settings, StoreError};
/// # #[derive(Default, serde::Deserialize, serde::Serialize)]
/// # struct Counter(u64);
/// # impl App for Counter {
/// #     type Command = u64;
/// #     type Response = u64;
/// #     fn apply(&mut self, more: u64) -> Result<u64, StoreError> { self.0 += more; Ok(self.0) }
/// # }
/// # async fn run() -> Result<(), Error> {
/// let counter = Member::<Counter>::start(Settings::from_env()?).await?;
/// counter.write(5).await?;
/// let sum = counter.read(ReadLevel::Linearizable, |counter, _| counter.0).await?;
/// println!("the counter is at {sum}");
/// counter.shutdown().await?;
/// # Ok(())
/// # }
/// ```
///
/// | to | use |
/// |---|---|
/// | start or restart the member | [`start`](Self::start) |
/// | run a command exactly once | [`write`](Self::write), [`write_many`](Self::write_many) |
/// | read the state | [`read`](Self::read), [`query`](Self::query) |
/// | answer a readiness probe | [`ready`](Roster::ready) |
/// | await another leader, or other members | [`wait_for`](Roster::wait_for) |
/// | stop at a signal, or stop now | [`run_until`](Roster::run_until), [`shutdown`](Roster::shutdown) |
/// | add, remove or replace a member | [`change`](Roster::change) |
///
/// The last four rows are methods of [`Roster`], which every `Member` has through `Deref`. The
/// [crate docs](crate) have a complete program, and name the call for each further task.
///
/// Clones are handles of the same member. The member runs until `shutdown`, until its last handle
/// is dropped, or until it fails or is removed.
pub struct Member<A> {
    local: Arc<Local>,
    /// The member stops when this is dropped. The handle of a leader's task has none.
    owner: Option<Arc<oneshot::Sender<Infallible>>>,
    /// The fencing token. Only the handle of a leader's task has one.
    token: Option<u64>,
    /// From [`with_timeout`](Self::with_timeout).
    timed: Option<(Duration, Arc<Roster>)>,
    app: PhantomData<fn() -> A>,
}

impl<A: Stored> Member<A> {
    /// Starts a member. The same call bootstraps a cluster, joins one, replaces a lost member or
    /// restarts: [`Settings`] says which.
    ///
    /// Call it inside a tokio runtime with I/O and time. It returns when the port and the directory
    /// are open, before there is a leader. Writes and reads wait for one, and so does
    /// [`ready`](crate::Roster::ready). If the cluster refuses this member, they fail with the
    /// reason.
    ///
    /// **That runtime must keep running**, because it answers the other members. A `current_thread`
    /// runtime stands still between two calls of `block_on`, and writes on other members then fail.
    /// So a blocking program needs a runtime with a worker thread.
    ///
    /// If the directory is locked, as just after a member was dropped, the call waits up to 5 s.
    ///
    /// With [`InitMode::Manual`](crate::InitMode::Manual) and an empty directory, it returns only
    /// when a cluster exists, and logs what it waits for. So serve your probes and watch for
    /// signals before you call it. Dropping the future ends the wait.
    pub async fn start(settings: Settings) -> Result<Self, Error> {
        Self::start_with(settings, First::of::<A>(None)).await
    }

    /// Starts the background work around a running node.
    pub(crate) fn around(
        node: Node,
        link: Link,
        settings: Arc<Settings>,
        contacts: Vec<String>,
        limits: SessionLimits,
    ) -> Self {
        Self::on_host(node, link, settings, contacts, limits, Others::default())
    }

    /// Like [`around`](Self::around), with what a host knows about the others.
    pub(crate) fn on_host(
        node: Node,
        link: Link,
        settings: Arc<Settings>,
        contacts: Vec<String>,
        limits: SessionLimits,
        others: Others,
    ) -> Self {
        let (owner, dropped) = oneshot::channel();
        let local = Arc::new(Local::new(
            Program::of::<A>(),
            node,
            link,
            settings,
            contacts,
            others,
        ));
        local.greet();
        local.spawn_supervised(work(Arc::clone(&local), dropped, limits));
        Self {
            local,
            owner: Some(Arc::new(owner)),
            token: None,
            timed: None,
            app: PhantomData,
        }
    }

    pub(crate) const fn local(&self) -> &Arc<Local> {
        &self.local
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timed
            .as_ref()
            .map_or(self.local.link.timeout, |(timeout, _)| *timeout)
    }

    /// Runs a command exactly once, and returns its response. Works on every member.
    ///
    /// When the call returns, a majority has the command on disk, and this member has applied it.
    /// The call retries through elections and lost answers, until
    /// [`Settings::timeout`]. [`Error`] says for each failure whether the
    /// command has run. If you drop the future, the command runs at most once.
    ///
    /// Concurrent writes run in any order, and share their syncs. Those with the same timeout
    /// travel in bundles, which saves processor time, and return when their bundle is applied. If
    /// 4,096 are open on this member, a further one fails at once.
    ///
    /// No write depends on another caller. If a caller blocks its worker, is no longer polled, or
    /// loses its runtime, the thread `quorate-standby` continues its work. The delay is usually
    /// 10 ms. For a [`Client`](crate::Client), it is usually 40 ms, and up to about half a second.
    /// So a write that was polled once goes on until it is dropped. Each caller still needs a free
    /// worker to return. A process that was forked after its first call lacks that thread, so its
    /// callers must not block.
    ///
    /// While this program has a higher [version](crate::App#upgrades) than the cluster, a member of
    /// the cluster's version checks each command first.
    ///
    /// The call runs in a `tracing` span `write` at the level `debug`.
    pub fn write(
        &self,
        command: A::Command,
    ) -> impl Future<Output = Result<A::Response, Error>> + Send {
        let command = self.encode(&command);
        let write = async move {
            read_response(&writer::write(&self.local, command?, self.timeout()).await?)
        };
        write.instrument(self.write_span())
    }

    /// Like [`write`](Self::write) for each command, with less work for small ones. Returns one
    /// result for each command, in their order.
    ///
    /// - **It is no transaction.** Each command has its own index, and can fail while the others
    ///   run. Other writes and reads can come between them. For all or nothing, put a list into one
    ///   command.
    /// - **The commands are proposed in order.** But one that needs a retry, for example after a
    ///   change of the leader, can run after later ones. So commands that depend on each other, or
    ///   have [numbers](crate::App::number) of one writer, need separate calls.
    /// - **Each counts as an open write.** If they do not all fit into the limit of 4,096, none
    ///   runs: all are [`Error::NotDone`], or [`Error::Refused`] if the call alone exceeds it.
    ///
    /// The timeout is that of the whole call. Each 1,024 commands or 1 MiB take a round trip.
    ///
    /// ```
    /// # use quorate_raft::{App, Error, Member, StoreError};
    /// # #[derive(Default, serde::Deserialize, serde::Serialize)]
    /// # struct Counter(u64);
    /// # impl App for Counter {
    /// #     type Command = u64;
    /// #     type Response = u64;
    /// #     fn apply(&mut self, more: u64) -> Result<u64, StoreError> { self.0 += more; Ok(self.0) }
    /// # }
    /// # async fn run(counter: Member<Counter>) -> Result<(), Error> {
    /// for sum in counter.write_many([1, 2, 3]).await {
    ///     println!("the counter is at {}", sum?);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn write_many(
        &self,
        commands: impl IntoIterator<Item = A::Command>,
    ) -> impl Future<Output = Vec<Result<A::Response, Error>>> + Send {
        let commands = Vec::from_iter(commands.into_iter().map(|it| self.encode(&it)));
        let write = async move {
            let results = writer::write_many(&self.local, commands, self.timeout()).await;
            results.into_iter().map(|it| read_response(&it?)).collect()
        };
        write.instrument(self.write_span())
    }

    fn encode(&self, command: &A::Command) -> Result<Command, Error> {
        let command = Command::of::<A>(command, Purpose::Write).map_err(Error::Refused)?;
        let token = self.token;
        Ok(Command { token, ..command })
    }

    fn write_span(&self) -> tracing::Span {
        let group = self.local.link.group.map(|group| group.0);
        tracing::debug_span!("write", member = self.id().0, group)
    }

    /// Runs `view` on this member's state, when the state is as current as `level` requires. Every
    /// level works on every member.
    ///
    /// | level | `view` sees | needs |
    /// |---|---|---|
    /// | `Linearizable`, `Anywhere` | every write that has returned before, on any member | a round trip to a majority |
    /// | `Lease` | the same, if the [clocks](ReadLevel::Lease) are good | on the leader, a round trip only for the first one after a quiet time |
    /// | `Local` | every write that has returned on this member. [`ReadAt::staleness`] bounds the age of the rest | that the member has caught up once since its start |
    ///
    /// `view` runs on the thread that applies commands, so copy what you need and return. It does
    /// not run if the call has timed out or was dropped before. It runs again only for a `Lease`
    /// read whose member has lost its leadership meanwhile. The state has exactly the commands
    /// whose [indexes](crate::Context::index) are at most [`ReadAt::applied`].
    ///
    /// For a very quick view, [`read_inline`](Self::read_inline) saves a thread switch.
    pub async fn read<R: Send + 'static>(
        &self,
        level: ReadLevel,
        view: impl Fn(&A, ReadAt) -> R + Send + Sync + 'static,
    ) -> Result<R, Error> {
        let view = move |replica: &Replica, at| view(replica.app(), replica.for_user(at));
        self.local.read(level, view, self.timeout()).await
    }

    /// An optimisation of [`read`](Self::read) for a view that never blocks and needs microseconds,
    /// such as a lookup in a map. Use `read` for any other view.
    ///
    /// `view` can run in a task that awaits such a read, which saves a thread switch. That happens
    /// while no command is being applied: for a `Linearizable` read on the leader, and for a
    /// `Local` read outside of [`Groups`](crate::Groups).
    pub async fn read_inline<R: Send + 'static>(
        &self,
        level: ReadLevel,
        view: impl Fn(&A, ReadAt) -> R + Send + Sync + 'static,
    ) -> Result<R, Error> {
        let view = move |replica: &Replica, at| view(replica.app(), replica.for_user(at));
        (self.local)
            .read_on(Thread::Caller, level, view, self.timeout())
            .await
    }

    /// Lets [`App::query_in`](crate::App::query_in) answer a command on this member, without the
    /// log. `level` is as in [`read`](Self::read). Unlike a view, a query sees the cluster's time,
    /// and so gives the same answer as [`Client::read`](crate::Client::read).
    pub fn query(
        &self,
        level: ReadLevel,
        command: A::Command,
    ) -> impl Future<Output = Result<A::Response, Error>> + Send {
        let command = Command::of::<A>(&command, Purpose::Read).map_err(Error::Refused);
        async move {
            let command = command?.bytes;
            let view = move |replica: &Replica, _| replica.query(&command);
            let outcome = (self.local.read(level, view, self.timeout()).await?)
                .map_err(|error| Error::Refused(format!("the query has failed: {error}")))?
                .ok_or_else(|| {
                    let why = "`App::query` does not answer this command. Use `Member::write`";
                    Error::Refused(why.to_owned())
                })?;
            read_response(&outcome.open().map_err(Error::NotDone)?.map_err(error_of)?)
        }
    }

    /// A handle of the same member, whose calls give up after `timeout` instead of
    /// [`Settings::timeout`]. For a probe: `member.with_timeout(second).ready().await`.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        let roster = Arc::new(self.local.roster.with_timeout(timeout));
        Self {
            timed: Some((timeout, roster)),
            ..self.clone()
        }
    }

    /// Runs `view` on this member's state as a `Local` read, and follows all commands after that
    /// state.
    ///
    /// A slow subscriber never delays the member: its [stream ends](Changes::next). A member has at
    /// most 1,024 subscribers.
    ///
    /// ```
    /// # use quorate_raft::{App, Error, Member, StoreError};
    /// # #[derive(Default, serde::Deserialize, serde::Serialize)]
    /// # struct Counter(u64);
    /// # impl App for Counter {
    /// #     type Command = u64;
    /// #     type Response = u64;
    /// #     fn apply(&mut self, more: u64) -> Result<u64, StoreError> { self.0 += more; Ok(self.0) }
    /// # }
    /// async fn show(counter: Member<Counter>) -> Result<(), Error> {
    ///     loop {
    ///         let (value, mut changes) = counter.changes(|counter| counter.0).await?;
    ///         println!("the counter is at {value}");
    ///         while let Some(change) = changes.next().await {
    ///             println!("plus {} makes {}", change.command, change.response);
    ///         }
    ///     }
    /// }
    /// ```
    pub async fn changes<R: Send + 'static>(
        &self,
        view: impl FnOnce(&A) -> R + Send + 'static,
    ) -> Result<(R, Changes<A>), Error> {
        (self.local)
            .subscribe(Audience::User, view, self.timeout())
            .await
    }

    /// Runs `task` each time this member becomes the leader, and drops it when the term ends.
    /// Returns at once.
    ///
    /// The task starts when the state has all commands of earlier leaders. It gets a handle and a
    /// fencing token, which is higher than that of every earlier leader. A task that returns starts
    /// again in the next term. One that panics is logged, and starts again after 1 s. A
    /// [divergence](Self::verify) drops the task, too. If it is cleared while the member leads, the
    /// task starts with a new token.
    ///
    /// A leader that is paused or cut off learns late that its term has ended, so two tasks can run
    /// at once. Writes through the task's handle are safe: they fail with [`Error::Refused`] once a
    /// newer task has started. Send the token with each request to another system, and let that
    /// system refuse lower ones. After a [recovery](Roster::recover), tokens keep growing only if
    /// the wall clock is right.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use quorate_raft::{App, Member, StoreError};
    /// # #[derive(Default, serde::Deserialize, serde::Serialize)]
    /// # struct Counter(u64);
    /// # impl App for Counter {
    /// #     type Command = u64;
    /// #     type Response = u64;
    /// #     fn apply(&mut self, more: u64) -> Result<u64, StoreError> { self.0 += more; Ok(self.0) }
    /// # }
    /// # fn count_minutes(counter: Member<Counter>) {
    /// counter.while_leading(|counter, _token| async move {
    ///     loop {
    ///         tokio::time::sleep(Duration::from_secs(60)).await;
    ///         let _ = counter.write(1).await;
    ///     }
    /// });
    /// # }
    /// ```
    pub fn while_leading<F: Future<Output = ()> + Send + 'static>(
        &self,
        mut task: impl FnMut(Self, u64) -> F + Send + 'static,
    ) {
        let unowned = self.unowned();
        let task = move |token| -> Boxed<'static, ()> {
            let mut handle = unowned.clone();
            handle.token = Some(token);
            Box::pin(task(handle, token))
        };
        let local = Arc::clone(&self.local);
        self.local
            .spawn_supervised(Box::pin(leading::while_leading(local, Box::new(task))));
    }

    /// Compares the whole states of all members at one entry, and returns the members that differ
    /// from most voters. Commands wait while each member hashes its state, unless that has a
    /// [`cheap_copy`](crate::App::cheap_copy).
    ///
    /// It needs a state in memory of the same type on all members, an answer from every member, and
    /// no open upgrade of [`App::VERSION`](crate::App::VERSION). Only a read replica may be silent:
    /// it is skipped, with a warning in the log. The leader also compares the states
    /// [once an hour](Settings::verify_every), and after an older copy of a disk has returned.
    ///
    /// Without any call, the leader compares the members' responses every 1,024 entries, each of
    /// which can have many commands. It misses those during such an upgrade, those of a member that
    /// is away or far behind, and the first ones after a restart in [format 1](crate#formats). It
    /// logs a member that differs, and lists it in
    /// [`NodeStatus::diverged`](crate::NodeStatus::diverged).
    ///
    /// The leader skips a member whose responses have other fields or variants than its own, and
    /// one that runs Quorate 0.1.4. Under serde's `tag`, `untagged` and `flatten`, only the values
    /// show the fields. So it also skips 1,024 entries in which only one of the two has returned a
    /// certain struct or variant there.
    ///
    /// # A diverged member
    ///
    /// A member whose state or responses differ from those of a quorum has *diverged*, and records
    /// that on its disk. Voters that have diverged before do not count for that quorum. The member
    /// lists itself, and each leader lists it, until you replace it or call
    /// [`clear_diverged`](Self::clear_diverged). It hands over the leadership if a voter that has
    /// not diverged can take it. Fix the cause, and then replace the member.
    ///
    /// A diverged member still votes and replicates, but gives no answer from its state:
    ///
    /// - It is not [ready](Roster::ready), and sends no snapshot and no backup.
    /// - Reads, writes and `changes` fail with [`Error::NotDone`], without waiting for the timeout.
    ///   A write that was already proposed fails with [`Error::Unknown`]. A
    ///   [`Client`](crate::Client) continues on another member.
    /// - Its streams of changes and its [leader's tasks](Self::while_leading) end.
    ///
    /// The status, this call, changes of the members and a recovery still work on it. So keep your
    /// program running after those errors. If it exits, you can accept its state only by deleting
    /// the [file `diverged`](crate#formats) before the next start.
    ///
    /// # A tie
    ///
    /// If the members differ and no such quorum agrees, as with two voters, nobody counts as
    /// diverged, and all keep serving. The call returns the members outside the largest group of
    /// equal states. Among groups of the same size, the leader's counts as the largest.
    ///
    /// The [verdict](crate::Verdict) needs attention until a quorum agrees in a later comparison,
    /// also after elections and restarts. Equal responses do not end a tie of whole states. So fix
    /// the cause, replace the members with a wrong state, and call this again.
    ///
    /// # What it cannot see
    ///
    /// - A mistake that most members share. It then blames the sound ones.
    /// - Fields that serde skips, and anything outside the state.
    /// - **The order of maps and sequences**: to serde, a `HashSet` looks like a `Vec`.
    /// - A state on disk. Only its responses are compared.
    pub async fn verify(&self) -> Result<Vec<NodeId>, Error> {
        self.local.verify(self.timeout()).await
    }

    /// Lets this [diverged](Self::verify) member serve again, if you know that its state is right.
    /// It counts as diverged again after the next comparison in which a quorum outvotes it. The
    /// member also stops reporting a tie, and counts again after an older copy without a
    /// comparison.
    pub async fn clear_diverged(&self) -> Result<(), Error> {
        self.local.set_mark(None).await.map_err(Error::NotDone)
    }

    /// Switches an older cluster to the [encoding](crate::App#encoding) that keeps every value. A
    /// new cluster does not need this call.
    ///
    /// All members must answer. Each member takes a snapshot, and the call can be repeated. Then
    /// [`verify`](Self::verify) shows whether an earlier restart has changed a value.
    ///
    /// # Clusters of 0.1.0
    ///
    /// A cluster or group has format 1 if 0.1.0 took part in its bootstrap. Each group has its own
    /// format.
    ///
    /// | format | adds | the cluster gets it |
    /// |---|---|---|
    /// | 1 | | at its bootstrap |
    /// | 2 | the [time](crate::Context::time) and [migrations](crate::App::upgrade) | with its next [`App::VERSION`](crate::App::VERSION) |
    /// | 2, with the new encoding | values such as `Some(None)` | by this call |
    ///
    /// Until this call, the cluster uses plain MessagePack. `Some(None)` and a JSON `null` in an
    /// `Option` become `None` in responses and snapshots, and addresses under serde's `tag` and
    /// `flatten` cannot be read. In format 1, a full table of sessions ends the oldest session.
    ///
    /// In such a cluster, never change the `Default` of an old field.
    pub async fn upgrade_encoding(&self) -> Result<(), Error> {
        self.local.upgrade_encoding(self.timeout()).await
    }

    /// A handle that does not keep the member running.
    fn unowned(&self) -> Self {
        Self {
            owner: None,
            ..self.clone()
        }
    }

    pub(crate) async fn handle(&self, request: Request) -> Result<Bytes, CallError> {
        match request.topic {
            _ if request.group != self.local.link.group => Err(CallError::Refused(
                "this is a single member, and no host of groups. Name no group".to_owned(),
            )),
            Topic::Commands => serve::answer(&self.local, &request).await,
            Topic::Members => self.local.roster.answer(&request).await,
            Topic::Clock => self.local.link.tell_clock(self.id()),
            Topic::Bundles => self.local.tell_about_bundles(),
            Topic::Admin => Box::pin(crate::admin::answer(&self.local, &request)).await,
            Topic::Groups => Err(CallError::Refused(
                "this is a single member, and no host of groups".to_owned(),
            )),
        }
    }
}

/// Answers the calls to a single member.
pub fn answerer<A: Stored>(
    member: &Member<A>,
) -> impl Fn(Origin, Bytes) -> Boxed<'static, Bytes> + Send + Sync + use<A> {
    let member = Arc::new(member.unowned());
    move |origin, bytes| {
        let member = Arc::clone(&member);
        Box::pin(calls::answer(origin, bytes, async move |request| {
            member.handle(request).await
        }))
    }
}

fn work(
    local: Arc<Local>,
    dropped: oneshot::Receiver<Infallible>,
    limits: SessionLimits,
) -> Boxed<'static, ()> {
    // A host can have thousands of groups. A feature must not change the run of a simulation, and
    // even a task that ends at once would change it.
    #[cfg(feature = "metrics")]
    if local.link.group.is_none() && local.link.env.has_tokio_timers() {
        let shown = Arc::clone(&local);
        local.spawn(Box::pin(async move {
            crate::gauges::report(&shown, shown.program.version).await;
        }));
    }
    Box::pin(async move {
        let lead = async {
            if local.link.group.is_none() {
                let bytes = Some(local.settings.history_bytes);
                let keep = move |it: &Replica, _| it.history.borrow_mut().max_bytes = bytes;
                let _ = local.read_once(ReadLevel::Local, keep).await;
            }
            leading::lead(&local, limits).await;
        };
        let stop = async {
            let _ = dropped.await;
            let _ = local.node.shutdown().await;
        };
        tokio::select! {
            biased;
            () = stop => {}
            () = lead => {}
        }
    })
}

impl<A> Clone for Member<A> {
    fn clone(&self) -> Self {
        Self {
            local: Arc::clone(&self.local),
            owner: self.owner.clone(),
            token: self.token,
            timed: self.timed.clone(),
            app: PhantomData,
        }
    }
}

impl<A> Deref for Member<A> {
    type Target = Roster;

    fn deref(&self) -> &Roster {
        self.timed
            .as_ref()
            .map_or(&self.local.roster, |(_, roster)| roster)
    }
}

impl<A> fmt::Debug for Member<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Member")
            .field("id", &self.id())
            .finish_non_exhaustive()
    }
}
