//! What a member does while it leads: it settles the first state, gets a fencing token, advances
//! the time of the sessions, records the members' versions, switches to bundles, and compares the
//! members' states.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_clocks::internal::{catch_panic, panic_message};
use quorate_raft_node::{NodeStatus, ProposeFailed, ReadLevel, Role, Term};
use tokio::sync::watch;

use crate::agreement::{HOUR, Routine};
use crate::answer::Effect;
use crate::audience::Permission;
use crate::calls::Boxed;
use crate::codec::Encoding;
use crate::entry::{Entry, SessionLimits};
use crate::format::{Format, Rules};
use crate::local::Local;

/// The pause before a leader repeats an entry that was refused.
const PAUSE: Duration = Duration::from_millis(50);
/// The pause before a task that has panicked starts again.
const RESTART_PAUSE: Duration = Duration::from_secs(1);
/// The number of ticks in the idle time of a session.
const TICKS: u32 = 8;

pub(crate) struct Leader<'a> {
    pub(crate) local: &'a Local,
    pub(crate) term: Term,
}

/// Never returns.
pub(crate) async fn lead(local: &Local, limits: SessionLimits) {
    let mut status = local.node.subscribe();
    let led = |status: &NodeStatus| (status.raft.role == Role::Leader).then_some(status.raft.term);
    loop {
        let begun = status.wait_for(|status| led(status).is_some()).await;
        let Ok(term) = begun.map(|status| status.raft.term) else {
            return pending().await;
        };
        debug_assert!(local.token.borrow().is_none(), "a token ends with its term");
        let leader = Leader { local, term };
        // Leadership can end and return between two updates of the status, so compare terms.
        tokio::select! {
            biased;
            ended = async {
                status.wait_for(|status| led(status) != Some(term)).await.map(drop)
            } => if ended.is_err() {
                return pending().await;
            },
            // A host has thousands of followers, which need no memory for this.
            () = Box::pin(leader.serve(limits)) => {}
        }
        local.token.send_replace(None);
    }
}

