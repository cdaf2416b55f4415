//! The members of a cluster, and how one of them joins, leaves and stops.

mod ask;
pub mod handle;
mod join;
mod readiness;
mod recover;
pub mod replicas;
mod requests;
pub mod steps;
#[cfg(test)]
mod tests;
mod transfer;
mod verdict;

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use quorate_raft_node::{
    DiskState, Fault, Index, Node, NodeId, NodeStatus, ReadFailed, Rejection, Replicated, Status,
};

use self::handle::{Handle, catch_up, hand_over, is_removed, removed};
use self::join::Delay;
pub use self::join::Gate;
pub(crate) use self::join::{Applicant, has_own_role, is_empty};
use self::requests::{Cause, MemberChange};
use self::steps::Obstacle;
use crate::address::host_and_port;
use crate::audience::Audience;
use crate::calls::{Boxed, Link};
use crate::groups::{await_state, invite};
use crate::start::Desk;
use crate::start::machine::Refusal;
use crate::{Error, Settings};

/// The time between two attempts.
const PAUSE: Duration = Duration::from_millis(50);

/// The part of a member that does not depend on your application: its status, its end, and changes
/// of the members.
pub struct Roster {
    node: Arc<dyn Handle>,
    link: Link,
    /// Addresses from the settings. They never change.
    configured: Arc<[String]>,
    /// The addresses at which a survey has found the cluster.
    discovered: Arc<Mutex<Option<Vec<String>>>>,
    /// The settings of a group's host. A copy of its table in `configured` would cost memory for
    /// each group.
    settings: Option<Arc<Settings>>,
    /// The start machine of a single member.
    desk: Arc<OnceLock<Arc<Desk>>>,
    /// Why this member may not go on, with the text of its error.
    refusal: Arc<OnceLock<(Refusal, String)>>,
    /// Why the leader has refused the join of this member, if that calls for more than a stop.
    denial: Arc<OnceLock<Cause>>,
    delay: Arc<Mutex<Option<Delay>>>,
    /// Whether the id of this empty member is that of a read replica, if a leader has said so.
    recorded_role: Arc<Mutex<Option<bool>>>,
    /// Whether this member still joins by itself.
    wants_vote: Arc<AtomicBool>,
    /// The [`App::VERSION`](crate::App::VERSION) that the cluster has reached, while this member
    /// leads.
    pub(crate) needed_version: Arc<AtomicU32>,
    /// Held while this leader removes a member to add it again. The version must not rise between
    /// these steps, because that member may be the last old one. A timeout or an election
    /// between them ends this protection. Any other addition holds it too, so that the switch to
    /// bundles comes before its checks, or after its entry.
    pub(crate) replacing: Arc<tokio::sync::RwLock<()>>,
    /// `None` for a state without a control state.
    facts: Option<FactReader>,
}

/// What a roster needs from the state of its member.
pub(crate) struct Facts {
    /// The newest fencing token.
    pub(crate) token: u64,
    pub(crate) has_bundles: bool,
}

type FactReader = Arc<dyn Fn() -> Boxed<'static, Result<Facts, ReadFailed>> + Send + Sync>;

impl Roster {
    pub(crate) fn new<S: Replicated>(node: &Node<S>, link: Link, contacts: Vec<String>) -> Self {
        Self {
            node: Arc::new(node.clone()),
            link,
            configured: contacts.into(),
            discovered: Arc::default(),
            settings: None,
            desk: Arc::default(),
            refusal: Arc::default(),
            denial: Arc::default(),
            delay: Arc::default(),
            recorded_role: Arc::default(),
            wants_vote: Arc::default(),
            needed_version: Arc::default(),
            replacing: Arc::default(),
            facts: None,
        }
    }

    pub(crate) fn with_facts(mut self, facts: FactReader) -> Self {
        self.facts = Some(facts);
        self
    }

