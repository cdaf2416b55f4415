//! Membership changes and leadership transfers.

use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::{
    ChangeError, Membership, MembershipChange, RecoverError, Role, TransferError, Transition,
};
use quorate_raft_node::{
    ChangeFailed, NodeOptions, ProposeFailed, ReadFailed, ReadLevel, RecoverFailed, TransferFailed,
};
use quorate_test_kit::soon;

use crate::common::{Cluster, Ledger, commands};

/// The first three nodes found the cluster. The others join later.
fn three_founders(options: &mut NodeOptions) {
    let founders = Membership::of_voters([0, 1, 2].map(NodeId)).unwrap();
    let is_founder = founders.contains(options.raft.id);
    options.raft.founders = if is_founder {
        founders
    } else {
        Membership::default()
    };
}

/// Asks the leader for a change, and retries until it is accepted.
async fn change(
    cluster: &Cluster,
    change: impl Fn(MembershipChange) -> MembershipChange,
) -> Result<u64, ChangeFailed> {
    soon("a change of the members", async {
        loop {
            let leader = cluster.node(cluster.leader().await);
            let done = leader.change_membership(change(leader.change())).await;
            match done {
                Err(ChangeFailed::Refused(
                    ChangeError::NotLeader { .. }
                    | ChangeError::NotReady
                    | ChangeError::NotCaughtUp { .. }
                    | ChangeError::Stale { .. },
                )) => tokio::time::sleep(Duration::from_millis(5)).await,
                done => return done.map(|position| position.index.0),
            }
        }
    })
    .await
}

#[tokio::test]
async fn members_join_catch_up_vote_and_leave() {
    let mut cluster = Cluster::start_with(5, |options| {
        three_founders(options);
        options.snapshot_every = 20;
        options.keep_entries = 5;
    });
    cluster.propose_each(commands(50)).await;
    // Add both in one change. To make both voters, the cluster needs a joint membership.
    let both = |change: MembershipChange| change.learner(NodeId(3)).learner(NodeId(4));
    change(&cluster, both).await.unwrap();
    let both = |change: MembershipChange| change.voter(NodeId(3)).voter(NodeId(4));
    let done = change(&cluster, both).await.unwrap();
    for at in 0..5 {
        cluster.ledger(at, quorate_raft_core::Index(done)).await;
        let is_done = |status: &quorate_raft_node::NodeStatus| {
            let members = &status.raft.membership;
            !members.is_joint() && members.voters().members().len() == 5
        };
        cluster.wait_status(at, "five voters", is_done).await;
    }
    // Without two founders, the other three voters are still a majority.
    for at in [0, 1] {
        cluster.stop_node(at).await;
    }
    let last = cluster.propose("last").await;
    assert_eq!(last.response, 51);
    let without = |change: MembershipChange| change.remove(NodeId(0)).remove(NodeId(1));
    change(&cluster, without).await.unwrap();
    // Now two of the remaining three voters are a majority.
    let leader = cluster.leader().await;
    let other = [2, 3, 4].into_iter().find(|&at| at != leader).unwrap();
    cluster.stop_node(other).await;
    assert_eq!(cluster.propose("the very last").await.response, 52);
}

#[tokio::test]
async fn a_removed_leader_completes_its_removal_and_steps_down() {
    let cluster = Cluster::start(3);
    cluster.propose("a").await;
    let first = cluster.leader().await;
    let me = NodeId(first as u64);
    let leader = cluster.node(first);
    let done = soon(
        "the removal",
        leader.change_membership(leader.change().remove(me)),
    )
    .await;
    done.unwrap();
    let stepped_down = |status: &quorate_raft_node::NodeStatus| status.raft.role != Role::Leader;
    cluster
        .wait_status(first, "the removed leader to step down", stepped_down)
        .await;
    assert_ne!(cluster.leader().await, first);
    assert_eq!(cluster.propose("b").await.response, 2);
}

#[tokio::test]
async fn an_impossible_change_is_refused_with_the_reason() {
    let cluster = Cluster::calm(3, |_| {}).await;
    let first = cluster.leader().await;
    cluster.propose("a").await;
    let leader = cluster.node(first);
    let refused = |error| Err(ChangeFailed::Refused(error));
    let nothing = leader.change_membership(leader.change()).await;
    assert_eq!(nothing, refused(ChangeError::NothingChanges));
    assert_eq!(leader.leave_joint().await, refused(ChangeError::NotJoint));
    let follower = cluster.node((first + 1) % 3);
    let error = follower
        .change_membership(follower.change())
        .await
        .unwrap_err();
    let leader = Some(NodeId(first as u64));
    assert_eq!(
        error,
        ChangeFailed::Refused(ChangeError::NotLeader { leader })
    );
}

