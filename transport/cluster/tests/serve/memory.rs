//! A node under a cap on its memory.

use std::io::Write as _;
use std::net::TcpStream;
use std::process::Command;

use quorate::api::{MAX_VALUE_BYTES, ProblemKind};
use quorate_test_kit::eventually;

use super::processes::{Node, put, serve};
use super::support::{Events, Http, directory};

const CAP_KIB: usize = 512 << 10;

fn capped(command: &Command) -> Node {
    let mut capped = Command::new("sh");
    capped.args(["-c", &format!("ulimit -d {CAP_KIB} && exec \"$0\" \"$@\"")]);
    capped.arg(command.get_program()).args(command.get_args());
    // Each thread has a stack, which counts.
    capped.env("TOKIO_WORKER_THREADS", "2");
    Node::start(capped)
}

async fn metric(http: &Http, name: &str) -> usize {
    let metrics = http.get("/metrics").await;
    let mut lines = metrics.text().lines();
    let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap().parse().unwrap()
}

#[tokio::test]
#[ignore = "slow"]
async fn unfinished_uploads_beyond_the_limit_are_refused_and_the_node_goes_on() {
    let dir = directory();
    let mut node = capped(&serve(dir.path(), &["--max-uploads", "64"]));
    put(&[&node], "1").await;
    let head = format!(
        "PUT /v1/kv/a HTTP/1.1\r\nhost: localhost\r\ncontent-length: {MAX_VALUE_BYTES}\r\n\r\n"
    );
    let unfinished = [head.as_bytes(), &vec![0; MAX_VALUE_BYTES - 1]].concat();
    let upload = |_| {
        let mut client = TcpStream::connect(node.http.address()).unwrap();
        client.write_all(&unfinished).unwrap();
        client
    };
    // Together they are larger than the cap.
    let mut clients = Vec::from_iter((0..550).map(upload));
    let refused = eventually("a refusal", async || {
        clients.push(upload(0));
        let answer = node.http.put("/v1/kv/a", vec![0; MAX_VALUE_BYTES]).await;
        Some(answer).filter(|answer| !answer.status.is_success())
    });
    let refused = refused.await.problem(ProblemKind::Overloaded);
    assert!(refused.detail.contains("--max-uploads"), "{refused:?}");
    node.http.get("/v1/kv/a").await.ok();

    drop(clients);
    put(&[&node], "2").await;
    node.stop();
}

#[tokio::test]
#[ignore = "slow"]
async fn stalled_watchers_share_their_events_and_one_beyond_the_limit_is_refused() {
    const WATCHERS: usize = 32;
    const VALUES: usize = 8;
    let dir = directory();
    let connections = (4 * WATCHERS).to_string();
    let node = capped(&serve(dir.path(), &["--max-connections", &connections]));
    put(&[&node], "1").await;
    let mut watchers: Vec<Events> = Vec::new();
    for _ in 0..WATCHERS {
        watchers.push(node.http.watch("/v1/watch/kv", &[]).await);
    }
    let refused = node.http.get("/v1/watch/kv").await;
    let refused = refused.problem(ProblemKind::Overloaded);
    assert!(refused.detail.contains("32 watchers"), "{refused:?}");

    for _ in 0..VALUES {
        let value = vec![b'x'; MAX_VALUE_BYTES];
        node.http.put("/v1/kv/a", value).await.ok();
    }
    // When this one has read all events, the others have had as much time to stall.
    let mut events = 0;
    while events < VALUES {
        events += usize::from(!watchers[0].next().await.unwrap().data.is_empty());
    }
    let unsent = metric(&node.http, "quorate_list_bytes").await;
    assert!(unsent <= VALUES * 2 * MAX_VALUE_BYTES, "{unsent}");
}
