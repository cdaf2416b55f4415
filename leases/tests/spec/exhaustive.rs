//! Every schedule of a small world: a lease table, two holders whose clocks drift as far as
//! allowed, and a resource with a fence.
//!
//! In each step a second passes; or a holder sends a request, gives up or does nothing; or a
//! message arrives, perhaps for the second time; or a holder that may act sends a write; or the
//! lock service restarts. So there can be any pause between a check and its write. The table, the
//! deadlines and the fence are the real ones. The loop of a real holder is explored in
//! `known_bugs/holder`.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_leases::{Drift, Fence, FencingToken, Grant, LeaseTable, Limits, SafeUntil};
use quorate_test_kit::search::{self, Fingerprint, Model, fingerprint};
use quorate_test_kit::{bound, is_thorough};

/// The limits of the world.
#[derive(Clone, Copy)]
struct Bounds {
    /// True time passes in steps of a second.
    seconds: u64,
    /// Maximum number of requests of each holder, and of repeated messages.
    requests: [u8; 2],
    doubled: u8,
    /// Maximum number of writes.
    writes: u8,
    /// How often the lock service restarts from its snapshot.
    restarts: u8,
    planted: Planted,
}

/// A bug in this model, to check that the exploration finds it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Planted {
    Nothing,
    /// Holders count from the answer.
    DeadlineFromReceipt,
    /// Holders ignore drift.
    DriftIgnored,
    /// The resource has no fence.
    NoFence,
    /// The new holder writes before it raises the fence.
    NoRaise,
    /// The lock service loses its state, and starts again at token 1.
    TokensAgain,
}

const PLANTED: [Planted; 5] = [
    Planted::DeadlineFromReceipt,
    Planted::DriftIgnored,
    Planted::NoFence,
    Planted::NoRaise,
    Planted::TokensAgain,
];

/// What was visited.
#[derive(Clone, Copy, Debug, Default)]
struct Explored {
    states: usize,
    /// States in which somebody may act.
    held: usize,
    /// Writes that passed the fence, and that were refused.
    written: usize,
    refused: usize,
    /// Restarts of the lock service while somebody held the lease.
    restarted: usize,
}

const TTL: Duration = Duration::from_millis(2_000);
const NAME: &str = "disk";
const OWNERS: [&str; 2] = ["ann", "bob"];
/// Milliseconds that the clocks of the lock service and of the holders count in a second. The drift
/// is as large as allowed.
const FAST: u64 = 1_100;
const SLOW: u64 = 900;
const DECLARED: u32 = 100_000;

#[derive(Clone, Hash)]
struct State {
    second: u64,
    table: LeaseTable,
    fence: Fence,
    holders: [Holder; 2],
    in_flight: Vec<Message>,
    /// Writes on their way. Their holders were allowed to act when they sent them.
    writes: Vec<FencingToken>,
    /// The token of the newest write that passed.
    newest_write: FencingToken,
    doubled: u8,
    written: u8,
    restarts: u8,
}

#[derive(Clone, Default, Hash)]
struct Holder {
    sent: u8,
    /// The number of its latest request.
    request: u128,
    held: Option<(FencingToken, SafeUntil)>,
    /// Whether it raised the fence with its token.
    raised: bool,
}

#[derive(Clone, Copy, Hash)]
struct Message {
    holder: usize,
    ask: Ask,
    /// When the request was sent, on the holder's clock.
    sent_at: Instant,
    /// `None` while the request is on its way to the lock service.
    answer: Option<(FencingToken, Duration)>,
}

#[derive(Clone, Copy, Hash)]
enum Ask {
    Acquire(u128),
    Renew(FencingToken),
    Release(FencingToken),
}

fn table(last: FencingToken) -> LeaseTable {
    let limits = Limits {
        min_ttl: Duration::from_millis(1),
        max_events: 0,
        ..Limits::default()
    };
    LeaseTable::with_tokens_after(limits, last)
}

