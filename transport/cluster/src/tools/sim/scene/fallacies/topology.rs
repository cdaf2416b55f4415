//! "Topology doesn't change."

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::{Config, MembershipChange};
use quorate_sim::{Ladder, World};

use crate::tools::sim::scene::replicas::{Clients, Replicas, Response, cluster};
use crate::tools::sim::scene::{Answers, Played, Scene, View, row};

pub(super) const SCENE: Scene = Scene {
    name: "fixed-topology",
    about: "Fallacy 5: the topology does not change",
    play,
};

const OLD: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);
const NEW: NodeId = NodeId(4);

struct Measurements {
    ladder: Ladder,
    /// The answers of the node in the client's settings, of another member, and of the node that
    /// this member named.
    answers: [Response; 3],
}

fn change(
    world: &mut World<Replicas>,
    at: NodeId,
    change: impl Fn(MembershipChange) -> MembershipChange,
) -> Option<()> {
    world
        .call(at, |raft, now| {
            raft.change_membership(&change(raft.change()), now).ok()
        })?
        .map(drop)
}

fn run() -> Option<Measurements> {
    let mut world = cluster(4, &|config| {
        config.founders = match config.id {
            NEW => Config::joining(NEW).founders,
            id => Config::new(id, [1, 2, 3].map(NodeId)).founders,
        };
    });
    let leader = world.leader();
    world.write(leader, "blue");
    // A new member first copies the log as a learner.
    change(&mut world, leader, |change| change.learner(NEW))?;
    world.wait(Duration::from_secs(1));
    world.record_ladder(400);
    change(&mut world, leader, |change| change.voter(NEW).remove(OLD))?;
    world.wait(Duration::from_millis(30));
    let ladder = world.ladder();
    world.wait(Duration::from_secs(5));
    let first = world.write(OLD, "green");
    let leader = world.leader_besides(OLD);
    let other = if leader == OTHER { NodeId(3) } else { OTHER };
    let second = world.write(other, "green");
    let third = match second {
        Response::Redirected(to) => world.write(to, "green"),
        _ => Response::Refused,
    };
    Some(Measurements {
        ladder,
        answers: [first, second, third],
    })
}

fn play() -> Played {
    let mut views = Vec::new();
    if let Some(Measurements { ladder, answers }) = run() {
        let [first, second, third] = answers.map(|answer| answer.to_string());
        views = vec![
            View::picture("n4 replaces n1, the leader", ladder),
            View::table(
                "A client writes",
                vec![
                    row(["the client asks", "answer"]),
                    row(["n1, the address in its settings", &first]),
                    row(["another member that it knows", &second]),
                    row(["the node that this member named", &third]),
                ],
            ),
        ];
    }
    Played {
        story: "There are three replicas, n1 to n3, and the client has only the address of n1 in \
                its settings. The machine of n1 must be replaced while clients keep working: n4 \
                copies the log first, and then takes the place of n1.",
        views,
        lesson: "Machines come, go and move, so any address in a file will be wrong one day. \
                 Clients should know several members, and learn more from every answer. The list \
                 of members is itself an entry in the log, decided by consensus. Otherwise two \
                 lists of members could each find a majority of their own (Raft, section 6).",
        answers: Answers {
            network: "That a client finds one member that knows the others.",
            consistency: "In one more decision. While new members replace old ones, it needs a \
                          majority of both.",
            partition: "The side without a majority cannot change the list of members, so it \
                        cannot declare itself the whole cluster.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_old_address_is_no_use_and_the_others_know_better() {
        let Measurements {
            answers: [first, second, third],
            ..
        } = run().unwrap();
        assert_eq!(first, Response::Refused);
        assert!(matches!(second, Response::Redirected(to) if to != OLD));
        assert_eq!(third.to_string(), "done");
    }
}
