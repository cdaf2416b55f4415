//! One run: clients and operators under faults, and then the checks of the recovery.
//!
//! Members change, and one node starts on an empty directory or an older copy. Each key must be
//! linearizable, and no cell of `PaxosCells` vanishes before its `keep`. A disk that has gone back
//! never votes, if its peers have met a later start. After the faults, every future ends, expired
//! cells vanish, and a majority has every acknowledged write. With more than the default seeds, one
//! history in 200 may stay undecided.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_paxos_node::{Bytes, Changed, Expected, NodeId, QuorumSet, Read};
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{self, Lab, Report, lock};
use quorate_sim::{Failure, Fault};

use super::accidents::Accidents;
use super::clients::{CELLS, Client, KEYS};
use super::history::Write;
use super::member::{Cluster, Member, Shared};
use super::operator;

const SECOND: Duration = Duration::from_secs(1);

/// In this time each node searches all cells, even one at a time.
const ONE_SWEEP: Duration = Duration::from_millis(CELLS.len() as u64 * 1_100);

pub(super) const UNDECIDED: &str = "the checker does not decide the history";

pub(super) fn plan(seed: u64) -> Plan {
    let founders = [3, 3, 3, 5, 3, 2, 1][(seed % 7) as usize];
    Plan {
        safety: 6 * SECOND,
        ..real::plan(seed, founders)
    }
}

pub(super) fn lab(seed: u64, plan: &Plan) -> Lab<Cluster> {
    let shared = Shared {
        founders: (1..=plan.nodes).map(NodeId).collect(),
        changes_members: plan.operated && seed % 5 < 2,
        contest: (seed % 11, NodeId(seed % 2 + 1), NodeId(plan.nodes)),
        accidents: Accidents::of(
            (!seed.is_multiple_of(3)).then_some(NodeId(seed / 3 % plan.nodes + 1)),
        ),
        upgrade_at: Instant::ORIGIN + [0, 4, 0, 1_000][(seed % 4) as usize] * SECOND,
        ..Shared::default()
    };
    let cluster = Cluster {
        members: BTreeMap::new(),
        shared: Arc::new(Mutex::new(shared)),
    };
    Lab::new(seed, plan, cluster)
}

pub(super) fn run(lab: &mut Lab<Cluster>, plan: &Plan) -> Result<Report, Failure> {
    lab.run(|lab| {
        lab.pass(plan.safety)?;
        lab.calm();
        all_futures_end(lab)?;
        let mut voters = finish_change(lab)?;
        if plan.nodes == 3 && lock(&lab.program().shared).changes_members {
            voters = miss_a_change(lab)?;
        }
        for id in &voters {
            write(lab, *id)?;
        }
        cluster_falls_silent(lab)?;
        let majority = restart_majority(lab, &voters);
        write(lab, majority)?;
        read_everything(lab, majority)?;
        check_history(lab, plan)
    })
}

pub(super) fn all_futures_end(lab: &mut Lab<Cluster>) -> Result<(), Failure> {
    lab.wait_for(|lab| {
        lab.program().members.iter().try_for_each(|(id, member)| {
            if member.has_users() {
                return Err(format!("liveness: a future on {id} does not end"));
            }
            let node = member.node().map(drop);
            node.ok_or_else(|| format!("liveness: {id} does not start"))
        })
    })
}

/// Repeats an attempt on a computer until it has a result.
pub(super) fn until_done<T: Send + 'static, F: Future<Output = Option<T>> + Send>(
    lab: &mut Lab<Cluster>,
    id: NodeId,
    what: &str,
    attempt: impl Fn(Client) -> F + Send + 'static,
) -> Result<T, Failure> {
    let (done, mut result) = tokio::sync::oneshot::channel();
    let member: Arc<Member> = Arc::clone(&lab.program().members[&id]);
    member.computer.clone().spawn(async move {
        loop {
            if let Some(node) = member.node() {
                let member = Arc::clone(&member);
                let attempt = attempt(Client { member, node });
                if let Some(result) = attempt.await {
                    return drop(done.send(result));
                }
            }
            member.computer.sleep(SECOND / 4).await;
        }
    });
    let mut last = None;
    lab.wait_for(|_| {
        let result = result.try_recv().map(|result| last = Some(result));
        result.map_err(|_| format!("liveness: {id} cannot {what}"))
    })?;
    Ok(last.expect("the wait has ended"))
}

