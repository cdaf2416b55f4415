//! Keeps out of the log what the members of the cluster's version cannot read.
//!
//! A member whose program is newer than the cluster [shows](crate::serve::Prober) each command to
//! an old member, and then proposes it as usual. Showing runs nothing, so a refusal says the truth
//! about its attempt, whatever has happened to the question.

mod programs;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_raft_node::{Membership, NodeId, ReadLevel, Thread};
use tokio::sync::oneshot;

pub(crate) use self::programs::{News, Programs};
use super::Local;
use crate::Error;
use crate::answer::{Effect, Failure};
use crate::audience::Audience;
use crate::entry::{Command, Ticket};
use crate::error::list;
use crate::replica::Replica;
use crate::serve::Prober;
use crate::start::peers::join_all;
use crate::writer::{Effects, Missed, Route};

/// A greeting is repeated this often, for about 17 minutes, because a host can load for long.
const GREETINGS: u32 = 12;
const FIRST_PAUSE: Duration = Duration::from_millis(250);

/// What becomes of one attempt of a write.
#[derive(Clone)]
enum Ruling {
    Pass,
    Refuse(String),
    /// These members may have the cluster's version, and none of them answers.
    Await(Vec<NodeId>),
}

impl Local {
    /// False once this member has seen the cluster at the version of its program.
    pub(super) fn may_be_newer(&self) -> bool {
        self.reached.load(Ordering::Relaxed) < self.program.version
    }

    /// Like [`propose_until`](Self::propose_until), for the commands that the old members read.
    pub(super) async fn propose_readable(
        &self,
        writes: Vec<(Ticket, Command)>,
        deadline: Instant,
    ) -> Result<Effects, Missed> {
        let rulings = self.rule(&writes, deadline);
        let rulings = (self.link.env.timeout_at(deadline, rulings).await).map_err(|_| {
            let why = "no member of the cluster's `App::VERSION` has checked the command in time";
            Missed::NotDone(self.roster.hindrance().unwrap_or_else(|| why.to_owned()))
        })??;
        let proposed = writes.into_iter().zip(&rulings);
        let proposed = Vec::from_iter(proposed.filter_map(|((ticket, command), it)| match it {
            Ruling::Pass => Some((ticket, command)),
            Ruling::Refuse(_) => None,
            Ruling::Await(_) => Some((ticket, stand_in(&command))),
        }));
        let mut effects = Vec::new();
        if let count @ 1.. = proposed.len() {
            let results = self.propose_until(proposed, deadline).await;
            effects = results.unwrap_or_else(|missed| vec![Err(missed); count]);
        }
        let mut effects = effects.into_iter();
        let mut next = || effects.next().expect("each write has a result");
        let effects = rulings.into_iter().map(|ruling| match ruling {
            Ruling::Pass => next(),
            Ruling::Refuse(why) => Err(Missed::Final(Error::Refused(why))),
            Ruling::Await(silent) => {
                (next().map(|it| with_silent(it, &silent))).map_err(Missed::without_effect)
            }
        });
        Ok(effects.collect())
    }

    /// One ruling for each write.
    async fn rule(
        &self,
        writes: &[(Ticket, Command)],
        deadline: Instant,
    ) -> Result<Vec<Ruling>, Missed> {
        let version = self.cluster_version(deadline).await?;
        // The control state refuses a command that needs a higher version, and nobody reads it.
        let is_read = |command: &&Command| self.may_be_newer() && command.since <= version;
        let commands = Vec::from_iter(writes.iter().map(|(_, it)| Some(it).filter(is_read)));
        let read = Vec::from_iter(commands.iter().flatten().copied());
        let mut rulings = self.ask_old_members(version, &read).await.into_iter();
        let mut next = |_| rulings.next().expect("each command has a ruling");
        let all = commands.iter().map(|it| it.map_or(Ruling::Pass, &mut next));
        Ok(all.collect())
    }

    /// After a start, the state can still be before an upgrade.
    async fn cluster_version(&self, deadline: Instant) -> Result<u32, Missed> {
        let left = || deadline.since(self.link.env.now());
        let read = || async {
            let view = Arc::new(|replica: &Replica, _| replica.control.version());
            let level = ReadLevel::Local;
            let version = self.attempt_read_on(Thread::Caller, Audience::User, level, view, left());
            let version = version.await.map_err(Missed::without_effect)?;
            self.reached.fetch_max(version, Ordering::Relaxed);
            Ok(version)
        };
        let version = read().await?;
        if !self.may_be_newer() || self.has_caught_up.load(Ordering::Relaxed) {
            return Ok(version);
        }
        (self.catch_up(Audience::User, left()).await).map_err(Missed::Final)?;
        read().await
    }

    /// One ruling for each command.
    async fn ask_old_members(&self, version: u32, commands: &[&Command]) -> Vec<Ruling> {
        if commands.is_empty() {
            return Vec::new();
        }
        let prober = Prober::of(self, version);
        let (members, mut places) = self.members();
        places.remove(&self.roster.id());
        for (&id, address) in &places {
            if let Some(question) = self.programs.begin_question(id, self.link.env.now()) {
                let prober = prober.clone();
                let address = address.clone();
                let sample = question.is_slow.then(|| commands[0].clone());
                // The writes of other callers can wait for the answer, too.
                self.standby().spawn(self.until_ended(Box::pin(async move {
                    let has_answered = prober.greet(&address, sample).await == Some(id);
                    question.end(has_answered, prober.now());
                })));
            }
        }
        let mut untried = BTreeSet::from_iter(places.keys().copied());
        while let Some(id) = self
            .programs
            .next_old(&untried, version, prober.now())
            .await
        {
            untried.remove(&id);
            if let Some(results) = self.show(&prober, id, &places[&id], commands).await {
                return self.follow(id, version, commands, results);
            }
        }
        self.rule_by_shapes(&members, version, commands)
    }

