//! Visits every state of a small cluster of real [`Raft`](crate::Raft) machines, and checks the
//! invariants in each.
//!
//! At any time, an election timeout ends, a leader loses its quorum, any message that was ever sent
//! arrives (late or again), a client proposes or reads, a disk completes a write, a member crashes
//! with some of its writes done and restarts, a log is compacted, or a follower gets a hint that
//! its leader has stopped. `docs/evidence.md` says what is left out.
//!
//! The invariants are the safety properties of Raft's figure 3, and three more. A member votes once
//! in a term. Committed entries are on the disks of a majority. A linearizable read shows
//! everything that was acknowledged before it began. A failure prints the steps to the wrong state.
//!
//! The first entry of each leader does not count as a command. So logs differ and are repaired in
//! every search with two terms.
//!
//! To search with larger bounds:
//!
//! ```sh
//! QUORATE_RAFT_BOUNDS="members=3 terms=2 crashes=1" cargo test --release -p quorate-raft-core --lib \
//!     as_large_as_one_likes -- --ignored --nocapture
//! ```
// The maps are never iterated, and an environment variable sets the bounds of the large search.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod explore;
mod member;
mod names;
mod properties;

use std::println;

use quorate_test_kit::is_thorough;
use quorate_test_kit::search::Searched;

use explore::explore;

/// A bug outside the machine that the search must find.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Plant {
    Nothing,
    /// A member forgets its vote when it restarts.
    ForgetsVote,
    /// A write is reported as durable too early.
    AcknowledgesEarly,
}

/// How many events of each kind may happen. The number of states grows exponentially with each.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    /// 2 or 3.
    members: u64,
    /// The highest term.
    terms: u64,
    proposals: u8,
    reads: u8,
    crashes: u8,
    /// Rounds of heartbeats, besides those for reads.
    beats: u8,
    compactions: u8,
    /// Whether followers get any number of hints, true or false. Their turns depend on the ids, so
    /// the search cannot merge states that differ only in those.
    has_hints: bool,
    /// How many writes of a member may wait for its disk. With `0`, writes complete at once.
    waiting_writes: usize,
    /// Also checks that the behaviour does not depend on the ids of the members.
    checks_names: bool,
    plant: Plant,
    /// The search stops after this many states.
    most_states: usize,
}

/// The size of a completed search.
#[derive(Clone, Copy, Debug, Default)]
#[allow(dead_code, reason = "printed")]
struct Explored {
    searched: Searched,
    /// States of single members, and how often the machine was run.
    member_states: usize,
    runs: usize,
    messages: usize,
    sets: usize,
    most_terms_led: usize,
    most_committed: usize,
}

const BOUNDS: Bounds = Bounds {
    members: 2,
    terms: 2,
    proposals: 1,
    reads: 0,
    crashes: 0,
    beats: 0,
    compactions: 0,
    has_hints: false,
    waiting_writes: 0,
    checks_names: true,
    plant: Plant::Nothing,
    most_states: usize::MAX,
};

/// `cargo test` checks only the states that the fewest steps lead to.
fn no_state_is_wrong(bounds: Bounds) {
    if is_thorough() {
        search_to_the_end(bounds);
    } else {
        let first = Bounds {
            most_states: 3_000,
            ..bounds
        };
        explore(first).unwrap_or_else(|wrong| panic!("{wrong}"));
    }
}

/// Checks every state, and that some of them had leaders and committed entries.
fn search_to_the_end(bounds: Bounds) {
    let explored = explore(bounds).unwrap_or_else(|wrong| panic!("{wrong}"));
    println!("{bounds:?}\n{explored:?}");
    assert!(
        !explored.searched.is_cut,
        "there are more than {}",
        bounds.most_states
    );
    let led = explored.most_terms_led;
    let committed = explored.most_committed;
    assert_eq!(led as u64, bounds.terms, "terms with a leader");
    // The first entry of each leader, and the proposals.
    assert!(
        committed >= led + usize::from(bounds.proposals),
        "{explored:?}"
    );
}

