//! The clients. Each one is a session that sends one request at a time over HTTP. Lease holders are
//! separate processes.

mod holders;
mod session;
mod turns;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_clocks::SystemClock;
use tokio::task::JoinSet;

use super::plan::Phase;
use super::random;
use super::record::{Addition, MAX_OPERATIONS, Op, Recorder, Span};
use super::tally::Row;
use crate::client::{Client, Level};
pub(super) use session::{BOUND, seen};
pub(crate) use session::{Detail, Records, Session};

/// Clients that read and write the shared keys.
const REGISTER_CLIENTS: u64 = 4;
/// Clients that increment the shared counters.
const COUNTER_CLIENTS: u64 = 3;
/// The clients of [`Role::Mirror`] and [`Role::Nomad`], and one writing lease holder per
/// [`holders::Lane`].
const OTHER_CLIENTS: u64 = 4;
const COUNTERS: u64 = 2;
/// Number of shared keys in each phase.
const KEYS: u64 = 3;
/// The shortest mean pause between two requests of a client.
const SHORTEST_PAUSE: Duration = Duration::from_millis(3);
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(600);
/// The pause after a turn that failed, so that clients do not overload the service after an outage.
const AFTER_FAILURE: Duration = Duration::from_millis(20);
/// Clients retry a write for this time, also after the end of the run.
pub(super) const LAST_ANSWERS: Duration = Duration::from_secs(15);

#[derive(Clone, Debug)]
pub(super) struct Context {
    pub(super) addresses: Vec<String>,
    pub(super) recorder: Recorder,
    pub(super) seed: u64,
    /// Mean pause between two requests of one client.
    pub(super) pause: Duration,
    pub(super) end: End,
}

/// Tells all clients to stop. Holds the time at which the run ended, or `u64::MAX` until then.
#[derive(Clone, Debug)]
pub(super) struct End(Arc<AtomicU64>);

impl Default for End {
    fn default() -> Self {
        Self(Arc::new(AtomicU64::new(u64::MAX)))
    }
}

impl End {
    pub(super) fn now(&self, clock: SystemClock) {
        let now = clock.now().as_nanos();
        self.0.fetch_min(now, Ordering::AcqRel);
    }

    /// Whether clients must start no new request.
    pub(super) fn has_come(&self) -> bool {
        self.0.load(Ordering::Acquire) != u64::MAX
    }

    /// Whether clients must give up on their last request.
    fn is_over(&self, clock: SystemClock) -> bool {
        let end = self.0.load(Ordering::Acquire);
        clock.now().as_nanos() > end.saturating_add(LAST_ANSWERS.as_nanos() as u64)
    }
}

/// The mean pause between two requests of a client. It keeps the number of operations in `seconds`
/// below [`MAX_OPERATIONS`].
pub(super) fn pause(seconds: u64, nodes: u64) -> Duration {
    let clients = REGISTER_CLIENTS + COUNTER_CLIENTS + OTHER_CLIENTS + nodes;
    let operations = (MAX_OPERATIONS / 2) as u64;
    let pace = Duration::from_secs(seconds.saturating_mul(clients)) / operations as u32;
    pace.max(SHORTEST_PAUSE)
}

/// The name of shared key `key` in a phase. Each phase has its own keys, because the history of a
/// key is checked as a whole, and must stay short.
pub(super) fn shared_key(phase: Phase, key: u64) -> Arc<str> {
    format!("shared-{}-{key}", phase as usize).into()
}

/// A key that only one client writes.
fn own_key(client: &str, phase: Phase) -> Arc<str> {
    format!("{client}-{}", phase as usize).into()
}

fn counter_name(counter: u64) -> Arc<str> {
    format!("counter-{counter}").into()
}

/// All keys that clients may have written.
pub(super) fn all_keys() -> Vec<Arc<str>> {
    let shared = Phase::ALL
        .into_iter()
        .flat_map(|phase| (0..KEYS).map(move |key| shared_key(phase, key)));
    let others = Phase::ALL.into_iter().flat_map(|phase| {
        holders::keys(phase).chain([own_key("mirror", phase), own_key("nomad", phase)])
    });
    shared.chain(others).collect()
}

/// All counters that clients may have incremented.
pub(super) fn all_counters() -> Vec<Arc<str>> {
    (0..COUNTERS).map(counter_name).collect()
}

