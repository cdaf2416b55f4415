//! One attempt to propose entries through the node in this process.

use std::iter::repeat_n;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::{Applied, ProposeFailed, ReadLevel};

use super::Local;
use crate::Error;
use crate::answer::{Effect, Failure};
use crate::audience::{Audience, explain_mark};
use crate::calls::Link;
use crate::codec::Encoding;
use crate::entry::{Command, Entry, MAX_HEAD_BYTES, Ticket, pack, split};
use crate::format::Format;
use crate::writer::{Effects, Missed, Retries, Route, Writer};

impl Route for Local {
    fn writer(&self) -> &Writer {
        &self.writer
    }

    fn link(&self) -> &Link {
        &self.link
    }

    fn retries(&self, timeout: Duration) -> Retries<'_> {
        Retries::local(&self.link, timeout)
    }

    fn is_near(&self) -> bool {
        self.node.is_near()
    }

    async fn open_session(&self, key: u64, patience: Duration) -> Result<Effect, Missed> {
        let deadline = self.link.env.now().saturating_add(patience);
        self.prepare(deadline).await?;
        self.check_founded().map_err(Missed::NotDone)?;
        // The first write needs a stamp, so the survey begins now.
        let _ = self.stamp();
        let left = deadline.since(self.link.env.now());
        let applied = self.propose(&Entry::Open { key }, left).await?;
        self.check_mark().map(|()| applied.response)
    }

    fn attempt(
        self: &Arc<Self>,
        writes: Vec<(Ticket, Command)>,
        retries: &Retries<'_>,
    ) -> impl Future<Output = Result<Effects, Missed>> + Send {
        self.propose_writes(writes, retries.patience())
    }
}

impl Local {
    /// Proposes each write once. The outer error is that of all writes.
    pub(crate) async fn propose_writes(
        &self,
        writes: Vec<(Ticket, Command)>,
        patience: Duration,
    ) -> Result<Effects, Missed> {
        let deadline = self.link.env.now().saturating_add(patience);
        self.prepare(deadline).await?;
        if writes.len() > 1 {
            self.look_for_bundles(deadline).await;
        }
        if self.may_be_newer() {
            return Box::pin(self.propose_readable(writes, deadline)).await;
        }
        self.propose_until(writes, deadline).await
    }

    /// Every member must be able to read the commands that can run.
    pub(super) async fn propose_until(
        &self,
        mut writes: Vec<(Ticket, Command)>,
        deadline: Instant,
    ) -> Result<Effects, Missed> {
        let mut learnt = Ok(());
        if writes.iter().any(|(_, it)| !self.can_keep(it)) {
            learnt = self.learn_until(ReadLevel::Anywhere, deadline).await;
        }
        let stamp = self.stamp()?;
        let mut refused = Vec::new();
        let mut at = 0;
        writes.retain_mut(|(_, command)| {
            command.stamp = stamp;
            let is_kept = self.can_keep(command);
            if !is_kept {
                let unlearnt = learnt.clone().err();
                refused.push((
                    at,
                    unlearnt.unwrap_or_else(|| self.refuse_encoding(command)),
                ));
            }
            at += 1;
            is_kept
        });
        let mut max_bytes = 0;
        if self.knows_bundles() {
            max_bytes = self.node.max_packed_bytes();
        }
        let mut effects = self.propose_packed(&writes, max_bytes, deadline).await;
        self.check_mark()?;
        for (at, missed) in refused {
            effects.insert(at, Err(missed));
        }
        // The format may have changed. Other writes have run, so a failure must not hide them.
        if effects.iter().any(|it| matches!(it, Ok(Effect::Busy))) {
            let _ = self.learn_until(ReadLevel::Local, deadline).await;
        }
        Ok(effects)
    }

    /// Packs the writes into bundles of at most `max_bytes`, or with 0 into none.
    async fn propose_packed(
        &self,
        writes: &[(Ticket, Command)],
        max_bytes: usize,
        deadline: Instant,
    ) -> Effects {
        let env = &self.link.env;
        let parts = split(writes, max_bytes);
        let entries = pack(&parts);
        let expired = env.sleep_until(deadline);
        let results = self.node.propose_each(entries, expired).await;
        let mut effects = Vec::with_capacity(writes.len());
        for (part, result) in parts.iter().zip(results) {
            let writes = part.writes;
            let correct = |(effect, (_, command)): (_, &(_, Command))| {
                Ok(self.with_own_version(effect, command.since))
            };
            match result.map(|applied| applied.response) {
                Ok(Effect::Bundle(each)) => {
                    effects.extend(each.into_iter().zip(writes).map(correct));
                }
                Ok(effect) => effects.push(correct((effect, &writes[0]))),
                // A leader gives no reason for a refusal. Its limit for the size of an entry may be
                // lower than that of this member, and would then refuse each retry of the bundle.
                Err(ProposeFailed::NotLeader { leader: Some(_) })
                    if writes.len() > 1 && env.now() < deadline =>
                {
                    effects.extend(Box::pin(self.propose_packed(writes, 0, deadline)).await);
                }
                Err(failed) => {
                    let bytes = writes[0].1.bytes.len();
                    let missed = Box::pin(self.missed_write(failed, bytes, deadline)).await;
                    effects.extend(repeat_n(Err(missed), writes.len()));
                }
            }
        }
        debug_assert_eq!(effects.len(), writes.len());
        effects
    }