#[tokio::test]
async fn a_joint_membership_can_last_until_it_is_left_explicitly() {
    let cluster = Cluster::calm(4, three_founders).await;
    change(&cluster, |change| change.learner(NodeId(3)))
        .await
        .unwrap();
    let until_left =
        |change: MembershipChange| change.voter(NodeId(3)).through(Transition::JointUntilLeft);
    change(&cluster, until_left).await.unwrap();
    let leader = cluster.node(cluster.leader().await);
    let joint = soon("a status", leader.fresh_status()).await.unwrap();
    assert!(joint.raft.membership.is_joint());
    let left = soon("the end of the joint membership", leader.leave_joint())
        .await
        .unwrap();
    let status = soon("a status", leader.fresh_status()).await.unwrap();
    assert!(!status.raft.membership.is_joint());
    assert_eq!(status.raft.membership_index, left.index);
}

#[tokio::test]
async fn a_change_is_lost_when_its_leader_is_cut_off_and_replaced() {
    let cluster = Cluster::start_with(4, three_founders);
    cluster.propose("a").await;
    let old = cluster.leader().await;
    cluster.cut(old);
    let leader = cluster.node(old);
    let doomed = leader.change_membership(leader.change().learner(NodeId(3)));
    let doomed = tokio::spawn(doomed);
    // The others elect a new leader, whose entries replace the change.
    cluster.propose("b").await;
    cluster.mend(old);
    let ended = soon("the end of the change", doomed).await.unwrap();
    // The change is refused if the old leader stepped down before it received the request.
    assert!(
        matches!(
            ended,
            Err(ChangeFailed::Lost | ChangeFailed::Refused(ChangeError::NotLeader { .. }))
        ),
        "{ended:?}"
    );
}

#[tokio::test]
async fn a_shutdown_answers_an_open_change() {
    let cluster = Cluster::start_with(4, three_founders);
    cluster.propose("a").await;
    let old = cluster.leader().await;
    cluster.cut(old);
    let leader = cluster.node(old);
    let open = tokio::spawn(leader.change_membership(leader.change().learner(NodeId(3))));
    let taken = |status: &quorate_raft_node::NodeStatus| {
        status.raft.membership.contains(NodeId(3)) || status.raft.role != Role::Leader
    };
    cluster.wait_status(old, "the change", taken).await;
    soon("a shutdown", leader.shutdown()).await.unwrap();
    let ended = soon("the end of the change", open).await.unwrap();
    assert!(
        matches!(ended, Err(ChangeFailed::Unknown | ChangeFailed::Refused(_))),
        "{ended:?}"
    );
    let after = leader
        .change_membership(leader.change().remove(NodeId(2)))
        .await;
    assert_eq!(after, Err(ChangeFailed::Stopped));
    assert_eq!(
        leader.transfer_leadership(NodeId(1)).await,
        Err(TransferFailed::Stopped)
    );
}

#[tokio::test]
async fn a_transfer_returns_the_new_leader() {
    let cluster = Cluster::calm(3, |_| {}).await;
    let first = cluster.leader().await;
    cluster.propose("a").await;
    let next = NodeId((first as u64 + 1) % 3);
    let leader = cluster.node(first);
    let handed = soon("a transfer", leader.transfer_leadership(next)).await;
    assert_eq!(handed, Ok(next));
    let myself = NodeId(cluster.leader().await as u64);
    let leads = cluster
        .node(myself.0 as usize)
        .transfer_leadership(myself)
        .await;
    assert!(
        matches!(
            leads,
            Err(TransferFailed::Refused(
                TransferError::LeadsAlready | TransferError::NotLeader { .. }
            ))
        ),
        "{leads:?}"
    );
    assert_eq!(cluster.propose("b").await.response, 2);
}

#[tokio::test]
async fn a_transfer_to_an_unreachable_member_is_given_up() {
    let cluster = Cluster::start(3);
    let first = cluster.leader().await;
    cluster.propose("a").await;
    let away = (first + 1) % 3;
    cluster.cut(away);
    let to = NodeId(away as u64);
    let leader = cluster.node(first);
    // `join!` starts the transfer first.
    let both = async { tokio::join!(leader.transfer_leadership(to), leader.propose("c".into())) };
    let (ended, refused) = soon("the end of a transfer", both).await;
    match ended {
        Err(TransferFailed::GivenUp { to: given_up }) => {
            assert_eq!(given_up, to);
            assert_eq!(refused, Err(ProposeFailed::Transferring { to }));
            let again = soon("a refusal", leader.transfer_leadership(to)).await;
            let silent = TransferFailed::Refused(TransferError::Silent { to });
            assert_eq!(again, Err(silent));
        }
        // On a busy machine, the third member may have won an election.
        Ok(leader) => assert_ne!(leader, to),
        Err(other) => panic!("{other}"),
    }
    assert_eq!(cluster.propose("b").await.response, 2);
}

