//! Agreement, reads, elections, and many groups.

use std::hint::black_box;
use std::time::Duration;

use bytes::BytesMut;
use quorate_benches::inputs::append_of_64;
use quorate_benches::{MultiCluster, RaftCluster, Replicated};
use quorate_raft_core::Message;
use quorate_transport::Wire;

use super::Paths;

pub(crate) fn count(paths: &mut Paths) {
    let mut cluster = RaftCluster::new(3);
    for batch in [1, 64] {
        paths.count(
            &format!("raft: agree on {batch} entries of 256 B, three members"),
            200,
            || cluster.commit(batch, black_box(&[7; 256])),
        );
    }
    paths.count("raft: a round of heartbeats", 200, || cluster.heartbeat());
    paths.count("raft: a linearizable read", 200, || cluster.read(1));
    paths.count("raft: 64 linearizable reads", 200, || cluster.read(64));
    paths.count("raft: a lease read", 1_000, || cluster.lease_read());
    let mut clusters = vec![cluster; 3 * 20].into_iter();
    paths.count("raft: an election", 20, || {
        let mut cluster = clusters.next().expect("one for each call");
        cluster.elect();
        cluster
    });
    codec(paths);
    groups(paths);
}

fn codec(paths: &mut Paths) {
    let message = append_of_64();
    let mut out = BytesMut::with_capacity(message.encoded_len());
    paths.count("raft: encode an append of 64 entries", 100, || {
        out.clear();
        black_box(&message).encode(&mut out);
    });
    let body = out.freeze();
    paths.count("raft: decode an append of 64 entries", 100, || {
        Message::decode(Message::VERSION, message.kind(), black_box(body.clone()))
    });
}

fn groups(paths: &mut Paths) {
    for (name, hibernate_after) in [("awake", None), ("asleep", Some(Duration::from_secs(1)))] {
        let mut cluster = MultiCluster::new(1_000, hibernate_after);
        paths.count(
            &format!("raft: a heartbeat interval of 1,000 quiet groups, {name}"),
            10,
            || cluster.round(),
        );
        let mut groups = 0..1_000;
        paths.count(
            &format!("raft: a command for a quiet group, {name}"),
            100,
            || cluster.command(groups.next().expect("one for each call")),
        );
    }
}
