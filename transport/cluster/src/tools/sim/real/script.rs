//! The course of a run: faults, recovery, a power failure everywhere, one bad machine, the last
//! reads, and work with a bare majority.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_consistency::Level;
use quorate_raft_core::{Role, Status};
use quorate_raft_node::env::Task;
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::Lab;
use quorate_sim::{Failure, Faults};
use tokio::sync::oneshot;

use super::cluster::{Cluster, DATA};
use super::node::Nodes;
use super::user::{COUNTERS, KEYS, User};
use super::{bad_machine, holder, operator, user, watcher};
use crate::client::{Route, WriteOptions};

/// Far longer than a change takes without faults, and shorter than the pause between the heartbeats
/// of a watch.
const WATCH_DELAY: Duration = Duration::from_secs(5);

pub(super) fn run(
    lab: &mut Lab<Nodes>,
    cluster: &Arc<Cluster>,
    plan: &Plan,
) -> Result<(), Failure> {
    let outside = lab.outside();
    let user = || User::new(cluster, &outside);
    let mut tasks: Vec<Task> = vec![Box::pin(user::run(user()))];
    for _ in 0..2 {
        tasks.push(Box::pin(user::run(user())));
        tasks.push(Box::pin(holder::run(user())));
        tasks.push(Box::pin(watcher::run(user())));
    }
    if plan.operated {
        tasks.push(Box::pin(operator::run(user())));
    }
    let clients: Vec<_> = tasks.into_iter().map(|task| begin(lab, task)).collect();
    lab.pass(plan.safety)?;
    lab.calm();
    for ended in clients {
        finish(lab, "a request never ends", ended)?;
    }

    let members = settle(lab, user(), 1)?.membership.members().to_vec();
    cluster
        .observations()
        .computers
        .retain(|id| members.contains(id));
    for id in lab.ids() {
        lab.switch_off(id);
    }
    cluster.observations().statuses.clear();
    members.iter().for_each(|id| lab.switch_on(*id));
    if members.len() >= 3 && plan.faults != Faults::NONE {
        let leader = settle(lab, user(), 1)?;
        bad_machine::run(lab, user(), &leader)?;
        settle(lab, user(), 1)?;
    }
    let leader = settle(lab, user(), cluster.snapshot_every + 1)?.id;
    lab.wait_for(|lab| members.iter().try_for_each(|id| is_tidy(lab, cluster, *id)))?;
    if cluster.seed % 16 == 6 {
        lab.pass(Duration::from_secs(60))?;
        lab.wait_for(|lab| members.iter().try_for_each(|id| has_few_spares(lab, *id)))?;
    }

    let ended = begin(lab, Box::pin(read_all(user())));
    finish(lab, "the keys and counters cannot be read", ended)?;
    let ended = begin(lab, Box::pin(watch_all(user(), members.clone())));
    finish(lab, "a watch does not begin", ended)?;
    let checked = cluster.observations().check(cluster.has_steady_clocks);
    checked.map_err(|what| lab.failure(what))?;

    if members.len() < 3 {
        return Ok(());
    }
    let others = members.iter().copied().filter(|id| *id != leader);
    for id in [leader]
        .into_iter()
        .chain(others)
        .take((members.len() - 1) / 2)
    {
        lab.switch_off(id);
    }
    let ended = begin(lab, Box::pin(write(user(), 1)));
    finish(lab, "a bare majority commits no write", ended)?;
    outside.count("the cluster works with a bare majority");
    Ok(())
}

pub(super) fn begin(lab: &Lab<Nodes>, task: Task) -> oneshot::Receiver<()> {
    let (end, ended) = oneshot::channel();
    lab.outside().spawn(async move {
        task.await;
        let _ = end.send(());
    });
    ended
}

pub(super) fn finish(
    lab: &mut Lab<Nodes>,
    otherwise: &str,
    mut ended: oneshot::Receiver<()>,
) -> Result<(), Failure> {
    lab.wait_for(|_| {
        ended
            .try_recv()
            .map_err(|_| format!("no recovery: {otherwise}"))
    })
}

/// Commits `count` writes, and waits until all members vote and have the same state. Returns the
/// status of the leader.
fn settle(lab: &mut Lab<Nodes>, user: User, count: u64) -> Result<Status, Failure> {
    let cluster = user.cluster.clone();
    let ended = begin(lab, Box::pin(write(user, count)));
    finish(lab, "no write commits", ended)?;
    cluster.observations().statuses.clear();
    lab.wait_for(|_| settled(&cluster).map(drop))?;
    settled(&cluster).map_err(|what| lab.failure(what))
}

