//! What a member does while it leads: it gets a fencing token, advances the time of the sessions,
//! and records the members' versions.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_raft_node::{NodeStatus, ReadLevel, Role, Term};
use tokio::sync::{oneshot, watch};

use crate::answer::Answer;
use crate::any_node::on_node;
use crate::calls::Boxed;
use crate::entry::{Entry, SessionLimits};
use crate::local::Local;

/// The pause before a leader repeats an entry that was refused.
const PAUSE: Duration = Duration::from_millis(50);
/// The number of ticks in the idle time of a session.
const TICKS: u32 = 8;

struct Leader<'a> {
    local: &'a Local,
    term: Term,
}

/// Never returns.
pub(crate) async fn lead(local: &Local, version: u32, limits: SessionLimits) {
    let mut status = on_node!(&local.node, |node| node.subscribe());
    let led = |status: &NodeStatus| (status.raft.role == Role::Leader).then_some(status.raft.term);
    loop {
        let begun = status.wait_for(|status| led(status).is_some()).await;
        let Ok(term) = begun.map(|status| status.raft.term) else {
            return pending().await;
        };
        let leader = Leader { local, term };
        // Leadership can end and return between two updates of the status, so compare terms.
        tokio::select! {
            biased;
            ended = async { status.wait_for(|status| led(status) != Some(term)).await.map(drop) } => if ended.is_err() {
                return pending().await;
            },
            () = leader.serve(version, limits) => {}
        }
        local.token.send_replace(None);
    }
}

impl Leader<'_> {
    /// Never returns.
    async fn serve(&self, version: u32, limits: SessionLimits) {
        // A recovery can lose the newest markers, so tokens also follow the calendar.
        let floor = self.local.link.env.wall().as_nanos() / 1_000;
        // The marker follows all entries of earlier leaders. So the state is current when the
        // marker has been applied.
        if let Answer::Number(token) = self.commit(&Entry::Lead { floor, limits }).await {
            self.local.token.send_replace(Some(token));
        }
        tokio::join!(
            self.tick(limits.idle / TICKS),
            self.record_versions(version)
        );
    }

    /// Only a monotonic clock advances the time, so a wrong calendar ends no session.
    async fn tick(&self, elapsed: Duration) {
        loop {
            self.local.link.env.sleep(elapsed).await;
            let has_sessions = self.local.read_once(ReadLevel::Local, |replica, _| {
                replica.control.sessions() > 0
            });
            if has_sessions.await != Ok(false) {
                self.commit(&Entry::Tick { elapsed }).await;
            }
        }
    }

    /// Puts the versions into the log whenever they change, unless the cluster has reached the
    /// highest one.
    async fn record_versions(&self, own: u32) {
        let reached = self
            .local
            .read_once(ReadLevel::Local, |replica, _| replica.control.version());
        let reached = reached.await.unwrap_or(0);
        let needed = &self.local.roster.needed_version;
        needed.fetch_max(reached, Ordering::Relaxed);
        let mut status = on_node!(&self.local.node, |node| node.subscribe());
        let mut recorded = Vec::new();
        loop {
            let versions = {
                let status = status.borrow_and_update();
                let mut told = status.state_versions.clone();
                told.push((status.raft.id, own));
                let version = |id| told.iter().find(|(member, _)| *member == id);
                let members = status.raft.membership.members().iter();
                Vec::from_iter(members.map(|id| version(*id).map_or((*id, 0), |told| *told)))
            };
            if versions != recorded && versions.iter().any(|(_, version)| *version > reached) {
                self.commit(&Entry::Versions(versions.clone())).await;
                let lowest = versions.iter().map(|(_, version)| *version).min();
                needed.fetch_max(lowest.unwrap_or(0), Ordering::Relaxed);
                recorded = versions;
            } else if status.changed().await.is_err() {
                return pending().await;
            }
        }
    }

    /// Retries until the term ends, and with it this future.
    async fn commit(&self, entry: &Entry) -> Answer {
        loop {
            let bytes = entry.encode();
            match on_node!(&self.local.node, |node| node
                .propose_in_term(self.term, bytes)
                .await)
            {
                Ok(applied) => return applied.response,
                Err(_) => self.local.link.env.sleep(PAUSE).await,
            }
        }
    }
}

/// Runs `task` once for each token, and drops it when the token ends.
pub(crate) async fn while_leading(
    local: Arc<Local>,
    mut task: Box<dyn FnMut(u64) -> Boxed<'static, ()> + Send>,
) {
    let mut tokens = local.token.subscribe();
    let mut last = None;
    loop {
        let is_new = |token: &Option<u64>| token.is_some() && *token != last;
        let Ok(Some(token)) = tokens.wait_for(is_new).await.map(|token| *token) else {
            return;
        };
        last = Some(token);
        // In a task of its own, a panic ends only the run of this term.
        let (running, ended) = oneshot::channel::<()>();
        let (run, term) = (task(token), end_of(token, tokens.clone()));
        local.spawn(Box::pin(async move {
            let _running = running;
            tokio::select! {
                biased;
                () = term => {}
                () = run => {}
            }
        }));
        let _ = ended.await;
    }
}

async fn end_of(token: u64, mut tokens: watch::Receiver<Option<u64>>) {
    let _ = tokens.wait_for(|current| *current != Some(token)).await;
}