    /// The same roster, whose calls retry for `timeout`.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        let mut link = self.link.clone();
        link.timeout = timeout;
        Self {
            node: Arc::clone(&self.node),
            link,
            configured: Arc::clone(&self.configured),
            discovered: Arc::clone(&self.discovered),
            settings: self.settings.clone(),
            desk: Arc::clone(&self.desk),
            refusal: Arc::clone(&self.refusal),
            denial: Arc::clone(&self.denial),
            delay: Arc::clone(&self.delay),
            recorded_role: Arc::clone(&self.recorded_role),
            wants_vote: Arc::clone(&self.wants_vote),
            needed_version: Arc::clone(&self.needed_version),
            replacing: Arc::clone(&self.replacing),
            facts: self.facts.clone(),
        }
    }

    /// The id of this member.
    pub fn id(&self) -> NodeId {
        self.node.id()
    }

    /// The role, the leader, the members and the progress, as this member knew them at most 50 ms
    /// ago.
    pub fn status(&self) -> NodeStatus {
        self.node.subscribe().borrow().clone()
    }

    /// Waits until the [`status`](Self::status) meets a condition, and returns that status. It has
    /// no timeout, and fails when the member has stopped.
    ///
    /// A state that lasts only a moment can be missed, so compare with the last status that you
    /// saw. The members in a status are committed once `raft.commit` has reached
    /// `raft.membership_index`.
    ///
    /// ```
    /// # use quorate_raft::{Error, NodeStatus, Roster};
    /// async fn show_changes(member: &Roster) -> Result<(), Error> {
    ///     let mut seen = member.status().raft;
    ///     loop {
    ///         println!("the leader is {:?}, with {}", seen.leader, seen.membership);
    ///         let has_changed = |now: &NodeStatus| {
    ///             now.raft.leader != seen.leader || now.raft.membership != seen.membership
    ///         };
    ///         seen = member.wait_for(has_changed).await?.raft;
    ///     }
    /// }
    /// ```
    pub async fn wait_for(
        &self,
        mut condition: impl FnMut(&NodeStatus) -> bool,
    ) -> Result<NodeStatus, Error> {
        let mut statuses = self.node.subscribe();
        loop {
            // A clone, so that a slow condition does not delay the node.
            let status = statuses.borrow_and_update().clone();
            if condition(&status) {
                return Ok(status);
            }
            if status.stopped || statuses.changed().await.is_err() {
                return Err(self.end().await);
            }
        }
    }

    /// Adds, removes or replaces a member, and returns when the change is committed. Works on any
    /// member, and can be repeated.
    ///
    /// `add` is an id and its `host:port`. That member gets the log as a learner, and votes when it
    /// has applied it. `remove` leaves in the same step, so a replacement never changes the number
    /// of voters. To leave the cluster, remove your own id.
    ///
    /// If both vote already, the call is refused. The exception is a member that has joined by
    /// itself, unless the call would remove one of three working voters. One of three that is
    /// replacing itself still counts as a voter.
    ///
    /// A member that starts with `join` or `replaces` in its settings makes this call itself. So
    /// start a replacement with `replaces`: with `join` alone, it becomes a further voter. In a
    /// group of [`Groups`](crate::Groups), the call starts the new member on its host.
    ///
    /// If the leader has never reached a joining member, stop that member before you remove it. It
    /// has no data and does not learn of its removal, so it can join again.
    ///
    /// The call retries until the timeout. A removal waits while the remaining voters that answer
    /// are no majority. It never takes away the last voter that may lead: it waits while the others
    /// stall or catch up, and is refused if they have [diverged](crate::Member::verify). After
    /// [`Error::Unknown`], the new member may be left as a learner: repeat the call, or remove the
    /// learner.
    pub async fn change(
        &self,
        add: Option<(NodeId, &str)>,
        remove: Option<NodeId>,
    ) -> Result<(), Error> {
        if self.status().stopped {
            return match self.end().await {
                Error::Removed if add.is_none() && remove == Some(self.id()) => Ok(()),
                end => Err(end),
            };
        }
        let deadline = self.link.env.now().saturating_add(self.link.timeout);
        let Some((id, address)) = add else {
            return match remove {
                Some(id) => self.retry(&MemberChange::Remove(id), deadline).await,
                None => Ok(()),
            };
        };
        let address = host_and_port(address)
            .map_err(|what| Error::Refused(format!("the address of node {}: {what}", id.0)))?;
        let is_group = self.link.group.is_some();
        if remove == Some(id) {
            let advice = if is_group {
                "Remove it, and then add it again"
            } else {
                "Start it with an empty directory, and with `replaces` set to its own id"
            };
            let why = format!("node {} cannot replace itself in one step. {advice}", id.0);
            return Err(Error::Refused(why));
        }
        if is_group {
            let members = || self.addresses(&self.status().raft);
            invite(&self.link, (id, &address), members, deadline).await?;
        }
        let disk = None;
        let replaces = remove;
        let add = MemberChange::Add {
            id,
            address: address.clone(),
            disk,
            replaces,
        };
        self.retry(&add, deadline).await?;
        let promote = async {
            if is_group {
                await_state(&self.link, (id, &address), deadline).await?;
            } else {
                self.await_read(id, &address, deadline).await?;
            }
            self.retry(&MemberChange::Promote { id, disk, replaces }, deadline)
                .await
        };
        match promote.await {
            Err(Error::NotDone(why) | Error::Unknown(why) | Error::Refused(why)) => Err(
                Error::Unknown(format!("node {} was added as a learner, but {why}", id.0)),
            ),
            ended => ended,
        }
    }

    /// Makes a [read replica](crate::Settings::read_replica) a voter, when it has caught up. This
    /// is [`change`](Self::change) with the member's recorded address.
    pub async fn promote(&self, id: NodeId) -> Result<(), Error> {
        let address = |raft: Status| Some(raft.membership.contact(id)?.address.clone());
        let mut recorded = address(self.status().raft);
        if recorded.is_none() {
            // This member may not have heard of it yet.
            self.ready_for(Audience::Maintenance).await?;
            recorded = self.current(self.link.timeout).await.and_then(address);
        }
        let address = recorded.ok_or_else(|| Error::Refused(Obstacle::NotAdded(id).to_string()))?;
        self.change(Some((id, &address)), None).await
    }

    /// Makes a member a [read replica](crate::Settings::read_replica), and returns when that is
    /// committed. Works on any member, and can be repeated. A leader hands over.
    ///
    /// The call waits while the remaining voters that answer are no majority. It is refused for the
    /// only voter, and in a group of [`Groups`](crate::Groups).
    pub async fn demote(&self, id: NodeId) -> Result<(), Error> {
        if self.link.group.is_some() {
            return Err(Error::Refused("a group has no read replicas".to_owned()));
        }
        if self.status().stopped {
            return Err(self.end().await);
        }
        let deadline = self.link.env.now().saturating_add(self.link.timeout);
        self.retry(&MemberChange::Demote(id), deadline).await
    }

    /// Stops this member, and unlocks its directory. A leader first hands over to another voter.
    /// The member stays in the cluster.
    ///
    /// Fails if a fault or a refused join had already ended the member.
    pub async fn shutdown(&self) -> Result<(), Error> {
        let _ = self.node.shutdown().await;
        match self.end().await {
            Error::NotDone(_) | Error::Removed => Ok(()),
            error => Err(error),
        }
    }

    /// Waits for `stop`, such as `tokio::signal::ctrl_c()`, and then [shuts down](Self::shutdown).
    ///
    /// Returns earlier if the member stops: with [`Error::Removed`], with [`Error::Fault`], with
    /// [`Error::Start`] if the cluster refuses its join, or with `Ok` after a shutdown through
    /// another handle.
    pub async fn run_until(&self, stop: impl Future) -> Result<(), Error> {
        tokio::select! {
            biased;
            end = self.end() => return match end {
                Error::NotDone(_) => Ok(()),
                error => Err(error),
            },
            _ = stop => {}
        }
        hand_over(&*self.node).await;
        self.shutdown().await
    }

    /// The id of the cluster, and the one before its last recovery.
    pub(crate) fn clusters(&self) -> [Option<u128>; 2] {
        let status = self.node.subscribe();
        let raft = &status.borrow().raft;
        [raft.cluster, raft.previous_cluster].map(|id| Some(id?.0))
    }

    /// The status after a current read. `None` if that fails, or if a change of the members is not
    /// committed yet.
    pub(crate) async fn current(&self, limit: Duration) -> Option<Status> {
        catch_up(&*self.node, &*self.link.env, limit).await.ok()?;
        let raft = self.node.fresh_status().await.ok()?.raft;
        (raft.membership_index <= raft.commit).then_some(raft)
    }

    /// The error of a call that the node has refused because it is stopping. The node ends only
    /// after its threads. One of them may hang, so the call waits no longer than `limit`.
    pub(crate) fn end_within(&self, limit: Duration) -> Boxed<'_, Error> {
        Box::pin(async move {
            let end = self.link.env.timeout(limit, self.end()).await;
            end.unwrap_or_else(|_| {
                Error::NotDone(format!(
                    "{} is stopping, and still waits for its disk or its state. Use another \
                     member. If this lasts, check the disk, and restart the process",
                    self.id()
                ))
            })
        })
    }

    /// Waits until the node has ended, and returns the cause: `Removed`, `Fault`, `Start`, or
    /// `NotDone` after a shutdown.
    pub(crate) async fn end(&self) -> Error {
        let fault = tokio::select! {
            biased;
            fault = self.node.failed() => fault,
            // Shut down here: the core stops a removed node only at a leader's verdict, which may
            // never come.
            () = removed(&*self.node) => self.node.shutdown().await.err(),
        };
        match (fault, self.refusal.get()) {
            (_, Some(_)) if self.denial.get() == Some(&Cause::WasRemoved) => Error::Removed,
            (_, Some((_, why))) => Error::Start(why.clone()),
            (Some(Fault::Rejected(Rejection::Removed { .. })), _) => Error::Removed,
            (Some(Fault::Rejected(Rejection::OtherDisk { .. })), _) => {
                let id = self.id();
                Error::Start(match self.link.group {
                    // An empty directory would cost the host its other groups.
                    Some(group) => format!(
                        "{id} has taken part in {group} on another disk. If another machine has \
                         this id, stop this one. Otherwise remove {id} from the group, and then \
                         add it again"
                    ),
                    None => Obstacle::Taken(id).to_string(),
                })
            }
            (Some(fault), _) => Error::Fault(fault),
            (None, _) if is_removed(&self.status()) => Error::Removed,
            (None, _) => Error::NotDone("the member was shut down".to_owned()),
        }
    }
}

