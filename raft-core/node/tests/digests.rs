//! Members whose state differs are found.

use quorate_raft_node::{Bytes, Index, NodeId, NodeOptions, RestoreError, StateMachine};
use quorate_test_kit::soon;

use crate::common::{AnyState, Cluster, no_elections};

/// A follower, whose state machine has the bug.
const WRONG: NodeId = NodeId(2);

/// The sum of all commands' lengths. One command counts twice on the member with the bug.
struct Sum {
    sum: u64,
    has_bug: bool,
}

impl StateMachine for Sum {
    type Response = ();

    fn apply(&mut self, _: Index, command: &Bytes) {
        self.sum += command.len() as u64;
        if self.has_bug && command == "wrong" {
            self.sum += 1;
        }
    }

    fn snapshot(&self) -> Bytes {
        Bytes::copy_from_slice(&self.sum.to_le_bytes())
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        Err(RestoreError::new("no member of this test is ever behind"))
    }

    fn digest(&self) -> Option<u64> {
        Some(self.sum)
    }
}

/// Starts three members, of which the first leads.
async fn start(version_with_bug: u32) -> Cluster<AnyState> {
    start_with(version_with_bug, false).await
}

async fn start_with(version_with_bug: u32, marks_diverged: bool) -> Cluster<AnyState> {
    let adjust = move |options: &mut NodeOptions| {
        no_elections(options);
        options.digest_every = 8;
        options.marks_diverged = marks_diverged;
        if options.raft.id == WRONG {
            options.state_version = version_with_bug;
        }
    };
    let state = |at| {
        let has_bug = NodeId(at as u64) == WRONG;
        AnyState::new(Sum { sum: 0, has_bug })
    };
    let cluster = Cluster::of(3, Box::new(adjust), Box::new(state));
    cluster.elect().await;
    cluster
}

#[tokio::test]
async fn the_leader_names_the_member_and_the_index_of_a_different_state() {
    let cluster = start(0).await;
    let leader = cluster.node(0);
    soon("a comparison", async {
        while leader.status().counters.digests_compared == 0 {
            cluster.propose("right").await;
        }
    })
    .await;
    assert_eq!(leader.status().diverged, []);
    let index = cluster.propose("wrong").await.position.index;
    soon("a different state", async {
        while leader.status().diverged.is_empty() {
            cluster.propose("right").await;
        }
    })
    .await;
    let first = Index(index.0.next_multiple_of(8));
    assert_eq!(leader.status().diverged, [(WRONG, first)]);
}

#[tokio::test]
async fn the_first_comparison_after_a_clearing_marks_a_wrong_member_again() {
    let cluster = start_with(0, true).await;
    let at = WRONG.0 as usize;
    cluster.propose("wrong").await;
    for _ in 0..2 {
        let index = loop {
            let index = cluster.propose("right").await.position.index;
            if index.0.is_multiple_of(8) {
                break index;
            }
        };
        let is_marked = cluster.wait_status(at, "a mark", |it| it.mark() == Some(index));
        is_marked.await;
        let cleared = cluster.node(at).mark_diverged(None);
        soon("the clearing", cleared).await.unwrap();
        let is_known = cluster.wait_status(0, "a report", |it| it.diverged.is_empty());
        is_known.await;
    }
}

#[tokio::test]
async fn members_with_different_versions_are_not_compared() {
    let cluster = start(1).await;
    let leader = cluster.node(0);
    cluster.propose("wrong").await;
    let counters = || leader.status().counters;
    soon("skipped and compared digests", async {
        while counters().digests_skipped < 3 || counters().digests_compared < 3 {
            cluster.propose("right").await;
        }
    })
    .await;
    assert_eq!(leader.status().diverged, []);
}

#[tokio::test]
async fn the_leader_knows_the_versions_of_the_members() {
    let cluster = start(1).await;
    let is_known = cluster.wait_status(0, "the version", |status| {
        status.state_versions == [(WRONG, 1)]
    });
    is_known.await;
}