impl State {
    fn start() -> Self {
        Self {
            second: 0,
            table: table(FencingToken::NONE),
            fence: Fence::new(),
            holders: [Holder::default(), Holder::default()],
            in_flight: Vec::new(),
            writes: Vec::new(),
            newest_write: FencingToken::NONE,
            doubled: 0,
            written: 0,
            restarts: 0,
        }
    }

    fn holder_now(&self) -> Instant {
        Instant::from_millis(10_000 + SLOW * self.second)
    }

    fn grantor_now(&self) -> Instant {
        Instant::from_millis(FAST * self.second)
    }

    /// The token of the holder, if it may act.
    fn may_act(&self, at: usize) -> Option<FencingToken> {
        let (token, safe) = self.holders[at].held?;
        safe.is_safe(self.holder_now()).then_some(token)
    }

    /// The invariant of every state.
    fn check(&self, explored: &mut Explored) -> Result<(), String> {
        explored.states += 1;
        for (at, owner) in OWNERS.into_iter().enumerate() {
            let Some(token) = self.may_act(at) else {
                continue;
            };
            explored.held += 1;
            let lease = self.table.get(self.grantor_now(), NAME);
            if !lease.is_some_and(|lease| lease.token == token && lease.owner == owner) {
                return Err(format!("{owner} may act, and {lease:?} holds"));
            }
        }
        Ok(())
    }

    fn send(&mut self, at: usize, ask: Ask) {
        self.holders[at].sent += 1;
        self.in_flight.push(Message {
            holder: at,
            ask,
            sent_at: self.holder_now(),
            answer: None,
        });
    }

    fn deliver(&mut self, message: Message, bounds: Bounds) {
        let Message {
            holder: at,
            ask,
            sent_at,
            answer,
        } = message;
        let now = self.holder_now();
        let Some((token, remaining)) = answer else {
            if let Some(grant) = self.decide(at, ask) {
                let answer = Some((grant.token, grant.remaining));
                self.in_flight.push(Message { answer, ..message });
            }
            return;
        };
        let (sent_at, drift) = match bounds.planted {
            Planted::DeadlineFromReceipt => (now, DECLARED),
            Planted::DriftIgnored => (sent_at, 0),
            _ => (sent_at, DECLARED),
        };
        let drift = Drift::from_ppm(drift).expect("less than all of the time");
        let safe = SafeUntil::new(sent_at, remaining, drift, Duration::ZERO);
        let holder = &mut self.holders[at];
        match (ask, holder.held) {
            // Answers to earlier requests are ignored.
            (Ask::Acquire(request), None) if request == holder.request => {
                holder.held = Some((token, safe));
                holder.raised = false;
            }
            // A renewal of the same grant never shortens the deadline.
            (Ask::Acquire(_) | Ask::Renew(_), Some((held, until)))
                if held == token && until.deadline() < safe.deadline() =>
            {
                holder.held = Some((token, safe));
            }
            _ => {}
        }
    }

    fn decide(&mut self, at: usize, ask: Ask) -> Option<Grant> {
        let now = self.grantor_now();
        match ask {
            Ask::Acquire(request) => self
                .table
                .acquire_once(now, NAME, OWNERS[at], TTL, request)
                .ok(),
            Ask::Renew(token) => self.table.renew(now, NAME, token, TTL).ok(),
            Ask::Release(token) => {
                let _ = self.table.release(now, NAME, token);
                None
            }
        }
    }

    /// A holder that may act raises the fence, and then writes.
    fn act(&mut self, at: usize, token: FencingToken, bounds: Bounds) {
        let ready = self.holders[at].raised || bounds.planted == Planted::NoRaise;
        if ready && self.written < bounds.writes {
            self.written += 1;
            self.writes.push(token);
        } else {
            self.holders[at].raised = self.fence.raise(token).is_ok();
        }
    }

