//! PACELC: consistency costs time even while nothing fails.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_consistency::Level;
use quorate_raft_core::Index;
use quorate_sim::{Ladder, World};

use super::replicas::{Clients, Replicas, Response, cluster};
use super::{Answers, Played, Scene, View, delayed, row};

pub(super) const SCENE: Scene = Scene {
    name: "pacelc",
    about: "Nothing fails, and consistency still costs time",
    play,
};

const LEADER: NodeId = NodeId(1);
const NEAR: NodeId = NodeId(2);
const FAR: NodeId = NodeId(3);
/// The delay of each link in one direction, in milliseconds.
const WAYS: [(NodeId, NodeId, u64); 3] = [(LEADER, NEAR, 20), (LEADER, FAR, 80), (NEAR, FAR, 70)];

const BOUND: Duration = Duration::from_secs(2);
const LEVELS: [(&str, Level); 5] = [
    ("linearizable", Level::Linearizable),
    ("lease", Level::Lease),
    ("session, right after its write", Level::Session),
    ("bounded-2000", Level::Bounded(BOUND)),
    ("eventual", Level::Eventual),
];

struct Measurements {
    /// A linearizable read at the node far from the leader.
    ladder: Ladder,
    rows: Vec<(&'static str, [Response; 2])>,
}

fn run() -> Measurements {
    let mut world = cluster(3, &|_| ());
    for (one, other, millis) in WAYS {
        let link = delayed(Duration::from_millis(millis));
        world.set_link(one, other, Some(link));
        world.set_link(other, one, Some(link));
    }
    world.leader();
    world.write(LEADER, "old");
    world.wait(Duration::from_secs(2));
    // Each request runs in its own copy of the world, right after the same write.
    let nodes = [LEADER, FAR];
    let write = nodes.map(|node| world.clone().write(node, "new"));
    let ask = |world: &World<Replicas>, node, level| {
        let mut world = world.clone();
        if level == Level::Lease {
            // The first such read asks for the lease.
            world.read(LEADER, level, Index::ZERO);
        }
        world.write(LEADER, "new");
        let seen = if level == Level::Session {
            world.applied(LEADER)
        } else {
            Index::ZERO
        };
        world.read(node, level, seen)
    };
    let read = |(name, level)| (name, nodes.map(|node| ask(&world, node, level)));
    let rows = std::iter::once(("a write", write)).chain(LEVELS.map(read));
    let mut drawn = world.clone();
    drawn.record_ladder(100);
    drawn.read(FAR, Level::Linearizable, Index::ZERO);
    Measurements {
        ladder: drawn.ladder(),
        rows: rows.collect(),
    }
}

fn table(rows: &[(&'static str, [Response; 2])]) -> Vec<Vec<String>> {
    let head = row(["", "at the leader", "at n3", "value at n3"]);
    let answered = rows.iter().map(|(name, [near, far])| {
        let value = match far {
            Response::Got { value, .. } if !value.is_empty() => format!("{value:?}"),
            _ => String::new(),
        };
        row([name, &near.time(), &far.time(), &value])
    });
    std::iter::once(head).chain(answered).collect()
}

fn play() -> Played {
    let Measurements { ladder, rows } = run();
    let views = vec![
        View::picture("A linearizable read at n3", ladder),
        View::table("What each level costs", table(&rows))
            .outcome("A redirected client also pays for the way there and back: 160 ms."),
    ];
    Played {
        story: "Three replicas are on three continents, and nothing fails. The leader (n1) is 20 \
                ms away from n2 and 80 ms away from n3. The value has just changed from \"old\" \
                to \"new\". One client asks the leader, another one asks n3.",
        views,
        lesson: "CAP is about partitions, which are rare. PACELC adds the other days: even \
                 without a partition, you choose between latency and consistency. A read that \
                 must be newer than the nearest replica has to wait for the network, and nothing \
                 is faster than light. So decide for each read how old its answer may be. \
                 Allowing two seconds turns the slowest read into the fastest.",
        answers: Answers {
            network: "Nothing about its delays. Only the lease assumes anything about time: that \
                      clocks run at about the same rate.",
            consistency: "In waiting. A write waits for the nearest majority, a linearizable read \
                          for the leader and its majority, and a session read for the client's \
                          own writes. The other reads do not wait.",
            partition: "The strong guarantees end at n3 first: see the scene `cap`.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A stronger guarantee takes longer, and the times follow from the delays of the links.
    #[test]
    fn latency_is_what_the_level_has_to_wait_for() {
        let rows = run().rows;
        let took = |name: &str, side: usize| {
            let (_, answers) = rows.iter().find(|(row, _)| *row == name).unwrap();
            match &answers[side] {
                Response::Got { took, .. } => Some(took.as_millis()),
                _ => None,
            }
        };
        let write = took("a write", 0).unwrap();
        assert!((40..60).contains(&write), "{write}");
        assert_eq!(took("a write", 1), None);
        let [near, far] = [0, 1].map(|side| took("linearizable", side).unwrap());
        assert!(
            (40..60).contains(&near) && (200..260).contains(&far),
            "{near}, {far}"
        );
        assert_eq!(took("lease", 0), Some(0));
        assert!(took("session, right after its write", 1) > Some(0));
        for level in ["bounded-2000", "eventual"] {
            assert_eq!(took(level, 1), Some(0), "{level}");
        }
    }
}
