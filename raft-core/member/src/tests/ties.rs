//! Comparisons of whole states on which no quorum agrees.

use std::time::Duration;

use quorate_raft_node::metrics::GAUGES;
use quorate_test_kit::{eventually, until};
use serde::{Deserialize, Serialize};
use tempfile::{TempDir, tempdir};

use super::running::founders;
use crate::{App, Founding, Handles, Index, Member, NodeId, Role, Settings, StoreError};

/// A command has a value for each member. No response shows it.
#[derive(Default, Deserialize, Serialize)]
struct Private {
    value: u8,
    #[serde(skip)]
    place: usize,
}

impl App for Private {
    type Command = [u8; 3];
    type Response = ();

    fn attach(&mut self, handles: &Handles) -> Result<(), StoreError> {
        self.place = handles.get().copied().unwrap_or(0);
        Ok(())
    }

    fn apply(&mut self, values: [u8; 3]) -> Result<(), StoreError> {
        self.value = values[self.place];
        Ok(())
    }
}

fn voters<const N: usize>(directory: &TempDir) -> [Settings; N] {
    let mut all = founders::<N>(directory);
    for (place, settings) in all.iter_mut().enumerate() {
        settings.founding = Founding::All;
        settings.handles = Handles::default().with(place);
        settings.tune(|options| {
            options.raft.election_timeout = Duration::from_millis(500);
            options.raft.heartbeat_interval = Duration::from_millis(50);
            options.digest_every = 1;
        });
    }
    all
}

async fn start(all: &[Settings]) -> Vec<Member<Private>> {
    let mut members = Vec::new();
    for settings in all {
        members.push(Member::start(settings.clone()).await.unwrap());
    }
    members
}

async fn compare(members: &[Member<Private>], values: [u8; 3]) -> Vec<NodeId> {
    members[0].write(values).await.unwrap();
    members[0].verify().await.unwrap()
}

fn marked(members: &[Member<Private>]) -> Vec<u64> {
    let marked = members.iter().filter(|it| it.status().mark().is_some());
    marked.map(|it| it.id().0).collect()
}

async fn await_gauge(members: &[Member<Private>], expected: u64) {
    let name = "quorate_diverged_members";
    let (_, _, gauge) = GAUGES.into_iter().find(|it| it.0 == name).unwrap();
    let shows = |member: &Member<Private>| gauge(&member.status()) == expected;
    until(&format!("{name} {expected}"), || members.iter().all(shows)).await;
}

async fn await_verdict(members: &[Member<Private>], tolerance: usize, findings: usize) {
    until(&format!("a leader with {findings} findings"), || {
        members.iter().map(|it| it.status()).any(|status| {
            let verdict = status.verdict();
            status.raft.role == Role::Leader
                && verdict.failure_tolerance == Some(tolerance)
                && verdict.findings.len() == findings
        })
    })
    .await;
}

#[tokio::test]
async fn a_tie_stops_nobody_and_needs_attention_until_the_states_agree() {
    let directory = tempdir().unwrap();
    let settings = voters::<3>(&directory);
    let members = start(&settings).await;
    assert_eq!(compare(&members, [1, 2, 3]).await.len(), 2);
    assert_eq!(marked(&members), [0; 0]);
    for member in &members {
        member.shutdown().await.unwrap();
    }

    // Neither restarts, other leaders nor equal responses end the tie.
    let members = start(&settings).await;
    for member in &members {
        let transfer = async || member.transfer(Some(member.id())).await.ok();
        eventually("a transfer", transfer).await;
        member.ready().await.unwrap();
        member.write([1, 2, 3]).await.unwrap();
        await_verdict(&members, 1, 3).await;
        await_gauge(&members, 1).await;
        assert!(member.status().diverged.is_empty());
    }

    assert_eq!(compare(&members, [4; 3]).await, []);
    await_verdict(&members, 1, 0).await;
    await_gauge(&members, 0).await;
    let has_file = |settings: &Settings| settings.data.join("tie").exists();
    until("no file", || !settings.iter().any(has_file)).await;
}

#[tokio::test]
async fn only_a_quorum_of_unmarked_voters_marks_a_member() {
    let directory = tempdir().unwrap();
    let members = start(&voters::<3>(&directory)).await;
    members[1].local().set_mark(Some(Index(1))).await.unwrap();
    assert_eq!(compare(&members, [1, 1, 2]).await, [1, 2].map(NodeId));
    assert_eq!(marked(&members), [2]);

    members[1].clear_diverged().await.unwrap();
    assert_eq!(compare(&members, [1, 1, 2]).await, [NodeId(3)]);
    assert_eq!(marked(&members), [3]);
    await_verdict(&members, 1, 1).await;
}

#[tokio::test]
async fn a_tie_of_two_voters_ends_on_request_or_when_one_is_left() {
    let directory = tempdir().unwrap();
    let members = start(&voters::<2>(&directory)).await;
    assert_eq!(compare(&members, [1, 2, 0]).await.len(), 1);
    assert_eq!(marked(&members), [0; 0]);
    await_verdict(&members, 0, 2).await;
    members[1].clear_diverged().await.unwrap();
    await_verdict(&members, 0, 1).await;
    members[0].change(None, Some(NodeId(2))).await.unwrap();
    await_verdict(&members[..1], 0, 0).await;
}