#[test]
fn two_members_in_one_term() {
    search_to_the_end(Bounds {
        terms: 1,
        reads: 1,
        crashes: 1,
        waiting_writes: 1,
        ..BOUNDS
    });
}

#[test]
fn two_members_that_crash_and_are_read_from() {
    no_state_is_wrong(Bounds {
        reads: 1,
        crashes: 1,
        ..BOUNDS
    });
}

#[test]
fn two_members_whose_disks_take_their_time() {
    no_state_is_wrong(Bounds {
        proposals: 0,
        crashes: 1,
        waiting_writes: 2,
        ..BOUNDS
    });
}

#[test]
fn two_members_that_forget_their_log() {
    no_state_is_wrong(Bounds {
        beats: 1,
        compactions: 1,
        ..BOUNDS
    });
}

#[test]
fn three_members_in_one_term() {
    no_state_is_wrong(Bounds {
        members: 3,
        terms: 1,
        reads: 1,
        crashes: 1,
        waiting_writes: 1,
        ..BOUNDS
    });
}

#[test]
fn three_members_in_two_terms() {
    no_state_is_wrong(Bounds {
        members: 3,
        proposals: 0,
        ..BOUNDS
    });
}

#[test]
fn two_members_with_false_and_repeated_hints() {
    no_state_is_wrong(Bounds {
        reads: 1,
        crashes: 1,
        has_hints: true,
        ..BOUNDS
    });
}

#[test]
fn three_members_with_false_and_repeated_hints() {
    no_state_is_wrong(Bounds {
        members: 3,
        proposals: 0,
        has_hints: true,
        ..BOUNDS
    });
}

/// Reads the bounds from `QUORATE_RAFT_BOUNDS="members=3 terms=2 crashes=1"`.
#[test]
#[ignore = "searches with the bounds in QUORATE_RAFT_BOUNDS"]
fn as_large_as_one_likes() {
    let text = std::env::var("QUORATE_RAFT_BOUNDS").unwrap_or_default();
    let mut bounds = Bounds {
        checks_names: false,
        ..BOUNDS
    };
    for setting in text.split_whitespace() {
        let (name, number) = setting.split_once('=').expect("name=number");
        let number: usize = number.parse().expect("name=number");
        let small = u8::try_from(number).unwrap_or(u8::MAX);
        match name {
            "members" if matches!(number, 2 | 3) => bounds.members = number as u64,
            "terms" => bounds.terms = number as u64,
            "proposals" => bounds.proposals = small,
            "reads" => bounds.reads = small,
            "crashes" => bounds.crashes = small,
            "beats" => bounds.beats = small,
            "compactions" => bounds.compactions = small,
            "has_hints" => bounds.has_hints = number > 0,
            "waiting_writes" => bounds.waiting_writes = number,
            "most_states" => bounds.most_states = number,
            _ => panic!("{setting}: no such bound"),
        }
    }
    search_to_the_end(bounds);
}

#[test]
fn a_planted_bug_is_found_with_the_shortest_way_to_it() {
    let found = |plant, bounds| {
        let wrong = explore(Bounds { plant, ..bounds }).expect_err("it is not found");
        println!("{plant:?}: {wrong}");
        wrong
    };
    let crashes = Bounds {
        crashes: 1,
        ..BOUNDS
    };
    let wrong = found(Plant::ForgetsVote, crashes);
    assert!(wrong.starts_with("one vote: "), "{wrong}");
    assert_eq!(wrong.lines().count(), 6, "{wrong}");
    let slow = Bounds {
        waiting_writes: 1,
        ..crashes
    };
    let wrong = found(Plant::AcknowledgesEarly, slow);
    assert!(wrong.starts_with("durability: "), "{wrong}");
}