    /// For an entry without a command.
    pub(crate) async fn propose(
        &self,
        entry: &Entry,
        patience: Duration,
    ) -> Result<Applied<Effect>, Missed> {
        let entry = entry.encode();
        let proposed = self.node.propose_anywhere(entry);
        let deadline = self.link.env.now().saturating_add(patience);
        let proposed = self.link.env.timeout_at(deadline, proposed).await;
        match proposed.unwrap_or(Err(ProposeFailed::Unknown)) {
            Ok(applied) => Ok(applied),
            Err(failed) => Err(self.missed_write(failed, 0, deadline).await),
        }
    }

    async fn prepare(&self, deadline: Instant) -> Result<(), Missed> {
        if !self.may_answer(Audience::User) {
            return Err(self.refusal().await);
        }
        // A session before the first leader's entries would leave a new cluster in format 1.
        if !self.knows(Format::Released) {
            self.learn_until(ReadLevel::Local, deadline).await?;
        }
        Ok(())
    }

    /// The box keeps this rare path out of each write's future.
    async fn learn_until(&self, level: ReadLevel, deadline: Instant) -> Result<(), Missed> {
        Box::pin(self.learn(level, deadline.since(self.link.env.now()))).await?;
        Ok(())
    }

    /// `None` in format 1, which has no stamps.
    fn stamp(&self) -> Result<Option<u64>, Missed> {
        if !self.knows(Format::Timed) {
            return Ok(None);
        }
        self.calendar.stamp(self).map(Some).ok_or_else(|| {
            Missed::NotDone(self.roster.hindrance().unwrap_or_else(|| {
                format!(
                    "no other member has told {} the time. Check that a majority of the members \
                     runs, and that no member's tokio runtime stands still",
                    self.roster.id()
                )
            }))
        })
    }

    /// A member that has not written for a while must first ask the others for the time.
    pub(crate) async fn await_stamp(&self) -> Result<(), Error> {
        let mut retries = self.retries(Duration::from_secs(1));
        let deadline = retries.deadline();
        let attempt = |_| async move {
            self.prepare(deadline).await?;
            self.stamp().map(drop)
        };
        retries.repeat(attempt).await
    }

    fn can_keep(&self, command: &Command) -> bool {
        Encoding::of(&command.bytes) == Encoding::First || self.knows(Format::Exact)
    }

    fn refuse_encoding(&self, command: &Command) -> Missed {
        Missed::Final(Error::Refused(format!(
            "the cluster has the encoding of 0.1.0, which cannot keep the command: {}. Call \
             `Member::upgrade_encoding`",
            (self.program.loss)(&command.bytes)
        )))
    }

    /// Even if a marked state has refused a command, the other members may have run it.
    fn check_mark(&self) -> Result<(), Missed> {
        if self.may_answer(Audience::User) {
            return Ok(());
        }
        Err(Missed::Unknown(explain_mark(self.roster.id())))
    }

    async fn missed_write(
        &self,
        failed: ProposeFailed,
        command_bytes: usize,
        deadline: Instant,
    ) -> Missed {
        match failed {
            ProposeFailed::Stopped => {
                let left = deadline.since(self.link.env.now());
                Missed::Final(self.roster.end_within(left).await)
            }
            ProposeFailed::TooLarge { limit_bytes, .. } => Missed::Final(Error::Refused(format!(
                "the command has {command_bytes} bytes, and the limit is {}. Send a smaller one, \
                 or raise `raft.max_command_bytes` with `Settings::tune`",
                limit_bytes.saturating_sub(MAX_HEAD_BYTES)
            ))),
            ProposeFailed::NotLeader { .. } => Missed::NotDone(self.no_leader()),
            failed if failed.is_retryable() => Missed::NotDone(failed.to_string()),
            _ => self.unanswered(format!(
                "no majority confirmed the command to {}",
                self.roster.id()
            )),
        }
    }

    /// Corrects what a refusal says about this member: the leader's list of versions can be
    /// outdated, and is empty while all members hold their version. An empty list makes the writer
    /// retry.
    fn with_own_version(&self, answer: Effect, since: u32) -> Effect {
        if let Effect::Settled(outcome) = &answer
            && !outcome.is_response()
            && let Ok(Err(Failure::NeedsUpgrade(mut older))) = outcome.open()
        {
            let me = self.roster.id();
            let own = self.announced_version();
            match (older.iter().any(|(id, _)| *id == me), own < since) {
                (true, false) => older.clear(),
                (false, true) if older.is_empty() => {
                    let members = self.roster.status().raft.membership;
                    older.extend(members.members().iter().map(|id| (*id, own)));
                }
                (false, true) => older.push((me, own)),
                _ => {}
            }
            return Effect::Settled(Failure::NeedsUpgrade(older).into());
        }
        answer
    }
}