    /// The question outlives its write. Otherwise, writes with a short timeout would never find out
    /// that a member does not answer, and would all wait for it.
    async fn show(
        &self,
        prober: &Prober,
        id: NodeId,
        address: &str,
        commands: &[&Command],
    ) -> Option<Vec<Result<(), String>>> {
        let prober = prober.clone();
        let programs = self.programs.clone();
        let address = address.to_owned();
        let commands = Vec::from_iter(commands.iter().copied().cloned());
        let (caller, answer) = oneshot::channel();
        self.standby().spawn(self.until_ended(Box::pin(async move {
            let began = prober.now();
            let results = prober.show(id, &address, &commands).await;
            if results.is_none() {
                programs.note_failure(id, prober.now().since(began));
            }
            let _ = caller.send(results);
        })));
        answer.await.ok()?
    }

    /// Takes over what the old member `id` has said about each command.
    fn follow(
        &self,
        id: NodeId,
        version: u32,
        commands: &[&Command],
        results: Vec<Result<(), String>>,
    ) -> Vec<Ruling> {
        let accepted = commands.iter().zip(&results).filter(|(_, it)| it.is_ok());
        let shapes = accepted.filter_map(|(command, _)| (self.program.shape)(&command.bytes));
        self.programs.note_accepted(id, version, shapes.collect());
        let refuse = |why| {
            Ruling::Refuse(format!(
                "the cluster is at version {version}, and {id}, which runs that version, refuses \
                 the command: {why}. Give a new field `#[serde(default, skip_serializing_if = \
                 \"...\")]`, and let `App::since` return a higher version for a command with a new \
                 variant, field or value. Remove no field"
            ))
        };
        let rule = |result: Result<(), String>| result.map_or_else(refuse, |()| Ruling::Pass);
        results.into_iter().map(rule).collect()
    }

    /// For when no old member answers.
    fn rule_by_shapes(
        &self,
        members: &Membership,
        version: u32,
        commands: &[&Command],
    ) -> Vec<Ruling> {
        // A member with an open seat has never taken part, as in a new cluster.
        let has_run = |id| {
            let has_seat = members.contact(id).is_some_and(|it| it.disk.is_some());
            has_seat || members.cluster().is_none()
        };
        let mut silent = members.members().to_vec();
        silent.retain(|&id| {
            let seen = self.programs.version_of(id);
            id != self.roster.id() && seen.map_or_else(|| has_run(id), |seen| seen <= version)
        });
        let rule = |command: &&Command| {
            let is_accepted = |shape| self.programs.has_accepted(version, shape);
            if silent.is_empty() || (self.program.shape)(&command.bytes).is_some_and(is_accepted) {
                return Ruling::Pass;
            }
            if self.programs.is_warning_due(self.link.env.now()) {
                tracing::warn!(
                    id = self.roster.id().0,
                    group = self.link.group.map(|group| group.0),
                    version,
                    silent = list(&silent),
                    "a write waits, because no member of the cluster's `App::VERSION` answers, and \
                     none has accepted a command with its variants and fields. Start, upgrade or \
                     remove the silent members"
                );
            }
            Ruling::Await(silent.clone())
        };
        commands.iter().map(rule).collect()
    }

    /// Tells the others the version of this program, and learns theirs. Otherwise a newer member
    /// that stops before the first write would count as old. A host greets each address once.
    pub(crate) fn greet(&self) {
        if !self.may_be_newer() {
            return;
        }
        let (_, mut places) = self.members();
        places.remove(&self.roster.id());
        let addresses = places.into_values().chain(self.settings.contacts());
        let mut addresses = self.programs.not_greeted(addresses);
        if addresses.is_empty() {
            return;
        }
        let prober = Prober::of(self, self.reached.load(Ordering::Relaxed));
        let env = Arc::clone(&self.link.env);
        self.spawn(Box::pin(async move {
            for round in 0..GREETINGS {
                let greetings = Vec::from_iter(addresses.iter().map(|it| prober.greet(it, None)));
                let mut answers = join_all(greetings).await.into_iter();
                addresses.retain(|_| answers.next().flatten().is_none());
                if addresses.is_empty() {
                    return;
                }
                env.sleep(FIRST_PAUSE * (1 << round)).await;
            }
        }));
    }
}

/// Takes the place of a command that must wait. No cluster has its version, so the session records
/// a refusal, or returns the outcome of an earlier attempt that has run.
///
/// After such a refusal, the writer retries under a new number. Under the old one, a waiting write
/// would fill the [window](crate::control::WINDOW) of its session, and stop all other writes.
const fn stand_in(command: &Command) -> Command {
    Command {
        since: u32::MAX,
        bytes: Bytes::new(),
        ..*command
    }
}

/// Every release of a writer retries a refusal that names only members without a version.
fn with_silent(effect: Effect, silent: &[NodeId]) -> Effect {
    if let Effect::Settled(outcome) = &effect
        && matches!(outcome.open(), Ok(Err(Failure::NeedsUpgrade(_))))
    {
        let silent = silent.iter().map(|id| (*id, 0)).collect();
        return Effect::Settled(Failure::NeedsUpgrade(silent).into());
    }
    effect
}
