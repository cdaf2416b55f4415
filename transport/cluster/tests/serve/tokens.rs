//! A joining node shows its token only to its own cluster.

use std::fs;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::{HeaderMap, header};
use quorate::api::{Members, header as names};
use quorate::serve::Server;
use quorate_test_kit::until;
use tokio::net::TcpListener;

use super::access::{DATA, Secrets};
use super::processes::{Cluster, Node, put};
use super::support::{Http, directory, nowhere, options, single};

/// A program that records for each request whether it had a token.
struct Spy(Arc<Mutex<Vec<bool>>>);

impl Spy {
    /// It answers everything like `/healthz` of `model`, or else like no node.
    async fn at(address: &str, model: Option<&Http>) -> Self {
        let mut answer = HeaderMap::new();
        if let Some(model) = model {
            let health = model.get("/healthz").await;
            for name in [names::CARD, names::NODE, names::CLUSTER_ID] {
                answer.insert(name, health.header(name).parse().unwrap());
            }
        }
        let seen = Arc::<Mutex<Vec<bool>>>::default();
        let record = seen.clone();
        let router = Router::new().fallback(move |request: HeaderMap| async move {
            let has_token = request.contains_key(header::AUTHORIZATION);
            record.lock().unwrap().push(has_token);
            (answer, "ok\n")
        });
        let listener = TcpListener::bind(address).await.unwrap();
        tokio::spawn(axum::serve(listener, router).into_future());
        Self(seen)
    }

    /// Waits for a request since the last call.
    async fn is_asked_without_a_token(&self) {
        until("a request", || !self.0.lock().unwrap().is_empty()).await;
        let seen = std::mem::take(&mut *self.0.lock().unwrap());
        assert!(!seen.contains(&true), "{seen:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_that_is_no_node_never_sees_the_token() {
    let cluster = Cluster::new();
    let secrets = Secrets::new();
    let token = ["--data-token-file", &secrets.path("data-token-file")];
    let _members = [1, 2].map(|id| cluster.start_founder(id, &[1, 2], &token));
    let spy = Spy::at(&cluster.http(9), None).await;
    let seeds = format!("{},{}", cluster.http(9), cluster.http(1));
    let mut joined = cluster.start(3, &[&["--join", &seeds][..], &token].concat());
    joined.logs("joined the cluster").await;
    spy.is_asked_without_a_token().await;
    assert!(!joined.log().contains(DATA));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_another_name_never_sees_the_token() {
    let dir = directory();
    let secrets = Secrets::new();
    let stranger = single(&dir.path().join("1")).await;
    let seed = nowhere();
    let spy = Spy::at(&seed, Some(&stranger.http)).await;
    let mut options = options(2, dir.path().join("2"));
    options.cluster = "ours".to_owned();
    options.join = Some(seed);
    options.data_token_file = Some(secrets.path("data-token-file").into());
    let error = Server::start(options).await.map(drop).unwrap_err();
    spy.is_asked_without_a_token().await;
    assert!(error.to_string().contains("--cluster"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_damaged_node_joins_another_cluster_through_a_seed_but_never_through_its_log() {
    let cluster = Cluster::new();
    let nodes = cluster.grow_to_three(&[]).await;
    put(&Vec::from_iter(&nodes), "old").await;
    nodes[2].has_applied("old").await;
    drop(nodes);
    fs::write(cluster.data(3).join("log/disk"), "rubbish").unwrap();

    // It has the same name, no tokens, and the addresses of the nodes 1 and 2.
    fs::remove_dir_all(cluster.data(1)).unwrap();
    let strangers = [1, 4].map(|id| cluster.start_founder(id, &[1, 4], &[]));
    put(&Vec::from_iter(&strangers), "new").await;
    strangers[1].has_applied("new").await;
    let spy = Spy::at(&cluster.http(2), Some(&strangers[1].http)).await;

    let secrets = Secrets::new();
    let token = secrets.path("data-token-file");
    let replacing = |seed, init| {
        let mut command = cluster.command(3, &["--join", &cluster.http(seed), "--init", init]);
        command.args(["--replaces-itself", "--data-token-file", &token]);
        command
    };
    for init in ["auto", "manual"] {
        let mut damaged = Node::listening(replacing(9, init), &cluster.http(3));
        for id in [1, 2] {
            let why = format!("{} is from the damaged log", cluster.http(id));
            damaged.logs(&why).await;
        }
        spy.is_asked_without_a_token().await;
        let members: Members = strangers[0].http.get("/v1/members").await.json();
        assert_eq!(members.members.len(), 2, "{members:?}");
        assert!(!cluster.data(3).join("log/damaged-1").exists());
    }

    // As after a restore, which gives the cluster a new id.
    let _joined = Node::start(replacing(1, "auto"));
    strangers[0].sees_voters(&[1, 3, 4]).await;
}
