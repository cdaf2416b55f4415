//! "The network is homogeneous."

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_sim::Ladder;

use crate::tools::sim::scene::replicas::{Clients, Response, cluster};
use crate::tools::sim::scene::{Answers, Played, Scene, View, delayed, row};

pub(super) const SCENE: Scene = Scene {
    name: "homogeneous-network",
    about: "Fallacy 8: the network is homogeneous",
    play,
};

const MEMBERS: u64 = 5;

/// Writes at the leader while the links to the last `slow` members take 200 ms instead of 1 ms.
fn run(slow: u64) -> (Ladder, Response) {
    let mut world = cluster(MEMBERS, &|_| ());
    let leader = world.leader();
    for other in (1..=MEMBERS).map(NodeId).filter(|other| *other != leader) {
        let millis = if other.0 > MEMBERS - slow { 200 } else { 1 };
        let link = delayed(Duration::from_millis(millis));
        world.set_link(leader, other, Some(link));
        world.set_link(other, leader, Some(link));
    }
    world.wait(Duration::from_secs(2));
    world.record_ladder(200);
    let answer = world.write(leader, "blue");
    (world.ladder(), answer)
}

fn play() -> Played {
    let mut table = vec![row(["slow members, of 5", "a write takes"])];
    table.extend((0..MEMBERS).map(|slow| vec![slow.to_string(), run(slow).1.time()]));
    Played {
        story: "There are five replicas, and the links to some of them are 200 times slower than \
                the others: a cheap uplink, a full disk, a neighbour who runs a backup.",
        views: vec![
            View::picture("A write with two slow members, n4 and n5", run(2).0),
            View::table("How long a write takes", table),
        ],
        lesson: "A write does not wait for the slowest member, but for a majority. Two slow \
                 members of five cost nothing. With a third one, every write is slow at once. So \
                 look after slow members while they still do no harm: `Raft::explain` says which \
                 ones lag, and why.",
        answers: Answers {
            network: "Nothing about its speed. The first answers count.",
            consistency: "In the delay of the median link. A slow member lags behind, and reports \
                          that when a read needs fresh data.",
            partition: "A cut is an infinitely slow link. The other members continue as above \
                        while they are a majority.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_takes_as_long_as_the_median() {
        let took = |slow| match run(slow).1 {
            Response::Got { took, .. } => took.as_millis(),
            other => panic!("{other:?}"),
        };
        assert!(took(0) < 10 && took(2) < 10);
        assert!(took(3) >= 400);
    }
}
