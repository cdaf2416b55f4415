//! The start machine of a process, shared by its driver and by the handlers of requests.

use std::future::pending;
use std::path::Path;
use std::slice;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::env::Env;
use quorate_raft_node::{Membership, NodeId, NodeStatus};
use tokio::sync::watch;

use super::machine::{
    Action, Answer, Card, Event, InitAnswer, InitRequest, Joined, Kind, Plan, Standing, Start,
    seats_after_recovery,
};
use super::peers::{FormerMembers, Peers, ask, find, join_all, survey};
use super::superseded;
use crate::error::list;
use crate::lock;
use crate::roster::is_empty;

/// How long a new reason to wait must last before it is logged. During a healthy bootstrap, the
/// cluster has no leader for a moment.
const MIN_LOG_PAUSE: Duration = Duration::from_secs(1);
/// After this time, an unchanged reason is logged again.
const MAX_LOG_PAUSE: Duration = Duration::from_secs(60);

/// A start machine with the parts of a driver that the service and `Member` have in common.
pub struct Desk {
    id: NodeId,
    kind: Kind,
    env: Arc<dyn Env>,
    start: Mutex<Start>,
    former: Mutex<FormerMembers>,
    /// Set when the Raft node runs.
    statuses: OnceLock<watch::Receiver<NodeStatus>>,
    waiting: Mutex<Waiting>,
    /// A copy from the machine, because each write reads it.
    awaits_second_voter: AtomicBool,
    is_superseded: AtomicBool,
    /// What the last [`Action::Announce`] has found, until the node has a leader again.
    is_unlisted: AtomicBool,
}

#[derive(Default)]
struct Waiting {
    why: Option<String>,
    /// When `why` last changed.
    since: Instant,
    logged: String,
    logged_at: Option<Instant>,
}

impl Waiting {
    /// Keeps the reason, and returns whether to log it.
    fn note(&mut self, why: String, now: Instant) -> bool {
        if self.why.as_ref() != Some(&why) {
            self.why = Some(why.clone());
            self.since = now;
        }
        let has_lasted = now.since(self.since) >= MIN_LOG_PAUSE;
        let pause = if !has_lasted {
            // A reason that keeps changing must appear, too.
            MAX_LOG_PAUSE * 2
        } else if why == self.logged {
            MAX_LOG_PAUSE
        } else {
            Duration::ZERO
        };
        let is_due = self.logged_at.is_none_or(|at| now.since(at) >= pause);
        if is_due {
            self.logged = why;
            self.logged_at = Some(now);
        }
        is_due
    }
}

impl Desk {
    /// The first action is [`Action::Open`].
    pub fn new(plan: Plan, env: Arc<dyn Env>) -> Arc<Self> {
        Arc::new(Self {
            id: plan.id,
            kind: plan.kind,
            former: Mutex::default(),
            start: Mutex::new(Start::new(plan, env.files().random())),
            env,
            statuses: OnceLock::new(),
            waiting: Mutex::default(),
            awaits_second_voter: AtomicBool::new(false),
            is_superseded: AtomicBool::new(false),
            is_unlisted: AtomicBool::new(false),
        })
    }

    /// Executes surveys and warnings, and returns the next other action.
    pub async fn next(&self, peers: &dyn Peers) -> Option<Action> {
        loop {
            let action = lock(&self.start).poll_action()?;
            match action {
                Action::Survey {
                    addresses,
                    resolves_names,
                    after,
                } => {
                    if !after.is_zero() {
                        self.env.sleep(after).await;
                    }
                    let answers = self.survey(peers, &addresses, resolves_names).await;
                    self.handle(Event::Surveyed(answers));
                }
                // The service retries within one action, so it checks before each attempt itself.
                Action::Join { through, patience } if self.kind == Kind::Member => {
                    match self.without_strangers(peers, through).await {
                        Ok(through) => return Some(Action::Join { through, patience }),
                        Err(why) => self.handle(Event::Joined(Joined::Later(why))),
                    }
                }
                Action::Warn(text) => tracing::warn!(id = self.id.0, "{text}"),
                other => return Some(other),
            }
        }
    }

    /// Call it with the result of each action on the directory, before [`handle`](Self::handle).
    pub fn note_former_members(&self, former: &FormerMembers) {
        lock(&self.former).clone_from(former);
    }

