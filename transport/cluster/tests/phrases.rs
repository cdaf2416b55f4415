//! The texts that released programs search for in the messages of other processes.
//!
//! **Never change a text in this file.** If a test fails, put the phrase back into its message.

use std::fmt::Display;
use std::time::Duration;

use quorate::api::header;
use quorate::client::Client;
use quorate::serve::{ServeOptions, Server};
use quorate_clocks::Instant;
use quorate_raft::seam::steps::Obstacle;
use quorate_raft::seam::{Explained, cluster_number};
use quorate_raft::{
    Admin, App, ClientSettings, ClusterId, Member, Membership, NodeId, Report, Settings, StoreError,
};
use quorate_raft_core::{Config, Conflict, Explanation, Leadership, PeerState, Raft, Recovered};
use quorate_tcp::TcpCalls;
use quorate_test_kit::{eventually, nowhere, soon};
use quorate_transport::phrases;
use tempfile::TempDir;

const ID: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);

#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Idle;

impl App for Idle {
    type Command = ();
    type Response = ();

    fn apply(&mut self, (): ()) -> Result<(), StoreError> {
        Ok(())
    }
}

async fn start(directory: &TempDir, address: &str) -> Member<Idle> {
    let mut settings = Settings::new(ID, directory.path().join("data"), address);
    settings.cluster = "shop".to_owned();
    settings.founders = [(ID, address.to_owned())].into();
    Member::start(settings).await.unwrap()
}

fn explanation() -> Explanation {
    let now = Instant::ORIGIN;
    let raft = Raft::new(Config::new(ID, [ID]), Recovered::default(), None, 0, now);
    raft.unwrap().explain(now)
}

#[track_caller]
fn assert_says(message: impl Display, phrase: &str) {
    let message = message.to_string();
    assert!(message.contains(phrase), "{message:?} lacks {phrase:?}");
}

#[test]
fn each_phrase_has_its_released_text() {
    for (phrase, released) in [
        (
            phrases::STILL_ANSWERS,
            "still answers on its old disk. Stop it before you replace it, or use another id",
        ),
        (phrases::UNKNOWN_REQUEST, "cannot read the request ("),
        (
            phrases::WAS_REMOVED,
            "it was removed before its first entry",
        ),
        (phrases::IGNORE_EACH_OTHER, "They ignore each other"),
        (
            phrases::RECOVERED_WITHOUT,
            "has recovered the cluster without",
        ),
        (phrases::NEEDS_SNAPSHOT, "needs a snapshot"),
        (phrases::RECEIVES_SNAPSHOT, "bytes of a snapshot"),
        (phrases::REFUSES_SNAPSHOT, "refuses its snapshot"),
    ] {
        assert_eq!(phrase, released);
    }
}

#[test]
fn the_refusal_of_a_duplicate_has_its_id_before_the_phrase() {
    let released = format!("node 2 {}", phrases::STILL_ANSWERS);
    assert_says(Obstacle::Answers(PEER), &released);
}

#[tokio::test]
async fn the_refusal_of_an_unknown_request_begins_with_its_phrase() {
    let directory = tempfile::tempdir().unwrap();
    let address = nowhere();
    let member = start(&directory, &address).await;
    member.ready().await.unwrap();
    let calls = TcpCalls::new(cluster_number("shop"));
    let unknown_topic: &[u8] = b"\x01\xff\0";
    let unknown_body: &[u8] = b"\x01\0\0\xa5Later";
    for request in [unknown_topic, unknown_body] {
        let call = async || calls.call(&address, request.into()).await.ok();
        let answer = eventually("an answer", call).await;
        let released = format!("\x04{}", phrases::UNKNOWN_REQUEST);
        assert!(answer.starts_with(released.as_bytes()), "{answer:?}");
    }
}

#[tokio::test]
async fn a_wrong_cluster_leads_to_advice() {
    let directory = tempfile::tempdir().unwrap();
    let address = nowhere();
    let _member = start(&directory, &address).await;
    let admin = Admin::new(ClientSettings::new([address.clone()])).unwrap();
    let refused = soon("a refusal", admin.status_of(&address)).await;
    assert_says(refused.unwrap_err(), "QUORATE_CLUSTER");
}

#[tokio::test]
async fn an_explanation_has_a_phrase_and_a_fact_for_each_other_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let mut status = start(&directory, &nowhere()).await.status();
    let other_founders = Conflict::OtherFounders {
        peer: PEER,
        ours: Membership::default(),
        theirs: Membership::default(),
    };
    let other_cluster = Conflict::OtherCluster {
        peer: PEER,
        ours: None,
        theirs: Some(ClusterId(7)),
    };
    let superseded = Conflict::Superseded {
        peer: PEER,
        by: ClusterId(7),
    };
    let mut explanation = explanation();
    assert_eq!(Explained::of(&explanation, &status), Explained::default());
    for (conflict, phrase) in [
        (other_founders, phrases::IGNORE_EACH_OTHER),
        (other_cluster, phrases::IGNORE_EACH_OTHER),
        (superseded, phrases::RECOVERED_WITHOUT),
    ] {
        status.raft.conflicts = vec![conflict];
        assert_says(Report::explain(&explanation, &status), phrase);
        assert!(Explained::of(&explanation, &status).sees_other_cluster);
    }
    explanation.leadership = Leadership::Superseded { by: PEER };
    status.raft.conflicts.clear();
    assert!(Explained::of(&explanation, &status).sees_other_cluster);
    assert_says(explanation, phrases::RECOVERED_WITHOUT);
}

#[tokio::test]
async fn a_follower_without_a_snapshot_has_its_fact_and_a_line_with_its_id_and_phrase() {
    let directory = tempfile::tempdir().unwrap();
    let status = start(&directory, &nowhere()).await.status();
    let receives = PeerState::TakesSnapshot {
        arrived: 1,
        total: 2,
    };
    let refuses = PeerState::RefusesSnapshot {
        bytes: 2,
        limit_bytes: 1,
    };
    let mut explanation = explanation();
    for (state, phrase) in [
        (PeerState::NeedsSnapshot, phrases::NEEDS_SNAPSHOT),
        (receives, phrases::RECEIVES_SNAPSHOT),
        (refuses, phrases::REFUSES_SNAPSHOT),
    ] {
        explanation.peers = vec![(PEER, state), (NodeId(3), PeerState::UpToDate)];
        assert_eq!(Explained::of(&explanation, &status).lack_snapshot, [PEER]);
        let text = explanation.to_string();
        let line = text.lines().find(|line| line.starts_with("n2 "));
        assert_says(line.expect(&text), phrase);
    }
}

#[tokio::test]
async fn a_member_and_the_service_send_the_facts_of_their_explanation() {
    let directory = tempfile::tempdir().unwrap();
    let address = nowhere();
    let member = start(&directory, &address).await;
    member.ready().await.unwrap();
    let mut settings = ClientSettings::new([address.clone()]);
    settings.cluster = "shop".to_owned();
    let report = Admin::new(settings).unwrap().status_of(&address).await;
    assert_eq!(report.unwrap().explained, Some(Explained::default()));

    let options = ServeOptions::new(1, directory.path().join("service"));
    let server = Server::start(options).await.unwrap();
    let mut client = Client::new([server.http_address().to_string()], Duration::from_secs(60));
    let (headers, _) = client.text("/v1/explain", 0).await.ok().unwrap();
    let facts = r#"{"sees_other_cluster":false,"lack_snapshot":[],"owns_http_address":true}"#;
    assert_eq!(headers[header::EXPLAINED], facts);
}
