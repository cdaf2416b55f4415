//! How a member joins its cluster, or replaces another one.
//!
//! Each round starts from the member's own disk and the leader's members. So a restart completes a
//! join after a crash at any point.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::{DiskState, Index, Message, NodeId, NodeStatus, Status, Transport};
use quorate_transport::{Received, Refused, Transmit};

use super::handle::catch_up;
use super::requests::{Cause, MemberChange, TURN};
use super::{PAUSE, Roster, lost_identity};
use crate::discovery::reached_version;
use crate::settings::RAISE_VERSION;
use crate::start::machine::{Joined, Refusal};
use crate::start::{Desk, duplicate};
use crate::{Error, lock};

const WARN_EVERY: Duration = Duration::from_secs(10);

/// Why a member has not joined yet.
pub(super) struct Delay {
    pub(super) why: String,
    warn_at: Instant,
}

/// What a member says about itself when it asks for a place.
#[derive(Clone, Copy)]
pub(crate) struct Applicant<'a> {
    pub(crate) address: &'a str,
    /// The directory of the member, or of its host.
    pub(crate) data: &'a Path,
    pub(crate) version: u32,
    pub(crate) replaces: Option<NodeId>,
    pub(crate) is_read_replica: bool,
}

impl Roster {
    /// Returns true when this member votes, or has ended. A final refusal ends it. Returns false
    /// after the first round that ends at `until` or later.
    ///
    /// `gate` belongs to its transport.
    pub(crate) async fn join(&self, applicant: Applicant<'_>, gate: &Gate, until: Instant) -> bool {
        while !self.status().stopped {
            match self.try_to_join(applicant, gate).await {
                Joined::Done => break,
                Joined::Unconfirmed => {}
                Joined::Later(why) => self.note_delay(why),
                Joined::Refused(why) => {
                    let text = format!("cannot join the cluster: {why}");
                    self.refuse(Refusal::NotJoined(why), text).await;
                    break;
                }
            }
            self.link.env.sleep(PAUSE * 2).await;
            if self.link.env.now() >= until {
                return false;
            }
        }
        true
    }

    /// One round of [`join`](Self::join).
    pub(crate) async fn try_to_join(&self, mut applicant: Applicant<'_>, gate: &Gate) -> Joined {
        let Ok(node) = self.node.fresh_status().await else {
            return Joined::Unconfirmed;
        };
        let env = &self.link.env;
        let id = self.id();
        let data = applicant.data;
        let is_duplicate = is_empty(&node)
            && applicant.replaces == Some(id)
            && duplicate::was_refused(env, data, id).await;
        if is_duplicate {
            applicant.replaces = None;
        } else if !is_empty(&node) {
            gate.open();
        }
        let joined = self.round(&node, applicant, gate).await;
        // On a host, the file also protects the other groups of the real member.
        if is_duplicate && gate.is_open() && self.link.group.is_none() {
            duplicate::forget(env, data, id).await;
        }
        match joined {
            Ok(Joined::Done) => {
                self.wants_vote.store(false, Ordering::Relaxed);
                Joined::Done
            }
            Ok(joined) => joined,
            Err(Error::Refused(_)) if is_duplicate => Joined::Refused(duplicate::explain(data, id)),
            Err(Error::Refused(mut why)) => {
                let still_answers = self.denial.get() == Some(&Cause::StillAnswers);
                duplicate::remember(env, data, id, Some(still_answers), &mut why).await;
                Joined::Refused(why)
            }
            Err(Error::NotDone(why) | Error::Unknown(why)) => {
                Joined::Later(lost_identity(&node).unwrap_or(why))
            }
            Err(error) => Joined::Later(error.to_string()),
        }
    }

    /// Tells the leader this member's address. Returns whether the cluster lists the member, if the
    /// leader says so.
    pub(crate) async fn announce(&self, address: &str, through: Vec<String>) -> Option<bool> {
        let change = MemberChange::Announce {
            id: self.id(),
            address: address.to_owned(),
            disk: self.status().disk?.0.0,
        };
        let deadline = self.link.env.now().saturating_add(TURN);
        match self.ask_at(through, &change, deadline, &mut false).await {
            Ok(()) => Some(true),
            Err(Error::Removed) => Some(false),
            Err(_) => None,
        }
    }

