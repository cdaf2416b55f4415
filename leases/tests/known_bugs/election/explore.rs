//! Every schedule of a small election: a candidate that may be paused at any time, a rival that
//! takes the lease whenever it is free, the lease table, late news about the leader, messages that
//! are lost, late and reordered, and clocks that drift as far as allowed.

use std::time::Duration;

use quorate_clocks::{Incarnation, Instant};
use quorate_leases::{
    Ask, Candidate, CandidateConfig, Drift, ElectionEvent, FencingToken, HolderConfig,
    HolderRequest, LeaseTable, Limits, Refusal,
};
use quorate_test_kit::search::{self, Fingerprint, Model, fingerprint};

/// The limits of the world. True time passes in steps of a second.
#[derive(Clone, Copy)]
pub(crate) struct Bounds {
    pub(crate) seconds: u64,
    /// Maximum number of messages on their way. With one more the oldest is lost.
    pub(crate) messages: usize,
    /// How often the candidate resigns, yields or campaigns.
    pub(crate) changes: u8,
    /// How often the candidate gets news about the leader.
    pub(crate) news: u8,
}

/// What was visited.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Explored {
    pub(crate) states: usize,
    /// States in which the candidate leads, those of them in a later term, and those in which the
    /// rival leads.
    pub(crate) leads: usize,
    pub(crate) again: usize,
    pub(crate) rival: usize,
}

const TTL: Duration = Duration::from_millis(4_000);
const NAME: &str = "leader";
const RIVAL: &str = "rival";
/// Milliseconds that the clocks of the candidate and of the table count in a second. The drift is
/// as large as allowed.
const SLOW: u64 = 800;
const FAST: u64 = 1_200;

#[derive(Clone, Hash)]
struct State {
    second: u64,
    table: LeaseTable,
    rivals: u128,
    candidate: Candidate,
    /// The term in which work is running.
    working: Option<FencingToken>,
    /// The work was told to stop.
    told_to_stop: bool,
    newest_led: FencingToken,
    terms_led: u8,
    newest_told: FencingToken,
    in_flight: Vec<Message>,
    /// The record of the leader, as somebody has seen it.
    seen: Option<(FencingToken, bool)>,
    changes: u8,
    news: u8,
}

#[derive(Clone, Copy, Hash)]
struct Message {
    request: HolderRequest,
    /// `None` while the request is on its way to the table.
    answer: Option<Answer>,
}

#[derive(Clone, Copy, Hash)]
enum Answer {
    Granted(FencingToken, Duration),
    Refused(Refusal),
}

impl State {
    fn now(&self) -> Instant {
        Instant::from_millis(10_000 + SLOW * self.second)
    }

    fn table_now(&self) -> Instant {
        Instant::from_millis(FAST * self.second)
    }

    fn record(&self) -> Option<(FencingToken, bool)> {
        let lease = self.table.get(self.table_now(), NAME)?;
        Some((lease.token, lease.owner == RIVAL))
    }

    /// If the candidate believes that it leads, it holds the lease, and works in that term only.
    fn check(&self, explored: &mut Explored) -> Result<(), String> {
        explored.states += 1;
        let record = self.record();
        if let Some(standing) = self.candidate.standing(self.now()) {
            let term = standing.token;
            if record != Some((term, false)) {
                return Err(format!(
                    "the candidate leads in {term}, and the table has {record:?}"
                ));
            }
            if self.working != Some(term) || self.told_to_stop {
                return Err(format!("the candidate leads in {term} without its work"));
            }
            explored.leads += 1;
            explored.again += usize::from(self.terms_led > 1);
        }
        explored.rival += usize::from(record.is_some_and(|(_, rival)| rival));
        Ok(())
    }

    /// The candidate runs: it handles the time and its events, and sends what is due.
    fn turn(&mut self, bounds: Bounds) {
        let now = self.now();
        self.candidate.handle_timeout(now);
        while let Some(event) = self.candidate.poll_event() {
            match event {
                ElectionEvent::Elected { term, .. } => {
                    assert_eq!(self.working, None, "it works in the term before");
                    assert!(term > self.newest_led, "{term} is led again");
                    (self.working, self.newest_led) = (Some(term), term);
                    self.terms_led += 1;
                }
                ElectionEvent::Deposed { term, .. } => {
                    assert_eq!((self.working, self.told_to_stop), (Some(term), false));
                    self.told_to_stop = true;
                }
                ElectionEvent::LeaderChanged { term, .. } => {
                    assert!(term > self.newest_told);
                    self.newest_told = term;
                }
                ElectionEvent::Vacant { after } => {
                    assert!(after >= self.newest_told);
                    self.newest_told = after;
                }
                _ => {}
            }
        }
        for _ in 0..2 {
            let Some(request) = self.candidate.poll_transmit(now) else {
                break;
            };
            if let Ask::Release { token } = request.ask {
                assert_ne!(self.working, Some(token), "it releases what it works under");
            }
            if self.in_flight.len() >= bounds.messages {
                self.in_flight.remove(0);
            }
            let answer = None;
            self.in_flight.push(Message { request, answer });
        }
    }

    fn stop(&mut self) {
        let now = self.now();
        if let Some(term) = self.working.take() {
            self.told_to_stop = false;
            self.candidate.handle_stopped(term, now);
        }
    }

