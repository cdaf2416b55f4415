//! Random commands, whose answers are checked against all earlier ones.

use std::collections::{BTreeMap, BTreeSet};
use std::string::String;
use std::time::Duration;
use std::{format, vec};

use bytes::Bytes;
use quorate_clocks::{Instant, SplitMix64};
use quorate_idempotency::{
    ClientSessions, Fingerprint, SessionBegin, SessionId, SessionLimits, SessionRequest,
};

use super::limits;

#[derive(Clone, Debug)]
enum Command {
    Open,
    Reopen(SessionId),
    Begin(SessionRequest),
    Complete(SessionId, u64, Bytes),
    KeepAlive(SessionId, u64),
    Close(SessionId),
    Expire(usize),
    SetLimits(SessionLimits),
}

/// A command about one of the latest sessions and requests.
fn random_command(random: &mut SplitMix64, opened: u64, step: u64) -> Command {
    let session = SessionId((opened + 1).saturating_sub(random.below(4)));
    let base = step / 40;
    let sequence = base + random.below(6);
    match random.below(100) {
        0..6 => Command::Open,
        6..8 => Command::Reopen(session),
        8..60 => Command::Begin(SessionRequest {
            session,
            sequence,
            first_unacknowledged: base.saturating_sub(random.below(3)),
            fingerprint: [None, Some(Fingerprint(1)), Some(Fingerprint(2))][random.index(3)],
        }),
        60..86 => {
            let len = random.index(9);
            let response = format!("{:09}", random.below(1_000_000_000));
            Command::Complete(session, sequence, Bytes::from(response).slice(..len))
        }
        86..90 => Command::KeepAlive(session, base),
        90..91 => Command::Close(session),
        91..98 => Command::Expire(random.index(4)),
        _ => Command::SetLimits(SessionLimits {
            sessions: 2 + random.below(4),
            window: 2 + random.below(8),
            responses_per_session: random.below(4),
            response_bytes: random.below(40),
            idle: Duration::from_secs(20 + random.below(90)),
            ..limits()
        }),
    }
}

fn run(sessions: &mut ClientSessions, now: Instant, command: &Command) -> String {
    match command.clone() {
        Command::Open => format!("{:?}", sessions.open(now)),
        Command::Reopen(session) => format!("{:?}", sessions.reopen(now, session)),
        Command::Begin(request) => format!("{:?}", sessions.begin(now, &request)),
        Command::Complete(session, sequence, response) => {
            format!("{:?}", sessions.complete(now, session, sequence, response))
        }
        Command::KeepAlive(session, to) => format!("{:?}", sessions.keep_alive(now, session, to)),
        Command::Close(session) => format!("{:?}", sessions.close(now, session)),
        Command::Expire(most) => format!("{:?}", sessions.expire(now, most)),
        Command::SetLimits(limits) => {
            sessions.set_limits(limits);
            String::new()
        }
    }
}

/// The requests that ran, and their answers.
#[derive(Default)]
struct History {
    ran: BTreeSet<(SessionId, u64)>,
    answers: BTreeMap<(SessionId, u64), Bytes>,
    /// The first unacknowledged number of each session.
    acknowledged: BTreeMap<SessionId, u64>,
    /// The latest session.
    opened: u64,
}

impl History {
    /// Records an acknowledgement. Returns the highest one of the session.
    fn acknowledge(&mut self, sessions: &ClientSessions, session: SessionId, to: u64) -> u64 {
        let furthest = self.acknowledged.entry(session).or_default();
        if let Some(told) = sessions.first_unacknowledged(session) {
            *furthest = to.max(*furthest);
            assert_eq!(told, *furthest, "{session}");
        }
        *furthest
    }

