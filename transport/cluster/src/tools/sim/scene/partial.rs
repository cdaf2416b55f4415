//! Partial failure: some nodes fail, and the others cannot be sure of it.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_sim::Ladder;

use super::replicas::{Clients, Response, cluster};
use super::{Answers, Played, Scene, View, row};

pub(super) const SCENE: Scene = Scene {
    name: "partial-failure",
    about: "Partial failure: one of three nodes dies, then two",
    play,
};

struct Measurements {
    /// The election after the death of the leader.
    ladder: Ladder,
    /// A write with one of three nodes down, with two down, and after one has restarted.
    writes: [Response; 3],
    /// A read at the restarted node.
    back: Response,
}

fn run() -> Measurements {
    let mut world = cluster(3, &|_| ());
    let first = world.leader();
    world.write(first, "blue");
    world.wait(Duration::from_secs(1));
    world.record_ladder(400);
    world.crash(first);
    let second = world.leader();
    let one_down = world.write(second, "green");
    let ladder = world.ladder();
    world.crash(NodeId(6 - first.0 - second.0));
    let two_down = world.write(second, "red");
    world.restart(first);
    let leader = world.leader();
    let back = world.write(leader, "white");
    world.wait(Duration::from_secs(1));
    let level = quorate_consistency::Level::Linearizable;
    let seen = world.read(first, level, quorate_raft_core::Index::ZERO);
    Measurements {
        ladder,
        writes: [one_down, two_down, back],
        back: seen,
    }
}

fn play() -> Played {
    let seen = run();
    let [one_down, two_down, one_back] = seen.writes;
    let back = seen.back;
    let views = vec![
        View::picture(
            "The leader dies, and the others elect a new one",
            seen.ladder.last(24),
        ),
        View::table(
            "What happens to a write",
            vec![
                row(["", "a write is"]),
                row(["with one of three down", &one_down.to_string()]),
                row(["with two of three down", &two_down.to_string()]),
                row(["after one has restarted", &one_back.to_string()]),
            ],
        )
        .outcome(format!(
            "The restarted replica catches up and returns {back}."
        )),
    ];
    Played {
        story: "One machine either works or does not. In a cluster some machines fail while \
                others work, and the others cannot tell a dead machine from a slow one: both are \
                silent. Here three replicas store a value, and any two of them can decide.",
        views,
        lesson: "The others wait for a while, and then decide without the silent node, dead or \
                 not. That is safe because any two majorities share a member: an old leader that \
                 is still alive finds no majority for its decisions. So a decision needs a \
                 majority and never all nodes, and a cluster of 2f + 1 members survives the loss \
                 of f.",
        answers: Answers {
            network: "That a majority can communicate some of the time. Meanwhile a slow node \
                      counts as dead, which does no harm.",
            consistency: "In writing to the disks of a majority. A value on a single disk would \
                          be lost with that disk.",
            partition: "To each side the other one looks dead. Only one side can have a majority, \
                        so only one continues.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_goes_on_and_a_minority_does_not() {
        let Measurements { writes, back, .. } = run();
        assert_eq!(
            writes.map(|write| write.to_string()),
            ["done", "refused", "done"]
        );
        assert_eq!(back.to_string(), "\"white\"");
    }
}
