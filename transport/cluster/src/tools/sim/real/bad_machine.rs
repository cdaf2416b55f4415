//! One machine of a healthy cluster hangs, is slow, or gets a damaged file.

use std::path::Path;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::Status;
use quorate_raft_log::files::Operation;
use quorate_raft_sim::real::{Ailment, Lab};
use quorate_sim::Failure;

use super::node::Nodes;
use super::script::{begin, finish, write};
use super::user::{KEYS, User};
use crate::client::WriteOptions;

/// Parts of the names of threads. The empty one means all.
const POOLS: [&str; 6] = ["disk", "disk", "", "apply", "snapshot", "history"];
/// Without one of these files, a member does not know what it has promised.
const BEYOND_REPAIR: [&str; 2] = ["end", "disk"];

pub(super) fn run(lab: &mut Lab<Nodes>, user: User, leader: &Status) -> Result<(), Failure> {
    let bad = user.pick(&[leader.id, user.pick(leader.membership.members())]);
    if user.one_in(2) {
        return damage(lab, user, leader.membership.members(), bad);
    }
    let pools = user.pick(&POOLS);
    let hangs = !user.one_in(3);
    lab.afflict(bad, Some(Ailment { pools, hangs }));
    let ended = begin(lab, Box::pin(go_on(user, bad, pools, hangs)));
    finish(lab, "a node does not report its stall", ended)?;
    lab.afflict(bad, None);
    Ok(())
}

/// Demands progress while the machine stays bad. Ends when a node that hangs has said so.
async fn go_on(mut user: User, bad: NodeId, pools: &str, hangs: bool) {
    let computer = user.computer.clone();
    let limit = Duration::from_secs(if pools == "apply" { 10 } else { 3 });
    for _ in 0..3 {
        let written = write(User::new(&user.cluster, &computer), 1);
        if computer.timeout(limit, written).await.is_none() {
            computer.fail(format!("bad machine: {bad} stops writes for {limit:?}"));
        }
    }
    computer.count("writes go on beside a bad machine");
    let stall = match pools {
        "disk" | "" if hangs => "its disk hangs",
        "apply" if hangs => "its state machine hangs",
        _ => return,
    };
    let node = user.turn_to(bad);
    for (path, words) in [("/readyz", stall), ("/v1/status", "durable")] {
        while !format!("{:?}", user.client().text(path, node).await).contains(words) {
            user.pause(Duration::from_secs(1)).await;
        }
    }
}

/// A bare majority with `bad` acknowledges a write. After the damage, `bad` and the members without
/// that write are a majority, and run alone for a while. The last reads must still find the write.
fn damage(
    lab: &mut Lab<Nodes>,
    mut user: User,
    members: &[NodeId],
    bad: NodeId,
) -> Result<(), Failure> {
    let others = Vec::from_iter(members.iter().copied().filter(|id| *id != bad));
    let (lagging, intact) = others.split_at(others.len() / 2);
    let cluster = user.cluster.clone();
    let word = user.pick(&["segment", "", ""]);
    let mut dies_at = user.one_in(2).then_some("identity");
    lagging.iter().for_each(|id| lab.kill(*id));
    let written = async move {
        write(User::new(&user.cluster, &user.computer), 1).await;
        user.session
            .put(&KEYS[0].into(), WriteOptions::default())
            .await;
    };
    let ended = begin(lab, Box::pin(written));
    finish(lab, "a bare majority commits no write", ended)?;
    intact.iter().chain([&bad]).for_each(|id| lab.kill(*id));
    let file = lab.damage(bad, |path: &Path| path.to_string_lossy().contains(word));
    if file.is_some_and(|file| BEYOND_REPAIR.iter().any(|name| file.ends_with(name))) {
        cluster.observations().beyond_repair = Some(bad);
        dies_at = dies_at.or(Some("owner"));
    }
    if let Some(file) = dies_at {
        lab.set_trap(bad, Operation::Rename, file);
    }
    lab.switch_on(bad);
    lagging.iter().for_each(|id| lab.switch_on(*id));
    lab.pass(Duration::from_millis(1_500))?;
    intact.iter().for_each(|id| lab.switch_on(*id));
    Ok(())
}