    /// A write arrives. Returns whether it passed the fence.
    fn write(&mut self, token: FencingToken, bounds: Bounds) -> Result<bool, String> {
        let refused = self.fence.check_and_raise(token).is_err();
        if refused && bounds.planted != Planted::NoFence {
            return Ok(false);
        }
        if token < self.newest_write {
            return Err(format!("{token} wrote after {}", self.newest_write));
        }
        // After a holder has raised the fence, no older write may pass.
        for at in 0..2 {
            let ready = self.holders[at].raised || bounds.planted == Planted::NoRaise;
            if let Some(holds) = self.may_act(at).filter(|_| ready)
                && token < holds
            {
                return Err(format!("{token} wrote while {holds} held"));
            }
        }
        self.newest_write = token;
        Ok(true)
    }

    /// Removes messages that can change nothing any more, so that equal states are recognized.
    fn remove_messages_without_effect(&mut self, bounds: Bounds) {
        let now = self.holder_now();
        let grantor_now = self.grantor_now();
        let current = self.table.get(grantor_now, NAME).map(|lease| lease.token);
        let holders = self.holders.clone();
        self.in_flight.retain(|message| {
            let holder = &holders[message.holder];
            match (message.answer, message.ask) {
                (None, Ask::Acquire(_)) => true,
                (None, Ask::Renew(token) | Ask::Release(token)) => current == Some(token),
                (Some(_), Ask::Acquire(request)) if request != holder.request => false,
                (Some((token, _)), Ask::Renew(_))
                    if holder.held.is_none_or(|(held, _)| held != token) =>
                {
                    false
                }
                (Some((_, remaining)), _) => {
                    let drift = Drift::from_ppm(DECLARED).expect("less than all of the time");
                    let safe = SafeUntil::new(message.sent_at, remaining, drift, Duration::ZERO);
                    safe.is_safe(now) || bounds.planted != Planted::Nothing
                }
            }
        });
        // Removes deadlines that have passed, for the same reason.
        for (holder, requests) in self.holders.iter_mut().zip(bounds.requests) {
            if holder.sent >= requests
                && holder.held.is_some_and(|(_, safe)| !safe.is_safe(now))
                && bounds.planted == Planted::Nothing
            {
                holder.held = None;
            }
        }
    }
}

/// The next event. A lost message is one that is never delivered.
#[derive(Clone, Copy, Debug)]
enum Step {
    /// A second passes.
    Tick,
    /// This holder sends its last `Acquire` again.
    Retry(usize),
    /// This holder sends an `Acquire` with a new request id.
    Acquire(usize),
    Renew(usize, FencingToken),
    /// This holder stops, and sends a release.
    Release(usize, FencingToken),
    /// See [`State::act`].
    Act(usize, FencingToken),
    /// The lock service restarts from its snapshot.
    Restart,
    /// The message at this position arrives.
    Deliver(usize),
    /// The message arrives, and stays in flight.
    Duplicate(usize),
    /// The write at this position reaches the resource.
    Write(usize),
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
        for (at, holder) in state.holders.iter().enumerate() {
            let can_send = holder.sent < bounds.requests[at];
            match holder.held {
                None if can_send => steps.extend([Step::Retry(at), Step::Acquire(at)]),
                Some((token, _)) => {
                    steps.extend(can_send.then_some(Step::Renew(at, token)));
                    steps.push(Step::Release(at, token));
                }
                None => {}
            }
            if let Some(token) = state.may_act(at)
                && (state.written < bounds.writes || !holder.raised)
            {
                steps.push(Step::Act(at, token));
            }
        }
        if state.restarts < bounds.restarts {
            steps.push(Step::Restart);
        }
        let places = 0..state.in_flight.len();
        steps.extend(places.clone().map(Step::Deliver));
        if state.doubled < bounds.doubled {
            steps.extend(places.map(Step::Duplicate));
        }
        steps.extend((0..state.writes.len()).map(Step::Write));
        steps
    }

    fn next(&mut self, state: &State, step: Step) -> Result<Option<State>, String> {
        let mut next = state.clone();
        let bounds = self.bounds;
        match step {
            Step::Tick => next.second += 1,
            Step::Retry(at) => next.send(at, Ask::Acquire(next.holders[at].request)),
            Step::Acquire(at) => {
                next.holders[at].request += 1;
                next.send(at, Ask::Acquire(next.holders[at].request));
            }
            Step::Renew(at, token) => next.send(at, Ask::Renew(token)),
            Step::Release(at, token) => {
                next.holders[at].held = None;
                next.holders[at].request += 1;
                next.send(at, Ask::Release(token));
            }
            Step::Act(at, token) => next.act(at, token, bounds),
            Step::Restart => {
                next.restarts += 1;
                next.table = match bounds.planted {
                    Planted::TokensAgain => table(FencingToken::NONE),
                    _ => LeaseTable::restore(&state.table.snapshot())
                        .expect("a snapshot that was taken"),
                };
                let held = state.table.get(state.grantor_now(), NAME).is_some();
                self.explored.restarted += usize::from(held);
            }
            Step::Deliver(place) => {
                let message = next.in_flight.remove(place);
                next.deliver(message, bounds);
            }
            Step::Duplicate(place) => {
                next.doubled += 1;
                next.deliver(next.in_flight[place], bounds);
            }
            Step::Write(place) => {
                let token = next.writes.remove(place);
                if next.write(token, bounds)? {
                    self.explored.written += 1;
                } else {
                    self.explored.refused += 1;
                }
            }
        }
        next.remove_messages_without_effect(bounds);
        // The order of messages does not matter.
        next.in_flight.sort_unstable_by_key(|message| {
            let mut hasher = DefaultHasher::new();
            message.hash(&mut hasher);
            hasher.finish()
        });
        Ok(Some(next))
    }
}

