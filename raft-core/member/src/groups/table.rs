//! This host's copies of groups, from their start to their deletion.

use std::collections::BTreeMap;
use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use quorate_clocks::Instant;
use quorate_raft_node::{Fault, GroupId, Host, NodeId, NodeOptions, NodeStatus, StartError};
use tokio::sync::watch;

use super::events::Events;
use super::losses::Losses;
use super::moves::is_invited;
use super::readiness::{Start, Starts};
use super::record::{Birth, Record};
use super::roll::Roll;
use super::successors::Recoveries;
use super::turns::{Turn, Turns};
use crate::calls::Link;
use crate::entry::SessionLimits;
use crate::local::{Others, Programs};
use crate::replica::{Node, State, new_state, tuned};
use crate::start::superseded;
use crate::survey::Calendar;
use crate::{Error, Member, Settings, Stored, lock};

/// Groups share this many locks. So at most this many threads of the program's runtime wait for
/// the files of copies.
const LOCKS: usize = 64;

pub(super) struct Table<A> {
    pub(super) host: Host,
    /// The link of the host itself. See [`link_of`](Self::link_of).
    pub(super) link: Link,
    pub(super) settings: Arc<Settings>,
    pub(super) options: NodeOptions,
    pub(super) events: Events,
    pub(super) losses: Losses,
    pub(super) roll: Roll,
    pub(super) starts: Starts,
    pub(super) turns: Arc<Turns>,
    /// Why the shared log has failed.
    pub(super) failure: watch::Sender<Option<Error>>,
    pub(super) is_drained: AtomicBool,
    pub(super) is_stopping: AtomicBool,
    pub(super) reserved: Mutex<Reservations>,
    pub(super) recoveries: Recoveries,
    pub(super) programs: Programs,
    groups: Mutex<BTreeMap<GroupId, Arc<Group<A>>>>,
    calendar: Calendar,
    /// A copy is started and deleted only under its lock.
    locks: [Arc<tokio::sync::Mutex<()>>; LOCKS],
}

#[derive(Default)]
pub(super) struct Reservations {
    /// Some have expired.
    pub(super) by_id: BTreeMap<GroupId, Reservation>,
    /// When to remove the expired ones. A program can begin thousands of creations at once.
    pub(super) prune_at: Instant,
}

/// An unused group id that this host keeps for `founder`. A restart forgets it. If two groups then
/// get the same id, the host joins one and refuses the other.
pub(super) struct Reservation {
    pub(super) founder: NodeId,
    pub(super) until: Instant,
}

/// One copy of a group. A group that returns to this host gets a new one.
pub(super) struct Group<A> {
    pub(super) id: GroupId,
    pub(super) birth: Birth,
    /// The result of the start. It stays `Ok` after the member has ended: see `phase`.
    pub(super) started: Result<Member<A>, Error>,
    pub(super) phase: watch::Sender<Phase>,
}

/// How far a copy is on its way from its creation to its end.
pub(super) struct Phase {
    /// Why the member has ended.
    pub(super) end: Option<Error>,
    /// Why the creation is not complete.
    pub(super) unfinished: Option<String>,
    /// The start, or the last invitation.
    pub(super) invited_at: Instant,
    /// Whether this copy takes the place of a lost one.
    pub(super) is_replacement: bool,
    /// Whether the program has asked to delete this copy.
    pub(super) is_unwanted: bool,
}

impl<A: Stored> Group<A> {
    pub(super) fn member(&self) -> Result<Member<A>, Error> {
        let end = self.phase.borrow().end.clone();
        end.map_or_else(|| self.started.clone(), Err)
    }

    pub(super) fn is_replacement(&self) -> bool {
        self.phase.borrow().is_replacement
    }

    /// Reads the status of a running copy without cloning it.
    pub(super) fn with_status<T>(&self, read: impl FnOnce(&NodeStatus) -> T) -> Option<T> {
        let member = self.started.as_ref().ok()?;
        let statuses = member.local().node.subscribe();
        let status = statuses.borrow();
        (!status.stopped).then(|| read(&status))
    }
}