/// The cause of the [`Error::Start`] with which a running member has ended, unless that is in its
/// status.
pub fn refusal_of(roster: &Roster) -> Option<Refusal> {
    roster.refusal.get().map(|(refusal, _)| refusal.clone())
}

/// Explains a log whose seat belongs to another disk. No leader answers such a member.
fn lost_identity(node: &NodeStatus) -> Option<String> {
    let id = node.raft.id;
    let (own, state) = node.disk?;
    let members = &node.raft.membership;
    let seat = members.contact(id).and_then(|it| it.disk);
    // A first state is a snapshot of the member's term without a cluster id. Only an admitted disk
    // gets anything else.
    let start = node.raft.start;
    let begins_with_first_state = start.index > Index::ZERO && start.term >= node.raft.term;
    let has_data = node.raft.last.index > Index::ZERO;
    let has_taken_part = members.cluster().is_some() || has_data && !begins_with_first_state;
    let is_lost = seat.map_or(has_taken_part, |seat| seat != own);
    (state == DiskState::New && is_lost).then(|| {
        format!(
            "the directory of {id} has lost its file `disk`, or is a copy. If the cluster runs, \
             empty it, and replace the member"
        )
    })
}

impl fmt::Debug for Roster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut roster = f.debug_struct("Roster");
        roster.field("id", &self.id()).finish_non_exhaustive()
    }
}
