//! A client that waits for a lease, renews it, writes under it, and sometimes stalls for longer
//! than it lasts.

use std::time::Duration;

use axum::http::Method;

use super::client::{Call, Client, Ended};
use super::observations::{Hold, Wait};
use super::user::KEYS;
use crate::api::{
    AcquireLease, LeaseGranted, LeaseReleased, ProblemKind, RenewLease, header as names,
};
use crate::tools::demo::GuardedWrite;

/// All protect the same key, so that its fence is needed.
const LEASES: [&str; 3] = ["disk", "disk", "tape"];
const RETRIES: u32 = 20;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub(super) async fn run(mut client: Client) {
    while client.next_turn(client.cluster.pause).await {
        let (name, ttl_ms) = (client.pick(&LEASES), client.pick(&[100, 400, 1_200]));
        let owner = format!("client {}", client.number);
        let asked = AcquireLease { owner, ttl_ms };
        let sent = client.now();
        let waits = client.one_in(2);
        let (call, ended) = if waits {
            wait(&mut client, name, &asked).await
        } else {
            let call = Call::new(Method::POST, format!("/v1/leases/{name}"));
            client.write(call.json(&asked)).await
        };
        let Ended::Answered(answer) = ended else {
            continue;
        };
        if answer.kind() == Some(ProblemKind::LeaseLost) {
            // The lease was granted to this request, and has ended before its retry.
            continue;
        }
        if let Some(remaining_ms) = answer.problem.as_ref().and_then(|held| held.remaining_ms) {
            // It asks again before the end, to get a lease that ends early.
            client.pause(Duration::from_millis(remaining_ms)).await;
        } else if let Some(grant) = client.body::<LeaseGranted>(&call, &answer) {
            let mut hold = Hold {
                name,
                token: grant.token,
                revision: grant.revision,
                asked: sent,
                from: client.now(),
                until: safe_until(sent, &grant),
                writes: Vec::new(),
            };
            work(&mut client, &mut hold, ttl_ms).await;
            client.cluster.observations().holds.push(hold);
        }
    }
}

/// Waits in the queue for some retries. Sometimes it stops without leaving the queue.
async fn wait(client: &mut Client, name: &'static str, asked: &AcquireLease) -> (Call, Ended) {
    let key = client.cluster.observations().number();
    let call = |query| {
        let call = Call::new(Method::POST, format!("/v1/leases/{name}{query}"));
        call.header(names::IDEMPOTENCY_KEY, key)
            .json(asked)
            .repeatable()
    };
    let (queue, began) = (call("?queue=true"), client.now());
    let mut placed = None;
    for _ in 0..RETRIES {
        // Before the first command of version 4, a request gets no place.
        let has_queues = client.cluster.observations().has_queues;
        let ended = client.call(&queue).await;
        let Ended::Answered(answer) = &ended else {
            continue;
        };
        if answer.kind() != Some(ProblemKind::LeaseHeld) {
            if answer.problem.is_none()
                && let Some(placed) = placed
                && let Some(grant) = client.body::<LeaseGranted>(&queue, answer)
            {
                client.computer.count("a waiter gets its turn");
                let (token, served) = (grant.token, client.now());
                client.cluster.observations().waits.push(Wait {
                    name,
                    token,
                    began,
                    placed,
                    served,
                });
            }
            return (queue, ended);
        }
        if has_queues {
            placed = placed.or_else(|| Some(client.now()));
        }
        if client.computer.is_calm() || client.one_in(50) {
            return (queue, ended);
        }
        client.pause(RETRY_PAUSE).await;
    }
    let leave = call("");
    let ended = client.call(&leave).await;
    (leave, ended)
}

async fn work(client: &mut Client, hold: &mut Hold, ttl_ms: u64) {
    let (name, token, ttl) = (hold.name, hold.token, Duration::from_millis(ttl_ms));
    for _ in 0..client.computer.below(5) {
        client
            .pause(if client.one_in(4) { ttl * 3 } else { ttl / 2 })
            .await;
        if client.computer.is_calm() {
            return;
        }
        if client.one_in(2) {
            let key = KEYS[KEYS.len() - 1];
            if let Some(revision) = client
                .put(key, None, Some(&format!("{name}:{token}")))
                .await
            {
                hold.writes.push(revision);
                let key = key.into();
                client.cluster.observations().guarded.push(GuardedWrite {
                    key,
                    token,
                    revision,
                });
            }
            continue;
        }
        let sent = client.now();
        let call = Call::new(Method::PUT, format!("/v1/leases/{name}"))
            .json(&RenewLease { token, ttl_ms });
        let (call, Ended::Answered(answer)) = client.write(call).await else {
            continue;
        };
        if answer.kind() == Some(ProblemKind::LeaseLost) {
            if client.now() < hold.until && client.cluster.has_steady_clocks {
                client.computer.fail(format!(
                    "leases: {name} with token {token} has ended before its time"
                ));
            }
        } else if let Some(grant) = client.body(&call, &answer) {
            client.computer.count("a lease is renewed");
            hold.until = hold.until.max(safe_until(sent, &grant));
        }
    }
    if client.one_in(2) {
        hold.until = hold.until.min(client.now());
        let call = Call::new(Method::DELETE, format!("/v1/leases/{name}?token={token}"));
        if let (call, Ended::Answered(answer)) = client.write(call).await
            && answer.kind() != Some(ProblemKind::LeaseLost)
        {
            client.body::<LeaseReleased>(&call, &answer);
        }
    }
}

/// The clock of a leader is up to 1 % fast.
fn safe_until(sent: u64, grant: &LeaseGranted) -> u64 {
    sent + grant.ttl_ms * 990_000
}