impl<A: Stored> Table<A> {
    /// Starts all groups of the host. Blocks.
    pub(super) fn open(
        host: Host,
        link: Link,
        settings: &Settings,
        options: NodeOptions,
    ) -> Result<Arc<Self>, Error> {
        let record = |id| {
            let metadata = host.metadata(id).map_err(Error::of_start)?;
            let record = Record::decode(&metadata).ok_or_else(|| {
                Error::Start(format!(
                    "the directory has {id} from a plain `Host` or a newer quorate-raft. Start \
                     the program that wrote it"
                ))
            })?;
            // No group has the wrong id as a member, so the host would delete its copies.
            if record.host != host.id() {
                return Err(Error::Start(format!(
                    "the directory belongs to {}, but {} was started on it. Correct `id` or `data`",
                    record.host,
                    host.id()
                )));
            }
            Ok((id, record))
        };
        let records: Result<Vec<_>, Error> = host.groups().into_iter().map(record).collect();
        let given_up =
            superseded::groups(&**link.env.files(), &settings.data).map_err(|error| {
                Error::Start(format!("cannot list {}: {error}", settings.data.display()))
            })?;
        let table = Arc::new(Self {
            host,
            turns: Arc::new(Turns::new(link.clone())),
            link,
            settings: Arc::new(settings.clone()),
            options,
            losses: Losses::default(),
            roll: Roll::default(),
            starts: Starts::default(),
            failure: watch::Sender::new(None),
            is_drained: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            events: Events::default(),
            reserved: Mutex::default(),
            recoveries: Recoveries::default(),
            programs: Programs::default(),
            groups: Mutex::default(),
            calendar: Calendar::default(),
            locks: std::array::from_fn(|_| Arc::default()),
        });
        lock(&table.recoveries.superseded).clone_from(&given_up);
        for (id, record) in records? {
            let node = if given_up.contains(&id) {
                Err(Error::Start(table.describe_successor(id)))
            } else {
                table.start(id)
            };
            let copy = table.insert(id, record, node, Some(Start::Awaited), None);
            if is_invited(&copy) {
                table
                    .starts
                    .change(&copy, Start::Awaited, Some(Start::Joins));
            }
        }
        Ok(table)
    }

    pub(super) fn get(&self, id: GroupId) -> Option<Arc<Group<A>>> {
        lock(&self.groups).get(&id).cloned()
    }

    pub(super) fn first_id(&self) -> Option<GroupId> {
        lock(&self.groups).keys().next().copied()
    }

    pub(super) fn all(&self) -> Vec<Arc<Group<A>>> {
        lock(&self.groups).values().cloned().collect()
    }

    pub(super) fn member(&self, id: GroupId) -> Result<Member<A>, Error> {
        match self.get(id) {
            Some(group) => group.member(),
            None if self.has_lost(id) => Err(Error::Start(self.describe_loss(id))),
            None => Err(Error::Removed),
        }
    }

    pub(super) fn link_of(&self, id: GroupId) -> Link {
        Link {
            group: Some(id),
            ..self.link.clone()
        }
    }

    /// Runs `work` on a thread that may block, under the lock of a group. Once `work` has begun,
    /// dropping the future does not stop it.
    pub(super) async fn exclusive<T: Send + 'static>(
        self: &Arc<Self>,
        id: GroupId,
        work: impl FnOnce(&Arc<Self>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let guard = Arc::clone(&self.locks[id.0 as usize % LOCKS]).lock_owned();
        let guard = guard.await;
        self.blocking(move |table| {
            let _guard = guard;
            let done = work(table);
            if let Err(Error::Start(_) | Error::Unknown(_) | Error::Fault(_)) = done {
                table.check_log();
            }
            done
        })
        .await
    }

