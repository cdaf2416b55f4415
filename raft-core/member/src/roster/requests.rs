//! Requests to change the members, and how a member answers them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_raft_node::health::Condition;
use quorate_raft_node::{ChangeError, ChangeFailed, NodeId, NodeStatus, Role, Status};
use quorate_tcp::CallError;
use quorate_transport::phrases::WAS_REMOVED;
use serde::{Deserialize, Serialize};

use super::Roster;
use super::handle::catch_up;
use super::replicas;
use super::steps::{self, Next, Obstacle, is_taken, still_member};
use crate::address::host_and_port;
use crate::calls::{Boxed, Request, reply};
use crate::discovery::check_release;
use crate::format::{reads_bundles, refuse_old_release};
use crate::start::{UNLISTED, duplicate};

/// The longest time that a leader works on one request. The caller then repeats it.
pub(super) const TURN: Duration = Duration::from_secs(2);

/// The body of a call with [`Topic::Members`](crate::calls::Topic::Members).
#[derive(Deserialize, Serialize)]
pub(super) struct Envelope {
    /// The caller's cluster, if it knows the id. An address can lead to another cluster with the
    /// same name.
    pub(super) cluster: Option<u128>,
    pub(super) content: Content,
}

#[derive(Deserialize, Serialize)]
pub(super) enum Content {
    /// For the leader, which may work on the change for this long. 0.1.4 cannot read it.
    Change { change: MemberChange, wait_ms: u64 },
    /// Like `Change`, from or to 0.1.4. The answer is never [`Reply::Denied`].
    // The renamed variant and field are the names on the wire.
    #[serde(rename = "Wish")]
    PlainChange {
        #[serde(rename = "wish")]
        change: MemberChange,
        wait_ms: u64,
    },
    /// A member that takes part with this id on another disk refuses it.
    Probe { id: NodeId, disk: u128 },
    /// Done when the member has served a current read.
    Read,
}

/// A change of the members. `disk` is the disk of the node `id`; only a node that joins by itself
/// knows it.
#[derive(Clone, Deserialize, Serialize)]
pub(super) enum MemberChange {
    /// Adds a learner. If it replaces its own id, the member on the old disk is removed first.
    Add {
        id: NodeId,
        address: String,
        disk: Option<u128>,
        replaces: Option<NodeId>,
    },
    /// Makes a learner a voter, and removes `replaces` in the same step.
    Promote {
        id: NodeId,
        disk: Option<u128>,
        replaces: Option<NodeId>,
    },
    Remove(NodeId),
    /// Records the address of a member that the leader does not reach. It never adds one.
    Move {
        id: NodeId,
        address: String,
        disk: Option<u128>,
    },
    /// Lets `to` lead, or any other voter than `from`.
    Transfer {
        from: NodeId,
        to: Option<NodeId>,
    },
    /// Like `Add`, for a read replica.
    AddReplica {
        id: NodeId,
        address: String,
        disk: Option<u128>,
        replaces: Option<NodeId>,
    },
    Demote(NodeId),
    /// Like `Move`, from a member of any role, and with the answer [`Reply::Unlisted`].
    Announce {
        id: NodeId,
        address: String,
        disk: u128,
    },
}

impl MemberChange {
    pub(super) const fn makes_replica(&self) -> bool {
        matches!(self, Self::AddReplica { .. } | Self::Demote(_))
    }

    /// The cause of a refusal by a leader of 0.1.4, which sends only a text.
    pub(super) fn cause_in(&self, refusal: &str) -> Option<Cause> {
        match *self {
            Self::Add { id, .. } | Self::AddReplica { id, .. } => {
                duplicate::has_phrase(refusal, id).then_some(Cause::StillAnswers)
            }
            Self::Move { .. } => refusal.contains(WAS_REMOVED).then_some(Cause::WasRemoved),
            _ => None,
        }
    }
}

