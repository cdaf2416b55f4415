//! Every schedule of a small world: a holder that may be paused at any time, a rival that takes the
//! lease whenever it is free, a simple lock service, messages that are lost, repeated, late and
//! reordered, and clocks that drift as far as allowed.
//!
//! The rival may do anything, so what holds against it holds for any two holders.

use std::time::Duration;

use quorate_clocks::{Incarnation, Instant};
use quorate_leases::{
    Ask, Drift, FencingToken, HolderConfig, HolderEvent, HolderRequest, LeaseHolder, Refusal,
    RequestId,
};
use quorate_test_kit::search::{self, Fingerprint, Model, fingerprint};

use super::cases::{at, new_holder};

/// The limits of the world. True time passes in steps of a second.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    pub(crate) seconds: u64,
    /// Maximum number of messages on their way. With one more the oldest is lost.
    pub(crate) messages: usize,
    /// Maximum number of repeated messages.
    pub(crate) doubled: u8,
    /// How often the holder may give the lease up, or acquire it again.
    pub(crate) changes: u8,
}

/// What was visited.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Explored {
    pub(crate) states: usize,
    /// States in which the holder may act, those of them after a gap, and those in which the rival
    /// holds the lease.
    pub(crate) held: usize,
    pub(crate) resumed: usize,
    pub(crate) taken: usize,
}

const TTL: u64 = 4_000;
/// Milliseconds that the clocks of the holder and of the lock service count in a second. The drift
/// is as large as allowed.
const SLOW: u64 = 800;
const FAST: u64 = 1_200;

#[derive(Clone, Hash)]
struct State {
    second: u64,
    grantor: Grantor,
    holder: LeaseHolder,
    resumed: bool,
    in_flight: Vec<Message>,
    doubled: u8,
    changes: u8,
}

#[derive(Clone, Copy, Hash)]
struct Message {
    request: HolderRequest,
    /// `None` while the request is on its way to the lock service.
    answer: Option<Answer>,
}

#[derive(Clone, Copy, Hash)]
enum Answer {
    Granted(FencingToken, Duration),
    Refused(Refusal),
}

/// The lock service: at most one grant at a time, known by its token.
#[derive(Clone, Hash)]
struct Grantor {
    newest: u64,
    request: Option<RequestId>,
    until: u64,
}

impl Grantor {
    /// The token that holds the lease.
    fn holds(&self, now: u64) -> Option<FencingToken> {
        (now < self.until).then_some(FencingToken(self.newest))
    }

    /// The rival gets the lease.
    fn take(&mut self, now: u64) {
        self.newest += 1;
        self.request = None;
        self.until = now + TTL;
    }

    fn decide(&mut self, ask: Ask, now: u64) -> Answer {
        let held = self.holds(now);
        let token = match (ask, held) {
            (Ask::Acquire { request, .. }, Some(token)) if self.request == Some(request) => token,
            (Ask::Acquire { request, .. }, _) if self.request == Some(request) => {
                return Answer::Refused(Refusal::Ended);
            }
            (Ask::Acquire { .. }, Some(_)) => {
                let remaining = Duration::from_millis(self.until - now);
                return Answer::Refused(Refusal::Held { remaining });
            }
            (Ask::Acquire { request, .. }, None) => {
                self.newest += 1;
                self.request = Some(request);
                self.until = now + TTL;
                FencingToken(self.newest)
            }
            (Ask::Renew { token, .. }, held) if held == Some(token) => {
                self.until = now + TTL;
                token
            }
            (Ask::Release { token }, held) if held == Some(token) => {
                self.until = now;
                token
            }
            _ => return Answer::Refused(Refusal::Ended),
        };
        Answer::Granted(token, Duration::from_millis(self.until.saturating_sub(now)))
    }
}

impl State {
    fn now(&self) -> Instant {
        at(10_000 + SLOW * self.second)
    }

    fn grantor_now(&self) -> u64 {
        FAST * self.second
    }

    /// If the holder believes that it may act, it holds the lease at the lock service.
    fn check(&self, explored: &mut Explored) -> Result<(), String> {
        explored.states += 1;
        let held = self.grantor.holds(self.grantor_now());
        if let Some(standing) = self.holder.standing(self.now()) {
            if held != Some(standing.token) {
                return Err(format!("{} may act, and {held:?} holds", standing.token));
            }
            explored.held += 1;
            explored.resumed += usize::from(self.resumed);
        } else {
            explored.taken += usize::from(held.is_some() && self.grantor.request.is_none());
        }
        Ok(())
    }

