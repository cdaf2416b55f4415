//! Tries all orders of a few [steps](Step) on three real health machines with real Raft cores.
//!
//! - No hand-over prefers an unfit or delayed member to a sound one, once the reports have arrived.
//! - The leadership settles, and on a fit member if one can take over.
//! - The leader's verdict then reports the lost redundancy.
//!
//! Notes can be lost. All other messages arrive in order within their step, because the core has
//! its own search for those. Slow disks and repairs are left to other tests, and so is how a core
//! recognises a copy.

mod doubts;
mod member;
mod properties;
mod reports;
mod ties;
mod world;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

use quorate_clocks::NodeId;
use quorate_test_kit::bound;

use world::{Step, World};

/// The rare paths. A search that misses one proves too little.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Reached {
    LostNote,
    MarkByDigests,
    UnfitIsElected,
    StopAvoidsUnfit,
    RemovalAvoidsUnfit,
    DiskStallAvoidsUnfit,
    ApplyStallAvoidsUnfit,
    MarkAvoidsUnfit,
    DelayedIsAvoided,
    DelayedBeatsUnfit,
    UnfitLeaderStays,
    RedundancyIsLost,
    DoubtEnds,
    DoubtStays,
    ForkIsMarked,
}

/// The steps to the present world, and the paths that the whole search has reached.
#[derive(Default)]
struct Trail {
    steps: Vec<Step>,
    reached: BTreeSet<Reached>,
}

impl Trail {
    fn reach(&mut self, path: Reached) {
        self.reached.insert(path);
    }
}

impl fmt::Display for Trail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "after {:?}", self.steps)
    }
}

#[derive(Default)]
struct Search {
    trail: Trail,
    /// The hash of each world, and how many steps were tried from it.
    seen: BTreeMap<u64, u32>,
}

impl Search {
    fn visit(&mut self, world: World, steps_left: u32) {
        let mut hasher = DefaultHasher::new();
        world.hash(&mut hasher);
        let tried = self.seen.get(&hasher.finish()).copied();
        if tried >= Some(steps_left) {
            return;
        }
        self.seen.insert(hasher.finish(), steps_left);
        if steps_left > 0 {
            for step in world.steps() {
                let mut next = world.clone();
                self.trail.steps.push(step);
                next.take(step, &mut self.trail);
                self.visit(next, steps_left - 1);
                self.trail.steps.pop();
            }
        }
        if tried.is_none() {
            world.check_settled(&mut self.trail);
        }
    }
}

/// Takes the `first` steps, and then tries all orders of further ones.
fn search(delayed: Option<NodeId>, first: &[Step], expected: &[Reached]) {
    let mut search = Search::default();
    let mut world = World::new(delayed, &mut search.trail);
    for &step in first {
        search.trail.steps.push(step);
        world.take(step, &mut search.trail);
    }
    search.visit(world, bound(2, 3));
    println!("{} worlds", search.seen.len());
    for path in expected {
        assert!(
            search.trail.reached.contains(path),
            "{path:?} was not reached"
        );
    }
}

#[test]
fn from_a_healthy_cluster() {
    let expected = [
        Reached::LostNote,
        Reached::MarkByDigests,
        Reached::UnfitIsElected,
        Reached::StopAvoidsUnfit,
        Reached::RemovalAvoidsUnfit,
        Reached::DiskStallAvoidsUnfit,
        Reached::ApplyStallAvoidsUnfit,
        Reached::MarkAvoidsUnfit,
        Reached::RedundancyIsLost,
    ];
    search(None, &[], &expected);
}

/// Member 1 would otherwise be the first choice.
#[test]
fn with_an_election_delay() {
    let expected = [Reached::DelayedIsAvoided, Reached::DelayedBeatsUnfit];
    search(Some(NodeId(1)), &[], &expected);
}

#[test]
fn with_a_marked_follower() {
    search(None, &[Step::Mark(NodeId(1))], &[Reached::UnfitLeaderStays]);
}