fn settled(cluster: &Cluster) -> Result<Status, String> {
    let observations = cluster.observations();
    let leaders = observations
        .statuses
        .values()
        .filter(|node| node.raft.role == Role::Leader);
    let leader = leaders
        .max_by_key(|node| node.raft.term)
        .ok_or("no recovery: no node leads")?;
    let members = &leader.raft.membership;
    let mut gone = observations.removed.difference(&observations.joining);
    if let Some(id) = gone.find(|id| members.contains(**id)) {
        return Err(format!(
            "removal undone: {id} is a member, although its removal was acknowledged"
        ));
    }
    let mut staying = observations.computers.difference(&observations.leaving);
    if let Some(id) = staying.find(|id| !members.contains(**id)) {
        return Err(format!(
            "no member: {id} runs, but the members are {members}"
        ));
    }
    if members.is_joint() || !members.learners().is_empty() {
        return Err(format!("unfinished change: the members stay {members}"));
    }
    let last = leader.raft.last.index;
    for id in members.members() {
        let status = observations.statuses.get(id);
        let healed = status.filter(|node| node.raft.lost.is_none());
        let applied = healed.map(|node| node.applied);
        if applied != Some(last) {
            return Err(format!(
                "no recovery: {id} has applied {applied:?} of {last} entries"
            ));
        }
    }
    Ok(leader.raft.clone())
}

fn is_tidy(lab: &Lab<Nodes>, cluster: &Cluster, id: NodeId) -> Result<(), String> {
    let node = cluster.listener(id).and_then(|listener| listener.node);
    let (Some(node), Some(disk)) = (node, lab.disk(id)) else {
        return Err(format!("no recovery: {id} does not run"));
    };
    let raft = node.status().raft;
    let entries = raft.last.index.0 - raft.start.index.0;
    if entries > cluster.snapshot_every * 5 / 4 {
        return Err(format!("long log: {id} keeps {entries} entries"));
    }
    let paths = disk.sizes();
    let inside =
        |folder: &Path| Vec::from_iter(paths.keys().filter(|path| path.parent() == Some(folder)));
    let mut data = inside(Path::new(DATA));
    let mut snapshots = inside(&Path::new(DATA).join("log/snapshots"));
    // One old file stays for the next snapshot.
    snapshots.retain(|path| !path.ends_with(format!("unfinished-{0:020}-{0:020}", 0)));
    // The data directory has the identity and the log, and perhaps values for watchers.
    data.retain(|path| !path.ends_with("watch-history"));
    data.retain(|path| !path.to_string_lossy().contains("damaged-"));
    if data.len() > 2 || snapshots.len() > 1 {
        return Err(format!(
            "obsolete files: {id} keeps {data:?} and {snapshots:?}"
        ));
    }
    Ok(())
}

/// A quiet node deletes its spare snapshot, and all but four spare segments.
fn has_few_spares(lab: &Lab<Nodes>, id: NodeId) -> Result<(), String> {
    let paths = lab.disk(id).map(|disk| disk.sizes()).unwrap_or_default();
    let used = paths
        .keys()
        .filter(|path| !path.to_string_lossy().contains("damaged-"));
    let names = Vec::from_iter(used.filter_map(|path| path.file_name()?.to_str()));
    let count = |prefix: &str| names.iter().filter(|name| name.starts_with(prefix)).count();
    if count("spare-") > 4 || count("unfinished-") > 0 {
        return Err(format!(
            "obsolete files: {id} is quiet, and keeps {names:?}"
        ));
    }
    Ok(())
}

/// A deletion without an idempotency key also commits if the service is full.
pub(super) async fn write(mut user: User, count: u64) {
    let client = user.client();
    let options = WriteOptions::default();
    for _ in 0..count {
        while client.delete("nothing", &options).await.ok().is_none() {}
    }
}

async fn read_all(mut user: User) {
    let level = Level::Linearizable;
    let route = Route::Leader;
    for key in KEYS.map(Arc::from) {
        while user.session.read(&key, level, route).await.is_none() {}
    }
    for name in COUNTERS {
        let counter = loop {
            let read = user.client().counter(name, level, route).await.ok();
            if let Some(counter) = read.and_then(|read| read.found) {
                break counter;
            }
        };
        let counters = &mut user.cluster.observations().counters;
        counters.insert(name.into(), counter.value);
    }
}

/// During the faults, watchers reconnect when they hear nothing. That would hide a stream that is
/// stuck.
async fn watch_all(mut user: User, members: Vec<NodeId>) {
    user.client().patience = None;
    let mut streams = Vec::new();
    for id in members {
        streams.push(loop {
            user.turn_to(id);
            if let Ok(stream) = user.watch("", None).await {
                break stream;
            }
        });
    }
    // A full service still deletes keys, and an empty one has room for a key.
    let before = user.cluster.observations().newest;
    while user.cluster.observations().newest == before {
        let key = user.pick(&KEYS).into();
        user.session.delete(&key).await;
        user.session.put(&key, WriteOptions::default()).await;
    }
    let newest = Some(user.cluster.observations().newest);
    for mut stream in streams {
        while stream.position() < newest {
            let read = user.computer.timeout(WATCH_DELAY, stream.read(&user));
            if read.await != Some(true) {
                return user
                    .computer
                    .fail("watches: a healthy member does not send the next change");
            }
        }
        stream.close(&user);
    }
}