/// Completes the change that is under way, and then returns to the founders or keeps its voters.
fn finish_change(lab: &mut Lab<Cluster>) -> Result<Vec<NodeId>, Failure> {
    let shared = lock(&lab.program().shared);
    let founders = shared.founders.clone();
    let changes_members = shared.changes_members;
    drop(shared);
    if !changes_members {
        return Ok(founders);
    }
    until_done(
        lab,
        NodeId(1),
        "change the members",
        move |Client { member, .. }| {
            let goal = lock(&member.shared).goal.clone();
            let goal = goal.unwrap_or_else(|| QuorumSet::majority(founders.clone()).unwrap());
            async move {
                let is_done = operator::change(&member, goal.clone(), 5 * SECOND).await;
                is_done.then(|| goal.members())
            }
        },
    )
}

/// Node 3 is down while node 4 replaces node 2. Then it finds none of the members that it knows.
/// Returns the voters.
fn miss_a_change(lab: &mut Lab<Cluster>) -> Result<Vec<NodeId>, Failure> {
    let [one, two, three, four] = [1, 2, 3, 4].map(NodeId);
    // A complete change with all nodes ends every earlier one, which could need node 3.
    change_to(lab, &[one, two])?;
    change_to(lab, &[one, two, three])?;
    write(lab, three)?;
    lab.switch_off(three);
    lab.program().members[&one].computer.add(four);
    let voters = vec![one, three, four];
    change_to(lab, &voters)?;
    write(lab, four)?;
    lab.switch_off(one);
    lab.switch_off(two);
    lab.switch_on(three);
    write(lab, three)?;
    lab.switch_on(one);
    lab.switch_on(two);
    Ok(voters)
}

/// Completes other changes first, if they are under way.
pub(super) fn change_to(lab: &mut Lab<Cluster>, voters: &[NodeId]) -> Result<(), Failure> {
    loop {
        lock(&lab.program().shared).goal = QuorumSet::majority(voters.iter().copied()).ok();
        if finish_change(lab)? == voters {
            return Ok(());
        }
    }
}

pub(super) fn write(lab: &mut Lab<Cluster>, id: NodeId) -> Result<(), Failure> {
    until_done(lab, id, "write", async |client| {
        let write = Write {
            expected: Expected::Any,
            ..client.draw_write("last key".into())
        };
        let changed = client.change(&write, 5 * SECOND).await;
        matches!(changed, Ok(Changed::Applied(_))).then_some(())
    })
}

/// No node tries again and again to delete a cell or to remove a key.
pub(super) fn cluster_falls_silent(lab: &mut Lab<Cluster>) -> Result<(), Failure> {
    let first = Arc::clone(&lab.program().members[&NodeId(1)]);
    // A single node sends nothing, but needs the same time for its cells.
    let began = first.computer.true_now();
    lab.wait_for(|_| {
        let last = lock(&first.shared).last_message.max(began);
        let quiet = first.computer.true_now().since(last);
        // The longest `keep` is 2 s.
        let is_silent = quiet > 2 * SECOND + ONE_SWEEP;
        is_silent
            .then_some(())
            .ok_or_else(|| "silence: the nodes do not stop sending".into())
    })
}

/// Cuts the power of all computers, and starts a majority of the voters. Returns one of them.
fn restart_majority(lab: &mut Lab<Cluster>, voters: &[NodeId]) -> NodeId {
    lab.ids().into_iter().for_each(|id| lab.switch_off(id));
    let first = lab.program().members[&voters[0]].computer.life().seed as usize % voters.len();
    let majority = voters.iter().cycle().skip(first).take(voters.len() / 2 + 1);
    majority.for_each(|id| lab.switch_on(*id));
    voters[first]
}

/// The reads show lost writes to the history. All cells with a `keep` must be gone.
pub(super) fn read_everything(lab: &mut Lab<Cluster>, id: NodeId) -> Result<(), Failure> {
    let cells = until_done(lab, id, "read", async |client| {
        for key in KEYS {
            client
                .load(&key.into(), Read::Newest, 5 * SECOND)
                .await
                .ok()?;
        }
        let mut values: Vec<Bytes> = Vec::new();
        for key in CELLS {
            let found = client.load_cell(&key.into()).await.ok()?;
            values.extend(found.map(|cell| cell.value));
        }
        Some(values)
    })?;
    let shared = Arc::clone(&lab.program().shared);
    match cells
        .iter()
        .find(|value| lock(&shared).history.expires(value))
    {
        Some(value) => Err(lab.failure(format!("expiry: {value:?} is still there"))),
        None => Ok(()),
    }
}

pub(super) fn check_history(lab: &mut Lab<Cluster>, plan: &Plan) -> Result<(), Failure> {
    let share = if plan.faults.has(Fault::ClockSteps) {
        0.0
    } else {
        1.0 - f64::from(plan.faults.clock_drift_ppm) / 1e6
    };
    let checked = lock(&lab.program().shared).history.check(share);
    if !checked.map_err(|what| lab.failure(what))? {
        lab.program().members[&NodeId(1)].computer.count(UNDECIDED);
    }
    Ok(())
}