/// Visits every state that can be reached. Fails at the first violation, with the steps to it.
fn explore(bounds: Bounds) -> Result<Explored, String> {
    let explored = Explored::default();
    let mut world = World { bounds, explored };
    search::explore(&mut world, State::start(), usize::MAX)?;
    Ok(world.explored)
}

/// Small enough for every build. One more of anything means ten times as many states.
const BOUNDS: Bounds = Bounds {
    seconds: 3,
    requests: [2, 1],
    doubled: 0,
    writes: 1,
    restarts: 0,
    planted: Planted::Nothing,
};

fn no_schedule_breaks(bounds: Bounds) -> Explored {
    let explored = explore(bounds).unwrap_or_else(|wrong| panic!("{wrong}"));
    // Enough has happened.
    assert!(explored.held > 0 && explored.written > 0, "{explored:?}");
    if is_thorough() {
        assert!(explored.refused > 0, "{explored:?}");
    }
    explored
}

#[test]
fn no_schedule_lets_two_holders_act_or_an_old_one_write() {
    let explored = no_schedule_breaks(Bounds {
        requests: bound([1, 1], BOUNDS.requests),
        ..BOUNDS
    });
    if is_thorough() {
        assert_eq!(explored.states, 117_019);
    }
}

#[test]
fn the_same_holds_with_restarts_of_the_lock_service_and_repeated_messages() {
    let explored = no_schedule_breaks(Bounds {
        requests: bound([1, 0], [1, 1]),
        doubled: 1,
        restarts: 1,
        ..BOUNDS
    });
    assert!(explored.restarted > 0);
    if is_thorough() {
        assert_eq!(explored.states, 136_784);
    }
}

#[test]
fn a_planted_bug_is_found() {
    for planted in PLANTED.into_iter().take(bound(2, PLANTED.len())) {
        let restarts = u8::from(planted == Planted::TokensAgain);
        let found = explore(Bounds {
            planted,
            restarts,
            requests: [1, 1],
            writes: 2,
            ..BOUNDS
        });
        let is_found = found.as_ref().is_err_and(|why| !why.contains("panics"));
        assert!(is_found, "{planted:?} is not found: {found:?}");
    }
}
