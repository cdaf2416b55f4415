//! The clients. Each one is a session that sends one request at a time over HTTP. Lease holders are
//! separate processes.

mod counters;
mod holders;
mod mirror;
mod nomad;
mod readers;
mod registers;
mod request;
mod session;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_clocks::SystemClock;
use tokio::task::JoinSet;

use super::plan::Phase;
use super::record::{MAX_OPERATIONS, Recorder};
pub(super) use registers::BOUND;
use session::Session;
pub(super) use session::{VALUES_PER_SESSION, is_settled, seen};

/// Clients that read and write the shared keys.
const REGISTER_CLIENTS: u64 = 4;
/// Clients that increment the shared counters.
const COUNTER_CLIENTS: u64 = 3;
/// The clients of [`mirror`] and [`nomad`], and one writing lease holder per [`holders::Lane`].
const OTHER_CLIENTS: u64 = 4;
const COUNTERS: u64 = 2;
/// Number of shared keys in each phase.
const KEYS: u64 = 3;
/// The shortest mean pause between two requests of a client.
const SHORTEST_PAUSE: Duration = Duration::from_millis(3);
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(600);
/// After the end of the run, clients retry their last request for this time.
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

pub(super) fn counter_name(counter: u64) -> Arc<str> {
    format!("counter-{counter}").into()
}

/// All keys that clients may have written.
pub(super) fn all_keys() -> Vec<Arc<str>> {
    let shared = Phase::ALL
        .into_iter()
        .flat_map(|phase| (0..KEYS).map(move |key| shared_key(phase, key)));
    let others = Phase::ALL
        .into_iter()
        .flat_map(|phase| holders::keys(phase).chain([mirror::key(phase), nomad::key(phase)]));
    shared.chain(others).collect()
}

/// All counters that clients may have incremented.
pub(super) fn all_counters() -> Vec<Arc<str>> {
    (0..COUNTERS).map(counter_name).collect()
}

/// Starts all clients. They end soon after the end of the run.
pub(super) fn start(context: &Context) -> JoinSet<()> {
    let mut clients = JoinSet::new();
    let mut number = 0;
    let mut session = || {
        number += 1;
        Session::new(context.clone(), number)
    };
    for _ in 0..REGISTER_CLIENTS {
        clients.spawn(registers::run(session()));
    }
    for node in 0..context.addresses.len() {
        clients.spawn(readers::run(session(), node));
    }
    for _ in 0..COUNTER_CLIENTS {
        clients.spawn(counters::run(session()));
    }
    clients.spawn(mirror::run(session()));
    clients.spawn(nomad::run(session()));
    let numbers = holders::Numbers::new(AtomicU64::new(number + 1));
    for lane in holders::Lane::ALL {
        clients.spawn(holders::run(context.clone(), lane, numbers.clone()));
    }
    clients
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
