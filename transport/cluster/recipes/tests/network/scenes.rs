//! The troubles. After each scene, all members must have all acknowledged writes.

use std::thread::sleep;
use std::time::{Duration, Instant};

use quorate_test_kit::block_until;

use crate::cluster::Cluster;
use crate::{HOSTS, MEMBERS, Subject};

/// Gets a healthy cluster, and returns its measurements.
type Scene = fn(&mut Cluster) -> String;

pub(crate) const ALL: [(&str, Scene); 7] = [
    ("slow resolver", slow_resolver),
    ("healthy", healthy),
    ("partition", partition),
    ("dead resolver", dead_resolver),
    ("one-way cut", one_way_cut),
    ("changed addresses", changed_addresses),
    ("forgotten flows", forgotten_flows),
];

/// A link is silent. The text depends on which timeout notices that first.
const SILENCE: [&str; 4] = [
    "the peer is silent",
    "the peer was silent",
    "no handshake within",
    "no stream within",
];

/// Each member has at least one connection to each other member.
const LINKS: usize = 6;

fn timed(what: &str, work: impl FnOnce()) -> String {
    let began = Instant::now();
    work();
    format!("{what} after {:.1} s", began.elapsed().as_secs_f64())
}

/// Only new connections need the resolver, so the old ones are lost.
fn write_with_resolver(cluster: &mut Cluster, state: &str, cause: &str) -> String {
    cluster.set_resolver(state);
    assert!(cluster.network.forget_flows() >= LINKS);
    let write = timed("a write", || cluster.write());
    assert!(cluster.was_a_lookup_hindered());
    cluster.await_warnings(&[cause]);
    write
}

fn slow_resolver(cluster: &mut Cluster) -> String {
    let mut times = vec![write_with_resolver(cluster, "slow", "the lookup took")];
    // New processes know no address, so their times include a lookup.
    let follower = cluster.leader() % 3 + 1;
    cluster.kill(follower);
    cluster.write();
    times.push(timed("a restarted follower caught up", || {
        cluster.start_member(follower);
        cluster.await_all_writes_everywhere();
    }));
    if cluster.subject == Subject::Service {
        times.push(timed("`kv put`", || cluster.write_with_command()));
    }
    times.join(", ")
}

fn dead_resolver(cluster: &mut Cluster) -> String {
    write_with_resolver(cluster, "dead", "failure in name resolution")
}

fn changed_addresses(cluster: &mut Cluster) -> String {
    let dialed = cluster.network.dialed();
    cluster.network.change_addresses();
    write_on_new_connections(cluster, dialed)
}

fn forgotten_flows(cluster: &mut Cluster) -> String {
    let dialed = cluster.network.dialed();
    assert!(cluster.network.forget_flows() >= LINKS);
    write_on_new_connections(cluster, dialed)
}

fn write_on_new_connections(cluster: &mut Cluster, dialed: usize) -> String {
    let write = timed("a write", || cluster.write());
    assert!(cluster.network.dialed() > dialed, "old connections work");
    cluster.await_warnings(&SILENCE);
    write
}

/// The leader can send and still gets the client's requests, but hears no other member.
fn one_way_cut(cluster: &mut Cluster) -> String {
    let deaf = cluster.leader();
    let pairs = MEMBERS.map(|from| (from, deaf));
    cluster.network.cut(&pairs);
    let write = timed("a write", || cluster.write());
    cluster.await_warnings(&SILENCE);
    assert!(!cluster.has_all_writes(deaf), "a write has crossed the cut");
    cluster.network.repair(&pairs);
    let caught_up = timed("the old leader caught up", || {
        cluster.await_all_writes_everywhere();
    });
    format!("{write}, {caught_up}")
}

/// No host reaches another. The client keeps trying.
fn partition(cluster: &mut Cluster) -> String {
    let pairs = HOSTS.map(|from| HOSTS.map(|to| (from, to))).concat();
    cluster.network.cut(&pairs);
    cluster.begin_write();
    sleep(cluster.network.long_time());
    cluster.await_warnings(&SILENCE);
    assert!(!cluster.is_acknowledged(), "a write has crossed the cut");
    cluster.network.repair(&pairs);
    timed("a write", || cluster.finish_write())
}

/// On an overloaded machine, a member rightly checks a late peer with a short extra connection. The
/// observation then begins again. But no connection between members may ever end.
fn healthy(cluster: &mut Cluster) -> String {
    let length = cluster.network.long_time();
    let before = cluster.network.dialed();
    assert!(before >= LINKS);
    for is_busy in [true, false] {
        let mut dialed = cluster.network.dialed();
        let mut since = Instant::now();
        block_until("a long time without a new connection", || {
            if is_busy {
                cluster.write();
            }
            sleep(Duration::from_millis(100));
            if cluster.network.dialed() > dialed {
                dialed = cluster.network.dialed();
                since = Instant::now();
            }
            since.elapsed() >= length
        });
    }
    for member in MEMBERS {
        let has_ended = cluster.log(member).contains("an outgoing connection");
        assert!(!has_ended, "n{member} has lost a connection");
    }
    format!("{} new connections", cluster.network.dialed() - before)
}
