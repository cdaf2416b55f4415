//! Keeps the lease of `quorate lease run`. A [`LeaseHolder`] decides when to renew it, and until
//! when the job may run.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_cells::WriteId;
use quorate_clocks::{Incarnation, Instant};
use quorate_leases::{Ask, FencingToken, HolderConfig, HolderEvent, LeaseHolder, Refusal, Ticket};
use tokio::sync::watch;
use tokio::time::sleep;

use super::job::{TICK, now};
use crate::api::{LeaseGranted, ProblemKind, RenewLease};
use crate::client::{Client, Outcome, WriteOptions};

pub(super) struct Renewal {
    client: Client,
    name: String,
    token: u64,
    ttl: Duration,
    /// Why the last renewal has failed.
    failure: Option<String>,
    /// Whether the cluster has answered that the lease has ended or was released.
    pub(super) was_refused: bool,
}

impl Renewal {
    pub(super) fn new(mut client: Client, granted: &LeaseGranted, ttl: Duration) -> Self {
        // Several renewals must fail before the lease is lost.
        client.timeout = (ttl / 8).max(Duration::from_millis(500));
        client.patience = None;
        Self {
            client,
            name: granted.name.clone(),
            token: granted.token,
            ttl,
            failure: None,
            was_refused: false,
        }
    }

    /// The time that the job gets to end after its deadline. After that, a twentieth of the time to
    /// live remains as a margin.
    pub(super) fn grace(&self) -> Duration {
        self.ttl / 5
    }

    pub(super) fn why_lost(&self) -> String {
        match &self.failure {
            Some(failure) => format!("the lease was not renewed: {failure}"),
            None => "the lease was not renewed in time. The command or this process may have been \
                     stopped"
                .to_owned(),
        }
    }

    /// Renews the lease except while `is_paused`, and publishes each new deadline. Returns when the
    /// lease is lost.
    pub(super) async fn keep(&mut self, deadline: &watch::Sender<Instant>, is_paused: &AtomicBool) {
        let mut holder = self.holder();
        loop {
            holder.handle_timeout(now());
            while let Some(event) = holder.poll_event() {
                if let HolderEvent::Ended { .. } = event {
                    return;
                }
            }
            if let Some(standing) = holder.standing(now())
                && standing.safe.deadline() != *deadline.borrow()
            {
                deadline.send_replace(standing.safe.deadline());
            }
            if is_paused.load(Ordering::Relaxed) {
                sleep(TICK).await;
                continue;
            }
            match holder.poll_transmit(now()) {
                Some(request) if matches!(request.ask, Ask::Renew { .. }) => {
                    self.renew(&mut holder, request.ticket).await
                }
                // The holder asks for a new grant, because this one has ended.
                Some(_) => return,
                None => {
                    let pause = holder.poll_timeout().map_or(TICK, |due| due.since(now()));
                    sleep(pause.min(TICK)).await;
                }
            }
        }
    }

    /// A holder that has the grant, but no time to act yet. The answer with the grant may be the
    /// stored one of an earlier attempt, so only a renewal shows how long the lease lasts.
    fn holder(&self) -> LeaseHolder {
        let config = HolderConfig {
            margin: self.grace() + self.ttl / 20,
            // Drift and margin leave 57 % of the time to live, so the renewal begins early.
            renew_percent: 25,
            min_pause: Duration::from_millis(10),
            max_pause: Duration::from_secs(1),
            ..HolderConfig::new(self.ttl)
        };
        let seed = WriteId::random().0 as u64;
        let mut holder =
            LeaseHolder::new(config, Incarnation(seed), seed).expect("--ttl is at least 1 s");
        holder.acquire(now());
        if let Some(request) = holder.poll_transmit(now()) {
            holder.handle_granted(
                request.ticket,
                FencingToken(self.token),
                Duration::ZERO,
                now(),
            );
        }
        holder
    }

    /// A repeated renewal is harmless, so it has no idempotency key and takes no room in the
    /// cluster.
    async fn renew(&mut self, holder: &mut LeaseHolder, ticket: Ticket) {
        let asked = RenewLease {
            token: self.token,
            ttl_ms: self.ttl.as_millis() as u64,
        };
        // The job starts after the first renewal, so no release can miss it.
        let outcome = self.client.renew(&self.name, &asked, &of_job(true)).await;
        self.was_refused = outcome.refusal() == Some(ProblemKind::LeaseLost);
        self.failure = match outcome {
            Outcome::Ok(renewed) => {
                // With --hold the lease lasts longer. The job still ends within --ttl if this
                // process is paused.
                holder.handle_renewed(
                    ticket,
                    Duration::from_millis(renewed.ttl_ms).min(self.ttl),
                    now(),
                );
                None
            }
            Outcome::Refused(problem) => Some(problem.detail),
            Outcome::Unknown(failure) | Outcome::Failed(failure) => Some(failure.to_string()),
        };
        if self.failure.is_some() {
            holder.handle_refused(
                ticket,
                if self.was_refused {
                    Refusal::Ended
                } else {
                    Refusal::Unavailable
                },
                now(),
            );
        }
    }
}

/// Options that tell the cluster whether the job `runs`. A cluster of 0.1.4 ignores that.
pub(super) fn of_job(runs: bool) -> WriteOptions {
    let mut options = WriteOptions::default();
    options.job_runs = Some(runs);
    options
}
