//! Large bursts, large states, and bad requests.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_compose::service::Result;
use quorate_compose::service::app::{Action, Answer};
use quorate_compose::service::format::{decode_state, encode_state};
use quorate_compose::service::limits::Limits;
use quorate_compose::service::protocol::{Call, Packet};
use quorate_compose::service::replica::Replica;
use quorate_compose::service::state::{Operation, State};
use quorate_compose::story::cluster::{Cluster, ENDPOINTS, IDS, in_memory};
use quorate_compose::story::history::{judge, read_after};
use quorate_raft_core::{Config, Raft};
use quorate_raft_log::{Log, LogOptions};
use quorate_transport::{Memory, Transport};

use crate::clients::{PAY, command, run, tokens, write};
use crate::udp::mesh;

/// One client writes the largest reports without a pause, until the condition holds.
fn write_until<T: Transport<Message = Packet>>(
    cluster: &mut Cluster<T>,
    holds: impl Fn(&Cluster<T>) -> bool,
) -> Result<()> {
    let deadline = cluster.now + Duration::from_secs(600);
    let token = tokens(&cluster.history)[0];
    while !holds(cluster) {
        assert!(cluster.now < deadline, "the writes do not end");
        if !cluster.is_waiting(0) {
            let key = cluster.history.len();
            cluster.begin(0, run(0, key, write(token, "x".repeat(3_950))), &IDS);
        }
        cluster.step()?;
    }
    Ok(())
}

fn apply(state: &mut State, call: Call) -> Option<Answer> {
    let Call::Run(request) = call else {
        unreachable!()
    };
    state.apply(command(Instant::ORIGIN, Operation::Run(request)))
}

fn with_limits(limits: Limits) -> State {
    let mut state = State::default();
    state.apply(command(
        Instant::ORIGIN,
        Operation::SetLimits(Box::new(limits)),
    ));
    state
}

#[test]
fn a_burst_and_a_snapshot_of_several_datagrams_pass_udp() -> Result<()> {
    let mut cluster = Cluster::new(mesh(&ENDPOINTS), 1)?;
    cluster.pace = || std::thread::sleep(Duration::from_millis(1));
    cluster.call(0, run(0, "lock", Action::Lock))?;
    let late = IDS[2];
    cluster.lose_power(late);
    // The leader keeps entries for a follower that has answered recently.
    cluster.wait(Duration::from_secs(3))?;
    for client in 1..=1_000 {
        cluster.begin(client, run(client, "pay", PAY), &IDS[..2]);
    }
    cluster.finish()?;
    // The largest commands, until the log no longer has the burst.
    let text = "x".repeat(3_950);
    let token = tokens(&cluster.history)[0];
    for key in 0..50 {
        assert_eq!(
            cluster.call(0, run(0, key, write(token, &text)))?,
            Answer::Done
        );
    }
    cluster.start(late)?;
    cluster.begin(1, read_after(&cluster.history, 0), &[late]);
    write_until(&mut cluster, |cluster| !cluster.is_waiting(1))?;
    cluster.finish()?;
    let read = cluster.history.iter().rfind(|it| it.client == 1).unwrap();
    assert!(matches!(&read.answer, Answer::Found(1_000, Some((read, _))) if *read == text));
    let replica = &cluster.replicas[&late];
    assert!(replica.raft.counters().snapshots_installed > 0);
    let snapshot = replica.log.latest_snapshot()?.unwrap();
    assert!(snapshot.data.len() > 3 * replica.transport.max_message_bytes());
    judge(&cluster.history)
}

#[test]
fn a_slow_follower_needs_one_snapshot_under_steady_writes() -> Result<()> {
    let mut cluster = Cluster::new(Memory::mesh(ENDPOINTS, 1_024), 1)?;
    cluster.call(0, run(0, "lock", Action::Lock))?;
    let late = IDS[2];
    cluster.lose_disk(late);
    cluster.wait(Duration::from_secs(3))?;
    write_until(&mut cluster, |cluster| cluster.history.len() > 10)?;
    cluster.call(1, Call::Replace(late))?;
    cluster.start(late)?;
    // The follower runs five times a second, and the leader takes snapshots more often.
    for _ in 0..25 {
        cluster.paused = Some(late);
        let end = cluster.now + Duration::from_millis(200);
        write_until(&mut cluster, |cluster| cluster.now >= end)?;
        cluster.paused = None;
        cluster.step()?;
    }
    let raft = &cluster.replicas[&late].raft;
    assert_eq!(raft.counters().snapshots_installed, 1);
    let recent = cluster.history.iter().nth_back(20).unwrap();
    assert!(raft.applied() >= recent.index);
    Ok(())
}

#[test]
fn a_client_that_polls_for_the_lock_leaves_keys_for_the_others() {
    let mut state = with_limits(Limits::default());
    let mut polls = (0..=10_000).map(|key| apply(&mut state, run(0, key, Action::Lock)));
    assert!(polls.any(|answer| matches!(answer, Some(Answer::Failed(_)))));
    assert_eq!(apply(&mut state, run(1, 0, PAY)), Some(Answer::Paid(1)));
}

#[test]
fn settings_that_exceed_a_datagram_fail_at_the_start() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let (log, opened) = Log::open(directory.path(), LogOptions::default())?;
    let raft = Raft::start(
        Config::new(IDS[0], IDS),
        opened.recovered,
        None,
        Instant::ORIGIN,
    )?;
    let started = Replica::new(raft, log, None, mesh(&IDS).remove(0), Instant::ORIGIN);
    let error = started.err().unwrap().to_string();
    assert!(error.ends_with("the transport has 8186"), "{error}");
    Ok(())
}

