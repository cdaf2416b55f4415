//! An operator who restarts nodes, transfers the leadership, and adds, replaces and removes
//! members.

use std::time::Duration;

use axum::http::Method;
use quorate_clocks::NodeId;

use super::client::{Call, Client, Ended};
use super::cluster::Order;
use crate::api::{Members, ProblemKind, PromoteMember};

/// The longest pause between two actions.
const PAUSE: Duration = Duration::from_millis(1_500);
/// The most nodes that join in one run.
const MAX_NEW: u64 = 3;
/// How often the operator asks for the promotion of a node that has not joined yet.
const ATTEMPTS: u32 = 3;

pub(super) async fn run(mut client: Client) {
    let founders = client.cluster.founders;
    let mut last_id = founders;
    while client.next_turn(PAUSE).await {
        client.choose_node();
        let call = Call::new(Method::GET, "/v1/members");
        let Ended::Answered(answer) = client.call(&call).await else {
            continue;
        };
        let Some(Members {
            members, leader, ..
        }) = client.body(&call, &answer)
        else {
            continue;
        };
        // A node that has never started would join again after its removal.
        let ids = members.iter().map(|member| NodeId(member.id));
        let started: Vec<_> = ids
            .filter(|id| client.cluster.observations().started.contains(id))
            .collect();
        if started.is_empty() {
            continue;
        }
        let any = client.pick(&started);
        let leader = leader.map_or(any, NodeId);
        let target = client.pick(&[any, any, leader]);
        match client.computer.below(9) {
            0..=1 => order(&client, target, Order::Restart),
            2 => order(&client, leader, Order::HandOver),
            3 => order(&client, any, Order::StartTwice),
            4..=6 if members.len() as u64 <= founders && last_id < founders + MAX_NEW => {
                last_id += 1;
                let old = client.pick(&[Some(target), Some(target), None]);
                add(&mut client, NodeId(last_id), old).await;
            }
            _ if members.len() as u64 >= founders => remove(&mut client, target).await,
            _ => {}
        }
    }
}

fn order(client: &Client, id: NodeId, order: Order) {
    if let Some(listener) = client.cluster.listener(id) {
        client
            .computer
            .note(|| format!("the operator orders {id}: {order:?}"));
        // It fails if the node is stopping.
        let _ = listener.orders.send(order);
    }
}

async fn add(client: &mut Client, new: NodeId, old: Option<NodeId>) {
    client.cluster.observations().computers.insert(new);
    client.cluster.observations().leaving.extend(old);
    client.computer.add(new);
    let replaces = old.map(|old| old.0);
    let call =
        Call::new(Method::POST, format!("/v1/members/{}", new.0)).json(&PromoteMember { replaces });
    let call = call.repeatable();
    for _ in 0..ATTEMPTS {
        client.pause(PAUSE / 10).await;
        if change(client, &call, old).await {
            let path = if old.is_some() {
                "a member is replaced"
            } else {
                "a member is promoted"
            };
            return client.computer.count(path);
        }
    }
}

async fn remove(client: &mut Client, old: NodeId) {
    client.cluster.observations().leaving.insert(old);
    let call = Call::new(Method::DELETE, format!("/v1/members/{}", old.0)).repeatable();
    if change(client, &call, Some(old)).await {
        client.computer.count("a member is removed");
    }
}

/// Returns whether the change was acknowledged. Then the operator may take the computer of `old`
/// away.
async fn change(client: &mut Client, call: &Call, old: Option<NodeId>) -> bool {
    let Ended::Answered(answer) = client.call(call).await else {
        return false;
    };
    let is_refused = matches!(
        answer.kind(),
        Some(ProblemKind::NotFound | ProblemKind::MembershipConflict)
    );
    if is_refused || client.body::<Members>(call, &answer).is_none() {
        return false;
    }
    client.cluster.observations().removed.extend(old);
    if let Some(old) = old.filter(|_| client.one_in(3)) {
        client.cluster.observations().computers.remove(&old);
        client.computer.retire(old);
    }
    true
}
