//! Clients that number their requests, in the simulation.

use std::time::Duration;

use quorate_clocks::Instant;
use quorate_compose::service::Result;
use quorate_compose::service::app::Answer;
use quorate_compose::service::format::encode_state;
use quorate_compose::service::protocol::{Call, Packet};
use quorate_compose::service::state::{Operation, State};
use quorate_compose::story::cluster::{Cluster, ENDPOINTS, IDS, in_memory};
use quorate_idempotency::SessionId;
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
    state.apply(command(Instant::ORIGIN, Operation::Open));
    assert_eq!(state.sessions.len(), 1);
    let later = Instant::ORIGIN + Duration::from_secs(3_601);
    state.apply(command(later, Operation::Tick));
    assert!(state.sessions.is_empty());
}
