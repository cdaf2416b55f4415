//! What must hold of client sessions.

mod runs;
mod snapshots;
mod trace;

use std::time::Duration;
use std::vec::Vec;
use std::{format, vec};

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_idempotency::{
    ClientSessions, Fingerprint, SessionBegin, SessionBeginError, SessionCloseError,
    SessionCompleteError, SessionCompleted, SessionId, SessionLimits, SessionOpenError,
    SessionReopenError, SessionRequest,
};

const IDLE: Duration = Duration::from_secs(60);

fn limits() -> SessionLimits {
    SessionLimits {
        sessions: 4,
        idle: IDLE,
        window: 8,
        requests: 24,
        responses_per_session: 3,
        response_bytes_per_session: 12,
        response_bytes: 30,
    }
}

fn at(seconds: u64) -> Instant {
    Instant::from_millis(seconds * 1_000)
}

fn text(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn request(session: SessionId, sequence: u64, first_unacknowledged: u64) -> SessionRequest {
    SessionRequest {
        session,
        sequence,
        first_unacknowledged,
        fingerprint: None,
    }
}

fn apply(sessions: &mut ClientSessions, now: Instant, request: &SessionRequest) {
    assert_eq!(sessions.begin(now, request), Ok(SessionBegin::Run));
    let completed = sessions.complete(now, request.session, request.sequence, text("done"));
    assert!(completed.is_ok_and(|completed| completed.kept));
}

/// A client that uses a number for two requests gets an error, and not the response of the first
/// request.
#[test]
fn same_number_other_request() {
    let mut sessions = ClientSessions::new(limits());
    let session = sessions.open(at(0)).unwrap();
    let first = SessionRequest {
        fingerprint: Some(Fingerprint(1)),
        ..request(session, 0, 0)
    };
    let second = SessionRequest {
        fingerprint: Some(Fingerprint(2)),
        ..first
    };
    let mismatch = |completed| {
        Err(SessionBeginError::Mismatch {
            sequence: 0,
            stored: Fingerprint(1),
            completed,
        })
    };
    assert_eq!(sessions.begin(at(0), &first), Ok(SessionBegin::Run));
    assert_eq!(sessions.begin(at(0), &second), mismatch(false));
    sessions.complete(at(0), session, 0, text("one")).unwrap();
    assert_eq!(sessions.begin(at(0), &second), mismatch(true));
    let replay = Ok(SessionBegin::Replay(text("one")));
    assert_eq!(sessions.begin(at(0), &first), replay);
    // A request without a fingerprint is not checked.
    assert_eq!(sessions.begin(at(0), &request(session, 0, 0)), replay);
}

/// At the limits, new sessions and requests are refused, and existing ones stay.
#[test]
fn live_sessions_are_not_pushed_out() {
    let mut sessions = ClientSessions::new(limits());
    let open = [(); 4].map(|()| sessions.open(at(0)).unwrap());
    let full = Err(SessionOpenError::Full { used: 4, limit: 4 });
    assert_eq!(sessions.open(at(1)), full);
    for session in &open[..3] {
        for sequence in 0..8 {
            let request = request(*session, sequence, 0);
            assert_eq!(sessions.begin(at(1), &request), Ok(SessionBegin::Run));
        }
    }
    let refused = sessions.begin(at(1), &request(open[3], 0, 0));
    let full_of_requests = SessionBeginError::Full {
        used: 24,
        limit: 24,
    };
    assert_eq!(refused, Err(full_of_requests));
    // Much later, the sessions with running requests still exist. The idle one has ended.
    let later = at(10_000);
    while sessions.expire(later, 1) {}
    assert_eq!((sessions.len(), sessions.running()), (3, 24));
    for session in &open[..3] {
        let completed = sessions.complete(later, *session, 7, text("a"));
        assert!(completed.is_ok(), "{completed:?}");
        let again = sessions.begin(later, &request(*session, 7, 0));
        assert_eq!(again, Ok(SessionBegin::Replay(text("a"))));
    }
    assert!(sessions.open(later).is_ok());
    // A client that cancels its requests makes room for others.
    sessions.keep_alive(later, open[0], 8).unwrap();
    assert_eq!((sessions.requests(), sessions.running()), (16, 14));
}

/// A request whose response was dropped does not run again, and a session drops only its own
/// responses.
#[test]
fn dropped_responses_stay_applied() {
    let mut sessions = ClientSessions::new(limits());
    let session = sessions.open(at(0)).unwrap();
    let other = sessions.open(at(0)).unwrap();
    let kept = |sessions: &mut ClientSessions, session, sequence, response| {
        let begun = sessions.begin(at(0), &request(session, sequence, 0));
        assert_eq!(begun, Ok(SessionBegin::Run));
        let completed = sessions.complete(at(0), session, sequence, text(response));
        let SessionCompleted { kept, dropped } = completed.unwrap();
        (kept, dropped)
    };
    assert_eq!(kept(&mut sessions, other, 0, "other"), (true, 0));
    for sequence in 0..3 {
        assert_eq!(kept(&mut sessions, session, sequence, "abc"), (true, 0));
    }
    // The limit of responses, the limit of bytes, and a response that is larger than the limit.
    assert_eq!(kept(&mut sessions, session, 3, "abc"), (true, 1));
    assert_eq!(kept(&mut sessions, session, 4, "0123456789"), (true, 3));
    assert_eq!(kept(&mut sessions, session, 5, "0123456789ABC"), (false, 0));
    let mut sessions = ClientSessions::restore(&sessions.snapshot()).unwrap();
    for sequence in [0, 1, 2, 3, 5] {
        let again = sessions.begin(at(1), &request(session, sequence, 0));
        assert_eq!(again, Ok(SessionBegin::AlreadyApplied));
        let completed = sessions.complete(at(1), session, sequence, text("late"));
        let response = text("late");
        let before = SessionCompleteError::AlreadyCompleted { sequence, response };
        assert_eq!(completed, Err(before));
    }
    let again = sessions.begin(at(1), &request(session, 4, 0));
    assert_eq!(again, Ok(SessionBegin::Replay(text("0123456789"))));
    let again = sessions.begin(at(1), &request(other, 0, 0));
    assert_eq!(again, Ok(SessionBegin::Replay(text("other"))));
}

/// A new leader's clock is behind. Ended sessions stay ended, and live ones do not end early.
#[test]
fn time_goes_backwards() {
    let mut sessions = ClientSessions::new(limits());
    let ends = sessions.open(at(100)).unwrap();
    let lives = sessions.open(at(130)).unwrap();
    sessions.keep_alive(at(160), lives, 0).unwrap();
    for now in [at(160), at(120), at(0)] {
        let refused = SessionBeginError::NoSession { session: ends };
        assert_eq!(sessions.begin(now, &request(ends, 0, 0)), Err(refused));
        assert_eq!(sessions.deadline(lives), Some(at(220)));
        assert_eq!(sessions.now(), at(160));
    }
    let deadline = sessions.keep_alive(at(5), lives, 0);
    assert_eq!(deadline, Ok(at(220)));
}

/// All sessions end at once. Each call frees a limited number, and the others do not answer
/// meanwhile.
#[test]
fn time_jumps_forward() {
    let limits = SessionLimits {
        sessions: 1_000,
        ..limits()
    };
    let mut sessions = ClientSessions::new(limits);
    let ids: Vec<_> = (0..1_000).map(|_| sessions.open(at(0)).unwrap()).collect();
    assert_eq!(sessions.next_expiry(), Some(at(60)));
    let month = at(30 * 86_400);
    assert!(sessions.expire(month, 10));
    assert_eq!(sessions.len(), 990);
    for id in &ids {
        let refused = SessionBeginError::NoSession { session: *id };
        assert_eq!(sessions.begin(month, &request(*id, 0, 0)), Err(refused));
    }
    let mut left = sessions.len();
    while sessions.expire(month, 100) {
        assert_eq!(sessions.len(), left - 100);
        left = sessions.len();
    }
    assert!(sessions.is_empty());
    // A session has ended at its deadline.
    let session = sessions.open(month).unwrap();
    let deadline = sessions.deadline(session).unwrap();
    let before = Instant::from_nanos(deadline.as_nanos() - 1);
    assert_eq!(sessions.keep_alive(before, session, 0), Ok(before + IDLE));
    assert!(sessions.keep_alive(before + IDLE, session, 0).is_err());
}

/// After 10 is acknowledged, an acknowledgement of 7 and request 8 arrive late.
#[test]
fn acknowledgement_regresses() {
    let mut sessions = ClientSessions::new(limits());
    let session = sessions.open(at(0)).unwrap();
    for sequence in 0..10 {
        apply(&mut sessions, at(0), &request(session, sequence, sequence));
    }
    apply(&mut sessions, at(0), &request(session, 10, 10));
    assert_eq!(sessions.requests(), 1);
    let too_old = Ok(SessionBegin::TooOld {
        first_unacknowledged: 10,
    });
    assert_eq!(sessions.begin(at(1), &request(session, 8, 7)), too_old);
    sessions.keep_alive(at(1), session, 3).unwrap();
    assert_eq!(sessions.first_unacknowledged(session), Some(10));
    for sequence in 0..10 {
        let late = sessions.begin(at(1), &request(session, sequence, 0));
        assert_eq!(late, too_old);
    }
    let again = sessions.begin(at(1), &request(session, 10, 7));
    assert_eq!(again, Ok(SessionBegin::Replay(text("done"))));
}

/// A client cancels a request that runs. Its completion is refused, and the session can end.
#[test]
fn acknowledgement_ahead_of_completion() {
    let mut sessions = ClientSessions::new(limits());
    let session = sessions.open(at(0)).unwrap();
    for sequence in 0..3 {
        let begun = sessions.begin(at(0), &request(session, sequence, 0));
        assert_eq!(begun, Ok(SessionBegin::Run));
    }
    assert_eq!(sessions.running(), 3);
    // Also if the session was checked for its end while they ran.
    sessions.expire(at(60), 10);
    apply(&mut sessions, at(60), &request(session, 3, 2));
    assert_eq!((sessions.running(), sessions.requests()), (1, 2));
    sessions.keep_alive(at(60), session, 4).unwrap();
    assert_eq!((sessions.running(), sessions.requests()), (0, 0));
    for sequence in 0..4 {
        let completed = sessions.complete(at(60), session, sequence, text("late"));
        let refused = SessionCompleteError::Acknowledged {
            sequence,
            first_unacknowledged: 4,
            response: text("late"),
        };
        assert_eq!(completed, Err(refused));
    }
    assert_eq!((sessions.requests(), sessions.response_bytes()), (0, 0));
    assert!(!sessions.expire(at(120), 10));
    assert!(sessions.is_empty());
}

/// A number that is too far ahead is refused. An acknowledgement of any number takes constant time.
#[test]
fn huge_gap() {
    let mut sessions = ClientSessions::new(limits());
    let session = sessions.open(at(0)).unwrap();
    apply(&mut sessions, at(0), &request(session, 7, 0));
    let rejected = |sequence, max| {
        Err(SessionBeginError::Rejected {
            sequence,
            max,
            window: 8,
        })
    };
    for far in [8, 1 << 40, u64::MAX] {
        let begun = sessions.begin(at(0), &request(session, far, 0));
        assert_eq!(begun, rejected(far, 7));
    }
    let begun = sessions.begin(at(0), &request(session, 1 << 40, 1 << 60));
    let malformed = SessionBeginError::AcknowledgesItself {
        sequence: 1 << 40,
        first_unacknowledged: 1 << 60,
    };
    assert_eq!(begun, Err(malformed));
    let again = sessions.begin(at(0), &request(session, 7, 0));
    assert_eq!(again, Ok(SessionBegin::Replay(text("done"))));
    // Up to `u64::MAX`. The requests in between are cancelled.
    apply(&mut sessions, at(0), &request(session, 1 << 60, 1 << 60));
    assert_eq!(sessions.requests(), 1);
    apply(&mut sessions, at(0), &request(session, u64::MAX, u64::MAX));
    assert_eq!(sessions.requests(), 1);
    let again = sessions.begin(at(0), &request(session, u64::MAX, 0));
    assert_eq!(again, Ok(SessionBegin::Replay(text("done"))));
    let far_behind = sessions.begin(at(0), &request(session, 1 << 60, 0));
    assert_eq!(
        far_behind,
        Ok(SessionBegin::TooOld {
            first_unacknowledged: u64::MAX
        })
    );
}

/// After a session has ended or was replaced, none of its requests runs.
#[test]
fn ended_session_of_a_live_client() {
    let mut sessions = ClientSessions::new(limits());
    let session = sessions.open(at(0)).unwrap();
    apply(&mut sessions, at(50), &request(session, 0, 0));
    // A retry renews the session too.
    let again = sessions.begin(at(100), &request(session, 0, 0));
    assert_eq!(again, Ok(SessionBegin::Replay(text("done"))));
    let in_doubt = request(session, 1, 0);
    assert_eq!(sessions.begin(at(155), &in_doubt), Ok(SessionBegin::Run));
    sessions
        .complete(at(155), session, 1, text("once"))
        .unwrap();
    // The session has ended, whether its memory is freed or not.
    let no_session = Err(SessionBeginError::NoSession { session });
    assert_eq!(sessions.begin(at(215), &in_doubt), no_session);
    sessions.expire(at(215), 10);
    assert_eq!(sessions.begin(at(215), &in_doubt), no_session);
    assert!(sessions.is_empty());

    let second = sessions.reopen(at(216), session).unwrap();
    assert!(second > session);
    let fenced = Err(SessionBeginError::Fenced {
        session,
        by: second,
    });
    for sequence in [0, 1, 2, 7] {
        let begun = sessions.begin(at(216), &request(session, sequence, 0));
        assert_eq!(begun, fenced);
    }
    let twice = sessions.reopen(at(216), session);
    let by = second;
    assert_eq!(twice, Err(SessionReopenError::Fenced { session, by }));

    // A live session with a running request is replaced.
    assert_eq!(
        sessions.begin(at(217), &request(second, 0, 0)),
        Ok(SessionBegin::Run)
    );
    let third = sessions.reopen(at(217), second).unwrap();
    let fenced = SessionBeginError::Fenced {
        session: second,
        by: third,
    };
    assert_eq!(sessions.begin(at(217), &request(second, 1, 0)), Err(fenced));
    let completed = sessions.complete(at(217), second, 0, text("late"));
    let fenced = SessionCompleteError::Fenced {
        session: second,
        by: third,
        response: text("late"),
    };
    assert_eq!(completed, Err(fenced));
    assert_eq!((sessions.len(), sessions.running()), (1, 0));
    assert_eq!(sessions.begin(at(217), &in_doubt), no_session);

    let never = SessionId(third.0 + 1);
    let next = never;
    let refused = sessions.begin(at(217), &request(never, 0, 0));
    let never_opened = SessionBeginError::NeverOpened {
        session: never,
        next,
    };
    assert_eq!(refused, Err(never_opened));
    assert_eq!(sessions.len(), 1);
}

/// Ids ascend after a session was closed, and after a restart.
#[test]
fn ids_are_not_given_again() {
    let mut sessions = ClientSessions::new(limits());
    let mut last = SessionId(0);
    for _ in 0..10 {
        let session = sessions.open(at(0)).unwrap();
        assert!(session > last);
        apply(&mut sessions, at(0), &request(session, 0, 0));
        assert_eq!(sessions.close(at(0), session), Ok(0));
        let again = sessions.close(at(0), session);
        assert_eq!(again, Err(SessionCloseError::NoSession { session }));
        last = session;
        sessions = ClientSessions::restore(&sessions.snapshot()).unwrap();
        assert_eq!(
            sessions.begin(at(0), &request(session, 0, 0)),
            Err(SessionBeginError::NoSession { session })
        );
    }
}

/// A duplicate arrives while the original runs, on a new leader.
#[test]
fn duplicate_while_it_runs() {
    let mut sessions = ClientSessions::new(limits());
    let session = sessions.open(at(0)).unwrap();
    let request = request(session, 0, 0);
    assert_eq!(sessions.begin(at(0), &request), Ok(SessionBegin::Run));
    let mut successor = ClientSessions::restore(&sessions.snapshot()).unwrap();
    let duplicate = successor.begin(at(1), &request);
    assert_eq!(duplicate, Ok(SessionBegin::InProgress));
    successor.complete(at(1), session, 0, text("a")).unwrap();
    let replay = Ok(SessionBegin::Replay(text("a")));
    assert_eq!(successor.begin(at(1), &request), replay);
    let not_begun = successor.complete(at(1), session, 1, text("b"));
    let response = text("b");
    assert_eq!(
        not_begun,
        Err(SessionCompleteError::NotBegun {
            sequence: 1,
            response
        })
    );
}

/// A replica that was down for days applies the log later than the others and decides alike.
#[test]
fn lagging_replica() {
    let commands = |sessions: &mut ClientSessions| {
        let session = sessions.open(at(0)).unwrap();
        let mut answers = vec![format!("{session}")];
        for (sequence, now) in [(0, 0), (0, 59), (1, 118), (1, 119), (2, 179), (2, 240)] {
            let begun = sessions.begin(at(now), &request(session, sequence, 0));
            if begun == Ok(SessionBegin::Run) {
                let _ = sessions.complete(at(now), session, sequence, text("a"));
            }
            sessions.expire(at(now), 1);
            answers.push(format!("{begun:?} {}", sessions.len()));
        }
        (answers, sessions.snapshot(), sessions.digest())
    };
    let prompt = commands(&mut ClientSessions::new(limits()));
    assert_eq!(commands(&mut ClientSessions::new(limits())), prompt);
}
