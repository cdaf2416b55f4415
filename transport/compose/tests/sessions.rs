//! Clients that number their requests, in the simulation.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_compose::service::Result;
use quorate_compose::service::app::Answer;
use quorate_compose::service::format::{decode_state, encode_state};
use quorate_compose::service::protocol::{Call, Numbered, Packet};
use quorate_compose::service::state::{Operation, State};
use quorate_compose::story::cluster::{Cluster, ENDPOINTS, IDS, in_memory};
use quorate_idempotency::{SessionId, SessionLimits};
use quorate_test_kit::bound;
use quorate_transport::{Memory, Transport};

use crate::clients::{PAY, command, numbered};

fn open<T: Transport<Message = Packet>>(cluster: &mut Cluster<T>) -> Result<SessionId> {
    match cluster.call(0, Call::Open)? {
        Answer::Opened(session) => Ok(session),
        other => Err(other.to_string().into()),
    }
}

/// The full bound has more requests than the store has keys.
#[test]
fn a_thousand_requests_a_second_from_a_hundred_clients_fill_nothing() -> Result<()> {
    let mut cluster = Cluster::new(Memory::mesh(ENDPOINTS, 1_024), 1)?;
    let sessions: Vec<_> = (0..100)
        .map(|_| open(&mut cluster))
        .collect::<Result<_>>()?;
    let leader = cluster.leader()?;
    let rounds = 10 * bound(5, 120);
    let mut first_size = None;
    for round in 0..rounds {
        for (client, session) in (0..).zip(&sessions) {
            cluster.begin(client, numbered(*session, round, PAY), &IDS);
        }
        cluster.history.clear();
        cluster.wait(Duration::from_millis(100))?;
        assert_eq!(cluster.history.len(), 100, "round {round} is late");

        let replica = &cluster.replicas[&leader];
        assert_eq!(u64::from(replica.state.data.total), 100 * (round + 1));
        assert_eq!(replica.state.sessions.requests(), 100);
        // The total in each stored answer gets two bytes longer.
        let size = encode_state(&replica.state)?.len();
        assert!(size < *first_size.get_or_insert(size) + 300, "{size}");
        assert!(replica.log.stats().log_bytes < 100_000);
    }
    Ok(())
}

#[test]
fn a_retry_gets_its_answer_after_a_restart_and_a_late_copy_does_not_run() -> Result<()> {
    let mut cluster = in_memory(1)?;
    let session = open(&mut cluster)?;
    let pay = |sequence| numbered(session, sequence, PAY);
    assert_eq!(cluster.call(0, pay(0))?, Answer::Paid(1));
    cluster.restart_all()?;
    assert_eq!(cluster.call(0, pay(0))?, Answer::Paid(1));
    assert_eq!(cluster.call(0, pay(1))?, Answer::Paid(2));
    assert!(matches!(cluster.call(0, pay(0))?, Answer::Failed(_)));
    assert_eq!(cluster.call(0, pay(2))?, Answer::Paid(3));
    Ok(())
}

#[test]
fn a_tick_frees_an_idle_session() {
    let mut state = State::default();
    state.apply(command(Instant::ORIGIN, Operation::Open(7)));
    assert_eq!(state.sessions.len(), 1);
    let later = Instant::ORIGIN + Duration::from_secs(3_601);
    state.apply(command(later, Operation::Tick));
    assert!(state.sessions.is_empty());
}

/// In each round, a hundred new clients open a session, pay twice, and close it.
#[test]
fn clients_that_come_and_go_on_a_lossy_network_leave_no_session() -> Result<()> {
    let mut cluster = in_memory(1)?;
    let rounds = bound(4, 120);
    for round in 0..rounds {
        cluster.history.clear();
        (0..100).for_each(|client| cluster.begin(client, Call::Open, &IDS));
        if round % 2 == 1 {
            cluster.wait(Duration::from_millis(100))?;
            cluster.restart_all()?;
        }
        cluster.finish()?;
        let sessions = Vec::from_iter(cluster.history.iter().map(|record| match &record.answer {
            Answer::Opened(session) => *session,
            other => panic!("round {round}: {other}"),
        }));
        let calls: [fn(SessionId) -> Call; 3] = [
            |session| numbered(session, 0, PAY),
            |session| numbered(session, 1, PAY),
            Call::Close,
        ];
        for call in calls {
            for (client, session) in (0..).zip(&sessions) {
                cluster.begin(client, call(*session), &IDS);
            }
            cluster.finish()?;
        }
        let leader = cluster.leader()?;
        let state = &cluster.replicas[&leader].state;
        assert_eq!(state.sessions.len(), 0, "round {round}");
        assert_eq!(u64::from(state.data.total), 200 * (round + 1));
    }
    Ok(())
}

fn apply(state: &mut State, operation: Operation) -> Answer {
    state.apply(command(Instant::ORIGIN, operation)).unwrap()
}

#[test]
fn a_copy_of_one_of_the_last_ten_thousand_opens_opens_nothing() -> Result<()> {
    let mut state = State::default();
    for call in 1..=10_001 {
        apply(&mut state, Operation::Open(call));
        apply(&mut state, Operation::Close(SessionId(call)));
    }
    let mut state = decode_state(&encode_state(&state)?)?;
    for (call, session, open) in [(2, 2, 0), (1, 10_002, 1)] {
        let answer = apply(&mut state, Operation::Open(call));
        assert_eq!(answer, Answer::Opened(SessionId(session)));
        assert_eq!(state.sessions.len(), open);
    }
    Ok(())
}

#[test]
fn a_dropped_answer_and_an_ended_session_have_answers_of_their_own() {
    let mut state = State::default();
    state.sessions.set_limits(SessionLimits {
        response_bytes_per_session: 1,
        ..SessionLimits::default()
    });
    let session = SessionId(1);
    let pay = |sequence| {
        Operation::RunNumbered(Numbered {
            session,
            sequence,
            action: PAY,
        })
    };
    for (operation, answer) in [
        (Operation::Open(7), Answer::Opened(session)),
        (pay(0), Answer::Paid(1)),
        (pay(0), Answer::AlreadyApplied),
        (pay(1), Answer::Paid(2)),
        (Operation::Close(session), Answer::Done),
        (Operation::Close(session), Answer::Done),
        (pay(2), Answer::SessionEnded),
    ] {
        assert_eq!(apply(&mut state, operation), answer);
    }
}
