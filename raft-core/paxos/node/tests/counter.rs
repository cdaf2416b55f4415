//! Runs `examples/counter.rs` under contention, and in three processes that are killed in turn.

#[allow(dead_code, reason = "the test does not call `main`")]
#[path = "../examples/counter.rs"]
mod example;

use std::collections::BTreeSet;
use std::iter::from_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use quorate_clocks::SplitMix64;
use quorate_paxos::Body;
use quorate_paxos_node::{Failed, Founding, Memory, Message, Node, NodeId, Read, Transport};
use quorate_tcp::BindError;
use quorate_test_kit::{PATIENCE, Process, has_own_network, soon};
use quorate_transport::{Received, Refused, Transmit};

use crate::cluster::{config, stop};
use crate::processes::{Places, says};

const COUNTED: &str = "has counted to ";

/// Loses half of the answers to proposals. So other nodes often overwrite a change before its own
/// node has learnt that it was chosen.
struct Lossy(Memory<Message>, SplitMix64);

impl Transport for Lossy {
    type Message = Message;

    fn send(&mut self, transmit: Transmit<Message>) -> Result<(), Refused<Message>> {
        if transmit.message.body == Body::Accepted && self.1.one_in(2) {
            return Ok(());
        }
        self.0.send(transmit)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Message>> {
        self.0.poll_recv(cx)
    }
}

#[tokio::test]
async fn the_counter_stays_exact_when_contention_causes_unknown_outcomes() {
    let directory = tempfile::tempdir().unwrap();
    let mut mesh = Memory::mesh([1, 2, 3].map(NodeId), 1_024).into_iter();
    let [one, two, three] = [1, 2, 3].map(|id| {
        let transport = Lossy(mesh.next().unwrap(), SplitMix64::new(id));
        let directory = directory.path().join(id.to_string());
        Node::open_with(&directory, config(id), transport, Founding::All).unwrap()
    });
    // The swaps with an unknown outcome that have not happened, and those that have.
    let unknown = [0, 0].map(AtomicUsize::new);
    let count = async |node: &Node| {
        let mut counter = example::Counter::default();
        let mut numbers = Vec::new();
        loop {
            match counter.add_one(node).await {
                Ok(number) => {
                    numbers.push(number);
                    if unknown
                        .iter()
                        .all(|count| count.load(Ordering::Relaxed) >= 3)
                    {
                        return numbers;
                    }
                }
                Err(Failed::Unknown { why }) if why.contains("another node") => {
                    let (_, taken) = example::load(node, Read::Newest).await.unwrap();
                    let own = taken[node.id().0 as usize - 1];
                    let has_happened = own > numbers.last().copied().unwrap_or(0);
                    unknown[usize::from(has_happened)].fetch_add(1, Ordering::Relaxed);
                }
                Err(Failed::Unknown { .. } | Failed::NotDone { .. }) => {}
                Err(failed) => panic!("{failed}"),
            }
        }
    };
    let all = async { tokio::join!(count(&one), count(&two), count(&three)) };
    let all = tokio::time::timeout(PATIENCE, all).await;
    let mut numbers = <[_; 3]>::from(all.expect("contention causes unknown outcomes")).concat();
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(1..=numbers.len() as u64));
    stop([one, two, three]).await;
}

/// Runs in processes of their own, which the next test kills.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits to be killed"]
async fn member() {
    let (id, places) = Places::of_this_process();
    let ended = example::run(id, places.addresses, &places.directory).await;
    panic!("{ended:?}");
}

#[test]
fn counting_goes_on_with_two_processes_and_after_all_were_killed() {
    let directory = tempfile::tempdir().unwrap();
    let places = Places::new(directory.path());
    let start = |at: usize| places.start("counter::member", at as u64 + 1);
    let mut members = [0, 1, 2].map(start);
    let mut counts = BTreeSet::new();
    let mut count = |member: &mut Process| {
        let count: u64 = says(member, COUNTED).parse().unwrap();
        assert!(
            counts.insert(count),
            "two processes have counted to {count}"
        );
        count
    };
    // A founder counts for quorums once it has answered a caller.
    for member in &mut members {
        count(member);
    }
    for killed in 0..3 {
        members[killed].kill();
        // Whatever this process counts, it counts after the other one was killed.
        let restarted = (killed + 1) % 3;
        members[restarted].kill();
        members[restarted] = start(restarted);
        let alone = count(&mut members[restarted]);
        members[killed] = start(killed);
        assert!(count(&mut members[killed]) > alone);
    }

    // All die at once. What they have said before is on their disks.
    members.iter_mut().for_each(Process::kill);
    let last_words = members.iter().flat_map(|member| from_fn(|| member.line()));
    let newest = last_words
        .filter_map(|line| Some(line.split_once(COUNTED)?.1.parse().unwrap()))
        .max()
        .unwrap_or(0);
    members = [0, 1, 2].map(start);
    assert!(count(&mut members[0]) > newest);
}

#[tokio::test]
async fn an_unprotected_member_does_not_start() {
    if !has_own_network("counter::an_unprotected_member_does_not_start", &[]) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let addresses = [7301, 7302, 7303].map(|port| ([0, 0, 0, 0], port).into());
    let run = example::run(NodeId(1), addresses, directory.path());
    let error = soon("a refusal", run).await.unwrap_err();
    let is_refused = matches!(error.downcast_ref(), Some(BindError::Unprotected { .. }));
    assert!(is_refused, "{error}");
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
}