#[derive(Deserialize, Serialize)]
pub(super) enum Reply {
    Done,
    /// This member does not lead. The leader may be at one of these addresses.
    Elsewhere(Vec<String>),
    /// Nothing has changed, and a retry may help.
    Later(String),
    /// The members may have changed.
    Unknown(String),
    Refused(String),
    /// Nothing has changed. The caller must ask for the role that its id has. So it also knows that
    /// role if the leader changes between the two steps of a replacement.
    Role {
        is_read_replica: bool,
    },
    /// The cluster lacks the announced member, or has its id on another disk.
    Unlisted,
    /// Like `Refused`, for a cause on which a joining member acts.
    Denied(Cause, String),
}

/// Why a join is refused.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(super) enum Cause {
    /// The member that the caller wants to replace runs on another disk.
    StillAnswers,
    /// The caller was removed before it learned of any member.
    WasRemoved,
}

/// What a new member reads.
#[derive(Clone, Copy, PartialEq)]
enum Release {
    WithBundles,
    WithoutBundles,
}

impl Roster {
    /// Answers a call about members.
    pub(crate) fn answer<'a>(
        &'a self,
        request: &'a Request,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            let envelope: Envelope = request.body()?;
            let node = self.status();
            if let (Some(ours), Some(theirs)) = (node.raft.cluster, envelope.cluster)
                && ours.0 != theirs
            {
                let why = format!("this member belongs to another cluster, {ours}");
                return Err(CallError::NotSent(why));
            }
            let wait = |millis| TURN.min(Duration::from_millis(millis));
            reply(&match envelope.content {
                Content::Change { change, wait_ms } => self.fulfil(&change, wait(wait_ms)).await,
                Content::PlainChange { change, wait_ms } => {
                    match self.fulfil(&change, wait(wait_ms)).await {
                        Reply::Denied(_, why) => Reply::Refused(why),
                        other => other,
                    }
                }
                Content::Read => match catch_up(&*self.node, &*self.link.env, TURN).await {
                    Ok(()) => Reply::Done,
                    Err(why) => Reply::Later(why.to_string()),
                },
                Content::Probe { id, disk } => {
                    let is_other = node.disk.is_some_and(|(own, _)| own.0 != disk);
                    if id == self.id() && node.raft.is_admitted && is_other {
                        Reply::Refused(Obstacle::Answers(id).to_string())
                    } else {
                        Reply::Done
                    }
                }
            })
        })
    }

    pub(super) fn fulfil<'a>(
        &'a self,
        change: &'a MemberChange,
        wait: Duration,
    ) -> Boxed<'a, Reply> {
        Box::pin(async move {
            let deadline = self.link.env.now().saturating_add(wait);
            let raft = self.status().raft;
            if raft.role != Role::Leader {
                return Reply::Elsewhere(self.addresses(&raft));
            }
            // A leader that was replaced without knowing it would answer from outdated members.
            let is_confirmed = if raft.paused_by.is_some() {
                // Announcements repeat without end, and each would add an entry here.
                if matches!(change, MemberChange::Announce { .. }) {
                    return Reply::Later("the leader is paused".to_owned());
                }
                // A paused leader refuses reads, but commits memberships.
                let plan = |it: &NodeStatus| Ok(Next::Change(steps::roll_call(&it.raft)));
                matches!(self.follow(deadline, plan).await, Reply::Done)
            } else {
                catch_up(&*self.node, &*self.link.env, wait).await.is_ok()
            };
            if !is_confirmed {
                return Reply::Later("no majority has confirmed the leader".to_owned());
            }
            if let Err(reply) = self.check_replicas(change) {
                return reply;
            }
            match *change {
                MemberChange::Add {
                    id,
                    ref address,
                    disk,
                    replaces,
                }
                | MemberChange::AddReplica {
                    id,
                    ref address,
                    disk,
                    replaces,
                } => {
                    if let Err(what) = host_and_port(address) {
                        return Reply::Refused(format!("the address of node {}: {what}", id.0));
                    }
                    if let Some(Err(why)) = self.desk().map(|desk| desk.check_newcomer(id)) {
                        return Reply::Refused(why);
                    }
                    // A learner may be added before it runs. Its promotion checks again.
                    let release = match self.check_release(address).await {
                        Err(refused @ Reply::Refused(_)) => return refused,
                        release => release.ok(),
                    };
                    let _replacing = self.replacing.read().await;
                    if release == Some(Release::WithoutBundles)
                        && let Err(reply) = self.check_no_bundles(address).await
                    {
                        return reply;
                    }
                    if let Some(disk) = disk.filter(|_| replaces == Some(id)) {
                        match self.evict(id, disk, deadline).await {
                            Reply::Done => {}
                            other => return other,
                        }
                    }
                    let plan = |NodeStatus { raft, .. }: &NodeStatus| {
                        self.check_replacement(raft, id, replaces)?;
                        match add(raft, id, address, disk, replaces)? {
                            Next::Done if raft.membership.is_read_replica(id) => Ok(Next::Done),
                            _ if change.makes_replica() => replicas::add(raft, id, address, ""),
                            next => Ok(next),
                        }
                    };
                    self.follow(deadline, plan).await
                }
                MemberChange::Promote { id, disk, replaces } => {
                    if let Err(reply) = self.check_learner(id).await {
                        return reply;
                    }
                    let plan = |leader: &NodeStatus| {
                        let raft = &leader.raft;
                        self.check_replacement(raft, id, replaces.filter(|_| disk.is_none()))?;
                        match self.too_old(raft, id) {
                            Some(obstacle) => Ok(Next::Wait(obstacle)),
                            None if disk.is_none() && self.link.group.is_none() => {
                                steps::promote_on_request(
                                    leader,
                                    id,
                                    replaces.filter(|old| *old != id),
                                )
                            }
                            None => promote(leader, id, disk, replaces),
                        }
                    };
                    self.follow(deadline, plan).await
                }
                MemberChange::Move {
                    id,
                    ref address,
                    disk,
                } => {
                    // The caller knows no member, so it gets no verdict of the core.
                    let raft = self.status().raft;
                    if raft.membership.removed().contains(&id)
                        && raft.membership_index <= raft.commit
                    {
                        return Reply::Denied(Cause::WasRemoved, WAS_REMOVED.to_owned());
                    }
                    if is_settled(&raft) && !raft.membership.contains(id) {
                        return Reply::Later(UNLISTED.to_owned());
                    }
                    let plan = |it: &NodeStatus| record_address(&it.raft, id, address, disk);
                    self.follow(deadline, plan).await
                }
                MemberChange::Announce {
                    id,
                    ref address,
                    disk,
                } => {
                    let raft = self.status().raft;
                    let seat = raft.membership.contact(id).and_then(|it| it.disk);
                    let is_listed =
                        raft.membership.contains(id) && seat.is_none_or(|it| it.0 == disk);
                    if is_settled(&raft) && !is_listed {
                        return Reply::Unlisted;
                    }
                    let plan = |it: &NodeStatus| record_address(&it.raft, id, address, Some(disk));
                    self.follow(deadline, plan).await
                }
                MemberChange::Remove(id) => self.follow(deadline, |it| steps::remove(it, id)).await,
                MemberChange::Transfer { from, to } => self.transfer_as_leader(from, to).await,
                MemberChange::Demote(id) => {
                    let plan = |it: &NodeStatus| replicas::demote(it, id);
                    self.follow(deadline, plan).await
                }
            }
        })
    }

    /// Keeps the role of a member that replaces itself, and refuses a read replica that would come
    /// too early.
    fn check_replicas(&self, change: &MemberChange) -> Result<(), Reply> {
        let raft = self.status().raft;
        if let MemberChange::Add { id, disk, .. } | MemberChange::AddReplica { id, disk, .. } =
            *change
            && disk.is_some()
            && replicas::has_other_role(&raft, id, change.makes_replica())
        {
            let is_read_replica = !change.makes_replica();
            return Err(Reply::Role { is_read_replica });
        }
        if change.makes_replica() {
            // A read replica relays writes without asking whether the cluster has its second voter.
            (self.check_second_voter()).map_err(|why| Reply::Later(why.to_owned()))?;
        }
        Ok(())
    }

    async fn check_learner(&self, id: NodeId) -> Result<(), Reply> {
        let node = self.node.fresh_status().await;
        let members = node.map(|node| node.raft.membership).unwrap_or_default();
        match members.contact(id) {
            _ if members.is_voter(id) => Ok(()),
            Some(told) => match self.check_release(&told.address).await? {
                Release::WithBundles => Ok(()),
                Release::WithoutBundles => self.check_no_bundles(&told.address).await,
            },
            None => Err(Reply::Later(Obstacle::NotAdded(id).to_string())),
        }
    }

    /// A member that Raft cannot reach would stay a learner, and hold back each upgrade.
    async fn check_release(&self, address: &str) -> Result<Release, Reply> {
        let reads = async {
            check_release(&self.link, address, TURN / 2).await?;
            Ok(self.facts.is_none() || reads_bundles(&self.link, address, TURN / 2).await?)
        };
        match reads.await {
            Ok(true) => Ok(Release::WithBundles),
            Ok(false) => Ok(Release::WithoutBundles),
            Err(CallError::Unsupported(why)) => Err(Reply::Refused(why)),
            Err(error) => Err(Reply::Later(error.to_string())),
        }
    }

    /// Refuses the old release at `address` if the switch to bundles is on. The state must be
    /// current, because an earlier leader may have written the switch.
    async fn check_no_bundles(&self, address: &str) -> Result<(), Reply> {
        let read = async {
            catch_up(&*self.node, &*self.link.env, TURN).await.ok()?;
            self.facts.as_ref()?().await.ok()
        };
        match self.link.env.timeout(TURN / 2, read).await {
            Ok(Some(facts)) if facts.has_bundles => {
                Err(Reply::Refused(refuse_old_release(address)))
            }
            Ok(Some(_)) => Ok(()),
            _ => Err(Reply::Later("the leader cannot read its state".to_owned())),
        }
    }

    /// Outside of groups, a member with `join` in its settings gets its vote by itself.
    fn check_replacement(
        &self,
        raft: &Status,
        id: NodeId,
        old: Option<NodeId>,
    ) -> Result<(), Obstacle> {
        let check = |old| steps::check_replacement(raft, id, old, self.link.group.is_none());
        old.filter(|old| *old != id).map_or(Ok(()), check)
    }

    /// A learner below the version of the cluster would stop at a later command. A host of groups
    /// checks the version when it is invited.
    fn too_old(&self, raft: &Status, id: NodeId) -> Option<Obstacle> {
        let needed = self.needed_version.load(Ordering::Relaxed);
        let told = self.status().state_versions;
        let fits = needed <= 1
            || told
                .iter()
                .any(|&(member, version)| member == id && version >= needed);
        let is_checked = self.link.group.is_none() && raft.membership.is_learner(id);
        (is_checked && !fits).then_some(Obstacle::TooOld { id, needed })
    }

    /// Removes the member that had this id on another disk, unless it still answers.
    async fn evict(&self, id: NodeId, disk: u128, deadline: Instant) -> Reply {
        // The leader also counts a member as active for a while after its crash. Only an answer to
        // a call is certain.
        let raft = self.status().raft;
        if let Some(old) = raft.membership.contact(id)
            && is_taken(&raft, id, Some(disk))
        {
            let probe = Content::Probe { id, disk };
            let answer = self.call(&old.address, probe, TURN / 2).await;
            if let Ok(Reply::Refused(why)) = answer {
                return Reply::Denied(Cause::StillAnswers, why);
            }
        }
        let plan = |it: &NodeStatus| steps::evict(it, id, Some(disk));
        self.follow(deadline, plan).await
    }

    async fn follow(
        &self,
        deadline: Instant,
        plan: impl Fn(&NodeStatus) -> Result<Next, Obstacle> + Sync,
    ) -> Reply {
        let changed = steps::change(&*self.node, &*self.link.env, deadline, plan).await;
        changed.map_or_else(|obstacle| self.reply_to(obstacle), |()| Reply::Done)
    }

    fn reply_to(&self, obstacle: Obstacle) -> Reply {
        let why = obstacle.to_string();
        match obstacle {
            // The leader may be paused.
            Obstacle::Failed(ChangeFailed::Refused(ChangeError::NotLeader { leader: None })) => {
                Reply::Later(self.hindrance().unwrap_or(why))
            }
            Obstacle::NotLeader(_) => Reply::Elsewhere(self.addresses(&self.status().raft)),
            Obstacle::Unconfirmed | Obstacle::Failed(ChangeFailed::Unknown) => Reply::Unknown(why),
            Obstacle::LastLeader {
                condition: Condition::Diverged,
                ..
            } => Reply::Refused(why),
            Obstacle::NotAdded(_)
            | Obstacle::LastLeader { .. }
            | Obstacle::Answers(_)
            | Obstacle::WouldStop { .. }
            | Obstacle::Behind { .. }
            | Obstacle::TooOld { .. }
            | Obstacle::Busy
            | Obstacle::Failed(
                ChangeFailed::Lost
                | ChangeFailed::Stopped
                | ChangeFailed::Refused(
                    ChangeError::NotLeader { .. } | ChangeError::Transferring { .. },
                ),
            ) => Reply::Later(why),
            Obstacle::NeverMember { .. }
            | Obstacle::Taken(_)
            | Obstacle::BothVote { .. }
            | Obstacle::OtherAddress { .. }
            | Obstacle::OnlyVoter(_)
            | Obstacle::IsVoter(_)
            | Obstacle::Failed(_) => Reply::Refused(why),
        }
    }
}

