//! A client that waits for a lease, renews it, writes under it, and sometimes stalls for longer
//! than it lasts.

use std::time::Duration;

use super::observations::{Hold, Wait};
use super::user::{KEYS, User};
use crate::api::ProblemKind::{LeaseHeld, LeaseLost};
use crate::api::{AcquireLease, LeaseGranted, ReleaseLease, RenewLease};
use crate::client::{Outcome, WriteOptions};
use crate::tools::demo::{GuardedWrite, Records};

/// All protect the same key, so that its fence is needed.
const LEASES: [&str; 3] = ["disk", "disk", "tape"];
const RETRIES: u32 = 20;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub(super) async fn run(mut user: User) {
    let learning = user.client().learn_members();
    user.computer.spawn(learning);
    while user.next_turn(user.cluster.pause).await {
        let name = user.pick(&LEASES);
        let ttl_ms = user.pick(&[100, 400, 1_200]);
        let owner = format!("client {}", user.number);
        let asked = AcquireLease { owner, ttl_ms };
        let sent = user.now();
        let outcome = if user.one_in(2) {
            wait(&mut user, name, &asked).await
        } else {
            let options = user.session.options();
            user.client().acquire(name, &asked, &options).await
        };
        // A lease can be granted to a request, and end before its retry.
        let outcome = user.session.expect(outcome, &[LeaseHeld, LeaseLost]);
        if let Outcome::Refused(problem) = &outcome
            && let Some(remaining_ms) = problem.remaining_ms
        {
            // It asks again before the end, to get a lease that ends early.
            user.pause(Duration::from_millis(remaining_ms)).await;
        } else if let Some(grant) = outcome.ok() {
            let mut hold = Hold {
                name,
                token: grant.token,
                revision: grant.revision,
                asked: sent,
                from: user.now(),
                until: safe_until(sent, &grant),
                writes: Vec::new(),
            };
            work(&mut user, &mut hold, ttl_ms).await;
            user.cluster.observations().holds.push(hold);
        }
    }
}

/// Waits in the queue for some retries. Sometimes it stops without leaving the queue.
async fn wait(user: &mut User, name: &'static str, asked: &AcquireLease) -> Outcome<LeaseGranted> {
    let options = WriteOptions::default().idempotency_key(user.fresh_number().to_string());
    let began = user.now();
    let mut placed = None;
    for _ in 0..RETRIES {
        // Before the first command of version 4, a request gets no place.
        let has_queues = user.cluster.observations().has_queues;
        let outcome = user.client().queue(name, asked, &options).await;
        let refusal = match &outcome {
            Outcome::Unknown(failure) if failure.problem() == Some(LeaseHeld) => Some(LeaseHeld),
            Outcome::Unknown(_) | Outcome::Failed(_) => continue,
            answered => answered.refusal(),
        };
        if refusal != Some(LeaseHeld) {
            if let (Outcome::Ok(grant), Some(placed)) = (&outcome, placed) {
                user.computer.count("a waiter gets its turn");
                let token = grant.token;
                let served = user.now();
                user.cluster.observations().waits.push(Wait {
                    name,
                    token,
                    began,
                    placed,
                    served,
                });
            }
            return outcome;
        }
        if has_queues {
            placed = placed.or_else(|| Some(user.now()));
        }
        if user.computer.is_calm() || user.one_in(50) {
            return outcome;
        }
        user.pause(RETRY_PAUSE).await;
    }
    user.client().acquire(name, asked, &options).await
}

async fn work(user: &mut User, hold: &mut Hold, ttl_ms: u64) {
    let name = hold.name;
    let token = hold.token;
    let ttl = Duration::from_millis(ttl_ms);
    for _ in 0..user.computer.below(5) {
        user.pause(if user.one_in(4) { ttl * 3 } else { ttl / 2 })
            .await;
        if user.computer.is_calm() {
            return;
        }
        let options = user.session.options();
        if user.one_in(2) {
            let key = KEYS[KEYS.len() - 1].into();
            let options = options.under_lease(name, token);
            if let Some(revision) = user.session.put(&key, options).await {
                hold.writes.push(revision);
                user.cluster.observations().guarded.push(GuardedWrite {
                    key,
                    token,
                    revision,
                });
            }
            continue;
        }
        let sent = user.now();
        let asked = RenewLease { token, ttl_ms };
        let outcome = user.client().renew(name, &asked, &options).await;
        if outcome.refusal() == Some(LeaseLost) {
            if user.now() < hold.until && user.cluster.has_steady_clocks {
                user.computer.fail(format!(
                    "leases: {name} with token {token} has ended before its time"
                ));
            }
        } else if let Some(grant) = user.session.expect(outcome, &[]).ok() {
            user.computer.count("a lease is renewed");
            hold.until = hold.until.max(safe_until(sent, &grant));
        }
    }
    if user.one_in(2) {
        hold.until = hold.until.min(user.now());
        let asked = ReleaseLease { token };
        let options = user.session.options();
        let outcome = user.client().release(name, &asked, &options).await;
        let _ = user.session.expect(outcome, &[LeaseLost]);
    }
}

/// The clock of a leader is up to 1 % fast.
fn safe_until(sent: u64, grant: &LeaseGranted) -> u64 {
    sent + grant.ttl_ms * 990_000
}