    /// Keeps this member from being ready as a learner, until [`join`](Self::join) has succeeded.
    pub(crate) fn want_vote(&self) {
        self.wants_vote.store(true, Ordering::Relaxed);
    }

    /// Connects a single member with the machine that has started it. Even an initial member may
    /// turn out to be a learner.
    pub(crate) fn begin(&self, desk: &Arc<Desk>) {
        desk.watch(self.node.subscribe());
        let _ = self.desk.set(Arc::clone(desk));
        self.want_vote();
    }

    /// `None` in a group.
    pub(crate) fn desk(&self) -> Option<&Desk> {
        self.desk.get().map(|desk| &**desk)
    }

    pub(crate) fn check_second_voter(&self) -> Result<(), &'static str> {
        self.desk().map_or(Ok(()), Desk::check_second_voter)
    }

    /// Replaces the addresses at which this member looks for a leader, beside the recorded ones.
    pub(crate) fn ask_through(&self, addresses: Vec<String>) {
        *lock(&self.discovered) = Some(addresses);
    }

    /// Where to look for a leader. A survey may have found that a configured address leads to
    /// another cluster, so its result takes their place.
    pub(super) fn contacts(&self) -> Vec<String> {
        let discovered = lock(&self.discovered).clone();
        discovered.unwrap_or_else(|| self.configured.to_vec())
    }

    /// Ends this member with [`Error::Start`].
    pub(crate) async fn refuse(&self, refusal: Refusal, text: String) {
        let _ = self.refusal.set((refusal, text));
        let _ = self.node.shutdown().await;
    }

    /// Keeps the reason for the errors of calls, and logs it now and then.
    pub(crate) fn note_delay(&self, why: String) {
        let now = self.link.env.now();
        let mut delay = lock(&self.delay);
        // In a healthy join, the first attempts can fail too.
        let first = now.saturating_add(TURN);
        let mut warn_at = delay.as_ref().map_or(first, |delay| delay.warn_at);
        if now >= warn_at {
            tracing::warn!(id = self.id().0, why, "cannot join the cluster yet");
            warn_at = now.saturating_add(WARN_EVERY);
        }
        *delay = Some(Delay { why, warn_at });
    }

    async fn round(
        &self,
        node: &NodeStatus,
        applicant: Applicant<'_>,
        gate: &Gate,
    ) -> Result<Joined, Error> {
        let Applicant {
            address,
            version,
            replaces,
            is_read_replica,
            ..
        } = applicant;
        let id = self.id();
        let raft = &node.raft;
        let own = node.disk.map(|(disk, _)| disk);
        if has_own_role(node) {
            // Until the promotion is committed, another leader can undo it.
            let mut statuses = self.node.subscribe();
            let is_settled = |node: &NodeStatus| {
                node.raft.membership_index <= node.raft.commit || !has_role(&node.raft)
            };
            let votes = async {
                let settled = statuses.wait_for(is_settled).await;
                settled.map_or(true, |node| has_role(&node.raft))
            };
            // Without a leader, the caller must look for members that have moved.
            match self.link.env.timeout(TURN / 4, votes).await {
                Ok(true) => return Ok(Joined::Done),
                Ok(false) => {}
                Err(_) => return Ok(Joined::Unconfirmed),
            }
        }
        let disk = own.map(|disk| disk.0);
        let deadline = self.link.env.now().saturating_add(Duration::MAX);
        // A refusal ends this member also after a lost answer. `Error::Start` promises no more.
        let ask = |change| async move { self.ask(&change, deadline, &mut false).await };
        let is_newcomer = raft.last.index == Index::ZERO || !has_role(raft);
        // A member with data never adds itself: it may have been removed.
        if is_empty(node) {
            // A learner that has stopped would hold back the next upgrade.
            let needed = reached_version(&self.link, &self.contacts()).await?;
            if needed > version.max(1) {
                return Err(Error::Refused(format!(
                    "it has reached version {needed}, but this program announces `App::VERSION` \
                     {version}. {RAISE_VERSION}"
                )));
            }
            let address = address.to_owned();
            let is_read_replica = lock(&self.recorded_role).unwrap_or(is_read_replica);
            let add = if is_read_replica {
                MemberChange::AddReplica {
                    id,
                    address,
                    disk,
                    replaces,
                }
            } else {
                MemberChange::Add {
                    id,
                    address,
                    disk,
                    replaces,
                }
            };
            ask(add).await?;
            gate.open();
            // A read fails at once while no leader is known.
            let mut statuses = self.node.subscribe();
            let met = async { drop(statuses.wait_for(|node| node.raft.leader.is_some()).await) };
            let _ = self.link.env.timeout(TURN, met).await;
        } else if raft.is_admitted && raft.leader.is_none() && is_newcomer {
            // It may have restarted at another address, and know no current member to greet.
            let address = address.to_owned();
            ask(MemberChange::Move { id, address, disk }).await?;
        }
        // A voter that stops at an entry of the log could cost the cluster its majority.
        let read = catch_up(&*self.node, &*self.link.env, self.link.timeout).await;
        read.map_err(|why| Error::NotDone(why.to_string()))?;
        let promote = MemberChange::Promote { id, disk, replaces };
        ask(promote).await?;
        if self.status().raft.membership.is_read_replica(id) {
            tracing::info!(
                id = id.0,
                "this member has joined the cluster as a read replica"
            );
        } else {
            tracing::info!(id = id.0, "this member has joined the cluster, and votes");
        }
        Ok(Joined::Done)
    }
}