    fn decide(&mut self, ask: Ask) -> Answer {
        let now = self.table_now();
        let granted = match ask {
            Ask::Acquire { request, ttl } => self
                .table
                .acquire_once(now, NAME, "ann", ttl, request.as_u128())
                .map_err(|error| Refusal::from(&error)),
            Ask::Renew { token, ttl } => self
                .table
                .renew(now, NAME, token, ttl)
                .map_err(|error| Refusal::from(&error)),
            Ask::Release { token } => {
                return match self.table.release(now, NAME, token) {
                    Ok(()) => Answer::Granted(token, Duration::ZERO),
                    Err(_) => Answer::Refused(Refusal::Ended),
                };
            }
        };
        match granted {
            Ok(grant) => Answer::Granted(grant.token, grant.remaining),
            Err(refusal) => Answer::Refused(refusal),
        }
    }

    fn deliver(&mut self, Message { request, answer }: Message) {
        let now = self.now();
        let ticket = request.ticket;
        let ask = request.ask;
        let Some(answer) = answer else {
            let answer = Some(self.decide(ask));
            return self.in_flight.push(Message { request, answer });
        };
        let candidate = &mut self.candidate;
        match (answer, ask) {
            (Answer::Refused(refusal), _) => candidate.handle_refused(ticket, refusal, now),
            (Answer::Granted(term, remaining), Ask::Acquire { .. }) => {
                candidate.handle_granted(ticket, term, remaining, now)
            }
            (Answer::Granted(_, remaining), Ask::Renew { .. }) => {
                candidate.handle_renewed(ticket, remaining, now)
            }
            (Answer::Granted(..), Ask::Release { .. }) => candidate.handle_released(ticket, now),
        };
    }
}

/// The next event. A lost message is one that is never delivered.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A second passes.
    Tick,
    /// See [`State::turn`].
    Turn,
    WorkStops,
    RivalTakes,
    /// The candidate resigns if it is running, and otherwise campaigns.
    Change,
    Yield,
    /// Somebody reads the record of the leader. The candidate may hear of it at any later time.
    Observe,
    /// The candidate hears who leads in this term: the rival if true.
    HearLeader(FencingToken, bool),
    HearVacant(FencingToken),
    /// The message at this position arrives.
    Deliver(usize),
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
        if state.told_to_stop {
            steps.push(Step::WorkStops);
        }
        let record = state.record();
        if record.is_none() {
            steps.push(Step::RivalTakes);
        }
        if state.changes < bounds.changes {
            steps.extend([Step::Change, Step::Yield]);
        }
        if state.news < bounds.news {
            if record.is_some() && record != state.seen {
                steps.push(Step::Observe);
            }
            if let Some((term, rival)) = state.seen {
                steps.push(Step::HearLeader(term, rival));
                if record != state.seen {
                    steps.push(Step::HearVacant(term));
                }
            }
        }
        steps.extend((0..state.in_flight.len()).map(Step::Deliver));
        steps
    }

    fn next(&mut self, state: &State, step: Step) -> Result<Option<State>, String> {
        let mut next = state.clone();
        let now = state.now();
        match step {
            Step::Tick => next.second += 1,
            Step::Turn => next.turn(self.bounds),
            Step::WorkStops => next.stop(),
            Step::RivalTakes => {
                next.rivals += 1;
                let now = state.table_now();
                let taken = next.table.acquire_once(now, NAME, RIVAL, TTL, next.rivals);
                assert!(taken.is_ok());
            }
            Step::Change => {
                next.changes += 1;
                if next.candidate.is_running() {
                    next.candidate.resign(now);
                } else {
                    next.candidate.campaign(now);
                }
            }
            Step::Yield => {
                next.changes += 1;
                next.candidate.yield_to(RIVAL, now);
            }
            Step::Observe => next.seen = state.record(),
            Step::HearLeader(term, rival) => {
                next.news += 1;
                let name = if rival { RIVAL } else { "ann" };
                let _ = next.candidate.handle_leader(term, name, now);
            }
            Step::HearVacant(term) => {
                next.news += 1;
                next.candidate.handle_vacant(term, now);
            }
            Step::Deliver(place) => {
                let message = next.in_flight.remove(place);
                next.deliver(message);
            }
        }
        Ok(Some(next))
    }
}

/// Visits every state that can be reached.
pub(crate) fn explore(bounds: Bounds) -> Explored {
    let config = CandidateConfig {
        holder: HolderConfig {
            drift: Drift::from_ppm(200_000).expect("less than 100 %"),
            margin: Duration::ZERO,
            min_pause: Duration::from_millis(600),
            max_pause: Duration::from_millis(600),
            renew_percent: 30,
            ..HolderConfig::new(TTL)
        },
        hold_back: Duration::from_millis(1_000),
        ..CandidateConfig::new("ann", TTL)
    };
    let mut first = State {
        second: 0,
        table: LeaseTable::new(Limits::default()),
        rivals: 0,
        candidate: Candidate::new(config, Incarnation(1), 7).expect("a sound configuration"),
        working: None,
        told_to_stop: false,
        newest_led: FencingToken::NONE,
        terms_led: 0,
        newest_told: FencingToken::NONE,
        in_flight: Vec::new(),
        seen: None,
        changes: 0,
        news: 0,
    };
    first.candidate.campaign(first.now());
    let explored = Explored::default();
    let mut world = World { bounds, explored };
    if let Err(violation) = search::explore(&mut world, first, usize::MAX) {
        panic!("{violation}");
    }
    world.explored
}
