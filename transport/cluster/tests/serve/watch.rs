//! Watching keys.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::http::Method;
use bytes::Bytes;
use quorate::api::{KeyChange, KeyEntry, List, Problem, ProblemKind};
use quorate::client::{Client, Failure, Outcome, Route, WriteOptions};
use quorate::serve::Server;
use quorate_test_kit::{PATIENCE, eventually, soon};
use tokio::sync::watch;
use tokio::time::sleep;

use super::processes::{Cluster, get};
use super::support::{
    Event, Events, Http, directory, founders, fresh_key, options, single, single_with,
};

/// The time between two attempts of a client.
const PAUSE: Duration = Duration::from_millis(10);

async fn next_change(events: &mut Events) -> KeyChange {
    loop {
        let event = events.next().await.expect("the stream has ended");
        assert_eq!(event.kind, "");
        if !event.data.is_empty() {
            let change: KeyChange = serde_json::from_str(&event.data).unwrap();
            assert_eq!(event.id, change.revision.to_string());
            return change;
        }
    }
}

#[tokio::test]
async fn a_watcher_gets_the_changes_since_a_revision() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    let first = http.put("/v1/kv/a/1", "old").await.ok().revision();
    let second = http.put("/v1/kv/a/2", vec![0, 255]).await.ok().revision();
    http.put("/v1/kv/b", "another prefix").await.ok();
    let path = format!("/v1/watch/kv?prefix=a/&since={first}");
    let mut events = http.watch(&path, &[]).await;
    let change = next_change(&mut events).await;
    let binary = Some(Bytes::from_static(&[0, 255]));
    assert_eq!((change.revision, change.value), (second, binary));

    // Neither a refused write nor a retry changes anything.
    let key = fresh_key();
    let absent = [("if-none-match", "*"), ("idempotency-key", &key)];
    let third = http.send(Method::PUT, "/v1/kv/a/3", &absent, "new").await;
    let again = http.send(Method::PUT, "/v1/kv/a/3", &absent, "new").await;
    assert_eq!(again.revision(), third.revision());
    http.send(Method::PUT, "/v1/kv/a/3", &absent[..1], "x")
        .await
        .problem(ProblemKind::RevisionMismatch);
    http.send(Method::DELETE, "/v1/kv/a/none", &[], "")
        .await
        .ok();
    let deleted = http.send(Method::DELETE, "/v1/kv/a/3", &[], "").await.ok();
    let change = next_change(&mut events).await;
    assert_eq!(change.value.as_deref(), Some(&b"new"[..]));
    let change = next_change(&mut events).await;
    assert_eq!((&change.key[..], change.value), ("a/3", None));
    assert_eq!(change.revision, deleted.revision());

    // A browser that connects again repeats the path, and sends the last id.
    let last = third.header("revision");
    let mut events = http.watch(&path, &[("last-event-id", last)]).await;
    assert_eq!(next_change(&mut events).await.revision, deleted.revision());
}

#[tokio::test]
async fn without_a_revision_a_watcher_gets_later_changes_and_its_position() {
    let dir = directory();
    let node = single(dir.path()).await;
    let before = node.http.put("/v1/kv/a", "1").await.ok().revision();
    let mut events = node.http.watch("/v1/watch/kv", &[]).await;
    let position = events.next().await.unwrap();
    assert_eq!((&position.data[..], position.id), ("", before.to_string()));
    let after = node.http.put("/v1/kv/a", "2").await.ok().revision();
    assert_eq!(next_change(&mut events).await.revision, after);
}