    /// The addresses that this node knows only from a damaged log.
    pub fn former_members(&self) -> FormerMembers {
        lock(&self.former).clone()
    }

    async fn survey(&self, peers: &dyn Peers, seeds: &[String], resolves: bool) -> Vec<Answer> {
        let of_seeds = seeds.iter().map(|seed| async move {
            let mut answers = survey(&self.env, peers, slice::from_ref(seed), resolves).await;
            for answer in &mut answers {
                lock(&self.former).screen(seed, answer);
            }
            answers
        });
        join_all(of_seeds.collect()).await.concat()
    }

    /// The addresses at which a `Member` may ask for a place. Fails if none of them answers, since
    /// a refusal by an outdated seed must not end a member whose former peers are only down.
    async fn without_strangers(
        &self,
        peers: &dyn Peers,
        addresses: Vec<String>,
    ) -> Result<Vec<String>, String> {
        let former = self.former_members();
        // A member with a cluster sends its id along, so no other cluster accepts the request.
        let has_cluster =
            (self.statuses.get()).is_some_and(|it| it.borrow().raft.cluster.is_some());
        if former.is_empty() || has_cluster {
            return Ok(addresses);
        }
        let answers = addresses.into_iter().map(|it| ask(&self.env, peers, it));
        let mut usable = Vec::new();
        let mut failures = Vec::new();
        for Answer { address, card } in join_all(answers.collect()).await {
            match card.and_then(|card| former.check(&address, &card)) {
                Ok(()) => usable.push(address),
                Err(why) => failures.push(why),
            }
        }
        if usable.is_empty() {
            return Err(format!("no member answers ({})", failures.join("; ")));
        }
        Ok(usable)
    }

    /// Reports the result of an action.
    pub fn handle(&self, event: Event) {
        let node = self.standing();
        if node.is_some_and(|node| node.has_leader()) {
            self.note_listing(true);
        }
        let mut start = lock(&self.start);
        start.handle(event, node, self.env.now());
        let awaits = start.awaits_second_voter();
        self.awaits_second_voter.store(awaits, Ordering::Release);
    }

    /// Call it after [`Action::StartNode`], before the next action.
    pub fn watch(&self, statuses: watch::Receiver<NodeStatus>) {
        let _ = self.statuses.set(statuses);
    }

    /// Returns when a recovery has given up this node, after saving that in the directory `log`.
    /// The driver must then stop the node. Run it beside the actions, after [`watch`](Self::watch).
    ///
    /// `addresses_of` tells where a member is asked for its card.
    pub async fn await_successor(
        &self,
        peers: &dyn Peers,
        log: &Path,
        addresses_of: &(dyn Fn(&Membership, NodeId) -> Vec<String> + Sync),
    ) {
        let Some(statuses) = self.statuses.get() else {
            return pending().await;
        };
        // The node can adopt another cluster id while it waits for an answer.
        let standing = || Standing::of(&statuses.borrow());
        let supersedes =
            |answer: &Answer| matches!(&answer.card, Ok(card) if card.supersedes(&standing()));
        let successor = loop {
            let began = self.env.now();
            let round = {
                let members = statuses.borrow().raft.membership.clone();
                let others = members.members().iter().filter(|id| **id != self.id);
                let recorded = others.flat_map(|id| addresses_of(&members, *id)).collect();
                let node = standing();
                lock(&self.start).successor_round(&node, recorded)
            };
            if let Some(answer) = find(&self.env, peers, round.addresses, &supersedes).await {
                break answer.address;
            }
            let taken = self.env.now().since(began);
            self.env.sleep(round.interval.saturating_sub(taken)).await;
        };
        let id = self.id.0;
        tracing::error!(id, successor, "a recovery has given up this node");
        if let Err(error) = superseded::save(&self.env, log).await {
            tracing::error!(id, %error, "cannot save the file superseded. Do not restart the node");
        }
        self.is_superseded.store(true, Ordering::Release);
    }

    /// Whether [`await_successor`](Self::await_successor) has returned.
    pub fn is_superseded(&self) -> bool {
        self.is_superseded.load(Ordering::Acquire)
    }

    /// Executes [`Action::Wait`].
    pub fn wait(&self, why: String) {
        let now = self.env.now();
        let mut waiting = lock(&self.waiting);
        if waiting.note(why, now) {
            tracing::warn!(id = self.id.0, "{}", waiting.logged);
        }
    }

