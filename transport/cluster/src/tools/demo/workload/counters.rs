//! Clients that increment counters. Each increment must count once, although clients retry.

use std::time::Duration;

use super::request::{Increment, Request};
use super::session::Session;
use super::{COUNTERS, counter_name};
use crate::client::Outcome;
use crate::tools::demo::record::Addition;

/// In one of this many increments, the client abandons the first attempt, as if the answer were
/// lost.
const IMPATIENT_ONE_IN: u64 = 6;
/// It abandons the attempt after at most this time, in microseconds.
const IMPATIENCE_MICROS: u64 = 8_000;
/// One of this many increments is sent again after its answer, as if the network had duplicated it.
const REPEATED_ONE_IN: u64 = 8;

pub(super) async fn run(mut session: Session) {
    while !session.is_at_end() {
        increment(&mut session).await;
        session.think().await;
    }
}

async fn increment(session: &mut Session) {
    let counter = counter_name(session.random.below(COUNTERS));
    let amount = 1 + session.random.below(9) as i64;
    let options = session.once();
    let request = Increment {
        counter: &counter,
        amount,
        options,
    };

    let call = session.recorder.now();
    let mut attempts = 0;
    if session.random.one_in(IMPATIENT_ONE_IN) {
        // Not counted in the table, because the client gave up, not the service.
        let patience = Duration::from_micros(session.random.below(IMPATIENCE_MICROS));
        let _ = tokio::time::timeout(patience, request.send(&mut session.client)).await;
        attempts += 1;
    }
    let (outcome, sent) = session.until_settled(&request).await;
    attempts += sent;
    let span = session.recorder.since(call);

    let acknowledged = match &outcome {
        Outcome::Ok(counter) => Some((counter.value, counter.revision)),
        _ => None,
    };
    let mut replay = None;
    if let Some(first) = acknowledged
        && session.random.one_in(REPEATED_ONE_IN)
        && !session.is_at_end()
        && let (Outcome::Ok(again), sent) = session.until_settled(&request).await
    {
        attempts += sent;
        replay = Some((again.value, again.revision) == first);
    }
    session.recorder.addition(Addition {
        session: session.number,
        span,
        counter,
        amount,
        acknowledged,
        attempts,
        replay,
    });
}
