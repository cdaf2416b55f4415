//! Which commands run.

use std::time::Duration;

use super::*;
use crate::NodeId;
use crate::answer::Failure;
use crate::control::MAX_WRITERS;
use crate::entry::SessionLimits;

fn failure(failure: Failure) -> Effect {
    Effect::Settled(failure.into())
}

fn lead(floor: u64) -> Entry {
    let limits = SessionLimits {
        sessions: 2,
        idle: Duration::from_secs(60),
    };
    Entry::Lead { floor, limits }
}

#[test]
fn a_repeated_session_id_with_another_key_has_no_session() {
    let lost = Ledger::new().open(1);
    let mut recovered = Ledger::new();
    let new = recovered.open(2);
    assert_eq!(lost.id, new.id);
    assert_eq!(recovered.write(new, 0, plain()), response(1));
    assert_eq!(recovered.write(lost, 0, plain()), Effect::NoSession);
    assert_eq!(recovered.write(lost, 1, plain()), Effect::NoSession);
}

#[test]
fn only_ticks_end_a_session_and_not_the_calendar_of_a_leader() {
    let tick = |seconds| Entry::Tick {
        elapsed: Duration::from_secs(seconds),
    };
    let mut ledger = Ledger::new();
    ledger.apply(&lead(1));
    let session = ledger.open(1);
    ledger.apply(&lead(u64::MAX / 2));
    ledger.apply(&tick(59));
    assert_eq!(ledger.write(session, 0, plain()), response(1));
    ledger.apply(&tick(59));
    assert_eq!(ledger.write(session, 1, plain()), response(2));
    ledger.apply(&tick(61));
    assert_eq!(ledger.control.sessions(), 0);
    assert_eq!(ledger.write(session, 1, plain()), Effect::NoSession);
}

#[test]
fn in_format_1_a_session_over_the_limit_ends_the_oldest_one() {
    let mut ledger = Ledger::new();
    ledger.apply(&lead(1));
    let sessions = [1, 2, 3].map(|key| ledger.open(key));
    let answers = sessions.map(|session| ledger.write(session, 0, plain()));
    assert_eq!(answers, [Effect::NoSession, response(1), response(2)]);
}

#[test]
fn tokens_grow_even_if_the_calendar_goes_back() {
    let mut ledger = Ledger::new();
    let tokens = [100, 7, 200, 200].map(|floor| ledger.apply(&lead(floor)));
    assert_eq!(tokens, [100, 101, 200, 201].map(Effect::Number));
}

#[test]
fn a_delayed_attempt_of_a_refused_command_never_runs() {
    let versions = |second| Entry::Versions(vec![(NodeId(1), 2), (NodeId(2), second)]);
    let new = || Command {
        since: 2,
        ..plain()
    };
    let mut ledger = Ledger::new();
    let session = ledger.open(1);
    ledger.apply(&versions(1));
    let refusal = failure(Failure::NeedsUpgrade(vec![(NodeId(2), 1)]));
    assert_eq!(ledger.write(session, 0, new()), refusal);
    ledger.apply(&versions(2));
    assert_eq!(ledger.write(session, 0, new()), refusal);
    assert_eq!(ledger.write(session, 1, new()), response(1));
}

#[test]
fn a_numbered_command_runs_once_across_sessions() {
    let mut ledger = Ledger::new();
    let mut call = |command| {
        let session = ledger.open(1);
        ledger.write(session, 0, command)
    };
    assert_eq!(call(numbered(1, 5, 0)), response(1));
    assert_eq!(call(numbered(1, 5, 0)), response(1));
    assert_eq!(call(numbered(1, 5, 1)), failure(Failure::NumberUsed(5)));
    let too_low = failure(Failure::NumberUsed(5));
    assert_eq!(call(numbered(1, 4, 0)), too_low);
    assert_eq!(call(numbered(2, 4, 0)), response(2));
    assert_eq!(call(numbered(1, 9, 0)), response(3));
}

#[test]
fn a_writer_over_the_limit_is_refused_and_the_known_ones_go_on() {
    let mut ledger = Ledger::new();
    let session = ledger.open(1);
    let limit = MAX_WRITERS as u64;
    for writer in 0..limit {
        ledger.write(session, writer, numbered(writer, 1, 0));
    }
    let further = ledger.write(session, limit, numbered(limit, 1, 0));
    assert_eq!(further, failure(Failure::TooManyWriters));
    let known = ledger.write(session, limit + 1, numbered(0, 2, 0));
    assert_eq!(known, response(limit + 1));
}

#[test]
fn a_large_response_reaches_its_call_but_is_not_kept_for_its_writer() {
    let mut ledger = Ledger::new();
    let session = ledger.open(1);
    let large = outcome(&"x".repeat(4 << 10));
    let first = write(session, 0, numbered(1, 1, 0));
    let answer = ledger
        .control
        .apply(Index::ZERO, &first, |_, _| Ok(large.clone()))
        .unwrap();
    assert_eq!(answer, Effect::Settled(large));
    assert_eq!(ledger.apply(&first), answer);
    let repeated = ledger.write(session, 1, numbered(1, 1, 0));
    assert_eq!(repeated, failure(Failure::ResponseDropped));
    assert_eq!(ledger.runs, 0);
}
