//! The story, and the checks that judge it.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::time::Duration;

use quorate_clocks::WallTime;
use quorate_compose::service::app::{Action, Answer, LOCK_TTL};
use quorate_compose::service::protocol::Packet;
use quorate_compose::story::Story;
use quorate_compose::story::cluster::{Cluster, ENDPOINTS, in_memory};
use quorate_compose::story::history::{Record, judge, read_after};
use quorate_leases::FencingToken;
use quorate_raft_core::Index;
use quorate_tcp::{TcpOptions, TcpTransport};
use quorate_test_kit::{bound, seeds};
use quorate_transport::Transport;

use crate::clients::{PAY, run, tokens, write};

/// Runs the story, and checks that each of its situations has occurred.
fn told<T: Transport<Message = Packet>>(cluster: Cluster<T>) -> Story<T> {
    let mut story = Story::new(cluster);
    let end = story.run();
    let text = story.lines.join("\n");
    assert!(end.is_ok(), "{text}\n{end:?}");
    assert_eq!(text.matches("Ann pays 30: total 30").count(), 2, "{text}");
    let first = tokens(&story.cluster.history)[0];
    for part in [
        &format!("Bob writes it with token #{}: done", first + 1),
        &format!("Ann writes it with token #{first}: refused"),
        "so his read waits",
        "total 42, report \"by Bob\"",
    ] {
        assert!(text.contains(part), "{part:?} is missing:\n{text}");
    }
    story
}

#[test]
fn the_story_holds_for_many_seeds() {
    for seed in seeds(0..bound(10, 400)) {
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
    let listeners = ENDPOINTS.map(|id| (id, TcpListener::bind("127.0.0.1:0").unwrap()));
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
fn the_check_finds_a_late_write_before_the_first_write_of_the_next_holder() {
    let mut history = told(in_memory(1).unwrap()).cluster.history;
    let is_write = |it: &&mut Record| matches!(it.action(), Some(Action::WriteReport { .. }));
    history.iter_mut().find(is_write).unwrap().answer = Answer::Done;
    let error = judge(&history).unwrap_err().to_string();
    assert!(error.starts_with("the lock"), "{error}");
}

#[test]
fn each_check_finds_its_violation() {
    let sound = told(in_memory(1).unwrap()).cluster;
    let later = sound.now + Duration::from_millis(1);
    let read = || read_after(&sound.history, 1);
    let found =
        |total, text: &str| Answer::Found(total, Some((text.into(), WallTime::from_millis(0))));
    let first = tokens(&sound.history)[0];
    let early = Answer::Locked(FencingToken(first + 2), LOCK_TTL);
    let bobs_lease = format!("the lease #{}", first + 1);
    for (call, answer, start) in [
        (sound.history[0].call.clone(), Answer::Paid(72), "a retry"),
        (run(1, "new", PAY), Answer::Paid(44), "the payments"),
        (
            run(1, "new", write(first, "late")),
            Answer::Done,
            "the lock",
        ),
        (read(), found(30, "by Bob"), "session 1"),
        (read(), Answer::Found(42, None), "session 1"),
        (read(), found(42, "by Ann"), "no accepted write"),
        (run(1, "new", Action::Lock), early, &bobs_lease),
    ] {
        let mut history = sound.history.clone();
        history.push(Record {
            client: 1,
            call,
            answer,
            index: Index::ZERO,
            span: later..later,
        });
        let error = judge(&history).unwrap_err().to_string();
        assert!(error.starts_with(start), "{error}");
    }
}