    /// Logs the initial members that this node waits for, and returns when it has a cluster. Run it
    /// beside the actions, after [`watch`](Self::watch).
    pub async fn report_absent_founders(&self) {
        let is_empty = || self.statuses.get().is_some_and(|it| is_empty(&it.borrow()));
        while is_empty() && lock(&self.start).needs_all_founders() {
            self.env.sleep(MIN_LOG_PAUSE).await;
            if let Some(why) = self.absent_founders() {
                self.wait(why);
            }
        }
    }

    /// Names the initial members without which this running node cannot bootstrap.
    pub fn absent_founders(&self) -> Option<String> {
        let needs_all = lock(&self.start).needs_all_founders();
        let node = self.statuses.get()?.borrow();
        let absent = &node.raft.unaware_founders;
        (needs_all && is_empty(&node) && !absent.is_empty()).then(|| {
            format!(
                "this node has no data, and waits for {}. A new cluster begins only when all its \
                 initial members run, because one that is down may have data",
                list(absent)
            )
        })
    }

    /// Takes the leader's answer to an [`Action::Announce`].
    pub fn note_listing(&self, is_listed: bool) {
        let was_unlisted = self.is_unlisted.swap(!is_listed, Ordering::Relaxed);
        if !is_listed && !was_unlisted {
            tracing::warn!(id = self.id.0, "{UNLISTED}");
        }
    }

    /// The advice for a node that its cluster does not list.
    pub fn unlisted(&self) -> Option<&'static str> {
        let is_unlisted = self.is_unlisted.load(Ordering::Relaxed);
        (is_unlisted && !self.standing()?.has_leader()).then_some(UNLISTED)
    }

    /// Why a node without a Raft node serves no request.
    pub fn why_not_ready(&self) -> String {
        let why = lock(&self.waiting).why.clone();
        let why = why.filter(|_| lock(&self.start).is_waiting());
        why.unwrap_or_else(|| "this node is starting".to_owned())
    }

    /// What this node says about itself.
    pub fn card(&self) -> Card {
        // The seats must be those of the cluster id, so both come from one status.
        let status = self.statuses.get().map(watch::Receiver::borrow);
        let node = status.as_deref().map(Standing::of);
        let seats = status.and_then(|status| seats_after_recovery(&status));
        let card = lock(&self.start).card(node.as_ref());
        Card { seats, ..card }
    }

    /// Answers `quorate init`.
    pub fn request_init(&self, request: InitRequest) -> InitAnswer {
        let node = self.standing();
        lock(&self.start).request_init(request, node.as_ref())
    }

    /// Fails while a new cluster of several nodes has only this voter.
    pub fn check_second_voter(&self) -> Result<(), &'static str> {
        if self.awaits_second_voter.load(Ordering::Acquire) {
            return Err(AWAITS_SECOND_VOTER);
        }
        Ok(())
    }

    /// Fails, and logs why, if this node must not add the member `id`.
    pub fn check_newcomer(&self, id: NodeId) -> Result<(), String> {
        let node = self.standing().unwrap_or_default();
        let checked = lock(&self.start).check_newcomer(id, &node);
        checked.inspect_err(|why| tracing::warn!(id = self.id.0, "{why}"))
    }

    fn standing(&self) -> Option<Standing> {
        Some(Standing::of(&self.statuses.get()?.borrow()))
    }
}

/// The node only says this, and keeps running. If it ended, its supervisor would restart it.
pub(crate) const UNLISTED: &str = "the cluster does not list this node. If it was removed, stop it. \
    Otherwise the cluster may have gone back to an older copy of a disk, and may lack writes that \
    this node has. To let the node join again, save its directory, empty it, and restart the node";

pub(crate) const AWAITS_SECOND_VOTER: &str = "the new cluster takes no writes until a second \
    member votes. Check that the other nodes run and reach this one";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_that_passes_at_once_is_not_logged() {
        let mut waiting = Waiting::default();
        for (millis, why, is_logged) in [
            (0, "no cluster", true),
            (5_000, "no leader", false),
            (5_250, "no leader", false),
            (6_000, "no leader", true),
            (9_000, "no leader", false),
            (66_000, "no leader", true),
            (185_000, "one error", false),
            (186_000, "another error", true),
        ] {
            let now = Instant::from_millis(millis);
            assert_eq!(waiting.note(why.to_owned(), now), is_logged, "{millis}");
        }
    }
}