    /// The holder runs: it handles the time and its events, and sends what is due.
    fn turn(&mut self, bounds: Bounds) {
        let now = self.now();
        self.holder.handle_timeout(now);
        for _ in 0..2 {
            match self.holder.poll_event() {
                Some(HolderEvent::Ended { stretch, .. }) => {
                    self.holder.handle_stopped(stretch, now);
                }
                Some(HolderEvent::Resumed(_)) => self.resumed = true,
                _ => {}
            }
        }
        for _ in 0..2 {
            let Some(request) = self.holder.poll_transmit(now) else {
                break;
            };
            if self.in_flight.len() >= bounds.messages {
                self.in_flight.remove(0);
            }
            let answer = None;
            self.in_flight.push(Message { request, answer });
        }
    }

    fn deliver(&mut self, message: Message) {
        let now = self.now();
        let Message { request, answer } = message;
        let holder = &mut self.holder;
        let ticket = request.ticket;
        match (answer, request.ask) {
            (None, ask) => {
                let grantor_now = self.grantor_now();
                let answer = Some(self.grantor.decide(ask, grantor_now));
                self.in_flight.push(Message { request, answer });
            }
            (Some(Answer::Refused(refusal)), _) => {
                holder.handle_refused(ticket, refusal, now);
            }
            (Some(Answer::Granted(token, remaining)), Ask::Acquire { .. }) => {
                holder.handle_granted(ticket, token, remaining, now);
            }
            (Some(Answer::Granted(_, remaining)), Ask::Renew { .. }) => {
                holder.handle_renewed(ticket, remaining, now);
            }
            (Some(Answer::Granted(..)), Ask::Release { .. }) => {
                holder.handle_released(ticket, now);
            }
        }
    }
}

/// The next event. A lost message is one that is never delivered.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A second passes.
    Tick,
    /// See [`State::turn`].
    Turn,
    RivalTakes,
    /// The holder releases the lease if it wants it, and otherwise acquires it.
    Change,
    /// The message at this position arrives.
    Deliver(usize),
    /// The message arrives, and stays in flight.
    Duplicate(usize),
}

struct World {
    bounds: Bounds,
    explored: Explored,
}

impl Model for World {
    type State = State;
    type Step = Step;
    type Key = Fingerprint;
    type Sent = ();

    fn key(&self, state: &State) -> (Fingerprint, ()) {
        (fingerprint(state), ())
    }

    fn check(&mut self, state: &State) -> Result<(), String> {
        state.check(&mut self.explored)
    }

    fn steps(&self, state: &State) -> Vec<Step> {
        let bounds = self.bounds;
        let mut steps = Vec::new();
        if state.second < bounds.seconds {
            steps.push(Step::Tick);
        }
        steps.push(Step::Turn);
        if state.grantor.holds(state.grantor_now()).is_none() {
            steps.push(Step::RivalTakes);
        }
        if state.changes < bounds.changes {
            steps.push(Step::Change);
        }
        let places = 0..state.in_flight.len();
        steps.extend(places.clone().map(Step::Deliver));
        if state.doubled < bounds.doubled {
            steps.extend(places.map(Step::Duplicate));
        }
        steps
    }

    fn next(&mut self, state: &State, step: Step) -> Result<Option<State>, String> {
        let mut next = state.clone();
        match step {
            Step::Tick => next.second += 1,
            Step::Turn => next.turn(self.bounds),
            Step::RivalTakes => next.grantor.take(state.grantor_now()),
            Step::Change => {
                next.changes += 1;
                if next.holder.is_wanted() {
                    next.holder.release(state.now());
                } else {
                    next.holder.acquire(state.now());
                }
            }
            Step::Deliver(place) => {
                let message = next.in_flight.remove(place);
                next.deliver(message);
            }
            Step::Duplicate(place) => {
                next.doubled += 1;
                next.deliver(next.in_flight[place]);
            }
        }
        Ok(Some(next))
    }
}

/// Visits every state that can be reached.
pub(crate) fn explore(bounds: Bounds) -> Explored {
    let config = HolderConfig {
        drift: Drift::from_ppm(200_000).unwrap(),
        margin: Duration::ZERO,
        min_pause: Duration::from_millis(600),
        max_pause: Duration::from_millis(600),
        renew_percent: 30,
        ..HolderConfig::new(Duration::from_millis(TTL))
    };
    let mut first = State {
        second: 0,
        grantor: Grantor {
            newest: 0,
            request: None,
            until: 0,
        },
        holder: new_holder(config, Incarnation(1), 7),
        resumed: false,
        in_flight: Vec::new(),
        doubled: 0,
        changes: 0,
    };
    first.holder.acquire(first.now());
    let explored = Explored::default();
    let mut world = World { bounds, explored };
    if let Err(violation) = search::explore(&mut world, first, usize::MAX) {
        panic!("{violation}");
    }
    world.explored
}