    /// Runs a command and checks its answer.
    fn check(&mut self, sessions: &mut ClientSessions, now: Instant, command: &Command) -> String {
        match command {
            Command::Begin(request) => {
                let key = (request.session, request.sequence);
                let begun = sessions.begin(now, request);
                // The acknowledgement counts even if the request is refused.
                let to = self.acknowledge(sessions, request.session, request.first_unacknowledged);
                if begun.is_ok() {
                    let too_old = matches!(begun, Ok(SessionBegin::TooOld { .. }));
                    assert_eq!(too_old, request.sequence < to, "{key:?}");
                }
                match &begun {
                    Ok(SessionBegin::Run) => {
                        assert!(self.ran.insert(key), "{key:?} ran twice");
                        assert!(key.0.0 <= self.opened, "{key:?} was never opened");
                    }
                    Ok(SessionBegin::Replay(response)) => {
                        assert_eq!(self.answers.get(&key), Some(response));
                    }
                    Ok(SessionBegin::InProgress) => {
                        assert!(self.ran.contains(&key) && !self.answers.contains_key(&key));
                    }
                    Ok(SessionBegin::AlreadyApplied) => {
                        assert!(self.answers.contains_key(&key));
                    }
                    Ok(SessionBegin::TooOld { .. }) | Err(_) => {}
                }
                format!("{begun:?}")
            }
            Command::Complete(session, sequence, response) => {
                let completed = sessions.complete(now, *session, *sequence, response.clone());
                if completed.is_ok() {
                    let key = (*session, *sequence);
                    assert!(self.ran.contains(&key), "{key:?} never ran");
                    let first = self.answers.insert(key, response.clone());
                    assert_eq!(first, None, "{key:?} was completed twice");
                }
                format!("{completed:?}")
            }
            Command::Open => {
                let opened = sessions.open(now);
                if let Ok(id) = opened {
                    assert!(id.0 > self.opened, "{id} was given before");
                    self.opened = id.0;
                }
                format!("{opened:?}")
            }
            Command::Reopen(earlier) => {
                let opened = sessions.reopen(now, *earlier);
                if let Ok(id) = opened {
                    assert!(id.0 > self.opened, "{id} was given before");
                    self.opened = id.0;
                }
                format!("{opened:?}")
            }
            Command::KeepAlive(session, to) => {
                let answer = run(sessions, now, command);
                self.acknowledge(sessions, *session, *to);
                answer
            }
            other => run(sessions, now, other),
        }
    }
}

/// Sessions that are restored after any command give the same answers and write the same bytes.
/// Each request runs at most once.
#[test]
fn restore_at_every_prefix() {
    for seed in 1..=12_u64 {
        let mut random = SplitMix64::new(seed);
        let mut sessions = ClientSessions::new(limits());
        let mut history = History::default();
        let mut followers = vec![ClientSessions::new(limits())];
        let mut seconds = 100;
        for step in 0..400 {
            seconds += random.below(6);
            // Sometimes the time goes back.
            let now = super::at(seconds - [0, 0, 0, 90][random.index(4)]);
            let command = random_command(&mut random, history.opened, step as u64);
            let context = format!("seed {seed}, step {step}: {command:?}");
            let answer = history.check(&mut sessions, now, &command);
            let bytes = sessions.snapshot();
            for follower in &mut followers {
                assert_eq!(run(follower, now, &command), answer, "{context}");
                assert_eq!(follower.snapshot(), bytes, "{context}");
                assert_eq!(*follower, sessions, "{context}");
            }
            let restored = ClientSessions::restore(&bytes).unwrap();
            assert_eq!(restored.snapshot(), bytes, "{context}");
            assert_eq!(restored.requests(), sessions.requests(), "{context}");
            assert_eq!(restored.running(), sessions.running(), "{context}");
            // Most restored sessions get one more command. Some continue to the end.
            followers.truncate(1 + step / 80);
            followers.push(restored);
        }
        let end = super::at(seconds);
        for id in 0..=history.opened {
            let _ = sessions.close(end, SessionId(id));
        }
        while sessions.expire(Instant::MAX, 8) {}
        assert!(sessions.is_empty());
        let left = (
            sessions.requests(),
            sessions.running(),
            sessions.response_bytes(),
        );
        assert_eq!(left, (0, 0, 0));
    }
}
