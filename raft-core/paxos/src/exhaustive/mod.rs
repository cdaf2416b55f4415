//! Visits every state of three real [`Paxos`](crate::Paxos) machines, and checks the invariants in
//! each.
//!
//! At any time, any message that was ever sent arrives (late or again), a caller begins an
//! operation, an attempt runs out of time, a disk completes a write, or a node crashes with some of
//! its writes done and restarts.
//!
//! In each state, the history is linearizable, a ballot has one value, no member breaks a promise,
//! and every answer is on the disks of a quorum. Each test below states its bounds. Random walks go
//! further, with twelve operations, crashes and slow disks.
//!
//! To search with larger bounds:
//!
//! ```sh
//! QUORATE_PAXOS_BOUNDS="rounds=5 crashes=1 asks=1write,2swap,3load" cargo test --release -p quorate-paxos --lib \
//!     as_large_as_one_likes -- --ignored --nocapture
//! ```
// The maps are never iterated, and an environment variable sets the bounds of the large search.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod explore;
mod history;
mod node;
mod walk;

use alloc::vec::Vec;
use core::ops::Range;
use std::println;
use std::time::Instant;

use quorate_test_kit::search::Searched;
use quorate_test_kit::{bound, is_thorough, seeds};

use crate::Read;
use explore::explore;

/// An operation on the only key.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Ask {
    Load(Read),
    Write,
    /// Writes if the key is as this node knows it.
    Swap,
    Delete,
    /// Deletes if the key is as this node knows it.
    DeleteSeen,
    /// Replaces the third node by the fourth.
    Replace,
}

/// What may happen. The number of states grows exponentially.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    /// The highest round.
    rounds: u64,
    /// The first operations, which end before anything else happens. Their messages may arrive
    /// again.
    before: usize,
    /// All operations, each with the node that begins it at any time.
    asks: &'static [(u8, Ask)],
    crashes: u8,
    /// The nodes that remove deleted keys when it is time.
    removers: &'static [u8],
    /// How many writes of a node may wait for its disk. With `0`, writes complete at once.
    waiting_writes: usize,
    /// The search stops after this many states.
    most_states: usize,
}

/// The size of a completed search.
#[derive(Clone, Copy, Debug, Default)]
#[allow(dead_code, reason = "printed")]
struct Explored {
    searched: Searched,
    /// States of single nodes, and how often the machine was run.
    node_states: usize,
    runs: usize,
    messages: usize,
    histories: usize,
    /// The most operations that have ended in a state, and the last epoch.
    most_ended: usize,
    last_epoch: u64,
}

const BOUNDS: Bounds = Bounds {
    rounds: 3,
    before: 0,
    asks: &[],
    crashes: 0,
    removers: &[1, 2, 3, 4],
    waiting_writes: 0,
    most_states: usize::MAX,
};

const DELETED_AND_READ: &[(u8, Ask)] = &[
    (1, Ask::Write),
    (2, Ask::Delete),
    (3, Ask::Load(Read::Newest)),
];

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

fn search_to_the_end(bounds: Bounds) {
    let start = Instant::now();
    let explored = explore(bounds).unwrap_or_else(|wrong| panic!("{wrong}"));
    println!("{bounds:?}\n{explored:?} {:?}", start.elapsed());
    let replacements = bounds
        .asks
        .iter()
        .filter(|(_, ask)| *ask == Ask::Replace)
        .count();
    assert_eq!(
        explored.most_ended,
        bounds.asks.len() - replacements,
        "operations that end"
    );
    assert_eq!(
        explored.last_epoch,
        1 + 2 * replacements as u64,
        "the last epoch"
    );
    assert!(
        !explored.searched.is_cut,
        "there are more than {} states",
        bounds.most_states
    );
}

