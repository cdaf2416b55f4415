//! Many groups in each process.

mod budgets;
mod cluster;
mod copies;
mod formats;
mod kills;
mod moves;
mod refusals;
mod spares;
mod successors;

use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cluster::{Cluster, FOUNDERS, commands, propose};
use quorate_raft_core::Leadership;
use quorate_raft_node::{
    Bytes, Fault, Founding, GroupId, HostOptions, Index, Node, NodeId, ReadLevel, RestoreError,
    Role, StateMachine,
};
use quorate_test_kit::{eventually, soon, until};
use tokio::sync::oneshot;

use crate::common::{AnyState, Ledger, leader};

/// Room for the messages of many simultaneous elections, also if a busy machine seldom runs the
/// receiver.
const LONG_QUEUES: usize = 4_096;

/// Slower timers for tests with many groups.
///
/// Each group without a leader sends messages at the rate of these timers. If a busy machine
/// handles fewer, they queue for longer than an election timeout, and no election ends.
fn many_groups(options: &mut HostOptions) {
    options.groups.raft.election_timeout = Duration::from_secs(1);
    options.groups.raft.heartbeat_interval = Duration::from_millis(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_are_apart_and_survive_a_restart() {
    let mut cluster = Cluster::with_queues(LONG_QUEUES, |options| {
        many_groups(options);
        options.groups.raft.election_timeout *= 2;
        options.groups.raft.heartbeat_interval *= 2;
    });
    for start in 1..=2 {
        for (group, members) in cluster.groups(100).iter().enumerate() {
            let last = propose(members, &format!("{group}/{start}")).await;
            let expected: Vec<_> = (1..=start)
                .map(|start| format!("{group}/{start}"))
                .collect();
            for member in members {
                assert_eq!(commands(member, &last).await, expected);
            }
        }
        for id in FOUNDERS {
            soon("a shutdown", cluster.host(id).shutdown()).await;
            // The old handle still exists, and the directory is free.
            cluster.open(id);
            assert!(
                cluster
                    .host(id)
                    .groups()
                    .into_iter()
                    .eq((0..100).map(GroupId))
            );
        }
    }
}

/// An election timeout that is much longer than the heartbeats that [`Cluster::wait_idle`] counts.
const LONG_TIMEOUT: Duration = Duration::from_secs(2);

fn long_timeout(options: &mut HostOptions) {
    options.groups.raft.election_timeout = LONG_TIMEOUT;
}

/// Whether a timeout that began after `since` may have ended. Until then, the group keeps its
/// leader under any scheduling.
fn may_have_expired(since: Instant) -> bool {
    since.elapsed() > LONG_TIMEOUT * 3 / 4
}

/// The leader and a follower of a group that was idle at `since`. Does not wait for an election.
/// `None` if the timeout may have ended.
fn roles(members: &[Node<Ledger>], since: Instant) -> Option<(&Node<Ledger>, &Node<Ledger>)> {
    let leads = |node: &&Node<Ledger>| node.status().raft.role == Role::Leader;
    let leader = members.iter().find(leads);
    if may_have_expired(since) {
        return None;
    }
    let leader = leader.expect("an idle group keeps its leader");
    let follower = members.iter().find(|node| node.id() != leader.id());
    Some((leader, follower.unwrap()))
}

/// Checks that a group that was idle at `since` has its leader, and serves fresh local reads.
/// Returns false if it was too late to tell.
async fn check_readiness(members: &[Node<Ledger>], since: Instant) -> bool {
    let Some((_, follower)) = roles(members, since) else {
        return false;
    };
    let age = follower.read(ReadLevel::Local, |_, at| at.staleness).await;
    // A follower's proof lags by a few heartbeats, so it can be from shortly before `since`.
    let is_fresh = matches!(age, Ok(Some(age)) if age <= since.elapsed() + LONG_TIMEOUT / 4);
    assert!(is_fresh || may_have_expired(since), "{age:?}");
    !may_have_expired(since)
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_groups_share_one_heartbeat_and_stay_ready() {
    let cluster = Cluster::start(long_timeout);
    let groups = cluster.groups(50);
    for members in &groups {
        propose(members, "x").await;
    }
    // The timeouts from before the groups became idle have expired. Only shared heartbeats can have
    // kept the leaders.
    let mut since = cluster.wait_idle(&groups[0]).await;
    for members in &groups {
        soon("reads within a timeout", async {
            while !check_readiness(members, since).await {
                since = cluster.wait_idle(members).await;
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_group_gets_a_lease_for_its_reads_and_then_becomes_idle_again() {
    let cluster = Cluster::start(|_| {});
    let members = cluster.group_of(0, Ledger::default);
    propose(&members, "x").await;
    let served = async || {
        let leader = leader(&members).await;
        let read = leader.read(ReadLevel::Lease, |_, at| at.level_served);
        read.await.ok()
    };
    for _ in 0..2 {
        cluster.wait_idle(&members).await;
        assert_eq!(eventually("a read", served).await, ReadLevel::Linearizable);
        let is_on_lease = async || served().await.filter(|it| *it == ReadLevel::Lease);
        eventually("a lease", is_on_lease).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_statuses_of_idle_groups_wake_none() {
    let cluster = Cluster::start(long_timeout);
    let groups = cluster.groups(10);
    eventually("statuses without a message", async || {
        cluster.wait_idle(&groups[0]).await;
        let before = cluster.sent_for_groups();
        let mut roles = Vec::new();
        for id in FOUNDERS {
            let take = |_, status: quorate_raft_node::NodeStatus| roles.push(status.raft.role);
            cluster.host(id).each_status(take).await;
        }
        assert_eq!(roles.len(), 30);
        cluster.outlast(&groups[0], 0).await;
        let leaders = roles.iter().filter(|it| **it == Role::Leader).count();
        (leaders == 10 && cluster.sent_for_groups() == before).then_some(())
    })
    .await;
}

/// The follower's promise not to vote counts from this time. With an earlier one, it would end
/// before the lease of a leader of 0.1.4.
#[tokio::test(flavor = "multi_thread")]
async fn a_heartbeat_counts_from_its_arrival_also_if_the_host_stood_still_before() {
    let cluster = Cluster::start(long_timeout);
    let members = cluster.group_of(0, Ledger::default);
    propose(&members, "x").await;
    let (leadership, since_arrival) = eventually("a heartbeat within a timeout", async || {
        let since = cluster.wait_idle(&members).await;
        let (_, follower) = roles(&members, since)?;
        let (tell, arrived) = oneshot::channel();
        *cluster.wires[&follower.id()].last_beats.lock().unwrap() = Some(tell);
        let arrived = arrived.await.unwrap();
        let leadership = follower.explain().await.unwrap().leadership;
        cluster.mend(follower.id());
        (!may_have_expired(since)).then(|| (leadership, arrived.elapsed()))
    })
    .await;
    let counts_from_arrival = matches!(
        leadership,
        Leadership::There { heard_ago: Some(ago), .. } if ago <= since_arrival
    );
    assert!(counts_from_arrival, "{leadership:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_groups_replace_a_lost_leader_and_rest_without_its_host() {
    let cluster = Cluster::with_queues(LONG_QUEUES, many_groups);
    let groups = cluster.groups(30);
    let lost = leader(&groups[0]).await.id();
    cluster.wait_idle(&groups[0]).await;
    cluster.cut(lost);
    let mut last = Vec::new();
    for members in &groups {
        let others = members.iter().filter(|node| node.id() != lost);
        // Waits for the election without using the group.
        last.push(propose(&others.cloned().collect::<Vec<_>>(), "without one").await);
    }
    cluster.mend(lost);
    for (members, last) in groups.iter().zip(&last) {
        for member in members {
            assert_eq!(commands(member, last).await, ["without one"]);
        }
    }
    soon("a shutdown", cluster.host(lost).shutdown()).await;
    cluster.wait_idle(&groups[0]).await;
}

/// Waits in the command "slow" until the test lets it go on.
struct Gated(Arc<Mutex<Receiver<()>>>);

impl StateMachine for Gated {
    type Response = ();

    fn apply(&mut self, _: Index, command: &Bytes) {
        if command == "slow" {
            self.0.lock().unwrap().recv().unwrap_err();
        }
    }

    fn snapshot(&self) -> Bytes {
        Bytes::new()
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_state_machine_delays_its_own_group_only() {
    let cluster = Cluster::start(|options| options.apply_threads = 2);
    let (gate, gated) = channel();
    let gated = Arc::new(Mutex::new(gated));
    let slow = cluster.group_of(99, || AnyState::new(Gated(Arc::clone(&gated))));
    let before = propose(&slow, "quick").await.position.index;
    let members = slow.clone();
    let waiting = tokio::spawn(async move { propose(&members, "slow").await });
    let has_begun = |node: &Node<AnyState>| node.status().raft.applied > before;
    until("the slow command", || slow.iter().all(has_begun)).await;
    for members in cluster.groups(8) {
        let last = propose(&members, "x").await;
        for member in &members {
            assert_eq!(commands(member, &last).await, ["x"]);
        }
    }
    assert!(!waiting.is_finished());
    drop(gate);
    soon("the slow command", waiting).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_ends_its_own_group_only() {
    let cluster = Cluster::start(|options| options.apply_threads = 1);
    let groups = cluster.groups(2);
    let members = groups[0].clone();
    let proposing = tokio::spawn(async move { propose(&members, "panic").await });
    let mut failures = tokio::task::JoinSet::new();
    groups[0]
        .iter()
        .for_each(|node| _ = failures.spawn(node.failed()));
    let fault = soon("a fault", failures.join_next())
        .await
        .unwrap()
        .unwrap();
    assert!(
        matches!(
            fault,
            Some(Fault::Panicked {
                thread: "apply",
                ..
            })
        ),
        "{fault:?}"
    );
    proposing.abort();
    let last = propose(&groups[1], "x").await;
    for member in &groups[1] {
        assert_eq!(commands(member, &last).await, ["x"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_hands_all_groups_over_without_an_election_timeout() {
    // No election begins by itself during this test.
    let cluster =
        Cluster::start(|options| options.groups.raft.election_timeout = Duration::from_secs(3_600));
    let groups = cluster.groups(40);
    for members in &groups {
        let first = &members[0];
        soon("a leader", async {
            while first.status().raft.role != Role::Leader {
                // Fails until the founders know each other.
                let _ = first.campaign().await;
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await;
        propose(members, "before").await;
    }
    soon("a shutdown", cluster.host(FOUNDERS[0]).shutdown()).await;
    for members in &groups {
        assert!(members[0].failed().await.is_none());
        assert_eq!(propose(&members[1..], "after").await.response, 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_spread_to_a_host_that_comes_late() {
    let cluster = Cluster::with_queues(LONG_QUEUES, |options| {
        many_groups(options);
        options.spread_leaders = true;
        options.groups.raft.founding = Founding::Auto;
    });
    let [.., late] = FOUNDERS;
    cluster.cut(late);
    let groups = cluster.groups(60);
    for members in &groups {
        propose(members, "x").await;
    }
    cluster.mend(late);
    let leaders = || -> Vec<_> {
        groups
            .iter()
            .map(|members| members[0].status().raft.leader)
            .collect()
    };
    let led_by = |id| {
        leaders()
            .into_iter()
            .filter(|leader| *leader == Some(id))
            .count()
    };
    until("spread leaders", || {
        FOUNDERS.into_iter().all(|id| led_by(id) >= 15)
    })
    .await;
    // A leader tries to hand over every ten election timeouts. Handing groups around in a circle
    // would never end.
    eventually("leaders that stay", async || {
        let before = leaders();
        cluster.outlast(&groups[0], 11).await;
        (leaders() == before).then_some(())
    })
    .await;
    let handed_over = |from: NodeId| cluster.wires[&from].handed_over.lock().unwrap().clone();
    for from in FOUNDERS {
        for (group, to) in handed_over(from) {
            assert!(
                !handed_over(to).contains(&(group, from)),
                "{from} and {to} handed {group} back and forth"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_stops_with_its_last_handle_and_can_start_again() {
    let cluster = Cluster::start(|_| {});
    let mut members = cluster.group_of(7, Ledger::default);
    let first = propose(&members, "first").await;
    assert_eq!(commands(&members[0], &first).await, ["first"]);
    let ended = members.remove(0).failed();
    assert!(soon("the end", ended).await.is_none());
    let last = propose(&members, "second").await;
    let again = cluster
        .host(FOUNDERS[0])
        .group(GroupId(7), [], Ledger::default());
    assert_eq!(commands(&again.unwrap(), &last).await, ["first", "second"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_the_first_election_nor_a_shutdown_waits_for_a_timeout() {
    let cluster = Cluster::with_queues(LONG_QUEUES, |options| {
        options.groups.raft.election_timeout = Duration::from_secs(3_600);
        options.spread_leaders = true;
    });
    // The first attempt of a group can come before the other founders are admitted.
    let groups = cluster.groups(20);
    let is_led = |members: &&Vec<Node<Ledger>>| members[0].status().raft.leader.is_some();
    until("a leader", || groups.iter().any(|members| is_led(&members))).await;
    for members in groups.iter().filter(is_led) {
        let first = propose(members, "first").await;
        let leader = soon("a leader", members[0].leader()).await.unwrap();
        let follower = members.iter().find(|node| node.id() != leader).unwrap();
        commands(follower, &first).await;
        // The shutdown finds an open proposal, whose commit is the last thing that happens in the
        // group.
        let (applied, stopped) = soon("the end", async {
            tokio::join!(biased; follower.propose_anywhere("last".into()), follower.shutdown())
        })
        .await;
        assert!(applied.is_ok() && stopped.is_ok(), "{applied:?}");
    }
}
