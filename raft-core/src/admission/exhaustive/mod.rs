//! Visits every state of a few real cores with identities, two of which have the same id.
//!
//! All disks run at once, and a message for an id can reach either of its disks. The advice of
//! admission is as bad as it can be: every disk is invited, none is stopped, and each gets entries.
//! So only the rules keep the cluster safe. A term must have one leader, a leader all committed
//! entries, an index one committed entry, and a disk one cluster.
//!
//! Each scene begins with fixed steps, such as wiping two initial members, and then allows a few
//! events. A step is a greeting, or one request with its answer. The answer can be lost or, in two
//! scenes, late. Random walks of five disks go further. Requests are never late, and there are no
//! snapshots, witnesses or recoveries.

mod disk;
mod world;

use std::string::String;
use std::vec::Vec;
use std::{format, println, vec};

use quorate_clocks::{NodeId, SplitMix64};
use quorate_test_kit::search::{Model, explore};
use quorate_test_kit::{bound, is_thorough, seeds};

use self::disk::Change;
use self::world::Fate::{Arrives, Lost};
use self::world::{Budget, Input, Step, World};
use crate::{Founding, Transition};

#[derive(Clone, Copy)]
struct Scene {
    name: &'static str,
    /// The id of each disk.
    ids: &'static [u8],
    /// The founders are the ids from 1 to this one.
    founders: u64,
    founding: Founding,
    may_found_twice: bool,
    /// What has happened before the search.
    prologue: fn() -> Vec<Step>,
    /// What an operator may ask a leader for.
    changes: &'static [Change],
    budget: Budget,
    /// The search must reach this commit index.
    commits: u64,
}

const NOTHING: Budget = Budget {
    elections: 0,
    changes: 0,
    delays: 0,
    stalls: 0,
    restarts: 0,
};
const PLENTY: Budget = Budget {
    elections: 12,
    changes: 12,
    delays: 40,
    stalls: 2,
    restarts: 6,
};

/// These disks greet each other until nothing changes.
fn meet(disks: &[u8]) -> Vec<Step> {
    let greet_all = |&from: &u8| {
        disks
            .iter()
            .filter(move |to| **to != from)
            .map(move |&to| Step::Greet(from, to, Arrives))
    };
    Vec::from_iter(disks.iter().flat_map(greet_all)).repeat(4)
}

/// The first disk sends these others all that it has.
fn feed(others: &[u8]) -> Vec<Step> {
    Vec::from_iter(others.iter().map(|&to| Step::Call(0, to, Arrives))).repeat(6)
}

fn first(input: Input) -> Vec<Step> {
    vec![Step::At(0, input)]
}

/// These disks found the cluster. The first one leads, and commits the charter.
fn founded(disks: &[u8]) -> Vec<Step> {
    [meet(disks), first(Input::Stand), feed(&disks[1..])].concat()
}

const THREE: Scene = Scene {
    name: "three found, one has two disks",
    ids: &[1, 2, 3, 3],
    founders: 3,
    founding: Founding::Auto,
    may_found_twice: false,
    prologue: Vec::new,
    changes: &[|it| it.remove(NodeId(3)), |it| it.voter(NodeId(3))],
    budget: NOTHING,
    commits: 0,
};

const PAIR: Scene = Scene {
    name: "one voter adds a second",
    ids: &[1, 2, 2],
    founders: 1,
    prologue: || [meet(&[0, 1, 2]), first(Input::Stand)].concat(),
    changes: &[
        |it| it.voter(NodeId(2)),
        |it| it.voter(NodeId(2)).through(Transition::Joint),
    ],
    budget: Budget {
        elections: 1,
        changes: 1,
        restarts: 1,
        ..NOTHING
    },
    commits: 5,
    ..THREE
};