impl Leader<'_> {
    /// Never returns.
    async fn serve(&self, limits: SessionLimits) {
        // A group gets its first state and its format when it is created.
        if self.local.link.group.is_none() && !self.local.settings.bootstraps_format_1 {
            Box::pin(self.found()).await;
        }
        while self.local.check_founded().is_err() {
            // The members that join meanwhile must be able to read the state.
            let needed = &self.local.roster.needed_version;
            needed.fetch_max(self.reached().await, Ordering::Relaxed);
            self.local.link.env.sleep(PAUSE).await;
        }
        let token = self.new_token(limits).await;
        // The other work goes on under a mark: joins need the versions, and no entry of it carries
        // a value from the state.
        tokio::join!(
            self.offer(token, limits),
            self.tick(limits.idle / TICKS, HOUR),
            self.upgrade(),
            self.local.verify_periodically(),
            self.local.verify_doubted()
        );
    }

    async fn new_token(&self, limits: SessionLimits) -> Option<u64> {
        // A recovery can lose the newest markers, so tokens also follow the wall clock.
        let floor = self.local.link.micros();
        // The marker follows all entries of earlier leaders. So the state is current when the
        // marker has been applied.
        let Effect::Number(token) = self.commit(&Entry::Lead { floor, limits }).await? else {
            return None;
        };
        // An entry encodes the lack of a token as 0.
        debug_assert!(token >= floor.max(1));
        Some(token)
    }

    /// Publishes the token for the program's tasks. A mark withdraws it until the mark is cleared.
    async fn offer(&self, mut token: Option<u64>, limits: SessionLimits) {
        let mut permission = Permission::of(self.local);
        loop {
            if permission.holds() {
                self.local.token.send_replace(token);
                permission.revoked().await;
                self.local.token.send_replace(None);
            }
            permission.granted().await;
            token = Box::pin(self.new_token(limits)).await;
        }
    }

    /// Switches a new cluster to format 2, and replicates this member's first state.
    async fn found(&self) {
        let mut obstacle: Option<String> = None;
        while !self.local.knows(Format::Released) {
            let first = self.local.read_once(ReadLevel::Linearizable, |replica, _| {
                (replica.control.format() == Format::Unset).then(|| replica.as_first())
            });
            match first.await {
                Ok(None) => return,
                Ok(Some(first)) => {
                    obstacle = obstacle.or_else(|| first.clone().err());
                    let first = first.ok().filter(|_| obstacle.is_none());
                    let first = Some(first.unwrap_or_default());
                    match self.local.format_entry(Encoding::Second, first).await {
                        Ok(entry) if self.commit(&entry).await.is_some() => break,
                        Ok(_) => obstacle = Some("it is larger than a command".to_owned()),
                        Err(_) => {}
                    }
                }
                Err(_) => {}
            }
            self.local.link.env.sleep(PAUSE).await;
        }
        if let Some(why) = obstacle {
            tracing::warn!(
                why,
                "cannot share the first state, so each member begins with its own `Default`. See \
                 `Member::found`"
            );
        }
    }

    /// Only a monotonic clock advances the time, so a wrong wall clock ends no session.
    pub(crate) async fn tick(&self, elapsed: Duration, compare_every: Duration) {
        let mut comparison = Routine::new(self.local, compare_every);
        loop {
            self.local.link.env.sleep(elapsed).await;
            let has_sessions = self.local.read_once(ReadLevel::Local, |replica, _| {
                replica.control.sessions() > 0
            });
            let has_sessions = has_sessions.await != Ok(false);
            if has_sessions {
                self.commit(&Entry::Tick { elapsed }).await;
            }
            comparison.run_if_due(self.local, has_sessions).await;
        }
    }

    async fn upgrade(&self) {
        let reached = self.reached().await;
        // The box is freed when the switch is on.
        tokio::join!(
            self.record_versions(self.local.announced_version(), reached),
            Box::pin(self.switch_to_bundles())
        );
    }

    /// Puts the versions into the log whenever they change, unless the cluster has `reached` the
    /// highest one.
    async fn record_versions(&self, own: u32, reached: u32) {
        let needed = &self.local.roster.needed_version;
        needed.fetch_max(reached, Ordering::Relaxed);
        let mut status = self.local.node.subscribe();
        let mut recorded = Vec::new();
        loop {
            let versions = {
                let _settled = self.local.roster.replacing.write().await;
                let status = status.borrow_and_update();
                let mut told = status.state_versions.clone();
                told.push((status.raft.id, own));
                let version = |id| told.iter().find(|(member, _)| *member == id);
                let awaited = self.local.settings.awaited_founders(&status.raft);
                let members = status.raft.membership.members().iter().chain(&awaited);
                Vec::from_iter(members.map(|id| version(*id).map_or((*id, 0), |told| *told)))
            };
            if versions == recorded {
                if status.changed().await.is_err() {
                    return pending().await;
                }
                continue;
            }
            let lowest = versions
                .iter()
                .map(|(_, version)| *version)
                .min()
                .unwrap_or(0);
            // The old program cannot return after this version, and the new one may need format 2.
            if lowest > self.reached().await && !self.local.knows(Format::Timed) {
                let entry = Box::pin(self.local.format_entry(Encoding::First, None));
                let Ok(entry) = entry.await else {
                    self.local.link.env.sleep(4 * PAUSE).await;
                    continue;
                };
                self.commit(&entry).await;
            }
            if versions.iter().any(|(_, version)| *version > reached) {
                self.commit(&Entry::Versions(versions.clone())).await;
                needed.fetch_max(lowest, Ordering::Relaxed);
            }
            recorded = versions;
        }
    }

    /// The version of the cluster. Also learns its rules.
    async fn reached(&self) -> u32 {
        loop {
            let read = self.local.read_once(ReadLevel::Local, |replica, _| {
                (replica.control.version(), Rules::of(&replica.control))
            });
            if let Ok((version, rules)) = read.await {
                self.local.note_rules(rules);
                return version;
            }
            self.local.link.env.sleep(PAUSE).await;
        }
    }

    /// Retries until the term ends, and with it this future. `None` if the entry is too large.
    async fn commit(&self, entry: &Entry) -> Option<Effect> {
        loop {
            let bytes = entry.encode();
            match self.local.node.propose_in_term(self.term, bytes).await {
                Ok(applied) => return Some(applied.response),
                Err(ProposeFailed::TooLarge { .. }) => return None,
                Err(_) => self.local.link.env.sleep(PAUSE).await,
            }
        }
    }
}

/// Runs `task` for each token until it returns without a panic, and drops it when the token ends.
pub(crate) async fn while_leading(
    local: Arc<Local>,
    mut task: Box<dyn FnMut(u64) -> Boxed<'static, ()> + Send>,
) {
    let mut tokens = local.token.subscribe();
    let mut last = None;
    let id = local.roster.id().0;
    let group = local.link.group.map(|group| group.0);
    loop {
        let is_new = |token: &Option<u64>| token.is_some() && *token != last;
        let Ok(Some(token)) = tokens.wait_for(is_new).await.map(|token| *token) else {
            return;
        };
        last = Some(token);
        let runs = async {
            while let Err(panic) = caught(Box::pin(async { task(token).await })).await {
                tracing::error!(
                    id,
                    group,
                    panic,
                    "the leader's task has panicked, and starts again in 1 s"
                );
                local.link.env.sleep(RESTART_PAUSE).await;
            }
        };
        let term = async {
            tokio::select! {
                biased;
                () = end_of(token, tokens.clone()) => {}
                () = runs => {}
            }
        };
        if let Err(panic) = caught(Box::pin(term)).await {
            tracing::error!(
                id,
                group,
                panic,
                "the leader's task has panicked in a destructor"
            );
        }
    }
}

/// Turns a panic into its text.
pub(crate) async fn caught<T>(work: Boxed<'_, T>) -> Result<T, String> {
    let ended = catch_panic(work).await;
    ended.map_err(|panic| panic_message(&*panic).to_owned())
}

async fn end_of(token: u64, mut tokens: watch::Receiver<Option<u64>>) {
    let _ = tokens.wait_for(|current| *current != Some(token)).await;
}
