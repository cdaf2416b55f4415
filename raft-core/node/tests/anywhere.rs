//! Proposals on members that do not lead.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::{Config, Message};
use quorate_raft_node::{Node, ProposeFailed, ReadLevel};
use quorate_test_kit::soon;
use quorate_transport::{Faults, Faulty, Memory};
use tokio::task::JoinSet;

use crate::common::{AnyTransport, Cluster, Ledger, commands};

#[tokio::test]
async fn every_member_returns_the_response_of_its_own_state_machine() {
    let cluster = Cluster::calm(3, |_| {}).await;
    for (count, command) in commands(30).into_iter().enumerate() {
        let node = cluster.node(count % 3);
        let answer = soon("a response", node.propose_anywhere(command.clone())).await;
        assert_eq!(answer.unwrap().response, count + 1);
        // The state machine of this very member has applied the command.
        let newest = node.read(ReadLevel::Local, |ledger, _| ledger.0.last().cloned());
        assert_eq!(soon("a read", newest).await, Ok(Some(command)));
    }
}

#[tokio::test]
async fn a_member_without_a_leader_refuses_at_once() {
    let cluster = Cluster::start(3);
    cluster.propose("a").await;
    let away = (cluster.leader().await + 1) % 3;
    cluster.cut(away);
    let nobody = |status: &quorate_raft_node::NodeStatus| status.raft.leader.is_none();
    cluster.wait_status(away, "no leader", nobody).await;
    let refused = cluster.node(away).propose_anywhere("b".into());
    assert_eq!(
        soon("a refusal", refused).await,
        Err(ProposeFailed::NotLeader { leader: None })
    );
}

/// The leader did not answer, so the command may have run.
#[tokio::test]
async fn a_request_without_an_answer_ends_as_unknown() {
    let cluster = Cluster::start(3);
    soon("an unknown outcome", async {
        loop {
            let term = cluster.propose("a").await.position.term;
            let leader = cluster.leader().await;
            let lost = Some(cluster.node(leader).id());
            let other = cluster.node((leader + 1) % 3);
            let before = other.fresh_status().await.unwrap().raft;
            cluster.cut(leader);
            let ended = other.propose_anywhere("b".into()).await;
            let after = other.fresh_status().await.unwrap().raft;
            cluster.mend(leader);
            match ended {
                Err(ProposeFailed::Unknown) => return,
                // There was an election before the call, so the request did not go to the lost
                // leader.
                Ok(applied) => assert!(applied.position.term > term),
                Err(ProposeFailed::NotLeader { leader: named }) => {
                    let always_followed = [before.leader, named, after.leader] == [lost; 3]
                        && before.term == after.term;
                    assert!(!always_followed, "a refusal without a cause: {after:?}");
                }
                Err(other) => panic!("{other}"),
            }
        }
    })
    .await;
}

/// Starts members whose transports repeat, delay and reorder messages.
fn start(directory: &std::path::Path) -> Vec<Node<Ledger>> {
    let ids = [1, 2, 3].map(NodeId);
    let mut faults = Faults::NONE;
    faults.doubled_per_mille = 400;
    faults.delayed_per_mille = 100;
    faults.reordered_per_mille = 100;
    let start = |(id, transport): (NodeId, Memory<Message>)| {
        let transport = AnyTransport::new(Faulty::new(transport, faults, id.0));
        let directory = directory.join(id.0.to_string());
        Node::open(
            &directory,
            Config::new(id, ids),
            transport,
            Ledger::default(),
        )
        .unwrap()
    };
    ids.into_iter()
        .zip(Memory::mesh(ids, 4_096))
        .map(start)
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_command_runs_once_although_the_transport_repeats_messages() {
    const CLIENTS: usize = 16;
    let directory = tempfile::tempdir().unwrap();
    let nodes = start(directory.path());
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let node = nodes[client % 3].clone();
        clients.spawn(async move {
            let mut known = Vec::new();
            for number in 0..20 {
                let command = Bytes::from(format!("{client}.{number}"));
                let ended = loop {
                    node.leader().await.unwrap();
                    match node.propose_anywhere(command.clone()).await {
                        Err(failed) if failed.is_retryable() => {}
                        ended => break ended,
                    }
                };
                match ended {
                    Ok(applied) => known.push((command, applied.response)),
                    Err(failed) => assert_eq!(failed, ProposeFailed::Unknown),
                }
            }
            known
        });
    }
    let known = soon("all clients", clients.join_all()).await.concat();
    assert!(known.len() > 10 * CLIENTS, "{} answers", known.len());
    // Take the state of a member that has everything that any member has applied.
    let state = soon("a read", async {
        loop {
            let read = nodes[0].read(ReadLevel::Anywhere, |ledger, _| ledger.0.clone());
            if let Ok(state) = read.await {
                return state;
            }
        }
    });
    let state = state.await;
    let mut runs = BTreeMap::new();
    for command in &state {
        *runs.entry(command).or_insert(0) += 1;
    }
    assert!(runs.values().all(|runs| *runs == 1), "{runs:?}");
    for (command, place) in known {
        assert_eq!(state[place - 1], command);
    }
}