#[test]
fn the_log_stays_short() -> Result<()> {
    let mut cluster = in_memory(1)?;
    cluster.call(0, run(0, "lock", Action::Lock))?;
    let token = tokens(&cluster.history)[0];
    for key in 0..100 {
        cluster.call(0, run(0, key, write(token, "x".repeat(3_000))))?;
    }
    let leader = cluster.leader()?;
    assert!(cluster.replicas[&leader].log.stats().log_bytes < 60_000);
    Ok(())
}

#[test]
fn a_full_store_refuses_new_keys_until_a_tick_expires_the_old_ones() {
    let mut limits = Limits::default();
    limits.keys.keys = 2;
    let mut state = with_limits(limits);
    let mut pay = |key| apply(&mut state, run(0, key, PAY));
    assert_eq!(pay("a"), Some(Answer::Paid(1)));
    assert_eq!(pay("b"), Some(Answer::Paid(2)));
    assert!(matches!(pay("c"), Some(Answer::Failed(_))));
    assert_eq!(pay("a"), Some(Answer::Paid(1)));

    let mut state = decode_state(&encode_state(&state).unwrap()).unwrap();
    assert_eq!(state.keys.len(), 2);
    let later = Instant::ORIGIN + Duration::from_secs(25 * 3_600);
    state.apply(command(later, Operation::Tick));
    assert!(state.keys.is_empty());
    assert_eq!(state.leases.now(), later);
}

/// Only the leader's limits count, so replicas with different ones stay equal.
#[test]
fn an_error_names_the_limit_and_a_restart_raises_it() -> Result<()> {
    let mut cluster = in_memory(1)?;
    let mut low = Limits::default();
    low.keys.keys_per_scope = 1;
    low.sessions.sessions = 0;
    low.leases.max_ttl = Duration::from_secs(5);
    for replica in cluster.replicas.values_mut() {
        replica.limits = low;
    }
    // This also causes a snapshot, which has the low limits.
    cluster.call(0, run(0, "a", write(1, "x".repeat(3_950))))?;
    let calls = |key: u64| {
        [
            (run(0, key, PAY), "keys_per_scope"),
            (Call::Open, "SessionLimits::sessions"),
            (run(key, key, Action::Lock), "use 1s to 5s"),
        ]
    };
    let leader = cluster.leader()?;
    let follower = if leader == IDS[0] { IDS[1] } else { IDS[0] };
    cluster.lose_power(follower);
    cluster.start(follower)?;
    for (call, limit) in calls(1) {
        let answer = cluster.call(0, call)?.to_string();
        assert!(answer.contains(limit), "{answer}");
    }
    cluster.until("equal replicas", |cluster| {
        let state = |id| encode_state(&cluster.replicas[&id].state).unwrap();
        state(leader) == state(follower)
    })?;
    assert!(cluster.replicas[&leader].log.latest_snapshot()?.is_some());

    cluster.restart_all()?;
    for (call, _) in calls(2) {
        let answer = cluster.call(0, call)?;
        assert!(
            !matches!(answer, Answer::Failed(_) | Answer::Refused(_)),
            "{answer}"
        );
    }
    Ok(())
}

#[test]
fn an_idle_leader_ticks_ever_more_rarely() -> Result<()> {
    let mut cluster = Cluster::new(Memory::mesh(ENDPOINTS, 1_024), 1)?;
    cluster.call(0, run(0, "pay", PAY))?;
    cluster.call(0, Call::Open)?;
    let leader = cluster.leader()?;
    let before = cluster.replicas[&leader].raft.commit();
    cluster.wait(Duration::from_secs(100))?;
    let ticks = cluster.replicas[&leader].raft.commit().0 - before.0;
    assert!((5..=7).contains(&ticks), "{ticks}");
    Ok(())
}

#[test]
fn bad_requests_are_answered_and_change_nothing() -> Result<()> {
    let mut cluster = in_memory(1)?;
    cluster.call(0, run(0, "pay", PAY))?;
    for (key, action, reason) in [
        ("pay", Action::Lock, "another request"),
        ("", PAY, "Failed"),
        ("a", Action::Pay { amount: u32::MAX }, "too much"),
        ("b", write(u64::MAX, "text"), "never granted"),
        ("c", write(0, "text"), "Refused"),
        ("d", write(1, "x".repeat(5_000)), "the limit is 4000"),
    ] {
        let answer = cluster.call(0, run(0, key, action))?;
        assert!(format!("{answer:?}").contains(reason), "{answer:?}");
    }
    let found = cluster.call(0, read_after(&cluster.history, 0))?;
    assert_eq!(found, Answer::Found(1, None));
    cluster.call(0, run(0, "lock", Action::Lock))?;
    let token = tokens(&cluster.history)[0];
    assert_eq!(
        cluster.call(0, run(0, "e", write(token, "")))?,
        Answer::Done
    );
    Ok(())
}

#[test]
fn a_request_whose_answer_is_too_large_to_store_does_not_count_as_failed() {
    let mut limits = Limits::default();
    limits.keys.response_bytes = 1;
    let mut state = with_limits(limits);
    for answer in [Answer::Paid(1), Answer::AlreadyApplied] {
        assert_eq!(apply(&mut state, run(0, "a", PAY)), Some(answer));
    }
}
