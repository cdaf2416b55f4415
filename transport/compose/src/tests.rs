// why: one test has sockets.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_leases::FencingToken;
use quorate_raft_core::Message;
use quorate_tcp::{TcpOptions, TcpTransport};
use quorate_test_kit::{bound, seeds};
use quorate_transport::Transport;

use crate::cluster::{Cluster, IDS};
use crate::in_memory;
use crate::state::{Action, Answer};
use crate::story::Story;

/// Runs the story, and checks that each of its situations has occurred.
fn told<T: Transport<Message = Message>>(cluster: Cluster<T>) -> Story<T> {
    let mut story = Story::new(cluster);
    let end = story.run();
    let text = story.lines.join("\n");
    assert!(end.is_ok(), "{text}\n{end:?}");
    for part in [
        "Ann pays 30 on n1: total 30",
        "Ann pays 30 on n2: total 30",
        "on n3: written",
        "on n1: refused",
        "so his read waits",
        "total 42, report by Bob",
    ] {
        assert!(text.contains(part), "{part:?} is missing:\n{text}");
    }
    story
}

#[test]
fn the_story_holds_for_many_seeds() {
    for seed in seeds(0..bound(100, 2_000)) {
        println!("seed {seed}");
        told(in_memory(seed).unwrap());
    }
}

#[test]
fn the_seed_decides_the_run() {
    let lines = |seed| told(in_memory(seed).unwrap()).lines;
    assert_eq!(lines(7), lines(7));
    assert_ne!(lines(7), lines(8));
}

#[test]
fn the_same_replicas_run_over_tcp() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listeners = IDS.map(|id| (id, TcpListener::bind("127.0.0.1:0").unwrap()));
    let address =
        |(id, listener): &(_, TcpListener)| (*id, listener.local_addr().unwrap().to_string());
    let peers = BTreeMap::from_iter(listeners.iter().map(address));
    let transports = listeners.map(|(id, listener)| {
        let mut options = TcpOptions::new(id, 1, listener.local_addr().unwrap(), peers.clone());
        options.listener = Some(listener);
        runtime.block_on(TcpTransport::bind(options)).unwrap()
    });
    let mut cluster = Cluster::new(transports, 1).unwrap();
    cluster.pace = || std::thread::sleep(Duration::from_millis(1));
    told(cluster);
}

#[test]
fn the_checkers_find_a_double_payment_a_late_write_and_a_stale_read() {
    let sound = told(in_memory(1).unwrap()).histories;
    let later = || Instant::from_millis(700_000)..Instant::from_millis(700_001);

    let mut paid_twice = sound.clone();
    let answer = Answer::Paid { total: 44 };
    paid_twice.wrote(0, Action::Pay { amount: 1 }, &answer, later());
    let mut unfenced = sound.clone();
    let late = Action::WriteReport {
        token: FencingToken(1),
        text: "late".into(),
    };
    unfenced.wrote(0, late, &Answer::Written, later());
    let mut stale = sound;
    stale.read(1, 30, later());

    for (histories, start) in [
        (paid_twice, "the payments"),
        (unfenced, "the lock"),
        (stale, "session 1"),
    ] {
        let error = histories.judge().unwrap_err().to_string();
        assert!(error.starts_with(start), "{error}");
    }
}
