//! Agreement, reads, elections, and many groups.

use std::hint::black_box;
use std::time::Duration;

use bytes::BytesMut;
use quorate_benches::inputs::append_of_64;
use quorate_benches::{MultiCluster, RaftCluster, Replicated};
use quorate_raft_core::{Identity, Message};
use quorate_transport::Wire;

use super::Paths;

pub(crate) fn count(paths: &mut Paths) {
    codec(paths);
    // The difference between the two is the price of noticing lost disks.
    for (raft, identity) in [
        ("raft", None.into()),
        ("raft on any disk", Identity::trusting_any_disk()),
    ] {
        one_group(paths, raft, &identity);
        groups(paths, raft, &identity);
    }
}

fn one_group(paths: &mut Paths, raft: &str, identity: &Identity) {
    let mut cluster = RaftCluster::on_disks(3, identity);
    for batch in [1, 64] {
        paths.count(
            &format!("{raft}: agree on {batch} entries of 256 B, three members"),
            200,
            || cluster.commit(batch, black_box(&[7; 256])),
        );
    }
    paths.count(&format!("{raft}: a round of heartbeats"), 200, || {
        cluster.heartbeat()
    });
    paths.count(&format!("{raft}: a linearizable read"), 200, || {
        cluster.read(1)
    });
    paths.count(&format!("{raft}: 64 linearizable reads"), 200, || {
        cluster.read(64)
    });
    let mut leased = cluster.clone();
    leased.take_lease();
    paths.count(&format!("{raft}: a lease read"), 1_000, || {
        leased.lease_read()
    });
    let mut clusters = vec![cluster; 3 * 20].into_iter();
    paths.count(&format!("{raft}: an election"), 20, || {
        let mut cluster = clusters.next().expect("one for each call");
        cluster.elect();
        cluster
    });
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

fn groups(paths: &mut Paths, raft: &str, identity: &Identity) {
    for (name, hibernate_after) in [("awake", None), ("asleep", Some(Duration::from_secs(1)))] {
        let mut cluster = MultiCluster::on_disks(1_000, hibernate_after, identity);
        paths.count(
            &format!("{raft}: a heartbeat interval of 1,000 quiet groups, {name}"),
            10,
            || cluster.round(),
        );
        let mut groups = 0..1_000;
        paths.count(
            &format!("{raft}: a command for a quiet group, {name}"),
            100,
            || cluster.command(groups.next().expect("one for each call")),
        );
    }
}
