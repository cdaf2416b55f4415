//! A replicated counter. Clients number their requests, and "add 3" is applied once however often
//! it is sent.
//!
//! Every replica applies the same commands from a log. The time of each command stands in the log
//! too.

use std::time::Duration;

use quorate_idempotency::{
    Bytes, ClientSessions, Instant, LogClock, SessionBegin, SessionBeginError, SessionId,
    SessionLimits, SessionOpenError, SessionRequest, SystemClock,
};

const TICK: Duration = Duration::from_secs(1);

struct Counter {
    sessions: ClientSessions,
    value: u64,
}

impl Counter {
    /// Applies a tick. Each other command begins with this too. Returns the time of the sessions.
    fn advance(&mut self, time: Instant) -> Instant {
        LogClock::apply(&mut [&mut self.sessions], time);
        self.sessions.now()
    }

    fn open(&mut self, time: Instant) -> Result<SessionId, SessionOpenError> {
        let now = self.advance(time);
        self.sessions.open(now)
    }

    /// Applies "add `n`". One entry of the log begins the request, changes the counter and
    /// completes the request, so a replica that has the change also knows the request.
    fn add(
        &mut self,
        time: Instant,
        request: &SessionRequest,
        n: u64,
    ) -> Result<SessionBegin, SessionBeginError> {
        let now = self.advance(time);
        let begun = self.sessions.begin(now, request)?;
        if begun != SessionBegin::Run {
            return Ok(begun);
        }
        self.value += n;
        let response = Bytes::from(self.value.to_string());
        let completed =
            (self.sessions).complete(now, request.session, request.sequence, response.clone());
        completed.expect("the request was begun above");
        Ok(SessionBegin::Replay(response))
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let system = SystemClock::new();
    let mut counter = Counter {
        sessions: ClientSessions::new(SessionLimits::default()),
        value: 0,
    };
    // Each new leader does this, once it has applied the commands of earlier leaders.
    let mut clock = LogClock::resume(&[&counter.sessions], TICK, system.now());
    let now = || clock.at(system.now());
    let session = counter.open(now())?;
    let first = SessionRequest {
        session,
        sequence: 0,
        first_unacknowledged: 0,
        fingerprint: None,
    };
    let three = SessionBegin::Replay("3".into());
    assert_eq!(counter.add(now(), &first, 3)?, three);
    assert_eq!(counter.add(now(), &first, 3)?, three); // a retry

    // The next request says that the client has received the answer to the first one, which is
    // forgotten.
    let second = SessionRequest {
        sequence: 1,
        first_unacknowledged: 1,
        ..first
    };
    assert_eq!(
        counter.add(now(), &second, 4)?,
        SessionBegin::Replay("7".into())
    );

    // A late copy of the first request does not run.
    let too_old = SessionBegin::TooOld {
        first_unacknowledged: 1,
    };
    assert_eq!(counter.add(now(), &first, 3)?, too_old);
    assert_eq!(counter.value, 7);

    // The leader does this at `clock.next_tick`, so that the sessions of an idle counter end too.
    if let Some(time) = clock.poll_tick(&[&counter.sessions], system.now()) {
        counter.advance(time);
    }
    println!("the counter is {}", counter.value);
    Ok(())
}

#[test]
fn runs() {
    main().unwrap();
}