const SCENES: &[Scene] = &[
    Scene {
        may_found_twice: true,
        ..THREE
    },
    Scene {
        name: "three found",
        ids: &[1, 2, 3],
        budget: Budget {
            delays: 1,
            restarts: 1,
            ..NOTHING
        },
        ..THREE
    },
    Scene {
        name: "two founders are emptied, and all must agree",
        ids: &[1, 2, 3, 1, 2],
        founding: Founding::All,
        prologue: || meet(&[0, 1, 2]),
        ..THREE
    },
    Scene {
        name: "two clusters",
        ids: &[1, 2, 1, 3],
        may_found_twice: true,
        prologue: || [meet(&[0, 1]), meet(&[2, 3]), meet(&[0, 1, 2, 3])].concat(),
        budget: Budget {
            elections: 2,
            ..NOTHING
        },
        commits: 2,
        ..THREE
    },
    Scene {
        name: "a seated founder has a second disk",
        prologue: || [founded(&[0, 1, 2]), meet(&[0, 1, 3])].concat(),
        budget: Budget {
            elections: 2,
            ..NOTHING
        },
        commits: 4,
        ..THREE
    },
    Scene {
        name: "the answer of a second disk is late",
        prologue: || {
            [
                founded(&[0, 1, 2]),
                meet(&[0, 1, 3]),
                feed(&[3]),
                first(Input::Restart),
                first(Input::Stand),
            ]
            .concat()
        },
        budget: Budget {
            elections: 1,
            delays: 1,
            ..NOTHING
        },
        commits: 3,
        ..THREE
    },
    Scene {
        name: "two disks want an open seat",
        prologue: || [founded(&[0, 1]), meet(&[1, 2, 3])].concat(),
        budget: Budget {
            elections: 1,
            ..NOTHING
        },
        commits: 4,
        ..THREE
    },
    Scene {
        name: "a new leader loses its entries beside an open seat",
        prologue: || {
            let elected = [first(Input::Stand), vec![Step::Call(0, 1, Arrives)]].concat();
            let lost = [
                first(Input::Stall),
                meet(&[0, 2]),
                feed(&[2]),
                first(Input::Restart),
            ];
            let next = vec![
                Step::At(1, Input::Stand),
                Step::At(2, Input::Stand),
                Step::Call(1, 0, Arrives),
            ];
            let stored = vec![Step::Call(0, 1, Lost)];
            [
                meet(&[0, 1]),
                elected,
                stored,
                lost.concat(),
                next,
                meet(&[1, 3]),
            ]
            .concat()
        },
        budget: Budget {
            elections: 1,
            ..NOTHING
        },
        commits: 3,
        ..THREE
    },
    Scene {
        name: "a removed member returns, on either disk",
        prologue: || {
            [
                founded(&[0, 1, 2]),
                meet(&[0, 1, 3]),
                first(Input::Change(0)),
                feed(&[3, 1]),
            ]
            .concat()
        },
        budget: Budget {
            elections: 1,
            changes: 1,
            ..NOTHING
        },
        commits: 6,
        ..THREE
    },
    Scene {
        name: "both disks of a member may stand",
        prologue: || {
            let removed = [founded(&[0, 1, 2]), first(Input::Change(0)), feed(&[2, 1])];
            let added = [
                meet(&[0, 1, 3]),
                first(Input::Stall),
                first(Input::Change(1)),
                meet(&[0, 1, 3]),
                feed(&[3]),
            ];
            let stand = vec![
                Step::At(0, Input::Restart),
                Step::At(2, Input::Stand),
                Step::At(3, Input::Stand),
            ];
            [removed.concat(), added.concat(), stand].concat()
        },
        budget: Budget {
            restarts: 1,
            ..NOTHING
        },
        commits: 6,
        ..THREE
    },
    PAIR,
    Scene {
        name: "one of two voters stalls, and hands over",
        prologue: || {
            let added = [
                first(Input::Stand),
                first(Input::Change(0)),
                first(Input::Stall),
            ];
            [added.concat(), meet(&[0, 1]), feed(&[1])].concat()
        },
        changes: &[|it| it.voter(NodeId(2)), |it| it.remove(NodeId(1))],
        commits: 4,
        ..PAIR
    },
    Scene {
        name: "a disk stalls while it adopts",
        ids: &[1, 2],
        prologue: || first(Input::Stand),
        budget: Budget {
            changes: 1,
            stalls: 1,
            restarts: 1,
            ..NOTHING
        },
        ..PAIR
    },
];

/// Returns the number of states, and whether they are all.
fn search(scene: Scene, most: usize) -> Result<(usize, bool), String> {
    let (mut world, state) = World::new(scene)?;
    let searched = explore(&mut world, state, most)?;
    assert!(
        searched.is_cut || world.reached >= scene.commits,
        "{}: {}",
        scene.name,
        world.reached
    );
    Ok((searched.states, !searched.is_cut))
}

/// Random steps, far beyond the bounds of the search, with five disks and any change.
fn walk(seed: u64) -> Result<u64, String> {
    let random = &mut SplitMix64::new(seed);
    let scene = Scene {
        ids: [&[1, 2, 3, 2, 3], &[1, 2, 3, 3, 4], &[1, 2, 3, 1, 2]][random.below(3) as usize],
        founders: 1 + random.below(3),
        may_found_twice: true,
        prologue: [Vec::new, || meet(&[0, 1]), || meet(&[0, 1, 2])][random.below(3) as usize],
        changes: &[
            |it| it.voter(NodeId(2)),
            |it| it.voter(NodeId(3)),
            |it| it.voter(NodeId(2)).voter(NodeId(3)),
            |it| it.learner(NodeId(1)),
            |it| it.voter(NodeId(1)),
            |it| it.remove(NodeId(2)),
            |it| it.remove(NodeId(3)),
        ],
        budget: PLENTY,
        ..THREE
    };
    let (mut world, mut state) = World::new(scene)?;
    let mut sides = 0;
    for _ in 0..1_000 {
        if random.below(60) == 0 {
            sides = random.next_u64();
        }
        let steps = world.steps(&state);
        let step = steps[random.below(steps.len() as u64) as usize];
        let happens = match step {
            Step::Greet(from, to, _) | Step::Call(from, to, _) => {
                (sides >> from ^ sides >> to) & 1 == 0
            }
            Step::At(_, Input::Stand | Input::Change(_)) => random.below(5) == 0,
            Step::At(_, Input::Stall | Input::Restart) => random.below(15) == 0,
            Step::At(..) | Step::Arrive(_) => true,
        };
        if happens && let Some(next) = world.next(&state, step)? {
            world.check(&next)?;
            state = next;
        }
    }
    Ok(world.reached)
}

#[test]
fn no_state_breaks_the_rules() {
    for &scene in SCENES {
        let searched = search(scene, bound(1_000, 500_000));
        let (states, is_whole) = searched.unwrap_or_else(|why| panic!("{}: {why}", scene.name));
        println!("{}: {states} states", scene.name);
        assert!(is_whole || !is_thorough());
    }
}

#[test]
fn no_walk_breaks_the_rules() {
    let reached = |seed| {
        walk(seed)
            .map_err(|why| format!("seed {seed}: {why}"))
            .unwrap()
    };
    let longest = seeds(0..bound(10, 500)).map(reached).max();
    assert!(longest >= Some(10) || !is_thorough(), "{longest:?}");
}