/// Whether the member's log shows that it has nothing more to ask for.
pub(crate) fn has_role(raft: &Status) -> bool {
    raft.membership.is_voter(raft.id) || raft.membership.is_read_replica(raft.id)
}

/// Like [`has_role`], on this disk, and outside of a change of the voters. While a member catches
/// up, its log can name an earlier voter with the same id.
pub(crate) fn has_own_role(node: &NodeStatus) -> bool {
    let members = &node.raft.membership;
    let own = node.disk.map(|(disk, _)| disk);
    let told = members.contact(node.raft.id);
    told.is_some_and(|it| it.disk == own) && has_role(&node.raft) && !members.is_joint()
}

/// Whether the member has never taken part on this disk.
pub(crate) fn is_empty(node: &NodeStatus) -> bool {
    matches!(node.disk, Some((_, DiskState::New))) && node.raft.last.index == Index::ZERO
}

/// Keeps the messages of Raft from a member with an empty disk, until the leader has added it.
///
/// Before that, the leader may know the member's id on another disk. The leader's greeting would
/// then stop the member.
#[derive(Clone, Debug)]
pub struct Gate(Arc<AtomicBool>);

impl Gate {
    /// A closed gate stays closed until [`open`](Self::open).
    pub fn new(is_open: bool) -> Self {
        Self(Arc::new(AtomicBool::new(is_open)))
    }

    /// Puts the gate before a transport.
    pub fn around<T>(&self, transport: T) -> Gated<T> {
        let gate = self.clone();
        Gated { gate, transport }
    }

    /// Lets all further messages pass.
    pub fn open(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn is_open(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// A transport that drops what arrives while its [`Gate`] is closed.
pub struct Gated<T> {
    gate: Gate,
    transport: T,
}

impl<T: Transport<Message = Message>> Transport for Gated<T> {
    type Message = Message;

    quorate_transport::forward_to!(transport);

    fn send(&mut self, transmit: Transmit<Message>) -> Result<(), Refused<Message>> {
        self.transport.send(transmit)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Message>> {
        loop {
            let received = ready!(self.transport.poll_recv(cx));
            if self.gate.is_open() {
                return Poll::Ready(received);
            }
        }
    }
}