/// Reads the bounds from `QUORATE_PAXOS_BOUNDS="rounds=5 crashes=1 asks=1write,2swap,3load"`.
#[test]
#[ignore = "searches with the bounds in QUORATE_PAXOS_BOUNDS"]
fn as_large_as_one_likes() {
    let text = std::env::var("QUORATE_PAXOS_BOUNDS").unwrap_or_default();
    let mut bounds = BOUNDS;
    for setting in text.split_whitespace() {
        let (name, value) = setting.split_once('=').expect("name=value");
        let number = || value.parse::<usize>().expect("name=number");
        match name {
            "rounds" => bounds.rounds = number() as u64,
            "before" => bounds.before = number(),
            "crashes" => bounds.crashes = number() as u8,
            "removers" => {
                let ids = value.split(',').map(|id| id.parse().expect("a node"));
                bounds.removers = ids.collect::<Vec<_>>().leak();
            }
            "waiting_writes" => bounds.waiting_writes = number(),
            "most_states" => bounds.most_states = number(),
            "asks" => bounds.asks = value.split(',').map(ask).collect::<Vec<_>>().leak(),
            _ => panic!("{setting}: no such bound"),
        }
    }
    search_to_the_end(bounds);
}

fn ask(text: &str) -> (u8, Ask) {
    let (node, ask) = text.split_at(1);
    let ask = match ask {
        "load" => Ask::Load(Read::Newest),
        "settle" => Ask::Load(Read::Settled),
        "write" => Ask::Write,
        "swap" => Ask::Swap,
        "delete" => Ask::Delete,
        "deleteseen" => Ask::DeleteSeen,
        "replace" => Ask::Replace,
        _ => panic!("{ask}: no such operation"),
    };
    (node.parse().expect("a node"), ask)
}

#[test]
fn two_writers() {
    no_state_is_wrong(Bounds {
        asks: &[(1, Ask::Write), (2, Ask::Swap)],
        ..BOUNDS
    });
}

/// The third write takes one round.
#[test]
fn a_node_that_writes_again_and_one_that_interrupts_it() {
    search_to_the_end(Bounds {
        rounds: 5,
        before: 2,
        asks: &[
            (1, Ask::Write),
            (1, Ask::Write),
            (1, Ask::Write),
            (2, Ask::Swap),
        ],
        ..BOUNDS
    });
}

#[test]
fn a_key_that_is_deleted_and_read() {
    no_state_is_wrong(Bounds {
        before: 1,
        removers: &[2],
        asks: DELETED_AND_READ,
        ..BOUNDS
    });
}

/// No round is left for a node that is refused.
#[test]
fn a_deleted_key_that_all_members_remove() {
    no_state_is_wrong(Bounds {
        rounds: 2,
        before: 1,
        asks: DELETED_AND_READ,
        ..BOUNDS
    });
}

#[test]
fn a_deleted_key_that_another_node_removes() {
    no_state_is_wrong(Bounds {
        before: 1,
        removers: &[3],
        asks: &[(1, Ask::Write), (2, Ask::Delete)],
        ..BOUNDS
    });
}

/// A reader must not see what the disk loses.
#[test]
fn a_node_that_crashes_with_a_slow_disk() {
    no_state_is_wrong(Bounds {
        rounds: 1,
        asks: &[
            (1, Ask::Write),
            (2, Ask::Load(Read::Newest)),
            (3, Ask::Load(Read::Newest)),
        ],
        crashes: 1,
        waiting_writes: 1,
        ..BOUNDS
    });
}

/// The key was written before. Old messages may arrive in every epoch.
#[test]
fn a_member_that_is_replaced() {
    no_state_is_wrong(Bounds {
        rounds: 7,
        before: 1,
        asks: &[(1, Ask::Write), (1, Ask::Replace)],
        ..BOUNDS
    });
}

fn walks() -> Range<u64> {
    seeds(0..bound(40, 2_000))
}

#[test]
fn random_walks() {
    walks().for_each(|seed| walk::walk(seed, false));
}

#[test]
fn random_walks_while_a_member_is_replaced() {
    walks().for_each(|seed| walk::walk(seed, true));
}