fn add(
    raft: &Status,
    id: NodeId,
    address: &str,
    disk: Option<u128>,
    replaces: Option<NodeId>,
) -> Result<Next, Obstacle> {
    let members = &raft.membership;
    if disk.is_some() && is_taken(raft, id, disk) {
        return Err(Obstacle::Taken(id));
    }
    // A typing error must not leave a learner behind.
    if let Some(old) = replaces.filter(|old| *old != id) {
        still_member(members, old)?;
    }
    let recorded = members.contact(id).map(|contact| &contact.address);
    match recorded.filter(|recorded| !recorded.is_empty()) {
        Some(recorded) if recorded == address => Ok(Next::Done),
        Some(recorded) if members.is_voter(id) && disk.is_none() => {
            let address = recorded.clone();
            Err(Obstacle::OtherAddress { id, address })
        }
        // An initial member takes its open seat, and the leader must reach it for that.
        _ if members.is_voter(id) && disk.is_some() => {
            Ok(Next::Change(steps::unchanged(raft).at(id, address)))
        }
        _ if members.is_voter(id) => Ok(Next::Done),
        _ => steps::add(raft, id, address, ""),
    }
}

/// Whether this member leads, and its newest membership is committed.
fn is_settled(raft: &Status) -> bool {
    raft.role == Role::Leader && raft.membership_index <= raft.commit
}

fn record_address(
    raft: &Status,
    id: NodeId,
    address: &str,
    disk: Option<u128>,
) -> Result<Next, Obstacle> {
    if !raft.membership.contains(id) {
        return Err(Obstacle::NotAdded(id));
    }
    let next = add(raft, id, address, disk, None)?;
    // A copy of a disk must not displace the original.
    let is_reached = id == raft.id || raft.peers.iter().any(|it| it.id == id && it.active);
    Ok(if is_reached { Next::Done } else { next })
}

fn promote(
    leader: &NodeStatus,
    id: NodeId,
    disk: Option<u128>,
    replaces: Option<NodeId>,
) -> Result<Next, Obstacle> {
    let members = &leader.raft.membership;
    match disk {
        Some(_) if is_taken(&leader.raft, id, disk) => Ok(Next::Wait(Obstacle::NotAdded(id))),
        // The replacement is complete. By now, `replaces` may name a new member.
        Some(_) if members.is_voter(id) => Ok(Next::Done),
        // Only an operator promotes a read replica.
        Some(_) if members.is_read_replica(id) => Ok(Next::Done),
        _ => steps::promote(leader, id, replaces.filter(|old| *old != id)),
    }
}