#[tokio::test]
async fn a_watcher_of_a_node_that_has_just_started_gets_no_old_changes() {
    let dir = directory();
    let node = single(dir.path()).await;
    let old = node.http.put("/v1/kv/a", "old").await.ok().revision();
    node.server.shutdown().await.unwrap();

    let mut options = options(1, dir.path());
    options.session_wait = PATIENCE;
    options.election_timeout = Duration::from_millis(300);
    // It has its log, but does not know yet what is committed.
    let server = Server::start(options).await.unwrap();
    let http = Http::new(server.http_address());
    let mut events = http.watch("/v1/watch/kv", &[]).await;
    let position = events.next().await.unwrap();
    assert_eq!(position.data, "");
    assert!(position.id.parse::<u64>().unwrap() > old);
    let new = http.put("/v1/kv/a", "new").await.ok().revision();
    assert_eq!(next_change(&mut events).await.revision, new);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_new_leader_does_not_call_an_acknowledged_write_lost() {
    let dir = directory();
    let started = RefCell::new(Vec::new());
    let nodes = founders(dir.path(), 2, |options| {
        options.allow_faults = true;
        options.session_wait = Duration::from_millis(1);
        started.borrow_mut().push(options.clone());
    });
    let nodes = nodes.await;
    let revision = nodes[0].http.put("/v1/kv/a", "1").await.ok().revision();
    let mut again = started.into_inner();
    for node in nodes {
        let options = again.iter_mut().find(|options| options.id.0 == node.id());
        let options = options.unwrap();
        options.listen = node.server.raft_address();
        options.http = node.server.http_address();
        node.server.shutdown().await.unwrap();
    }

    let mut servers = Vec::new();
    for options in again {
        // A process that another test starts has copies of the old sockets for a moment.
        let listen = async |address| {
            eventually("a free port", async || TcpListener::bind(address).ok()).await
        };
        let raft = listen(options.listen).await;
        let http = listen(options.http).await;
        servers.push(Server::start_on(options, raft, http).await.unwrap());
    }
    // The next leader needs a round trip before it knows that the write is committed.
    let slow = "{\"delay_ms\":{\"2\":100}}";
    Http::new(servers[0].http_address())
        .put("/v1/faults", slow)
        .await;
    let watch = async |server: &Server| {
        let mut client = Client::new([server.http_address().to_string()], PATIENCE);
        loop {
            match client.watch("", Some(revision)).await {
                Outcome::Ok(_) => return,
                // The client should retry.
                Outcome::Failed(Failure::Unavailable(_)) => sleep(PAUSE).await,
                other => panic!("{other:?}"),
            }
        }
    };
    soon("both nodes accept the revision", async {
        tokio::join!(watch(&servers[0]), watch(&servers[1]))
    })
    .await;
}

#[tokio::test]
async fn a_revision_that_is_not_known_is_refused() {
    let dir = directory();
    let mut options = options(1, dir.path());
    options.snapshot_every = 10;
    let node = single_with(options.clone()).await;
    let first = node.http.put("/v1/kv/a", "1").await.ok().revision();
    for _ in 0..50 {
        node.http.put("/v1/kv/a", "2").await.ok();
    }
    node.http
        .watch(&format!("/v1/watch/kv?since={first}"), &[])
        .await;
    node.server.shutdown().await.unwrap();

    let node = single_with(options).await;
    let since = async |revision: u64| {
        let path = format!("/v1/watch/kv?since={revision}");
        node.http
            .get(&path)
            .await
            .problem(ProblemKind::RevisionGone)
    };
    assert!(since(first).await.detail.contains("List the keys again"));
    assert!(
        since(1_000_000)
            .await
            .detail
            .contains("no revision 1000000")
    );
    for query in ["since=x", "since=-1", "limit=1"] {
        let path = format!("/v1/watch/kv?{query}");
        node.http
            .get(&path)
            .await
            .problem(ProblemKind::MalformedRequest);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_slow_watcher_is_told_that_it_has_missed_changes() {
    let dir = directory();
    let node = single(dir.path()).await;
    let mut events = node.http.watch("/v1/watch/kv", &[]).await;
    let mut of_other_keys = node.http.watch("/v1/watch/kv?prefix=b", &[]).await;
    let mut seen = 0;
    // Much more than the node remembers. The client reads a little, so that its connection is not
    // closed.
    for number in 0..120 {
        node.http.put("/v1/kv/a", vec![b'x'; 1 << 20]).await.ok();
        if number % 10 == 0 {
            events.next().await.unwrap();
            seen += 1;
        }
    }
    let last = loop {
        let event = events.next().await.unwrap();
        if !event.kind.is_empty() {
            break event;
        }
        seen += 1;
    };
    assert!(seen < 120, "{seen}");
    let Event { kind, data, .. } = last;
    let problem: Problem = serde_json::from_str(&data).unwrap();
    assert_eq!(
        (&kind[..], problem.kind()),
        ("problem", Some(ProblemKind::RevisionGone))
    );
    assert!(events.next().await.is_none());

    let revision = node.http.put("/v1/kv/b", "1").await.ok().revision();
    assert_eq!(next_change(&mut of_other_keys).await.revision, revision);
}

#[tokio::test]
async fn the_events_end_with_the_newest_position_when_the_node_stops() {
    let dir = directory();
    let node = single(dir.path()).await;
    let mut events = node.http.watch("/v1/watch/kv?prefix=a", &[]).await;
    events.next().await.unwrap();
    node.http.put("/v1/kv/other", "1").await.ok();
    let newest = node
        .http
        .post("/v1/counters/c", "{\"add\":1}")
        .await
        .ok()
        .revision();
    let stopped = tokio::spawn(node.server.shutdown());
    let mut position = 0;
    while let Some(event) = events.next().await {
        position = event.id.parse().unwrap();
    }
    assert!(position >= newest, "{position} < {newest}");
    stopped.await.unwrap().unwrap();
}

/// A client that finds the leader.
fn client(cluster: &Cluster) -> Client {
    Client::new(cluster.servers(), Duration::from_secs(10)).discovering_nodes()
}

/// Waits until the leader knows where a node is. If it died before, the others could not find each
/// other.
async fn wait_for_address(cluster: &Cluster, id: u64) {
    let mut client = client(cluster);
    let address = cluster.http(id);
    eventually("the new address at the leader", async || {
        let members = client.members(Route::Leader).await.ok()?.members;
        let member = members.into_iter().find(|member| member.id == id)?;
        member.http.filter(|http| http.ends_with(&address))
    })
    .await;
}

/// Writes and deletes a few keys until `stop`. Returns each change.
pub(crate) async fn write(cluster: Arc<Cluster>, stop: watch::Receiver<bool>) -> Vec<KeyChange> {
    let mut written = Vec::new();
    for number in 0.. {
        if *stop.borrow() {
            break;
        }
        let key = format!("k/{}", number % 5);
        let once = WriteOptions::default().idempotency_key(fresh_key());
        let is_deletion = number % 7 == 6;
        let value = (!is_deletion).then(|| Bytes::from(number.to_string()));
        let mut client = client(&cluster);
        let revision = loop {
            let revision = match &value {
                Some(value) => {
                    let outcome = client.put(&key, value.clone(), &once).await;
                    outcome.ok().map(|written| Some(written.revision))
                }
                None => {
                    let outcome = client.delete(&key, &once).await;
                    outcome
                        .ok()
                        .map(|gone| gone.existed.then_some(gone.revision))
                }
            };
            if let Some(revision) = revision {
                break revision;
            }
            sleep(PAUSE).await;
        };
        if let Some(revision) = revision {
            written.push(KeyChange::new(key, revision, value));
        }
        sleep(PAUSE).await;
    }
    written
}

/// Watches one node after the other, from the last event on.
async fn follow(
    cluster: Arc<Cluster>,
    seen: Arc<Mutex<Vec<KeyChange>>>,
    progress: watch::Sender<usize>,
) {
    let mut last = "0".to_owned();
    for turn in 0.. {
        let address = cluster.http(turn % 3 + 1);
        let headers = [("last-event-id", &last[..])];
        let Some(mut events) = Events::open(&address, "/v1/watch/kv?prefix=k/", &headers).await
        else {
            sleep(PAUSE).await;
            continue;
        };
        while let Some(event) = events.next().await {
            assert_eq!(event.kind, "", "{event:?}");
            last = event.id;
            if !event.data.is_empty() {
                let mut seen = seen.lock().unwrap();
                seen.push(serde_json::from_str(&event.data).unwrap());
                progress.send_replace(seen.len());
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_watcher_sees_each_change_once_while_nodes_are_killed() {
    let cluster = Arc::new(Cluster::new());
    let mut nodes = cluster.grow_to_three(&[]).await;
    let (stop, stopping) = watch::channel(false);
    let writer = tokio::spawn(write(cluster.clone(), stopping));
    let seen = Arc::new(Mutex::new(Vec::new()));
    let (progress, mut watched) = watch::channel(0);
    let follower = tokio::spawn(follow(cluster.clone(), seen.clone(), progress));
    for (victim, through) in [(1, None), (2, Some(1)), (3, Some(1)), (1, None)] {
        let node = &mut nodes[victim as usize - 1];
        for is_down in [true, false] {
            let before = *watched.borrow();
            let more = watched.wait_for(|seen| *seen >= before + 10);
            soon("more changes", more).await.unwrap();
            if is_down {
                node.process.kill();
            } else {
                cluster.relocate(victim);
                *node = match through {
                    Some(through) => cluster.join(victim, through),
                    None => cluster.resume(victim, &[]),
                };
                wait_for_address(&cluster, victim).await;
            }
        }
    }
    stop.send_replace(true);
    let written = soon("the last write", writer).await.unwrap();
    let all = watched.wait_for(|seen| *seen >= written.len());
    soon("all changes", all).await.unwrap();
    follower.abort();
    let seen = seen.lock().unwrap().clone();
    assert_eq!(seen, written);

    let mut state = BTreeMap::new();
    for change in seen {
        match change.value {
            Some(value) => state.insert(change.key, (change.revision, value)),
            None => state.remove(&change.key),
        };
    }
    let nodes: Vec<_> = nodes.iter().collect();
    let list: List<KeyEntry> = get(&nodes, "/v1/kv?prefix=k/").await.json();
    let listed = list.entries.into_iter();
    let listed = listed.map(|entry| (entry.key, (entry.revision, entry.value.unwrap())));
    assert_eq!(listed.collect::<BTreeMap<_, _>>(), state);
}

#[tokio::test]
async fn older_values_move_to_files_until_the_next_start() {
    let dir = directory();
    let node = single(dir.path()).await;
    let value = Bytes::from(vec![b'x'; 300 << 10]);
    let revision = node
        .http
        .put("/v1/kv/a", value.clone())
        .await
        .ok()
        .revision();
    let file = dir.path().join(format!("watch-history/{revision}.values"));
    eventually("the file of the value", async || {
        file.exists().then_some(())
    })
    .await;
    let mut events = node.http.watch("/v1/watch/kv?since=0", &[]).await;
    assert_eq!(next_change(&mut events).await.value, Some(value));
    drop(events);
    node.server.shutdown().await.unwrap();

    // The node applies its log again, and so writes a file with the same name again.
    let old = file.with_file_name(format!("{}.values", revision - 1));
    std::fs::rename(&file, &old).unwrap();
    let _node = single(dir.path()).await;
    eventually("the removal of the file", async || {
        (!old.exists()).then_some(())
    })
    .await;
}
