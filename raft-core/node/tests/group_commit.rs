//! Calls that wait together, and reads that ask only a quorum.

use std::future::poll_fn;
use std::task::Poll;
use std::thread;

use quorate_raft_node::{Node, ReadFailed, ReadLevel};
use quorate_test_kit::{eventually, soon};
use tokio::task::JoinSet;

use crate::common::{Cluster, Ledger, commands};

async fn length(node: &Node<Ledger>) -> Result<usize, ReadFailed> {
    let read = node.read_inline(ReadLevel::Linearizable, |ledger, _| ledger.0.len());
    soon("a read", read).await
}

#[tokio::test]
async fn each_of_many_callers_reads_its_own_write() {
    let cluster = Cluster::calm(3, |_| {}).await;
    let mut callers = JoinSet::new();
    for _ in 0..32 {
        let node = cluster.node(0).clone();
        callers.spawn(async move {
            for command in commands(10) {
                let written = node.propose(command).await.unwrap().response;
                assert!(length(&node).await.unwrap() >= written);
            }
        });
    }
    soon("all callers", callers.join_all()).await;
    assert_eq!(length(cluster.node(0)).await, Ok(320));
}

#[tokio::test]
async fn callers_that_never_return_hold_nobody_for_good() {
    let cluster = Cluster::calm(1, |_| {}).await;
    // A first round trip shows that the link is short.
    length(cluster.node(0)).await.unwrap();
    let futures = commands(10)
        .into_iter()
        .map(|it| cluster.node(0).propose(it));
    let mut forgotten = Vec::from_iter(futures.map(Box::pin));
    for future in &mut forgotten {
        let poll = poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx)));
        assert!(poll.await.is_pending());
    }
    let is_applied = async || (length(cluster.node(0)).await == Ok(10)).then_some(());
    eventually("their commands", is_applied).await;
    assert_eq!(cluster.propose("next").await.response, 11);
}

#[tokio::test]
async fn only_an_inline_read_runs_on_the_thread_of_its_caller() {
    let cluster = Cluster::calm(3, |_| {}).await;
    let here = thread::current().id();
    let view = |_: &Ledger, _| thread::current().id();
    for level in [ReadLevel::Linearizable, ReadLevel::Local] {
        let inline = async || {
            assert_ne!(cluster.node(0).read(level, view).await, Ok(here));
            let ran_on = cluster.node(0).read_inline(level, view).await;
            (ran_on == Ok(here)).then_some(())
        };
        eventually("a read on an idle state", inline).await;
    }
    let refused = length(cluster.node(1)).await;
    assert!(matches!(refused, Err(ReadFailed::NotLeader { .. })));
}

#[tokio::test]
async fn reads_ask_one_follower_and_turn_to_the_other_if_it_is_silent() {
    let cluster = Cluster::calm(3, |_| {}).await;
    let leader = cluster.node(0);
    let sent = async || leader.fresh_status().await.unwrap().counters.messages_sent;
    let thrifty = async || {
        let before = sent().await;
        for _ in 0..20 {
            length(leader).await.unwrap();
        }
        (sent().await - before < 30).then_some(())
    };
    eventually("reads with one message each", thrifty).await;
    for follower in [1, 2] {
        cluster.cut(follower);
        assert_eq!(length(leader).await, Ok(0));
        cluster.mend(follower);
    }
}