    /// Like [`exclusive`](Self::exclusive), without a lock.
    pub(super) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Arc<Self>) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let table = Arc::clone(self);
        // The simulator has no tokio runtime, and its files never block.
        if !self.link.env.has_tokio_timers() {
            return work(&table);
        }
        blocking(move || work(&table)).await
    }

    /// Finds out whether a failure was that of the shared log. Blocks.
    fn check_log(&self) {
        let has_failed = self.failure.borrow().is_some();
        if !has_failed && let Err(error) = self.host.check_log() {
            tracing::error!(
                %error,
                "the log of this host has failed, so all its groups stop. Check the disk and its \
                 free space, and restart the host"
            );
            self.failure.send_replace(Some(Error::Fault(error)));
        }
    }

    /// Starts the node of a copy that exists, or of one that joins. Blocks.
    pub(super) fn start(&self, id: GroupId) -> Result<Node, Error> {
        with_state::<A>(&self.settings, |state| self.host.group(id, [], state))
    }

    /// Adds a copy that the host has, even if its node has not started. `start` is `None` if the
    /// copy need not catch up. `turn` is that of its creation, or of its replacement.
    pub(super) fn insert(
        self: &Arc<Self>,
        id: GroupId,
        record: Record,
        node: Result<Node, Error>,
        start: Option<Start>,
        mut turn: Option<Turn>,
    ) -> Arc<Group<A>> {
        debug_assert!(self.get(id).is_none(), "a host has one copy of a group");
        debug_assert_eq!(record.host, self.host.id());
        // A joining host asks the contacts about the group. The members may not have recorded this
        // host's address yet.
        let contacts = vec![self.options.address.clone()];
        let link = self.link_of(id);
        let settings = Arc::clone(&self.settings);
        let limits = SessionLimits::default();
        let others = Others {
            programs: self.programs.clone(),
            calendar: self.calendar.clone(),
        };
        let phase = Phase {
            end: None,
            unfinished: record.is_creating.then(|| "it has just begun".to_owned()),
            invited_at: self.link.env.now(),
            is_replacement: !record.joins_at.is_empty(),
            is_unwanted: false,
        };
        let group = Arc::new(Group {
            id,
            birth: record.birth,
            started: node.map(|it| Member::on_host(it, link, settings, contacts, limits, others)),
            phase: watch::Sender::new(phase),
        });
        if let Some(start) = start {
            self.starts.begin(id, start);
        }
        if let Err(error) = &group.started {
            self.starts.begin(id, Start::Failed);
            self.note_end(id, error);
        }
        lock(&self.groups).insert(id, Arc::clone(&group));
        lock(&self.reserved).by_id.remove(&id);
        self.losses.forget(id);
        if let Ok(member) = &group.started {
            member.local().suggest_addresses(&self.settings.founders);
            if group.is_replacement() {
                self.ask_for_place(member, record.joins_at, turn.take());
            }
            self.events.changed(id);
        }
        let follow = Box::pin(Arc::clone(self).follow(Arc::clone(&group), turn.map(Box::new)));
        self.link.env.spawn(match &group.started {
            Ok(member) => member.local().node.supervise(follow),
            Err(_) => follow,
        });
        group
    }

    /// Waits for the end of a member, and deletes a removed one.
    async fn follow(self: Arc<Self>, group: Arc<Group<A>>, turn: Option<Box<Turn>>) {
        let end = match &group.started {
            Ok(member) => tokio::select! {
                biased;
                end = member.end() => end,
                // On the heap only while it runs, so that an idle group stays small.
                end = async {
                    Box::pin(async {
                        let completed = self.complete(&group, member, turn.map(|it| *it));
                        tokio::join!(biased; completed, self.watch_start(&group, member))
                    })
                    .await;
                    pending().await
                } => end,
            },
            Err(error) => {
                drop(turn);
                error.clone()
            }
        };
        let id = group.id;
        // `delete` may have stopped the member.
        let is_deleted = matches!(group.member(), Err(Error::Removed));
        if is_deleted || matches!(end, Error::Removed) {
            if let Err(error) = Box::pin(self.delete(&group)).await {
                tracing::warn!(group = id.0, %error, "cannot delete the copy of a removed member");
            }
            return;
        }
        if group.started.is_err() {
            tracing::error!(group = id.0, error = %end, "a group does not run on this host");
        }
        let is_fault = matches!(end, Error::Fault(_));
        group.phase.send_modify(|phase| {
            if phase.end.is_none() {
                self.note_end(id, &end);
                phase.end = Some(end);
                self.events.changed(id);
            }
        });
        if is_fault {
            let check = |table: &Arc<Self>| {
                table.check_log();
                Ok(())
            };
            let _ = Box::pin(self.exclusive(id, check)).await;
        }
    }

    /// Stops a member, and deletes its copy.
    pub(super) async fn delete(self: &Arc<Self>, group: &Arc<Group<A>>) -> Result<(), Error> {
        let id = group.id;
        let group = Arc::clone(group);
        group.phase.send_modify(|phase| {
            // After an earlier call, the id may belong to a new copy.
            if !matches!(phase.end.replace(Error::Removed), Some(Error::Removed)) {
                self.starts.forget(id);
            }
        });
        if let Ok(member) = &group.started {
            let _ = member.shutdown().await;
        }
        self.exclusive(id, move |table| {
            // Another call may have deleted this copy, and a new one may have started since.
            if table.get(id).is_some_and(|now| Arc::ptr_eq(&now, &group)) {
                // A host that remembers the id ignores the loss of its copy on another disk.
                let is_unwanted = group.phase.borrow().is_unwanted;
                let removed = if is_unwanted || group.is_replacement() {
                    table.host.remove(id)
                } else {
                    table.host.remove_unused(id)
                };
                removed.map_err(|error| Error::Unknown(error.to_string()))?;
                lock(&table.groups).remove(&id);
                table.events.deleted(id);
                table.forget_successor(id)?;
            }
            Ok(())
        })
        .await
    }

    pub(super) async fn shutdown(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        // The host would block this thread until all file work has ended.
        let mut guards = Vec::new();
        for lock in &self.locks {
            guards.push(lock.lock().await);
        }
        self.host.shutdown().await;
    }
}

/// Lets `start` use an empty state. A panic of the application is the failure of one group.
pub(super) fn with_state<A: Stored>(
    settings: &Settings,
    start: impl FnOnce(State) -> Result<Node, StartError>,
) -> Result<Node, Error> {
    without_panic(|| {
        let state = new_state::<A>(&settings.handles).map_err(Error::of_handles)?;
        start(tuned(state, settings)).map_err(of_host)
    })
}

/// Runs code of the program. Its panic concerns only one group.
pub(super) fn without_panic<T>(run: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    let failed = |panic: Box<_>| Err(Error::Fault(Fault::panicked("state", &*panic)));
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(failed)
}

pub(super) fn of_host(error: StartError) -> Error {
    match error {
        StartError::HostStopped => Error::NotDone(error.to_string()),
        error => Error::of_start(error),
    }
}

pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(Error::Unknown(error.to_string())))
}
