//! Waits for a bundle while its member makes progress.
//!
//! A retry would upload the commands again, and a session keeps only some of the responses for it.
//! So the client pings a member whose answer is late, and accepts two signs of progress:
//!
//! - A ping waits behind the bundle or its answer on a slow link, while bytes arrive.
//! - The answers to the pings show that the member applies commands.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::{Index, NodeId};
use quorate_tcp::CallError;

use super::Remote;
use crate::calls::{Limit, Topic};
use crate::lock;
use crate::serve::{Ask, Reply};
use crate::start::peers::join_all;

/// The number of pings within one timeout.
const PINGS: u32 = 4;
/// The step of [`Remote::nudge_until`].
const NUDGE: Duration = Duration::from_millis(40);

/// The command that a member was applying.
#[derive(Clone, Copy)]
struct Sample {
    index: Index,
    at: Instant,
}

impl Remote {
    /// Sends a pinned request. `timeout` restarts with each sign of progress, until the deadline.
    pub(super) async fn await_progress(
        &self,
        address: &str,
        pinned: &Ask,
        timeout: Duration,
        deadline: Instant,
    ) -> Result<Reply, CallError> {
        let link = &self.link;
        let began = link.env.now();
        let limit = Limit::Until(Box::pin(async move {
            let left = deadline.since(began);
            if left <= timeout {
                self.nudge_until(began, deadline).await;
                return left;
            }
            // Nearly all answers come before the first ping, and pay only for one timer.
            self.nudge_until(began, began + timeout / PINGS).await;
            let stalled = || self.until_stalled(address, began, timeout, deadline);
            let _ = Box::pin(link.env.timeout_at(deadline, stalled())).await;
            link.env.now().since(began)
        }));
        (link.ask_within(address, Topic::Commands, pinned, limit)).await
    }

    /// Sleeps in steps. If a caller blocks the worker of tokio that has watched the sockets,
    /// another worker reads the answer only after a wake-up.
    async fn nudge_until(&self, mut due: Instant, end: Instant) {
        let env = &self.link.env;
        while due < end {
            due = if env.has_tokio_timers() {
                end.min(due + NUDGE)
            } else {
                end
            };
            env.sleep_until(due).await;
        }
    }

    /// Returns when the member has made no progress for `timeout`.
    async fn until_stalled(
        &self,
        address: &str,
        began: Instant,
        timeout: Duration,
        deadline: Instant,
    ) {
        let env = &self.link.env;
        let pause = timeout / PINGS;
        let mut progress_at = began;
        let mut due = began;
        let mut last = None::<Sample>;
        let mut target = None;
        while env.now().since(progress_at) < timeout {
            env.sleep_until(due).await;
            let asked_at = env.now();
            let left = timeout.saturating_sub(asked_at.since(progress_at));
            let silence = Limit::Silence(left.max(pause / 2));
            let reply = self.ping(address, silence).await;
            let at = env.now();
            due = asked_at.saturating_add(pause);
            // The time that a ping has waited for the link does not count against the member.
            if reply.is_some() && at.since(asked_at) > pause {
                progress_at = progress_at.saturating_add(at.since(asked_at) - pause);
            }
            let Some(Reply::Applying(id, index)) = reply else {
                continue;
            };
            let sample = Sample { index, at };
            let Some(before) = last.replace(sample).filter(|it| it.index < index) else {
                continue;
            };
            if target.is_none() {
                target = self.foremost_other(address, id, pause).await;
            }
            // A member that lags far behind does not help. Half of the time is kept for another.
            if target.is_none_or(|it| time_to_reach(it, before, sample) <= deadline.since(at) / 2) {
                progress_at = at;
            }
        }
    }

    /// How far the foremost of the other members that answer within `limit` has applied the log.
    async fn foremost_other(&self, address: &str, id: NodeId, limit: Duration) -> Option<Index> {
        let mut others = lock(&self.known).addresses.clone();
        others.retain(|other| other != address);
        let pings = Vec::from_iter(others.iter().map(|it| self.ping(it, Limit::Fixed(limit))));
        let replies = join_all(pings).await.into_iter().flatten();
        let targets = replies.filter_map(|reply| match reply {
            // One member can have several addresses.
            Reply::Applying(found, index) if found != id => Some(index),
            _ => None,
        });
        targets.max()
    }

    async fn ping(&self, address: &str, limit: Limit<'static>) -> Option<Reply> {
        let ping = Ask::Pinned(lock(&self.known).cluster, Box::new(Ask::Ping));
        let reply = self.link.ask_within(address, Topic::Commands, &ping, limit);
        reply.await.ok()
    }
}

/// At the pace between the two samples, whose indexes differ.
fn time_to_reach(target: Index, before: Sample, now: Sample) -> Duration {
    let missing = target.0.saturating_sub(now.index.0);
    let periods = missing / (now.index.0 - before.index.0);
    let period = now.at.since(before.at);
    period.saturating_mul(periods.try_into().unwrap_or(u32::MAX))
}