/// Starts all clients. They end soon after the end of the run.
pub(super) fn start(context: &Context) -> JoinSet<()> {
    let mut clients = JoinSet::new();
    let records = Arc::new(Recording {
        recorder: context.recorder.clone(),
        next_number: AtomicU64::new(1),
    });
    let roles = (0..REGISTER_CLIENTS)
        .map(|_| Role::Registers)
        .chain((0..context.addresses.len()).map(Role::Reader))
        .chain((0..COUNTER_CLIENTS).map(|_| Role::Counters))
        .chain([Role::Mirror, Role::Nomad]);
    for (number, role) in (1..).zip(roles) {
        let client = Client::new(&context.addresses, REQUEST_TIMEOUT).with_retries(LAST_ANSWERS);
        let random = random::stream(context.seed, number);
        let session = Session::new(client, records.clone(), number, random);
        clients.spawn(run(context.clone(), session, role));
    }
    let numbers = holders::Numbers::new(AtomicU64::new(clients.len() as u64 + 1));
    for lane in holders::Lane::ALL {
        clients.spawn(holders::run(context.clone(), lane, numbers.clone()));
    }
    clients
}

/// The kind of turn that a client repeats.
enum Role {
    Registers,
    Reader(usize),
    Counters,
    Mirror,
    Nomad,
}

async fn run(context: Context, mut session: Session, role: Role) {
    let mut unanswered = None;
    while !context.end.has_come() {
        let phase = context.recorder.phase();
        let key = shared_key(phase, session.random.below(KEYS));
        let counter = counter_name(session.random.below(COUNTERS));
        let has_failed = match role {
            Role::Registers => session.use_register(&key).await.is_none(),
            Role::Counters => session.increment(counter).await.is_none(),
            Role::Mirror => session.mirror(&own_key("mirror", phase)).await.is_none(),
            Role::Nomad => session.roam(&own_key("nomad", phase)).await.is_none(),
            // A single client for each node cannot overload the service.
            Role::Reader(node) => {
                unanswered = session.read_at(&key, node, unanswered).await;
                false
            }
        };
        let mean = context.pause.as_micros() as u64;
        let pause = Duration::from_micros(mean / 2 + session.random.below(mean + 1));
        tokio::time::sleep(pause + AFTER_FAILURE * u32::from(has_failed)).await;
    }
}

/// The records of the demo, and the next fresh number.
#[derive(Debug)]
struct Recording {
    recorder: Recorder,
    next_number: AtomicU64,
}

impl Records for Recording {
    fn now(&self) -> u64 {
        self.recorder.now()
    }

    fn fresh_number(&self) -> u64 {
        self.next_number.fetch_add(1, Ordering::Relaxed)
    }

    fn phase_at(&self, nanos: u64) -> Phase {
        self.recorder.phase_at(nanos)
    }

    fn aim(&self, session: u64, key: &Arc<str>, level: Level, node: usize) -> bool {
        self.recorder.count_trial(session, key, level, node);
        self.recorder.is_victim(node)
    }

    fn attempt(&self, level: Option<Level>, span: Span, answered: bool, at_victim: bool) {
        let phase = self.phase_at(span.call);
        let row = level.as_ref().map(Row::of);
        self.recorder
            .attempt(phase, row.unwrap_or(Row::Write), span, answered, at_victim);
    }

    fn op(&self, op: Op, _: Detail) {
        self.recorder.op(op);
    }

    fn addition(&self, addition: Addition) {
        self.recorder.addition(addition);
    }

    fn unexpected(&self, answer: String) {
        tracing::error!(answer, "a client got an unexpected answer");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_of_any_length_stays_within_what_is_remembered() {
        for seconds in [4, 20, 600, 3_600] {
            for nodes in [3, 9] {
                let clients = REGISTER_CLIENTS + COUNTER_CLIENTS + OTHER_CLIENTS + nodes;
                let per_client =
                    Duration::from_secs(seconds).as_nanos() / pause(seconds, nodes).as_nanos();
                let operations = per_client * u128::from(clients);
                assert!(
                    operations <= MAX_OPERATIONS as u128,
                    "{seconds} s: {operations}"
                );
            }
        }
    }

    #[test]
    fn the_end_comes_once_and_leaves_time_for_last_answers() {
        let end = End::default();
        let clock = SystemClock::new();
        assert!(!end.has_come() && !end.is_over(clock));
        end.now(clock);
        assert!(end.has_come() && !end.is_over(clock));
    }

    #[test]
    fn keys_are_told_apart() {
        let keys = all_keys();
        let distinct: std::collections::BTreeSet<_> = keys.iter().collect();
        assert_eq!(distinct.len(), keys.len());
    }
}
