//! An operator who restarts nodes, transfers the leadership, and adds, replaces and removes
//! members.

use std::time::Duration;

use quorate_clocks::NodeId;

use super::cluster::Order;
use super::user::User;
use crate::api::{Members, ProblemKind};
use crate::client::{Outcome, Route};

/// The longest pause between two actions.
const PAUSE: Duration = Duration::from_millis(1_500);
/// The most nodes that join in one run.
const MAX_NEW: u64 = 3;
/// How often the operator asks for the promotion of a node that has not joined yet.
const ATTEMPTS: u32 = 3;

pub(super) async fn run(mut user: User) {
    let founders = user.cluster.founders;
    let mut last_id = founders;
    while user.next_turn(PAUSE).await {
        user.choose_node();
        let listed = user.client().members(Route::Leader).await;
        let Some(Members {
            members, leader, ..
        }) = user.session.expect(listed, &[]).ok()
        else {
            continue;
        };
        // A node that has never started would join again after its removal.
        let ids = members.iter().map(|member| NodeId(member.id));
        let started: Vec<_> = ids
            .filter(|id| user.cluster.observations().started.contains(id))
            .collect();
        if started.is_empty() {
            continue;
        }
        if founders == 1 && !user.cluster.observations().uses_seeds {
            if leader.is_some() {
                user.cluster.observations().has_given_seeds = true;
                order(&user, NodeId(1), Order::Restart);
            }
            continue;
        }
        let any = user.pick(&started);
        let leader = leader.map_or(any, NodeId);
        let target = user.pick(&[any, any, leader]);
        match user.computer.below(9) {
            0..=1 => order(&user, target, Order::Restart),
            2 => order(&user, leader, Order::HandOver),
            3 => order(&user, any, Order::StartTwice),
            4..=6 if members.len() as u64 <= founders && last_id < founders + MAX_NEW => {
                last_id += 1;
                let old = user.pick(&[Some(target), Some(target), None]);
                add(&mut user, NodeId(last_id), old).await;
            }
            _ if members.len() as u64 >= founders => remove(&mut user, target).await,
            _ => {}
        }
    }
}

fn order(user: &User, id: NodeId, order: Order) {
    if let Some(listener) = user.cluster.listener(id) {
        user.computer
            .note(|| format!("the operator orders {id}: {order:?}"));
        // It fails if the node is stopping.
        let _ = listener.orders.send(order);
    }
}

async fn add(user: &mut User, new: NodeId, old: Option<NodeId>) {
    user.cluster.observations().computers.insert(new);
    if let Some(old) = old {
        user.cluster.observations().begin_removal(old);
    }
    user.computer.add(new);
    let replaces = old.map(|old| old.0);
    for _ in 0..ATTEMPTS {
        user.pause(PAUSE / 10).await;
        let promoted = user.client().promote_member(new.0, replaces).await;
        if is_acknowledged(user, promoted, old) {
            let path = if old.is_some() {
                "a member is replaced"
            } else {
                "a member is promoted"
            };
            return user.computer.count(path);
        }
    }
}

async fn remove(user: &mut User, old: NodeId) {
    user.cluster.observations().begin_removal(old);
    let removed = user.client().remove_member(old.0).await;
    if is_acknowledged(user, removed, Some(old)) {
        user.computer.count("a member is removed");
    }
}

/// Returns whether the change was acknowledged. Then the operator may take the computer of `old`
/// away.
fn is_acknowledged(user: &User, change: Outcome<Members>, old: Option<NodeId>) -> bool {
    let refusals = [ProblemKind::NotFound, ProblemKind::MembershipConflict];
    if user.session.expect(change, &refusals).ok().is_none() {
        return false;
    }
    user.cluster.observations().removed.extend(old);
    if let Some(old) = old.filter(|_| user.one_in(3)) {
        user.cluster.observations().computers.remove(&old);
        user.computer.retire(old);
    }
    true
}