/// The other member loses its election, so the old leader leads again.
#[tokio::test]
async fn a_failed_transfer_does_not_return_the_old_leader() {
    let cluster = Cluster::start(2);
    cluster.propose("a").await;
    let leader = cluster.leader().await;
    let other = 1 - leader;
    cluster.tricks.loses_votes[other].store(true, Ordering::Relaxed);
    let to = NodeId(other as u64);
    let ended = cluster.node(leader).transfer_leadership(to);
    let ended = soon("the end of a transfer", ended).await;
    // Both members stand for election, so the old leader may need several attempts.
    let failures = [TransferFailed::GivenUp { to }, TransferFailed::NoLeader];
    assert!(
        ended
            .as_ref()
            .is_err_and(|failed| failures.contains(failed)),
        "{ended:?}"
    );
    assert_eq!(cluster.leader().await, leader);
}

#[tokio::test]
async fn a_survivor_recovers_the_cluster_unless_a_lost_member_is_only_too_old() {
    let mut cluster = Cluster::start(3);
    let kept = cluster.propose("a").await;
    for at in [1, 2] {
        // The survivor must have the committed command.
        cluster.ledger(0, kept.position.index).await;
        cluster.stop_node(at).await;
    }
    let survivor = cluster.node(0);
    let follows = |status: &quorate_raft_node::NodeStatus| status.raft.role != Role::Leader;
    cluster
        .wait_status(0, "a leader without a quorum to step down", follows)
        .await;
    // A node that the transport refuses for its version is not lost.
    cluster.tricks.is_too_old[2].store(true, Ordering::Relaxed);
    let refused = soon("a refusal", survivor.recover(&[1, 2].map(NodeId))).await;
    let too_old = RecoverError::OldVersion { member: NodeId(2) };
    assert_eq!(refused.unwrap_err(), RecoverFailed::Refused(too_old));
    cluster.tricks.is_too_old[2].store(false, Ordering::Relaxed);

    let recovered = soon("a recovery", survivor.recover(&[1, 2].map(NodeId))).await;
    recovered.unwrap();
    assert_eq!(cluster.propose("b").await.response, 2);
}

#[tokio::test]
async fn every_member_serves_linearizable_reads_through_the_leader() {
    let cluster = Cluster::start_with(4, three_founders);
    change(&cluster, |change| change.learner(NodeId(3)))
        .await
        .unwrap();
    for (count, command) in commands(20).into_iter().enumerate() {
        cluster.propose(command).await;
        for at in 0..4 {
            // The read fails if the leader changes. Then retry it.
            let (seen, at) = soon("a read", async {
                loop {
                    let node = cluster.node(at);
                    let look = |ledger: &Ledger, at| (ledger.0.len(), at);
                    match node.read(ReadLevel::Anywhere, look).await {
                        Ok(seen) => break seen,
                        Err(ReadFailed::NoLeader) => {
                            tokio::time::sleep(Duration::from_millis(5)).await;
                        }
                        Err(other) => panic!("{other}"),
                    }
                }
            })
            .await;
            assert_eq!((seen, at.level_served), (count + 1, ReadLevel::Anywhere));
        }
    }
    // A member that is cut off refuses the read.
    let away = (cluster.leader().await + 1) % 3;
    cluster.cut(away);
    let read = cluster.node(away).read(ReadLevel::Anywhere, |_, _| ());
    assert_eq!(
        soon("a read that fails", read).await,
        Err(ReadFailed::NoLeader)
    );
}

#[tokio::test]
async fn a_node_explains_why_there_is_no_leader() {
    let mut cluster = Cluster::start(3);
    cluster.leader().await;
    for at in [1, 2] {
        cluster.stop_node(at).await;
    }
    let node = cluster.node(0);
    let nobody = |status: &quorate_raft_node::NodeStatus| status.raft.leader.is_none();
    cluster.wait_status(0, "no leader", nobody).await;
    let explained = soon("an explanation", node.explain()).await.unwrap();
    assert_eq!(explained.id, NodeId(0));
    assert!(!explained.to_string().is_empty());
    // The node can campaign, although nobody answers.
    soon("a campaign", node.campaign()).await.unwrap();
    cluster.await_no_promise(0).await;
}
