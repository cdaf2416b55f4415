//! What a failed trial says.

use std::fs;
use std::panic::{self, AssertUnwindSafe};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use quorate_raft_node::{Batch, Index, RestoreError, StateMachine};
use quorate_raft_sim::Trial;

use super::{Boxed, Key, Map, trial};

/// The message of a trial that fails.
fn message<S: StateMachine>(trial: &Trial<S, Key>, seeds: impl Iterator<Item = u64>) -> String {
    let failed = panic::catch_unwind(AssertUnwindSafe(|| trial.seeds(seeds)));
    let payload = failed.unwrap_err();
    let literal = payload.downcast_ref::<&str>().map(ToString::to_string);
    literal.unwrap_or_else(|| *payload.downcast().unwrap())
}

fn assert_says(message: &str, parts: &[&str]) {
    for part in parts {
        assert!(message.contains(part), "{part:?} is not in: {message}");
    }
}

#[test]
fn a_violation_is_explained_and_drawn() {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("trial-pages");
    let forgets = trial(Map::default, |_, _| None).pages(&directory);
    let message = message(&forgets, 3..9);
    assert_says(
        &message,
        &[
            "linearizability: object \"k",
            "does not fit",
            "Run it alone with `.seeds([3])`",
            "Nodes: 1. Faults: none.",
            "LEADER t1",
            "None) -> None",
            "events.html and history.html",
        ],
    );
    // A single node sends nothing, so its timeouts would only hide the requests.
    assert!(!message.contains("timeout\n"), "{message}");
    let page = |name| fs::read_to_string(directory.join(name)).unwrap();
    assert_says(&page("events.html"), &["Seed 3", "linearizability"]);
    assert_says(&page("history.html"), &["not linearizable"]);
}

/// Counts the hours. A clock shows them.
struct Hours {
    map: Map,
    clock: Arc<AtomicU64>,
}

impl StateMachine for Hours {
    type Response = Option<String>;

    fn apply(&mut self, index: Index, command: &Bytes) -> Option<String> {
        let hour = self.clock.load(Ordering::Relaxed).to_string();
        self.map.0.insert("hour".to_owned(), hour);
        self.map.apply(index, command)
    }

    like_map! { snapshot restore }
}

#[test]
fn a_slow_clock_is_found_at_the_end() {
    let clock = Arc::new(AtomicU64::new(0));
    let hand = Arc::clone(&clock);
    let create = move || Hours {
        map: Map::default(),
        clock: Arc::clone(&clock),
    };
    // It moves on between the seeds only.
    let seeds = (0..3).inspect(move |hour| hand.store(*hour, Ordering::Relaxed));
    let message = message(&trial(create, |hours, key| hours.map.get(key)), seeds);
    assert_says(
        &message,
        &["determinism: ", "hour=2", "hour=0", ".seeds([0])"],
    );
}

/// Has room for some entries only.
struct Small {
    map: Map,
    room: u64,
}

impl StateMachine for Small {
    type Response = Option<String>;

    fn apply(&mut self, index: Index, command: &Bytes) -> Option<String> {
        assert!(index.0 <= self.room, "no room for {index}");
        self.map.apply(index, command)
    }

    like_map! { snapshot restore }
}

#[test]
fn a_panic_is_shown_with_the_steps_before_it() {
    let small = |room| {
        let map = Map::default;
        let create = move || Small { map: map(), room };
        trial(create, |small: &Small, key| small.map.get(key))
    };
    let alone = message(&small(3), 0..1);
    assert_says(
        &alone,
        &["panic: no room for ", "-> None\n", "without a cluster"],
    );
    let in_cluster = message(&small(50), 0..1);
    assert_says(
        &in_cluster,
        &["panic: no room for 51\n", "LEADER t", "-> Some("],
    );
}

/// Does not answer the first command of a batch.
#[derive(Default)]
struct Short {
    map: Map,
}

impl StateMachine for Short {
    type Response = Option<String>;

    like_map! { apply snapshot restore }

    fn apply_batch(&mut self, batch: Batch<'_>) -> Vec<Option<String>> {
        let commands = batch.commands().skip(1);
        commands
            .map(|(index, command)| self.map.apply(index, command))
            .collect()
    }
}

#[test]
fn a_missing_response_is_counted() {
    let short = trial(Short::default, |short, key| short.map.get(key));
    let message = message(&short, 0..20);
    assert_says(
        &message,
        &["batches: ", "a batch got 0 responses instead of 1"],
    );
}

#[test]
fn a_trial_says_what_it_lacks() {
    let bare = || Trial::new(|| Boxed(Box::new(Map::default())), Key);
    let with_input = || bare().input(|_| ("k".to_owned(), None));
    let with_command = || with_input().command(|_| None);
    let with_read = || with_command().read(|_, _| None);
    let large = || with_read().command(|_| Some(vec![0; 2 << 20].into()));
    for (trial, part) in [
        (bare(), "call `Trial::input`"),
        (with_input(), "call `Trial::command`"),
        (with_command(), "call `Trial::read`"),
        (with_read(), "nothing was tested"),
        (large(), "the limit is 1048576"),
    ] {
        assert_says(&message(&trial, 0..1), &[part]);
    }
}
