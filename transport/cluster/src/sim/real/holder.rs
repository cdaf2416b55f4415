//! A client that waits for a lease, renews it, writes under it, and sometimes stalls for longer than it lasts.

use std::time::Duration;

use axum::http::Method;

use super::book::Hold;
use super::client::{Call, Client, Ended};
use super::user::KEYS;
use crate::api::{AcquireLease, LeaseGranted, LeaseReleased, ProblemKind, RenewLease};
use crate::demo::GuardedWrite;

/// Both protect the same key, so that its fence is needed.
const LEASES: [&str; 3] = ["disk", "disk", "tape"];

pub(super) async fn run(mut client: Client) {
    while client.next_turn(client.cluster.pause).await {
        let (name, ttl_ms) = (client.pick(&LEASES), client.pick(&[100, 400, 1_200]));
        let (sent, owner) = (client.now(), format!("client {}", client.number));
        let call = Call::new(Method::POST, format!("/v1/leases/{name}"))
            .json(&AcquireLease { owner, ttl_ms });
        let (call, Ended::Answered(answer)) = client.write(call).await else {
            continue;
        };
        if let Some(remaining_ms) = answer.problem.as_ref().and_then(|held| held.remaining_ms) {
            // It asks again before the end, to get a lease that ends early.
            client.pause(Duration::from_millis(remaining_ms)).await;
        } else if let Some(grant) = client.body::<LeaseGranted>(&call, &answer) {
            let mut hold = Hold {
                name,
                token: grant.token,
                revision: grant.revision,
                from: client.now(),
                until: safe_until(sent, &grant),
                writes: Vec::new(),
            };
            work(&mut client, &mut hold, ttl_ms).await;
            client.cluster.book().holds.push(hold);
        }
    }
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
                client.cluster.book().guarded.push(GuardedWrite {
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
